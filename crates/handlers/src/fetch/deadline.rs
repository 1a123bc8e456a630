//! When a Fetch or ShareFetch stops waiting for records.

use std::time::Duration;

use crate::RequestContext;

/// The monotonic time that the request asks for, or an earlier one by `ottla.fetch.max.wait.ms`.
#[inline]
pub fn of(context: &RequestContext<'_>, max_wait_ms: i32, is_of_consumer: bool) -> Duration {
    let limit_ms = context.broker.config.fetch_max_wait_ms();
    // Nobody waits for the nodes' own readers, and shorter waits would keep an idle node busy.
    if max_wait_ms > limit_ms && is_of_consumer && context.origin().is_of_client() {
        return shortened(context.received, limit_ms.unsigned_abs().into());
    }
    context.received + Duration::from_millis(u64::try_from(max_wait_ms).unwrap_or(0))
}

/// `[P]` Between half the limit and all of it. An idle consumer costs little more than the waking of a
/// thread, so the waits of many end at the same moments.
fn shortened(received: Duration, limit_ms: u64) -> Duration {
    let latest = received.as_millis() as u64 + limit_ms;
    Duration::from_millis(latest - latest % (limit_ms / 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortened_waits_keep_their_limit_and_end_together() {
        let mut ends = Vec::new();
        for received in (0..1_000_000).step_by(333).map(Duration::from_micros) {
            let end = shortened(received, 100);
            assert!((50_000..=100_000).contains(&(end - received).as_micros()));
            ends.push(end);
        }
        ends.dedup();
        assert_eq!(ends.len(), 20);
    }
}
