//! A registry that is reached over HTTP, with the settings of Confluent's serializers.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http_body_util::Full;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, RETRY_AFTER};
use hyper::{Request, Response, Uri};
use ottla_client::ClientError;
use ottla_network::{
    HttpError, HttpPool, HttpPoolError, HttpPoolSettings, HttpProxy, read_response,
};
use ottla_security::tls::ClientTls;
use ottla_system::sys::clock::{SystemClock, sleep, wall_now, within};
use percent_encoding::percent_decode_str;
use tokio::runtime::{Builder, Runtime};

use super::client::{APICURIO_ARTIFACTS, RawResponse};
use super::login::{Login, basic_auth_header};
use super::retries::{Attempt, Retries, retry_after};

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const FORBIDDEN: u16 = 403;
const MAX_RESPONSE_BYTES: usize = 32 << 20;
/// Requests at a time, each on a connection of its own.
const MAX_IN_FLIGHT: usize = 32;
/// For one of many reads, with its retries. It covers a quota that is counted by the minute.
const BULK_TIMEOUT: Duration = Duration::from_secs(75);
/// How soon many reads notice a signal.
const STOP_INTERVAL: Duration = Duration::from_millis(100);

/// The servers of one registry.
pub struct RemoteRegistry {
    servers: Vec<Server>,
    /// The index of the server to ask first.
    current: AtomicUsize,
    /// For the servers whose URLs have none.
    login: Login,
    /// Host and port, for messages.
    proxy: Option<String>,
    pool: HttpPool,
    /// It has the pool's connections, and runs only during calls.
    runtime: OnceLock<Runtime>,
    /// If this is true, every call that could change the registry fails before it is sent.
    pub is_read_only: bool,
}

impl Drop for RemoteRegistry {
    /// A name lookup that hangs must not keep the caller.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

#[derive(Clone, Copy)]
struct Call<'c> {
    method: &'c str,
    path: &'c str,
    body: &'c [u8],
}

struct NoResponse {
    reason: String,
    /// An open connection has ended.
    is_lost: bool,
}

impl From<String> for NoResponse {
    fn from(reason: String) -> Self {
        Self { reason, is_lost: false }
    }
}

pub struct Server {
    pub is_https: bool,
    /// Host and port as the URL has them.
    authority: String,
    /// What paths begin with, such as `/contexts/.test`.
    pub base: String,
    pub authorization: Option<String>,
}

impl Server {
    pub fn parse(url: &str) -> Option<Self> {
        let url: Uri = url.trim().parse().ok().filter(|url: &Uri| url.query().is_none())?;
        let is_https = url.scheme_str().filter(|it| ["http", "https"].contains(it))? == "https";
        let host = url.host().filter(|host| !host.is_empty())?;
        let authority = url.authority()?.as_str();
        let (user, authority) = authority.rsplit_once('@').unwrap_or(("", authority));
        if authority != host {
            url.port_u16()?;
        }
        Some(Self {
            is_https,
            authority: authority.to_owned(),
            base: url.path().trim_end_matches('/').to_owned(),
            authorization: (!user.is_empty())
                .then(|| basic_auth_header(&percent_decode_str(user).decode_utf8_lossy())),
        })
    }

    /// Returns the scheme, host and port in a form that is equal for all URLs of the same server.
    pub fn origin(&self) -> String {
        let (scheme, default_port) =
            if self.is_https { ("https", ":443") } else { ("http", ":80") };
        let authority = self.authority.to_ascii_lowercase();
        let authority = authority.trim_suffix(default_port);
        match authority.strip_prefix("127.0.0.1") {
            Some(port) if port.is_empty() || port.starts_with(':') => {
                format!("{scheme}://localhost{port}")
            }
            _ => format!("{scheme}://{authority}"),
        }
    }

    /// What precedes the APIs of Apicurio, if this is its imitation of Confluent's.
    fn apicurio_base(&self) -> Option<&str> {
        self.base.rsplit_once("/apis/ccompat/").map(|(base, _)| base)
    }

    pub fn url(&self, path: &str) -> String {
        let base = self.apicurio_base().filter(|_| path.starts_with(APICURIO_ARTIFACTS));
        let scheme = if self.is_https { "https" } else { "http" };
        format!("{scheme}://{}{}{path}", self.authority, base.unwrap_or(&self.base))
    }
}

