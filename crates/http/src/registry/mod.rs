//! The HTTP server of the schema registry, on a port and a thread of its own.
//!
//! Look-ups are served on that thread, over connections that stay open. Requests that parse a schema or
//! wait for the brokers move to its blocking threads.

pub mod access;
mod headers;
mod in_broker;
mod password_file;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::body::{Body as _, Bytes, Incoming};
use hyper::http::request::Parts;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use ottla_network::{Acceptor, Listener};
use ottla_registry::{Registry, Response};
use ottla_security::tls::ServerTls;
use ottla_system::sys::clock::{Clock, SystemClock, sleep, within};
use ottla_system::sys::tasks;
use ottla_system::sys::thread::Runtimes;
use tokio::net::TcpStream;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

pub use self::access::{Access, Standalone};
pub use self::headers::Cors;
pub use self::in_broker::BuiltIn;
pub use self::password_file::PasswordFile;
use super::access::User;
use super::login::{Logins, Peer};
use super::slots::Slots;
use super::{Answer, HEAD, MAX_DATA_REQUESTS, PAUSE, Started, TIMEOUT, open_http, probed};

/// The client id of a registry at the brokers.
pub const CLIENT_ID: &str = "ottla-schema-registry";
/// Timeout of one of its requests there.
pub const BROKER_TIMEOUT: Duration = Duration::from_secs(4);

const MAX_BODY_BYTES: usize = 4 << 20;
/// Only a few larger bodies are in memory at a time.
const SMALL_BODY_BYTES: u64 = 64 << 10;
/// Limits the larger responses that clients have not read yet.
const MAX_UNSENT_BYTES: usize = 256 << 20;
/// Time for which a connection is kept while others wait to be accepted.
const CONNECTION_GRACE: Duration = Duration::from_secs(1);

/// A bound socket, and its keys if it has TLS.
pub type Port = (Listener, Option<Arc<ServerTls>>);

/// Serves a registry.
pub struct Server {
    service: Arc<Service>,
    thread: Runtimes,
}

struct Service {
    registry: Arc<Registry>,
    access: Access,
    logins: Logins,
    /// Logins in progress count as failed, so there must be fewer than an address may fail.
    login_turns: Semaphore,
    large_bodies: Arc<Semaphore>,
    unsent_bytes: Arc<Semaphore>,
    connections: Arc<Slots>,
    clock: Arc<dyn Clock>,
}

impl Server {
    pub fn start(
        registry: Arc<Registry>,
        access: Access,
        ports: Vec<Port>,
        descriptors: usize,
    ) -> io::Result<Self> {
        let clock = SystemClock::shared();
        let service = Arc::new(Service {
            registry,
            access,
            logins: Logins::default(),
            login_turns: Semaphore::new(MAX_DATA_REQUESTS),
            large_bodies: Arc::new(Semaphore::new(MAX_DATA_REQUESTS)),
            unsent_bytes: Arc::new(Semaphore::new(MAX_UNSENT_BYTES)),
            connections: Slots::new(
                ottla_network::http_limits::of_registry(descriptors),
                CONNECTION_GRACE,
                clock.clone(),
            ),
            clock,
        });
        let thread = Runtimes::start("registry", 1)?;
        let runtime = thread.first();
        let _inside = runtime.enter();
        let observer = match &service.access {
            Access::Broker(broker, _) => Some(Arc::clone(&broker.parts.observer) as _),
            Access::Standalone(_) => None,
        };
        for (listener, tls) in ports {
            listener.listen().map_err(io::Error::other)?;
            let listener = listener.into_acceptor()?.with_observer(Option::clone(&observer));
            runtime.spawn(Arc::clone(&service).accept(listener, tls));
        }
        Ok(Self { service, thread })
    }

    /// Stops the registry, and closes all connections.
    pub fn stop(self) {
        self.service.registry.stop();
        self.thread.stop();
    }
}

impl Service {
    async fn accept(self: Arc<Self>, mut listener: Acceptor, tls: Option<Arc<ServerTls>>) {
        loop {
            let Ok((stream, address)) = listener.accept().await else {
                sleep(PAUSE).await;
                continue;
            };
            let close = Arc::new(Notify::new());
            let slot = self.connections.acquire(&close).await;
            let (service, tls) = (Arc::clone(&self), tls.clone());
            tokio::spawn(async move {
                let _slot = slot;
                tokio::select! {
                    biased;
                    _ = service.serve(stream, address, tls.as_ref()) => {}
                    () = close.notified() => {}
                }
            });
        }
    }

    /// Errors only concern the client.
    async fn serve(
        &self,
        stream: TcpStream,
        address: SocketAddr,
        tls: Option<&Arc<ServerTls>>,
    ) -> Option<()> {
        stream.set_nodelay(true).ok()?;
        let broker = match &self.access {
            Access::Broker(broker, _) => Some(broker),
            Access::Standalone(_) => None,
        };
        let (stream, peer) = within(TIMEOUT, open_http(tls, stream, address, broker)).await??;
        let peer = peer.as_ref();
        let service =
            service_fn(move |request| async move { Ok::<_, !>(self.answer(request, peer).await) });
        let mut server = http1::Builder::new();
        // `echo … | nc` in health checks closes its side first.
        server.max_buf_size(HEAD).half_close(true).title_case_headers(true);
        server.serve_connection(TokioIo::new(stream), service).await.ok()
    }

