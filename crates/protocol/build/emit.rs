//! Generates the Rust code of the messages: a module for each, with structs that encode and decode
//! themselves.

use std::fmt::Write as _;

/// Appends one line.
macro_rules! line {
    ($out:expr, $($format:tt)*) => {{
        let _ = writeln!($out, $($format)*);
    }};
}

use crate::errors;
use crate::schema::{Field, Message, Versions};

/// All messages, and the catalogue that lists them.
pub fn module(messages: &[Message]) -> String {
    let mut out = String::new();
    for message in messages {
        emit_message(&mut out, message);
    }
    emit_apis(&mut out, messages);
    out.push_str("/// Every message there is, by name.\n");
    emit_list(&mut out, "const CATALOGUE", "Entry", messages.iter());
    out.push_str("/// The messages that are stored in logs.\n");
    emit_list(
        &mut out,
        "static RECORD_TYPES",
        "RecordType",
        messages.iter().filter(|it| is_record(it)),
    );
    out
}

/// A list with an `element` of `catalogue.rs` for each message.
fn emit_list<'m>(
    out: &mut String,
    item: &str,
    element: &str,
    messages: impl Iterator<Item = &'m Message>,
) {
    line!(out, "pub {item}: &[crate::catalogue::{element}] = &[");
    for message in messages {
        line!(
            out,
            "crate::catalogue::{element}::of::<{}::{}>(crate::catalogue::Kind::{}),",
            snake(&message.name),
            message.name,
            camel(&message.kind)
        );
    }
    out.push_str("];\n");
}

/// `Request` and `Response` for the two messages of each API, and the requests by the API's name.
fn emit_apis(out: &mut String, messages: &[Message]) {
    let path = |name: &str| format!("{}::{name}", snake(name));
    let mut aliases = String::new();
    let mut responses = String::new();
    for response in messages.iter().filter(|message| message.kind == "response") {
        let api =
            response.name.strip_suffix("Response").expect("a response is named after its API");
        let setter = match response.fields.iter().any(|field| field.name == "ThrottleTimeMs") {
            true => {
                "#[inline] fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }"
            }
            false => "",
        };
        let find_error = errors::find_error(response);
        let request = format!("{api}Request");
        let subject = messages.iter().find(|it| it.name == request).map(errors::subject);
        let subject = subject.expect("a response has a request");
        let (request, response) = (path(&request), path(&response.name));
        line!(out, "impl crate::Response for {response} {{ {setter} {find_error} }}");
        line!(
            out,
            "impl crate::Request for {request} {{
                const API: crate::apis::Api = crate::apis::Api::{api};
                type Response = {response};
                {subject}
            }}"
        );
        line!(aliases, "pub use super::{request} as {api};");
        line!(responses, "pub use super::{response} as {api};");
    }
    line!(out, "/// Each request under the name of its API.\npub mod requests {{\n{aliases}}}");
    line!(out, "/// The same for responses.\npub mod responses {{\n{responses}}}");
}

/// True for what is stored in logs, which tools print as JSON.
fn is_record(message: &Message) -> bool {
    !["request", "response", "header"].contains(&message.kind.as_str())
}

/// The properties of a message that determine the code of its fields.
#[derive(Clone, Copy)]
struct Scope {
    versions: Versions,
    flexible: Versions,
    /// The structs can be written as JSON.
    has_json: bool,
}

fn emit_message(out: &mut String, message: &Message) {
    let has_json = is_record(message);
    let scope = Scope { versions: message.versions, flexible: message.flexible, has_json };
    let (low, high) = message.versions.0.expect("a message has versions");
    line!(
        out,
        "/// {} ({}{}), versions {low} to {high}.\npub mod {} {{\nuse crate::codec::*;\n",
        message.name,
        message.kind,
        message.key.map_or_default(|key| format!(" {key}")),
        snake(&message.name)
    );
    emit_struct(out, &message.name, &message.fields, scope);
    for shared in &message.structs {
        emit_struct(out, &shared.name, &shared.fields, scope);
    }
    let key = message.key.map_or_else(|| "None".to_owned(), |key| format!("Some({key})"));
    line!(
        out,
        "impl Message for {name} {{
            const NAME: &'static str = \"{name}\";
            const KEY: Option<i16> = {key};
            const VERSIONS: std::ops::RangeInclusive<i16> = {low}..={high};
            const NEWEST_UNSTABLE: bool = {unstable};
            fn is_flexible(version: i16) -> bool {{ let _ = version; {flexible} }}
        }}\n}}",
        name = message.name,
        unstable = message.newest_unstable,
        flexible = condition(message.flexible, Versions::ALL).unwrap_or_else(|| "true".to_owned()),
    );
}

