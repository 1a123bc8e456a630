//! A record as a JSON object, as `ottla consume --json`, `kcat -J` and `rpk topic consume` print it. `[P]`
//!
//! | | bytes that are not UTF-8 | a tombstone | headers |
//! |---|---|---|---|
//! | ours | `{"base64": "…"}` | `"value": null` | `[{"key": …, "value": …}]` |
//! | kcat | unchanged within the string | `"payload": null` | `[name, value, …]`, or an object |
//! | rpk | lost: `\ufffd` | no `value` | as ours |
//!
//! `web_ui.rs` has the forms of other web UIs, and `schema_field.rs` what only a seed folder can have.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_client::producer::NewRecord;
use ottla_schemas::json::{Items, Members, Node};
use ottla_schemas::limits::MAX_DEPTH;

use super::fast_path;
use super::fields::{Field, Fields};
use super::schema_field::SchemaField;
use super::web_ui::{DECODED, WebUi};
use crate::schemas::Part;

/// The most bytes of JSON for one byte of a record: `\u0000`.
pub const MAX_EXPANSION: usize = 6;
/// The memory for a record's headers, unless its text is longer than a third of that.
const MAX_HEADER_BYTES: usize = 16 << 20;
const KCAT_DECODED: &str = "kcat has decoded the record. It stays JSON unless you name its subject";
/// These doubts do not apply to a record that is encoded with a schema again.
pub const DECODING_DOUBTS: [&str; 2] = [DECODED, KCAT_DECODED];
const NOT_UTF8: &str = "the text is not UTF-8";
const ONLY_IN_FOLDER: &str = "the record has `key_schema` or `value_schema`, so it comes from \
    `ottla export --decode`, and its schema ids are valid only in that seed folder. Start a broker with that folder as --seed, and \
    copy the topic from there";

type Result<T, E = String> = std::result::Result<T, E>;
type Header = (Vec<u8>, Option<Vec<u8>>);

/// How a key or value is written in a record's JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Form {
    /// Base64 or null.
    #[default]
    Bytes,
    /// A string.
    Text,
    /// Any other JSON.
    Json,
}

