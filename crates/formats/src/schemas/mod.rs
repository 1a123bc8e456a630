//! The client's side of a schema registry, for the tools and the web UI.
//!
//! A record names its schema by an id, in front of its key or value or in a header. A [`Decoder`] asks
//! a [`RegistryClient`] for that schema and prints the record as JSON; an [`Encoder`] does the reverse.
//! The client speaks Confluent's REST API, to a [`RemoteRegistry`] or to one in this process.

mod by_id;
pub mod client;
mod copier;
mod decoder;
pub mod encoder;
mod encoding;
mod file;
mod hashes;
pub mod listing;
pub mod loader;
pub mod login;
mod name_clashes;
mod registration;
mod remote;
mod retries;
pub mod subject_reader;
#[cfg(test)]
mod tests;
pub mod wire;

pub use self::by_id::{SchemasById, UNLISTED_SUBJECT_PREFIX};
pub use self::client::{RegistryClient, RegistryError, SchemaVersion};
pub use self::copier::Copier;
pub use self::decoder::{Decoded, Decoder, WriterSchema};
pub use self::encoder::Encoder;
pub(crate) use self::encoder::OUTERMOST;
pub use self::encoding::{TypeEncoders, is_encodable};
pub use self::file::SchemaFile;
pub use self::hashes::{NO_SCHEMA, SchemaHashes};
pub use self::loader::{Loader, Project};
pub use self::registration::Registration;
pub use self::remote::{RemoteRegistry, Server};
pub use self::wire::{Part, SchemaId};
