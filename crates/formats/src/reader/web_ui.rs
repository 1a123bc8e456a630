//! Reads records that were saved from other web UIs: Kafka UI, Redpanda Console, AKHQ and Kafdrop. `[P]`
//!
//! A UI saves what it displays, so each format loses something. A format is recognised by a field that
//! Ottla's own format does not have. After that, only the fields of that UI are allowed.

use ottla_schemas::json::{Members, Node};

use super::fields::unknown_field;
use super::json_record::{Form, JsonRecord, Values, partition, timestamp};
use super::redpanda_console;

type Result<T> = std::result::Result<T, String>;

const SHOWN_TEXT: &str = "this web UI saves only the text that it shows. What it has decoded or \
    masked stays so, and binary or repeated headers may have changed. `ottla consume --json` saves \
    the exact bytes";
/// The warning for a record that the web UI has decoded with a schema.
pub(super) const DECODED: &str = "the web UI has decoded the record with a schema. It stays text \
    unless it is encoded with a subject";
const REPLACED: &str =
    "the record has the character U+FFFD, which the web UI puts in the place of binary data";
const NO_VALUE: &str = "a record of Kafka UI without `Value` becomes a tombstone";
const EMPTY: &str = "\"empty\" becomes null, since Kafdrop writes a null key or value as this word";
const NO_HEADERS: &str = "AKHQ has saved the headers as {}, so the record is written without them";
/// This is the doubt about a file whose records are in reverse order.
pub const REVERSED: &str = "the offsets go down, as when a web UI lists the newest records first. \
    Records are written in the order of the file; `jq reverse` reverses an array";

/// The format in which one web UI saves records.
pub(super) struct WebUi {
    /// The fields that identify this format. One of them is enough.
    marks: &'static [&'static str],
    /// All fields that the format allows.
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
    /// Returns the UI that saved this object. More than half of the fields must be that UI's. With fewer, an
    /// identifying field is more likely a typo in Ottla's own format.
    pub fn of(members: &Members<'_>) -> Option<&'static Self> {
        let names = Vec::from_iter(members.clone().map(|(name, _)| name).take(100));
        let count = |list: &[&str]| names.iter().filter(|name| list.contains(&&***name)).count();
        WEB_UIS.iter().find(|ui| count(ui.marks) > 0 && 2 * count(ui.fields) > names.len())
    }

    /// Returns true if every member is a field of this format, and none occurs twice.
    pub fn has_all_fields_of(&self, members: Members<'_>) -> bool {
        Object::new(members, self.fields).is_ok()
    }

    /// Converts a saved record. `text_len` is the length of its JSON, which limits the memory for headers.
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

/// A JSON object without unknown or duplicate members.
pub(super) struct Object<'t>(Vec<(&'static str, Node<'t>)>);

impl<'t> Object<'t> {
    /// Collects the members, and fails if one is not in `known` or occurs twice.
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

    /// Returns the member with this name, if there is one.
    pub fn get(&self, name: &str) -> Option<&Node<'t>> {
        self.0.iter().find(|(other, _)| *other == name).map(|(_, value)| value)
    }

    /// Returns the member with this name, or `null` if there is none.
    pub fn or_null(&self, name: &str) -> &Node<'t> {
        self.get(name).unwrap_or(&Node::Null)
    }

    /// Returns the member with this name, or an error message if there is none.
    pub fn required(&self, name: &str) -> Result<&Node<'t>> {
        self.get(name).ok_or_else(|| format!("missing field `{name}`"))
    }

    /// Returns the member with this name if it is an integer.
    pub fn integer(&self, name: &str) -> Option<i64> {
        self.get(name)?.as_number()?.parse().ok()
    }
}

/// Builds a record from the key and value as a UI displayed them.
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

/// Reads the output of "Save as a file" in Kafka UI, by Kafbat or Provectus. Older versions call the value
/// `Content`.
fn kafka_ui(object: &Object<'_>, values: Values) -> Result<JsonRecord> {
    let is_whole = || {
        ["Offset", "Partition", "Headers", "Timestamp"].iter().all(|it| object.get(it).is_some())
    };
    let (value, doubt) = match (object.get("Value"), object.get("Content")) {
        (Some(_), Some(_)) => return Err("there is both `Value` and `Content`".into()),
        (Some(value), None) | (None, Some(value)) => (value, None),
        // The value of a tombstone is `undefined` in the UI, and JavaScript omits such fields.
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

/// Reads a record from the search results that AKHQ offers for download.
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
    if is_decoded {
        record.doubts.push(DECODED);
    }
    Ok(record)
}

/// Converts a timestamp of AKHQ to milliseconds. Jackson writes it as seconds with a fraction, and `jq`
/// drops a fraction of zero.
fn millis_of_seconds(text: &str) -> Result<i64> {
    match text.parse::<f64>() {
        // A larger number would be after the year 5000, so it is probably in milliseconds.
        Ok(seconds @ -0.001..1e11) => Ok((seconds * 1000.0).round() as i64),
        _ => Err(format!("expected AKHQ's timestamp as seconds since 1970, found {text:.60}")),
    }
}

/// Reads a record from Kafdrop's `/topic/NAME/messages`.
fn kafdrop(object: &Object<'_>, values: Values) -> Result<JsonRecord> {
    let saved = [object.or_null("key"), object.required("message")?];
    let parts = saved.map(|it| if it.as_str() == Some("empty") { &Node::Null } else { it });
    let mut record = shown(parts, object.or_null("headers"), values)?;
    record.timestamp = timestamp(object.or_null("timestamp"))?;
    record.partition = partition(object.or_null("partition"))?;
    record.offset = object.integer("offset");
    if parts != saved {
        record.doubts.push(EMPTY);
    }
    Ok(record)
}

/// Detects a file in which a UI has listed the newest record first. Loading such a file would make the
/// oldest value of each key the current one.
#[derive(Default)]
pub struct OrderCheck {
    /// Each slot holds a partition and its last offset. Partitions may share a slot, because one finding is
    /// enough for the warning.
    last: [(i32, i64); 32],
}

impl OrderCheck {
    /// Adds a warning to the record if its offset is lower than that of the previous record of its partition.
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
