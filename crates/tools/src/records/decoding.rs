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
        let decoder = decoder.map(|decoder| decoder.with_notation(notation));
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
        let cause = match self.decode(&name.topic, record, part)? {
            Ok(json) => return Some(json),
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
    ) -> Option<Result<String, String>> {
        if let Some((_, file)) = self.files.iter().find(|(of, _)| *of == part) {
            let bytes = if part == Part::Key { record.key } else { record.value };
            let json = file.decode(bytes?, self.notation).map(|(json, _)| json);
            return Some(json.map_err(|error| format!("{}: {error}", file.name)));
        }
        let decoder = self.decoder.as_mut()?;
        decoder.set_topic(topic);
        let decoded = decoder.decode(record, part)?;
        let error = match decoded.json {
            Ok(json) => return Some(Ok(json)),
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
