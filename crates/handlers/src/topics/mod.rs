//! APIs for topics, partitions and records, and the metadata that clients need to find them.

pub mod auto_creation;
pub mod create_partitions;
pub mod create_topics;
pub mod delete_records;
pub mod delete_topics;
pub mod describe_topic_partitions;
pub mod metadata;
mod timeout;
pub mod view;
