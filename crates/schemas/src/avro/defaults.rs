//! The defaults of Avro's fields: which are valid, and how Java prints them. `[P]`

use super::{Kind, Schema, TypeId, is_non_finite};
use crate::json::{Decimal, Object, Value};
use crate::limits::deeper;
use crate::{Budget, Result, bail};

fn is_integer(number: &str) -> bool {
    !number.contains(['.', 'e', 'E'])
}

/// Java reads a number with a fraction or an exponent as a double.
pub fn java_number(value: &mut Value) {
    match value.as_number() {
        Some("-0") => *value = Value::Number("0".to_owned()),
        Some(number) if !is_integer(number) => {
            *value = java_double(&format!("{:e}", number.parse().unwrap_or(f64::NAN)));
        }
        _ => {}
    }
}

/// `Double.toString` or `Float.toString`, from what Rust prints for `{:e}`.
pub fn java_double(scientific: &str) -> Value {
    let Some((mantissa, power)) = scientific.split_once('e') else {
        return Value::String(scientific.replace("inf", "Infinity"));
    };
    let with_point = |text: &str| format!("{text}{}", if text.contains('.') { "" } else { ".0" });
    Value::Number(match power.parse() {
        Ok(0) => with_point(mantissa),
        Ok(-3..7) => with_point(&Decimal::new(scientific).plain()),
        _ => format!("{}E{power}", with_point(mantissa)),
    })
}

impl Schema {
    pub(super) fn check_defaults(&self) -> Result<()> {
        let mut budget = Budget::default();
        for record in &self.types {
            let Kind::Record { fields, .. } = &record.kind else { continue };
            for (name, field) in fields {
                if let Some(default) = &field.default
                    && !self.is_default(field.type_id, default, 0, &mut budget)?
                {
                    bail!(
                        "the default of {:.200}.{name:.200}, {}, does not fit its type {:.200}",
                        record.name,
                        default.describe(),
                        self.types[field.type_id].label()
                    );
                }
            }
        }
        Ok(())
    }

    /// Like Java, this checks neither the size of a fixed nor the symbol of an enum.
    fn is_default(
        &self,
        id: TypeId,
        value: &Value,
        depth: usize,
        budget: &mut Budget,
    ) -> Result<bool> {
        let depth = deeper(depth)?;
        let kind = &self.types[id].kind;
        let mut parts = Vec::new();
        match (kind, value) {
            (Kind::Int, Value::Number(number)) => return Ok(number.parse::<i32>().is_ok()),
            (Kind::Long, Value::Number(number)) => return Ok(number.parse::<i64>().is_ok()),
            (Kind::Float | Kind::Double, Value::String(text)) => {
                return Ok(depth == 1 && is_non_finite(text));
            }
            (Kind::Null, Value::Null)
            | (Kind::Boolean, Value::Bool(_))
            | (Kind::Float | Kind::Double, Value::Number(_))
            | (Kind::Bytes | Kind::String | Kind::Fixed(_) | Kind::Enum { .. }, Value::String(_)) =>
                {}
            (Kind::Union(branches), _) => parts.extend(branches.iter().map(|id| (*id, value))),
            (Kind::Array(id), Value::Array(items)) => {
                parts.extend(items.iter().map(|item| (*id, item)))
            }
            (Kind::Map(id), Value::Object(map)) => {
                parts.extend(map.values().map(|item| (*id, item)))
            }
            (Kind::Record { fields, .. }, Value::Object(object)) => {
                for (name, field) in fields {
                    budget.spend_on(name)?;
                    let Some(value) = object.get(name).or(field.default.as_ref()) else {
                        return Ok(false);
                    };
                    parts.push((field.type_id, value));
                }
            }
            _ => return Ok(false),
        }
        budget.spend(parts.len())?;
        // One part that fits decides for a union, and one that does not against the others.
        let is_union = matches!(kind, Kind::Union(_));
        for (id, value) in parts {
            if self.is_default(id, value, depth, budget)? == is_union {
                return Ok(is_union);
            }
        }
        Ok(!is_union)
    }

    /// The default after Java has converted it to the field's type, which for a union is the first
    /// branch. Confluent's normal form drops a number or string that this does not convert.
    pub(super) fn normalized_default(&self, id: TypeId, value: &Value) -> Option<Value> {
        let inner =
            |id, value: &Value| self.normalized_default(id, value).unwrap_or_else(|| value.clone());
        Some(match (&self.types[id].kind, value) {
            (Kind::Union(branches), _) => self.normalized_default(*branches.first()?, value)?,
            (_, Value::Number(n)) if is_integer(n) && n.parse::<i64>().is_err() => return None,
            (Kind::Int | Kind::Long, Value::Number(n)) if is_integer(n) => value.clone(),
            (Kind::Float, Value::Number(n)) => {
                java_double(&format!("{:e}", n.parse::<f64>().ok()? as f32))
            }
            (Kind::Double, Value::Number(n)) => {
                java_double(&format!("{:e}", n.parse::<f64>().ok()?))
            }
            (Kind::Float | Kind::Double, Value::String(text)) if is_non_finite(text) => {
                value.clone()
            }
            (Kind::String | Kind::Enum { .. }, Value::String(_)) => value.clone(),
            (Kind::Bytes | Kind::Fixed(_), Value::String(text)) => {
                Value::String(text.replace(|c| c > '\u{ff}', "?"))
            }
            (_, Value::Number(_) | Value::String(_)) => return None,
            (Kind::Array(id), Value::Array(items)) => {
                Value::Array(items.iter().map(|item| inner(*id, item)).collect())
            }
            (kind, Value::Object(object)) => {
                let mut converted = Box::<Object>::default();
                for (key, item) in object.iter() {
                    let item = match kind {
                        Kind::Map(id) => inner(*id, item),
                        Kind::Record { fields, .. } if fields.contains_key(key) => {
                            inner(fields[key].type_id, item)
                        }
                        _ => item.clone(),
                    };
                    converted.insert(key.clone(), item);
                }
                Value::Object(converted)
            }
            _ => value.clone(),
        })
    }
}
