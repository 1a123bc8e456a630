//! Sends requests to the JSON API for failures on demand, over HTTP or HTTPS.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::{Method, Request, StatusCode, Uri};
use ottla_network::{HttpClient, HttpError};
use ottla_security::tls::ClientTls;
use ottla_system::sys::clock::within;
use ottla_tools::client_security;
use serde_json::Value;

const DEFAULT_URL: &str = "http://localhost:9404";
const URL_VARIABLE: &str = "OTTLA_FAULTS_URL";
const PASSWORD_VARIABLE: &str = "OTTLA_FAULTS_PASSWORD";
const TOKEN_VARIABLE: &str = "OTTLA_FAULTS_TOKEN";

/// Room for the recent requests of a cluster.
const MAX_RESPONSE_BYTES: usize = 256 << 20;

#[derive(Debug, Args)]
#[command(next_help_heading = "Common options")]
pub struct Connect {
    /// HOST:PORT of the broker's HTTP listener, or the control address of `ottla cluster`. Defaults
    /// to `$OTTLA_FAULTS_URL`, or localhost:9404. For TLS, start with `https://`.
    #[arg(long, global = true, value_name = "URL")]
    url: Option<String>,
    /// Authenticate as this user, with the password in `$OTTLA_FAULTS_PASSWORD`. Fault injection
    /// needs a super user. Without --user, the token in `$OTTLA_FAULTS_TOKEN` is sent if it is set.
    #[arg(long, global = true, value_name = "NAME")]
    user: Option<String>,
    /// Read the `ssl.*` client settings for HTTPS from this properties file.
    #[arg(long, global = true, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Give up after this many seconds.
    #[arg(long, global = true, value_name = "SECONDS", default_value_t = 60)]
    timeout: u16,
}

#[derive(Debug, thiserror::Error)]
pub enum CallError {
    #[error("{0}")]
    Usage(String),
    #[error(
        "No response from {0}: {1}. --url names the broker's ottla.http.listener, or the control \
         address of `ottla cluster`."
    )]
    Unreachable(String, String),
    #[error("{1}")]
    Refused(StatusCode, String),
}

pub struct Client {
    host: String,
    port: u16,
    tls: Option<Arc<ClientTls>>,
    authorization: Option<String>,
    pub timeout: Duration,
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

/// Whether it uses TLS, its host, and its port.
fn parse_url(text: &str) -> Option<(bool, String, u16)> {
    let url: Uri = text.parse().ok()?;
    let has_tls = match url.scheme_str() {
        None | Some("http") => false,
        Some("https") => true,
        Some(_) => return None,
    };
    let host = url.host().filter(|host| !host.is_empty())?;
    let is_bare = matches!(url.path(), "" | "/") && url.query().is_none() && !text.contains('@');
    is_bare.then_some((has_tls, host.to_owned(), url.port_u16()?))
}

impl Client {
    pub fn new(connect: &Connect) -> Result<Self, CallError> {
        let usage = |text: &str| CallError::Usage(text.to_owned());
        // An empty variable does not stand for the default: a script must not reset another broker.
        let url = connect.url.clone().or_else(|| variable(URL_VARIABLE));
        let (has_tls, host, port) = parse_url(url.as_deref().unwrap_or(DEFAULT_URL))
            .ok_or_else(|| usage("The URL is not of the form [http:// or https://]HOST:PORT."))?;
        let file = connect.command_config.as_deref();
        let tls = match (has_tls, file) {
            (true, _) => {
                let security = client_security(Vec::new(), file, &["security.protocol=SSL".into()]);
                security.map_err(CallError::Usage)?.1.tls
            }
            (false, Some(_)) => return Err(usage("--command-config needs a URL with https://.")),
            (false, None) => None,
        };
        let authorization = match &connect.user {
            Some(user) => {
                let missing = || usage(&format!("--user needs the variable {PASSWORD_VARIABLE}."));
                let password = variable(PASSWORD_VARIABLE).ok_or_else(missing)?;
                Some(format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))))
            }
            None => variable(TOKEN_VARIABLE).map(|token| format!("Bearer {}", token.trim())),
        };
        let timeout = Duration::from_secs(connect.timeout.into());
        Ok(Self { host, port, tls, authorization, timeout })
    }

    /// Sends a request for a path below `/faults/`; returns the response if it is a success.
    pub async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<Value, CallError> {
        self.call_route(method, &format!("/faults/{path}"), body).await
    }

    /// The same for any path.
    pub async fn call_route(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<Value, CallError> {
        let address = format!("{}:{}", self.host, self.port);
        let mut head = Request::builder().method(method).uri(path);
        head = head.header(HOST, &address).header(CONTENT_TYPE, "application/json");
        if let Some(authorization) = &self.authorization {
            head = head.header(AUTHORIZATION, authorization);
        }
        let client = HttpClient {
            host: &self.host,
            port: self.port,
            tls: self.tls.as_deref(),
            max_body_bytes: MAX_RESPONSE_BYTES,
        };
        let body = body.map(|it| it.to_string()).unwrap_or_default();
        let unreachable = |cause| Err(CallError::Unreachable(address.clone(), cause));
        let (status, body) = match within(self.timeout, client.send(head, body.into())).await {
            Some(Ok(response)) => response,
            Some(Err(HttpError::Request(error))) => {
                return Err(CallError::Usage(error.to_string()));
            }
            Some(Err(error)) => return unreachable(error.to_string()),
            None => return unreachable(format!("none within {:?}", self.timeout)),
        };
        let reason = match serde_json::from_slice::<Value>(&body) {
            Ok(json) if status.is_success() && json.is_object() => return Ok(json),
            Ok(json) if json["error"].is_string() => {
                json["error"].as_str().unwrap_or_default().into()
            }
            _ => {
                let text = String::from_utf8_lossy(&body);
                let start: String = text.trim().chars().take(200).collect();
                format!("{address} responds with {status}: {start}")
            }
        };
        Err(CallError::Refused(status, reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_has_a_host_and_a_port_and_nothing_else() {
        assert_eq!(parse_url("localhost:9404"), Some((false, "localhost".into(), 9404)));
        assert_eq!(parse_url("http://127.0.0.1:80/"), Some((false, "127.0.0.1".into(), 80)));
        assert_eq!(parse_url("https://[::1]:1"), Some((true, "[::1]".into(), 1)));
        for wrong in
            ["", "host", ":1", "ftp://a:1", "http://a:1/b", "http://a:70000", "http://u:p@a:1"]
        {
            assert_eq!(parse_url(wrong), None, "{wrong}");
        }
    }
}
