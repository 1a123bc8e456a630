//! Whether a record fits its JSON Schema. `format` is only an annotation. `[P]`

use std::fmt::Display;

use indexmap::IndexSet;

use super::patterns::Patterns;
use super::{ArrayShape, Bound, Combinator, Node, NodeId, ObjectShape, ROOT, Shape};
use super::{canonical, readable};
use crate::json::{Decimal, Object, Value};
use crate::limits::deeper;
use crate::path::{mismatch, within};
use crate::{Budget, Result, SchemaError, bail};

/// Returns the first property that is allowed only because its object's schema says nothing of others.
pub(super) fn check(
    nodes: &[Node],
    value: &Value,
    patterns: &mut Patterns,
) -> Result<Option<String>> {
    let mut checker = Checker { nodes, patterns: std::mem::take(patterns), ..Checker::default() };
    let result = checker.value(ROOT, value);
    *patterns = checker.patterns;
    result.map(|()| checker.unlisted)
}

/// The position of the first value that fits a node.
pub(super) fn first_fit(
    nodes: &[Node],
    id: NodeId,
    values: &[Value],
    budget: &mut Budget,
) -> Option<usize> {
    let mut checker = Checker { nodes, budget: budget.clone(), ..Checker::default() };
    let found = values.iter().position(|value| checker.value(id, value).is_ok());
    *budget = checker.budget;
    found
}

#[derive(Default)]
struct Checker<'a> {
    nodes: &'a [Node],
    /// Positions of the current value's properties or items that a schema has accepted.
    evaluated: Vec<usize>,
    unlisted: Option<String>,
    patterns: Patterns,
    depth: usize,
    budget: Budget,
}

