//! Collects the types of all files, and then resolves the names in their fields. `[P]`
//!
//! As in Confluent's registry, imports play no part: a file sees the types of all references and the
//! built-in ones. Of two files that define a name, the later one counts.

use std::borrow::Cow;

use super::{Field, Kind, Scalar, Type, Types};
use crate::protobuf::ast::{
    self, Block, Definitions, File, Label, Message, Setting, feature, full_name, option,
};
use crate::protobuf::{check_name_length, nested, text};
use crate::{Result, bail};

impl Types {
    pub fn link(file: &File, references: &[File]) -> Result<Self> {
        let mut linker = Linker::default();
        for reference in references {
            linker.declare_file(reference, false)?;
        }
        linker.declare_file(file, true)?;
        let mut types = linker.finish();
        for method in file.services.iter().flat_map(|service| &service.methods) {
            for name in [&method.request.type_name, &method.response.type_name] {
                if types.resolve(&file.package, name).is_none() {
                    types.flaw.get_or_insert_with(|| unknown_type(&method.name, name));
                }
            }
        }
        Ok(types)
    }
}

/// `source` has several files, with an empty line between them.
pub fn builtin(source: &str) -> Result<Types> {
    let source = source.replace('\r', "");
    let files = source.split("\n\n").map(|file| text::parse(file, &mut 0));
    let files = files.collect::<Result<Vec<_>>>()?;
    let mut linker = Linker::default();
    linker.types.is_builtin = true;
    files.iter().try_for_each(|file| linker.declare_file(file, true))?;
    let mut types = linker.finish();
    types.validate()?;
    types.types.values_mut().for_each(|builtin| builtin.is_own = false);
    Ok(types)
}

/// The name of a field in JSON.
pub fn camel_case(name: &str) -> String {
    let mut parts = name.split('_');
    let mut result = String::from(parts.next().unwrap_or_default());
    for part in parts {
        let mut rest = part.chars();
        result.extend(rest.next().map(|c| c.to_ascii_uppercase()));
        result.push_str(rest.as_str());
    }
    result
}

fn unknown_type(user: &str, name: &str) -> String {
    format!("{user} uses the type {name}, which neither the schema nor a reference defines")
}

/// No message that is written out can have this name.
fn entry_name(field: &str) -> String {
    format!("{field}[]")
}

fn is_delimited(options: &[Setting]) -> Option<bool> {
    feature(options, "message_encoding").map(|it| it == "DELIMITED")
}

/// The file that a declaration is in.
#[derive(Clone, Copy, Default)]
struct Origin {
    is_own: bool,
    is_proto3: bool,
    local_start: usize,
    /// Its fields encode messages as groups, unless they say otherwise.
    is_delimited: bool,
}

