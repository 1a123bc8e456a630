//! One attempt of curl: a request, and those that its redirects lead to.

use std::io;

use bytes::Bytes;
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, HOST, LOCATION};
use hyper::{Method, Request, Response};
use ottla_network::client::connect;
use ottla_network::{HttpClient, HttpError};

use super::options::Options;
use super::{Exit, Failure, url};

/// curl's default.
const MAX_REDIRECTS: usize = 50;

/// A response is held in memory.
const MAX_BODY_BYTES: usize = 256 << 20;

/// What has been sent and received so far.
pub struct Transfer {
    /// The last request, with its whole URL.
    pub request: Request<Bytes>,
    /// Only the last one has its body.
    pub responses: Vec<Response<Bytes>>,
}

impl Transfer {
    /// The last status, or 0.
    pub fn status(&self) -> u16 {
        self.responses.last().map_or(0, |response| response.status().as_u16())
    }

    pub async fn run(&mut self, options: &Options) -> Result<(), Failure> {
        for _ in 0..=MAX_REDIRECTS {
            let response = send(self.request.clone(), options).await?;
            let follows = options.location && response.status().is_redirection();
            let Some(location) = response.headers().get(LOCATION).filter(|_| follows).cloned()
            else {
                self.responses.push(response);
                return match self.status() {
                    status @ 400.. if options.fail || options.fail_with_body => {
                        Err(Exit::Status
                            .because(format!("The requested URL returned error: {status}")))
                    }
                    _ => Ok(()),
                };
            };
            self.responses.push(response.map(|_| Bytes::new()));
            self.redirect(&String::from_utf8_lossy(location.as_bytes()), options)?;
        }
        Err(Exit::Redirects.because(format!("More than {MAX_REDIRECTS} redirects")))
    }

    fn redirect(&mut self, location: &str, options: &Options) -> Result<(), Failure> {
        let drops_body = matches!(self.status(), 301..=303) && !options.head;
        let request = &mut self.request;
        let target = url::resolve(request.uri(), location)?;
        if url::origin(&target) != url::origin(request.uri()) {
            for only_for_the_first_server in [AUTHORIZATION, COOKIE, HOST] {
                request.headers_mut().remove(only_for_the_first_server);
            }
        }
        if drops_body {
            *request.method_mut() = options.method.clone().unwrap_or(Method::GET);
            request.body_mut().clear();
            request.headers_mut().remove(CONTENT_TYPE);
            request.headers_mut().remove(CONTENT_LENGTH);
        }
        *request.uri_mut() = target;
        Ok(())
    }
}

async fn send(mut request: Request<Bytes>, options: &Options) -> Result<Response<Bytes>, Failure> {
    let uri = request.uri().clone();
    let tls = (uri.scheme_str() == Some("https")).then(|| options.tls()).transpose()?;
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let port = uri.port_u16().unwrap_or_else(|| if tls.is_some() { 443 } else { 80 });
    let path = uri.path_and_query().map_or_else(|| "/".to_owned(), ToString::to_string);
    *request.uri_mut() = path.parse().map_err(|error| Exit::Url.because(error))?;
    let name = url::host_and_port(&uri).parse().map_err(|error| Exit::Url.because(error))?;
    request.headers_mut().entry(HOST).or_insert(name);

    let socket = connect(host, port, options.connect_timeout).await.map_err(|error| {
        let exit = match error.kind() {
            io::ErrorKind::NotFound => Exit::Resolve,
            io::ErrorKind::TimedOut => Exit::Timeout,
            _ => Exit::Connect,
        };
        exit.because(format!("Failed to connect to {host} port {port}: {error}"))
    })?;
    let client = HttpClient { host, port, tls: tls.as_ref(), max_body_bytes: MAX_BODY_BYTES };
    client.exchange(socket, request).await.map_err(|error| match exit_of(&error) {
        // Health checks that ask Kafka's port look for this text.
        Exit::EmptyReply => Exit::EmptyReply.because("Empty reply from server"),
        exit => exit.because(error),
    })
}

fn exit_of(error: &HttpError) -> Exit {
    match error {
        HttpError::Request(_) => Exit::Usage,
        HttpError::TooLong(..) => Exit::TooLarge,
        HttpError::Unreachable(error) => match error.get_ref().and_then(|it| it.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(_)) => Exit::Untrusted,
            _ => Exit::Handshake,
        },
        HttpError::Lost(error) if error.is_incomplete_message() => Exit::EmptyReply,
        HttpError::Lost(error) if error.is_parse() => Exit::Protocol,
        HttpError::Lost(error) => {
            let cause = std::error::Error::source(error).and_then(|it| it.downcast_ref());
            match cause.map(io::Error::kind) {
                Some(io::ErrorKind::UnexpectedEof) => Exit::Partial,
                _ => Exit::Receive,
            }
        }
    }
}