/// A struct, its nested structs, and their code.
fn emit_struct(out: &mut String, name: &str, fields: &[Field], scope: Scope) {
    let has_tags = scope.flexible.0.is_some();
    line!(out, "/// {name}.\n#[derive(Clone, Debug, PartialEq)]\npub struct {name} {{");
    for field in fields {
        line!(out, "/// {}\npub {}: {},", describe(field), ident(&field.name), rust_type(field));
    }
    if has_tags {
        out.push_str("/// Tagged fields that this schema does not know, kept as they came.\npub unknown_tagged_fields: Vec<RawTaggedField>,\n");
    }
    line!(out, "}}\nimpl Default for {name} {{ fn default() -> Self {{ Self {{");
    for field in fields {
        line!(out, "{}: {},", ident(&field.name), default_of(field));
    }
    if has_tags {
        out.push_str("unknown_tagged_fields: Vec::new(),\n");
    }
    out.push_str("} } }\n");
    emit_field_impl(out, name, fields, scope);
    if scope.has_json {
        emit_json(out, name, fields, scope);
    }
    for field in fields.iter().filter(|field| !field.fields.is_empty()) {
        let inner = Scope { versions: scope.versions.and(field.versions), ..scope };
        emit_struct(out, &field.element, &field.fields, inner);
    }
}

