//! Records that were saved from other web UIs. `[P]`
//!
//! A UI saves what it shows, so each form has its losses. A form is recognised by a field that ours
//! lacks, and then only that UI's fields are allowed.

use ottla_schemas::json::{Members, Node};

use super::fields::unknown_field;
use super::json_record::{Form, JsonRecord, Values, partition, timestamp};
use super::redpanda_console;

type Result<T> = std::result::Result<T, String>;

const SHOWN_TEXT: &str = "this web UI saves only the text that it shows. What it has decoded or \
    masked stays so, and binary or repeated headers may have changed. `ottla consume --json` saves \
    the exact bytes";
pub(super) const DECODED: &str = "the web UI has decoded the record with a schema. It stays text \
    unless it is encoded with a subject";
const REPLACED: &str =
    "the record has the character U+FFFD, which the web UI puts in the place of binary data";
const NO_VALUE: &str = "a record of Kafka UI without `Value` becomes a tombstone";
const EMPTY: &str = "\"empty\" becomes null, since Kafdrop writes a null key or value as this word";
const NO_HEADERS: &str = "AKHQ has saved the headers as {}, so the record is written without them";
const REVERSED: &str = "the offsets go down, as when a web UI lists the newest records first. \
    Records are written in the order of the file; `jq reverse` reverses an array";

pub(super) struct WebUi {
    /// Any of these tells the form.
    marks: &'static [&'static str],
    fields: &'static [&'static str],
    read: fn(&Object<'_>, Values) -> Result<JsonRecord>,
}

static WEB_UIS: [WebUi; 4] = [
    WebUi {
        marks: &["Offset", "Partition"],
        fields: &["Key", "Value", "Headers", "Timestamp", "Partition", "Offset", "Content"],
        read: kafka_ui,
    },
    WebUi {
        marks: &["partitionID"],
        fields: &redpanda_console::FIELDS,
        read: redpanda_console::read,
    },
    WebUi {
        marks: &["keySchemaId", "valueSchemaId"],
        fields: &[
            "key",
            "value",
            "headers",
            "timestamp",
            "partition",
            "offset",
            "keySchemaId",
            "valueSchemaId",
        ],
        read: akhq,
    },
    WebUi {
        marks: &["headersFormatted"],
        fields: &[
            "key",
            "message",
            "headers",
            "timestamp",
            "partition",
            "offset",
            "headersFormatted",
        ],
        read: kafdrop,
    },
];

impl WebUi {
    /// The UI that has most of these fields. With fewer, a mark is rather a mistake in our own form.
    pub fn of(members: &Members<'_>) -> Option<&'static Self> {
        let names = Vec::from_iter(members.clone().map(|(name, _)| name).take(100));
        let count = |list: &[&str]| names.iter().filter(|name| list.contains(&&***name)).count();
        WEB_UIS.iter().find(|ui| count(ui.marks) > 0 && 2 * count(ui.fields) > names.len())
    }

    pub fn has_all_fields_of(&self, members: Members<'_>) -> bool {
        Object::new(members, self.fields).is_ok()
    }

    pub fn read(&self, members: Members<'_>, text_len: usize) -> Result<JsonRecord> {
        let object = Object::new(members, self.fields)?;
        let mut record = (self.read)(&object, Values::of_export(text_len))?;
        record.is_from_web_ui = true;
        if record.has_replacement() {
            record.doubts.push(REPLACED);
        }
        Ok(record)
    }
}

/// An object whose members are all known, and differ.
pub(super) struct Object<'t>(Vec<(&'static str, Node<'t>)>);

impl<'t> Object<'t> {
    pub fn new(members: Members<'t>, known: &[&'static str]) -> Result<Self> {
        let mut object = Self(Vec::new());
        for (name, value) in members {
            let Some(name) = known.iter().find(|known| **known == name) else {
                return Err(unknown_field(&name, &known.join(", ")));
            };
            if object.get(name).is_some() {
                return Err(format!("duplicate field `{name}`"));
            }
            object.0.push((name, value));
        }
        Ok(object)
    }

    pub fn get(&self, name: &str) -> Option<&Node<'t>> {
        self.0.iter().find(|(other, _)| *other == name).map(|(_, value)| value)
    }

    pub fn or_null(&self, name: &str) -> &Node<'t> {
        self.get(name).unwrap_or(&Node::Null)
    }

    pub fn required(&self, name: &str) -> Result<&Node<'t>> {
        self.get(name).ok_or_else(|| format!("missing field `{name}`"))
    }

    pub fn integer(&self, name: &str) -> Option<i64> {
        self.get(name)?.as_number()?.parse().ok()
    }
}

