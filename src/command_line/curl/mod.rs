//! The program under the name `curl`, which it has in the image for health checks and init jobs.
//!
//! The real one would add several megabytes of libraries to the image, and busybox's wget verifies no
//! certificates. `compat-tests/run curl` compares the two.

mod options;
mod transfer;
mod url;

use std::ffi::OsString;
use std::io::{self, Write};
use std::time::Duration;

use bytes::Bytes;
use clap::Parser as _;
use clap::error::{ContextKind, ErrorKind};
use hyper::Response;
use hyper::header::CONTENT_TYPE;
use ottla_system::sys::clock::{SystemClock, sleep, within};

use self::options::Options;
use self::transfer::Transfer;

/// Between attempts, as in curl.
const LONGEST_PAUSE: Duration = Duration::from_secs(600);

/// curl's exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exit {
    Protocol = 1,
    Usage = 2,
    Url = 3,
    Resolve = 6,
    Connect = 7,
    Partial = 18,
    Status = 22,
    Write = 23,
    Read = 26,
    Timeout = 28,
    Handshake = 35,
    Redirects = 47,
    EmptyReply = 52,
    Receive = 56,
    ClientCertificate = 58,
    Untrusted = 60,
    TooLarge = 63,
    CaFile = 77,
}

impl Exit {
    fn because(self, reason: impl std::fmt::Display) -> Failure {
        Failure { exit: self, reason: reason.to_string() }
    }
}

#[derive(Debug)]
struct Failure {
    exit: Exit,
    reason: String,
}

