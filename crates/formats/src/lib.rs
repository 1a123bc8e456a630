//! The formats in which Ottla reads and writes records outside a broker's log.
//!
//! The commands, the web UI and the loading of a seed at startup all use this crate, so a file that
//! one of them writes can be read by the others. It knows nothing about command line options.
//!
//! | To do this | use |
//! |---|---|
//! | call a schema registry, and turn Avro, Protobuf or JSON Schema records into JSON and back | [`schemas`] |
//! | choose records by key, header or JSON field | [`filter`] |
//! | read a file of records: lines, JSON documents or an Avro container | [`reader`] |
//! | write records as lines of JSON, as `ottla consume --json` does | [`json_lines`] |
//! | choose the partition, the key's bytes and the timestamp of a record that is written | [`placement`], [`key_type`], [`timestamps`] |
//! | find out where a copied record comes from | [`origin`], [`dead_letters`] |
//! | read the seed folder that `ottla export` writes | [`folder`] |
//! | plan the steps that bring a cluster up to a seed folder | [`apply`] |
//! | read and write a CSV file of committed offsets | [`offsets_file`] |
//! | show the records of internal topics, such as `__consumer_offsets`, as JSON | [`internal_records`] |
//! | read durations and sizes such as `7d` and `1GiB` | [`units`] |
//! | escape control characters before printing data | [`escape`] |
//!
//! Two neighbours have similar jobs. `ottla_records` has Kafka's binary format of record batches,
//! and `ottla_schemas` has the schema languages themselves.

pub mod apply;
pub mod dead_letters;
pub mod escape;
pub mod filter;
pub mod folder;
pub mod internal_records;
pub mod json_lines;
pub mod key_type;
pub mod offsets_file;
pub mod origin;
pub mod placement;
pub mod reader;
mod remote_log_metadata;
pub mod schemas;
pub mod timestamps;
pub mod units;