#[derive(Default)]
struct Linker<'a> {
    types: Types,
    origin: Origin,
    /// At the index of each type; nothing for an enum.
    messages: Vec<Option<(Origin, Cow<'a, Message>)>>,
    /// Each with its scope.
    extends: Vec<(Origin, String, &'a Block)>,
}

impl<'a> Linker<'a> {
    fn declare_file(&mut self, file: &'a File, is_own: bool) -> Result<()> {
        let is_delimited = is_delimited(&file.options).unwrap_or(false);
        let local_start = full_name(&file.package, "").len();
        self.origin = Origin { is_own, is_proto3: file.is_proto3(), local_start, is_delimited };
        checked_name("", &file.package)?;
        if file.package.starts_with('.') {
            bail!("the package {} begins with a dot", file.package);
        }
        self.declare_all(&file.package, &file.definitions)
    }

    fn declare_all(&mut self, scope: &str, definitions: &'a Definitions) -> Result<()> {
        for message in &definitions.messages {
            self.declare_message(scope, message)?;
        }
        for enumeration in &definitions.enums {
            let declared = self.declare(checked_name(scope, &enumeration.name)?, None);
            for value in &enumeration.values {
                declared.constants.entry(value.number).or_insert_with(|| value.name.clone());
                declared.numbers.insert(value.name.clone(), value.number);
            }
        }
        for extend in &definitions.extends {
            for field in &extend.fields {
                self.types.extensions.insert(checked_name(scope, &field.name)?);
                self.declare_implied(scope, field)?;
            }
            self.extends.push((self.origin, scope.into(), extend));
        }
        Ok(())
    }

    fn declare_message(&mut self, scope: &str, message: &'a Message) -> Result<()> {
        let name = checked_name(scope, &message.name)?;
        self.declare(name.clone(), Some(Cow::Borrowed(message)));
        let count = self.messages.len();
        for (field, _) in message.all_fields() {
            self.declare_implied(&name, field)?;
        }
        self.declare_all(&name, &message.definitions)?;
        if message.is_map_entry() && self.messages.len() > count {
            self.note_flaw(format!("the map entry {name} defines types"));
        }
        Ok(())
    }

    /// Groups and maps define a message, too.
    fn declare_implied(&mut self, scope: &str, field: &'a ast::Field) -> Result<()> {
        if let Some(entry) = field.map_entry(entry_name) {
            nested(field.name.matches('.').count())?;
            self.declare(full_name(scope, &entry.name), Some(Cow::Owned(entry)));
        }
        field.group.as_ref().map_or(Ok(()), |group| self.declare_message(scope, group))
    }

    fn declare(&mut self, name: String, message: Option<Cow<'a, Message>>) -> &mut Type {
        let declared = Type {
            name: name.clone(),
            local_start: self.origin.local_start,
            is_enum: message.is_none(),
            is_map_entry: message.as_deref().is_some_and(Message::is_map_entry),
            is_own: self.origin.is_own,
            ..Type::default()
        };
        let (index, earlier) = self.types.types.insert_full(name, declared);
        if let Some(earlier) = earlier.filter(|earlier| earlier.is_own) {
            self.note_flaw(format!("{} is defined twice", earlier.name));
        }
        self.messages.resize(self.types.types.len(), None);
        self.messages[index] = message.map(|message| (self.origin, message));
        &mut self.types.types[index]
    }

    fn note_flaw(&mut self, flaw: String) {
        if self.origin.is_own {
            self.types.flaw.get_or_insert(flaw);
        }
    }

    fn finish(mut self) -> Types {
        for (index, entry) in std::mem::take(&mut self.messages).into_iter().enumerate() {
            let Some((origin, message)) = entry else { continue };
            self.origin = origin;
            let scope = self.types.types[index].name.clone();
            for (field, oneof) in message.all_fields() {
                let oneofs = &mut self.types.types[index].oneofs;
                let oneof = oneof.map(|at| oneofs.insert_full(message.oneofs[at].name.clone()).0);
                let field = self.field(&scope, field);
                self.add(index, Field { oneof, ..field });
            }
        }
        for (origin, scope, extend) in std::mem::take(&mut self.extends) {
            self.origin = origin;
            self.extend(&scope, extend);
        }
        self.types
    }

    fn extend(&mut self, scope: &str, extend: &Block) {
        let Some(Kind::Message(id)) = self.types.resolve(scope, &extend.name) else {
            self.note_flaw(unknown_type("an extension", &extend.name));
            return;
        };
        for field in &extend.fields {
            let field = self.field(scope, field);
            let name = full_name(scope, &field.name);
            // Custom options extend built-in messages, which stay as they are.
            if id.is_builtin == self.types.is_builtin {
                self.add(
                    id.index,
                    Field { name: format!("({name})"), json_name: format!("[{name}]"), ..field },
                );
            }
        }
    }

    fn field(&mut self, scope: &str, field: &ast::Field) -> Field {
        let implied = |name: &str| self.types.find(&full_name(scope, name));
        let mut name = field.name.clone();
        let mut label = field.label;
        let kind = if field.group.is_some() {
            name.make_ascii_lowercase();
            implied(&field.name).map(Kind::Group)
        } else if field.map_key.is_some() {
            label = Some(Label::Repeated);
            implied(&entry_name(&name)).map(Kind::Message)
        } else {
            self.types.resolve(scope, &field.type_name)
        };
        // A registry holds maps of maps, though they have no encoding.
        let is_unknown = kind.is_none() && !field.type_name.starts_with("map<");
        if is_unknown {
            self.note_flaw(unknown_type(&full_name(scope, &name), &field.type_name));
        }
        let kind = match kind.unwrap_or(Kind::Scalar(Scalar::Bytes)) {
            // Maps and their values always have a length.
            Kind::Message(id)
                if is_delimited(&field.options).unwrap_or(self.origin.is_delimited)
                    && !self.types.get(id).is_map_entry
                    && !self.types.message(scope).is_some_and(|it| it.is_map_entry) =>
            {
                Kind::Group(id)
            }
            kind => kind,
        };
        let packs =
            option(&field.options, "packed").map_or(self.origin.is_proto3, |on| on == "true");
        let json_name =
            option(&field.options, "json_name").map_or_else(|| camel_case(&name), String::from);
        let is_packed = packs && kind.is_numeric();
        let unknown_type = is_unknown.then(|| field.type_name.as_str().into());
        let number = field.number;
        Field { name, json_name, number, label, kind, oneof: None, is_packed, unknown_type }
    }

    /// Normalizing removes the entry message of a map, so nothing else may need it.
    fn misuses_map_entry(&self, message: &Type, field: &Field) -> bool {
        let Kind::Message(id) = field.kind else { return false };
        let entry = self.types.get(id);
        let is_map = field.is_repeated()
            && !field.is_extension()
            && !message.fields.contains_key(&field.number)
            && entry.name.rsplit_once('.').is_some_and(|(parent, _)| parent == message.name);
        entry.is_map_entry && !is_map
    }

    fn add(&mut self, index: usize, field: Field) {
        let message = &self.types.types[index];
        if !field.is_extension()
            && message.field_named(&field.name).is_some_and(|other| other.name == field.name)
        {
            self.note_flaw(format!("{}.{} is defined twice", message.name, field.name));
        } else if self.misuses_map_entry(message, &field) {
            self.note_flaw(format!("{}.{} is no valid map", message.name, field.name));
        }
        let message = &mut self.types.types[index];
        if message.fields.contains_key(&field.number) {
            return;
        }
        message.has_name_clash |=
            [&field.name, &field.json_name].iter().any(|name| message.numbers.contains_key(*name));
        message.numbers.entry(field.json_name.clone()).or_insert(field.number);
        message.numbers.insert(field.name.clone(), field.number);
        if field.label == Some(Label::Required) {
            message.required.push(field.number);
        }
        message.fields.insert(field.number, field);
    }
}

/// A look-up tries each part of its scope, so their number and length are limited.
fn checked_name(scope: &str, name: &str) -> Result<String> {
    let name = full_name(scope, name);
    // Normalized, it has a leading dot.
    check_name_length(&format!(".{name}"))?;
    nested(name.matches('.').count())?;
    Ok(name)
}