/// Returns true if a call cannot change the registry. Look-ups and compatibility tests use POST too.
fn only_reads(method: &str, path: &str) -> bool {
    let route = path.split('?').next().unwrap_or_default();
    let is_look_up = route.strip_prefix("/subjects/").is_some_and(|rest| !rest.contains('/'));
    method == "GET" || method == "POST" && (is_look_up || route.starts_with("/compatibility/"))
}

impl RemoteRegistry {
    /// Prepares the connections to a registry. `tls` is needed if one of the servers uses HTTPS.
    pub fn new(
        servers: Vec<Server>,
        login: Login,
        tls: Option<ClientTls>,
        proxy: Option<HttpProxy>,
    ) -> Self {
        Self {
            servers,
            current: AtomicUsize::new(0),
            login,
            proxy: proxy.as_ref().and_then(|proxy| proxy.url.authority()).map(ToString::to_string),
            pool: HttpPool::new(HttpPoolSettings {
                load_tls: Box::new(move || tls.ok_or_else(|| "no URL has https".to_owned())),
                proxy,
                connect_timeout: Duration::MAX,
                max_idle_connections: MAX_IN_FLIGHT,
            }),
            runtime: OnceLock::new(),
            is_read_only: false,
        }
    }

    pub(super) fn is_apicurio(&self) -> bool {
        self.servers.iter().all(|server| server.apicurio_base().is_some())
    }

