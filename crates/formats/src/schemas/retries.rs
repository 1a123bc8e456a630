//! Whether and when a request to a registry is sent again. `[P]`

use std::time::Duration;

use jiff::fmt::rfc2822::DateTimeParser;

const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// Hosted registries count the requests of each second.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// After errors. Throttling is limited only by the time.
const MAX_RETRIES: u32 = 4;

/// How an attempt has ended.
#[derive(Clone, Copy)]
pub(super) enum Attempt {
    /// The connection has ended without a response.
    Lost,
    Responded {
        status: u16,
        retry_after: Duration,
    },
}

/// The retries of one request.
pub(super) struct Retries {
    only_reads: bool,
    is_idempotent: bool,
    errors: u32,
    pause: Duration,
}

impl Retries {
    pub fn new(method: &str, path: &str) -> Self {
        let is_look_up = path.strip_prefix("/subjects/").is_some_and(|rest| !rest.contains('/'));
        let is_question = is_look_up || path.starts_with("/compatibility/");
        Self {
            only_reads: method == "GET" || method == "POST" && is_question,
            // A second deletion gets an error.
            is_idempotent: method != "DELETE",
            errors: 0,
            pause: FIRST_PAUSE,
        }
    }

    /// `None` if the attempt's result is final.
    pub fn next_pause(&mut self, attempt: Attempt, time_left: Duration) -> Option<Duration> {
        let at_least = match attempt {
            // A server can close an idle connection just when the pool uses it again.
            Attempt::Lost if self.is_idempotent => {
                self.errors += 1;
                Duration::ZERO
            }
            // 501 is the status for a route that a registry lacks.
            Attempt::Responded { status: status @ (429 | 500 | 502..), retry_after }
                if self.only_reads =>
            {
                self.errors += u32::from(status != 429);
                retry_after
            }
            _ => return None,
        };
        let pause = self.pause.max(at_least);
        self.pause = (self.pause * 2).min(MAX_PAUSE);
        (self.errors <= MAX_RETRIES && pause < time_left).then_some(pause)
    }
}

/// The header `Retry-After` has seconds or a date. `None` if it is malformed or past.
pub(super) fn retry_after(header: &[u8], now_ms: i64) -> Option<Duration> {
    if let Ok(seconds) = str::from_utf8(header).ok()?.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = DateTimeParser::new().parse_timestamp(header).ok()?;
    Some(Duration::from_millis((date.as_millisecond() - now_ms).try_into().ok()?))
}
