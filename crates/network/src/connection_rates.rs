//! How fast listeners accept connections: `max.connection.creation.rate` for a role and for single
//! listeners (KIP-612). `[P]`

use std::time::Duration;

use ottla_protocol::apis::ListenerKind;
use ottla_security::quota::TokenBucket;
use ottla_types::SortedMap;

use super::ListenerInfo;

/// Connections per second.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RateLimits {
    /// For the broker's listeners together, and separately for the controller's.
    pub total: Option<u32>,
    /// By the listener's name.
    pub listeners: SortedMap<String, u32>,
    /// The connections of this time can arrive at once.
    pub burst: Duration,
    /// The same for `connection_creation_rate`. It is longer, because those above it fail.
    pub address_burst: Duration,
}

/// The recent connections of all listeners that have a limit.
#[derive(Debug, Default)]
pub struct ConnectionRates {
    limits: RateLimits,
    broker: Option<TokenBucket>,
    controller: Option<TokenBucket>,
    listeners: SortedMap<String, TokenBucket>,
}

impl ConnectionRates {
    /// Replaces the limits. As in Kafka, a rate of 0 lets one connection through in each `burst`.
    pub fn set_limits(&mut self, limits: RateLimits, now: Duration) {
        if limits == self.limits {
            return;
        }
        let min_rate = 1.0 / limits.burst.as_secs_f64();
        let bucket = |rate: u32| TokenBucket::new(f64::from(rate).max(min_rate), limits.burst, now);
        (self.broker, self.controller) = (limits.total.map(bucket), limits.total.map(bucket));
        let listeners = limits.listeners.iter();
        self.listeners = listeners.map(|(name, rate)| (name.clone(), bucket(*rate))).collect();
        self.limits = limits;
    }

    /// See [`RateLimits::burst`].
    pub fn burst(&self) -> Duration {
        self.limits.burst
    }

    /// See [`RateLimits::address_burst`].
    pub fn address_burst(&self) -> Duration {
        self.limits.address_burst
    }

    /// The time until the listener may accept a connection. A protected one has only its own limit.
    pub fn delay(
        &mut self,
        listener: &ListenerInfo,
        is_protected: bool,
        now: Duration,
    ) -> Duration {
        self.buckets(listener, is_protected)
            .map(|bucket| bucket.delay(now))
            .max()
            .unwrap_or_default()
    }

    /// Counts connections; a negative number takes them back.
    pub fn record(
        &mut self,
        listener: &ListenerInfo,
        is_protected: bool,
        count: f64,
        now: Duration,
    ) {
        self.buckets(listener, is_protected).for_each(|bucket| bucket.take(count, now));
    }

    fn buckets(
        &mut self,
        listener: &ListenerInfo,
        is_protected: bool,
    ) -> impl Iterator<Item = &mut TokenBucket> {
        let of_role = match listener.kind {
            ListenerKind::Broker if is_protected => None,
            ListenerKind::Broker => self.broker.as_mut(),
            ListenerKind::Controller => self.controller.as_mut(),
        };
        of_role.into_iter().chain(self.listeners.get_mut(&listener.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_use_up_neither_the_rate_of_brokers_nor_that_of_the_controller() {
        let (mut rates, now) = (ConnectionRates::default(), Duration::ZERO);
        let listeners = [("SLOW".to_owned(), 0), ("BROKERS".to_owned(), 20)].into();
        let burst = Duration::from_secs(1);
        rates
            .set_limits(RateLimits { total: Some(5), listeners, burst, address_burst: burst }, now);
        let mut accepted = |name: &str, kind| {
            let (listener, is_protected) =
                (ListenerInfo { name: name.to_owned(), kind }, name == "BROKERS");
            let mut count = 0;
            while rates.delay(&listener, is_protected, now).is_zero() {
                rates.record(&listener, is_protected, 1.0, now);
                count += 1;
            }
            count
        };
        let of_broker =
            ["SLOW", "CLIENTS", "BROKERS"].map(|name| accepted(name, ListenerKind::Broker));
        assert_eq!(of_broker, [2, 4, 21]);
        assert_eq!(accepted("CONTROLLER", ListenerKind::Controller), 6);
    }
}
