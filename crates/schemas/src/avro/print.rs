//! The stored text of an Avro schema, byte for byte as Java prints it. `[P]`
//!
//! A named type is defined where it is first used. Chains of names can be of any length, so the printer
//! keeps its own stack.

use ottla_types::Sort as _;

use super::{Field, Kind, Logical, Notes, Schema, Type, TypeId, full_name, split_name};
use crate::json::{Object, Value, java_order, write_comma, write_key, write_string};

impl Schema {
    pub fn text(&self) -> String {
        self.print(&self.referenced, false)
    }

    pub fn normalized(&self) -> String {
        self.print(&self.referenced, true)
    }

    /// `resolved` includes the definitions of the references.
    pub fn formatted(&self, format: &str) -> String {
        if format.eq_ignore_ascii_case("resolved") { self.print(&[], false) } else { self.text() }
    }

    fn print(&self, known: &[TypeId], normalizes: bool) -> String {
        self.print_type(self.root, known, normalizes)
    }

    pub(super) fn print_type(&self, id: TypeId, known: &[TypeId], normalizes: bool) -> String {
        let mut printer = Printer {
            schema: self,
            normalizes,
            namespaces: vec![None; self.types.len()],
            stack: vec![Step::Type(id, "")],
            out: String::new(),
        };
        for id in known.iter().filter(|id| !self.types[**id].name.is_empty()) {
            printer.namespaces[*id] = Some(split_name(&self.types[*id].name).0);
        }
        while let Some(step) = printer.stack.pop() {
            printer.take(step);
        }
        printer.out
    }
}

