//! A registry that is reached over HTTP, with the settings of Confluent's serializers.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::{Request, Uri};
use ottla_security::tls::ClientTls;
use percent_encoding::percent_decode_str;

use crate::client_config::ClientConfig;
use crate::network::{HttpClient, HttpError};
use crate::sys::clock::within;
use crate::{Failure, read_properties};

/// Settings of TLS need it, since those without it are for Kafka. Those of logins can have it.
const PREFIX: &str = "schema.registry.";
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const MAX_RESPONSE_BYTES: usize = 32 << 20;

/// The servers of one registry.
pub struct RemoteRegistry {
    servers: Vec<Server>,
    /// The index of the server to ask first.
    current: AtomicUsize,
    tls: Option<ClientTls>,
}

struct Server {
    is_https: bool,
    host: String,
    port: u16,
    /// Host and port as the URL has them.
    authority: String,
    /// What paths begin with, such as `/contexts/.test`.
    base: String,
    authorization: Option<String>,
}

impl Server {
    fn parse(url: &str) -> Option<Self> {
        let url: Uri = url.trim().parse().ok().filter(|url: &Uri| url.query().is_none())?;
        let is_https = url.scheme_str().filter(|it| ["http", "https"].contains(it))? == "https";
        let host = url.host().filter(|host| !host.is_empty())?;
        let authority = url.authority()?.as_str();
        let (user, authority) = authority.rsplit_once('@').unwrap_or(("", authority));
        let default_port = if is_https { 443 } else { 80 };
        Some(Self {
            is_https,
            host: host.to_owned(),
            port: if authority == host { default_port } else { url.port_u16()? },
            authority: authority.to_owned(),
            base: url.path().trim_end_matches('/').to_owned(),
            authorization: (!user.is_empty())
                .then(|| basic(&percent_decode_str(user).decode_utf8_lossy())),
        })
    }
}

fn basic(user_and_password: &str) -> String {
    format!("Basic {}", STANDARD.encode(user_and_password))
}

/// The header for the login in the settings. Errors quote no values.
fn authorization(config: &ClientConfig) -> Result<Option<String>, Failure> {
    let setting = |key: &str| {
        let value = config.text(&format!("{PREFIX}{key}")).or_else(|| config.text(key));
        value.filter(|value| !value.is_empty())
    };
    for (key, supported) in [
        ("basic.auth.credentials.source", &["USER_INFO", "URL"][..]),
        ("bearer.auth.credentials.source", &["STATIC_TOKEN"]),
    ] {
        if setting(key).is_some_and(|source| !supported.contains(&source)) {
            return Err(Failure::Told(format!("{key} must be {}.", supported.join(" or "))));
        }
    }
    match (setting("basic.auth.user.info"), setting("bearer.auth.token")) {
        (None, None) => Ok(None),
        (None, Some(token)) => Ok(Some(format!("Bearer {token}"))),
        (Some(user), None) if user.contains(':') => Ok(Some(basic(user))),
        (Some(_), None) => Err(Failure::told("basic.auth.user.info must be USER:PASSWORD.")),
        _ => Err(Failure::told("Set basic.auth.user.info or bearer.auth.token, not both.")),
    }
}

impl RemoteRegistry {
    /// `urls` are separated by commas. Also returns warnings about the file's settings.
    pub fn from_file(urls: &str, file: Option<&Path>) -> Result<(Self, Vec<String>), String> {
        let properties = file.map(read_properties).transpose().map_err(|it| it.to_string())?;
        let mut config = ClientConfig::new(&properties.unwrap_or_default());
        let registry = Self::new(urls, &mut config).map_err(|it| it.to_string())?;
        Ok((registry, config.into_warnings()))
    }

    pub(super) fn new(urls: &str, config: &mut ClientConfig) -> Result<Self, Failure> {
        config.check_providers()?;
        let servers: Option<Vec<_>> = urls.split(',').map(Server::parse).collect();
        let mut servers = servers.ok_or_else(|| {
            Failure::told("The URL of the schema registry must be http[s]://HOST[:PORT][/PATH].")
        })?;
        for server in servers.iter_mut().filter(|server| server.authorization.is_none()) {
            server.authorization = authorization(config)?;
        }
        let tls = servers.iter().any(|server| server.is_https).then(|| config.tls(PREFIX));
        let tls = tls.transpose().map_err(|it| Failure::Told(format!("{PREFIX}ssl.*: {it}")))?;
        config.warnings.extend(tls.iter().flat_map(ClientTls::warnings));
        Ok(Self { servers, current: AtomicUsize::new(0), tls })
    }

    /// Blocks until a server responds; each gets its share of `timeout`. Redirects are not followed.
    pub fn send(
        &self,
        method: &str,
        path: &str,
        body: &[u8],
        timeout: Duration,
    ) -> Result<(u16, Vec<u8>), String> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| error.to_string())?;
        let timeout = timeout / self.servers.len() as u32;
        let first = self.current.load(Ordering::Relaxed);
        let mut result = Err(String::new());
        // All calls of the client can be repeated, registrations too.
        let servers = self.servers.iter().enumerate().cycle().skip(first);
        for (index, server) in servers.take(self.servers.len()) {
            let failed = |cause| format!("the schema registry at {} {cause}", server.authority);
            result = match runtime.block_on(within(timeout, self.ask(server, method, path, body))) {
                Some(response) => response.map_err(|it| failed(format!("cannot be used: {it}"))),
                None => Err(failed(format!("has not responded within {timeout:.1?}"))),
            };
            if matches!(result, Ok((..500, _))) {
                self.current.store(index, Ordering::Relaxed);
                break;
            }
        }
        // A name lookup that hangs must not keep the caller.
        runtime.shutdown_background();
        result
    }

    async fn ask(
        &self,
        server: &Server,
        method: &str,
        path: &str,
        body: &[u8],
    ) -> Result<(u16, Vec<u8>), HttpError> {
        let mut head = Request::builder()
            .method(method)
            .uri(format!("{}{path}", server.base))
            .header(HOST, &server.authority)
            .header(ACCEPT, format!("{MEDIA_TYPE}, application/json"))
            .header(CONTENT_TYPE, MEDIA_TYPE);
        if let Some(authorization) = &server.authorization {
            head = head.header(AUTHORIZATION, authorization);
        }
        let client = HttpClient {
            host: &server.host,
            port: server.port,
            tls: self.tls.as_ref().filter(|_| server.is_https),
            max_body_bytes: MAX_RESPONSE_BYTES,
        };
        let (status, body) = client.send(head, Bytes::copy_from_slice(body)).await?;
        Ok((status.as_u16(), body.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_has_a_port_a_path_and_a_login_that_messages_leave_out() {
        let url = "https://a:b%40c@[::1]/contexts/.x/";
        let server = Server::parse(url).unwrap();
        assert_eq!(
            (&*server.authority, server.port, &*server.base),
            ("[::1]", 443, "/contexts/.x")
        );
        assert_eq!(server.authorization, Some(basic("a:b@c")));
        for url in ["", "host:8081", "ftp://host", "http://:1", "http://host:99999", "http://h/?a"]
        {
            assert!(Server::parse(url).is_none(), "{url}");
        }
        crate::testing::fuzz::fuzz(500, &[url.into()], |bytes| {
            let server = Server::parse(&String::from_utf8_lossy(bytes));
            assert!(server.is_none_or(|server| !server.authority.contains('@')));
        });
    }
}
