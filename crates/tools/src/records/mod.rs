//! Tools that write and print records.

mod allowed;
pub mod console_consumer;
pub mod console_format;
pub mod console_producer;
pub mod console_schemas;
pub mod console_share_consumer;
pub mod consume;
mod copy_source;
mod copy_target;
mod decoding;
pub mod deserializer;
mod filtering;
pub mod formatter;
mod kafka3_formatters;
mod line_doubts;
mod line_writer;
pub mod lines;
mod printer;
pub mod produce;
pub mod range;
mod record_checks;
pub mod record_sender;
mod schema_formatter;
mod schema_reader;
mod text_format;
pub mod topic_options;
