//! The records of `_schemas`, in Confluent's format. `[P]`
//!
//! Compaction compares the bytes of keys, so their fields have a fixed order.

use std::sync::Arc;

use ottla_schemas::Format;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::content::{Content, Metadata, Reference, RuleSet};

/// With a context, the subject of the NOOP that keeps its highest id.
const HIGHEST_ID: &str = "__ottla_highest_id";
const TENANT: &str = "default";

/// The settings of a scope by their stored names. Unknown ones are kept.
pub type Config = Map<String, Value>;

/// What a version of a subject is.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    pub id: i32,
    pub content: Arc<Content>,
    pub is_deleted: bool,
}

/// A value of `None` is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub enum Record {
    /// A subject and a version.
    Schema(String, i32, Option<Entry>),
    /// Softly deletes the versions up to this one.
    DeleteSubject(String, Option<i32>),
    /// Removes the softly deleted versions of a scope; false is a tombstone.
    Clear(String, bool),
    Config(String, Option<Config>),
    Mode(String, Option<String>),
    /// False removes the context.
    Context(String, bool),
    /// Outlives the schema with the highest id of a context. To other registries it is a NOOP.
    HighestId(String, i32),
    Noop,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Key {
    keytype: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tenant: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<String>,
    magic: i32,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaValue {
    #[serde(skip_deserializing)]
    subject: String,
    #[serde(skip_deserializing)]
    version: i32,
    id: i32,
    schema_type: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    references: Option<Vec<Reference>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<Value>,
    schema: String,
    deleted: Option<bool>,
}

impl Record {
    pub fn key(&self) -> Vec<u8> {
        let key = |keytype: &str, subject: &str| Key {
            keytype: keytype.to_owned(),
            subject: (!subject.is_empty()).then(|| subject.to_owned()),
            ..Key::default()
        };
        let key = match self {
            Self::Schema(subject, version, _) => {
                Key { version: Some(*version), magic: 1, ..key("SCHEMA", subject) }
            }
            Self::DeleteSubject(subject, _) => key("DELETE_SUBJECT", subject),
            Self::Clear(scope, _) => key("CLEAR_SUBJECT", scope),
            Self::Config(scope, _) => key("CONFIG", scope),
            Self::Mode(scope, _) => key("MODE", scope),
            Self::Context(name, _) => Key {
                tenant: Some(TENANT.into()),
                context: Some(name.clone()),
                ..key("CONTEXT", "")
            },
            Self::HighestId(context, _) => key("NOOP", &format!("{HIGHEST_ID}{context}")),
            Self::Noop => key("NOOP", ""),
        };
        to_json(&key)
    }

    pub fn value(&self) -> Option<Vec<u8>> {
        let (scope, mut value) = match self {
            Self::Schema(subject, version, entry) => {
                let Entry { id, content, is_deleted } = entry.as_ref()?;
                return Some(to_json(&SchemaValue {
                    subject: subject.clone(),
                    version: *version,
                    id: *id,
                    schema_type: Some(content.format.name().to_owned()),
                    references: Some(content.references.clone()).filter(|it| !it.is_empty()),
                    metadata: content.metadata.clone().map(Metadata::into_json),
                    rule_set: content.rule_set.as_ref().map(|it| it.0.clone().into()),
                    schema: content.text.to_string(),
                    deleted: Some(*is_deleted),
                }));
            }
            Self::DeleteSubject(subject, version) => {
                (&**subject, json!({ "version": (*version)? }))
            }
            Self::Clear(scope, true) => (&**scope, json!({})),
            Self::Config(scope, config) => (&**scope, Value::Object(config.clone()?)),
            Self::Mode(scope, mode) => (&**scope, json!({ "mode": mode.as_ref()? })),
            Self::Context(name, true) => ("", json!({ "tenant": TENANT, "context": name })),
            Self::HighestId(_, id) => ("", json!({ "highestId": id })),
            Self::Clear(_, false) | Self::Context(_, false) | Self::Noop => return None,
        };
        if !scope.is_empty() {
            value["subject"] = scope.into();
        }
        Some(to_json(&value))
    }

    /// `None` if it is malformed. Unknown types of keys count as NOOP.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Option<Self> {
        let key: Key = serde_json::from_slice(key).ok()?;
        let scope = key.subject.unwrap_or_default();
        let object = |bytes| serde_json::from_slice::<Config>(bytes).ok();
        let field = |bytes, name| object(bytes)?.remove(name);
        let number = |bytes, name| i32::try_from(field(bytes, name)?.as_i64()?).ok();
        Some(match (key.keytype.as_str(), value) {
            ("SCHEMA", None) => Self::Schema(scope, key.version?, None),
            ("SCHEMA", Some(value)) => {
                Self::Schema(scope, key.version?, Some(decode_entry(value)?))
            }
            ("DELETE_SUBJECT", None) => Self::DeleteSubject(scope, None),
            ("DELETE_SUBJECT", Some(value)) => {
                Self::DeleteSubject(scope, Some(number(value, "version")?))
            }
            ("CLEAR_SUBJECT", _) => Self::Clear(scope, value.is_some()),
            ("CONFIG", None) => Self::Config(scope, None),
            ("CONFIG", Some(value)) => {
                let mut config = object(value)?;
                config.retain(|name, it| {
                    !it.is_null() && !["subject", "offset", "ts"].contains(&&**name)
                });
                Self::Config(scope, Some(config))
            }
            ("MODE", None) => Self::Mode(scope, None),
            ("MODE", Some(value)) => {
                Self::Mode(scope, Some(field(value, "mode")?.as_str()?.into()))
            }
            ("CONTEXT", _) => Self::Context(key.context?, value.is_some()),
            ("NOOP", Some(value)) if let Some(context) = scope.strip_prefix(HIGHEST_ID) => {
                Self::HighestId(context.to_owned(), number(value, "highestId")?)
            }
            _ => Self::Noop,
        })
    }
}

/// The subject and id in a value that cannot be decoded, such as one of a format from a plugin.
pub fn claimed_id(value: &[u8]) -> Option<(String, i32)> {
    let value: Config = serde_json::from_slice(value).ok()?;
    Some((value.get("subject")?.as_str()?.to_owned(), value.get("id")?.as_i64()?.try_into().ok()?))
}

pub fn decode_entry(bytes: &[u8]) -> Option<Entry> {
    let value: SchemaValue = serde_json::from_slice(bytes).ok()?;
    let content = Content::new(
        value.schema_type.as_deref().map_or(Some(Format::Avro), Format::from_name)?,
        value.schema.into(),
        value.references.unwrap_or_default(),
        value.metadata.as_ref().and_then(Metadata::from_json),
        value.rule_set.as_ref().and_then(RuleSet::from_json),
    );
    Some(Entry {
        id: value.id,
        content: Arc::new(content),
        is_deleted: value.deleted == Some(true),
    })
}

pub fn to_json(value: &impl Serialize) -> Vec<u8> {
    // Only a map whose keys are no strings could fail.
    serde_json::to_vec(value).unwrap_or_default()
}