/// The last string is the enclosing namespace.
enum Step<'a> {
    Type(TypeId, &'a str),
    Branch(TypeId, &'a str),
    Field(&'a str, &'a Field, &'a str),
    EndOfField(&'a Field),
    EndOfList,
    EndOfType(&'a Type),
}

struct Printer<'a> {
    schema: &'a Schema,
    normalizes: bool,
    /// For each type that needs no further definition, the namespace in which it was defined.
    namespaces: Vec<Option<&'a str>>,
    stack: Vec<Step<'a>>,
    out: String,
}

impl<'a> Printer<'a> {
    fn take(&mut self, step: Step<'a>) {
        match step {
            Step::Type(id, namespace) => self.begin_type(id, namespace),
            Step::Branch(id, namespace) => {
                write_comma(&mut self.out);
                self.begin_type(id, namespace);
            }
            Step::Field(name, field, namespace) => {
                write_comma(&mut self.out);
                self.out.push('{');
                self.text("name", Some(name));
                write_key(&mut self.out, "type");
                self.stack.extend([Step::EndOfField(field), Step::Type(field.type_id, namespace)]);
            }
            Step::EndOfField(field) => self.end_field(field),
            Step::EndOfList => self.out.push(']'),
            Step::EndOfType(ended) => {
                self.properties(&ended.notes, ended.logical.filter(|_| ended.name.is_empty()));
                self.aliases(&ended.notes, split_name(&ended.name).0);
                self.out.push('}');
            }
        }
    }

    fn begin_type(&mut self, id: TypeId, enclosing: &'a str) {
        let this = &self.schema.types[id];
        if let Some(namespace) = self.namespaces[id] {
            let name = full_name(split_name(&this.name).1, namespace);
            return write_string(&mut self.out, relative_name(&name, enclosing));
        }
        if let Kind::Union(branches) = &this.kind {
            self.out.push('[');
            self.stack.push(Step::EndOfList);
            return self.stack.extend(branches.iter().rev().map(|id| Step::Branch(*id, enclosing)));
        }
        let word = this.kind.word();
        if this.notes.properties.is_empty() && Kind::primitive(word).is_some() {
            return write_string(&mut self.out, word);
        }
        let is_error = matches!(this.kind, Kind::Record { is_error: true, .. }) && !self.normalizes;
        self.out.push('{');
        self.text("type", Some(if is_error { "error" } else { word }));
        self.stack.push(Step::EndOfType(this));
        let namespace = if this.name.is_empty() { enclosing } else { self.name(id, enclosing) };
        self.text(
            "doc",
            this.notes.doc.as_deref().filter(|doc| !(self.normalizes && doc.is_empty())),
        );
        match &this.kind {
            Kind::Array(inner) | Kind::Map(inner) => {
                write_key(&mut self.out, if word == "map" { "values" } else { "items" });
                self.stack.push(Step::Type(*inner, namespace));
            }
            Kind::Fixed(size) => self.value("size", &Value::Number(size.to_string())),
            Kind::Enum { symbols, default } => {
                self.value(
                    "symbols",
                    &Value::Array(symbols.iter().cloned().map(Value::String).collect()),
                );
                self.text("default", default.as_deref());
            }
            Kind::Record { fields, .. } => {
                self.out.push_str(",\"fields\":[");
                self.stack.push(Step::EndOfList);
                let steps = fields.iter().map(|(name, field)| Step::Field(name, field, namespace));
                self.stack.extend(steps.rev());
            }
            _ => {}
        }
    }

    /// Returns the type's namespace.
    fn name(&mut self, id: TypeId, enclosing: &'a str) -> &'a str {
        /// A longer namespace is not inherited, since each use of the name could repeat it.
        const MAX_INHERITED: usize = 200;
        let (mut namespace, name) = split_name(&self.schema.types[id].name);
        // Confluent's normal form loses an empty namespace.
        if self.normalizes
            && namespace.is_empty()
            && enclosing.len() <= MAX_INHERITED
            && !self.schema.by_name.contains_key(&full_name(name, enclosing))
        {
            namespace = enclosing;
        }
        self.namespaces[id] = Some(namespace);
        self.text("name", Some(name));
        self.text("namespace", (namespace != enclosing).then_some(namespace));
        namespace
    }

    fn end_field(&mut self, field: &Field) {
        self.text("doc", field.notes.doc.as_deref());
        if let Some(default) = &field.default {
            if !self.normalizes {
                self.value("default", default);
            } else if let Some(default) = self.schema.normalized_default(field.type_id, default) {
                self.value("default", &default.sorted());
            }
        }
        self.text("order", field.order.as_deref());
        self.aliases(&field.notes, "");
        self.properties(&field.notes, None);
        self.out.push('}');
    }

    fn aliases(&mut self, notes: &Notes, namespace: &str) {
        let mut aliases: Vec<_> = notes.aliases.iter().collect();
        if self.normalizes {
            aliases.order_by(|a, b| java_order(a, b));
        }
        if !aliases.is_empty() {
            let names =
                aliases.iter().map(|name| Value::String(relative_name(name, namespace).into()));
            self.value("aliases", &Value::Array(names.collect()));
        }
    }

    /// In the normal form, those of a `logical` type come first.
    fn properties(&mut self, notes: &Notes, logical: Option<Logical>) {
        if !self.normalizes {
            return notes.properties.iter().for_each(|(key, value)| self.value(key, value));
        }
        let leading: &[&str] = match logical {
            Some(Logical::Decimal { scale: 0, .. }) => &["logicalType", "precision"],
            Some(Logical::Decimal { .. }) => &["logicalType", "precision", "scale"],
            Some(_) => &["logicalType"],
            None => &[],
        };
        // A key keeps its position when it gets its value.
        let mut all: Object = leading.iter().map(|key| ((*key).into(), Value::Null)).collect();
        if let Value::Object(sorted) = Value::Object(notes.properties.clone().into()).sorted() {
            all.extend(*sorted);
        }
        all.iter().for_each(|(key, value)| self.value(key, value));
    }

    fn text(&mut self, key: &str, text: Option<&str>) {
        if let Some(text) = text {
            write_key(&mut self.out, key);
            write_string(&mut self.out, text);
        }
    }

    fn value(&mut self, key: &str, value: &Value) {
        write_key(&mut self.out, key);
        value.write(&mut self.out);
    }
}

/// The simple name, if it means the same in `enclosing` and is not the word for a kind of type.
fn relative_name<'n>(full_name: &'n str, enclosing: &str) -> &'n str {
    let (namespace, name) = split_name(full_name);
    let is_word = Kind::primitive(name).is_some()
        || matches!(name, "record" | "enum" | "array" | "map" | "union" | "fixed");
    if namespace == enclosing && !is_word { name } else { full_name }
}
