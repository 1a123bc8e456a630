//! One spelling for files that mean the same. Messages keep their order: records refer to it. `[P]`

use std::mem::take;

use indexmap::{IndexMap, IndexSet};
use ottla_types::Sort as _;

use super::ast::{
    Block, Constant, Definitions, Entries, Field, File, Label, Message, Range, Ranges, Setting,
    extension_name, full_name,
};
use super::types::{Kind, Types};

pub fn normalize(mut file: File, types: &Types) -> File {
    if !file.is_proto3() {
        file.syntax.clear();
    }
    for imports in [&mut file.imports, &mut file.public_imports] {
        imports.order();
        imports.dedup();
    }
    let scope = Scope { types, name: &file.package };
    scope.options(&mut file.options);
    scope.definitions(&mut file.definitions);
    for service in &mut file.services {
        scope.options(&mut service.options);
        for method in &mut service.methods {
            scope.qualify(&mut method.request.type_name);
            scope.qualify(&mut method.response.type_name);
            scope.options(&mut method.options);
        }
    }
    file
}

/// A package or message.
pub struct Scope<'a> {
    pub types: &'a Types,
    pub name: &'a str,
}

impl Scope<'_> {
    fn type_name(&self, kind: Kind) -> String {
        let dot = if matches!(kind, Kind::Scalar(_)) { "" } else { "." };
        [dot, self.types.name(kind)].concat()
    }

    pub fn qualify(&self, name: &mut String) {
        if let Some(kind) = self.types.resolve(self.name, name) {
            *name = self.type_name(kind);
        }
    }

    fn definitions(&self, definitions: &mut Definitions) {
        definitions.messages.iter_mut().for_each(|message| self.message(message));
        for enumeration in &mut definitions.enums {
            self.ranges(&mut enumeration.reserved);
            self.options(&mut enumeration.options);
            enumeration.values.order_by(|a, b| (a.number, &a.name).cmp(&(b.number, &b.name)));
            enumeration.values.iter_mut().for_each(|value| self.options(&mut value.options));
        }
        definitions.extends.iter_mut().for_each(|extend| self.qualify(&mut extend.name));
        join_extends(&mut definitions.extends);
        definitions.extends.iter_mut().for_each(|extend| self.fields(&mut extend.fields));
    }

    fn message(&self, message: &mut Message) {
        let inner = Scope { types: self.types, name: &full_name(self.name, &message.name) };
        inner.ranges(&mut message.reserved);
        inner.ranges(&mut message.extensions);
        inner.options(&mut message.options);
        inner.restore_maps(message);
        inner.fields(&mut message.fields);
        for oneof in &mut message.oneofs {
            inner.options(&mut oneof.options);
            inner.fields(&mut oneof.fields);
            if oneof.fields.is_empty() {
                // Without a name it is not printed, but the line break before it stays.
                oneof.name.clear();
            }
        }
        message.oneofs.order_by_key(|oneof| oneof.fields.first().map(|field| field.number));
        inner.definitions(&mut message.definitions);
    }

    /// A descriptor spells a map as a list of entry messages.
    fn restore_maps(&self, message: &mut Message) {
        let Some(linked) = self.types.message(self.name) else { return };
        let mut entries = IndexSet::new();
        for field in message.fields.iter_mut().filter(|field| field.label == Some(Label::Repeated))
        {
            if let Some(linked) =
                linked.fields.get(&field.number).filter(|linked| linked.name == field.name)
                && let Some((key, value)) = self.types.map(linked)
            {
                entries.insert(self.types.name(linked.kind));
                field.label = None;
                field.map_key = Some(self.type_name(key));
                field.type_name = self.type_name(value);
            }
        }
        let nested = &mut message.definitions.messages;
        nested.retain(|nested| !entries.contains(&*full_name(self.name, &nested.name)));
    }

    fn fields(&self, fields: &mut [Field]) {
        fields.order_by_key(|field| field.number);
        for field in fields {
            self.options(&mut field.options);
            match &mut field.group {
                Some(group) => self.message(group),
                None => self.qualify(&mut field.type_name),
            }
        }
    }

    /// One statement for each range. Those that share options stay together, so that none is copied.
    fn ranges(&self, statements: &mut Vec<Ranges>) {
        for mut ranges in take(statements) {
            for range in &mut ranges.items {
                if let Range::Numbers(first, last) = range {
                    last.take_if(|last| last == first);
                }
            }
            if ranges.options.is_empty() {
                let alone = |range| Ranges { items: vec![range], options: Vec::new() };
                statements.extend(ranges.items.into_iter().map(alone));
            } else {
                ranges.items.order();
                self.options(&mut ranges.options);
                statements.push(ranges);
            }
        }
        statements.order_by(|a, b| a.items.cmp(&b.items));
    }

    /// Sorts options by their full names, and makes one map of `(a).b = 1` and `(a).c = 2`.
    pub fn options(&self, options: &mut Vec<Setting>) {
        for option in options.iter_mut() {
            if let Some(name) = extension_name(&option.name)
                && let Some(name) = self.types.resolve_extension(self.name, name)
            {
                option.name = format!("({name})");
            }
        }
        options
            .order_by(|a, b| a.name.trim_matches(['(', ')']).cmp(b.name.trim_matches(['(', ')'])));
        for Setting { name, path, value } in take(options) {
            let depth = path.len();
            let value = path.into_iter().rfold(value, |value, part| {
                let key = extension_name(&part).map(|name| format!("[{name}]")).unwrap_or(part);
                Constant::Map(Entries::from([(key, value)]).into())
            });
            match options.last_mut() {
                Some(last) if last.name == name && depth > 0 => {
                    merge(&mut last.value, value, depth)
                }
                _ => options.push(Setting::new(name, value)),
            }
        }
        options.iter_mut().for_each(|option| constant(&mut option.value));
    }
}

