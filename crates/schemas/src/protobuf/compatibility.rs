//! Whether one schema can read the records of another, by the rules of Confluent's registry. `[P]`
//!
//! Messages and oneofs are matched by name, fields by number. A field that enters or leaves a oneof
//! counts as removed and added, so its type is not compared. Enums are just numbers; options,
//! extensions and services play no part, nor does the package of a message that a field uses.

use indexmap::IndexSet;

use super::Schema;
use super::ast::Label;
use super::types::{Field, Kind, Scalar, Type, Types};
use crate::limits::MAX_REASONS;
use crate::{Budget, Result};

pub fn compare(reader: &Schema, writer: &Schema, budget: &mut Budget) -> Result<Vec<String>> {
    let packages = [&reader.file.package, &writer.file.package];
    if packages[0] != packages[1] {
        let [reader, writer] = packages;
        return Ok(vec![format!(
            "PACKAGE_CHANGED: the reader's package is '{reader}', but the writer's is '{writer}'"
        )]);
    }
    let mut comparison = Comparison {
        reader: &reader.types,
        writer: &writer.types,
        messages: IndexSet::new(),
        reasons: Vec::new(),
    };
    for written in writer.types.all() {
        budget.spend(1)?;
        if written.is_own && !written.is_enum && !written.is_map_entry {
            comparison.messages.insert((&written.name, &written.name));
        }
    }
    let mut next = 0;
    while let Some(&(read_name, name)) = comparison.messages.get_index(next) {
        next += 1;
        let Some(written) = writer.types.message(name) else { continue };
        // A record names its message by an index into the schema's own file.
        let is_indexed = written.is_own && read_name == name;
        match reader.types.message(read_name).filter(|read| read.is_own || !is_indexed) {
            Some(read) => {
                budget.spend(1 + 2 * (read.fields.len() + written.fields.len()))?;
                comparison.fields(read, written);
                comparison.oneofs(read, written);
            }
            None => comparison.report("MESSAGE_REMOVED", name, "the reader lacks this message"),
        }
    }
    Ok(comparison.reasons)
}

struct Comparison<'a> {
    reader: &'a Types,
    writer: &'a Types,
    /// What is to be compared: the writer's own messages, then those that fields lead to.
    /// Each has the reader's name first.
    messages: IndexSet<(&'a str, &'a str)>,
    reasons: Vec<String>,
}

