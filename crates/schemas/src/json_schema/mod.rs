//! JSON Schema, drafts 4, 6, 7, 2019-09 and 2020-12. `[P]`
//!
//! A schema becomes a graph of nodes, each with one [`Shape`]. Keywords of several shapes in one object
//! are an `allOf` of them, and a list of types is an `anyOf`. Comparisons need this graph, and checking a
//! record on it takes one short file, where the crate jsonschema would add 29 crates to the build.

mod check;
mod compatibility;
mod documents;
mod editable;
mod load;
mod matching;
mod patterns;
pub mod project;
mod sample;

use std::cmp::Ordering;

use indexmap::{IndexMap, IndexSet};

pub use self::patterns::Patterns;
use crate::fields::{Member, Presence, presence};
use crate::json::{self, Decimal, Value};
use crate::limits::check_record_size;
use crate::{Budget, Policy, Reference, Result, bail};

type NodeId = usize;

const ROOT: NodeId = 0;

#[derive(Debug)]
pub struct Schema {
    value: Value,
    /// Another registry may have stored what cannot be loaded here, such as a `$ref` to a URL. Its text
    /// and its records stay readable.
    nodes: Result<Vec<Node>>,
}

#[derive(Debug, Default)]
struct Node {
    shape: Shape,
    /// `type` was given. Otherwise the keywords for strings, say, let all other values pass.
    is_typed: bool,
    has_default: bool,
    /// Kafka Connect marks it as bytes. Its converter has written decimals with several types.
    is_bytes: bool,
    /// An earlier subschema of the same combinator is equal to it.
    is_repeated: bool,
    unevaluated_properties: Option<NodeId>,
    unevaluated_items: Option<NodeId>,
}

#[derive(Debug, Default)]
enum Shape {
    /// No keyword restricts the value.
    #[default]
    Empty,
    True,
    False,
    Null,
    Boolean,
    Number {
        is_integer: bool,
        bounds: Vec<Bound>,
        multiple_of: Option<Decimal>,
    },
    String {
        bounds: Vec<Bound>,
        pattern: Option<String>,
        /// A text that fits its `format`, or its first example.
        sample: Option<String>,
    },
    Array(Box<ArrayShape>),
    Object(Box<ObjectShape>),
    /// The [`canonical`] texts of the values.
    Enum(IndexSet<String>),
    Const(String),
    Not(NodeId),
    Conditional {
        condition: NodeId,
        then: Option<NodeId>,
        otherwise: Option<NodeId>,
    },
    Combined(Combinator, Vec<NodeId>),
    Ref(NodeId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Combinator {
    All,
    Any,
    One,
}

#[derive(Debug)]
struct ArrayShape {
    tuple: Vec<NodeId>,
    /// For the items after the tuple.
    rest: Option<NodeId>,
    /// `additionalItems` without a tuple. It restricts nothing, but Confluent's registry compares it.
    unused_rest: Option<NodeId>,
    bounds: Vec<Bound>,
    is_unique: bool,
    contains: Option<NodeId>,
    contains_bounds: Vec<Bound>,
}

#[derive(Debug)]
struct ObjectShape {
    properties: IndexMap<String, NodeId>,
    patterns: IndexMap<String, NodeId>,
    /// `additionalProperties`.
    rest: Option<NodeId>,
    names: Option<NodeId>,
    required: IndexSet<String>,
    dependent_names: IndexMap<String, IndexSet<String>>,
    dependent_schemas: IndexMap<String, NodeId>,
    bounds: Vec<Bound>,
}

/// A limit of a number, a length or a count.
#[derive(Debug)]
struct Bound {
    keyword: &'static str,
    limit: Decimal,
    is_exclusive: bool,
}

impl Bound {
    /// `Greater` if `number` lies on the allowed side of the limit.
    fn side_of(&self, number: &Decimal) -> Ordering {
        let is_lower = self.keyword.starts_with("min") || self.keyword == "exclusiveMinimum";
        if is_lower { number.compare(&self.limit) } else { self.limit.compare(number) }
    }
}

impl Combinator {
    fn word(self) -> &'static str {
        match self {
            Self::All => "allOf",
            Self::Any => "anyOf",
            Self::One => "oneOf",
        }
    }
}

impl Shape {
    fn word(&self) -> &'static str {
        match self {
            Self::Empty | Self::True => "unrestricted value",
            Self::False => "false",
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Number { is_integer: true, .. } => "integer",
            Self::Number { .. } => "number",
            Self::String { .. } => "string",
            Self::Array(_) => "array",
            Self::Object(_) => "object",
            Self::Enum(_) => "enum",
            Self::Const(_) => "const",
            Self::Not(_) => "not",
            Self::Conditional { .. } => "if",
            Self::Combined(combinator, _) => combinator.word(),
            Self::Ref(_) => "$ref",
        }
    }
}

