//! Whether records keep their values on the way from one schema through JSON to another. `[P]`
//!
//! Most differences fail when the JSON is encoded. But bytes and strings are both text there, and `ä`
//! would become `Ã¤`.

use indexmap::IndexSet;

use super::{Kind, Schema, Type, TypeId};
use crate::{Budget, Result, bail};

impl Schema {
    pub fn check_conversion(&self, writer: &Self) -> Result<()> {
        let mut budget = Budget::default();
        let mut seen = IndexSet::new();
        let mut pairs = vec![(self.root, writer.root, "the value")];
        while let Some((own, written, field)) = pairs.pop() {
            let targets = self.branches(own);
            for source in writer.branches(written) {
                budget.spend(targets.len())?;
                let namesake = targets.iter().find(|it| it.label() == source.label());
                for target in namesake.map_or(&targets[..], std::slice::from_ref) {
                    let inner = inner_pairs(target, source, field)?;
                    budget.spend(20 * inner.len())?;
                    pairs.extend(inner.into_iter().filter(|it| seen.insert((it.0, it.1))));
                }
            }
        }
        Ok(())
    }

    fn branches(&self, id: TypeId) -> Vec<&Type> {
        match &self.types[id].kind {
            Kind::Union(ids) => ids.iter().map(|id| &self.types[*id]).collect(),
            _ => vec![&self.types[id]],
        }
    }
}

/// The types within these two that meet, with the names of their fields.
fn inner_pairs<'s>(
    target: &'s Type,
    source: &Type,
    field: &'s str,
) -> Result<Vec<(TypeId, TypeId, &'s str)>> {
    let is_binary =
        |it: &Type| matches!(it.kind, Kind::Bytes | Kind::Fixed(_)) && it.logical.is_none();
    Ok(match (&target.kind, &source.kind) {
        (Kind::String, _) | (_, Kind::String) if is_binary(target) || is_binary(source) => {
            bail!(
                "{field:.100} is {} in the file, but {} in the schema",
                source.kind.word(),
                target.kind.word()
            )
        }
        (Kind::Array(own), Kind::Array(written)) | (Kind::Map(own), Kind::Map(written)) => {
            vec![(*own, *written, field)]
        }
        (Kind::Record { fields, .. }, Kind::Record { fields: written, .. }) => fields
            .iter()
            .filter_map(|(name, own)| Some((own.type_id, written.get(name)?.type_id, &**name)))
            .collect(),
        _ => Vec::new(),
    })
}
