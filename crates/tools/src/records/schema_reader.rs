//! Encodes the keys and values of lines, as Confluent's message readers do.

use ottla_client::producer::NewRecord;
use ottla_formats::schemas::Part;
use ottla_schemas::Format;

use crate::Failure;
use crate::client_config::{ClientConfig, simple_name};
use crate::schemas::options::Registry;
use crate::schemas::serializer::Serializer;

/// A class of `org.apache.kafka.common.serialization` for numbers. `None` if the text is none.
type NumberSerializer = fn(&str) -> Option<Vec<u8>>;

pub struct SchemaReader {
    registry: Registry,
    /// The key's comes first, so that schemas get the ids that they get with Confluent's tool.
    serializers: Vec<Serializer>,
    numeric_key: Option<NumberSerializer>,
}

impl SchemaReader {
    pub fn new(
        format: Format,
        topic: &str,
        registry: Registry,
        config: &mut ClientConfig,
    ) -> Result<Self, Failure> {
        let serializer = |part| Serializer::new(format, topic, part, &registry, config);
        let mut serializers = vec![serializer(Part::Value)?];
        let mut numeric_key = None;
        if config.flag("parse.key")? == Some(true) {
            match config.text("key.serializer").map(simple_name) {
                None => serializers.insert(0, serializer(Part::Key)?),
                Some("StringSerializer") => {}
                Some(class) => numeric_key = Some(number_serializer(class)?),
            }
        }
        config.warnings.extend(serializers.iter().flat_map(Serializer::warnings).cloned());
        Ok(Self { registry, serializers, numeric_key })
    }

    /// Replaces the texts in a record by bytes, which `buffers` keep. Returns warnings.
    pub fn encode<'r>(
        &self,
        record: &mut NewRecord<'r>,
        buffers: &'r mut [Vec<u8>; 3],
    ) -> Result<Vec<String>, String> {
        let [number, buffers @ ..] = buffers;
        if let Some((serialize, key)) = self.numeric_key.zip(record.key) {
            let bytes = str::from_utf8(key).ok().and_then(serialize);
            *number = bytes.ok_or("the key is not a number that key.serializer can write")?;
            record.key = Some(number);
        }
        let mut warnings = Vec::new();
        for (serializer, buffer) in self.serializers.iter().zip(buffers) {
            warnings.extend(serializer.encode(&self.registry, record, buffer)?);
        }
        Ok(warnings)
    }
}

fn number_serializer(class: &str) -> Result<NumberSerializer, Failure> {
    match class {
        "ShortSerializer" => Ok(|text| Some(text.parse::<i16>().ok()?.to_be_bytes().into())),
        "IntegerSerializer" => Ok(|text| Some(text.parse::<i32>().ok()?.to_be_bytes().into())),
        "LongSerializer" => Ok(|text| Some(text.parse::<i64>().ok()?.to_be_bytes().into())),
        _ => Err(Failure::message(
            "key.serializer must be StringSerializer, ShortSerializer, IntegerSerializer or \
             LongSerializer. For keys with a schema, set key.schema instead.",
        )),
    }
}
