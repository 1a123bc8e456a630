//! What the tools that measure have in common: rates and JSON events.

use std::io::{self, Write};
use std::time::Duration;

use ottla_client::Client;
use serde::Serialize;

/// When records are due at a constant rate.
#[derive(Clone, Copy, Debug)]
pub struct Rate {
    start: Duration,
    per_second: f64,
}

impl Rate {
    /// A rate that begins now; a negative one has no limit.
    pub fn new(client: &Client, per_second: f64) -> Self {
        Self { start: client.clock().monotonic(), per_second }
    }

    /// Time until the record with this number is due; zero if it is.
    pub fn until(&self, client: &Client, number: u64) -> Duration {
        if self.per_second < 0.0 {
            return Duration::ZERO;
        }
        let seconds = number as f64 / self.per_second.max(f64::MIN_POSITIVE);
        // A rate of 0 sends one record, and no others for a very long time.
        let due = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX / 2);
        (self.start + due).saturating_sub(client.clock().monotonic())
    }
}

/// An event of the verifiable tools: a line of JSON that begins with time and name.
#[derive(Serialize)]
struct Event<'e, T> {
    timestamp: i64,
    name: &'e str,
    #[serde(flatten)]
    data: &'e T,
}

/// Prints an event.
pub fn print_event<T: Serialize>(
    client: &Client,
    name: &str,
    data: &T,
    out: &mut dyn Write,
) -> io::Result<()> {
    let event = Event { timestamp: client.clock().wall().0, name, data };
    writeln!(out, "{}", serde_json::to_string(&event)?)?;
    out.flush()
}
