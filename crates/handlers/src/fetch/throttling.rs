//! The leader's rate limit for one read of a follower's partitions (KIP-73).

use std::time::Duration;

use ottla_partition::replication::throttle::{Throttle, ThrottledBytes};
use ottla_partition::{Limits, Partition};

use super::Params;
use crate::RequestContext;

/// What the limit has allowed and held back in one read.
#[derive(Debug, Default)]
pub struct Throttling {
    /// The bytes of limited replicas.
    pub bytes: ThrottledBytes,
    /// When a partition that was held back can be read.
    pub retry_after: Option<Duration>,
}

impl Throttling {
    /// For a limited replica, whether it lags; one that is in sync is never delayed.
    pub fn lags(
        context: &RequestContext<'_>,
        params: &Params,
        partition: &Partition,
    ) -> Option<bool> {
        let follower = params.reader.follower?;
        let applies = throttle(context).applies_to(partition.name());
        applies.then(|| !partition.is_in_sync(follower.broker))
    }

    /// Reduces the limits for a replica that lags.
    pub fn limit(&mut self, context: &RequestContext<'_>, limits: Limits) -> Limits {
        let throttle = throttle(context);
        if let Some(pause) = throttle.pause(context.broker.clock.monotonic()) {
            self.retry_after = Some(pause);
            return Limits { max_bytes: 0, at_least_one: false };
        }
        let left = throttle.max_bytes().saturating_sub(self.bytes.lagging);
        Limits { max_bytes: limits.max_bytes.min(left), ..limits }
    }

    /// Counts the bytes. A fetch can read several times, and sends only the last result.
    pub fn sent(&self, context: &RequestContext<'_>) {
        throttle(context).passed(self.bytes, &*context.broker.clock);
    }
}

fn throttle<'a>(context: &RequestContext<'a>) -> &'a Throttle {
    &context.broker.replica_fetchers.throttles().leader
}