impl Comparison<'_> {
    fn report(&mut self, rule: &str, place: &str, problem: &str) {
        if self.reasons.len() < MAX_REASONS {
            self.reasons.push(format!("{rule} at {place}: {problem}"));
        }
    }

    fn report_field(&mut self, rule: &str, message: &Type, field: &Field, problem: &str) {
        self.report(
            rule,
            &format!("{}.{} (field {})", message.name, field.name, field.number),
            problem,
        );
    }

    fn fields(&mut self, reader: &Type, writer: &Type) {
        for written in writer.fields.values().filter(|field| !field.is_extension()) {
            match (declared(reader, written.number), oneof(writer, written)) {
                (Some(read), name) if oneof(reader, read) == name => {
                    self.field(reader, read, written)
                }
                (_, Some(name)) if reader.oneofs.contains(name) => {
                    let problem = format!("the reader's oneof '{name}' lacks this field");
                    self.report_field("ONEOF_FIELD_REMOVED", writer, written, &problem);
                }
                (None, _) if written.label == Some(Label::Required) => {
                    let problem = "the writer requires this field, but the reader lacks it";
                    self.report_field("REQUIRED_FIELD_REMOVED", writer, written, problem);
                }
                _ => {}
            }
        }
        for read in reader.required.iter().filter_map(|number| declared(reader, *number)) {
            if declared(writer, read.number).is_none_or(|written| written.oneof.is_some()) {
                let problem = "the reader requires this field, but the writer does not";
                self.report_field("REQUIRED_FIELD_ADDED", reader, read, problem);
            }
        }
    }

    /// A oneof keeps only one of the fields that the writer could set together.
    fn oneofs(&mut self, reader: &Type, writer: &Type) {
        let mut counts = vec![(0, 0); reader.oneofs.len()];
        for read in reader.fields.values() {
            if let (Some(index), Some(written)) = (read.oneof, declared(writer, read.number)) {
                let (moved, kept) = &mut counts[index];
                *(if written.oneof.is_none() { moved } else { kept }) += 1_usize;
            }
        }
        for (name, counts) in reader.oneofs.iter().zip(counts) {
            let rule = match counts {
                (2.., _) => "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
                (1, 1..) => "FIELD_MOVED_TO_EXISTING_ONEOF",
                _ => continue,
            };
            let problem = "the writer can set several fields of this oneof at once";
            self.report(rule, &format!("{}.{name}", reader.name), problem);
        }
    }

    fn field(&mut self, message: &Type, read: &Field, written: &Field) {
        let rule = match (self.reader.map(read), self.writer.map(written)) {
            (Some(read), Some(written)) => {
                self.broken_rule(read.0, written.0).or_else(|| self.broken_rule(read.1, written.1))
            }
            (None, None) => self.broken_rule(read.kind, written.kind).or_else(|| {
                // Lists of numbers can be packed, which a single number cannot read.
                let differ = read.label.zip(written.label).is_some_and(|(a, b)| a != b);
                (differ && read.kind.is_numeric()).then_some("FIELD_NUMERIC_LABEL_CHANGED")
            }),
            _ => Some("FIELD_KIND_CHANGED"),
        };
        if let Some(rule) = rule {
            let problem = format!(
                "the reader has '{}', but the writer has '{}'",
                describe(self.reader, read),
                describe(self.writer, written)
            );
            self.report_field(rule, message, read, &problem);
        }
    }

    fn broken_rule(&mut self, read: Kind, written: Kind) -> Option<&'static str> {
        match (encoding(read), encoding(written)) {
            (Some(read), Some(written)) => (read != written).then_some("FIELD_SCALAR_KIND_CHANGED"),
            (None, None) if read.wire_type() == written.wire_type() => {
                let read = self.reader.message(self.reader.name(read))?;
                let written = self.writer.message(self.writer.name(written))?;
                if read.local_name() != written.local_name() {
                    return Some("FIELD_NAMED_TYPE_CHANGED");
                }
                self.messages.insert((&read.name, &written.name));
                None
            }
            _ => Some("FIELD_KIND_CHANGED"),
        }
    }
}

fn declared(message: &Type, number: i32) -> Option<&Field> {
    message.fields.get(&number).filter(|field| !field.is_extension())
}

fn oneof<'a>(message: &'a Type, field: &Field) -> Option<&'a String> {
    message.oneofs.get_index(field.oneof?)
}

/// One type for all that can read each other; none for messages.
fn encoding(kind: Kind) -> Option<Scalar> {
    Some(match kind {
        Kind::Message(_) | Kind::Group(_) => return None,
        Kind::Enum(_)
        | Kind::Scalar(Scalar::Int32 | Scalar::Uint32 | Scalar::Uint64 | Scalar::Bool) => {
            Scalar::Int64
        }
        Kind::Scalar(Scalar::Sint32) => Scalar::Sint64,
        Kind::Scalar(Scalar::Sfixed32) => Scalar::Fixed32,
        Kind::Scalar(Scalar::Sfixed64) => Scalar::Fixed64,
        Kind::Scalar(Scalar::String) => Scalar::Bytes,
        Kind::Scalar(scalar) => scalar,
    })
}

fn describe(types: &Types, field: &Field) -> String {
    let group = if matches!(field.kind, Kind::Group(_)) { "group " } else { "" };
    match (types.map(field), field.label) {
        (Some((key, value)), _) => format!("map<{}, {}>", types.name(key), types.name(value)),
        (None, Some(label)) => format!("{} {group}{}", label.name(), types.name(field.kind)),
        (None, None) => format!("{group}{}", types.name(field.kind)),
    }
}