/// A record whose key and value are the text that a UI shows.
fn shown(
    [key, value]: [&Node<'_>; 2],
    headers: &Node<'_>,
    mut values: Values,
) -> Result<JsonRecord> {
    values.add_headers(headers)?;
    // Decoded records are objects within a string. A seed encodes them if the topic has a subject.
    let form = |json: &Node<'_>| match json.as_str().map(Node::parse) {
        Some(Ok(Node::Object(_))) => Form::Json,
        _ => Form::of(Some(json)),
    };
    Ok(JsonRecord {
        key: values.content(key)?,
        value: values.content(value)?,
        headers: values.headers,
        forms: [form(key), form(value)],
        doubts: vec![SHOWN_TEXT],
        ..JsonRecord::default()
    })
}

/// Kafbat's and Provectus's "Save as a file". Older versions call the value `Content`.
fn kafka_ui(object: &Object<'_>, values: Values) -> Result<JsonRecord> {
    let is_whole = || {
        ["Offset", "Partition", "Headers", "Timestamp"].iter().all(|it| object.get(it).is_some())
    };
    let (value, doubt) = match (object.get("Value"), object.get("Content")) {
        (Some(_), Some(_)) => return Err("there is both `Value` and `Content`".into()),
        (Some(value), None) | (None, Some(value)) => (value, None),
        // JavaScript leaves out what is undefined.
        (None, None) if is_whole() => (&Node::Null, Some(NO_VALUE)),
        (None, None) => return Err("missing field `Value`".into()),
    };
    let mut record = shown([object.or_null("Key"), value], object.or_null("Headers"), values)?;
    record.timestamp = timestamp(object.or_null("Timestamp"))?;
    record.partition = partition(object.or_null("Partition"))?;
    record.offset = object.integer("Offset");
    record.doubts.extend(doubt);
    Ok(record)
}

/// The download of a search's results.
fn akhq(object: &Object<'_>, values: Values) -> Result<JsonRecord> {
    let is_empty =
        |json: Node<'_>| matches!(json, Node::Object(all) if all.clone().next().is_none());
    let (headers, doubt) = match object.or_null("headers") {
        Node::Array(all) if all.clone().all(is_empty) => {
            (&Node::Null, all.clone().next().map(|_| NO_HEADERS))
        }
        headers => (headers, None),
    };
    let mut record = shown([object.or_null("key"), object.required("value")?], headers, values)?;
    record.timestamp = match object.or_null("timestamp") {
        Node::Number(seconds) => Some(millis_of_seconds(seconds)?),
        other => timestamp(other)?,
    };
    record.partition = partition(object.or_null("partition"))?;
    record.offset = object.integer("offset");
    record.has_json_value = *object.or_null("valueSchemaId") != Node::Null;
    let is_decoded = record.has_json_value || *object.or_null("keySchemaId") != Node::Null;
    record.doubts.extend(doubt);
    record.doubts.extend(is_decoded.then_some(DECODED));
    Ok(record)
}

/// Jackson writes a time as seconds with a fraction, which `jq` drops if it is zero.
fn millis_of_seconds(text: &str) -> Result<i64> {
    match text.parse::<f64>() {
        // A larger number would be after the year 5000, and is rather meant as milliseconds.
        Ok(seconds @ -0.001..1e11) => Ok((seconds * 1000.0).round() as i64),
        _ => Err(format!("expected AKHQ's timestamp as seconds since 1970, found {text:.60}")),
    }
}

/// The JSON of `/topic/NAME/messages`.
fn kafdrop(object: &Object<'_>, values: Values) -> Result<JsonRecord> {
    let saved = [object.or_null("key"), object.required("message")?];
    let parts = saved.map(|it| if it.as_str() == Some("empty") { &Node::Null } else { it });
    let mut record = shown(parts, object.or_null("headers"), values)?;
    record.timestamp = timestamp(object.or_null("timestamp"))?;
    record.partition = partition(object.or_null("partition"))?;
    record.offset = object.integer("offset");
    record.doubts.extend((parts != saved).then_some(EMPTY));
    Ok(record)
}

/// Notices a UI's list that has the newest record first, with which a key's oldest value would win.
#[derive(Default)]
pub struct OrderCheck {
    /// A partition and its last offset. Partitions share the slots, since one finding is enough.
    last: [(i32, i64); 32],
}

impl OrderCheck {
    /// Adds a doubt if the record was before the previous one of its partition.
    pub fn check(&mut self, record: &mut JsonRecord) {
        if record.is_from_web_ui
            && let (Some(partition), Some(offset)) = (record.partition, record.offset)
        {
            let slot = partition.unsigned_abs() as usize % self.last.len();
            let (last_partition, last_offset) = self.last[slot];
            if last_partition == partition && offset < last_offset {
                record.doubts.push(REVERSED);
            }
            self.last[slot] = (partition, offset);
        }
    }
}
