//! `kafka-delete-records`: deletes the records of partitions before an offset.

use std::path::PathBuf;

use clap::Parser;
use ottla_client::offsets::delete_records;
use ottla_types::{SortedMap, TopicPartition};
use serde::Deserialize;

use crate::json::{read_list, repeated};
use crate::{Connect, Console, Failure, Given, Tool};

/// Deletes the oldest records of partitions: all before the offsets in a file.
#[derive(Debug, Parser)]
pub struct Options {
    #[command(flatten)]
    connect: Connect,
    /// File with the first offset to keep of each partition, as JSON: {"version": 1, "partitions":
    /// [{"topic": "orders", "partition": 0, "offset": 500}]}.
    #[arg(long, value_name = "FILE")]
    offset_json_file: Option<PathBuf>,
}

#[derive(Debug, Deserialize)]
struct Offset {
    topic: String,
    partition: i32,
    offset: i64,
}

impl Offset {
    fn name(&self) -> TopicPartition {
        TopicPartition::new(self.topic.as_str(), self.partition)
    }
}

impl Tool for Options {
    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        given.require(&["bootstrap-server", "offset-json-file"])?;
        let path = self.offset_json_file.unwrap_or_default();
        let offsets: Vec<Offset> = read_list(&path, "partitions")?
            .ok_or_else(|| Failure::message("Missing partitions field"))?;
        let names = offsets.iter().map(Offset::name);
        let twice: Vec<_> = repeated(names).iter().map(ToString::to_string).collect();
        if !twice.is_empty() {
            return Err(Failure::Message(format!(
                "Offset json file contains duplicate topic partitions: {}",
                twice.join(",")
            )));
        }
        let offsets: SortedMap<_, _> =
            offsets.iter().map(|offset| (offset.name(), offset.offset)).collect();
        let mut client = self.connect.client("adminclient-1")?;
        writeln!(console.out, "Executing records delete operation")?;
        let results = delete_records(&mut client, &offsets)?;
        writeln!(console.out, "Records delete operation completed:")?;
        for (name, result) in results {
            match result {
                Ok(offset) => writeln!(console.out, "partition: {name}\tlow_watermark: {offset}")?,
                Err(error) => writeln!(console.out, "partition: {name}\terror: {error}")?,
            }
        }
        Ok(())
    }
}
