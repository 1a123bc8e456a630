//! Record batches: parsing, validation, construction, compression. `[P]`

pub mod append_plan;
pub mod batch;
pub mod batch_builder;
pub mod compression;
pub mod control;
pub mod crc;
mod decoder;
mod lz4;
pub mod record;
mod record_stream;
mod snappy;
pub mod validate;

use ottla_types as types;
