//! `ottla consume --decode`: which records are printed as JSON, and what is said about the others.

use std::io::Write;

use ottla_formats::escape::visible;
use ottla_formats::schemas::{Decoder, Part, RegistryError, SchemaFile};
use ottla_records::record::Record;
use ottla_schemas::Notation;
use ottla_types::TopicPartition;

use crate::Failure;

/// Further failures are only counted.
const MAX_WARNINGS: u64 = 10;

/// A decoded key or value.
pub struct Decoded {
    pub json: String,
    pub is_protobuf: bool,
}

pub struct Decoding {
    decoder: Option<Decoder<'static>>,
    /// They come before the registry.
    files: Vec<(Part, SchemaFile)>,
    notation: Notation,
    failures: u64,
    /// Why a schema that may well exist was not available.
    registry_error: Option<RegistryError>,
}

impl Decoding {
    pub fn new(
        decoder: Option<Decoder<'static>>,
        files: Vec<(Part, SchemaFile)>,
        notation: Notation,
    ) -> Self {
        Self { decoder, files, notation, failures: 0, registry_error: None }
    }

    /// `None` if that part is to be printed as it is.
    pub fn json(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        part: Part,
        err: &mut dyn Write,
    ) -> Option<String> {
        self.decode_or_warn(name, record, part, self.notation, err).map(|decoded| decoded.json)
    }

    /// Decodes a part as the web UI does, whatever notation is printed. That includes the fields
    /// which Protobuf leaves out, so that `paid=false` matches.
    pub fn for_filter(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        part: Part,
        err: &mut dyn Write,
    ) -> Option<Decoded> {
        self.decode_or_warn(name, record, part, Notation::WithDefaults, err)
    }

    /// True if schema ids are looked up in a registry.
    pub fn has_registry(&self) -> bool {
        self.decoder.is_some()
    }

    fn decode_or_warn(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        part: Part,
        notation: Notation,
        err: &mut dyn Write,
    ) -> Option<Decoded> {
        let cause = match self.decode(&name.topic, record, part, notation)? {
            Ok(decoded) => return Some(decoded),
            Err(cause) => visible(&cause),
        };
        self.failures += 1;
        if self.failures <= MAX_WARNINGS {
            let place = format!("{} at offset {} of {name}", part.name(), record.offset);
            let _ = writeln!(err, "Warning: the {place} is not decoded with {cause}");
        }
        None
    }

    fn decode(
        &mut self,
        topic: &str,
        record: &Record<'_>,
        part: Part,
        notation: Notation,
    ) -> Option<Result<Decoded, String>> {
        if let Some((_, file)) = self.files.iter().find(|(of, _)| *of == part) {
            let bytes = if part == Part::Key { record.key } else { record.value };
            let is_protobuf = file.message.is_some();
            let decoded =
                file.decode(bytes?, notation).map(|(json, _)| Decoded { json, is_protobuf });
            return Some(decoded.map_err(|error| format!("{}: {error}", file.name)));
        }
        let decoder = self.decoder.as_mut()?;
        decoder.set_topic(topic);
        decoder.set_notation(notation);
        let decoded = decoder.decode(record, part)?;
        let error = match decoded.json {
            Ok(json) => return Some(Ok(Decoded { json, is_protobuf: decoded.message.is_some() })),
            Err(error) => error,
        };
        let cause = format!("schema {}: {error}", decoded.id);
        if error.is_outage() || matches!(error, RegistryError::Refused { status: 403, .. }) {
            self.registry_error = Some(error);
        }
        Some(Err(cause))
    }

    /// Fails if the registry did. Bytes that only look like an id are no reason to.
    pub fn finish(self, err: &mut dyn Write) -> Result<(), Failure> {
        if self.failures > MAX_WARNINGS {
            writeln!(err, "Warning: {} keys and values were not decoded.", self.failures)?;
        }
        self.registry_error.map_or(Ok(()), |error| Err(error.into()))
    }
}

/// Tells the user about `--decode` if the value has a schema id. Returns true if it has done so.
pub fn suggest_decoding(record: &Record<'_>, err: &mut dyn Write) -> bool {
    let has_schema = Part::Value.split_stored(record).is_some();
    if has_schema {
        let _ = writeln!(
            err,
            "Hint: these records seem to be encoded with a schema. Add --decode to print them as JSON."
        );
    }
    has_schema
}
