//! Adds the credentials to each request to a schema registry, as HTTP headers.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::header::AUTHORIZATION;
use hyper::http::request::Builder;
use ottla_network::TokenRefresher;
use ottla_security::sasl::ClientLogin;
use ottla_system::sys::clock::wall_now;

/// What Confluent Cloud needs beside a token: the header, its setting, and the SASL extension that
/// stands in for the setting in an inherited login.
pub const BEARER_HEADERS: [(&str, &str, &str); 2] = [
    ("target-sr-cluster", "bearer.auth.logical.cluster", "logicalCluster="),
    ("confluent-identity-pool-id", "bearer.auth.identity.pool.id", "identityPoolId="),
];

pub fn basic(user_and_password: &str) -> String {
    format!("Basic {}", STANDARD.encode(user_and_password))
}

#[derive(Default)]
pub struct Login {
    pub headers: Vec<(&'static str, String)>,
    pub oauth: Option<ClientLogin>,
    refresher: TokenRefresher,
}

impl Login {
    /// Waits for the issuer if there is no valid token.
    pub async fn add_headers(&self, mut head: Builder) -> Result<Builder, String> {
        for (name, value) in &self.headers {
            head = head.header(*name, value);
        }
        let Some(oauth) = &self.oauth else { return Ok(head) };
        self.refresher.ready(oauth).await.map_err(|error| error.to_string())?;
        // The first message of SASL has the value of HTTP's header, and the extensions (RFC 7628, 3.1).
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
