//! Avro schemas that are spread over files, and over subjects. `[P]`

use indexmap::{IndexMap, IndexSet};

use super::{Kind, Schema, TypeId, split_name};
use crate::project::{Definition, Outline, Unit};
use crate::{Budget, Result};

pub fn outline(text: &str) -> Result<Outline> {
    let schema = Schema::parse_partly(text, &[])?;
    let outer: IndexSet<_> = match &schema.types[schema.root].kind {
        Kind::Union(branches) => branches.iter().copied().collect(),
        _ => [schema.root].into(),
    };
    let mut outline = Outline::default();
    for (name, id) in &schema.by_name {
        let name = name.clone();
        if matches!(schema.types[*id].kind, Kind::Undefined) {
            outline.imports.push(name);
        } else {
            let is_nested = !outer.contains(id);
            outline.types.push(Definition { name, is_nested, can_be_record: true });
        }
    }
    outline.namespace = outline.types.first().map_or("", |it| split_name(&it.name).0).into();
    Ok(outline)
}

pub fn without_docs(text: &str, type_name: Option<&str>) -> Result<String> {
    let mut schema = Schema::parse_partly(text, &[])?;
    let mut undefined = Vec::new();
    for (id, each) in schema.types.iter_mut().enumerate() {
        each.notes.doc = None;
        match &mut each.kind {
            Kind::Undefined => undefined.push(id),
            Kind::Record { fields, .. } => fields.values_mut().for_each(|it| it.notes.doc = None),
            _ => {}
        }
    }
    let root = type_name.and_then(|name| schema.by_name.get(name)).unwrap_or(&schema.root);
    Ok(schema.print_type(*root, &undefined, false))
}

/// For the type of each unit, those of the units that it uses.
type Uses = IndexMap<TypeId, IndexSet<TypeId>>;

impl Schema {
    pub fn units(&self, names: &[&str]) -> Result<Vec<Unit>> {
        let mut budget = Budget::default();
        let named = names.iter().filter_map(|name| self.by_name.get(*name).copied());
        let mut separate: IndexSet<_> = named.chain([self.root]).collect();
        let mut waiting = loop {
            // A type must be defined once, so one that two units contain gets its own.
            let (uses, shared) = self.uses(&separate, &mut budget)?;
            if shared.is_empty() {
                break uses;
            }
            separate.extend(shared);
        };
        let mut done = IndexSet::new();
        let mut units = Vec::new();
        while let Some(at) = waiting.values().position(|used| used.is_subset(&done))
            && let Some((id, used)) = waiting.shift_remove_index(at)
        {
            budget.spend(waiting.len() + self.types.len() / 16)?;
            units.push(self.unit(id, &Vec::from_iter(used), &done));
            done.insert(id);
        }
        // References cannot form a cycle, but the types in one text can.
        Ok(if waiting.is_empty() { units } else { vec![self.unit(self.root, &[], &done)] })
    }

    fn unit(&self, id: TypeId, used: &[TypeId], earlier: &IndexSet<TypeId>) -> Unit {
        let name = |id: &TypeId| self.types[*id].name.clone();
        let references = used.iter().filter_map(|it| Some((name(it), earlier.get_index_of(it)?)));
        let text = self.print_type(id, used, false);
        Unit { name: name(&id), text, references: references.collect() }
    }

    /// Also returns the named types that are part of several units.
    fn uses(
        &self,
        separate: &IndexSet<TypeId>,
        budget: &mut Budget,
    ) -> Result<(Uses, Vec<TypeId>)> {
        let mut uses = Uses::from([(self.root, IndexSet::new())]);
        let mut owners = vec![None; self.types.len()];
        let mut shared = Vec::new();
        let mut next = 0;
        while let Some((&unit, _)) = uses.get_index(next) {
            let mut stack = self.parts(unit);
            while let Some(id) = stack.pop() {
                budget.spend(1)?;
                if id == unit || owners[id] == Some(unit) {
                    continue;
                }
                if separate.contains(&id) {
                    uses[next].insert(id);
                    uses.entry(id).or_default();
                } else if owners[id].replace(unit).is_some() && !self.types[id].name.is_empty() {
                    shared.push(id);
                } else {
                    stack.extend(self.parts(id));
                }
            }
            next += 1;
        }
        Ok((uses, shared))
    }

    /// The types directly within one, the last first.
    fn parts(&self, id: TypeId) -> Vec<TypeId> {
        match &self.types[id].kind {
            Kind::Array(inner) | Kind::Map(inner) => vec![*inner],
            Kind::Union(branches) => branches.iter().rev().copied().collect(),
            Kind::Record { fields, .. } => fields.values().rev().map(|it| it.type_id).collect(),
            _ => Vec::new(),
        }
    }
}
