//! `kafka-avro-console-producer`, `-consumer`, and those for Protobuf and JSON Schema. As in
//! Confluent's scripts, each is Kafka's console tool with another class to read or print records.

use std::io::{self, Write};

use clap::{Command, CommandFactory as _};
use ottla_schemas::Format;

use super::{console_consumer, console_producer};
use crate::Failure;
use crate::client_config::ClientConfig;
use crate::client_config::property::Source;
use crate::schemas::options::{Registry, RegistryOption, registry_of_target};
use crate::syntax::{Entry, entry};
use crate::target::REGISTRY_SETTING;

/// Confluent's names for one format.
struct Flavor {
    format: Format,
    producer: &'static str,
    consumer: &'static str,
    reader: &'static str,
    formatter: &'static str,
}

pub const AVRO: usize = 0;
pub const JSON: usize = 1;
pub const PROTOBUF: usize = 2;

const FLAVORS: [Flavor; 3] = [
    Flavor {
        format: Format::Avro,
        producer: "avro-console-producer",
        consumer: "avro-console-consumer",
        reader: "io.confluent.kafka.formatter.AvroMessageReader",
        formatter: "io.confluent.kafka.formatter.AvroMessageFormatter",
    },
    Flavor {
        format: Format::Json,
        producer: "json-schema-console-producer",
        consumer: "json-schema-console-consumer",
        reader: "io.confluent.kafka.formatter.json.JsonSchemaMessageReader",
        formatter: "io.confluent.kafka.formatter.json.JsonSchemaMessageFormatter",
    },
    Flavor {
        format: Format::Protobuf,
        producer: "protobuf-console-producer",
        consumer: "protobuf-console-consumer",
        reader: "io.confluent.kafka.formatter.protobuf.ProtobufMessageReader",
        formatter: "io.confluent.kafka.formatter.protobuf.ProtobufMessageFormatter",
    },
];

const READER_HELP: &str = "\
Each line is JSON. Further properties, of which those for values also exist for keys:
  schema.registry.url          by default $OTTLA_SCHEMA_REGISTRY, or the broker's own registry
  value.schema                 the schema; or value.schema.file, or value.schema.id
  value.refs, value.metadata   its references and metadata, as JSON
  value.schema.full.name       a Protobuf message other than the first, or a type in a folder
  value.subject.name.strategy  TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy
  value.schema.id.serializer   PrefixSchemaIdSerializer or HeaderSchemaIdSerializer
  key.serializer               for keys without a schema, such as StringSerializer
  auto.register                if false, the subject must have the schema, or
                               use.latest.version=true or use.schema.id=ID chooses another
  normalize.schemas            lets the registry normalise the schema";

const FORMATTER_HELP: &str = "\
Values are printed as JSON, and so are keys without key.deserializer. Further properties:
  schema.registry.url       by default $OTTLA_SCHEMA_REGISTRY, or the broker's own registry
  print.schema.ids          adds each schema's id, after schema.id.separator
  preserve.json.field.name  prints Protobuf's fields as the schema names them";

pub const fn producer<const FLAVOR: usize>() -> Entry {
    let mut tool = entry::<console_producer::Options>(FLAVORS[FLAVOR].producer);
    tool.command = || FLAVORS[FLAVOR].producer_options();
    tool
}

pub const fn consumer<const FLAVOR: usize>() -> Entry {
    let mut tool = entry::<console_consumer::Options>(FLAVORS[FLAVOR].consumer);
    tool.command = || FLAVORS[FLAVOR].consumer_options();
    tool
}

impl Flavor {
    fn producer_options(&self) -> Command {
        let options = console_producer::Options::command().after_help(READER_HELP);
        options.mut_arg("line_reader", |arg| arg.default_value(self.reader))
    }

    fn consumer_options(&self) -> Command {
        let options = console_consumer::Options::command().after_help(FORMATTER_HELP);
        options.mut_arg("formatter", |arg| arg.default_value(self.formatter))
    }
}

pub fn format_of_reader(class: &str) -> Option<Format> {
    FLAVORS.iter().find(|it| it.reader == class).map(|it| it.format)
}

pub fn format_of_formatter(class: &str) -> Option<Format> {
    FLAVORS.iter().find(|it| it.formatter == class).map(|it| it.format)
}

/// The registry that the properties of the reader or formatter name. Otherwise one in the client's
/// settings comes before the default, so that a cluster never gets the ids of another registry.
pub fn registry(own: &mut ClientConfig, client: &mut ClientConfig) -> Result<Registry, Failure> {
    if own.text(REGISTRY_SETTING).is_some() {
        RegistryOption::default().client(own)
    } else if client.text(REGISTRY_SETTING).is_some()
        && client.source(REGISTRY_SETTING) != Source::Variable
    {
        RegistryOption::default().client(client)
    } else {
        registry_of_target(client, own)
    }
}

/// Prints a warning for each property that was not read, and is not among these.
pub fn warn_of_unread(config: ClientConfig, known: &[&str], err: &mut dyn Write) -> io::Result<()> {
    for key in known {
        config.text(key);
    }
    config.into_warnings().iter().try_for_each(|warning| writeln!(err, "Warning: {warning}"))
}
