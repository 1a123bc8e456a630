//! Compaction: keeps only the latest record of each key (KIP-58, KIP-354, KIP-534).
//!
//! ```text
//! 0        first dirty            first uncleanable     active
//! ├── clean ──┼──────── dirty ─────────┼── too young or ──┼──────▶
//! │ one record│ its keys go into the   │   undecided      │
//! │ per key   │ map: last offset each  │                  │
//! └───────────┴── rewritten by the map ┘
//! ```
//! The map of keys in the dirty section applies to all records up to its end. Segments are
//! rewritten in groups that fit into one segment, with the suffix `.cleaned`. A complete one is
//! renamed to `.swap` and replaces its originals with the log's lock held. After a crash, loading
//! completes or undoes the replacement.
//!
//! Read first: `plan.rs` (which log, which segments), `filter.rs` (which records), `cleaner.rs`
//! (how).

pub mod cleaner;
pub mod filter;
pub mod job;
pub mod offset_map;
pub mod plan;
pub mod transactions;
