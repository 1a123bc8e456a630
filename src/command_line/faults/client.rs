//! Sends requests to the JSON API for failures on demand, over HTTP or HTTPS.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::{Method, Request, StatusCode, Uri};
use ottla_client::ClientError;
use ottla_formats::units::duration_or_seconds;
use ottla_network::{HttpClient, HttpError};
use ottla_security::tls::ClientTls;
use ottla_system::sys::clock::within;
use ottla_tools::Failure;
use ottla_tools::target::{Arguments, Service};
use serde_json::Value;

const PASSWORD_VARIABLE: &str = "OTTLA_FAULTS_PASSWORD";
const TOKEN_VARIABLE: &str = "OTTLA_FAULTS_TOKEN";

/// Room for the recent requests of a cluster.
const MAX_RESPONSE_BYTES: usize = 256 << 20;

#[derive(Debug, Args)]
#[command(next_help_heading = "Common options")]
pub struct Connect {
    /// The broker, which is asked for its HTTP listener. Defaults to `$OTTLA_BOOTSTRAP_SERVER`, or
    /// localhost:9092.
    #[arg(short, long, global = true, value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,
    /// HOST:PORT of the broker's HTTP listener, or the control address of `ottla cluster`, instead
    /// of -b. Defaults to `$OTTLA_FAULTS_URL`. For TLS, start with `https://`.
    #[arg(long, global = true, value_name = "URL")]
    url: Option<String>,
    /// Authenticate as this user, with the password in `$OTTLA_FAULTS_PASSWORD`. Fault injection
    /// needs a super user. Without --user, the token in `$OTTLA_FAULTS_TOKEN` is sent if it is set.
    #[arg(long, global = true, value_name = "NAME")]
    user: Option<String>,
    /// Read the client settings for the broker, and the `ssl.*` settings for HTTPS, from this
    /// properties file. Defaults to `$OTTLA_COMMAND_CONFIG`, unless the URL is given.
    #[arg(long, global = true, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Use this named cluster: the client settings in ~/.config/ottla/clusters/NAME.properties.
    #[arg(long = "cluster", global = true, value_name = "NAME")]
    cluster: Option<String>,
    /// Give up after this time, such as 500ms or 2m. A bare number counts seconds.
    #[arg(long, global = true, value_name = "DURATION", default_value = "60s")]
    #[arg(value_parser = duration_or_seconds)]
    timeout: Duration,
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
    /// The address of the HTTP listener is not known.
    #[error("{0}")]
    NoTarget(String),
}

impl From<Failure> for CallError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Usage(reason) => Self::Usage(format!("error: {reason}")),
            failure => Self::NoTarget(failure.to_string()),
        }
    }
}

pub struct Client {
    host: String,
    port: u16,
    tls: Option<Arc<ClientTls>>,
    authorization: Option<String>,
    is_read_only: bool,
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
        let timeout = connect.timeout;
        let arguments = Arguments {
            service: Service::Http,
            servers: connect.bootstrap_server.clone(),
            file: connect.command_config.clone(),
            http: connect.url.clone(),
            cluster: connect.cluster.clone(),
            ..Arguments::default()
        };
        let target = arguments.target()?;
        let is_read_only = target.is_read_only()?;
        // The Kafka client has a runtime of its own, which cannot run inside the caller's.
        let url = std::thread::scope(|scope| scope.spawn(|| target.http_url(timeout)).join());
        let url = url.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        // An empty variable does not stand for the default: a script must not reset another broker.
        let (has_tls, host, port) = parse_url(&url)
            .ok_or_else(|| usage("The URL is not of the form [http:// or https://]HOST:PORT."))?;
        let tls = if has_tls {
            let security = target.security(&[("security.protocol", "SSL")]);
            security.map_err(|error| usage(&error.to_string()))?.1.tls
        } else if connect.command_config.is_some() && target.names_http() {
            return Err(usage("--command-config needs a URL with https://."));
        } else {
            None
        };
        let authorization = match &connect.user {
            Some(user) => {
                let missing = || usage(&format!("--user needs the variable {PASSWORD_VARIABLE}."));
                let password = variable(PASSWORD_VARIABLE).ok_or_else(missing)?;
                Some(format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))))
            }
            None => variable(TOKEN_VARIABLE).map(|token| format!("Bearer {}", token.trim())),
        };
        Ok(Self { host, port, tls, authorization, is_read_only, timeout })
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
        if self.is_read_only && method != Method::GET {
            let reason = ClientError::ReadOnly("fault injection").to_string();
            return Err(CallError::Refused(StatusCode::FORBIDDEN, reason));
        }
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
        let body = body.map_or_default(|it| it.to_string());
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
