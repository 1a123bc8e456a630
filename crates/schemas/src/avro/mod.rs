//! Apache Avro 1.12. `[P]`
//!
//! Where the specification leaves a choice, this follows Avro's Java library, whose output is the stored
//! text. The crate apache-avro prints another text and has other rules for compatibility.
//!
//! All types of a schema and its references are in one list and refer to each other by index.

mod compatibility;
mod conversion;
mod decode;
mod defaults;
mod encode;
mod logical;
mod parse;
mod print;
pub mod project;
mod sample;

use indexmap::{IndexMap, IndexSet};

pub use self::decode::long;
use self::logical::Logical;
use crate::fields::{Member, Presence, presence};
use crate::json::{self, Object, Value};
use crate::{Result, bail};

type TypeId = usize;

#[derive(Debug, Default)]
pub struct Schema {
    types: Vec<Type>,
    by_name: IndexMap<String, TypeId>,
    root: TypeId,
    /// The roots of the references, which the stored text only names.
    referenced: Vec<TypeId>,
}

#[derive(Debug, Default)]
struct Type {
    kind: Kind,
    /// The full name of a record, enum or fixed; otherwise empty.
    name: String,
    notes: Notes,
    logical: Option<Logical>,
}

/// What types and fields have besides their structure.
#[derive(Debug, Default)]
struct Notes {
    doc: Option<String>,
    /// For a type, full names.
    aliases: IndexSet<String>,
    properties: Object,
}

#[derive(Debug, Default)]
enum Kind {
    /// A name that was used before its definition. None is left after parsing.
    #[default]
    Undefined,
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    Fixed(usize),
    Enum {
        symbols: IndexSet<String>,
        default: Option<String>,
    },
    Record {
        fields: Fields,
        is_error: bool,
    },
}

type Fields = IndexMap<String, Field>;

#[derive(Debug)]
struct Field {
    type_id: TypeId,
    default: Option<Value>,
    /// `None` for ascending.
    order: Option<String>,
    notes: Notes,
}

impl Kind {
    /// Without properties they are the first of each schema's types, in this order.
    const PRIMITIVES: [Self; 8] = [
        Self::Null,
        Self::Boolean,
        Self::Int,
        Self::Long,
        Self::Float,
        Self::Double,
        Self::Bytes,
        Self::String,
    ];

    fn primitive(word: &str) -> Option<(TypeId, Self)> {
        Self::PRIMITIVES.into_iter().enumerate().find(|(_, kind)| kind.word() == word)
    }

    fn word(&self) -> &'static str {
        match self {
            Self::Undefined => "undefined",
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Fixed(_) => "fixed",
            Self::Enum { .. } => "enum",
            Self::Record { .. } => "record",
        }
    }
}

impl Type {
    /// What identifies it among the branches of a union.
    fn label(&self) -> &str {
        if self.name.is_empty() { self.kind.word() } else { &self.name }
    }
}

/// Namespace and simple name.
fn split_name(full_name: &str) -> (&str, &str) {
    full_name.rsplit_once('.').unwrap_or(("", full_name))
}

/// A name with a dot ignores `namespace`.
fn full_name(name: &str, namespace: &str) -> String {
    match name.rsplit_once('.').unwrap_or((namespace, name)) {
        ("", name) => name.to_owned(),
        (namespace, name) => format!("{namespace}.{name}"),
    }
}

/// JSON has no numbers for these, so they are strings.
fn is_non_finite(text: &str) -> bool {
    matches!(text, "NaN" | "Infinity" | "-Infinity")
}

impl Schema {
    pub fn is_union(&self) -> bool {
        matches!(self.types[self.root].kind, Kind::Union(_))
    }

    /// Returns the types that a record can have: the branches of an outermost union, or the only type.
    fn outer_types(&self) -> impl Iterator<Item = &Type> {
        let ids = match &self.types[self.root].kind {
            Kind::Union(branches) => &branches[..],
            _ => std::slice::from_ref(&self.root),
        };
        ids.iter().map(|id| &self.types[*id])
    }

    pub fn has_type(&self, name: &str) -> bool {
        self.outer_types().any(|it| it.label() == name)
    }

    pub fn record_types(&self) -> Vec<String> {
        let records = self.outer_types().filter(|it| matches!(it.kind, Kind::Record { .. }));
        records.map(|it| it.label().to_owned()).collect()
    }

    pub fn type_of(&self, mut payload: &[u8]) -> Option<&str> {
        let branch = if self.is_union() { long(&mut payload).ok()??.try_into().ok()? } else { 0 };
        self.outer_types().nth(branch).map(Type::label)
    }

    pub fn field_names(&self) -> Vec<String> {
        let Kind::Record { fields, .. } = &self.types[self.root].kind else { return Vec::new() };
        fields.keys().cloned().collect()
    }

    pub fn presence(&self, path: &str) -> Presence {
        presence([self.root], path, &|id| match &self.types[id].kind {
            Kind::Record { fields, .. } => {
                fields.iter().map(|(name, field)| Member::Named(name, field.type_id)).collect()
            }
            Kind::Array(items) => vec![Member::Unnamed(*items)],
            Kind::Map(_) => vec![Member::AnyName],
            // A branch is printed under its name where its plain value would be ambiguous.
            Kind::Union(branches) => Vec::from_iter(branches.iter().flat_map(|id| {
                let Type { name, kind, .. } = &self.types[*id];
                let name = if name.is_empty() { kind.word() } else { name };
                [Member::Unnamed(*id), Member::Named(name, *id)]
            })),
            _ => Vec::new(),
        })
    }

    /// Older versions of Avro checked neither names nor defaults this strictly.
    pub fn validate(&self) -> Result<()> {
        for named in self.by_name.values().map(|id| &self.types[*id]) {
            for name in named.notes.aliases.iter().chain([&named.name]) {
                name.split('.').try_for_each(check_name)?;
            }
            match &named.kind {
                Kind::Enum { symbols, .. } => {
                    symbols.iter().try_for_each(|name| check_name(name))?
                }
                Kind::Record { fields, .. } => {
                    fields.keys().try_for_each(|name| check_name(name))?
                }
                _ => {}
            }
        }
        self.check_defaults()?;
        // A definition moves to the first use of its name, so the stored text can be nested deeper.
        json::parse(&self.text()).map(drop)
    }
}

fn check_name(name: &str) -> Result<()> {
    let is_letter = |c: char| c.is_ascii_alphabetic() || c == '_';
    if !name.starts_with(is_letter) || !name.chars().all(|c| is_letter(c) || c.is_ascii_digit()) {
        bail!("the name \"{name:.100}\" must match [A-Za-z_][A-Za-z0-9_]*");
    }
    Ok(())
}
