//! curl's options, and the request and TLS settings that they describe.

use std::io::Read as _;
use std::path::PathBuf;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use clap::Parser;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderName, HeaderValue, USER_AGENT};
use hyper::{Method, Request};
use ottla_security::tls::ClientTls;

use super::{Exit, Failure, url};

/// The part of curl that health checks and init jobs use: one URL, with HTTP/1.1 or HTTPS.
#[derive(Debug, Parser)]
#[command(name = "curl", version = concat!("(Ottla ", env!("CARGO_PKG_VERSION"), ")"))]
#[command(args_override_self = true)]
pub struct Options {
    /// Without a scheme, http.
    #[arg(required_unless_present = "named_url")]
    url: Option<String>,
    /// The same.
    #[arg(long = "url", value_name = "URL", conflicts_with = "url")]
    named_url: Option<String>,
    /// Exit with 22 and without the body if the status is 400 or above.
    #[arg(short, long)]
    pub fail: bool,
    /// The same, with the body.
    #[arg(long, conflicts_with = "fail")]
    pub fail_with_body: bool,
    /// Print no errors.
    #[arg(short, long)]
    pub silent: bool,
    /// Print errors in spite of --silent.
    #[arg(short = 'S', long)]
    pub show_error: bool,
    /// Write the response to a file.
    #[arg(short, long, value_name = "FILE")]
    pub output: Option<PathBuf>,
    /// Print a text at the end, with %{http_code}, %{content_type}, %{size_download}, %{time_total},
    /// %{url_effective} or %{exitcode}.
    #[arg(short, long, value_name = "TEXT", allow_hyphen_values = true)]
    pub write_out: Option<String>,
    /// The method.
    #[arg(short = 'X', long = "request")]
    pub method: Option<Method>,
    /// A header. Can be repeated.
    #[arg(short = 'H', long = "header", value_name = "NAME: VALUE")]
    headers: Vec<String>,
    /// The body; @FILE and @- read it, without line breaks. Several are joined with &.
    #[arg(short, long, group = "body", allow_hyphen_values = true)]
    data: Vec<String>,
    /// As --data, but keeps line breaks.
    #[arg(long, value_name = "DATA", group = "body", allow_hyphen_values = true)]
    data_binary: Vec<String>,
    /// As --data, but @ has no meaning.
    #[arg(long, value_name = "DATA", group = "body", allow_hyphen_values = true)]
    data_raw: Vec<String>,
    /// As --data-binary, with the headers for JSON.
    #[arg(long, value_name = "DATA", group = "body", allow_hyphen_values = true)]
    json: Vec<String>,
    /// Log in with Basic authentication.
    #[arg(short, long, value_name = "USER:PASSWORD")]
    user: Option<String>,
    /// Accept any certificate.
    #[arg(short = 'k', long)]
    insecure: bool,
    /// Trust the CAs of this PEM file.
    #[arg(long, value_name = "FILE")]
    cacert: Option<String>,
    /// The client's certificate, as PEM.
    #[arg(short = 'E', long, value_name = "FILE")]
    cert: Option<String>,
    /// Its key, if that is in another file.
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<String>,
    /// Follow redirects.
    #[arg(short = 'L', long)]
    pub location: bool,
    /// Send HEAD, and print the headers.
    #[arg(short = 'I', long, conflicts_with = "body")]
    pub head: bool,
    /// Print the headers before the body.
    #[arg(short, long)]
    pub include: bool,
    /// Print the headers of responses to the standard error.
    #[arg(short, long)]
    pub verbose: bool,
    /// The time for each attempt.
    #[arg(short, long, value_name = "SECONDS", value_parser = seconds, default_value = "0")]
    pub max_time: Duration,
    /// The time to connect.
    #[arg(long, value_name = "SECONDS", value_parser = seconds, default_value = "300")]
    pub connect_timeout: Duration,
    /// Further attempts after a timeout, an unknown host, or the status 408, 429, 500, 502, 503 or 504.
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    pub retry: u32,
    /// The pause between attempts, instead of one that doubles from a second.
    #[arg(long, value_name = "SECONDS", value_parser = seconds, default_value = "0")]
    pub retry_delay: Duration,
    /// No retry after this time.
    #[arg(long, value_name = "SECONDS", value_parser = seconds, default_value = "0")]
    pub retry_max_time: Duration,
    /// Also retry a refused connection.
    #[arg(long)]
    pub retry_connrefused: bool,
    /// Retry every failure.
    #[arg(long)]
    pub retry_all_errors: bool,
    /// Always so, as are -g, --http1.1, --tlsv1.2 and --basic.
    #[arg(long = "no-progress-meter", short_alias = 'g', aliases = ["globoff", "http1.1", "tlsv1.2", "basic"])]
    _always: bool,
    /// No proxy is used for any host.
    #[arg(long = "noproxy", value_name = "HOSTS")]
    _no_proxy: Option<String>,
}

