//! Quotas: which one applies to a client, what the client has used, and how long it must wait. `[P]`
//!
//! Entities, their precedence and the protocol are Kafka's. The arithmetic differs for bytes, request
//! time and connections. Kafka compares the average of eleven samples with the quota, so a greedy
//! client alternates between bursts of ten seconds' worth and pauses, and can be a quarter off its
//! quota over 30 s. Here a [`TokenBucket`] that holds one sample's worth paces it. Samples serve the
//! metrics, and limit the debt of producers. What is refused instead of paced has Kafka's burst:
//! controller mutations, and the connections of an address.

mod addresses;
mod bucket;
mod clients;
mod limits;
mod samples;
#[cfg(test)]
mod tests;

pub use self::addresses::{AddressLimits, AddressQuota};
pub use self::bucket::TokenBucket;
pub use self::clients::{ClientQuota, QuotaKind, Usage};
pub use self::limits::{Client, ClientLimits, EntityName};
pub use self::samples::Window;
