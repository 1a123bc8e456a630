//! What `kafka-console-consumer` and `kafka-console-share-consumer` share: the options for their
//! settings and their output, and the formatters.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use ottla_client::producer::NewRecord;
use ottla_formats::internal_records::Decoder;
use ottla_formats::json_lines;
use ottla_records::batch::BatchView;
use ottla_records::record::Record;
use ottla_types::TopicPartition;

use super::console_producer::replaced;
use super::console_schemas::format_of_formatter;
use super::formatter::RecordFormat;
use super::kafka3_formatters::Kafka3Formatter;
use super::schema_formatter::record_format;
use super::text_format::TextFormat;
use crate::client_config::{ClientConfig, simple_name};
use crate::target::Arguments;
use crate::{Console, Failure, Properties, lookup, pairs, read_properties, set, warn_of_others};

/// Output is written when it has reached this size, and after the records of each response. Nothing
/// else happens until the reader of the output has taken that much.
pub const OUTPUT_CHUNK_BYTES: usize = 8 << 10;
/// If the output is slow, printing pauses after this time for heartbeats and commits.
pub const PRINT_TURN: Duration = Duration::from_millis(500);
/// So long after the start, joining a group does not count towards `--timeout-ms`. Brokers delay
/// the first rebalance by 3 seconds.
pub const JOIN_GRACE: Duration = Duration::from_secs(5);

/// The options with settings of the consumer.
#[derive(Debug, Args)]
pub struct SettingOptions {
    /// A setting of the consumer.
    #[arg(long, value_name = "KEY=VALUE")]
    command_property: Vec<String>,
    /// Old name of --command-property.
    #[arg(long, value_name = "KEY=VALUE")]
    consumer_property: Vec<String>,
    /// Property file with settings of the consumer.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

impl SettingOptions {
    /// Reads the settings, and prints a note for each old name of an option. That of
    /// `--command-config` differs between the tools, and is given with its value.
    pub fn read(
        &self,
        servers: Option<&str>,
        (old_name, old_file): (&str, Option<&Path>),
        format: &FormatOptions,
        console: &mut Console<'_>,
    ) -> Result<Properties, Failure> {
        let names = [
            (
                "consumer-property",
                !self.consumer_property.is_empty(),
                "command-property",
                !self.command_property.is_empty(),
            ),
            (old_name, old_file.is_some(), "command-config", self.command_config.is_some()),
            (
                "property",
                !format.property.is_empty(),
                "formatter-property",
                !format.formatter_property.is_empty(),
            ),
        ];
        let note = |old: &str, new: &str| {
            format!(
                "Option --{old} is deprecated and will be removed in a future version. Use --{new} \
                 instead."
            )
        };
        replaced(&names, note, format_of_formatter(&format.formatter).is_some(), console)?;
        let file = self.command_config.as_deref().or(old_file);
        let settings = [&self.command_property[..], &self.consumer_property].concat();
        Arguments { settings, ..Arguments::of_kafka_tool(servers, file) }.properties()
    }
}

/// The group of `--group` or of the settings, which must agree. The error names `file_option`.
pub fn group_id(
    option: Option<&str>,
    properties: &Properties,
    file_option: &str,
) -> Result<Option<String>, Failure> {
    match (option, lookup(properties, "group.id")) {
        (Some(one), Some(other)) if one != other => Err(Failure::Usage(format!(
            "The group ids provided in different places (directly using '--group', via \
             '--consumer-property', or via '--{file_option}') do not match. Detected group ids: \
             '{one}', '{other}'"
        ))),
        (one, other) => Ok(one.or(other).map(str::to_owned)),
    }
}

/// The options that say how records are printed.
#[derive(Debug, Args)]
pub struct FormatOptions {
    /// The class that prints records: one of Kafka's, or of Confluent's for schemas.
    #[arg(long, default_value = "org.apache.kafka.tools.consumer.DefaultMessageFormatter")]
    formatter: String,
    /// What is printed: print.timestamp, print.key, print.offset, print.delivery, print.epoch,
    /// print.partition, print.headers and print.value (true or false), key.separator,
    /// line.separator, headers.separator, null.literal, key.deserializer, value.deserializer,
    /// headers.deserializer.
    #[arg(long, value_name = "KEY=VALUE")]
    formatter_property: Vec<String>,
    /// Old name of --formatter-property.
    #[arg(long, value_name = "KEY=VALUE")]
    property: Vec<String>,
    /// Property file with the same.
    #[arg(long, value_name = "FILE")]
    formatter_config: Option<PathBuf>,
    /// The class that reads keys.
    #[arg(long)]
    key_deserializer: Option<String>,
    /// The class that reads values.
    #[arg(long)]
    value_deserializer: Option<String>,
}

impl FormatOptions {
    pub fn format(
        &self,
        client: &mut ClientConfig,
        console: &mut Console<'_>,
    ) -> Result<Format, Failure> {
        if let Some(format) = format_of_formatter(&self.formatter) {
            return record_format(format, self.properties()?, client, console.err)
                .map(Format::Plain);
        }
        match simple_name(&self.formatter) {
            "DefaultMessageFormatter" | "LoggingMessageFormatter" => {}
            "NoOpMessageFormatter" => return Ok(Format::Nothing),
            "OffsetsMessageFormatter" => return Ok(Format::Internal(Decoder::Groups, &[0, 1])),
            "GroupMetadataMessageFormatter" => return Ok(Format::Internal(Decoder::Groups, &[2])),
            "ShareGroupMessageFormatter" => {
                return Ok(Format::Internal(Decoder::Groups, &[10, 11, 12, 13, 14, 15]));
            }
            "TransactionLogMessageFormatter" => {
                return Ok(Format::Internal(Decoder::Transactions, &[]));
            }
            "ShareGroupStateMessageFormatter" => {
                return Ok(Format::Internal(Decoder::ShareState, &[]));
            }
            class if let Some(old) = Kafka3Formatter::named(class) => {
                return Ok(Format::Kafka3(old));
            }
            _ => return Err(Failure::Usage(format!("{} is not supported", self.formatter))),
        }
        let properties = self.properties()?;
        warn_of_others(&properties, &RecordFormat::PROPERTIES, console.err)?;
        RecordFormat::new(&properties).map(Format::Plain).map_err(Failure::Usage)
    }

