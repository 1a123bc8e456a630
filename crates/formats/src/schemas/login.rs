//! Adds the credentials to each request to a schema registry, as HTTP headers.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::header::AUTHORIZATION;
use hyper::http::request::Builder;
use ottla_network::TokenRefresher;
use ottla_security::sasl::ClientLogin;
use ottla_system::sys::clock::wall_now;

/// Confluent Cloud needs these headers in addition to a token. Each row has the header, the setting
/// that gives its value, and the SASL extension that gives the value if the setting is missing.
pub const BEARER_HEADERS: [(&str, &str, &str); 2] = [
    ("target-sr-cluster", "bearer.auth.logical.cluster", "logicalCluster="),
    ("confluent-identity-pool-id", "bearer.auth.identity.pool.id", "identityPoolId="),
];

/// Returns the value of the `Authorization` header for `USER:PASSWORD`.
pub fn basic_auth_header(user_and_password: &str) -> String {
    format!("Basic {}", STANDARD.encode(user_and_password))
}

/// A `Login` holds the credentials for a registry. The default one sends none.
#[derive(Default)]
pub struct Login {
    /// These headers are the same in every request.
    pub headers: Vec<(&'static str, String)>,
    /// This login supplies the bearer token, if tokens expire and have to be renewed.
    pub oauth: Option<ClientLogin>,
    refresher: TokenRefresher,
}

impl Login {
    /// Adds the credentials to a request. If there is no valid token, it first fetches one.
    pub async fn add_headers(&self, mut head: Builder) -> Result<Builder, String> {
        for (name, value) in &self.headers {
            head = head.header(*name, value);
        }
        let Some(oauth) = &self.oauth else { return Ok(head) };
        self.refresher.ready(oauth).await.map_err(|error| error.to_string())?;
        // The first SASL message contains the value for the HTTP header, and the extensions
        // (RFC 7628, 3.1).
        let (_, message) = oauth.start(wall_now().0).map_err(|error| error.to_string())?;
        let message = String::from_utf8_lossy(&message);
        let field = |key: &str| message.split('\x01').find_map(|field| field.strip_prefix(key));
        for (header, _, extension) in BEARER_HEADERS {
            if let Some(value) = field(extension)
                && self.headers.iter().all(|(name, _)| *name != header)
            {
                head = head.header(header, value);
            }
        }
        Ok(head.header(AUTHORIZATION, field("auth=").ok_or("the login has no token")?))
    }
}
