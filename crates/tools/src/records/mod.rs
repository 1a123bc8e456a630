//! Tools that write and print records.

pub mod console_consumer;
pub mod console_format;
pub mod console_producer;
pub mod console_share_consumer;
pub mod deserializer;
pub mod formatter;
pub mod internal_records;
pub mod lines;
