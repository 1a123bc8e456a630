//! Gives a folder's records the schema ids of a registry that was not loaded from this folder. `[P]`

use ottla_client::producer::NewRecord;
use ottla_types::SortedMap;

use super::Result;
use crate::schemas::{Part, SchemaId};

/// The registry's id for each id of the folder that differs, or `None` if the registry lacks the schema.
pub type SchemaIds = SortedMap<SchemaId, Option<SchemaId>>;

/// Replaces the ids of a record's key and value. `has_schema` tells whether a part that seems to have an
/// id was really written with that schema. `buffers` keep the new bytes.
pub(super) fn replace<'r>(
    ids: &SchemaIds,
    record: &mut NewRecord<'r>,
    has_schema: &mut dyn FnMut(Part, &NewRecord<'_>) -> bool,
    buffers: &'r mut [Vec<u8>; 2],
) -> Result<()> {
    for (part, buffer) in Part::BOTH.into_iter().zip(buffers) {
        let Some((old, _)) = part.split(record) else { continue };
        let Some(new) = ids.get(&old).filter(|_| has_schema(part, record)) else { continue };
        let new = new.ok_or_else(|| {
            format!(
                "the {} needs schema {old}, which is not registered, because it is deleted or older \
                 than a version that the registry has",
                part.name()
            )
        })?;
        part.replace_id(record, new, buffer);
    }
    Ok(())
}