    fn runtime(&self) -> Result<&Runtime, String> {
        if let Some(runtime) = self.runtime.get() {
            return Ok(runtime);
        }
        let new = Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|error| error.to_string())?;
        Ok(self.runtime.get_or_init(|| new))
    }

    /// Blocks until a server responds. `timeout` includes the retries. Redirects are not followed.
    pub fn send(&self, method: &str, path: &str, body: &[u8], timeout: Duration) -> RawResponse {
        if self.is_read_only && !only_reads(method, path) {
            // In the form of a registry's own refusal, callers do not take it for an outage.
            let message = ClientError::ReadOnly("changing schemas").to_string();
            let refusal = serde_json::json!({ "message": message });
            return Ok((FORBIDDEN, refusal.to_string().into_bytes()));
        }
        self.runtime()?.block_on(self.retry(Call { method, path, body }, timeout, timeout))
    }

    /// The responses in the order of the paths. `timeout` is for each attempt.
    pub(super) fn get_each(
        &self,
        paths: &[String],
        timeout: Duration,
        is_stopping: &dyn Fn() -> bool,
    ) -> Vec<RawResponse> {
        let calls = paths.iter().map(|path| Call { method: "GET", path, body: &[] });
        // In order: a throttled request holds back new ones, which would use up the quota before it.
        let mut pending = stream::iter(calls)
            .map(|call| self.retry(call, timeout, BULK_TIMEOUT))
            .buffered(MAX_IN_FLIGHT);
        let mut responses = Vec::new();
        let read_all = async {
            while !is_stopping() {
                match within(STOP_INTERVAL, pending.next()).await {
                    None => {}
                    Some(None) => break,
                    // Each further request would wait for its own timeout.
                    Some(Some(failure @ (Err(_) | Ok((429, _))))) => return failure,
                    Some(Some(response)) => responses.push(response),
                }
            }
            Err("interrupted".to_owned())
        };
        let for_the_rest = self.runtime().and_then(|runtime| runtime.block_on(read_all));
        responses.resize(paths.len(), for_the_rest);
        responses
    }

    async fn retry(
        &self,
        call: Call<'_>,
        attempt_timeout: Duration,
        timeout: Duration,
    ) -> RawResponse {
        let clock = SystemClock::shared();
        let deadline = clock.monotonic() + timeout;
        let time_left = || deadline.saturating_sub(clock.monotonic());
        let mut retries = Retries::new(call.method, call.path);
        let mut result = self.ask_any(call, attempt_timeout).await;
        loop {
            let attempt = match &result {
                Ok(response) => {
                    let header = response.headers().get(RETRY_AFTER);
                    let wait = header.and_then(|value| retry_after(value.as_bytes(), wall_now().0));
                    Attempt::Responded {
                        status: response.status().as_u16(),
                        retry_after: wait.unwrap_or_default(),
                    }
                }
                Err(failure) if failure.is_lost => Attempt::Lost,
                Err(_) => break,
            };
            let Some(pause) = retries.next_pause(attempt, time_left()) else { break };
            sleep(pause).await;
            // If the time ends now, the last result says more than a timeout would.
            let Some(next) = within(time_left(), self.ask_any(call, attempt_timeout)).await else {
                break;
            };
            result = next;
        }
        let response = result.map_err(|failure| failure.reason)?;
        Ok((response.status().as_u16(), response.into_body().into()))
    }

    /// Each server gets its share of `timeout`.
    async fn ask_any(
        &self,
        call: Call<'_>,
        timeout: Duration,
    ) -> Result<Response<Bytes>, NoResponse> {
        let timeout = timeout / self.servers.len() as u32;
        let first = self.current.load(Ordering::Relaxed);
        let mut result = Err(NoResponse::from(String::new()));
        let mut is_lost = false;
        // All calls of the client can be repeated, registrations too.
        let servers = self.servers.iter().enumerate().cycle().skip(first);
        for (index, server) in servers.take(self.servers.len()) {
            let cause = match within(timeout, Box::pin(self.ask(server, call))).await {
                Some(Ok(response)) if response.status().as_u16() < 500 => {
                    self.current.store(index, Ordering::Relaxed);
                    return Ok(response);
                }
                Some(Ok(response)) => {
                    result = Ok(response);
                    continue;
                }
                Some(Err(failure)) => {
                    is_lost |= failure.is_lost;
                    format!("cannot be used: {}", failure.reason)
                }
                None => format!("has not responded within {timeout:.1?}"),
            };
            // A server that is down must not hide another that is worth a retry.
            if result.is_err() {
                let proxy =
                    self.proxy.as_ref().map(|proxy| format!(", through the proxy {proxy},"));
                let reason = format!(
                    "the schema registry at {}{} {cause}",
                    server.authority,
                    proxy.unwrap_or_default()
                );
                result = Err(NoResponse { reason, is_lost });
            }
        }
        result
    }

    async fn ask(&self, server: &Server, call: Call<'_>) -> Result<Response<Bytes>, NoResponse> {
        let head = Request::builder()
            .method(call.method)
            .uri(server.url(call.path))
            .header(HOST, &server.authority)
            .header(ACCEPT, format!("{MEDIA_TYPE}, application/json"))
            .header(CONTENT_TYPE, MEDIA_TYPE);
        let head = match &server.authorization {
            Some(authorization) => head.header(AUTHORIZATION, authorization),
            None => self.login.add_headers(head).await?,
        };
        let request = head.body(Full::new(Bytes::copy_from_slice(call.body)));
        let response = self.pool.send(request.map_err(|error| error.to_string())?).await;
        let response = response.map_err(|error| NoResponse {
            is_lost: matches!(error, HttpPoolError::Lost(_)),
            reason: error.to_string(),
        })?;
        read_response(response, MAX_RESPONSE_BYTES).await.map_err(|error| NoResponse {
            is_lost: matches!(error, HttpError::Lost(_)),
            reason: error.to_string(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_have_the_same_origin_only_if_scheme_host_and_port_agree() {
        let origin = |url| Server::parse(url).unwrap().origin();
        assert_eq!(origin("https://a:b@Team.example:443/x/"), origin("https://team.example"));
        assert_eq!(origin("http://127.0.0.1:8081"), origin("http://localhost:8081"));
        for other in ["http://team", "http://team:443", "https://team:8443", "https://team.example"]
        {
            assert_ne!(origin(other), origin("https://team"));
        }
    }

    #[test]
    fn a_url_has_a_port_a_path_and_a_login_that_messages_leave_out() {
        let url = "https://a:b%40c@[::1]/contexts/.x/";
        let server = Server::parse(url).unwrap();
        assert_eq!(server.url("/config"), "https://[::1]/contexts/.x/config");
        assert_eq!(server.authorization, Some(basic_auth_header("a:b@c")));
        for url in ["", "host:8081", "ftp://host", "http://:1", "http://host:99999", "http://h/?a"]
        {
            assert!(Server::parse(url).is_none(), "{url}");
        }
        ottla_system::testing::fuzz::fuzz(500, &[url.into()], |bytes| {
            let server = Server::parse(&String::from_utf8_lossy(bytes));
            assert!(server.is_none_or(|server| !server.authority.contains('@')));
        });
    }
}