/// A text that is the same for values that JSON Schema calls equal.
fn canonical(value: &Value) -> String {
    let mut value = value.clone().sorted();
    value.rewrite(&|value| {
        if let Value::Number(number) = value {
            *number = readable(&Decimal::reduced(number));
        }
    });
    value.to_string()
}

/// 100 instead of 1E+2.
fn readable(number: &Decimal) -> String {
    if (0..20).contains(&number.exponent) { number.plain() } else { number.to_string() }
}

impl Schema {
    pub fn parse(text: &str, references: &[Reference<'_>]) -> Result<Self> {
        let mut value = json::parse_first(text)?;
        value.rewrite(&|value| {
            if let Value::Number(number) = value {
                *number = Decimal::new(number).to_string();
            }
        });
        Ok(Self { nodes: load::load(&value, references), value })
    }

    fn nodes(&self) -> Result<&[Node]> {
        self.nodes.as_deref().map_err(Clone::clone)
    }

    pub fn validate(&self) -> Result<()> {
        for node in self.nodes()? {
            match &node.shape {
                Shape::String { pattern: Some(pattern), .. } => patterns::check_syntax(pattern)?,
                Shape::Object(object) => {
                    object
                        .patterns
                        .keys()
                        .try_for_each(|pattern| patterns::check_syntax(pattern))?;
                }
                _ => {}
            }
        }
        // A number can be longer in the stored text.
        json::parse(&self.text()).map(drop)
    }

    pub fn text(&self) -> String {
        self.value.to_string()
    }

    pub fn normalized(&self) -> String {
        self.value.clone().sorted().to_string()
    }

    pub fn field_names(&self) -> Vec<String> {
        let properties = self.value.get("properties").and_then(Value::as_object);
        properties.into_iter().flat_map(|it| it.keys().cloned()).collect()
    }

    /// An object that lists properties is taken to have no others, unless it describes them too.
    pub fn presence(&self, path: &str) -> Presence {
        let Ok(nodes) = self.nodes() else { return Presence::Possible };
        presence([ROOT], path, &|id| match &nodes[id].shape {
            Shape::Object(object) => {
                let named = object.properties.iter().map(|(name, id)| Member::Named(name, *id));
                let is_open = match object.rest {
                    Some(rest) => !matches!(nodes[rest].shape, Shape::False),
                    None => object.properties.is_empty(),
                };
                let others = (is_open || !object.patterns.is_empty()).then_some(Member::AnyName);
                let dependent = object.dependent_schemas.values().copied().map(Member::Unnamed);
                named.chain(others).chain(dependent).collect()
            }
            Shape::Array(array) => {
                let rest = array.rest.map_or(Member::AnyName, Member::Unnamed);
                array.tuple.iter().copied().map(Member::Unnamed).chain([rest]).collect()
            }
            Shape::Combined(_, parts) => parts.iter().copied().map(Member::Unnamed).collect(),
            Shape::Conditional { then, otherwise, .. } => {
                then.iter().chain(otherwise).copied().map(Member::Unnamed).collect()
            }
            Shape::Ref(target) => vec![Member::Unnamed(*target)],
            Shape::Empty | Shape::True | Shape::Not(_) => vec![Member::AnyName],
            _ => Vec::new(),
        })
    }

    pub fn incompatibilities(
        &self,
        writer: &Self,
        policy: Policy,
        budget: &mut Budget,
    ) -> Result<Vec<String>> {
        compatibility::compare(self.nodes()?, writer.nodes()?, policy, budget)
    }

    pub fn encode(&self, json: &str) -> Result<Vec<u8>> {
        let value = json::parse(json)?;
        check::check(self.nodes()?, &value, &mut Patterns::default())?;
        Ok(value.to_string().into_bytes())
    }
}

/// A record is shown even if it does not fit its schema.
pub fn decode(payload: &[u8]) -> Result<String> {
    Ok(json::Node::parse_to_print(text_of(payload)?)?.print())
}

fn text_of(payload: &[u8]) -> Result<&str> {
    check_record_size(payload.len())?;
    let Ok(text) = str::from_utf8(payload) else { bail!("the record is not UTF-8") };
    Ok(text)
}
