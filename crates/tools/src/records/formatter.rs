//! Prints records like Kafka's DefaultMessageFormatter. `[P]`

use std::io::Write as _;

use ottla_formats::schemas::Part;
use ottla_records::batch::{BatchView, TimestampType};
use ottla_records::record::Record;
use ottla_types::TopicPartition;

use super::deserializer::Deserializer;
use super::schema_formatter::SchemaFormatter;
use crate::{Properties, lookup};

/// The parts of a record to print, and their format.
pub struct RecordFormat {
    timestamp: bool,
    partition: bool,
    offset: bool,
    delivery: bool,
    epoch: bool,
    headers: bool,
    key: bool,
    value: bool,
    separator: String,
    line_separator: String,
    headers_separator: String,
    null: String,
    key_type: Deserializer,
    value_type: Deserializer,
    header_type: Deserializer,
    schemas: Option<Box<SchemaFormatter>>,
}

/// A property as it was given, since separators can be spaces.
pub fn untrimmed(properties: &Properties, key: &str, default: &str) -> String {
    let given = properties.iter().rfind(|property| property.key == key);
    given.map_or(default, |property| &property.value).to_owned()
}

impl RecordFormat {
    /// The properties that it reads.
    pub const PROPERTIES: [&str; 15] = [
        "print.timestamp",
        "print.partition",
        "print.offset",
        "print.delivery",
        "print.epoch",
        "print.headers",
        "print.key",
        "print.value",
        "key.separator",
        "line.separator",
        "headers.separator",
        "null.literal",
        "key.deserializer",
        "value.deserializer",
        "headers.deserializer",
    ];

    /// Reads the properties.
    pub fn new(properties: &Properties) -> Result<Self, String> {
        let is = |key: &str| {
            lookup(properties, key).is_some_and(|value| value.eq_ignore_ascii_case("true"))
        };
        let text = |key: &str, default: &str| untrimmed(properties, key, default);
        Ok(Self {
            timestamp: is("print.timestamp"),
            partition: is("print.partition"),
            offset: is("print.offset"),
            delivery: is("print.delivery"),
            epoch: is("print.epoch"),
            headers: is("print.headers"),
            key: is("print.key"),
            value: lookup(properties, "print.value").is_none() || is("print.value"),
            separator: text("key.separator", "\t"),
            line_separator: text("line.separator", "\n"),
            headers_separator: text("headers.separator", ","),
            null: text("null.literal", "null"),
            key_type: Deserializer::new(lookup(properties, "key.deserializer"))?,
            value_type: Deserializer::new(lookup(properties, "value.deserializer"))?,
            header_type: Deserializer::new(lookup(properties, "headers.deserializer"))?,
            schemas: None,
        })
    }

    pub fn with_schemas(self, schemas: SchemaFormatter) -> Self {
        Self { schemas: Some(schemas.into()), ..self }
    }

    /// Appends the line of a record, given its partition, batch and delivery count. Fails if a
    /// deserializer does.
    pub fn print(
        &self,
        name: &TopicPartition,
        record: &Record<'_>,
        batch: &BatchView<'_>,
        deliveries: Option<i16>,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let columns = [
            self.timestamp,
            self.partition,
            self.offset,
            self.delivery,
            self.epoch,
            self.headers,
            self.key,
            self.value,
        ];
        for (column, _) in columns.iter().enumerate().filter(|(_, is_shown)| **is_shown) {
            match column {
                0 => {
                    let kind = match batch.header().attributes.timestamp_type() {
                        TimestampType::CreateTime => "CreateTime",
                        TimestampType::LogAppendTime => "LogAppendTime",
                    };
                    let _ = write!(out, "{kind}:{}", record.timestamp.0);
                }
                1 => drop(write!(out, "Partition:{}", name.partition)),
                2 => drop(write!(out, "Offset:{}", record.offset.0)),
                3 if let Some(count) = deliveries => drop(write!(out, "Delivery:{count}")),
                3 => out.extend_from_slice(b"Delivery:NOT_PRESENT"),
                // Kafka's tool does not pass the epoch to the formatter.
                4 => out.extend_from_slice(b"Epoch:NOT_PRESENT"),
                5 => self.print_headers(record, out)?,
                6 => self.print_part(&name.topic, record, Part::Key, out)?,
                _ => self.print_part(&name.topic, record, Part::Value, out)?,
            }
            let is_last = !columns.iter().skip(column + 1).any(|is_shown| *is_shown);
            let separator = if is_last { &self.line_separator } else { &self.separator };
            out.extend_from_slice(separator.as_bytes());
        }
        Ok(())
    }

    fn print_part(
        &self,
        topic: &str,
        record: &Record<'_>,
        part: Part,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        match (&self.schemas, part) {
            (Some(schemas), _) if part == Part::Value || schemas.decodes_keys => {
                schemas.print(topic, record, part, &self.null, out)
            }
            (_, Part::Key) => self.print_bytes(record.key, self.key_type, out),
            (_, Part::Value) => self.print_bytes(record.value, self.value_type, out),
        }
    }

    fn print_headers(&self, record: &Record<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        if record.headers.len() == 0 {
            out.extend_from_slice(b"NO_HEADERS");
        }
        for (index, (key, value)) in record.headers.iter().enumerate() {
            if index > 0 {
                out.extend_from_slice(self.headers_separator.as_bytes());
            }
            out.extend_from_slice(key);
            out.extend_from_slice(b":");
            self.print_bytes(value, self.header_type, out)?;
        }
        Ok(())
    }

    fn print_bytes(
        &self,
        bytes: Option<&[u8]>,
        kind: Deserializer,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        match bytes {
            Some(bytes) => out.extend_from_slice(&kind.text(bytes)?),
            None => out.extend_from_slice(self.null.as_bytes()),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
    use ottla_types::Timestamp;

    use super::*;
    use crate::client_config::property::Property;

    fn printed(properties: &[(&str, &str)]) -> String {
        let owned = |(key, value): &(&str, &str)| Property::new(*key, *value);
        let format = RecordFormat::new(&properties.iter().map(owned).collect()).unwrap();
        let mut batch = BatchBuilder::new(BatchOptions::default());
        let headers = [(&b"a"[..], Some(&b"1"[..])), (b"b", None)];
        batch.append_with_headers(Timestamp(5), None, Some(&[0, 0, 0, 7]), headers.into_iter());
        let batch = batch.build().unwrap();
        let batch = BatchView::parse(&batch).unwrap();
        let record = batch.records().unwrap().next().unwrap().unwrap();
        let mut out = Vec::new();
        format.print(&TopicPartition::new("t", 3), &record, &batch, None, &mut out).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn columns_stand_in_kafkas_order() {
        let all = printed(&[
            ("print.timestamp", "true"),
            ("print.partition", "true"),
            ("print.offset", "true"),
            ("print.headers", "true"),
            ("print.key", "true"),
            ("key.separator", "|"),
            ("value.deserializer", "org.apache.kafka.common.serialization.IntegerDeserializer"),
        ]);
        assert_eq!(all, "CreateTime:5|Partition:3|Offset:0|a:1,b:null|null|7\n");
        assert_eq!(printed(&[("print.value", "false"), ("print.key", "true")]), "null\n");
    }
}
