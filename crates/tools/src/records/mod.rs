//! Tools that write and print records.

mod allowed;
pub mod console_consumer;
pub mod console_format;
pub mod console_producer;
pub mod console_schemas;
pub mod console_share_consumer;
pub mod consume;
mod copy_source;
mod decoding;
pub mod deserializer;
mod filtering;
pub mod formatter;
mod input;
mod kafka3_formatters;
mod line_writer;
pub mod lines;
mod pacer;
mod printer;
pub mod produce;
pub mod range;
pub mod record_sender;
mod schema_formatter;
mod schema_reader;
mod sorter;
mod text_format;
mod time_limit;
pub mod topic_options;
