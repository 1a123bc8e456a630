//! Records from and to Protobuf's canonical JSON. `[P]`
//!
//! A record begins with the path to its message: a count, and an index for each level of nesting, all as
//! zigzag varints. A count of 0 stands for the file's first message.

mod check;
mod decode;
mod encode;
mod sample;
mod well_known;

pub use self::sample::sample;
use super::Schema;
use super::ast::{Message, full_name};
use super::types::Type;
use super::wire::{Reader, WireType, Writer, unzigzag, zigzag};
use crate::limits::check_record_size;
use crate::project::is_name_of;
use crate::{Result, bail, json};

pub fn decode(schema: &Schema, payload: &[u8], notation: crate::Notation) -> Result<String> {
    check_record_size(payload.len())?;
    let (message, rest) = split(schema, payload)?;
    decode::to_json(&schema.types, message, rest, notation)
}

pub fn check(schema: &Schema, payload: &[u8]) -> Result<()> {
    let (message, rest) = split(schema, payload)?;
    check::check(&schema.types, message, rest)
}

/// The message that the indexes at the start name, and the bytes after them.
pub fn split<'s, 'p>(schema: &'s Schema, payload: &'p [u8]) -> Result<(&'s Type, &'p [u8])> {
    let mut reader = Reader(payload);
    let count = unzigzag(reader.varint()?);
    if !(0..=super::MAX_NESTING as i64).contains(&count) {
        bail!("the record does not begin with message indexes");
    }
    let mut path = Vec::new();
    for _ in 0..count {
        path.push(unzigzag(reader.varint()?));
    }
    Ok((message_at(schema, &path)?, reader.0))
}

pub fn encode(schema: &Schema, json: &str, message: Option<&str>) -> Result<Vec<u8>> {
    let (message, mut out) = select(schema, message)?;
    out.reserve(json.len() / 2);
    let out = encode::from_json(&schema.types, message, &json::Node::parse(json)?, out)?;
    check_record_size(out.len())?;
    Ok(out)
}

/// A message and its indexes. Its name can lack the package.
pub fn select<'s>(schema: &'s Schema, message: Option<&str>) -> Result<(&'s Type, Vec<u8>)> {
    let mut path = Vec::new();
    if let Some(name) = message {
        let messages = &schema.file.definitions.messages;
        let name = name.trim_start_matches('.');
        let relative = name.strip_prefix(&format!("{}.", schema.file.package));
        let find = |name| path_to(messages, name);
        match relative.and_then(find).or_else(|| find(name)).or_else(|| find(nested(schema, name)?))
        {
            Some(found) if found == [0] => {}
            Some(found) => path = found,
            None => {
                let names: Vec<_> =
                    messages.iter().take(20).map(|message| &*message.name).collect();
                bail!("the schema has no message '{name:.100}', but [{}]", names.join(", "));
            }
        }
    }
    let mut out = Writer::default();
    out.bits(WireType::Varint, zigzag(path.len() as i64));
    path.iter().for_each(|index| out.bits(WireType::Varint, zigzag(*index)));
    Ok((message_at(schema, &path)?, out.0))
}

/// The name within the package of the only message whose name ends in this way.
fn nested<'s>(schema: &'s Schema, name: &str) -> Option<&'s str> {
    let own = schema.types.all().filter(|it| it.is_own && !it.is_enum);
    let mut found = own.filter(|it| is_name_of(name, &it.name));
    found.next().filter(|_| found.next().is_none()).map(Type::local_name)
}

fn path_to(mut messages: &[Message], name: &str) -> Option<Vec<i64>> {
    let mut path = Vec::new();
    for part in name.split('.') {
        let index = messages.iter().position(|message| message.name == part)?;
        messages = &messages[index].definitions.messages;
        path.push(index as i64);
    }
    Some(path)
}

fn message_at<'a>(schema: &'a Schema, path: &[i64]) -> Result<&'a Type> {
    let path = if path.is_empty() { &[0] } else { path };
    if let [index] = path
        && let Some(Some(id)) =
            usize::try_from(*index).ok().and_then(|it| schema.outer_messages.get(it))
        && let message @ Type { is_enum: false, .. } = schema.types.get(*id)
    {
        return Ok(message);
    }
    let mut definitions = &schema.file.definitions;
    let name = path.iter().try_fold(schema.file.package.clone(), |scope, index| {
        let message = definitions.messages.get(usize::try_from(*index).ok()?)?;
        definitions = &message.definitions;
        Some(full_name(&scope, &message.name))
    });
    match name.and_then(|name| schema.types.message(&name)) {
        Some(message) => Ok(message),
        None => bail!("the schema has no message at the indexes {path:?}"),
    }
}
