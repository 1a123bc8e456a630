//! Tools for a whole cluster: its nodes, settings, features and transactions.

pub mod api_versions;
pub mod client_metrics;
pub mod configs;
pub mod features;
pub mod log_dirs;
pub mod metadata_quorum;
pub mod nodes;
pub mod release;
pub mod status;
pub mod transactions;
