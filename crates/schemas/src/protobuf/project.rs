//! `.proto` files as parts of a project, and as `protoc` compiles them. `[P]`

use indexmap::IndexSet;

use super::ast::{Definitions, Field, File, Label, Message, full_name};
use super::normalize::{Scope, normalize};
use super::types::{Kind, Scalar, Types, camel_case};
use super::wire::{Entry, Fields, Reader};
use super::{
    MAX_WIRE_FIELDS, Schema, check_name_length, descriptor, parse_file, record, text, within,
};
use crate::limits::{MAX_SCHEMA_BYTES, check};
use crate::project::{Definition, Outline};
use crate::{Budget, Result, bail};

/// The files of `builtin.proto`, by folder.
const BUILTIN_FILES: [(&str, &str); 3] = [
    (
        "google/protobuf/",
        "any api descriptor duration empty field_mask source_context struct timestamp type wrappers",
    ),
    (
        "google/type/",
        "calendar_period color date datetime dayofweek decimal expr fraction interval latlng \
         localized_text money month phone_number postal_address quaternion timeofday",
    ),
    ("confluent/", "meta type/decimal type/variant"),
];

/// Whether registries know this file, so that serializers make no reference for it.
pub fn is_builtin_import(path: &str) -> bool {
    BUILTIN_FILES.iter().any(|(folder, names)| {
        let name = path.strip_circumfix(folder, ".proto");
        names.split(' ').any(|it| Some(it) == name)
    })
}

/// The paths and texts of the files in a `FileDescriptorSet`, or in an image of Buf.
pub fn descriptor_set(bytes: &[u8]) -> Result<Vec<(String, String)>> {
    let budget = &mut Budget::new(MAX_WIRE_FIELDS);
    let mut files = Vec::new();
    let mut text_bytes = 0;
    for entry in Fields::read(&[Entry::message(bytes)], budget)?.all(1) {
        let name = Fields::read(&[*entry], budget)?.string(1)?;
        if name.is_empty() {
            bail!("a file in it has no name");
        }
        check_name_length(name)?;
        let file = descriptor::read_as_written(entry.bytes).map_err(|it| within(name, it))?;
        let text = text::print(&file);
        text_bytes += text.len();
        check(text_bytes, MAX_SCHEMA_BYTES, "it is too large as text", " bytes")?;
        files.push((name.to_owned(), text));
    }
    if files.is_empty() {
        bail!("it has no file");
    }
    Ok(files)
}

pub fn without_docs(text: &str) -> Result<String> {
    Ok(text::print(&parse_file(text, &mut 0)?))
}

pub fn outline(text: &str) -> Result<Outline> {
    let file = parse_file(text, &mut 0)?;
    let mut outline = Outline { namespace: file.package.clone(), ..Outline::default() };
    add_definitions(&mut outline, &file.package, &file.definitions)?;
    for method in file.services.into_iter().flat_map(|service| service.methods) {
        outline.used_names.extend([method.request.type_name, method.response.type_name]);
    }
    let imports = [file.imports, file.weak_imports, file.public_imports].concat();
    outline.imports = IndexSet::<String>::from_iter(imports).into_iter().collect();
    Ok(outline)
}

fn add_definitions(outline: &mut Outline, scope: &str, definitions: &Definitions) -> Result<()> {
    for message in &definitions.messages {
        let name = add_type(outline, scope, &message.name, !message.is_map_entry())?;
        // Extensions of the built-in messages are options, which records do not have.
        outline.is_open |= !message.extensions.is_empty() && scope != "google.protobuf";
        message.all_fields().iter().for_each(|(field, _)| add_use(outline, field));
        add_definitions(outline, &name, &message.definitions)?;
    }
    for enumeration in &definitions.enums {
        add_type(outline, scope, &enumeration.name, false)?;
    }
    for extend in &definitions.extends {
        outline.used_names.push(extend.name.clone());
        extend.fields.iter().for_each(|field| add_use(outline, field));
    }
    Ok(())
}

