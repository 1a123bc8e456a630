//! Record batches: parsing, validation, construction, compression. `[P]`

pub mod append_plan;
pub mod batch;
pub mod batch_builder;
pub mod compression;
pub mod control;
pub mod crc;
mod decoder;
pub mod down_conversion;
mod lz4;
mod message_set;
pub mod old_batches;
pub mod record;
mod record_stream;
mod snappy;
#[cfg(test)]
mod tests;
mod up_conversion;
pub mod validate;
