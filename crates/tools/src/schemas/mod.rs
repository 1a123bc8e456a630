//! `ottla schemas`, and the options and settings with which other commands use a schema registry.
//!
//! The registry's client and the codecs are in [`ottla_formats::schemas`].

pub mod command;
pub mod connection;
mod deletion;
pub mod given_schema;
mod login;
pub mod options;
pub mod serializer;
