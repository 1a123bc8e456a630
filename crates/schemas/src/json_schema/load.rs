//! From the keywords of a JSON Schema to its graph. `[P]`
//!
//! A subschema gets its id at once and is loaded later, so that cycles and long chains need no stack.

use indexmap::{IndexMap, IndexSet};

use super::documents::{Documents, Draft, Place};
use super::{ArrayShape, Bound, Combinator, Node, NodeId, ObjectShape, Shape, canonical};
use crate::json::{self, Decimal, Object, Value};
use crate::{Budget, Reference, Result, SchemaError, bail};

/// The keywords that imply a type's shape without `type`.
const KEYWORDS: [(&str, &[&str]); 4] = [
    (
        "array",
        &[
            "items",
            "prefixItems",
            "additionalItems",
            "minItems",
            "maxItems",
            "uniqueItems",
            "contains",
        ],
    ),
    (
        "object",
        &[
            "properties",
            "patternProperties",
            "additionalProperties",
            "propertyNames",
            "required",
            "minProperties",
            "maxProperties",
            "dependencies",
            "dependentRequired",
            "dependentSchemas",
        ],
    ),
    ("number", &["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"]),
    ("string", &["minLength", "maxLength", "pattern", "format"]),
];

pub(super) fn load(root: &Value, references: &[Reference<'_>]) -> Result<Vec<Node>> {
    let mut values = Vec::new();
    for Reference { name, text } in references {
        values.push((name, json::parse_first(text).map_err(|error| error.in_reference(name))?));
    }
    let mut loader = Loader::default();
    let root = loader.documents.add("", root, None, &mut loader.budget)?;
    for (name, value) in &values {
        loader.documents.add(name, value, Some(&root), &mut loader.budget)?;
    }
    loader.enqueue(root, "the schema")?;
    while let Some((id, place)) = loader.pending.pop() {
        let node = loader.node(&place)?;
        loader.nodes[id] = Node { is_repeated: loader.nodes[id].is_repeated, ..node };
    }
    loader.shorten_references();
    Ok(loader.nodes)
}

#[derive(Default)]
struct Loader<'a> {
    documents: Documents<'a>,
    nodes: Vec<Node>,
    ids: IndexMap<*const Value, NodeId>,
    pending: Vec<(NodeId, Place<'a>)>,
    budget: Budget,
}

impl From<Shape> for Node {
    fn from(shape: Shape) -> Self {
        Self { shape, ..Self::default() }
    }
}

impl<'a> Loader<'a> {
    fn add(&mut self, node: Node) -> Result<NodeId> {
        self.budget.spend(20)?;
        self.nodes.push(node);
        Ok(self.nodes.len() - 1)
    }

    fn enqueue(&mut self, place: Place<'a>, name: &str) -> Result<NodeId> {
        if !matches!(place.value, Value::Object(_) | Value::Bool(_)) {
            return Err(wrong(name, "an object or a boolean", place.value));
        }
        if let Some(id) = self.ids.get(&std::ptr::from_ref(place.value)) {
            return Ok(*id);
        }
        let id = self.add(Node::default())?;
        self.ids.insert(place.value, id);
        self.pending.push((id, place));
        Ok(id)
    }

    fn child(&mut self, place: &Place<'a>, name: &str, value: &'a Value) -> Result<NodeId> {
        let child = place.child(value, &mut self.budget)?;
        self.enqueue(child, name)
    }

    fn schema(&mut self, place: &Place<'a>, keyword: &str) -> Result<Option<NodeId>> {
        place.get(keyword).map(|value| self.child(place, keyword, value)).transpose()
    }

    fn list(&mut self, place: &Place<'a>, keyword: &str) -> Result<Option<Vec<NodeId>>> {
        let items = typed(place, keyword, "an array", Value::as_array)?;
        items
            .map(|items| items.iter().map(|item| self.child(place, keyword, item)).collect())
            .transpose()
    }

    fn map(&mut self, place: &Place<'a>, keyword: &str) -> Result<IndexMap<String, NodeId>> {
        let mut map = IndexMap::new();
        for (name, value) in object(place, keyword)?.into_iter().flatten() {
            map.insert(name.clone(), self.child(place, name, value)?);
        }
        Ok(map)
    }

    fn combine(&mut self, combinator: Combinator, parts: Vec<Node>) -> Result<Node> {
        let ids = parts.into_iter().map(|part| self.add(part)).collect::<Result<_>>()?;
        Ok(Shape::Combined(combinator, ids).into())
    }

    fn node(&mut self, place: &Place<'a>) -> Result<Node> {
        if let Value::Bool(allows) = place.value {
            return Ok(if *allows { Shape::True } else { Shape::False }.into());
        }
        for keyword in ["title", "description", "$id", "id"] {
            text(place, keyword)?;
        }
        flag(place, "readOnly")?;
        flag(place, "writeOnly")?;
        self.map(place, "$defs")?;
        let mut parts = Vec::new();
        // Dynamic references go to their first target.
        for keyword in ["$ref", "$recursiveRef", "$dynamicRef"] {
            if let Some(reference) = text(place, keyword)? {
                let target = self.documents.resolve(place, reference, &mut self.budget)?;
                parts.push(Shape::Ref(self.enqueue(target, reference)?).into());
            }
        }
        // The older drafts ignore what stands beside a reference.
        if parts.is_empty() || place.draft >= Draft::V2019 {
            self.typed_parts(place, &mut parts)?;
            self.general_parts(place, &mut parts)?;
        }
        let mut unevaluated_properties = self.schema(place, "unevaluatedProperties")?;
        let mut unevaluated_items = self.schema(place, "unevaluatedItems")?;
        // Without other parts, "unevaluated" means "additional".
        match &mut parts[..] {
            [Node { shape: Shape::Object(object), .. }] if object.dependent_schemas.is_empty() => {
                object.rest = object.rest.or_else(|| unevaluated_properties.take());
            }
            [Node { shape: Shape::Array(array), .. }] if array.contains.is_none() => {
                array.rest = array.rest.or_else(|| unevaluated_items.take());
            }
            _ => {}
        }
        let node = match (parts.len(), unevaluated_properties.or(unevaluated_items)) {
            (0 | 1, None) => parts.pop().unwrap_or_default(),
            _ => self.combine(Combinator::All, parts)?,
        };
        let has_default = place.get("default").is_some();
        let is_bytes = place.get("connect.type").and_then(Value::as_str) == Some("bytes");
        Ok(Node { has_default, is_bytes, unevaluated_properties, unevaluated_items, ..node })
    }

    fn canonical(&mut self, value: &Value) -> Result<String> {
        let text = canonical(value);
        self.budget.spend(1 + text.len() / 4).map(|()| text)
    }

    fn general_parts(&mut self, place: &Place<'a>, parts: &mut Vec<Node>) -> Result<()> {
        if let Some(values) = typed(place, "enum", "an array", Value::as_array)? {
            parts.push(
                Shape::Enum(
                    values.iter().map(|value| self.canonical(value)).collect::<Result<_>>()?,
                )
                .into(),
            );
        }
        if let Some(value) = place.get("const") {
            parts.push(Shape::Const(self.canonical(value)?).into());
        }
        for combinator in [Combinator::All, Combinator::Any, Combinator::One] {
            if let Some(ids) = self.list(place, combinator.word())? {
                let values = place.get(combinator.word()).and_then(Value::as_array);
                let mut seen = IndexSet::new();
                for (id, value) in ids.iter().zip(values.unwrap_or_default()) {
                    self.nodes[*id].is_repeated = !seen.insert(self.canonical(value)?);
                }
                parts.push(Shape::Combined(combinator, ids).into());
            }
        }
        if let Some(id) = self.schema(place, "not")? {
            parts.push(Shape::Not(id).into());
        }
        let then = self.schema(place, "then")?;
        let otherwise = self.schema(place, "else")?;
        if let Some(condition) = self.schema(place, "if")? {
            parts.push(Shape::Conditional { condition, then, otherwise }.into());
        }
        Ok(())
    }

    fn typed_parts(&mut self, place: &Place<'a>, parts: &mut Vec<Node>) -> Result<()> {
        let types = match place.get("type") {
            None => [].into(),
            Some(Value::String(name)) => [name.clone()].into(),
            Some(list @ Value::Array(_)) => list.to_names("type")?,
            Some(other) => return Err(wrong("type", "a string or an array", other)),
        };
        let mut alternatives = Vec::new();
        for name in &types {
            alternatives.push(Node { is_typed: true, ..self.shape(place, name)?.into() });
        }
        match place.get("type") {
            Some(Value::Array(_)) => parts.push(self.combine(Combinator::Any, alternatives)?),
            _ => parts.append(&mut alternatives),
        }
        for (name, keywords) in KEYWORDS {
            let is_named = types.contains(name) || (name == "number" && types.contains("integer"));
            if !is_named && keywords.iter().any(|keyword| place.get(keyword).is_some()) {
                parts.push(self.shape(place, name)?.into());
            }
        }
        Ok(())
    }

    fn shape(&mut self, place: &Place<'a>, type_name: &str) -> Result<Shape> {
        Ok(match type_name {
            "null" => Shape::Null,
            "boolean" => Shape::Boolean,
            "integer" | "number" => number_shape(place, type_name == "integer")?,
            "string" => {
                text(place, "format")?;
                let pattern = text(place, "pattern")?.map(str::to_owned);
                let bounds = counts(place, ["minLength", "maxLength"])?;
                Shape::String { bounds, pattern, sample: super::sample::text_for(place.value) }
            }
            "array" => Shape::Array(self.array(place)?.into()),
            "object" => Shape::Object(self.object(place)?.into()),
            _ => bail!("JSON Schema has no type \"{type_name:.100}\""),
        })
    }

    fn array(&mut self, place: &Place<'a>) -> Result<ArrayShape> {
        let additional = self.schema(place, "additionalItems")?;
        let (tuple, rest) = match place.get("items") {
            Some(Value::Array(_)) if place.draft < Draft::V2020 => {
                (self.list(place, "items")?, additional)
            }
            _ => (self.list(place, "prefixItems")?, self.schema(place, "items")?),
        };
        let mut contains_bounds = counts(place, ["minContains", "maxContains"])?;
        if place.get("minContains").is_none() {
            let limit = Decimal::reduced("1");
            contains_bounds.push(Bound { keyword: "minContains", limit, is_exclusive: false });
        }
        Ok(ArrayShape {
            unused_rest: additional.filter(|_| tuple.is_none() && place.draft <= Draft::V7),
            tuple: tuple.unwrap_or_default(),
            rest,
            bounds: counts(place, ["minItems", "maxItems"])?,
            is_unique: flag(place, "uniqueItems")?,
            contains: self.schema(place, "contains")?,
            contains_bounds,
        })
    }

    fn object(&mut self, place: &Place<'a>) -> Result<ObjectShape> {
        let required = place.get("required").map(|names| names.to_names("required"));
        let mut shape = ObjectShape {
            properties: self.map(place, "properties")?,
            patterns: self.map(place, "patternProperties")?,
            rest: self.schema(place, "additionalProperties")?,
            names: self.schema(place, "propertyNames")?,
            required: required.transpose()?.unwrap_or_default(),
            dependent_names: IndexMap::new(),
            dependent_schemas: self.map(place, "dependentSchemas")?,
            bounds: counts(place, ["minProperties", "maxProperties"])?,
        };
        for keyword in ["dependencies", "dependentRequired"] {
            for (name, value) in object(place, keyword)?.into_iter().flatten() {
                if keyword == "dependencies" && value.as_array().is_none() {
                    shape.dependent_schemas.insert(name.clone(), self.child(place, name, value)?);
                } else {
                    shape.dependent_names.insert(name.clone(), value.to_names(keyword)?);
                }
            }
        }
        Ok(shape)
    }

    /// Afterwards no reference leads to another. A cycle of nothing but references allows all values.
    fn shorten_references(&mut self) {
        for mut end in 0..self.nodes.len() {
            let mut chain = Vec::new();
            while let Shape::Ref(next) = self.nodes[end].shape {
                self.nodes[end].shape = Shape::Empty;
                chain.push(std::mem::replace(&mut end, next));
            }
            for id in chain.into_iter().filter(|id| *id != end) {
                self.nodes[id].shape = Shape::Ref(end);
            }
        }
    }
}

fn number_shape(place: &Place<'_>, is_integer: bool) -> Result<Shape> {
    let mut bounds = Vec::new();
    for (keyword, exclusive) in [("minimum", "exclusiveMinimum"), ("maximum", "exclusiveMaximum")] {
        let is_exclusive = place.draft == Draft::V4 && flag(place, exclusive)?;
        if let Some(limit) = number(place, keyword)? {
            bounds.push(Bound { keyword, limit, is_exclusive });
        }
        if place.draft > Draft::V4
            && let Some(limit) = number(place, exclusive)?
        {
            bounds.push(Bound { keyword: exclusive, limit, is_exclusive: true });
        }
    }
    let multiple_of = number(place, "multipleOf")?;
    if multiple_of.as_ref().is_some_and(|divisor| divisor.digits.is_empty()) {
        bail!("multipleOf must not be 0");
    }
    Ok(Shape::Number { is_integer, bounds, multiple_of })
}

fn counts(place: &Place<'_>, keywords: [&'static str; 2]) -> Result<Vec<Bound>> {
    let mut bounds = Vec::new();
    for keyword in keywords {
        match number(place, keyword)? {
            Some(limit) if limit.is_integer() => {
                bounds.push(Bound { keyword, limit, is_exclusive: false })
            }
            Some(limit) => bail!("{keyword} must be an integer, not {limit}"),
            None => {}
        }
    }
    Ok(bounds)
}