fn add_type(outline: &mut Outline, scope: &str, name: &str, can_be_record: bool) -> Result<String> {
    let name = full_name(scope, name);
    check_name_length(&name)?;
    let is_nested = scope != outline.namespace;
    outline.types.push(Definition { name: name.clone(), is_nested, can_be_record });
    Ok(name)
}

fn add_use(outline: &mut Outline, field: &Field) {
    if let Some(group) = &field.group {
        group.all_fields().iter().for_each(|(field, _)| add_use(outline, field));
    } else if Scalar::named(&field.type_name).is_none() {
        outline.is_open |= field.type_name.ends_with("protobuf.Any");
        outline.used_names.push(field.type_name.clone());
    }
}

impl Schema {
    pub fn compiled_text(&self) -> Option<String> {
        let scope = Scope { types: &self.types, name: &self.file.package };
        let mut file = self.file.clone();
        file.imports.append(&mut file.weak_imports);
        if !file.is_proto3() {
            file.syntax.clear();
        }
        compile_definitions(&scope, &mut file.definitions, self.file.is_proto3());
        for method in file.services.iter_mut().flat_map(|service| &mut service.methods) {
            scope.qualify(&mut method.request.type_name);
            scope.qualify(&mut method.response.type_name);
        }
        // A descriptor has its own order of options and ranges, and lacks what is not built in.
        let read = descriptor::read(&descriptor::write(&file, &self.types)).ok()?;
        let compiled = text::print(&read);
        let meaning = |text: &str| Some(normalized(text::parse(text, &mut 0).ok()?, &self.types));
        (meaning(&compiled)? == meaning(&text::print(&file))?).then_some(compiled)
    }

    pub fn check_complete(&self, message: &str) -> Result<()> {
        let mut seen = IndexSet::new();
        let mut stack = vec![record::select(self, Some(message))?.0];
        while let Some(message) = stack.pop() {
            for field in message.fields.values() {
                if let Some(name) = &field.unknown_type {
                    bail!("{} uses the type {name}, which no file defines", message.name);
                }
                if let Kind::Message(id) | Kind::Group(id) = field.kind
                    && seen.insert(id)
                {
                    stack.push(self.types.get(id));
                }
            }
        }
        Ok(())
    }

    pub fn check_message(&self, payload: &[u8]) -> Result<()> {
        let (message, bytes) = record::split(self, payload)?;
        let is_known = |number| message.field(number).is_some();
        if !bytes.is_empty() && !Reader(bytes).has_field(&is_known)? {
            bail!("it has no field of {}, so it seems to be another message", message.name);
        }
        Ok(())
    }
}

fn normalized(file: File, types: &Types) -> String {
    text::print(&normalize(file, types))
}

/// Gives types their full names, and maps their entry messages.
fn compile_definitions(scope: &Scope<'_>, definitions: &mut Definitions, is_proto3: bool) {
    for message in &mut definitions.messages {
        let inner = Scope { types: scope.types, name: &full_name(scope.name, &message.name) };
        let in_oneofs = message.oneofs.iter_mut().flat_map(|oneof| &mut oneof.fields);
        for field in in_oneofs.chain(&mut message.fields) {
            inner.qualify(&mut field.type_name);
        }
        compile_definitions(&inner, &mut message.definitions, is_proto3);
        add_map_entries(inner.name, message, is_proto3);
    }
    for extend in &mut definitions.extends {
        scope.qualify(&mut extend.name);
        extend.fields.iter_mut().for_each(|field| scope.qualify(&mut field.type_name));
    }
}

fn add_map_entries(scope: &str, message: &mut Message, is_proto3: bool) {
    // From the last, so that the positions of the others stay true.
    for field in message.fields.iter_mut().rev() {
        let entry_name = |name: &str| camel_case(&format!("_{name}_entry"));
        let Some(mut entry) = field.map_entry(entry_name) else { continue };
        entry.fields.iter_mut().for_each(|it| it.label = (!is_proto3).then_some(Label::Optional));
        field.map_key = None;
        field.label = Some(Label::Repeated);
        field.type_name = format!(".{scope}.{}", entry.name);
        message.definitions.messages.insert(field.messages_before, entry);
    }
}
