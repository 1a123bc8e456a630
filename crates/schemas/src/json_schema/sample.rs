//! A document with each property of a schema. `[P]`

use super::check::first_fit;
use super::{Bound, Combinator, Node, NodeId, ROOT, Schema, Shape, readable};
use crate::json::{self, Decimal, Object, Value};
use crate::limits::{MAX_DEPTH, SAMPLE_VALUES};
use crate::{Budget, Result, sample_text};

/// Longer names and constants are left out: a reference can repeat them many times.
const MAX_TEXT_BYTES: usize = 1000;

const TEXT: &str = "text";

impl Schema {
    pub fn sample(&self) -> Result<String> {
        let mut sampler = Sampler {
            nodes: self.nodes()?,
            path: Vec::new(),
            values: 0,
            budget: Budget::default(),
        };
        Ok(sampler.value(ROOT).unwrap_or(Value::Null).to_string())
    }
}

struct Sampler<'a> {
    nodes: &'a [Node],
    /// The nodes around the current value.
    path: Vec<NodeId>,
    values: usize,
    budget: Budget,
}

impl Sampler<'_> {
    /// `None` for what is left out.
    fn value(&mut self, id: NodeId) -> Option<Value> {
        self.values += 1;
        if self.values > SAMPLE_VALUES || self.path.len() >= MAX_DEPTH || self.path.contains(&id) {
            return None;
        }
        self.path.push(id);
        let value = self.shape(id);
        self.path.pop();
        value
    }

    /// The first that fits, or else the first. What does not fit is refused when it is written.
    fn best(&mut self, id: NodeId, values: Vec<Value>) -> Option<Value> {
        let at = first_fit(self.nodes, id, &values, &mut self.budget);
        values.into_iter().nth(at.unwrap_or(0))
    }

    fn shape(&mut self, id: NodeId) -> Option<Value> {
        Some(match &self.nodes[id].shape {
            Shape::False => return None,
            Shape::Boolean => Value::Bool(false),
            Shape::String { bounds, sample, .. } => {
                self.best(id, strings(bounds, sample.as_deref()))?
            }
            Shape::Number { bounds, multiple_of, .. } => {
                self.best(id, numbers(bounds, multiple_of.as_ref()))?
            }
            Shape::Enum(texts) => constant(texts.first()?)?,
            Shape::Const(text) => constant(text)?,
            Shape::Ref(target) => self.value(*target)?,
            Shape::Array(array) => {
                let more = least(&array.bounds).saturating_sub(array.tuple.len()).max(1);
                let items = array.tuple.iter().chain(array.rest.iter().cycle().take(more));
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
                for name in object.required.iter().take(SAMPLE_VALUES) {
                    if name.len() <= MAX_TEXT_BYTES
                        && !object.properties.contains_key(name)
                        && self.values < SAMPLE_VALUES
                    {
                        self.values += 1;
                        let value = object.rest.and_then(|id| self.value(id));
                        members.insert(name.clone(), value.unwrap_or(Value::Null));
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
                (Value::Object(all), Some(Value::Object(more))) => {
                    // A part that only requires a property has null for it.
                    for (name, value) in *more {
                        if value != Value::Null || !all.contains_key(&name) {
                            all.insert(name, value);
                        }
                    }
                }
                (Value::String(text), Some(Value::String(other))) if text == TEXT => *text = other,
                (Value::Null, Some(value)) => merged = value,
                _ => {}
            }
        }
        merged
    }
}

/// Some deserializers check the `format` of a string, in any draft.
pub fn text_for(schema: &Value) -> Option<String> {
    let example = || schema.get("examples")?.as_array()?.first();
    let own = || example().or_else(|| schema.get("default"))?.as_str();
    let text = schema.get("format").and_then(Value::as_str).and_then(sample_text::of);
    let text = text.or_else(|| own().filter(|_| schema.get("pattern").is_some()))?;
    (text.len() <= MAX_TEXT_BYTES).then(|| text.into())
}

/// The lowest length or count that is allowed.
fn least(bounds: &[Bound]) -> usize {
    let lower = bounds.iter().find(|bound| bound.keyword.starts_with("min"));
    lower.and_then(|bound| readable(&bound.limit).parse().ok()).unwrap_or(0).min(MAX_TEXT_BYTES)
}

fn strings(bounds: &[Bound], sample: Option<&str>) -> Vec<Value> {
    if let Some(text) = sample {
        return vec![Value::String(text.into())];
    }
    let mut texts = vec![Value::String(TEXT.into())];
    // These fit the usual patterns for codes, such as those of countries and currencies.
    for length in [least(bounds).max(1), 2, 3, 4, 5] {
        texts.extend(["a", "A", "1"].map(|letter| Value::String(letter.repeat(length))));
    }
    texts
}

fn numbers(bounds: &[Bound], multiple_of: Option<&Decimal>) -> Vec<Value> {
    let float = |number: &Decimal| number.to_string().parse::<f64>().unwrap_or_default();
    let step = multiple_of.map_or(1.0, float);
    let mut texts = vec![multiple_of.map_or_else(|| "1".into(), readable)];
    let mut middle = 0.0;
    for Bound { limit, .. } in bounds {
        let steps = float(limit) / step;
        texts.push(readable(limit));
        texts.extend([steps.floor() + 1.0, steps.ceil() - 1.0].map(|it| (it * step).to_string()));
        middle += float(limit) / 2.0;
    }
    texts.push(middle.to_string());
    texts.iter().filter_map(|text| constant(text)).collect()
}

fn constant(text: &str) -> Option<Value> {
    if text.len() > MAX_TEXT_BYTES { None } else { json::parse(text).ok() }
}
