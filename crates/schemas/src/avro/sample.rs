//! A record of zeros with one item in each list. `[P]`
//!
//! It is written in binary and then decoded, so unions and logical types get their usual JSON.

use super::{Kind, Logical, Schema, Type, TypeId};
use crate::limits::{SAMPLE_VALUES, check_record_size, deeper};
use crate::{Budget, Notation, Result, sample_text};

/// As zigzag varints.
const ZERO: u8 = 0;
const ONE: u8 = 2;
/// The branches of a union whose index is one byte.
const SHORT_INDEXES: u8 = 64;

impl Schema {
    pub fn sample(&self) -> Result<String> {
        let mut sampler = Sampler { types: &self.types, ..Sampler::default() };
        sampler.value(self.root)?;
        self.decode(&sampler.out, Notation::Plain)
    }
}

fn property<'a>(of: &'a Type, key: &str) -> Option<&'a str> {
    of.notes.properties.get(key)?.as_str()
}

/// For a string that readers convert to the type in one of these properties.
fn text_for(of: &Type, keys: &[&str]) -> Option<&'static str> {
    keys.iter().find_map(|key| sample_text::of(property(of, key)?))
}

#[derive(Default)]
struct Sampler<'a> {
    types: &'a [Type],
    /// The types around the current value.
    path: Vec<TypeId>,
    values: usize,
    /// Within a type that contains itself, all that can be left out is.
    is_recursive: bool,
    budget: Budget,
    out: Vec<u8>,
}

impl Sampler<'_> {
    fn is_wanted(&self, id: TypeId) -> bool {
        self.values < SAMPLE_VALUES && !self.is_recursive && !self.path.contains(&id)
    }

    fn value(&mut self, id: TypeId) -> Result<()> {
        self.budget.spend(deeper(self.path.len())?)?;
        self.values += 1;
        let was_recursive = self.is_recursive;
        self.is_recursive |= self.path.contains(&id);
        self.path.push(id);
        let this = &self.types[id];
        match &this.kind {
            Kind::Null => {}
            Kind::Float => self.zeros(4)?,
            Kind::Double => self.zeros(8)?,
            Kind::Fixed(size) => self.zeros(*size)?,
            Kind::Bytes if matches!(this.logical, Some(Logical::Decimal { .. })) => {
                self.out.extend([ONE, 0]);
            }
            // Its bytes hold the digits and the scale.
            Kind::Bytes if property(this, "logicalType") == Some("big-decimal") => {
                self.bytes(&[ONE, 0, ZERO]);
            }
            Kind::Bytes if self.is_in_variable_decimal() => self.bytes(&[0]),
            Kind::String => {
                let text = text_for(this, &["logicalType", "java-class", "connect.name"]);
                self.bytes(text.unwrap_or_default().as_bytes());
            }
            Kind::Array(item) | Kind::Map(item) if self.is_wanted(*item) => {
                self.out.push(ONE);
                if matches!(this.kind, Kind::Map(_)) {
                    self.bytes(text_for(this, &["java-key-class"]).unwrap_or("key").as_bytes());
                }
                self.value(*item)?;
                self.out.push(ZERO);
            }
            Kind::Union(branches) => self.union(branches)?,
            Kind::Record { fields, .. } => {
                fields.values().try_for_each(|field| self.value(field.type_id))?;
            }
            _ => self.out.push(ZERO),
        }
        self.path.pop();
        self.is_recursive = was_recursive;
        Ok(())
    }

    /// Prefers a branch that shows more than null, and avoids one that may never end.
    fn union(&mut self, branches: &[TypeId]) -> Result<()> {
        let rank = |id: TypeId| match self.types[id].kind {
            Kind::Null => 1,
            _ if self.is_wanted(id) => 0,
            Kind::Record { .. } => 3 + u8::from(self.path.contains(&id)),
            _ => 2,
        };
        let best = (0..SHORT_INDEXES).zip(branches).min_by_key(|(_, id)| rank(**id));
        let Some((index, id)) = best else { return Ok(()) };
        self.out.push(index * ONE);
        self.value(*id)
    }

    fn is_in_variable_decimal(&self) -> bool {
        self.path.iter().any(|id| self.types[*id].name == "io.debezium.data.VariableScaleDecimal")
    }

    fn bytes(&mut self, bytes: &[u8]) {
        debug_assert!(bytes.len() < SHORT_INDEXES.into());
        self.out.push(bytes.len() as u8 * ONE);
        self.out.extend(bytes);
    }

    fn zeros(&mut self, count: usize) -> Result<()> {
        let len = self.out.len().saturating_add(count);
        check_record_size(len)?;
        self.out.resize(len, 0);
        Ok(())
    }
}