fn wrong(name: &str, expected: &str, found: &Value) -> SchemaError {
    SchemaError::invalid(format!("{name:.200} must be {expected}, not {}", found.describe()))
}

fn typed<'a, T>(
    place: &Place<'a>,
    keyword: &str,
    expected: &str,
    read: fn(&'a Value) -> Option<T>,
) -> Result<Option<T>> {
    place
        .get(keyword)
        .map(|value| read(value).ok_or_else(|| wrong(keyword, expected, value)))
        .transpose()
}

fn text<'a>(place: &Place<'a>, keyword: &str) -> Result<Option<&'a str>> {
    typed(place, keyword, "a string", Value::as_str)
}

fn object<'a>(place: &Place<'a>, keyword: &str) -> Result<Option<&'a Object>> {
    typed(place, keyword, "an object", Value::as_object)
}

fn number(place: &Place<'_>, keyword: &str) -> Result<Option<Decimal>> {
    Ok(typed(place, keyword, "a number", Value::as_number)?.map(Decimal::reduced))
}

fn flag(place: &Place<'_>, keyword: &str) -> Result<bool> {
    match place.get(keyword) {
        None => Ok(false),
        Some(Value::Bool(flag)) => Ok(*flag),
        Some(other) => Err(wrong(keyword, "true or false", other)),
    }
}