/// Leaves one block for each extended message.
pub fn join_extends(extends: &mut Vec<Block>) {
    let mut positions = IndexMap::new();
    for mut extend in take(extends) {
        let position = *positions.entry(extend.name.clone()).or_insert(extends.len());
        match extends.get_mut(position) {
            Some(first) => first.fields.append(&mut extend.fields),
            None => extends.push(extend),
        }
    }
}

/// Merges `depth` levels of maps. Below them, a second value belongs to a repeated field.
fn merge(target: &mut Constant, value: Constant, depth: usize) {
    match (target, value) {
        (Constant::Map(target), Constant::Map(entries)) if depth > 0 => {
            for (key, value) in *entries {
                match target.get_mut(&key) {
                    Some(earlier) => merge(earlier, value, depth - 1),
                    None => _ = target.insert(key, value),
                }
            }
        }
        (target, value) => target.append(value),
    }
}

fn constant(value: &mut Constant) {
    match value {
        Constant::String(_) | Constant::Bytes(_) => {}
        Constant::Word(word) => *word = decimal(word).unwrap_or_else(|| take(word)),
        Constant::List(items) => {
            items.iter_mut().for_each(constant);
            if items.len() == 1 {
                *value = items.remove(0);
            }
        }
        Constant::Map(entries) => {
            entries.values_mut().for_each(constant);
            let mut sorted: Vec<_> = entries.drain(..).collect();
            sorted.order_by(|a, b| a.0.cmp(&b.0));
            entries.extend(sorted);
        }
    }
}

/// A finite number without prefix, exponent and needless zeros.
fn decimal(word: &str) -> Option<String> {
    let (sign, digits) = word.split_at(word.starts_with('-').into());
    let integer = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => u64::from_str_radix(&digits[2..], 16),
        [b'0', ..] => u64::from_str_radix(digits, 8),
        _ => digits.parse(),
    };
    match integer {
        Ok(integer) => Some(format!("{sign}{integer}")),
        Err(_) => Some(word.parse::<f64>().ok().filter(|number| number.is_finite())?.to_string()),
    }
}
