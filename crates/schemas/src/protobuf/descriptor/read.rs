//! From a descriptor to a file. `[P]`

use super::{child_of, definition_fields, field_of, file_type, options};
use crate::protobuf::ast::{
    Block, Constant, Definitions, Enum, EnumValue, Field, File, Label, Message, Method, Parameter,
    Range, Ranges, Service, Setting,
};
use crate::protobuf::normalize::join_extends;
use crate::protobuf::text::is_word;
use crate::protobuf::types::{Scalar, Type, camel_case};
use crate::protobuf::wire::{Entry, Fields, Reader, utf8};
use crate::protobuf::{MAX_WIRE_FIELDS, count_declaration, nested};
use crate::{Budget, Result, bail};

const TYPE_GROUP: i32 = 10;

pub fn read(bytes: &[u8]) -> Result<File> {
    read_file(bytes, false)
}

/// Unlike a registry, it keeps groups, and omits the `json_name` that `protoc -o` gives each field.
pub fn read_as_written(bytes: &[u8]) -> Result<File> {
    read_file(bytes, true)
}

fn read_file(bytes: &[u8], is_as_written: bool) -> Result<File> {
    let mut budget = Budget::new(MAX_WIRE_FIELDS);
    let node =
        Node { message: file_type(), fields: Fields::read(&[Entry::message(bytes)], &mut budget)? };
    // As in Confluent's registry, an edition becomes proto2 with the option `features`.
    let syntax = Some(node.string("syntax")?).filter(|it| *it != "editions");
    let mut file = File { syntax: syntax.unwrap_or_default().into(), ..File::default() };
    let mut input = Input { budget, declarations: 0, is_proto3: file.is_proto3(), is_as_written };
    if !node.string("package")?.is_empty() {
        file.package = node.word("package")?;
    }
    input.imports(&node, &mut file)?;
    file.options = input.options(&node)?;
    file.definitions = input.definitions(&node, 0)?;
    for service in input.children(&node, "service")? {
        file.services.push(input.service(&service)?);
    }
    Ok(file)
}

/// A message of `descriptor.proto`.
struct Node<'a> {
    message: &'static Type,
    fields: Fields<'a>,
}

impl<'a> Node<'a> {
    fn all(&self, name: &str) -> &[Entry<'a>] {
        self.fields.all(field_of(self.message, name).number)
    }

    fn integer(&self, name: &str) -> i32 {
        self.fields.bits(field_of(self.message, name).number) as i32
    }

    fn string(&self, name: &str) -> Result<&'a str> {
        self.fields.string(field_of(self.message, name).number)
    }

    /// It is printed without quotes, so it must not contain statements of its own.
    fn word(&self, name: &str) -> Result<String> {
        let word = self.string(name)?;
        if !is_word(word) {
            bail!("'{word:.40}' is not a valid {name} in a {}", self.message.name);
        }
        Ok(word.into())
    }
}

struct Input {
    budget: Budget,
    declarations: usize,
    is_proto3: bool,
    is_as_written: bool,
}

