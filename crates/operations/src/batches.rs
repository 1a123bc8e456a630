//! Sends a change for many topics or other resources, and repeats it for those that are left.

use std::time::Duration;

use ottla_client::{Client, ClientError, check};
use ottla_protocol::{ErrorCode, Str};

use crate::plan::Mode;

/// A change fails if the controller's quota has let nothing through for this long.
pub const MAX_QUOTA_WAIT: Duration = Duration::from_secs(600);
/// The shortest pause before a throttled change is repeated.
const MIN_QUOTA_PAUSE: Duration = Duration::from_millis(100);

/// What a broker has responded to one request.
pub struct Response {
    pub throttle_time_ms: i32,
    /// The index of each item that the broker has named, with its error code and message.
    pub results: Vec<(usize, i16, Option<Str>)>,
}

/// Sends one request for the items with these indexes.
pub type Send<'s> = &'s mut dyn FnMut(&mut Client, &[usize]) -> Result<Response, ClientError>;

/// Returns a result for each of `count` items. A request that is repeated names only the items that are
/// left, because the others would now fail as done already.
pub fn send_all(
    client: &mut Client,
    count: usize,
    per_request: usize,
    mode: Mode,
    send: Send<'_>,
) -> Vec<Result<(), ClientError>> {
    let mut results = vec![Err(ClientError::MissingResult); count];
    for first in (0..count).step_by(per_request) {
        let mut left = Vec::from_iter(first..count.min(first.saturating_add(per_request)));
        if let Err(error) = send_batch(client, &mut left, mode, send, &mut results) {
            // The next request would wait as long for the same cluster.
            let unsent = first.saturating_add(per_request)..count;
            left.into_iter().chain(unsent).for_each(|index| results[index] = Err(error.clone()));
            break;
        }
    }
    results
}

fn send_batch(
    client: &mut Client,
    left: &mut Vec<usize>,
    mode: Mode,
    send: Send<'_>,
    results: &mut [Result<(), ClientError>],
) -> Result<(), ClientError> {
    let mut waited = Duration::ZERO;
    while !left.is_empty() {
        let asked = left.len();
        let pause = client.retry(|client| {
            let response = send(client, left)?;
            let throttle = u64::try_from(response.throttle_time_ms).unwrap_or_default();
            let pause = Duration::from_millis(throttle).max(MIN_QUOTA_PAUSE);
            let may_wait = mode == Mode::Run && waited + pause <= MAX_QUOTA_WAIT;
            let mut temporary = None;
            left.clear();
            for (index, code, message) in response.results {
                let is_throttled = code == ErrorCode::ThrottlingQuotaExceeded.code();
                match check(code, message.as_ref()) {
                    // The controller looks at its quota after it has validated the change.
                    Err(_) if is_throttled && mode == Mode::Preview => results[index] = Ok(()),
                    Err(_) if is_throttled && may_wait => left.push(index),
                    Err(error) if error.may_pass() => {
                        left.push(index);
                        temporary = Some(error);
                    }
                    result => results[index] = result,
                }
            }
            temporary.map_or(Ok(pause), Err)
        })?;
        if !left.is_empty() {
            if client.is_stopping() {
                return Err(ClientError::Stopped);
            }
            client.pause(pause);
            waited = if left.len() < asked { pause } else { waited + pause };
        }
    }
    Ok(())
}
