//! Whether one JSON Schema accepts the data of another. `[P]`
//!
//! The comparison is by structure, so that it agrees with the answers of Confluent's registry: a shape
//! with the same shape, a keyword with the same keyword. That refuses some harmless changes, such as a
//! `const` that becomes an `enum`, and overlooks changes of `patternProperties`.

use std::mem::discriminant;

use super::matching::first_unmatched;
use super::patterns::Patterns;
use super::{ArrayShape, Bound, Combinator, Node, NodeId, ObjectShape, ROOT, Shape, readable};
use crate::comparison::{Comparison, Rules, refuse};
use crate::json::Decimal;
use crate::{Budget, Policy, Result};

pub(super) fn compare(
    reader: &[Node],
    writer: &[Node],
    policy: Policy,
    budget: &mut Budget,
) -> Result<Vec<String>> {
    Comparison::run(
        Graphs { reader, writer, policy, patterns: Patterns::default() },
        ROOT,
        ROOT,
        budget,
    )
}

struct Graphs<'a> {
    reader: &'a [Node],
    writer: &'a [Node],
    policy: Policy,
    patterns: Patterns,
}

/// What an object says about a property, or an array about a position.
#[derive(Clone, Copy)]
enum Slot {
    Open,
    Closed,
    Schema(NodeId),
}

impl Slot {
    fn of(nodes: &[Node], id: Option<NodeId>) -> Self {
        match id.map(|id| (id, &nodes[target(nodes, id)].shape)) {
            None | Some((_, Shape::True)) => Self::Open,
            Some((_, Shape::False)) => Self::Closed,
            Some((id, _)) => Self::Schema(id),
        }
    }
}

fn target(nodes: &[Node], id: NodeId) -> NodeId {
    if let Shape::Ref(target) = nodes[id].shape { target } else { id }
}

fn distinct(nodes: &[Node], ids: &[NodeId]) -> Vec<NodeId> {
    ids.iter().copied().filter(|id| !nodes[*id].is_repeated).collect()
}

impl Rules for Graphs<'_> {
    fn compare(
        this: &mut Comparison<'_, Self>,
        reader_id: NodeId,
        writer_id: NodeId,
    ) -> Result<()> {
        let Graphs { reader: ours, writer: theirs, .. } = this.rules;
        let reader = &ours[reader_id];
        let writer = &theirs[writer_id];
        match (&reader.shape, &writer.shape) {
            (Shape::Ref(_), _) | (_, Shape::Ref(_)) => {
                return this.require("", target(ours, reader_id), target(theirs, writer_id));
            }
            (Shape::Empty | Shape::True, _) | (_, Shape::False) => return Ok(()),
            (a, b) if reader.is_bytes && writer.is_bytes && discriminant(a) != discriminant(b) => {
                return Ok(());
            }
            (Shape::Combined(a, ours), Shape::Combined(b, theirs)) => {
                this.combined(*a, ours, *b, theirs)
            }
            (Shape::Combined(combinator, parts), _)
                if parts.len() == 1 || *combinator != Combinator::All =>
            {
                this.any_pair(parts, &[writer_id])
            }
            (_, Shape::Combined(combinator, parts))
                if parts.len() == 1 || *combinator == Combinator::All =>
            {
                this.any_pair(&[reader_id], parts)
            }
            (Shape::Object(ours), Shape::Object(theirs)) => {
                this.properties(ours, theirs).and_then(|()| this.object_keywords(ours, theirs))
            }
            (Shape::Array(ours), Shape::Array(theirs)) => this.arrays(ours, theirs),
            (ours @ (Shape::Not(_) | Shape::Conditional { .. }), theirs) => {
                this.conditions(ours, theirs)
            }
            (ours, theirs) => this.scalars(ours, theirs),
        }?;
        this.other_properties(
            "unevaluatedProperties",
            reader.unevaluated_properties,
            writer.unevaluated_properties,
        )?;
        this.keyword("unevaluatedItems", reader.unevaluated_items, writer.unevaluated_items)
    }

    fn swap(&mut self) {
        std::mem::swap(&mut self.reader, &mut self.writer);
    }
}

