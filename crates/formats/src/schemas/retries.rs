//! Decides whether and when a failed request to a schema registry is sent again. `[P]`

use std::time::Duration;

use jiff::fmt::rfc2822::DateTimeParser;

const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// Hosted registries limit the requests per second, so a longer pause would not help.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// A request is retried this often after errors. After throttling, only its timeout limits retries.
const MAX_RETRIES: u32 = 4;

/// An `Attempt` says how one try to send a request has ended.
#[derive(Clone, Copy)]
pub(super) enum Attempt {
    /// The connection has ended without a response.
    Lost,
    /// The registry has responded. `retry_after` is zero if the response has no such header.
    Responded { status: u16, retry_after: Duration },
}

/// A `Retries` counts the failed attempts of one request, and doubles the pause between them.
pub(super) struct Retries {
    is_read_only: bool,
    is_idempotent: bool,
    errors: u32,
    pause: Duration,
}

impl Retries {
    /// Starts counting for a request. Its method and path decide which failures are safe to retry.
    pub fn new(method: &str, path: &str) -> Self {
        let is_schema_lookup =
            path.strip_prefix("/subjects/").is_some_and(|rest| !rest.contains('/'));
        let is_read_by_post = is_schema_lookup || path.starts_with("/compatibility/");
        Self {
            is_read_only: method == "GET" || method == "POST" && is_read_by_post,
            // If the first DELETE was carried out, the second would fail.
            is_idempotent: method != "DELETE",
            errors: 0,
            pause: FIRST_PAUSE,
        }
    }

    /// Returns how long to wait before the next attempt, or `None` if there should be none.
    pub fn next_pause(&mut self, attempt: Attempt, time_left: Duration) -> Option<Duration> {
        let min_pause = match attempt {
            // A server can close an idle connection just when the pool uses it again.
            Attempt::Lost if self.is_idempotent => {
                self.errors += 1;
                Duration::ZERO
            }
            // 501 is the status for a route that a registry lacks.
            Attempt::Responded { status: status @ (429 | 500 | 502..), retry_after }
                if self.is_read_only =>
            {
                self.errors += u32::from(status != 429);
                retry_after
            }
            _ => return None,
        };
        let pause = self.pause.max(min_pause);
        self.pause = (self.pause * 2).min(MAX_PAUSE);
        (self.errors <= MAX_RETRIES && pause < time_left).then_some(pause)
    }
}

/// Parses the header `Retry-After`, which holds seconds or a date. Returns `None` if the header is
/// malformed or the date is in the past.
pub(super) fn retry_after(header: &[u8], now_ms: i64) -> Option<Duration> {
    if let Ok(seconds) = str::from_utf8(header).ok()?.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = DateTimeParser::new().parse_timestamp(header).ok()?;
    Some(Duration::from_millis((date.as_millisecond() - now_ms).try_into().ok()?))
}
