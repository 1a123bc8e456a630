//! `ottla consume --decode`: which records are printed as JSON, and what is said about the others.

use std::io::Write;

use ottla_records::record::Record;

use crate::Failure;
use crate::escape::visible;
use crate::schemas::{Decoder, Part, RegistryError};
use crate::types::TopicPartition;

/// Further failures are only counted.
const MAX_WARNINGS: u64 = 10;

pub struct Decoding {
    decoder: Decoder<'static>,
    failures: u64,
    /// Why a schema that may well exist was not available.
    registry_error: Option<RegistryError>,
}

impl Decoding {
    pub fn new(decoder: Decoder<'static>) -> Self {
        Self { decoder, failures: 0, registry_error: None }
    }

    /// `None` if that part is to be printed as it is.
    pub fn json(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        part: Part,
        err: &mut dyn Write,
    ) -> Option<String> {
        self.decoder.set_topic(&name.topic);
        let decoded = self.decoder.decode(record, part)?;
        let error = match decoded.json {
            Ok(json) => return Some(json),
            Err(error) => error,
        };
        self.failures += 1;
        if self.failures <= MAX_WARNINGS {
            let place = format!("{} at offset {} of {name}", part.name(), record.offset);
            let cause = visible(&format!("schema {}: {error}", decoded.id));
            let _ = writeln!(err, "Warning: the {place} is not decoded with {cause}");
        }
        if error.is_outage() || matches!(error, RegistryError::Refused { status: 403, .. }) {
            self.registry_error = Some(error);
        }
        None
    }

    /// Fails if the registry did. Bytes that only look like an id are no reason to.
    pub fn finish(self, err: &mut dyn Write) -> Result<(), Failure> {
        if self.failures > MAX_WARNINGS {
            writeln!(err, "Warning: {} keys and values were not decoded.", self.failures)?;
        }
        self.registry_error.map_or(Ok(()), |error| Err(error.into()))
    }
}