impl<'a> Comparison<'_, Graphs<'a>> {
    fn shapes(&self, reader: NodeId, writer: NodeId) -> (&'a Shape, &'a Shape) {
        let Graphs { reader: ours, writer: theirs, .. } = self.rules;
        (&ours[target(ours, reader)].shape, &theirs[target(theirs, writer)].shape)
    }

    fn refuse_shapes(&mut self, reader: &str, writer: &str) {
        refuse!(self, "the reader's {reader} cannot read the writer's {writer}");
    }

    fn scalars(&mut self, reader: &Shape, writer: &Shape) -> Result<()> {
        match (reader, writer) {
            (Shape::Null, Shape::Null) | (Shape::Boolean, Shape::Boolean) => {}
            (
                Shape::Number { is_integer, bounds, multiple_of },
                Shape::Number { is_integer: was_integer, bounds: theirs, multiple_of: step },
            ) if *was_integer || !is_integer => {
                self.bounds(bounds, theirs);
                self.multiples(multiple_of.as_ref(), step.as_ref())?;
            }
            (
                Shape::String { bounds, pattern, .. },
                Shape::String { bounds: theirs, pattern: other, .. },
            ) => {
                self.bounds(bounds, theirs);
                self.budget.spend_on(pattern.as_deref().unwrap_or(""))?;
                if let Some(pattern) = pattern.as_ref().filter(|_| pattern != other) {
                    refuse!(self, "only the reader has the pattern {pattern}");
                }
            }
            (Shape::Enum(ours), Shape::Enum(theirs)) => {
                for value in theirs {
                    self.budget.spend_on(value)?;
                    if !ours.contains(value) {
                        refuse!(self, "the reader's enum lacks {value}");
                    }
                }
            }
            (Shape::Const(ours), Shape::Const(theirs)) => {
                self.budget.spend_on(ours)?;
                if ours != theirs {
                    refuse!(self, "the reader's const is {ours}, and the writer's {theirs}");
                }
            }
            _ => self.refuse_shapes(reader.word(), writer.word()),
        }
        Ok(())
    }

    fn multiples(&mut self, reader: Option<&Decimal>, writer: Option<&Decimal>) -> Result<()> {
        let Some(ours) = reader else { return Ok(()) };
        self.budget.spend(writer.map_or(0, |theirs| 20 + theirs.digits.len()))?;
        // Confluent's registry refuses a change to a divisor below one.
        let divides = |theirs: &Decimal| ours.whole_digits() > 0 && theirs.is_multiple_of(ours);
        if !writer.is_some_and(|theirs| ours.compare(theirs).is_eq() || divides(theirs)) {
            refuse!(self, "only the reader has multipleOf {}", readable(ours));
        }
        Ok(())
    }

    fn bounds(&mut self, reader: &[Bound], writer: &[Bound]) {
        for ours @ Bound { keyword, limit, is_exclusive } in reader {
            let Some(theirs) = writer.iter().find(|theirs| theirs.keyword == *keyword) else {
                refuse!(self, "only the reader has {keyword} {}", readable(limit));
                continue;
            };
            if ours
                .side_of(&theirs.limit)
                .then_with(|| theirs.is_exclusive.cmp(is_exclusive))
                .is_lt()
            {
                let [ours, theirs] = [limit, &theirs.limit].map(readable);
                refuse!(
                    self,
                    "the reader's {keyword} {ours} is narrower than the writer's {theirs}"
                );
            }
        }
    }

    fn conditions(&mut self, reader: &Shape, writer: &Shape) -> Result<()> {
        match (reader, writer) {
            (Shape::Not(ours), Shape::Not(theirs)) => {
                if !self.reads_in_reverse(*ours, *theirs)? {
                    refuse!(self, "the reader's \"not\" excludes more than the writer's");
                }
            }
            (
                &Shape::Conditional { condition: ours, then, otherwise },
                &Shape::Conditional { condition: theirs, then: their_then, otherwise: their_else },
            ) => {
                // A value that changes sides would meet a schema that the writer did not apply.
                if (then.is_some() && !self.reads_in_reverse(ours, theirs)?)
                    || (otherwise.is_some() && !self.reads(ours, theirs)?)
                {
                    refuse!(self, "the reader's \"if\" selects other values than the writer's");
                }
                self.keyword("then", then, their_then)?;
                self.keyword("else", otherwise, their_else)?;
            }
            _ => self.refuse_shapes(reader.word(), writer.word()),
        }
        Ok(())
    }

    /// One of `readers` must read one of `writers`.
    fn any_pair(&mut self, readers: &[NodeId], writers: &[NodeId]) -> Result<()> {
        for reader in readers {
            for writer in writers {
                if self.reads(*reader, *writer)? {
                    return Ok(());
                }
            }
        }
        self.explain(readers, writers)
    }

    /// Refuses, with the reasons of the pair that was most likely meant to fit.
    fn explain(&mut self, readers: &[NodeId], writers: &[NodeId]) -> Result<()> {
        self.budget.spend(readers.len() + writers.len())?;
        let mut alike = Vec::new();
        let mut word = "values";
        for reader in readers {
            for writer in writers {
                let (ours, theirs) = self.shapes(*reader, *writer);
                if writers.len() == 1 {
                    word = theirs.word();
                }
                if ours.word() == theirs.word() || readers.len() == writers.len() {
                    alike.push((*reader, *writer));
                }
            }
        }
        match alike[..] {
            [(reader, writer)] if !self.reads(reader, writer)? => {
                self.require("", reader, writer)?
            }
            _ => refuse!(self, "the reader has no subschema that matches the writer's {word}"),
        }
        Ok(())
    }

    fn combined(
        &mut self,
        ours: Combinator,
        readers: &[NodeId],
        theirs: Combinator,
        writers: &[NodeId],
    ) -> Result<()> {
        use Combinator::{All, Any};
        self.budget.spend(readers.len() + writers.len())?;
        let readers = &distinct(self.rules.reader, readers);
        let writers = &distinct(self.rules.writer, writers);
        // With a single subschema, all combinators mean the same.
        let is_comparable = ours == theirs
            || ours == Any
            || (writers.len() == 1 && (readers.len() == 1 || ours != All))
            || (readers.len() == 1 && theirs == All);
        if !is_comparable {
            self.refuse_shapes(ours.word(), theirs.word());
        } else if ours == All && readers.len() > writers.len() {
            refuse!(self, "the reader has more conditions than the writer");
        } else if theirs == All && writers.len() > readers.len() {
            let fits = &mut |r: usize, w: usize| self.reads(readers[r], writers[w]);
            if let Some(at) = first_unmatched(readers.len(), writers.len(), fits)? {
                self.explain(&readers[at..=at], writers)?;
            }
        } else {
            let fits = &mut |w: usize, r: usize| self.reads(readers[r], writers[w]);
            if let Some(at) = first_unmatched(writers.len(), readers.len(), fits)? {
                self.explain(readers, &writers[at..=at])?;
            }
        }
        Ok(())
    }

    /// A keyword with a schema, which allows everything if it is missing.
    fn keyword(
        &mut self,
        keyword: &str,
        reader: Option<NodeId>,
        writer: Option<NodeId>,
    ) -> Result<()> {
        match (Slot::of(self.rules.reader, reader), Slot::of(self.rules.writer, writer)) {
            (Slot::Open, _) | (_, Slot::Closed) => {}
            (Slot::Schema(ours), Slot::Schema(theirs)) => self.require(keyword, ours, theirs)?,
            (Slot::Closed, _) => refuse!(self, "only the reader forbids {keyword}"),
            (_, Slot::Open) => refuse!(self, "only the reader has a schema for {keyword}"),
        }
        Ok(())
    }

    /// Whether the policy overlooks what the two say about a property.
    fn overlooks(&self, reader: Slot, writer: Slot) -> bool {
        self.rules.policy == Policy::Lenient
            && !matches!((reader, writer), (Slot::Schema(_), Slot::Schema(_)))
    }

    /// A keyword for the properties that are not listed.
    fn other_properties(
        &mut self,
        keyword: &str,
        reader: Option<NodeId>,
        writer: Option<NodeId>,
    ) -> Result<()> {
        match self
            .overlooks(Slot::of(self.rules.reader, reader), Slot::of(self.rules.writer, writer))
        {
            true => Ok(()),
            false => self.keyword(keyword, reader, writer),
        }
    }

    /// A property or an item that at least one side lists. `rest` is the keyword for unlisted ones.
    fn member(&mut self, name: &str, rest: &str, reader: Slot, writer: Slot) -> Result<()> {
        self.budget.spend_on(name)?;
        match (reader, writer) {
            (Slot::Open, _) | (_, Slot::Closed) => {}
            (Slot::Schema(ours), Slot::Schema(theirs)) => self.require(name, ours, theirs)?,
            (Slot::Closed, Slot::Schema(id)) if matches!(self.shapes(ROOT, id).1, Shape::False) => {
            }
            (Slot::Schema(id), Slot::Open)
                if matches!(self.shapes(id, ROOT).0, Shape::Empty | Shape::True) => {}
            (Slot::Closed, _) => {
                refuse!(self, "the reader lacks \"{name}\" and does not allow it as {rest}")
            }
            (_, Slot::Open) => {
                refuse!(self, "the reader restricts \"{name}\", but the writer allows any {rest}");
            }
        }
        Ok(())
    }

    fn arrays(&mut self, reader: &ArrayShape, writer: &ArrayShape) -> Result<()> {
        for index in 0..reader.tuple.len().max(writer.tuple.len()) {
            let slot = |nodes, array: &ArrayShape| match array.tuple.get(index) {
                Some(id) => Slot::Schema(*id),
                None => Slot::of(nodes, array.rest),
            };
            let ours = slot(self.rules.reader, reader);
            self.member(
                &index.to_string(),
                "further items",
                ours,
                slot(self.rules.writer, writer),
            )?;
        }
        self.keyword(
            if reader.tuple.is_empty() { "items" } else { "further items" },
            reader.rest,
            writer.rest,
        )?;
        self.keyword("additionalItems", reader.unused_rest, writer.unused_rest)?;
        self.bounds(&reader.bounds, &writer.bounds);
        if reader.is_unique && !writer.is_unique {
            refuse!(self, "only the reader has uniqueItems");
        }
        match (reader.contains, writer.contains) {
            (None, _) => {}
            (Some(_), None) => refuse!(self, "only the reader has \"contains\""),
            (Some(ours), Some(theirs)) => {
                self.require("contains", ours, theirs)?;
                self.bounds(&reader.contains_bounds, &writer.contains_bounds);
                let has_maximum = reader.contains_bounds.len() > 1;
                if has_maximum && !self.reads_in_reverse(ours, theirs)? {
                    refuse!(self, "the reader's maxContains counts more items than the writer's");
                }
            }
        }
        Ok(())
    }

    fn property(&mut self, nodes: &[Node], object: &'a ObjectShape, name: &str) -> Result<Slot> {
        if let Some(id) = object.properties.get(name) {
            return Ok(Slot::Schema(*id));
        }
        for (pattern, id) in &object.patterns {
            if self.rules.patterns.is_match(pattern, name, self.budget)? {
                return Ok(Slot::Schema(*id));
            }
        }
        Ok(match Slot::of(nodes, object.rest) {
            // Patterns count as the list of all further names.
            Slot::Open if !object.patterns.is_empty() => Slot::Closed,
            slot => slot,
        })
    }

    fn properties(&mut self, reader: &'a ObjectShape, writer: &'a ObjectShape) -> Result<()> {
        let added = reader.properties.keys().filter(|name| !writer.properties.contains_key(*name));
        for name in writer.properties.keys().chain(added) {
            let ours = self.property(self.rules.reader, reader, name)?;
            let theirs = self.property(self.rules.writer, writer, name)?;
            self.budget.spend_on(name)?;
            if !self.overlooks(ours, theirs) {
                self.member(name, "additionalProperties", ours, theirs)?;
            }
        }
        Ok(())
    }

    fn object_keywords(&mut self, reader: &ObjectShape, writer: &ObjectShape) -> Result<()> {
        for name in &reader.required {
            self.budget.spend_on(name)?;
            let listed = reader.properties.get(name).map(|id| &self.rules.reader[*id]);
            if listed.is_some_and(|it| !it.has_default) && !writer.required.contains(name) {
                refuse!(self, "only the reader requires \"{name}\", which has no default");
            }
        }
        for (name, others) in &reader.dependent_names {
            self.budget.spend_on(name)?;
            let theirs = writer.dependent_names.get(name);
            for other in others {
                self.budget.spend_on(other)?;
                if !theirs.is_some_and(|theirs| theirs.contains(other)) {
                    refuse!(self, "only the reader requires \"{other}\" together with \"{name}\"");
                }
            }
        }
        for (name, id) in &reader.dependent_schemas {
            self.budget.spend_on(name)?;
            let theirs = writer.dependent_schemas.get(name).copied();
            self.keyword(&format!("objects with \"{name}\""), Some(*id), theirs)?;
        }
        self.bounds(&reader.bounds, &writer.bounds);
        self.other_properties("additionalProperties", reader.rest, writer.rest)?;
        self.keyword("propertyNames", reader.names, writer.names)
    }
}
