//! The messages and enums of a schema and its references, with all names resolved. `[P]`

mod link;

use std::sync::{LazyLock, OnceLock};

use indexmap::{IndexMap, IndexSet};
use ottla_types::Sort as _;

pub use self::link::camel_case;
use super::ast::{Label, full_name};
use super::wire::WireType;
use crate::{Result, SchemaError};

/// The types that need no reference. All schemas share them.
pub static BUILTIN: LazyLock<Types> =
    LazyLock::new(|| link::builtin(include_str!("builtin.proto")).expect("tests parse this file"));

#[derive(Debug, Default)]
pub struct Types {
    /// By full name, without a leading dot.
    types: IndexMap<String, Type>,
    /// Full names of extension fields.
    extensions: IndexSet<String>,
    is_builtin: bool,
    /// The first error that does not keep a stored schema from being used.
    flaw: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TypeId {
    is_builtin: bool,
    index: usize,
}

/// A message or an enum.
#[derive(Debug, Default)]
pub struct Type {
    pub name: String,
    /// Where the part of the name after the package begins.
    local_start: usize,
    pub is_enum: bool,
    pub is_map_entry: bool,
    /// Defined by the schema itself, not by a reference.
    pub is_own: bool,
    /// By number, in the order of their declaration.
    pub fields: IndexMap<i32, Field>,
    /// The indexes of `fields`, in the order of their numbers.
    order: OnceLock<Vec<usize>>,
    /// Of an enum: the first name of each number.
    pub constants: IndexMap<i32, String>,
    /// The numbers of constants, or of fields by both of their names.
    pub numbers: IndexMap<String, i32>,
    /// Two fields share a name, as `a_b` and `aB` do in JSON.
    pub has_name_clash: bool,
    pub required: Vec<i32>,
    pub oneofs: IndexSet<String>,
}

impl Type {
    pub fn local_name(&self) -> &str {
        &self.name[self.local_start..]
    }

    pub fn field_named(&self, name: &str) -> Option<&Field> {
        self.field(*self.numbers.get(name)?)
    }

    pub fn fields_by_number(&self) -> impl Iterator<Item = &Field> {
        let order = self.order.get_or_init(|| {
            let mut indexes = Vec::from_iter(0..self.fields.len());
            indexes.order_by_key(|index| self.fields[*index].number);
            indexes
        });
        order.iter().map(|index| &self.fields[*index])
    }

    /// Returns the field with this number. Most are numbered in their order, which saves the hashing.
    #[inline(always)]
    pub fn field(&self, number: i32) -> Option<&Field> {
        match self.fields.get_index((number as usize).wrapping_sub(1)) {
            Some((_, field)) if field.number == number => Some(field),
            _ => self.fields.get(&number),
        }
    }
}

#[derive(Debug)]
pub struct Field {
    /// Of an extension: its full name in parentheses.
    pub name: String,
    pub json_name: String,
    pub number: i32,
    /// As it was written, but a map is repeated.
    pub label: Option<Label>,
    pub kind: Kind,
    /// An index into the message's oneofs.
    pub oneof: Option<usize>,
    pub is_packed: bool,
    /// The name of its type if no file defines that. It is then read as bytes.
    pub unknown_type: Option<Box<str>>,
}

impl Field {
    pub fn is_repeated(&self) -> bool {
        self.label == Some(Label::Repeated)
    }

    pub fn is_extension(&self) -> bool {
        self.name.starts_with('(')
    }

    /// Whether zero differs from no value.
    pub fn has_presence(&self) -> bool {
        let is_message = matches!(self.kind, Kind::Message(_) | Kind::Group(_));
        self.label.is_some() || self.oneof.is_some() || is_message || self.is_extension()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Scalar(Scalar),
    Enum(TypeId),
    Message(TypeId),
    Group(TypeId),
}

impl Kind {
    pub fn wire_type(self) -> WireType {
        match self {
            Self::Scalar(Scalar::Double | Scalar::Fixed64 | Scalar::Sfixed64) => WireType::Fixed64,
            Self::Scalar(Scalar::Float | Scalar::Fixed32 | Scalar::Sfixed32) => WireType::Fixed32,
            Self::Scalar(Scalar::String | Scalar::Bytes) | Self::Message(_) => WireType::Bytes,
            Self::Scalar(_) | Self::Enum(_) => WireType::Varint,
            Self::Group(_) => WireType::Group,
        }
    }