    async fn answer(&self, request: Request<Incoming>, peer: Option<&Peer>) -> Answer {
        let (request, body) = request.into_parts();
        if request.uri.path() == "/ready" {
            return probed(
                self.registry.wait_until_loaded(Duration::ZERO).map(|()| "ready".into()),
            );
        }
        if request.uri.path() == ottla_client::services::INSTANCE_PATH
            && let Access::Broker(broker, _) = &self.access
            && let Some(own) = broker.parts.services.get().and_then(|it| it.registry.as_ref())
        {
            return probed(Ok(own.instance.clone()));
        }
        let media_type = headers::response_type(&request.headers);
        let response = match (peer, media_type) {
            (None, _) => Response::error(403, "Use https; only /ready does not"),
            (_, None) => Response::error(406, "Responses are JSON, which Accept does not allow"),
            (Some(peer), _) => self.respond(&request, body, peer).await.unwrap_or_else(|it| it),
        };
        let busy =
            || headers::answer(Response::error(503, "Too many responses are unread"), media_type);
        let answer = count_until_sent(headers::answer(response, media_type), &self.unsent_bytes);
        let mut answer = answer.await.unwrap_or_else(busy);
        if let Access::Standalone(standalone) = &self.access {
            standalone.cors.add_headers(&request.headers, answer.headers_mut());
        }
        answer
    }

    async fn respond(
        &self,
        head: &Parts,
        body: Incoming,
        peer: &Peer,
    ) -> Result<Response, Response> {
        // First, so that other sites cannot make a browser guess passwords.
        self.access.check_site(head)?;
        if head.method == Method::OPTIONS {
            return Ok(Response { status: 204, body: Vec::new() });
        }
        let sender = {
            let _turn = self.login_turns.acquire().await;
            self.access.identify(&self.logins, peer, head, self.clock.monotonic()).await?
        };
        let turn = match body.size_hint().upper() {
            Some(..=SMALL_BODY_BYTES) => None,
            _ => Arc::clone(&self.large_bodies).acquire_owned().await.ok(),
        };
        let body = read_body(body).await?;
        headers::check_request_type(head)?;
        let target = head.uri.path_and_query().map_or("/", |it| it.as_str());
        let request = ottla_registry::Request::new(head.method.as_str(), target, body)?;
        if let Some(response) = self.registry.try_respond(&request, &sender) {
            return Ok(response);
        }
        let (registry, deadline) = (Arc::clone(&self.registry), self.registry.deadline());
        // The work of a connection that was closed while it waited must not pile up.
        let waiting = Arc::new((request, turn));
        let queued = Arc::downgrade(&waiting);
        let work = tasks::blocking(move || {
            Some(registry.respond(&queued.upgrade()?.0, &sender, deadline))
        });
        work.await.ok().flatten().ok_or_else(|| Response::error(503, "The registry is stopping"))
    }
}

struct CountedBody {
    bytes: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for CountedBody {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// `None` if the body is large, and `budget` has too few bytes left.
async fn count_until_sent(answer: Answer, budget: &Arc<Semaphore>) -> Option<Answer> {
    let len = answer.body().size_hint().lower();
    if len <= SMALL_BODY_BYTES {
        return Some(answer);
    }
    let _permit = Arc::clone(budget).try_acquire_many_owned(len.try_into().ok()?).ok()?;
    let (head, body) = answer.into_parts();
    let bytes = body.collect().await.ok()?.to_bytes();
    Some(Answer::from_parts(head, Full::new(Bytes::from_owner(CountedBody { bytes, _permit }))))
}

async fn read_body(mut body: Incoming) -> Result<Bytes, Response> {
    if body.is_end_stream() {
        return Ok(Bytes::new());
    }
    let reading = async {
        let read = Limited::new(&mut body, MAX_BODY_BYTES).collect().await;
        // Most clients see no response before they have sent everything.
        while let Some(Ok(_)) = body.frame().await {}
        read.map(|all| all.to_bytes()).map_err(|error| match error.is::<LengthLimitError>() {
            true => Response::error(413, "The body exceeds 4 MiB"),
            false => Response::error(400, "The body is incomplete"),
        })
    };
    within(TIMEOUT, reading).await.ok_or_else(|| Response::error(408, "The body is incomplete"))?
}

/// Calls the broker's own registry with the rights of `user`, and blocks. `None` if it has none.
pub fn call(
    broker: &Started,
    user: &User,
    method: &str,
    target: &str,
    body: &[u8],
) -> Option<(u16, Vec<u8>)> {
    let registry = broker.registry.get()?;
    let sender = access::Sender::OfBroker(Arc::clone(&broker.parts), user.clone());
    let response = match ottla_registry::Request::new(method, target, Bytes::copy_from_slice(body))
    {
        Ok(request) => registry.respond(&request, &sender, registry.deadline()),
        Err(refusal) => refusal,
    };
    Some((response.status, response.body))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn large_responses_count_until_they_are_dropped() {
        let budget = Arc::new(Semaphore::new(100_000));
        let count = |len| count_until_sent(Answer::new(vec![0_u8; len].into()), &budget);
        let unread = count(100_000).await.unwrap();
        assert!(count(100_000).await.is_none() && count(100).await.is_some());
        drop(unread);
        assert!(count(100_000).await.is_some());
    }
}