impl Checker<'_> {
    fn value(&mut self, id: NodeId, value: &Value) -> Result<()> {
        self.budget.spend(1)?;
        self.depth = deeper(self.depth)?;
        let node = &self.nodes[id];
        let start = self.evaluated.len();
        let had_unlisted = self.unlisted.is_some();
        let result = self.shape(node, value).and_then(|()| self.unevaluated(node, value, start));
        if result.is_err() {
            self.evaluated.truncate(start);
            self.unlisted.take_if(|_| !had_unlisted);
        }
        self.depth -= 1;
        result
    }

    fn problem(&mut self, id: NodeId, value: &Value) -> Result<Option<String>> {
        mismatch(self.value(id, value), &mut self.budget)
    }

    /// Checks a property or an item, and notes it as evaluated.
    fn member(
        &mut self,
        id: NodeId,
        position: usize,
        name: &dyn Display,
        value: &Value,
    ) -> Result<()> {
        let start = self.evaluated.len();
        self.value(id, value).map_err(|error| within(error, name))?;
        self.evaluated.truncate(start);
        self.evaluated.push(position);
        Ok(())
    }

    fn shape(&mut self, node: &Node, value: &Value) -> Result<()> {
        match (&node.shape, value) {
            (Shape::Ref(id), _) => self.value(*id, value),
            (Shape::Combined(Combinator::All, ids), _) => {
                ids.iter().try_for_each(|id| self.value(*id, value))
            }
            (Shape::Combined(combinator, ids), _) => self.alternatives(*combinator, ids, value),
            (Shape::Not(id), _) => match self.problem(*id, value)? {
                Some(_) => Ok(()),
                None => bail!("{} is excluded by \"not\"", value.describe()),
            },
            (Shape::Conditional { condition, then, otherwise }, _) => {
                let branch =
                    if self.problem(*condition, value)?.is_none() { then } else { otherwise };
                branch.map_or(Ok(()), |id| self.value(id, value))
            }
            (Shape::Array(shape), Value::Array(items)) => self.array(shape, items),
            (Shape::Object(shape), Value::Object(object)) => {
                self.required(shape, object)?;
                self.properties(shape, object, value)
            }
            _ => self.scalar(node, value),
        }
    }

    fn scalar(&mut self, node: &Node, value: &Value) -> Result<()> {
        match (&node.shape, value) {
            (Shape::Null, Value::Null) | (Shape::Boolean, Value::Bool(_)) => {}
            (Shape::False, _) => bail!("the schema allows no value here"),
            (Shape::Enum(values), _) if !values.contains(&self.canonical(value)?) => {
                bail!("{} is not in the enum", value.describe());
            }
            (Shape::Const(expected), _) if *expected != self.canonical(value)? => {
                bail!("expected {expected:.100}, found {}", value.describe());
            }
            (Shape::Number { is_integer, bounds, multiple_of }, Value::Number(text)) => {
                self.budget.spend(text.len() / 4 + if multiple_of.is_some() { 20 } else { 0 })?;
                let number = Decimal::reduced(text);
                if *is_integer && !number.is_integer() {
                    bail!("expected integer, found {text}");
                }
                if let Some(divisor) = multiple_of.as_ref().filter(|by| !number.is_multiple_of(by))
                {
                    bail!("{text} is not a multiple of {}", readable(divisor));
                }
                check_bounds(bounds, text)?;
            }
            (Shape::String { bounds, pattern, .. }, Value::String(text)) => {
                self.budget.spend_on(text)?;
                check_bounds(bounds, &text.chars().count())?;
                if let Some(pattern) = pattern
                    && !self.patterns.is_match(pattern, text, &mut self.budget)?
                {
                    bail!("{} does not match {pattern:.200}", value.describe());
                }
            }
            (shape, _) if node.is_typed => {
                bail!("expected {}, found {}", shape.word(), value.describe())
            }
            _ => {}
        }
        Ok(())
    }

    fn canonical(&mut self, value: &Value) -> Result<String> {
        let text = canonical(value);
        self.budget.spend(text.len()).map(|()| text)
    }

    /// Tries all, since each that fits evaluates properties.
    fn alternatives(
        &mut self,
        combinator: Combinator,
        ids: &[NodeId],
        value: &Value,
    ) -> Result<()> {
        let mut problems = Vec::new();
        for id in ids {
            problems.extend(self.problem(*id, value)?);
        }
        match ids.len() - problems.len() {
            0 => bail!("no alternative fits: {:.500}", problems.join("; ")),
            count @ 2.. if combinator == Combinator::One => {
                bail!("{count} alternatives of oneOf fit")
            }
            _ => Ok(()),
        }
    }

    fn array(&mut self, shape: &ArrayShape, items: &[Value]) -> Result<()> {
        self.budget.spend(items.len() / 8)?;
        check_bounds(&shape.bounds, &items.len())?;
        let mut seen = IndexSet::new();
        let mut contained = 0;
        for (index, item) in items.iter().enumerate() {
            if let Some(id) = shape.tuple.get(index).copied().or(shape.rest) {
                self.member(id, index, &index, item)?;
            }
            if shape.is_unique && !seen.insert(self.canonical(item)?) {
                bail!("item {index} is not unique");
            }
            if let Some(id) = shape.contains {
                let problem = mismatch(self.member(id, index, &index, item), &mut self.budget)?;
                contained += usize::from(problem.is_none());
            }
        }
        shape.contains.map_or(Ok(()), |_| check_bounds(&shape.contains_bounds, &contained))
    }

    fn required(&mut self, shape: &ObjectShape, object: &Object) -> Result<()> {
        check_bounds(&shape.bounds, &object.len())?;
        object.keys().try_for_each(|name| self.budget.spend_on(name))?;
        let dependent = object.keys().filter_map(|name| shape.dependent_names.get(name));
        for name in shape.required.iter().chain(dependent.flatten()) {
            self.budget.spend_on(name)?;
            if !object.contains_key(name) {
                return Err(within(SchemaError::invalid("the property is required"), name));
            }
        }
        Ok(())
    }

    fn properties(&mut self, shape: &ObjectShape, object: &Object, whole: &Value) -> Result<()> {
        for (position, (name, value)) in object.iter().enumerate() {
            let mut ids = Vec::from_iter(shape.properties.get(name));
            for (pattern, id) in &shape.patterns {
                if self.patterns.is_match(pattern, name, &mut self.budget)? {
                    ids.push(id);
                }
            }
            if ids.is_empty() {
                ids.extend(&shape.rest);
            }
            // An object that lists no property is a map.
            if ids.is_empty() && !shape.properties.is_empty() {
                self.unlisted.get_or_insert_with(|| name.clone());
            }
            for id in ids {
                self.member(*id, position, name, value)?;
            }
            if let Some(id) = shape.names {
                self.value(id, &Value::String(name.clone()))
                    .map_err(|error| within(error, name))?;
            }
            if let Some(id) = shape.dependent_schemas.get(name) {
                self.value(*id, whole)?;
            }
        }
        Ok(())
    }

    /// `start` is where this node's entries in `evaluated` begin.
    fn unevaluated(&mut self, node: &Node, value: &Value, start: usize) -> Result<()> {
        let (id, count) = match (value, node.unevaluated_properties, node.unevaluated_items) {
            (Value::Object(object), Some(id), _) => (id, object.len()),
            (Value::Array(items), _, Some(id)) => (id, items.len()),
            _ => return Ok(()),
        };
        self.budget.spend((count + self.evaluated.len() - start) / 8)?;
        let mut is_left = vec![true; count];
        self.evaluated[start..].iter().for_each(|position| is_left[*position] = false);
        for position in (0..count).filter(|position| is_left[*position]) {
            if let Value::Array(items) = value {
                self.member(id, position, &position, &items[position])?;
            } else if let Some((name, item)) =
                value.as_object().and_then(|all| all.get_index(position))
            {
                self.member(id, position, name, item)?;
            }
        }
        Ok(())
    }
}

fn check_bounds(bounds: &[Bound], number: &dyn Display) -> Result<()> {
    for bound in bounds {
        let side = bound.side_of(&Decimal::reduced(&number.to_string()));
        if side.is_lt() || (side.is_eq() && bound.is_exclusive) {
            bail!("{} is {}, found {number}", bound.keyword, readable(&bound.limit));
        }
    }
    Ok(())
}
