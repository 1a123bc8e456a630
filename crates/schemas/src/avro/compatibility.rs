//! Whether one Avro schema reads all data of another: "Schema Resolution" in the specification. `[P]`
//!
//! As in Java, logical types and namespaces do not count. A second walk over the same pairs of types finds
//! the logical types that would read a value as another one.

use super::{Fields, Kind, Logical, Schema, Type, TypeId, split_name};
use crate::comparison::{Comparison, Rules, refuse};
use crate::{Budget, Result};

impl Schema {
    pub fn incompatibilities(&self, writer: &Self, budget: &mut Budget) -> Result<Vec<String>> {
        let rules = Resolution { reader: &self.types, writer: &writer.types, of_meanings: false };
        Comparison::run(rules, self.root, writer.root, budget)
    }

    pub fn changed_meanings(&self, writer: &Self, budget: &mut Budget) -> Result<Vec<String>> {
        let rules = Resolution { reader: &self.types, writer: &writer.types, of_meanings: true };
        let mut reasons = Comparison::run(rules, self.root, writer.root, budget)?;
        let others = self.incompatibilities(writer, budget)?;
        reasons.retain(|reason| !others.contains(reason));
        Ok(reasons)
    }
}

struct Resolution<'a> {
    reader: &'a [Type],
    writer: &'a [Type],
    /// True if logical types count.
    of_meanings: bool,
}

/// Returns what the bytes or the number of a type stand for. A plain type may stand for anything, so
/// that adding or removing a logical type is no change, except that text is never a binary number.
fn meaning(of: &Type) -> Option<String> {
    match (of.logical, &of.kind) {
        (_, Kind::String) => Some("text".to_owned()),
        (Some(Logical::Decimal { scale, .. }), _) => Some(format!("a decimal with scale {scale}")),
        (Some(_), _) => of.notes.properties.get("logicalType")?.as_str().map(str::to_owned),
        (None, _) => None,
    }
}

impl Rules for Resolution<'_> {
    fn compare(
        this: &mut Comparison<'_, Self>,
        reader_id: TypeId,
        writer_id: TypeId,
    ) -> Result<()> {
        let reader = &this.rules.reader[reader_id];
        let writer = &this.rules.writer[writer_id];
        match (&reader.kind, &writer.kind) {
            (_, Kind::Union(branches)) => {
                for branch in branches {
                    this.require("", reader_id, *branch)?;
                }
            }
            (Kind::Union(branches), _) => this.branches(branches, writer_id)?,
            _ if !this.matches(reader, writer)? => {
                let [ours, theirs] =
                    [reader, writer].map(|of| format!("{} {:.200}", of.kind.word(), of.name));
                refuse!(
                    this,
                    "the reader's {} cannot read the writer's {}",
                    ours.trim(),
                    theirs.trim()
                );
            }
            _ if this.rules.of_meanings
                && let (Some(ours), Some(theirs)) = (meaning(reader), meaning(writer))
                && ours != theirs =>
            {
                refuse!(this, "a value that was written as {theirs} would be read as {ours}");
            }
            (Kind::Array(ours), Kind::Array(theirs)) | (Kind::Map(ours), Kind::Map(theirs)) => {
                this.require("*", *ours, *theirs)?;
            }
            (Kind::Fixed(ours), Kind::Fixed(theirs)) if ours != theirs => {
                refuse!(this, "the reader's fixed has {ours} bytes, and the writer's {theirs}");
            }
            (Kind::Enum { symbols: ours, default: None }, Kind::Enum { symbols, .. }) => {
                for symbol in symbols {
                    this.budget.spend_on(symbol)?;
                    if !ours.contains(symbol) {
                        refuse!(
                            this,
                            "the reader's enum lacks the symbol {symbol} and has no default"
                        );
                    }
                }
            }
            (Kind::Record { fields: ours, .. }, Kind::Record { fields, .. }) => {
                this.fields(ours, fields)?
            }
            _ => {}
        }
        Ok(())
    }

    fn swap(&mut self) {
        std::mem::swap(&mut self.reader, &mut self.writer);
    }
}

impl Comparison<'_, Resolution<'_>> {
    /// By kind and name alone.
    fn matches(&mut self, reader: &Type, writer: &Type) -> Result<bool> {
        self.budget.spend(1 + (reader.name.len() + writer.name.len()) / 64)?;
        Ok(match (&reader.kind, &writer.kind) {
            (Kind::Long, Kind::Int)
            | (Kind::Float | Kind::Double, Kind::Int | Kind::Long | Kind::Float)
            | (Kind::Bytes, Kind::String)
            | (Kind::String, Kind::Bytes) => true,
            (ours, theirs) => {
                ours.word() == theirs.word()
                    && (split_name(&reader.name).1 == split_name(&writer.name).1
                        || reader.notes.aliases.contains(&writer.name))
            }
        })
    }

    fn branches(&mut self, branches: &[TypeId], writer_id: TypeId) -> Result<()> {
        let writer = &self.rules.writer[writer_id];
        let mut candidates = Vec::new();
        for branch in branches {
            if self.matches(&self.rules.reader[*branch], writer)? {
                candidates.push(*branch);
            }
        }
        let Some((first, others)) = candidates.split_first() else {
            refuse!(self, "the reader's union has no branch for the writer's {}", writer.label());
            return Ok(());
        };
        // A reader takes a branch of the writer's own type before one that it could be promoted to.
        let own = candidates.iter().find(|it| self.rules.reader[**it].label() == writer.label());
        if self.rules.of_meanings {
            return self.require("", *own.unwrap_or(first), writer_id);
        }
        for other in others {
            if self.reads(*other, writer_id)? {
                return Ok(());
            }
        }
        self.require("", *first, writer_id)
    }

    fn fields(&mut self, reader: &Fields, writer: &Fields) -> Result<()> {
        for (name, field) in reader {
            let mut sources = Vec::new();
            for alias in field.notes.aliases.iter().filter(|alias| *alias != name).chain([name]) {
                self.budget.spend_on(alias)?;
                sources.extend(writer.get(alias));
            }
            match sources[..] {
                [source] => self.require(name, field.type_id, source.type_id)?,
                [] if field.default.is_some() => {}
                [] => refuse!(
                    self,
                    "the reader's field {name} has no default, and is missing from the writer's \
                     schema"
                ),
                _ => {
                    refuse!(self, "the reader's field {name} matches several fields by its aliases")
                }
            }
        }
        Ok(())
    }
}
