//! A document with each property of a schema. `[P]`

use super::{Combinator, Node, NodeId, ROOT, Schema, Shape, readable};
use crate::Result;
use crate::json::{self, Decimal, Object, Value};
use crate::limits::{MAX_DEPTH, SAMPLE_VALUES};

/// Longer names and constants are left out: a reference can repeat them many times.
const MAX_TEXT_BYTES: usize = 1000;

impl Schema {
    pub fn sample(&self) -> Result<String> {
        let mut sampler = Sampler { nodes: self.nodes()?, path: Vec::new(), values: 0 };
        Ok(sampler.value(ROOT).unwrap_or(Value::Null).to_string())
    }
}

struct Sampler<'a> {
    nodes: &'a [Node],
    /// The nodes around the current value.
    path: Vec<NodeId>,
    values: usize,
}

impl Sampler<'_> {
    /// `None` for what is left out.
    fn value(&mut self, id: NodeId) -> Option<Value> {
        self.values += 1;
        if self.values > SAMPLE_VALUES || self.path.len() >= MAX_DEPTH || self.path.contains(&id) {
            return None;
        }
        self.path.push(id);
        let value = self.shape(&self.nodes[id].shape);
        self.path.pop();
        value
    }

    fn shape(&mut self, shape: &Shape) -> Option<Value> {
        Some(match shape {
            Shape::False => return None,
            Shape::Boolean => Value::Bool(false),
            Shape::String { .. } => Value::String("text".into()),
            Shape::Number { bounds, .. } => {
                let one = Decimal::new("1");
                let broken = bounds.iter().find(|bound| bound.side_of(&one).is_lt());
                constant(&readable(broken.map_or(&one, |bound| &bound.limit)))?
            }
            Shape::Enum(texts) => constant(texts.first()?)?,
            Shape::Const(text) => constant(text)?,
            Shape::Ref(target) => self.value(*target)?,
            Shape::Array(array) => {
                let items = array.tuple.iter().chain(&array.rest);
                Value::Array(items.map_while(|id| self.value(*id)).collect())
            }
            Shape::Object(object) => {
                let mut members = Object::new();
                for (name, id) in object.properties.iter().take(SAMPLE_VALUES) {
                    if name.len() <= MAX_TEXT_BYTES
                        && let Some(value) = self.value(*id)
                    {
                        members.insert(name.clone(), value);
                    }
                }
                Value::Object(members.into())
            }
            Shape::Combined(Combinator::All, parts) => self.all_of(parts),
            Shape::Combined(_, parts) => {
                let mut values = parts.iter().filter_map(|id| self.value(*id));
                values.find(|value| *value != Value::Null).unwrap_or(Value::Null)
            }
            _ => Value::Null,
        })
    }

    fn all_of(&mut self, parts: &[NodeId]) -> Value {
        let mut merged = Value::Null;
        for id in parts {
            let is_listed = matches!(self.nodes[*id].shape, Shape::Enum(_) | Shape::Const(_));
            match (&mut merged, self.value(*id)) {
                (_, Some(value)) if is_listed => return value,
                (Value::Object(all), Some(Value::Object(more))) => all.extend(*more),
                (Value::Null, Some(value)) => merged = value,
                _ => {}
            }
        }
        merged
    }
}

fn constant(text: &str) -> Option<Value> {
    if text.len() > MAX_TEXT_BYTES { None } else { json::parse(text).ok() }
}