/// As in curl, 0 means no limit.
fn seconds(text: &str) -> Result<Duration, &'static str> {
    let time = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    Ok(Some(time.ok_or("not a number of seconds")?)
        .filter(|it| !it.is_zero())
        .unwrap_or(Duration::MAX))
}

impl Options {
    /// The first request, with its whole URL.
    pub fn request(&self) -> Result<Request<Bytes>, Failure> {
        let text = self.url.as_deref().or(self.named_url.as_deref()).unwrap_or_default();
        let (uri, body) = (url::parse(text)?, self.body()?);
        let mut head = Request::builder().header(USER_AGENT, "curl (Ottla)");
        head = head.header(ACCEPT, if self.json.is_empty() { "*/*" } else { JSON });
        if body.is_some() {
            let kind =
                if self.json.is_empty() { "application/x-www-form-urlencoded" } else { JSON };
            head = head.method(Method::POST).header(CONTENT_TYPE, kind);
        }
        if let Some(method) = self.method.clone().or_else(|| self.head.then_some(Method::HEAD)) {
            head = head.method(method);
        }
        if let Some(user) = self.user.clone().or_else(|| url::user(&uri)) {
            if !user.contains(':') {
                return Err(Exit::Usage.because("a login must be USER:PASSWORD"));
            }
            head = head.header(AUTHORIZATION, format!("Basic {}", STANDARD.encode(user)));
        }
        let request = head.uri(uri).body(body.unwrap_or_default());
        let mut request = request.map_err(|error| Exit::Usage.because(error))?;
        let given = self.headers.iter().map(|text| header(text)).collect::<Option<Vec<_>>>();
        let given = given.ok_or_else(|| Exit::Usage.because("a header must be NAME: VALUE"))?;
        for (name, _) in &given {
            request.headers_mut().remove(name);
        }
        for (name, value) in given.into_iter().filter(|(_, value)| !value.is_empty()) {
            request.headers_mut().append(name, value);
        }
        Ok(request)
    }

    fn body(&self) -> Result<Option<Bytes>, Failure> {
        let mut parts: Vec<_> =
            self.data_raw.iter().map(|text| text.clone().into_bytes()).collect();
        for text in self.data.iter().chain(&self.data_binary).chain(&self.json) {
            let Some(path) = text.strip_prefix('@') else {
                parts.push(text.clone().into_bytes());
                continue;
            };
            let mut bytes = Vec::new();
            let read = match path {
                "-" => std::io::stdin().read_to_end(&mut bytes),
                _ => std::fs::File::open(path).and_then(|mut file| file.read_to_end(&mut bytes)),
            };
            read.map_err(|error| Exit::Read.because(format!("Cannot read {path}: {error}")))?;
            bytes.retain(|byte| self.data.is_empty() || !b"\r\n".contains(byte));
            parts.push(bytes);
        }
        let separator: &[u8] = if self.json.is_empty() { b"&" } else { b"" };
        Ok((!parts.is_empty()).then(|| parts.join(separator).into()))
    }

    /// Reads the files for HTTPS.
    pub fn tls(&self) -> Result<ClientTls, Failure> {
        let tls = ClientTls::new(&|key| match key {
            "ssl.truststore.location" => self.cacert.clone().filter(|_| !self.insecure),
            "ssl.keystore.location" => self.cert.clone(),
            "ottla.ssl.key.location" => self.key.clone(),
            "ssl.truststore.type" | "ssl.keystore.type" => Some("PEM".to_owned()),
            _ => None,
        });
        let exit = if self.cert.is_some() { Exit::ClientCertificate } else { Exit::CaFile };
        let tls = tls.map_err(|error| exit.because(error))?;
        Ok(if self.insecure { tls.without_verification() } else { tls })
    }
}

const JSON: &str = "application/json";

fn header(text: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = text.split_once(':')?;
    Some((name.parse().ok()?, HeaderValue::from_bytes(value.trim().as_bytes()).ok()?))
}
