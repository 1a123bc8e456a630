//! The main program of the Rust rows: runs the operations in order and prints a line for each, `operation TAB ok|skip|FAIL TAB detail`.

use std::fmt::{Debug, Display};
use std::future::Future;
use std::time::Duration;

/// The timeout of an operation.
pub const LIMIT: Duration = Duration::from_secs(60);
/// All operations, in order.
pub const OPERATIONS: [&str; 24] = [
    "connect",
    "create-topic",
    "describe",
    "acks",
    "none",
    "gzip",
    "snappy",
    "lz4",
    "zstd",
    "idempotent",
    "records",
    "seek",
    "add-partitions",
    "configs",
    "delete-records",
    "delete-topic",
    "group-consume",
    "group-rebalance",
    "static-member",
    "cooperative-sticky",
    "groups-admin",
    "transactions-outcome",
    "transactions-offsets",
    "transactions-fencing",
];

/// The number of replicas of each topic that an operation uses. The operations on topics themselves say how many they want.
pub fn replicas<T: std::str::FromStr + From<u8>>() -> T {
    std::env::var("REPLICAS").ok().and_then(|count| count.parse().ok()).unwrap_or_else(|| 1.into())
}

/// Why an operation has no detail.
#[derive(Debug)]
pub enum Failure {
    /// The client does not support it.
    Skip(&'static str),
    /// It failed.
    Wrong(String),
}

/// The result of an operation.
pub type Outcome<T = String> = Result<T, Failure>;

impl<E: Display> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::Wrong(error.to_string())
    }
}

/// Runs all operations and prints a line for each.
pub async fn run<F: Future<Output = Outcome>>(operation: impl Fn(&'static str) -> F) {
    for name in OPERATIONS {
        let (status, detail) = match tokio::time::timeout(LIMIT, operation(name)).await {
            Ok(Ok(detail)) => ("ok", detail),
            Ok(Err(Failure::Skip(reason))) => ("skip", reason.to_owned()),
            Ok(Err(Failure::Wrong(reason))) => ("FAIL", reason),
            Err(_) => ("FAIL", format!("not done within {LIMIT:?}")),
        };
        println!("{name}\t{status}\t{}", detail.split_whitespace().collect::<Vec<_>>().join(" "));
    }
}

/// Fails the operation if a value is not the expected one.
pub fn expect<T: Debug + PartialEq>(what: &str, seen: T, wanted: T) -> Outcome<()> {
    let short = |value: &T| format!("{value:?}").chars().take(200).collect::<String>();
    if seen == wanted {
        Ok(())
    } else {
        Err(Failure::Wrong(format!("{what}: {} instead of {}", short(&seen), short(&wanted))))
    }
}

/// Different texts that codecs can compress.
pub fn values(label: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{label}-{number} ").repeat(20)).collect()
}

/// Now, in milliseconds.
pub fn now() -> i64 {
    std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .map_or(0, |elapsed| elapsed.as_millis() as i64)
}
