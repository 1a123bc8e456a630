//! The object stores of tiered storage: S3 and compatible ones, GCS, Azure, and a directory.
//!
//! The crate `object_store` has their protocols and credentials. `settings.rs` reads a URL or the keys
//! of Aiven's plugin for Kafka, `backend.rs` makes a client of them, and `store.rs` adds the limits.
//! `worker.rs` runs all calls on one thread.

mod backend;
mod checksums;
mod directory;
mod http;
mod progress;
mod settings;
mod store;
#[cfg(test)]
mod tests;
mod worker;

pub use self::settings::StoreSettings;
