//! What an id stands for: a schema's text, references, metadata and rules. `[P]`

use std::sync::{Arc, OnceLock};

use md5::{Digest as _, Md5};
use ottla_schemas::Format;
use ottla_types::SortedSet;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use uuid::Uuid;

/// The property that has the number of a version, if its author has asked for one.
pub const VERSION_PROPERTY: &str = "confluent:version";

const TAGS: &str = "tags";
const PROPERTIES: &str = "properties";
const SENSITIVE: &str = "sensitive";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reference {
    pub name: String,
    pub subject: String,
    pub version: i32,
}

#[derive(Debug)]
pub struct Content {
    pub format: Format,
    pub text: Arc<str>,
    pub references: Vec<Reference>,
    pub metadata: Option<Metadata>,
    /// Only clients apply these rules. They come from another registry's record or from an import.
    pub rule_set: Option<Arc<RuleSet>>,
    pub guid: Uuid,
    /// Equal for texts that count as one schema; `None` if the text does not parse. Set on demand.
    pub fingerprint: OnceLock<Option<Uuid>>,
}

impl Content {
    pub fn new(
        format: Format,
        text: Arc<str>,
        references: Vec<Reference>,
        metadata: Option<Metadata>,
        rule_set: Option<Arc<RuleSet>>,
    ) -> Self {
        let mut hash = Md5::new_with_prefix(text.as_bytes());
        for reference in &references {
            hash.update(&reference.name);
            hash.update(&reference.subject);
            hash.update(reference.version.to_be_bytes());
        }
        if let Some(Metadata(parts)) = &metadata {
            hash.update([1]);
            let parts = [TAGS, PROPERTIES, SENSITIVE].into_iter().filter_map(|it| parts.get(it));
            parts.for_each(|part| hash_texts(&mut hash, part));
        }
        if let Some(rule_set) = &rule_set {
            rule_set.hash(&mut hash);
        }
        let guid = Uuid::from_bytes(hash.finalize().into());
        Self { format, text, references, metadata, rule_set, guid, fingerprint: OnceLock::new() }
    }

    pub fn with_metadata(&self, metadata: Option<Metadata>) -> Self {
        let Self { format, text, references, rule_set, .. } = self;
        let new = Self::new(*format, text.clone(), references.clone(), metadata, rule_set.clone());
        Self { fingerprint: self.fingerprint.clone(), ..new }
    }

    pub fn property(&self, name: &str) -> Option<&str> {
        self.metadata.as_ref()?.property(name)
    }

    /// About the memory that it holds, in bytes.
    pub fn size(&self) -> usize {
        let references =
            self.references.iter().map(|it| 150 + it.name.len() + 2 * it.subject.len());
        let metadata = self.metadata.as_ref().map_or(0, |it| size_of_fields(&it.0));
        let rules = self.rule_set.as_ref().map_or(0, |it| size_of_fields(&it.0));
        self.text.len() + references.sum::<usize>() + metadata + rules
    }
}

/// The GUID alone does not decide: it leaves out the format, and MD5 has collisions.
impl PartialEq for Content {
    fn eq(&self, other: &Self) -> bool {
        (self.guid, self.format, &self.text, &self.references, &self.metadata)
            == (other.guid, other.format, &other.text, &other.references, &other.metadata)
            && self.rule_set == other.rule_set
    }
}

fn hash_texts(hash: &mut Md5, value: &Value) {
    match value {
        Value::Array(items) => items.iter().for_each(|item| hash_texts(hash, item)),
        Value::Object(fields) => fields.iter().for_each(|(name, value)| {
            hash.update(name);
            hash_texts(hash, value);
        }),
        other => hash.update(other.as_str().unwrap_or_default()),
    }
}

/// About the memory that an object holds, in bytes.
pub fn size_of_fields(fields: &Map<String, Value>) -> usize {
    fn size(value: &Value) -> usize {
        64 + match value {
            Value::Array(items) => items.iter().map(size).sum(),
            Value::Object(fields) => size_of_fields(fields),
            other => other.as_str().map_or(0, str::len),
        }
    }
    fields.iter().map(|(name, value)| name.len() + size(value)).sum()
}