/// Code that writes the fields of a version; tagged ones only if they differ from their default.
fn emit_json(out: &mut String, name: &str, fields: &[Field], scope: Scope) {
    line!(
        out,
        "impl crate::json::Json for {name} {{
        fn json(&self, out: &mut String, version: i16) {{
        let {mutable}object = crate::json::Object::new(out, version);",
        mutable = if fields.is_empty() { "" } else { "mut " }
    );
    for field in fields {
        let ident = ident(&field.name);
        let key = field.name[..1].to_lowercase() + &field.name[1..];
        let present = condition(field.versions, scope.versions);
        let changed = field.tag.map(|_| format!("self.{ident} != {}", default_of(field)));
        let conditions: Vec<_> = present.into_iter().chain(changed).collect();
        let write = format!("object.field(\"{key}\", &self.{ident});");
        match conditions.is_empty() {
            true => line!(out, "{write}"),
            false => line!(out, "if {} {{ {write} }}", conditions.join(" && ")),
        }
    }
    out.push_str("object.end(); } }\n");
}

fn emit_field_impl(out: &mut String, name: &str, fields: &[Field], scope: Scope) {
    let flexible = condition(scope.flexible, scope.versions);
    let flexible = flexible.unwrap_or_else(|| "true".to_owned());
    line!(
        out,
        "impl Field for {name} {{
        fn read(r: &mut Reader, version: i16, _flexible: bool) -> Result<Self, DecodeError> {{
        let flexible = {flexible};
        let mut s = Self::default();"
    );
    for field in fields.iter().filter(|field| field.tag.is_none()) {
        let read = format!("s.{} = {};", ident(&field.name), read_expression(field, scope));
        match condition(field.versions, scope.versions) {
            Some(condition) => line!(out, "if {condition} {{ {read} }}"),
            None => line!(out, "{read}"),
        }
    }
    if scope.flexible.0.is_some() {
        emit_tagged_read(out, fields, scope);
    }
    out.push_str("let _ = (flexible, version); Ok(s) }\n");
    line!(
        out,
        "fn write(&self, w: &mut Writer, version: i16, _flexible: bool) -> Result<(), EncodeError> {{
        let flexible = {flexible};"
    );
    for field in fields.iter().filter(|field| field.tag.is_none()) {
        emit_write(out, field, scope);
    }
    if scope.flexible.0.is_some() {
        emit_tagged_write(out, fields, scope);
    }
    line!(out, "let _ = (flexible, version); let _ = w; Ok(()) }} }}\nimpl Struct for {name} {{}}");
}

/// Code that reads the tag buffer; known tags set their fields.
fn emit_tagged_read(out: &mut String, fields: &[Field], scope: Scope) {
    if fields.iter().all(|field| field.tag.is_none()) {
        out.push_str("if flexible { r.unknown_tagged_fields(&mut s.unknown_tagged_fields)?; }\n");
        return;
    }
    out.push_str(
        "if flexible { let mut unknown = Vec::new();\nr.tagged_fields(&mut |tag, r| { match tag {\n",
    );
    for field in fields {
        let Some(tag) = field.tag else { continue };
        let guard = condition(field.versions, scope.versions.and(scope.flexible));
        let guard = guard.map_or_default(|condition| format!("if {condition}"));
        let read = if is_nullable_struct(field) {
            "read_tagged_struct(r, version)?"
        } else {
            "Field::read(r, version, true)?"
        };
        line!(out, "{tag} {guard} => s.{} = {read},", ident(&field.name));
    }
    out.push_str("_ => unknown.push(r.raw_tagged_field(tag)),\n} Ok(()) })?;\ns.unknown_tagged_fields = unknown; }\n");
}

fn emit_tagged_write(out: &mut String, fields: &[Field], scope: Scope) {
    out.push_str("if flexible {\n");
    let tagged: Vec<&Field> = fields.iter().filter(|field| field.tag.is_some()).collect();
    if tagged.is_empty() {
        out.push_str("w.raw_tagged_fields(&self.unknown_tagged_fields); }\n");
        return;
    }
    out.push_str("let mut tagged = Tagged::default();\n");
    for field in &tagged {
        let name = ident(&field.name);
        let guard = condition(field.versions, scope.versions.and(scope.flexible));
        let guard = guard.map_or_default(|condition| format!("({condition}) && "));
        let write = if is_nullable_struct(field) {
            format!("write_tagged_struct(&self.{name}, w, version)")
        } else {
            format!("self.{name}.write(w, version, true)")
        };
        line!(
            out,
            "if {guard}self.{name} != {} {{ tagged.add({}, |w| {write})?; }}",
            default_of(field),
            field.tag.unwrap_or_default()
        );
    }
    out.push_str("tagged.finish(w, &self.unknown_tagged_fields); }\n");
    for field in tagged.iter().filter(|field| !field.ignorable) {
        let present = scope.versions.and(scope.flexible).and(field.versions);
        if let Some(present) = condition(present, scope.versions) {
            line!(out, "if !({present}) {{ {} }}", refuse(field));
        }
    }
}

/// Code that writes a field, or returns an error if this version does not have it.
fn emit_write(out: &mut String, field: &Field, scope: Scope) {
    let name = ident(&field.name);
    let here = scope.versions.and(field.versions);
    let flexible = if field.never_flexible { "false" } else { "flexible" };
    let plain = match field.name.ends_with("ErrorMessage") {
        true => format!("write_error_message(self.{name}.as_ref(), w, {flexible})?;"),
        false => format!("self.{name}.write(w, version, {flexible})?;"),
    };
    let strict = format!(
        "self.{name}.as_ref().ok_or(EncodeError::Null {{ field: \"{}\" }})?.write(w, version, {flexible})?;",
        field.name
    );
    let write = if field.nullable.0.is_none() {
        plain
    } else {
        match condition(field.nullable, here) {
            None => plain,
            Some(nullable) => format!("if {nullable} {{ {plain} }} else {{ {strict} }}"),
        }
    };
    match condition(field.versions, scope.versions) {
        None => line!(out, "{write}"),
        Some(present) if field.ignorable => line!(out, "if {present} {{ {write} }}"),
        Some(present) => {
            line!(out, "if {present} {{ {write} }} else {{ {} }}", refuse(field))
        }
    }
}

fn refuse(field: &Field) -> String {
    format!(
        "if self.{} != {} {{ return Err(EncodeError::NotInVersion {{ field: \"{}\", version }}); }}",
        ident(&field.name),
        default_of(field),
        field.name
    )
}

fn read_expression(field: &Field, scope: Scope) -> String {
    let flexible = if field.never_flexible { "false" } else { "flexible" };
    let plain = format!("Field::read(r, version, {flexible})?");
    if field.nullable.0.is_none() {
        return plain;
    }
    match condition(field.nullable, scope.versions.and(field.versions)) {
        None => plain,
        Some(nullable) => format!("if {nullable} {{ {plain} }} else {{ Some({plain}) }}"),
    }
}

/// The condition that `version` is in `range`, if it is in `known`; `None` if it always holds.
fn condition(range: Versions, known: Versions) -> Option<String> {
    if range.covers(known) {
        return None;
    }
    let Some((low, high)) = range.0 else { return Some("false".to_owned()) };
    let (known_low, known_high) = known.0.unwrap_or((0, i16::MAX));
    Some(match (low > known_low, high < known_high) {
        (true, true) if low == high => format!("version == {low}"),
        (true, true) => format!("({low}..={high}).contains(&version)"),
        (true, false) => format!("version >= {low}"),
        (false, true) => format!("version <= {high}"),
        (false, false) => return None,
    })
}

fn is_primitive(element: &str) -> bool {
    element.starts_with(|first: char| first.is_ascii_lowercase())
}

fn is_nullable_struct(field: &Field) -> bool {
    field.nullable.0.is_some() && !field.is_array && !is_primitive(&field.element)
}

fn rust_type(field: &Field) -> String {
    let plain = plain_type(field);
    if field.nullable.0.is_some() { format!("Option<{plain}>") } else { plain }
}

/// The type of a value without null.
fn plain_type(field: &Field) -> String {
    let element = match field.element.as_str() {
        "int8" => "i8",
        "int16" => "i16",
        "int32" => "i32",
        "int64" => "i64",
        "uint16" => "u16",
        "uint32" => "u32",
        "float64" => "f64",
        "string" => "Str",
        "bytes" => "Bytes",
        "records" => "Records",
        "uuid" => "Uuid",
        other => other,
    };
    if field.is_array { format!("Vec<{element}>") } else { element.to_owned() }
}

fn default_of(field: &Field) -> String {
    let plain = match field.default.as_deref() {
        Some("null") => return "None".to_owned(),
        Some(value)
            if !field.is_array && is_primitive(&field.element) && field.element != "string" =>
        {
            value.to_owned()
        }
        Some(value) if field.element == "string" => format!("Str::from(\"{value}\")"),
        _ => format!("<{}>::default()", plain_type(field)),
    };
    if field.nullable.0.is_some() { format!("Some({plain})") } else { plain }
}

/// The documentation of a field: its line in the schema.
fn describe(field: &Field) -> String {
    let mut text = format!("{}{}", if field.is_array { "array of " } else { "" }, field.element);
    if let Some((low, high)) = field.versions.0
        && field.versions != Versions::ALL
    {
        let end = if high == i16::MAX { "on".to_owned() } else { format!("to {high}") };
        let _ = write!(text, ", from version {low} {end}");
    }
    if let Some(tag) = field.tag {
        let _ = write!(text, ", tag {tag}");
    }
    if let Some(default) = &field.default {
        let _ = write!(text, ", default {default}");
    }
    text
}

/// A field's name in Rust.
pub fn ident(name: &str) -> String {
    let name = snake(name);
    match name.as_str() {
        "type" | "match" | "move" | "ref" | "self" => format!("r#{name}"),
        _ => name,
    }
}

/// `LogAppendTimeMs` to `log_append_time_ms`.
fn snake(name: &str) -> String {
    let characters: Vec<char> = name.chars().collect();
    let mut out = String::new();
    for (at, &character) in characters.iter().enumerate() {
        let before = at.checked_sub(1).map(|before| characters[before]);
        let after = characters.get(at + 1);
        let starts_word = character.is_ascii_uppercase()
            && before.is_some_and(|before| {
                !before.is_ascii_uppercase() || after.is_some_and(char::is_ascii_lowercase)
            });
        if starts_word {
            out.push('_');
        }
        out.push(character.to_ascii_lowercase());
    }
    out
}

/// `coordinator-key` to `CoordinatorKey`.
fn camel(kind: &str) -> String {
    kind.split('-').map(|word| word[..1].to_uppercase() + &word[1..]).collect()
}
