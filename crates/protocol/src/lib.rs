//! Kafka's messages, and their encoding and decoding. `[P]`
//!
//! `schemas/` has one file for each message, in the notation of schemas/NOTATION.md. The build
//! script generates a module of [`messages`] from each. The crate uses no socket, no disk and no
//! other part of the broker. It is separate so that changes elsewhere do not compile the messages
//! again.
//!
//! Input is not trusted: a length or count never allocates more memory than the remaining bytes
//! justify, and no input causes a panic.

mod api_error;
pub mod apis;
pub mod catalogue;
mod codec;
mod error_code;
mod error_response;
pub mod json;
mod reader;
mod region;
pub mod request;
pub mod response;
mod subjects;
mod values;
mod writer;

pub use api_error::ApiError;
pub use codec::{DecodeError, EncodeError, Field, Message, Nullable};
pub use error_code::ErrorCode;
pub use error_response::ErrorResponse;
pub use reader::Reader;
pub use region::{Region, RegionFile};
pub use request::Request;
pub use response::Response;
pub use subjects::{ItemError, Subject};
pub use values::{RawTaggedField, Records, Str};
pub use writer::{Chunk, Writer};

/// The generated messages, one module each.
#[expect(clippy::all, reason = "written by the build script, read by nobody")]
pub mod messages {
    include!(concat!(env!("OUT_DIR"), "/messages.rs"));
}
