//! From a file to a descriptor, with the bytes that Confluent's registry sends. `[P]`
//!
//! They differ from those of `protoc`: the file is named `default`, the names of types stay as they were
//! written, and groups are missing.

use std::cell::Cell;

use indexmap::IndexSet;
use ottla_types::Sort as _;

use super::{child_of, definition_fields, field_of, file_type, options};
use crate::protobuf::ast::{
    Constant, Definitions, Enum, Field, File, Label, Message, Range, Ranges, Service, Setting,
    full_name,
};
use crate::protobuf::normalize::Scope;
use crate::protobuf::text::escaped;
use crate::protobuf::types::{Kind, Type, Types, camel_case};
use crate::protobuf::wire::Writer;

const TYPE_MESSAGE: i32 = 11;
const TYPE_ENUM: i32 = 14;
const EDITION_2023: i32 = 1000;

pub fn write(file: &File, types: &Types) -> Vec<u8> {
    let has_features = &Cell::new(false);
    let output = Output {
        scope: Scope { types, name: &file.package },
        is_proto3: file.is_proto3(),
        has_features,
    };
    let mut node = Node { message: file_type(), fields: Vec::new() };
    for (name, text) in [("name", "default"), ("package", &file.package), ("syntax", &file.syntax)]
    {
        if !text.is_empty() {
            node.string(name, text);
        }
    }
    for (index, path) in file.imports.iter().chain(&file.public_imports).enumerate() {
        node.string("dependency", path);
        if index >= file.imports.len() {
            node.integer("public_dependency", index as i32);
        }
    }
    output.options(&mut node, &file.options, false);
    output.definitions(&mut node, &file.definitions, true);
    for service in &file.services {
        node.child("service", &mut |node| output.service(node, service));
    }
    // Python's deserializer loads the descriptor, and refuses features outside of an edition.
    if has_features.get() && file.syntax.is_empty() {
        node.string("syntax", "editions");
        node.integer("edition", EDITION_2023);
    }
    node.finish().0
}

/// A message of `descriptor.proto`. Its fields can be set in any order.
struct Node {
    message: &'static Type,
    fields: Vec<(i32, Writer)>,
}

impl Node {
    fn add(&mut self, name: &str, write: impl FnOnce(&mut Writer, i32)) {
        let number = field_of(self.message, name).number;
        let mut out = Writer::default();
        write(&mut out, number);
        self.fields.push((number, out));
    }

    fn string(&mut self, name: &str, text: &str) {
        self.add(name, |out, number| out.string(number, text));
    }

    fn integer(&mut self, name: &str, value: i32) {
        self.add(name, |out, number| out.integer(number, value.into()));
    }

    fn child(&mut self, name: &str, fill: &mut dyn FnMut(&mut Self)) {
        let mut child = Self { message: child_of(self.message, name).1, fields: Vec::new() };
        fill(&mut child);
        self.add(name, |out, number| out.message(number, &child.finish()));
    }

    fn finish(mut self) -> Writer {
        self.fields.order_by_key(|(number, _)| *number);
        let mut out = Writer::default();
        self.fields.iter().for_each(|(_, field)| out.0.extend_from_slice(&field.0));
        out
    }
}

struct Output<'a> {
    scope: Scope<'a>,
    is_proto3: bool,
    has_features: &'a Cell<bool>,
}