impl Form {
    pub(super) fn of(json: Option<&Node<'_>>) -> Self {
        match json {
            Some(Node::String(_)) => Self::Text,
            Some(other) if !is_bytes(other) => Self::Json,
            _ => Self::Bytes,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct JsonRecord {
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Vec<Header>,
    pub timestamp: Option<i64>,
    pub partition: Option<i32>,
    /// Where it was read from.
    pub topic: Option<String>,
    pub offset: Option<i64>,
    /// The value is JSON other than text or base64, which no exact export has; or a web UI has decoded it.
    pub has_json_value: bool,
    /// How the key and the value are written.
    pub forms: [Form; 2],
    /// The key and the value are decoded, and have these types.
    pub types: [Option<String>; 2],
    /// The schema ids of the key and the value stood for the schemas with these hashes.
    pub schema_hashes: [Option<String>; 2],
    /// A part that has one is the text of its JSON, also if that is a string, until it is encoded.
    pub(crate) schemas: [Option<SchemaField>; 2],
    /// Why it may differ from the record that was exported.
    pub doubts: Vec<&'static str>,
    pub(super) is_from_web_ui: bool,
}

impl JsonRecord {
    /// The text begins on `line` of its file.
    pub fn parse(text: &[u8], line: usize) -> Result<Self> {
        let mut record = Self::default();
        record.read(text, line)?;
        Ok(record)
    }

    /// The caller must encode the parts that have `schemas`.
    pub fn parse_in_folder(text: &[u8], line: usize) -> Result<Self> {
        let mut record = Self::default();
        record.read_in_folder(text, line)?;
        Ok(record)
    }

    /// Replaces this record as [`Self::parse`] would. Moving a record costs as much as parsing a short one.
    pub fn read(&mut self, text: &[u8], line: usize) -> Result<()> {
        self.read_in_folder(text, line)?;
        // In any other registry, the id may stand for another schema.
        if self.schemas.iter().any(Option::is_some) {
            return Err(ONLY_IN_FOLDER.into());
        }
        Ok(())
    }

    fn read_in_folder(&mut self, text: &[u8], line: usize) -> Result<()> {
        fast_path::read(text, self).map_or_else(|| self.read_any_form(text, line), Ok)
    }

    pub(super) fn read_any_form(&mut self, text: &[u8], line: usize) -> Result<()> {
        // With a character for each byte, kcat's binary strings pass a parser of text.
        let widened = str::from_utf8(text)
            .map_err(|_| text.iter().copied().map(char::from).collect::<String>());
        let json = widened.as_deref().unwrap_or_else(|text| text);
        let mut fields = Fields::default();
        match fields.read(json, line) {
            Ok(()) => {}
            Err(_)
                if let Ok(Node::Object(members)) = Node::parse_strictly(json, line)
                    && let Some(ui) = WebUi::of(&members) =>
            {
                return if widened.is_ok() {
                    ui.read(members, json.len()).map(|record| *self = record)
                } else {
                    Err(NOT_UTF8.into())
                };
            }
            Err(reason) => return Err(reason),
        }
        let is_kcat = fields.get(Field::Payload).is_some() && fields.get(Field::Offset).is_some();
        let mut values = Values {
            is_export: is_kcat,
            is_widened: widened.is_err(),
            ..Values::of_export(json.len())
        };
        // From anyone else, it is more likely text in another encoding.
        if values.is_widened && !is_kcat {
            return Err(NOT_UTF8.into());
        }
        let value = fields.value()?;
        // No tombstone is written by accident.
        if value.is_none() && !fields.is_rpk() {
            return Err("missing field `value`".into());
        }
        values.add_headers(fields.get(Field::Headers).unwrap_or(&Node::Null))?;
        let forms = [fields.get(Field::Key), value].map(Form::of);
        let (key, key_schema) =
            values.part(Part::Key, fields.get(Field::Key), fields.get(Field::KeySchema))?;
        let (value, value_schema) =
            values.part(Part::Value, value, fields.get(Field::ValueSchema))?;
        *self = Self {
            key,
            value,
            headers: values.headers,
            timestamp: timestamp(fields.timestamp()?.unwrap_or(&Node::Null))?,
            partition: partition(fields.get(Field::Partition).unwrap_or(&Node::Null))?,
            topic: fields.get(Field::Topic).and_then(Node::as_str).map(str::to_owned),
            offset: fields.get(Field::Offset).and_then(|it| it.as_number()?.parse().ok()),
            has_json_value: forms[1] == Form::Json,
            forms,
            types: [fields.text(Field::KeyType)?, fields.text(Field::ValueType)?],
            schema_hashes: [
                fields.text(Field::KeySchemaHash)?,
                fields.text(Field::ValueSchemaHash)?,
            ],
            schemas: [key_schema, value_schema],
            doubts: Vec::new(),
            is_from_web_ui: false,
        };
        if let Some(doubt) = self.find_loss(&fields, json)? {
            self.doubts.push(doubt);
        }
        Ok(())
    }

    /// True if the text is more likely meant as a record than as a value.
    pub fn is_likely(text: &[u8]) -> bool {
        let text = String::from_utf8_lossy(text);
        let Ok(Node::Object(members)) = Node::parse(&text) else { return false };
        let has = |wanted: &str| members.clone().any(|(name, _)| name == wanted);
        let all = members.clone().count();
        // Each UI saves at least five fields. Fewer count only in Redpanda Console's nested form.
        if let Some(ui) = WebUi::of(&members)
            && ui.has_all_fields_of(members.clone())
            && (all >= 5 || has("partitionID") && ui.read(members.clone(), text.len()).is_ok())
        {
            return true;
        }
        let known = members.clone().filter(|(name, _)| Field::named(name).is_some()).count();
        // Values have such names too: "value" and "timestamp" from a sensor, "payload" in an event.
        match has("partition") && has("offset") {
            true => known > 2 && 2 * known > all,
            false => {
                known == all && has("value") && (has("key") || has("headers") || has("partition"))
            }
        }
    }

    /// Returns true if a line with this JSON as its decoded key or value is read back as the same JSON.
    /// The JSON must be valid, and printed without spaces or needless escapes.
    pub(crate) fn can_hold(json: &str) -> bool {
        if json == "null" {
            return false;
        }
        if json.starts_with(r#"{"base64":"#) && Node::parse(json).is_ok_and(|it| is_bytes(&it)) {
            return false;
        }
        // The line adds a level of nesting.
        let is_shallow = json.len() < MAX_DEPTH
            || memchr::memchr2_iter(b'{', b'[', json.as_bytes()).nth(MAX_DEPTH - 1).is_none();
        is_shallow || Node::parse(&format!("[{json}]")).is_ok()
    }

    pub fn record(&self) -> NewRecord<'_> {
        let headers = self.headers.iter().map(|(name, value)| (&name[..], value.as_deref()));
        NewRecord {
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: headers.collect(),
        }
    }

    pub(crate) fn set_encoded(&mut self, part: Part, bytes: Vec<u8>) {
        debug_assert!(self.schemas[part as usize].is_some());
        *(if part == Part::Key { &mut self.key } else { &mut self.value }) = Some(bytes);
        self.forms[part as usize] = Form::Bytes;
    }

    /// Returns true if the record was read from a topic, and not written by hand.
    pub fn is_copy(&self) -> bool {
        self.topic.is_some() || self.offset.is_some()
    }

    pub(super) fn has_replacement(&self) -> bool {
        let has = |part: &Option<Vec<u8>>| {
            let part = part.as_deref().unwrap_or_default();
            // Few other characters begin with this byte.
            memchr::memchr(0xef, part).is_some()
                && str::from_utf8(part).is_ok_and(|it| it.contains('\u{fffd}'))
        };
        has(&self.key) || has(&self.value) || self.headers.iter().any(|(_, value)| has(value))
    }

    /// A certain loss is an error.
    fn find_loss(&self, fields: &Fields<'_>, text: &str) -> Result<Option<&'static str>> {
        let has_replacement = self.has_replacement();
        // Go escapes the character only where it stands for other bytes.
        if has_replacement && fields.is_rpk() && text.contains(r"\ufffd") {
            return Err(
                "rpk has replaced bytes that are not UTF-8, so the record is lost in this \
                        export. Export it with `ottla consume --json`"
                    .into(),
            );
        }
        // Ottla exports binary data as base64, which no filter spoils.
        let is_ours = [Field::Offset, Field::Value].iter().all(|it| fields.get(*it).is_some());
        Ok(if has_replacement && (fields.is_rpk() || !is_ours) {
            Some(
                "the record has the character U+FFFD, which programs such as jq put in the place of binary data",
            )
        } else if fields
            .get(Field::KeySchemaId)
            .or_else(|| fields.get(Field::ValueSchemaId))
            .is_some()
        {
            Some(KCAT_DECODED)
        } else if fields.value()?.is_none() {
            Some(
                "a record of rpk without a value becomes a tombstone. Older versions of rpk print an empty value in the same way",
            )
        } else {
            None
        })
    }
}

/// Turns the JSON of keys, values and headers into bytes.
pub(super) struct Values {
    /// A program wrote it, so its headers are not searched for a person's mistakes.
    is_export: bool,
    /// Each character stands for one byte.
    is_widened: bool,
    pub(super) headers: Vec<Header>,
    header_room: usize,
}

impl Values {
    pub fn of_export(text_len: usize) -> Self {
        let header_room = MAX_HEADER_BYTES.max(3 * text_len);
        Self { is_export: true, is_widened: false, headers: Vec::new(), header_room }
    }

    fn bytes(&self, text: &str) -> Result<Vec<u8>> {
        match self.is_widened {
            true => text.chars().map(|it| u8::try_from(it).map_err(|_| NOT_UTF8.into())).collect(),
            false => Ok(text.into()),
        }
    }

    /// A key or value with the field that can name its schema.
    fn part(
        &self,
        part: Part,
        json: Option<&Node<'_>>,
        schema: Option<&Node<'_>>,
    ) -> Result<(Option<Vec<u8>>, Option<SchemaField>)> {
        let name = part.name();
        let json = json.unwrap_or(&Node::Null);
        let Some(schema) = schema.filter(|it| **it != Node::Null) else {
            return Ok((self.content(json)?, None));
        };
        let schema =
            SchemaField::parse(schema).map_err(|reason| format!("in `{name}_schema`: {reason}"))?;
        match json {
            // An edit has made it a tombstone.
            Node::Null => Ok((None, None)),
            _ if base64_member(json).is_some() => {
                Err(format!("the {name} is base64, which needs no `{name}_schema`"))
            }
            _ => Ok((Some(self.bytes(&json.to_json())?), Some(schema))),
        }
    }

    /// A key or value. JSON other than a string stands for its own text.
    pub fn content(&self, json: &Node<'_>) -> Result<Option<Vec<u8>>> {
        match (json, base64_member(json)) {
            (Node::Null, _) => Ok(None),
            (Node::String(text), _) => self.bytes(text).map(Some),
            (_, Some(Node::String(text))) => STANDARD
                .decode(&*text)
                .map(Some)
                .map_err(|_| "expected standard base64 with padding".into()),
            (_, Some(other)) => {
                Err(format!("expected a string of base64, found {}", other.describe()))
            }
            (_, None) if self.is_widened => self.bytes(&json.print()).map(Some),
            (_, None) => Ok(Some(json.print().into_bytes())),
        }
    }

    pub fn add_headers(&mut self, json: &Node<'_>) -> Result<()> {
        match json {
            Node::Null => Ok(()),
            Node::Array(items) => self.add_header_list(items.clone()),
            Node::Object(members) if key_and_value(members.clone()).is_some() && !self.is_export => {
                Err(r#""headers" could be one header, or two named key and value. Write a list, [{"key": …, "value": …}]"#.into())
            }
            Node::Object(members) => members.clone().try_for_each(|(name, value)| {
                let name = Node::String(name);
                match value {
                    Node::Array(mut all) => all.try_for_each(|value| self.add_header(&name, &value)),
                    Node::Number(_) | Node::Bool(_) => self.add_header(&name, &Node::String(value.to_string().into())),
                    _ => self.add_header(&name, &value),
                }
            }),
            _ => Err(format!("expected a list or an object of headers, found {}", json.describe())),
        }
    }

    fn add_header_list(&mut self, mut items: Items<'_>) -> Result<()> {
        while let Some(item) = items.next() {
            let header = match item {
                Node::Object(members) => key_and_value(members),
                Node::Array(mut pair) => {
                    pair.next().zip(pair.next()).filter(|_| pair.next().is_none())
                }
                // In ["a=1", "b=2"], the second is not the value of the first.
                Node::String(ref name) if self.is_export || !name.contains(['=', ':']) => {
                    Some(item).zip(items.next())
                }
                _ => None,
            };
            let (name, value) =
                header.ok_or(r#"expected each header as an object with just "key" and "value""#)?;
            self.add_header(&name, &value)?;
        }
        Ok(())
    }

    fn add_header(&mut self, name: &Node<'_>, value: &Node<'_>) -> Result<()> {
        let [name, value] = [name, value].map(|json| match is_bytes(json) {
            true => self.content(json),
            false => Err(format!(
                r#"in a header, expected a string, null or {{"base64": "..."}}, found {}"#,
                json.describe()
            )),
        });
        let name = name?.ok_or("the key of a header cannot be null")?;
        self.push_header(name, value?)
    }

    pub fn push_header(&mut self, name: Vec<u8>, value: Option<Vec<u8>>) -> Result<()> {
        // A name with a list of values is repeated, so the text does not limit the size.
        let size = size_of::<Header>() + name.len() + value.as_ref().map_or(0, Vec::len);
        self.header_room =
            self.header_room.checked_sub(size).ok_or("there are too many headers")?;
        self.headers.push((name, value));
        Ok(())
    }
}

fn is_bytes(json: &Node<'_>) -> bool {
    matches!(json, Node::Null | Node::String(_)) || base64_member(json).is_some()
}

fn base64_member<'t>(json: &Node<'t>) -> Option<Node<'t>> {
    json.only_member().filter(|(name, _)| name == "base64").map(|(_, value)| value)
}

/// `None` unless the object has exactly these two members.
pub(super) fn key_and_value(mut members: Members<'_>) -> Option<(Node<'_>, Node<'_>)> {
    let first = members.next()?;
    let second = members.next()?;
    match (&*first.0, &*second.0, members.next()) {
        ("key", "value", None) => Some((first.1, second.1)),
        ("value", "key", None) => Some((second.1, first.1)),
        _ => None,
    }
}

pub(super) fn timestamp(json: &Node<'_>) -> Result<Option<i64>> {
    let millis = match json {
        Node::Null => return Ok(None),
        Node::Number(text) => text.parse().ok(),
        // KafkaJS has milliseconds as text. With other lengths, the digits could be a date.
        Node::String(text) if let (13, Ok(millis)) = (text.len(), text.parse()) => Some(millis),
        Node::String(text) => text.parse().ok().map(jiff::Timestamp::as_millisecond),
        _ => None,
    };
    match millis {
        // -1 is Kafka's value for a record without a timestamp.
        Some(-1..) => Ok(millis),
        Some(_) => Err("the timestamp is before 1970".into()),
        None => Err(format!(
            "expected the timestamp as milliseconds since 1970, or as a time with its zone such as \
             \"2026-01-31T12:00:00Z\", found {}",
            json.describe()
        )),
    }
}

pub(super) fn partition(json: &Node<'_>) -> Result<Option<i32>> {
    match json {
        Node::Null => Ok(None),
        Node::Number(text) if let Ok(number) = text.parse() => Ok(Some(number)),
        _ => Err(format!("expected the partition as a number, found {}", json.describe())),
    }
}