/// A string, or a number or boolean as one.
pub fn scalar_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

/// Tags, properties and the names of sensitive ones. All are sorted, and empty parts are left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Metadata(Map<String, Value>);

impl Metadata {
    /// `None` if a part has the wrong type.
    pub fn from_json(json: &Value) -> Option<Self> {
        let map = |part: &Value, convert: fn(&Value) -> Option<Value>| {
            let fields = part.as_object()?.iter().filter(|(_, value)| !value.is_null());
            fields.map(|(name, value)| Some((name.clone(), convert(value)?))).collect()
        };
        let mut parts = Map::new();
        for (name, part) in json.as_object()?.iter().filter(|(_, part)| !part.is_null()) {
            let part: Option<Value> = match name.as_str() {
                TAGS => map(part, sorted_texts),
                PROPERTIES => map(part, |value| scalar_text(value).map(Value::String)),
                SENSITIVE => sorted_texts(part),
                _ => continue,
            };
            parts.insert(name.clone(), part?);
        }
        Some(Self(parts).without_empty_parts())
    }

    pub fn into_json(self) -> Value {
        Value::Object(self.0)
    }

    fn without_empty_parts(mut self) -> Self {
        self.0
            .retain(|_, it| it.get(0).is_some() || it.as_object().is_some_and(|it| !it.is_empty()));
        self
    }

    pub fn property(&self, name: &str) -> Option<&str> {
        self.0.get(PROPERTIES)?.get(name)?.as_str()
    }

    /// Sets or removes [`VERSION_PROPERTY`].
    pub fn with_version(mut self, version: Option<i32>) -> Self {
        if let Value::Object(all) = self.0.entry(PROPERTIES).or_insert_with(|| Map::new().into()) {
            all.remove(VERSION_PROPERTY);
            all.extend(version.map(|it| (VERSION_PROPERTY.to_owned(), it.to_string().into())));
        }
        self.without_empty_parts()
    }

    /// The entries of both; those of `other` take precedence.
    pub fn merged(mut self, other: Self) -> Self {
        for (name, part) in other.0 {
            let part = match (self.0.remove(&name), part) {
                (Some(Value::Object(old)), Value::Object(new)) => {
                    old.into_iter().chain(new).collect()
                }
                (Some(Value::Array(old)), Value::Array(new)) => {
                    sorted_texts(&[old, new].concat().into()).unwrap_or_default()
                }
                (_, part) => part,
            };
            self.0.insert(name, part);
        }
        self
    }
}

/// A `ruleSet` as it was given.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct RuleSet(pub Map<String, Value>);

impl RuleSet {
    pub fn from_json(json: &Value) -> Option<Arc<Self>> {
        Some(Arc::new(Self(json.as_object()?.clone())))
    }

    pub fn rules(&self) -> impl Iterator<Item = &Value> {
        let lists = ["migrationRules", "domainRules", "encodingRules"].into_iter();
        lists.filter_map(|name| self.0.get(name)?.as_array()).flatten()
    }

    /// Its part of the GUID, which records can have in a header.
    fn hash(&self, hash: &mut Md5) {
        hash.update([1]);
        for rule in self.rules() {
            for name in "name doc kind mode type tags params expr onSuccess onFailure".split(' ') {
                match (name, &rule[name]) {
                    ("kind", Value::Null) => hash.update("TRANSFORM"),
                    ("mode", Value::Null) => hash.update("WRITEREAD"),
                    (_, value) => hash_texts(hash, sorted_texts(value).as_ref().unwrap_or(value)),
                }
            }
            if rule["disabled"] == true {
                hash.update([1]);
            }
        }
        self.0.get("enableAt").into_iter().for_each(|value| hash_texts(hash, value));
    }
}

fn sorted_texts(list: &Value) -> Option<Value> {
    let texts: SortedSet<_> = list.as_array()?.iter().map(scalar_text).collect::<Option<_>>()?;
    Some(texts.into_iter().collect())
}