/// Returns the exit code. The first argument is the program's name.
pub fn run(arguments: &[OsString], out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    let options = match Options::try_parse_from(arguments) {
        Ok(options) => options,
        Err(help) if !help.use_stderr() => return write!(out, "{help}").is_err().into(),
        Err(refusal) => {
            let _ = match (refusal.kind(), refusal.get(ContextKind::InvalidArg)) {
                (ErrorKind::UnknownArgument, Some(argument)) => writeln!(
                    err,
                    "curl: {argument} is not supported. Ottla's image has a small curl, for one URL \
                     and the options in `curl --help`"
                ),
                _ => write!(err, "curl: {refusal}"),
            };
            return Exit::Usage as u8;
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = runtime.map_err(|error| Exit::Usage.because(error)).and_then(|runtime| {
        let result = runtime.block_on(fetch(&options, out, err));
        // Resolving a host name may still block.
        runtime.shutdown_background();
        result
    });
    let Err(Failure { exit, reason }) = result else { return 0 };
    if !options.silent || options.show_error || matches!(exit, Exit::Usage | Exit::Protocol) {
        let _ = writeln!(err, "curl: ({}) {reason}", exit as u8);
    }
    exit as u8
}

async fn fetch(options: &Options, out: &mut dyn Write, err: &mut dyn Write) -> Result<(), Failure> {
    let request = options.request()?;
    let new_transfer = || Transfer { request: request.clone(), responses: Vec::new() };
    let template = options.write_out.as_deref().unwrap_or_default();
    // An unknown variable is refused before anything is sent.
    write_out(template, &new_transfer(), None, Duration::ZERO)?;
    let clock = SystemClock::shared();
    let begun = clock.monotonic();
    let mut backoff = Duration::from_secs(1);
    let mut retries = options.retry;
    loop {
        let mut transfer = new_transfer();
        let result = within(options.max_time, transfer.run(options)).await;
        let result = result.unwrap_or_else(|| Err(Exit::Timeout.because("Operation timed out")));
        let exit = result.as_ref().err().map(|failure| failure.exit);
        let unwritten = |error| Exit::Write.because(format!("Cannot write the output: {error}"));
        print(options, &transfer, exit, out, err).map_err(unwritten)?;
        let elapsed = clock.monotonic().saturating_sub(begun);
        if retries == 0
            || elapsed >= options.retry_max_time
            || !is_retried(options, &transfer, exit)
        {
            let text = write_out(template, &transfer, exit, elapsed)?;
            out.write_all(text.as_bytes()).and_then(|()| out.flush()).map_err(unwritten)?;
            return result;
        }
        sleep(if options.retry_delay == Duration::MAX { backoff } else { options.retry_delay })
            .await;
        backoff = (backoff * 2).min(LONGEST_PAUSE);
        retries -= 1;
    }
}

fn is_retried(options: &Options, transfer: &Transfer, exit: Option<Exit>) -> bool {
    match exit {
        Some(_) if options.retry_all_errors => true,
        Some(Exit::Timeout | Exit::Resolve) => true,
        Some(Exit::Connect) => options.retry_connrefused,
        None | Some(Exit::Status) => matches!(transfer.status(), 408 | 429 | 500 | 502..=504),
        Some(_) => false,
    }
}

/// Writes the headers and the body where the options want them.
fn print(
    options: &Options,
    transfer: &Transfer,
    exit: Option<Exit>,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> io::Result<()> {
    let Some(last) = transfer.responses.last() else { return Ok(()) };
    let heads: String = transfer.responses.iter().map(head).collect();
    if options.verbose {
        heads.lines().try_for_each(|line| writeln!(err, "< {line}"))?;
    }
    let heads = if options.head || options.include { heads.as_bytes() } else { b"" };
    let has_body = !options.head && (exit.is_none() || options.fail_with_body);
    let body: &[u8] = if has_body { last.body() } else { b"" };
    let write = |out: &mut dyn Write| out.write_all(heads).and_then(|()| out.write_all(body));
    match options.output.as_ref().filter(|path| path.as_os_str() != "-") {
        // A failed download leaves an existing file as it is.
        Some(_) if heads.is_empty() && !has_body => Ok(()),
        Some(path) => write(&mut std::fs::File::create(path)?),
        None => write(out),
    }
}

/// hyper keeps names in lower case. Scripts look for them as most servers write them.
fn head(response: &Response<Bytes>) -> String {
    let mut text = format!("{:?} {}\r\n", response.version(), response.status());
    for (name, value) in response.headers() {
        for letter in name.as_str().chars() {
            text.push(if text.ends_with(['\n', '-']) {
                letter.to_ascii_uppercase()
            } else {
                letter
            });
        }
        text += &format!(": {}\r\n", String::from_utf8_lossy(value.as_bytes()));
    }
    text + "\r\n"
}

/// Fills in the text of `--write-out`.
fn write_out(
    template: &str,
    transfer: &Transfer,
    exit: Option<Exit>,
    elapsed: Duration,
) -> Result<String, Failure> {
    let unsupported =
        |what: &str| Exit::Usage.because(format!("--write-out does not support {what}"));
    if template.starts_with('@') {
        return Err(unsupported("files"));
    }
    let plain = |text: &str| {
        text.replace("\\n", "\n").replace("\\r", "\r").replace("\\t", "\t").replace("%%", "%")
    };
    let last = transfer.responses.last();
    let mut parts = template.split("%{");
    let mut text = plain(parts.next().unwrap_or_default());
    for part in parts {
        let (name, rest) = part.split_once('}').ok_or_else(|| unsupported("%{ without }"))?;
        text += &match name {
            "http_code" | "response_code" => format!("{:03}", transfer.status()),
            "content_type" => {
                let value = last.and_then(|it| it.headers().get(CONTENT_TYPE)?.to_str().ok());
                value.unwrap_or_default().to_owned()
            }
            "size_download" => last.map_or(0, |it| it.body().len()).to_string(),
            "time_total" => format!("{:.6}", elapsed.as_secs_f64()),
            "url_effective" => transfer.request.uri().to_string(),
            "exitcode" => exit.map_or(0, |exit| exit as u8).to_string(),
            _ => return Err(unsupported(&format!("%{{{name}}}"))),
        };
        text += &plain(rest);
    }
    Ok(text)
}
