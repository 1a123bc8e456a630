//! `connection_creation_rate`: how fast each IP address may connect. `[P]`

use core::net::IpAddr;
use std::time::Duration;

use super::bucket::TokenBucket;
use ottla_types::SortedMap;

/// Maximum number of addresses with a bucket of their own for the default quota.
pub(super) const MAX_ADDRESSES: usize = 10_000;

/// Connections per second.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressLimits {
    /// For each address that has no quota of its own.
    pub default: Option<u32>,
    /// For single addresses.
    pub addresses: SortedMap<IpAddr, u32>,
}

/// The quotas of addresses, and their recent connections.
#[derive(Debug, Default)]
pub struct AddressQuota {
    limits: AddressLimits,
    buckets: SortedMap<IpAddr, TokenBucket>,
    /// Shared by the addresses that find no room.
    overflow: Option<TokenBucket>,
    next_sweep: Duration,
}

impl AddressQuota {
    /// Replaces the quotas.
    pub fn set_limits(&mut self, limits: AddressLimits) {
        if self.limits != limits {
            *self = Self { limits, ..Self::default() };
        }
    }

    /// Counts a connection. An address can make those of `burst` at once.
    ///
    /// # Errors
    /// The time until the address may connect again, if this connection must be refused.
    pub fn admit(&mut self, ip: IpAddr, burst: Duration, now: Duration) -> Result<(), Duration> {
        let own = self.limits.addresses.get(&ip).copied();
        let Some(rate) = own.or(self.limits.default) else { return Ok(()) };
        if now >= self.next_sweep {
            self.next_sweep = now + burst;
            self.buckets.retain(|_, bucket| !bucket.is_full(now));
        }
        let new = || TokenBucket::new(rate.max(1).into(), burst, now);
        let has_room = own.is_some() || self.buckets.len() < MAX_ADDRESSES;
        let bucket = if has_room || self.buckets.contains_key(&ip) {
            self.buckets.entry(ip).or_insert_with(new)
        } else {
            self.overflow.get_or_insert_with(new)
        };
        let delay = bucket.delay(now);
        if !delay.is_zero() {
            return Err(delay);
        }
        bucket.take(1.0, now);
        Ok(())
    }
}