impl Output<'_> {
    fn options(&self, node: &mut Node, settings: &[Setting], even_if_empty: bool) {
        self.has_features.update(|has| has || settings.iter().any(|it| it.name == "features"));
        let mut settings = settings.to_vec();
        self.scope.options(&mut settings);
        let entries = &mut settings.iter().map(|setting| (&setting.name, &setting.value));
        let options = options::write(child_of(node.message, "options").1, entries);
        if even_if_empty || !options.0.is_empty() {
            node.add("options", |out, number| out.message(number, &options));
        }
    }

    fn definitions(&self, node: &mut Node, definitions: &Definitions, is_file: bool) {
        let [messages, enums, extensions] = definition_fields(is_file);
        for message in &definitions.messages {
            node.child(messages, &mut |node| self.message(node, message));
        }
        for enumeration in &definitions.enums {
            node.child(enums, &mut |node| self.enumeration(node, enumeration));
        }
        for extend in &definitions.extends {
            for field in extend.fields.iter().filter(|field| field.group.is_none()) {
                node.child(extensions, &mut |node| {
                    node.string("extendee", &extend.name);
                    self.field(node, field, None);
                });
            }
        }
    }

    fn message(&self, node: &mut Node, message: &Message) {
        let name = &full_name(self.scope.name, &message.name);
        let inner = Output { scope: Scope { types: self.scope.types, name }, ..*self };
        node.string("name", &message.name);
        inner.options(node, &message.options, false);
        inner.definitions(node, &message.definitions, false);
        inner.fields(node, message);
        inner.ranges(node, "reserved_range", &message.reserved, 1);
        inner.ranges(node, "extension_range", &message.extensions, 1);
    }

    fn fields(&self, node: &mut Node, message: &Message) {
        message.oneofs.iter().for_each(|oneof| self.oneof(node, &oneof.name, &oneof.options));
        let fields = message.all_fields();
        let names = fields.iter().map(|(field, _)| &*field.name);
        let names: IndexSet<_> =
            names.chain(message.oneofs.iter().map(|oneof| &*oneof.name)).collect();
        let mut free_oneofs = message.oneofs.len()..;
        for (field, mut oneof) in fields.into_iter().filter(|(field, _)| field.group.is_none()) {
            if self.is_proto3_optional(field) {
                let mut name = format!("_{}", field.name);
                while names.contains(&*name) {
                    name.insert(0, 'X');
                }
                self.oneof(node, &name, &[]);
                oneof = free_oneofs.next();
            }
            if let Some(entry) = field.map_entry(entry_name) {
                node.child("nested_type", &mut |node| self.message(node, &entry));
            }
            node.child("field", &mut |node| self.field(node, field, oneof));
        }
    }

    fn is_proto3_optional(&self, field: &Field) -> bool {
        self.is_proto3 && field.label == Some(Label::Optional)
    }

    fn oneof(&self, parent: &mut Node, name: &str, options: &[Setting]) {
        parent.child("oneof_decl", &mut |node| {
            node.string("name", name);
            self.options(node, options, true);
        });
    }

    fn field(&self, node: &mut Node, field: &Field, oneof: Option<usize>) {
        node.string("name", &field.name);
        node.integer("number", field.number);
        let mut label = field.label;
        if let Some(index) = oneof {
            node.integer("oneof_index", index as i32);
            label = Some(Label::Optional);
        }
        if field.map_key.is_some() {
            node.string("type_name", &entry_name(&field.name));
            label = Some(Label::Repeated);
        } else {
            self.field_type(node, &field.type_name);
        }
        if let Some(label) = label {
            node.integer("label", label as i32);
        }
        for (setting, name) in [("default", "default_value"), ("json_name", "json_name")] {
            match field.options.iter().rfind(|it| it.name == setting).map(|it| &it.value) {
                Some(Constant::String(text) | Constant::Word(text)) => node.string(name, text),
                Some(Constant::Bytes(bytes)) => node.string(name, &escaped(bytes)),
                _ => {}
            }
        }
        if self.is_proto3_optional(field) {
            node.integer("proto3_optional", 1);
        }
        self.options(node, &field.options, false);
    }

    fn field_type(&self, node: &mut Node, name: &str) {
        match self.scope.types.resolve(self.scope.name, name) {
            Some(Kind::Scalar(scalar)) => return node.integer("type", scalar as i32),
            Some(Kind::Enum(_)) => node.integer("type", TYPE_ENUM),
            Some(_) => node.integer("type", TYPE_MESSAGE),
            None => {}
        }
        node.string("type_name", name);
    }

    /// `past_last` is 1 in messages, whose ranges exclude their end, and 0 in enums.
    fn ranges(&self, node: &mut Node, name: &str, statements: &[Ranges], past_last: i32) {
        for ranges in statements {
            // They describe the source. A copy for each range would square the size.
            let mut options = &*ranges.options;
            for range in &ranges.items {
                match range {
                    Range::Name(reserved) => node.string("reserved_name", reserved),
                    Range::Numbers(first, last) => node.child(name, &mut |node| {
                        node.integer("start", *first);
                        node.integer("end", last.unwrap_or(*first).saturating_add(past_last));
                        if name == "extension_range" {
                            self.options(node, std::mem::take(&mut options), true);
                        }
                    }),
                }
            }
        }
    }

    fn enumeration(&self, node: &mut Node, enumeration: &Enum) {
        node.string("name", &enumeration.name);
        self.options(node, &enumeration.options, false);
        self.ranges(node, "reserved_range", &enumeration.reserved, 0);
        for value in &enumeration.values {
            node.child("value", &mut |node| {
                node.string("name", &value.name);
                node.integer("number", value.number);
                self.options(node, &value.options, false);
            });
        }
    }

    fn service(&self, node: &mut Node, service: &Service) {
        node.string("name", &service.name);
        self.options(node, &service.options, false);
        for method in &service.methods {
            node.child("method", &mut |node| {
                node.string("name", &method.name);
                node.string("input_type", &method.request.type_name);
                node.string("output_type", &method.response.type_name);
                node.integer("client_streaming", method.request.is_stream.into());
                node.integer("server_streaming", method.response.is_stream.into());
                self.options(node, &method.options, false);
            });
        }
    }
}

/// `by_id` has `ByIdEntry`, but `flags` has `flagsEntry`.
fn entry_name(field: &str) -> String {
    if field.contains('_') {
        camel_case(&format!("_{}_Entry", field.to_ascii_lowercase()))
    } else {
        format!("{field}Entry")
    }
}
