//! Generates the code that finds the errors of a response, and the names of what a request concerns.

use crate::emit::ident;
use crate::schema::{Field, Message};

/// The fields that say what an error concerns, with the field of `ItemError` for each.
const SUBJECTS: [(&str, &str); 9] = [
    ("Name", "topic"),
    ("TopicName", "topic"),
    ("Topic", "topic"),
    ("TopicId", "topic_id"),
    ("GroupId", "group"),
    ("TransactionalId", "transactional_id"),
    ("PartitionIndex", "partition"),
    ("Partition", "partition"),
    ("Index", "partition"),
];

/// The method `Response::find_error`.
pub fn find_error(response: &Message) -> String {
    let body = visit(response, &response.fields, "self", "");
    match body.is_empty() {
        true => String::new(),
        false => format!(
            "fn find_error(&self, wanted: fn(i16) -> bool) -> Option<crate::ItemError<'_>> {{ {body} None }}"
        ),
    }
}

/// Code for one struct and those below it. `outer` has the assignments for the structs above it.
fn visit(message: &Message, fields: &[Field], value: &str, outer: &str) -> String {
    let mut subjects = outer.to_owned();
    for field in fields.iter().filter(|field| !field.is_array) {
        if let Some((_, subject)) = SUBJECTS.iter().find(|(name, _)| *name == field.name) {
            subjects += &format!("error.{subject} = {};", optional(field, value));
        }
    }
    let mut code = String::new();
    // That one only explains why a created topic's settings are not shown.
    for field in fields.iter().filter(|field| field.name != "TopicConfigErrorCode") {
        let name = ident(&field.name);
        if let Some(prefix) = field.name.strip_suffix("ErrorCode") {
            let text = fields.iter().find(|it| it.name == format!("{prefix}ErrorMessage"));
            let text = text.map_or_else(|| "None".to_owned(), |it| optional(it, value));
            code += &format!(
                "if {value}.{name} != 0 && wanted({value}.{name}) {{
                    let mut error = crate::ItemError::default();
                    error.code = {value}.{name}; error.message = {text}; {subjects}
                    return Some(error);
                }}"
            );
        } else if field.is_array {
            let shared = message.structs.iter().find(|it| it.name == field.element);
            let element = format!("{value}_");
            let inner = shared.map_or(&field.fields, |it| &it.fields);
            let inner = visit(message, inner, &element, &subjects);
            let flatten = if field.nullable.0.is_some() { ".flatten()" } else { "" };
            if !inner.is_empty() {
                code += &format!("for {element} in {value}.{name}.iter(){flatten} {{ {inner} }}");
            }
        }
    }
    code
}

/// An expression for an `Option` of a reference to the field.
fn optional(field: &Field, value: &str) -> String {
    let name = ident(&field.name);
    match field.nullable.0 {
        Some(_) => format!("{value}.{name}.as_ref()"),
        None => format!("Some(&{value}.{name})"),
    }
}

/// The method `Request::subject`. A Produce has none: a slice of its frame would keep its records in
/// memory.
pub fn subject(request: &Message) -> String {
    let field = |name: &str| {
        let is_named = |it: &&Field| it.name.trim_start_matches("V3AndBelow") == name;
        request.fields.iter().find(is_named)
    };
    let text = |name| field(name).map(|it| format!("{}.cloned()", optional(it, "self")));
    let (group, transactional_id) = (text("GroupId"), text("TransactionalId"));
    if request.name == "ProduceRequest" || (group.is_none() && transactional_id.is_none()) {
        return String::new();
    }
    let producer = field("ProducerId").zip(field("ProducerEpoch"));
    let producer = producer.map(|(id, epoch)| {
        format!("Some((self.{}, self.{}))", ident(&id.name), ident(&epoch.name))
    });
    let [group, transactional_id, producer] =
        [group, transactional_id, producer].map(|it| it.unwrap_or_else(|| "None".to_owned()));
    format!(
        "fn subject(&self) -> Option<crate::Subject> {{ Some(crate::Subject {{
            group: {group}, transactional_id: {transactional_id}, producer: {producer}
        }}) }}"
    )
}
