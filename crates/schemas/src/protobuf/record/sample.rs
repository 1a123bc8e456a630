//! A message as JSON with each field, and with the first of each oneof. `[P]`

use indexmap::IndexSet;

use super::well_known::WellKnown;
use crate::json::{write_key, write_string};
use crate::limits::{SAMPLE_VALUES, check_record_size, deeper};
use crate::protobuf::ast::Label;
use crate::protobuf::types::{Field, Kind, Scalar, Type, Types};
use crate::{Budget, Result};

pub fn sample(types: &Types, message: &Type) -> Result<String> {
    let budget = Budget::default();
    let mut sampler = Sampler { types, path: Vec::new(), values: 0, budget, out: String::new() };
    sampler.message(message)?;
    Ok(sampler.out)
}

/// For the built-in messages that readers cannot convert if all their fields are zero.
fn valid_value(message: &Type) -> Option<&'static str> {
    Some(match message.name.as_str() {
        _ if message.is_own => return None,
        "confluent.type.Decimal" => r#"{"value":"AA==","precision":1,"scale":0}"#,
        "google.type.Decimal" => r#"{"value":"0"}"#,
        "google.type.Date" => r#"{"year":1970,"month":1,"day":1}"#,
        "google.type.DateTime" => r#"{"year":1970,"month":1,"day":1,"hours":0,"minutes":0}"#,
        "google.type.Fraction" => r#"{"numerator":0,"denominator":1}"#,
        "google.type.Money" => r#"{"currencyCode":"USD","units":0,"nanos":0}"#,
        _ => return None,
    })
}

struct Sampler<'a> {
    types: &'a Types,
    /// The messages around the current value.
    path: Vec<&'a str>,
    values: usize,
    budget: Budget,
    out: String,
}

impl<'a> Sampler<'a> {
    fn message(&mut self, message: &'a Type) -> Result<()> {
        deeper(self.path.len())?;
        self.path.push(&message.name);
        match WellKnown::of(message) {
            Some(WellKnown::Wrapper(field)) => self.field(field)?,
            Some(WellKnown::Timestamp) => write_string(&mut self.out, "1970-01-01T00:00:00Z"),
            Some(WellKnown::Duration) => write_string(&mut self.out, "0s"),
            Some(WellKnown::FieldMask | WellKnown::Value) => write_string(&mut self.out, ""),
            Some(WellKnown::Any) => self.out.push_str("{}"),
            None if let Some(json) = valid_value(message) => self.out.push_str(json),
            None => self.members(message)?,
        }
        self.path.pop();
        Ok(())
    }

    fn members(&mut self, message: &Type) -> Result<()> {
        let mut oneofs = IndexSet::new();
        self.out.push('{');
        for field in message.fields.values() {
            self.budget.spend(self.path.len())?;
            let kind = self.types.map(field).map_or(field.kind, |(_, value)| value);
            let is_wanted = self.values < SAMPLE_VALUES
                && !self.path.contains(&self.types.name(kind))
                && field.oneof.is_none_or(|oneof| oneofs.insert(oneof));
            if is_wanted || field.label == Some(Label::Required) {
                let is_unique = message.numbers.get(&field.json_name) == Some(&field.number);
                write_key(&mut self.out, if is_unique { &field.json_name } else { &field.name });
                self.field(field)?;
            }
        }
        self.out.push('}');
        Ok(())
    }

    fn field(&mut self, field: &Field) -> Result<()> {
        if let Some((key, value)) = self.types.map(field) {
            self.out.push_str(match key {
                Kind::Scalar(Scalar::String) => r#"{"key":"#,
                Kind::Scalar(Scalar::Bool) => r#"{"false":"#,
                _ => r#"{"0":"#,
            });
            self.value(value)?;
            self.out.push('}');
        } else if field.is_repeated() {
            self.out.push('[');
            self.value(field.kind)?;
            self.out.push(']');
        } else {
            self.value(field.kind)?;
        }
        check_record_size(self.out.len())
    }

    fn value(&mut self, kind: Kind) -> Result<()> {
        self.values += 1;
        match kind {
            Kind::Message(id) | Kind::Group(id) => self.message(self.types.get(id))?,
            Kind::Enum(id) if let Some((_, name)) = self.types.get(id).constants.first() => {
                write_string(&mut self.out, name);
            }
            Kind::Scalar(Scalar::String | Scalar::Bytes) => write_string(&mut self.out, ""),
            Kind::Scalar(Scalar::Bool) => self.out.push_str("false"),
            _ => self.out.push('0'),
        }
        Ok(())
    }
}