    fn properties(&self) -> Result<Properties, Failure> {
        let mut properties =
            self.formatter_config.as_deref().map_or(Ok(Vec::new()), read_properties)?;
        let classes = [
            ("key.deserializer", &self.key_deserializer),
            ("value.deserializer", &self.value_deserializer),
        ];
        for (key, class) in classes {
            set(&mut properties, key, class.as_ref());
        }
        properties.extend(pairs(&self.formatter_property));
        properties.extend(pairs(&self.property));
        Ok(properties)
    }
}

/// How records are printed.
pub enum Format {
    /// Not at all.
    Nothing,
    Plain(RecordFormat),
    /// As JSON: records of an internal topic, if they have one of these types; all without a type.
    Internal(Decoder, &'static [i16]),
    /// The same records as text.
    Kafka3(Kafka3Formatter),
    /// Of `ottla consume`.
    Text(TextFormat),
    /// Of `ottla consume --json`.
    Json,
}

impl Format {
    pub fn omits_keys(&self) -> bool {
        matches!(self, Self::Text(format) if format.omits_keys())
    }

    /// Returns true if values are not printed, so that they need not be decoded.
    pub fn omits_values(&self) -> bool {
        matches!(self, Self::Text(format) if format.omits_values())
    }

    /// Appends a record in a format of `ottla consume`, which needs nothing of the record's batch.
    pub fn append_alone(&self, name: &TopicPartition, record: &Record<'_>, out: &mut Vec<u8>) {
        match self {
            Self::Text(format) => format.append(name, record, out),
            Self::Json => {
                let headers = record.headers.iter().collect();
                let contents = NewRecord { key: record.key, value: record.value, headers };
                json_lines::append(name, record.offset.0, record.timestamp.0, &contents, out);
            }
            _ => debug_assert!(matches!(self, Self::Nothing)),
        }
    }

    /// Appends a record, with its delivery count if it has one. If it cannot be read, appends
    /// nothing and returns the message for the user.
    pub fn append(
        &self,
        name: &TopicPartition,
        record: &Record<'_>,
        batch: &BatchView<'_>,
        deliveries: Option<i16>,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let len = out.len();
        let appended = match self {
            Self::Nothing | Self::Text(_) | Self::Json => {
                self.append_alone(name, record, out);
                Ok(())
            }
            Self::Plain(format) => format.print(name, record, batch, deliveries, out),
            Self::Kafka3(formatter) => (formatter.line(record))
                .map(|line| out.extend_from_slice(line.as_bytes()))
                .map_err(|error| error.to_string()),
            // As in Kafka, no line ends between them.
            Self::Internal(decoder, types) => (decoder.formatted(record, types))
                .map(|text| out.extend_from_slice(text.unwrap_or_default().as_bytes()))
                .map_err(|error| error.to_string()),
        };
        appended.map_err(|reason| {
            out.truncate(len);
            format!("Could not read record at offset {} of {name}: {reason}", record.offset)
        })
    }
}
