//! From the text of an Avro schema to its types. `[P]`

use indexmap::IndexSet;

use super::defaults::{java_double, java_number};
use super::{Field, Fields, Kind, Logical, Notes, Schema, Type, TypeId};
use super::{full_name, is_non_finite, split_name};
use crate::json::{self, Object, Value};
use crate::path::within;
use crate::{Budget, Reference, Result, SchemaError, bail};

/// These never become properties, even of a type that has no use for them.
const TYPE_KEYS: &[&str] = &[
    "type",
    "name",
    "namespace",
    "doc",
    "aliases",
    "fields",
    "items",
    "values",
    "size",
    "symbols",
];
const FIELD_KEYS: &[&str] = &["type", "name", "doc", "aliases", "default", "order"];

impl Schema {
    pub fn parse(text: &str, references: &[Reference<'_>]) -> Result<Self> {
        let schema = Self::parse_partly(text, references)?;
        if let Some(missing) = schema.types.iter().find(|it| matches!(it.kind, Kind::Undefined)) {
            bail!("the type \"{:.200}\" is not defined here or in a reference", missing.name);
        }
        Ok(schema)
    }

    /// Names can stay undefined.
    pub(super) fn parse_partly(text: &str, references: &[Reference<'_>]) -> Result<Self> {
        let mut parser = Parser::default();
        parser.schema.types.extend(Kind::PRIMITIVES.map(|kind| Type { kind, ..Type::default() }));
        for Reference { name, text } in references {
            let root = parser.document(text).map_err(|error| error.in_reference(name))?;
            parser.schema.referenced.push(root);
        }
        parser.schema.root = parser.document(text)?;
        Ok(parser.schema)
    }
}

#[derive(Default)]
struct Parser {
    schema: Schema,
    /// The names that the current text has defined. It may define those of a reference again.
    defined: IndexSet<TypeId>,
    /// Bounds memory: a long namespace is copied into each name.
    budget: Budget,
}

impl Parser {
    fn document(&mut self, text: &str) -> Result<TypeId> {
        let mut value = json::parse_with_comments(text)?;
        value.rewrite(&java_number);
        self.defined.clear();
        self.any_type(&value, "")
    }

    fn add(&mut self, new: Type) -> Result<TypeId> {
        self.budget.spend(20)?;
        self.schema.types.push(new);
        Ok(self.schema.types.len() - 1)
    }

    fn any_type(&mut self, value: &Value, namespace: &str) -> Result<TypeId> {
        let object = match value {
            Value::String(name) => return self.use_name(name, namespace),
            Value::Array(branches) => return self.union(branches, namespace),
            Value::Object(object) => object,
            _ => bail!("expected a type, found {}", value.describe()),
        };
        let kind = match required_text(object, "type")? {
            word @ ("record" | "error" | "enum" | "fixed") => {
                return self.definition(word, object, namespace);
            }
            "array" => Kind::Array(self.any_type(required(object, "items")?, namespace)?),
            "map" => Kind::Map(self.any_type(required(object, "values")?, namespace)?),
            name => match Kind::primitive(name) {
                Some((_, kind)) => kind,
                None => return self.use_name(name, namespace),
            },
        };
        let notes = Notes { properties: properties(object, TYPE_KEYS), ..Notes::default() };
        self.add(Type { logical: Logical::of(&kind, object), kind, name: String::new(), notes })
    }

    fn use_name(&mut self, name: &str, namespace: &str) -> Result<TypeId> {
        if let Some((id, _)) = Kind::primitive(name) {
            return Ok(id);
        }
        let full = self.full_name(name, namespace)?;
        let known = &self.schema.by_name;
        match known.get(&full).or_else(|| known.get(name)) {
            Some(id) => Ok(*id),
            None => self.declare(&full),
        }
    }

    fn full_name(&mut self, name: &str, namespace: &str) -> Result<String> {
        let full = full_name(name, namespace);
        self.budget.spend_on(&full)?;
        Ok(full)
    }

    fn declare(&mut self, name: &str) -> Result<TypeId> {
        if let Some(id) = self.schema.by_name.get(name) {
            return Ok(*id);
        }
        let id = self.add(Type { name: name.to_owned(), ..Type::default() })?;
        self.schema.by_name.insert(name.to_owned(), id);
        Ok(id)
    }

    fn union(&mut self, values: &[Value], namespace: &str) -> Result<TypeId> {
        let mut branches = Vec::new();
        let mut labels = IndexSet::new();
        for value in values {
            if value.as_array().is_some() {
                bail!("a union cannot be a branch of a union");
            }
            let id = self.any_type(value, namespace)?;
            let label = self.schema.types[id].label();
            if !labels.insert(label.to_owned()) {
                bail!("a union has {label:.200} twice");
            }
            branches.push(id);
        }
        self.add(Type { kind: Kind::Union(branches), ..Type::default() })
    }

    fn definition(&mut self, word: &str, object: &Object, enclosing: &str) -> Result<TypeId> {
        let namespace = text(object, "namespace").unwrap_or(enclosing);
        let name = self.full_name(required_text(object, "name")?, namespace)?;
        if name.is_empty() || Kind::primitive(&name).is_some() {
            bail!("a type cannot be named \"{name}\"");
        }
        let id = self.declare(&name)?;
        let is_repeated = !self.defined.insert(id);
        let namespace = split_name(&name).0;
        let mut notes = notes(object, TYPE_KEYS)?;
        for alias in std::mem::take(&mut notes.aliases) {
            notes.aliases.insert(self.full_name(&alias, namespace)?);
        }
        let kind = match word {
            "enum" => {
                notes.properties.shift_remove("default");
                enumeration(object)?
            }
            "fixed" => match required(object, "size")?.as_number().map(str::parse::<i32>) {
                Some(Ok(size @ 0..)) => Kind::Fixed(size as usize),
                _ => bail!("\"size\" must be a number of bytes"),
            },
            _ => {
                Kind::Record { fields: self.fields(object, namespace)?, is_error: word == "error" }
            }
        };
        let new = Type { logical: Logical::of(&kind, object), kind, name, notes };
        let is_first = matches!(self.schema.types[id].kind, Kind::Undefined);
        if is_repeated || !(is_first || self.is_same(&self.schema.types[id], &new)) {
            bail!("the type \"{:.200}\" is defined twice", new.name);
        }
        if is_first {
            self.schema.types[id] = new;
        }
        Ok(id)
    }

    /// Whether two definitions are equal but for docs and aliases. Inner names were compared before.
    fn is_same(&self, a: &Type, b: &Type) -> bool {
        let same = |(a, b): (&TypeId, &TypeId)| {
            let [first, second] = [a, b].map(|id| &self.schema.types[*id]);
            a == b || (first.name == second.name && self.is_same(first, second))
        };
        let same_field = |(a, b): (&Field, &Field)| {
            same((&a.type_id, &b.type_id))
                && (&a.default, &a.order, &a.notes.properties)
                    == (&b.default, &b.order, &b.notes.properties)
        };
        match (&a.kind, &b.kind) {
            _ if a.notes.properties != b.notes.properties => false,
            (Kind::Array(a), Kind::Array(b)) | (Kind::Map(a), Kind::Map(b)) => same((a, b)),
            (Kind::Union(a), Kind::Union(b)) => a.len() == b.len() && a.iter().zip(b).all(same),
            (Kind::Fixed(a), Kind::Fixed(b)) => a == b,
            (Kind::Enum { symbols: a, .. }, Kind::Enum { symbols: b, .. }) => a.iter().eq(b),
            (Kind::Record { fields: a, .. }, Kind::Record { fields: b, .. }) => {
                a.keys().eq(b.keys()) && a.values().zip(b.values()).all(same_field)
            }
            (a, b) => a.word() == b.word(),
        }
    }

    fn fields(&mut self, record: &Object, namespace: &str) -> Result<Fields> {
        let Value::Array(values) = required(record, "fields")? else {
            bail!("\"fields\" must be an array");
        };
        let mut fields = Fields::new();
        for value in values {
            let Value::Object(object) = value else { bail!("a field must be an object") };
            let name = required_text(object, "name")?;
            let field = self.field(object, namespace).map_err(|error| within(error, &name))?;
            if fields.insert(name.to_owned(), field).is_some() {
                bail!("the field \"{name:.200}\" is defined twice");
            }
        }
        Ok(fields)
    }

    fn field(&mut self, object: &Object, namespace: &str) -> Result<Field> {
        let type_id = self.any_type(required(object, "type")?, namespace)?;
        let mut default = object.get("default").cloned();
        if let (Kind::Float | Kind::Double, Some(Value::String(text))) =
            (&self.schema.types[type_id].kind, &default)
            && let Ok(number) = text.trim().parse::<f64>()
            && (number.is_finite() || is_non_finite(text.trim_start_matches('+')))
        {
            default = Some(java_double(&format!("{number:e}")));
        }
        let order = object.get("order").map(|order| order.as_str().unwrap_or("").to_lowercase());
        let order = match order.as_deref() {
            None | Some("ascending") => None,
            Some("descending" | "ignore") => order,
            _ => bail!("\"order\" must be ascending, descending or ignore"),
        };
        Ok(Field { type_id, default, order, notes: notes(object, FIELD_KEYS)? })
    }
}

fn enumeration(object: &Object) -> Result<Kind> {
    let list = required(object, "symbols")?;
    let symbols = list.to_names("symbols")?;
    if list.as_array().is_some_and(|list| list.len() != symbols.len()) {
        bail!("an enum has a symbol twice");
    }
    match text(object, "default") {
        Some(default) if !symbols.contains(default) => {
            bail!("the default \"{default:.200}\" is not a symbol of its enum")
        }
        default => Ok(Kind::Enum { symbols, default: default.map(str::to_owned) }),
    }
}

fn notes(object: &Object, reserved: &[&str]) -> Result<Notes> {
    let aliases = object.get("aliases").map(|aliases| aliases.to_names("aliases"));
    Ok(Notes {
        doc: text(object, "doc").map(str::to_owned),
        aliases: aliases.transpose()?.unwrap_or_default(),
        properties: properties(object, reserved),
    })
}

fn properties(object: &Object, reserved: &[&str]) -> Object {
    let others = object.iter().filter(|(key, _)| !reserved.contains(&key.as_str()));
    others.map(|(key, value)| (key.clone(), value.clone())).collect()
}

fn text<'a>(object: &'a Object, key: &str) -> Option<&'a str> {
    object.get(key)?.as_str()
}

fn required<'a>(object: &'a Object, key: &str) -> Result<&'a Value> {
    object.get(key).ok_or_else(|| SchemaError::invalid(format!("\"{key}\" is missing")))
}

fn required_text<'a>(object: &'a Object, key: &str) -> Result<&'a str> {
    match required(object, key)? {
        Value::String(text) => Ok(text),
        other => bail!("\"{key}\" must be a string, not {}", other.describe()),
    }
}