impl Input {
    fn children<'a>(&mut self, node: &Node<'a>, name: &str) -> Result<Vec<Node<'a>>> {
        let (number, message) = child_of(node.message, name);
        let mut children = Vec::new();
        for entry in node.fields.all(number) {
            count_declaration(&mut self.declarations)?;
            children.push(Node { message, fields: Fields::read(&[*entry], &mut self.budget)? });
        }
        Ok(children)
    }

    fn string(&mut self, entry: &Entry<'_>) -> Result<String> {
        count_declaration(&mut self.declarations)?;
        utf8(entry.bytes).map(String::from)
    }

    fn options(&mut self, node: &Node<'_>) -> Result<Vec<Setting>> {
        let (number, message) = child_of(node.message, "options");
        let parts = node.fields.all(number);
        let mut settings = Vec::new();
        for (name, value) in
            options::read(message, parts, &mut self.budget, &mut self.declarations)?
        {
            settings.extend(value.items().iter().map(|item| Setting::new(&name, item.clone())));
        }
        Ok(settings)
    }

    fn imports(&mut self, node: &Node<'_>, file: &mut File) -> Result<()> {
        let paths = node.all("dependency");
        let mut are_public = vec![false; paths.len()];
        for entry in node.all("public_dependency") {
            // One index, or a packed list.
            let mut indexes = Reader(entry.bytes);
            while !indexes.0.is_empty() {
                match are_public.get_mut(indexes.varint()? as usize) {
                    Some(is_public) => *is_public = true,
                    None => bail!("a public dependency does not exist"),
                }
            }
        }
        for (path, is_public) in paths.iter().zip(are_public) {
            let imports = if is_public { &mut file.public_imports } else { &mut file.imports };
            imports.push(self.string(path)?);
        }
        Ok(())
    }

    fn definitions(&mut self, node: &Node<'_>, depth: usize) -> Result<Definitions> {
        let [messages, enums, extensions] = definition_fields(depth == 0);
        let mut definitions = Definitions::default();
        for child in self.children(node, messages)? {
            definitions.messages.push(self.message(&child, nested(depth)?)?);
        }
        for child in self.children(node, enums)? {
            definitions.enums.push(self.enumeration(&child)?);
        }
        for child in self.children(node, extensions)? {
            let fields = vec![self.field(&child, &mut definitions.messages)?];
            definitions.extends.push(Block {
                name: child.word("extendee")?,
                options: Vec::new(),
                fields,
            });
        }
        join_extends(&mut definitions.extends);
        Ok(definitions)
    }

    fn message(&mut self, node: &Node<'_>, depth: usize) -> Result<Message> {
        let mut message = Message {
            name: node.word("name")?,
            reserved: self.reserved(node, 1)?,
            options: self.options(node)?,
            definitions: self.definitions(node, depth)?,
            ..Message::default()
        };
        for child in self.children(node, "oneof_decl")? {
            let options = self.options(&child)?;
            message.oneofs.push(Block { name: child.word("name")?, options, fields: Vec::new() });
        }
        for child in self.children(node, "field")? {
            let field = self.field(&child, &mut message.definitions.messages)?;
            if child.all("oneof_index").is_empty() || child.integer("proto3_optional") != 0 {
                message.fields.push(field);
            } else if let Some(oneof) =
                message.oneofs.get_mut(child.integer("oneof_index") as usize)
            {
                oneof.fields.push(Field { label: None, ..field });
            } else {
                bail!("the oneof of the field {:.100} does not exist", field.name);
            }
        }
        // An optional field of proto3 has a oneof for itself, which the text does not show.
        message.oneofs.retain(|oneof| !oneof.fields.is_empty());
        for child in self.children(node, "extension_range")? {
            message
                .extensions
                .push(Ranges { items: vec![range(&child, 1)], options: self.options(&child)? });
        }
        Ok(message)
    }

    /// A group takes its message out of those `beside` it.
    fn field(&mut self, node: &Node<'_>, beside: &mut Vec<Message>) -> Result<Field> {
        let label =
            match Label::ALL.into_iter().find(|label| *label as i32 == node.integer("label")) {
                None | Some(Label::Optional) => (!self.is_proto3
                    || node.integer("proto3_optional") != 0)
                    .then_some(Label::Optional),
                label => label,
            };
        let type_name = match Scalar::name_of(node.integer("type") as u64) {
            Some(name) if node.string("type_name")?.is_empty() => name.into(),
            _ => node.word("type_name")?,
        };
        let mut options = self.options(node)?;
        for (option, name) in [("default", "default_value"), ("json_name", "json_name")] {
            let is_implied = self.is_as_written
                && name == "json_name"
                && node.string(name)? == camel_case(node.string("name")?);
            if !node.all(name).is_empty() && !is_implied {
                options.push(Setting::new(option, Constant::String(node.string(name)?.into())));
            }
        }
        let number = node.integer("number");
        let name = node.word("name")?;
        let mut field = Field { label, type_name, name, number, options, ..Field::default() };
        if self.is_as_written && node.integer("type") == TYPE_GROUP {
            self.budget.spend(beside.len())?;
            let Some(at) = beside.iter().position(|it| it.name.eq_ignore_ascii_case(&field.name))
            else {
                bail!("the group {:.100} has no message", field.name);
            };
            let group = beside.remove(at);
            field.type_name = "group".into();
            field.name.clone_from(&group.name);
            field.group = Some(group.into());
        }
        Ok(field)
    }

    fn reserved(&mut self, node: &Node<'_>, past_last: i32) -> Result<Vec<Ranges>> {
        let children = self.children(node, "reserved_range")?;
        let mut items: Vec<_> = children.iter().map(|child| range(child, past_last)).collect();
        for entry in node.all("reserved_name") {
            items.push(Range::Name(self.string(entry)?));
        }
        Ok(items
            .into_iter()
            .map(|item| Ranges { items: vec![item], options: Vec::new() })
            .collect())
    }

    fn enumeration(&mut self, node: &Node<'_>) -> Result<Enum> {
        let mut values = Vec::new();
        for child in self.children(node, "value")? {
            let options = self.options(&child)?;
            values.push(EnumValue {
                name: child.word("name")?,
                number: child.integer("number"),
                options,
            });
        }
        let reserved = self.reserved(node, 0)?;
        Ok(Enum { name: node.word("name")?, reserved, options: self.options(node)?, values })
    }

    fn service(&mut self, node: &Node<'_>) -> Result<Service> {
        let mut methods = Vec::new();
        for child in self.children(node, "method")? {
            let parameter = |type_name, streaming| {
                let is_stream = child.integer(streaming) != 0;
                child.word(type_name).map(|type_name| Parameter { is_stream, type_name })
            };
            methods.push(Method {
                name: child.word("name")?,
                request: parameter("input_type", "client_streaming")?,
                response: parameter("output_type", "server_streaming")?,
                options: self.options(&child)?,
            });
        }
        Ok(Service { name: node.word("name")?, options: self.options(node)?, methods })
    }
}

/// `past_last` is 1 in messages, whose ranges exclude their end, and 0 in enums.
fn range(node: &Node<'_>, past_last: i32) -> Range {
    let first = node.integer("start");
    let last = node.integer("end").saturating_sub(past_last);
    Range::Numbers(first, (last != first).then_some(last))
}
