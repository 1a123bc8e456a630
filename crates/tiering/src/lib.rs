//! Tiered storage (KIP-405): closed segments are copied to an object store, and read from there.
//!
//! Nobody lists the store. The topic `__remote_log_metadata` alone says which objects count
//! (`record.rs`), and each broker folds it into a table for each partition (`table.rs`):
//!
//! ```text
//!   copy started ──upload──▶ copy finished ──▶ deletion started ──delete──▶ deletion finished
//!         └───────────────── abandoned ───────────────▲
//! ```
//!
//! The first and the third record are committed before the store is touched, so an interrupted upload
//! or deletion is always found again. Only a finished copy is read, or lets a local segment go.
//!
//! A deletion starts only with an order. Segments whose topic the cluster's metadata merely lack, or do
//! not show as tiered, are set aside: they stay listed until the operator decides.
//!
//! Replicas roll at different offsets, so segments of different leaders overlap. After an unclean
//! election they can even hold different records. A replica's leader epochs tell which parts are its
//! own (`history.rs`). From that, `plan.rs` decides what is copied and what is deleted.
//!
//! `objects.rs` has the layout in the store, and `read/` serves records from it. The tasks that do what
//! the plans say are in the broker, in `broker/tiering/`.

pub mod history;
pub mod limiter;
pub mod objects;
pub mod plan;
pub mod read;
pub mod record;
pub mod stats;
pub mod table;
#[cfg(test)]
mod tests;
