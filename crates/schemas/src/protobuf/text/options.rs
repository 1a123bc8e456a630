//! Reads options and their values. `[P]`

use super::scanner::Scanner;
use crate::Result;
use crate::protobuf::ast::{Constant, Entries, Setting};
use crate::protobuf::nested;

/// Reads a statement `option` if one follows.
pub fn take_statement(input: &mut Scanner<'_>, options: &mut Vec<Setting>) -> Result<bool> {
    let found = input.take_word("option");
    if found {
        options.push(setting(input)?);
        input.expect(';')?;
    }
    Ok(found)
}

/// The options in `[]`, if there are any.
pub fn bracketed(input: &mut Scanner<'_>) -> Result<Vec<Setting>> {
    let mut options = Vec::new();
    if input.take('[') {
        while options.is_empty() || input.take(',') {
            options.push(setting(input)?);
        }
        input.expect(']')?;
    }
    Ok(options)
}

fn setting(input: &mut Scanner<'_>) -> Result<Setting> {
    let mut path = Vec::new();
    loop {
        let mut continues = false;
        if input.take('(') {
            path.push(format!("({})", input.type_name()?));
            input.expect(')')?;
        } else {
            let word = input.word("the name of an option")?;
            continues = word.ends_with('.');
            path.extend(word.split_terminator('.').map(String::from));
        }
        nested(path.len())?;
        if !continues && !input.take('.') {
            break;
        }
    }
    if path.iter().any(|part| part.is_empty() || part.contains('+')) {
        return Err(input.error("the name of the option is invalid"));
    }
    let name = path.remove(0);
    // Each part counts as the map that it becomes when it is normalized.
    path.iter().try_for_each(|_| input.count_declaration())?;
    input.expect('=')?;
    Ok(Setting { value: value(input, path.len())?, name, path })
}

fn value(input: &mut Scanner<'_>, depth: usize) -> Result<Constant> {
    if !input.take('[') {
        return item(input, depth);
    }
    let mut items = Vec::new();
    while !input.take(']') {
        items.push(item(input, depth)?);
        if input.peek() != Some(']') {
            input.expect(',')?;
        }
    }
    if items.is_empty() {
        input.count_declaration()?;
    }
    Ok(Constant::List(items))
}

fn item(input: &mut Scanner<'_>, depth: usize) -> Result<Constant> {
    input.count_declaration()?;
    if input.take('{') {
        map(input, '}', nested(depth)?)
    } else if input.take('<') {
        map(input, '>', nested(depth)?)
    } else if input.has_string() {
        let text = String::from_utf8(input.bytes()?);
        Ok(text.map_or_else(|error| Constant::Bytes(error.into_bytes()), Constant::String))
    } else {
        input.word("a value").map(Constant::Word)
    }
}

fn map(input: &mut Scanner<'_>, end: char, depth: usize) -> Result<Constant> {
    let mut entries = Box::<Entries>::default();
    while !input.take(end) {
        let key = key(input)?;
        if !matches!(input.peek(), Some('{' | '<' | '[')) {
            input.expect(':')?;
        }
        let value = value(input, depth)?;
        match entries.get_mut(&key) {
            Some(earlier) => earlier.append(value),
            None => _ = entries.insert(key, value),
        }
        _ = input.take(',') || input.take(';');
    }
    Ok(Constant::Map(entries))
}

/// A field, or in `[]` an extension or the URL of a type.
fn key(input: &mut Scanner<'_>) -> Result<String> {
    if !input.take('[') {
        return input.word("the name of a field");
    }
    let mut name = input.type_name()?;
    if input.take('/') {
        name = format!("{name}/{}", input.type_name()?);
    }
    input.expect(']')?;
    Ok(format!("[{name}]"))
}