    /// Only lists of these can be packed.
    pub fn is_numeric(self) -> bool {
        !matches!(self.wire_type(), WireType::Bytes | WireType::Group)
    }
}

/// With the numbers that descriptors use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scalar {
    Double = 1,
    Float = 2,
    Int64 = 3,
    Uint64 = 4,
    Int32 = 5,
    Fixed64 = 6,
    Fixed32 = 7,
    Bool = 8,
    String = 9,
    Bytes = 12,
    Uint32 = 13,
    Sfixed32 = 15,
    Sfixed64 = 16,
    Sint32 = 17,
    Sint64 = 18,
}

impl Scalar {
    pub const ALL: [(Self, &str); 15] = [
        (Self::Double, "double"),
        (Self::Float, "float"),
        (Self::Int64, "int64"),
        (Self::Uint64, "uint64"),
        (Self::Int32, "int32"),
        (Self::Fixed64, "fixed64"),
        (Self::Fixed32, "fixed32"),
        (Self::Bool, "bool"),
        (Self::String, "string"),
        (Self::Bytes, "bytes"),
        (Self::Uint32, "uint32"),
        (Self::Sfixed32, "sfixed32"),
        (Self::Sfixed64, "sfixed64"),
        (Self::Sint32, "sint32"),
        (Self::Sint64, "sint64"),
    ];

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(_, other)| *other == name).map(|(scalar, _)| *scalar)
    }

    pub fn name_of(number: u64) -> Option<&'static str> {
        Self::ALL.iter().find(|(scalar, _)| *scalar as u64 == number).map(|(_, name)| *name)
    }

    pub fn is_map_key(name: &str) -> bool {
        !matches!(Self::named(name), None | Some(Self::Double | Self::Float | Self::Bytes))
    }
}

impl Types {
    pub fn validate(&self) -> Result<()> {
        self.flaw.as_ref().map_or(Ok(()), |flaw| Err(SchemaError::invalid(flaw)))
    }

    pub fn get(&self, id: TypeId) -> &Type {
        if id.is_builtin == self.is_builtin { &self.types[id.index] } else { BUILTIN.get(id) }
    }

    /// Without the built-in ones.
    pub fn all(&self) -> impl Iterator<Item = &Type> {
        self.types.values()
    }

    /// Returns the id of the type with this full name.
    pub fn find(&self, name: &str) -> Option<TypeId> {
        match self.types.get_index_of(name) {
            Some(index) => Some(TypeId { is_builtin: self.is_builtin, index }),
            None => self.builtin_for(name)?.find(name),
        }
    }

    /// The prefix is tested so that most schemas do not load the built-in types.
    fn builtin_for(&self, name: &str) -> Option<&'static Self> {
        let has_prefix = name.starts_with("google.") || name.starts_with("confluent.");
        (has_prefix && !self.is_builtin).then(|| &*BUILTIN)
    }

    /// Returns the message type with this full name.
    pub fn message(&self, name: &str) -> Option<&Type> {
        Some(self.get(self.find(name)?)).filter(|found| !found.is_enum)
    }

    /// What the name of a type means within the message or package `scope`.
    pub fn resolve(&self, scope: &str, name: &str) -> Option<Kind> {
        if let Some(scalar) = Scalar::named(name) {
            return Some(Kind::Scalar(scalar));
        }
        let id = candidates(scope, name).find_map(|name| self.find(&name))?;
        Some(if self.get(id).is_enum { Kind::Enum(id) } else { Kind::Message(id) })
    }

    /// The full name of an extension field.
    pub fn resolve_extension(&self, scope: &str, name: &str) -> Option<String> {
        candidates(scope, name).find(|name| {
            self.extensions.contains(name)
                || self.builtin_for(name).is_some_and(|types| types.extensions.contains(name))
        })
    }

    pub fn name(&self, kind: Kind) -> &str {
        match kind {
            Kind::Scalar(scalar) => Scalar::name_of(scalar as u64).unwrap_or_default(),
            Kind::Enum(id) | Kind::Message(id) | Kind::Group(id) => &self.get(id).name,
        }
    }

    /// The types of keys and values, if the field is a map in either spelling.
    pub fn map(&self, field: &Field) -> Option<(Kind, Kind)> {
        let Kind::Message(id) = field.kind else { return None };
        let entry = Some(self.get(id)).filter(|entry| entry.is_map_entry && field.is_repeated())?;
        let key = entry.fields.get(&1)?.kind;
        let is_key = matches!(key, Kind::Scalar(_)) && Scalar::is_map_key(self.name(key));
        is_key.then_some((key, entry.fields.get(&2)?.kind))
    }
}

/// The full names that `name` can stand for, from the innermost scope outwards.
fn candidates<'a>(scope: &'a str, name: &'a str) -> impl Iterator<Item = String> {
    let (scope, name) = name.strip_prefix('.').map_or((scope, name), |name| ("", name));
    let outer =
        |scope: &&'a str| (!scope.is_empty()).then(|| &scope[..scope.rfind('.').unwrap_or(0)]);
    std::iter::successors(Some(scope), outer).map(move |scope| full_name(scope, name))
}
