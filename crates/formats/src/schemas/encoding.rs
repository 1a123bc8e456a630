//! Says which keys and values are JSON to be encoded, and finds the schema of a type that a record names.

use ottla_client::producer::NewRecord;
use ottla_schemas::Notation;
use ottla_types::SortedMap;

use super::client::invalid;
use super::{Encoder, Part, RegistryClient, RegistryError};
use crate::reader::Form;

/// One input can name this many types.
const MAX_TYPES: usize = 1000;
/// A type is looked for in this many versions of a topic's subject.
const MAX_VERSIONS: usize = 100;

/// Returns true if this part is JSON or text that a schema may encode, and false if it is the bytes to store.
///
/// | written as | in an exported record | in other records |
/// |---|---|---|
/// | base64, null, or a string with a schema id | no | no |
/// | another string | only if the record names its type | yes |
/// | other JSON | yes | yes |
#[inline]
pub fn is_encodable(part: Part, record: &NewRecord<'_>, form: Form, is_exact: bool) -> bool {
    match form {
        Form::Bytes => false,
        Form::Text => !is_exact && part.split(record).is_none(),
        Form::Json => true,
    }
}

/// The encoders for the types that the records of one topic name.
#[derive(Default)]
pub struct TypeEncoders {
    /// Each has the name of its subject. A type that no subject has is remembered too.
    found: [SortedMap<String, Option<(String, Encoder)>>; 2],
    notation: Notation,
}

impl TypeEncoders {
    /// The encoders read this notation.
    pub fn new(notation: Notation) -> Self {
        Self { notation, ..Self::default() }
    }

    /// Returns the encoder that [`Self::get`] has found.
    pub fn found(&self, part: Part, name: &str) -> Option<&Encoder> {
        self.found[part as usize].get(name)?.as_ref().map(|(_, encoder)| encoder)
    }

    /// Returns the subject that has this type, with its encoder. It knows the subjects of all three
    /// strategies of Confluent's serializers: `TOPIC-value`, `TOPIC-TYPE` and `TYPE`.
    pub fn get(
        &mut self,
        registry: &RegistryClient<'_>,
        topic: &str,
        part: Part,
        name: &str,
    ) -> Result<Option<&(String, Encoder)>, RegistryError> {
        let found = &mut self.found[part as usize];
        if !found.contains_key(name) {
            if found.len() >= MAX_TYPES {
                return Err(invalid(&format!("the records name more than {MAX_TYPES} types")));
            }
            let encoder = find(registry, topic, part, name)?;
            let encoder = encoder.map(|(subject, it)| (subject, it.with_notation(self.notation)));
            found.insert(name.to_owned(), encoder);
        }
        Ok(found[name].as_ref())
    }
}

fn find(
    registry: &RegistryClient<'_>,
    topic: &str,
    part: Part,
    name: &str,
) -> Result<Option<(String, Encoder)>, RegistryError> {
    for subject in [part.subject(topic), format!("{topic}-{name}"), name.to_owned()] {
        let versions = match registry.versions(&subject) {
            Err(error) if error.is_missing() => continue,
            versions => versions?,
        };
        // Without a compatibility level, the types can take turns in one subject.
        for version in versions.into_iter().rev().take(MAX_VERSIONS) {
            let encoder = Encoder::new(registry, part, &subject, Some(version), None)?;
            if encoder.has_type(name) {
                return Ok(Some((subject, encoder)));
            }
        }
    }
    Ok(None)
}
