//! Prints keys and values that have a schema, as Confluent's message formatters do.

use std::cell::RefCell;
use std::io::{self, IsTerminal as _, Write};

use ottla_formats::escape::append_json;
use ottla_formats::schemas::{Decoder, Part};
use ottla_records::record::Record;
use ottla_schemas::{Format, Notation};
use ottla_system::sys::clock::SystemClock;

use super::console_schemas::{registry, warn_of_unread};
use super::formatter::{RecordFormat, untrimmed};
use crate::client_config::property::Property;
use crate::client_config::{ClientConfig, simple_name};
use crate::schemas::given_schema::explained;
use crate::{Failure, Properties};

const KEY_CLASS: &str = "key.deserializer";
/// Confluent's formatters ignore it.
const VALUE_CLASS: &str = "value.deserializer";
const ID_SEPARATOR: &str = "schema.id.separator";
const CLASSES_WITH_SCHEMAS: [&str; 3] =
    ["KafkaAvroDeserializer", "KafkaJsonSchemaDeserializer", "KafkaProtobufDeserializer"];

pub struct SchemaFormatter {
    format: Format,
    decoder: RefCell<Decoder<'static>>,
    pub decodes_keys: bool,
    /// Set if ids are printed.
    id_separator: Option<String>,
    is_terminal: bool,
}

/// Kafka's columns, with JSON in those of key and value.
pub fn record_format(
    format: Format,
    mut properties: Properties,
    client: &mut ClientConfig,
    err: &mut dyn Write,
) -> Result<RecordFormat, Failure> {
    let mut config = ClientConfig::new(&properties);
    let notation = match format {
        Format::Protobuf if config.flag("preserve.json.field.name")? == Some(true) => {
            Notation::ProtoNames
        }
        Format::Protobuf => Notation::WithDefaults,
        _ => Notation::Avro,
    };
    let decoder = Decoder::new(registry(&mut config, client)?, "", SystemClock::shared());
    let key_class = config.text(KEY_CLASS).map(simple_name);
    let decodes_keys = key_class.is_none_or(|class| CLASSES_WITH_SCHEMAS.contains(&class));
    let prints_ids = config.flag("print.schema.ids")? == Some(true);
    let schemas = SchemaFormatter {
        format,
        decoder: decoder.with_notation(notation).into(),
        decodes_keys,
        id_separator: prints_ids.then(|| untrimmed(&properties, ID_SEPARATOR, "\t")),
        is_terminal: io::stdout().is_terminal(),
    };
    let known = RecordFormat::PROPERTIES.into_iter().filter(|key| *key != VALUE_CLASS);
    warn_of_unread(config, &Vec::from_iter(known.chain([ID_SEPARATOR])), err)?;
    properties
        .retain(|Property { key, .. }| key != VALUE_CLASS && !(decodes_keys && key == KEY_CLASS));
    Ok(RecordFormat::new(&properties).map_err(Failure::Usage)?.with_schemas(schemas))
}

impl SchemaFormatter {
    /// Appends a key or value, or the text `null` if there is none.
    pub fn print(
        &self,
        topic: &str,
        record: &Record<'_>,
        part: Part,
        null: &str,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let (text, id) = match part {
            Part::Key if record.key.is_none() => (null.to_owned(), null.to_owned()),
            // Confluent does not apply `null.literal` to this id.
            Part::Value if record.value.is_none() => (null.to_owned(), "null".to_owned()),
            _ => self.decode(topic, record, part)?,
        };
        match self.is_terminal {
            true => append_json(&text, out),
            false => out.extend_from_slice(text.as_bytes()),
        }
        if let Some(separator) = &self.id_separator {
            let _ = write!(out, "{separator}{id}");
        }
        Ok(())
    }

    /// The JSON and the schema's id.
    fn decode(
        &self,
        topic: &str,
        record: &Record<'_>,
        part: Part,
    ) -> Result<(String, String), String> {
        let mut decoder = self.decoder.borrow_mut();
        decoder.set_topic(topic);
        // Users and scripts search for Confluent's words.
        let decoded = decoder.decode(record, part).ok_or(match part {
            Part::Key => {
                "Unknown magic byte! The key has no schema id. For text, add --key-deserializer \
                 org.apache.kafka.common.serialization.StringDeserializer."
            }
            Part::Value => "Unknown magic byte! The value has no schema id.",
        })?;
        let id = decoded.id.to_string();
        let failed = |reason: &str| format!("the {} has schema {id}: {reason}", part.name());
        let mut json = decoded.json.map_err(|error| failed(&explained(error)))?;
        if let Some(writer) = decoded.schema {
            if part == Part::Value && writer.format() != self.format.name() {
                return Err(failed(&format!("it is {}, not {}", writer.format(), self.format)));
            }
            // Confluent prints a value by its own type, so an outermost union leaves no trace.
            if writer.schema.is_union()
                && let Some((_, branch)) = json.strip_suffix('}').and_then(|it| it.split_once(':'))
            {
                json = branch.to_owned();
            }
        }
        Ok((json, id))
    }
}
