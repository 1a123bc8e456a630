//! Tools that write and print records.

pub mod console_consumer;
pub mod console_format;
pub mod console_producer;
pub mod console_share_consumer;
pub mod consume;
pub mod deserializer;
pub mod formatter;
pub mod internal_records;
mod json_lines;
mod line_writer;
pub mod lines;
mod printer;
pub mod produce;
mod range;
mod text_format;
mod topic_options;
