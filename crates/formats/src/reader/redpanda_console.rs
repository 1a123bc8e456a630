//! Reads the records that Redpanda Console writes with "Save Messages". `[P]`
//!
//! Keys, values and the values of headers are objects such as `{"payload": …, "encoding": "text"}`.
//!
//! | | up to version 2.3 | later versions |
//! |---|---|---|
//! | recognised by | `schemaId`, and no `size` | `size`, or `schemaId` only for a schema |
//! | exact bytes | | `rawPayload`, on request; never for headers |
//! | text | unchanged | parsed if it is JSON; `""` if it is too large |
//! | binary | base64 | lost |
//! | a header | as a value | text in a second pair of quotes |

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_schemas::json::Node;

use super::json_record::{Form, JsonRecord, Values, key_and_value, partition, timestamp};
use super::web_ui::{DECODED, Object};

type Result<T> = std::result::Result<T, String>;

/// The fields that a saved record may have.
pub const FIELDS: [&str; 8] = [
    "key",
    "value",
    "headers",
    "timestamp",
    "partitionID",
    "offset",
    "compression",
    "isTransactional",
];
const PAYLOAD_FIELDS: [&str; 6] =
    ["payload", "rawPayload", "encoding", "isPayloadNull", "schemaId", "size"];

const REWRITTEN: &str = "Redpanda Console rewrites what it can read as JSON, so blanks, quotes and \
    numbers may have changed. Its option \"Include raw data\" saves the exact bytes";
const NULL_OR_EMPTY: &str =
    "the encoding \"none\" becomes null. Redpanda Console saves empty bytes in the same way";
const EMPTY_OR_LARGE: &str =
    "an empty payload stays empty. Redpanda Console saves one that is too large in the same way";
const EMPTY_HEADER: &str =
    "an empty header stays empty. Redpanda Console saves a null header in the same way";
const CHANGED_HEADER: &str = "a header differs from its `size`, so Redpanda Console has changed it";

/// Converts a saved record. Its `doubts` say what Redpanda Console may have changed.
pub fn read(object: &Object<'_>, mut values: Values) -> Result<JsonRecord> {
    let mut record = JsonRecord {
        timestamp: timestamp(object.or_null("timestamp"))?,
        partition: partition(object.or_null("partitionID"))?,
        offset: object.integer("offset"),
        ..JsonRecord::default()
    };
    let mut add_doubt = |doubt: Option<&'static str>| {
        if let Some(doubt) = doubt
            && !record.doubts.contains(&doubt)
        {
            record.doubts.push(doubt);
        }
    };
    if let Some(json) = object.get("key").filter(|json| **json != Node::Null) {
        let key = Payload::new("key", json)?.content()?;
        add_doubt(key.doubt);
        (record.key, record.forms[0]) = (key.bytes, key.form);
    }
    let value = Payload::new("value", object.required("value")?)?.content()?;
    add_doubt(value.doubt);
    record.has_json_value = value.doubt == Some(DECODED);
    (record.value, record.forms[1]) = (value.bytes, value.form);
    let headers = match object.or_null("headers") {
        Node::Null => None,
        Node::Array(all) => Some(all.clone()),
        other => return Err(format!("expected a list of headers, found {}", other.describe())),
    };
    for header in headers.into_iter().flatten() {
        let pair = if let Node::Object(members) = header { key_and_value(members) } else { None };
        let Some((Node::String(name), json)) = pair else {
            return Err(r#"expected each header as an object with just "key" and "value""#.into());
        };
        let value = Payload::new("header", &json)?.header()?;
        add_doubt(value.doubt);
        values.push_header(name.as_bytes().into(), value.bytes)?;
    }
    record.headers = values.headers;
    Ok(record)
}

/// The bytes of a key, value or header, and a warning if they may differ from the original.
#[derive(Default)]
struct Content {
    bytes: Option<Vec<u8>>,
    form: Form,
    doubt: Option<&'static str>,
}

impl Content {
    fn new(text: &str, form: Form, doubt: Option<&'static str>) -> Self {
        Self { bytes: Some(text.into()), form, doubt }
    }
}

/// The object in which Redpanda Console saves a key, a value or the value of a header.
struct Payload<'t> {
    /// The word for this payload in error messages: "key", "value" or "header".
    part: &'static str,
    fields: Object<'t>,
    /// The length of the original bytes, if it was saved.
    size: Option<i64>,
    /// True if the payload was saved by version 2.3 or earlier.
    is_old: bool,
}

impl<'t> Payload<'t> {
    fn new(part: &'static str, json: &Node<'t>) -> Result<Self> {
        let Node::Object(members) = json else {
            return Err(format!(
                r#"expected the {part} as an object with "payload" and "encoding", found {}"#,
                json.describe()
            ));
        };
        let fields = Object::new(members.clone(), &PAYLOAD_FIELDS)?;
        let size = fields.integer("size");
        Ok(Self {
            part,
            is_old: size.is_none() && fields.integer("schemaId") == Some(0),
            size,
            fields,
        })
    }

    fn content(&self) -> Result<Content> {
        match self.fields.or_null("rawPayload") {
            Node::Null => {}
            // Both null and an empty payload have no bytes, so `encoding` has to tell them apart.
            Node::String(raw) if raw.is_empty() => {}
            raw => return self.exact(raw),
        }
        let encoding = self.fields.required("encoding")?;
        let name = encoding.as_str().unwrap_or_default();
        if name == "null" || *self.fields.or_null("isPayloadNull") == Node::Bool(true) {
            return Ok(Content::default());
        }
        let payload = self.fields.required("payload")?;
        let as_json = |doubt| Ok(Content::new(&payload.to_string(), Form::Json, Some(doubt)));
        let has_schema = self.fields.integer("schemaId").is_some_and(|id| id != 0);
        match (name, payload.as_str()) {
            ("none", _) => Ok(Content { doubt: Some(NULL_OR_EMPTY), ..Content::default() }),
            ("text", Some(text)) if self.is_old || self.size == Some(text.len() as i64) => {
                Ok(Content::new(text, Form::Text, None))
            }
            ("text", Some("")) if self.size.is_none() => {
                let has_raw = self.fields.get("rawPayload").is_some();
                Ok(Content::new("", Form::Text, (!has_raw).then_some(EMPTY_OR_LARGE)))
            }
            (_, Some("")) => Err(self.lost("without its content, as when it is too large")),
            ("text", Some(text)) => Ok(Content::new(text, Form::Text, Some(REWRITTEN))),
            // The browser could not parse the payload as JSON, so it saved the text.
            ("json", Some(text)) if !has_schema => {
                Ok(Content::new(text, Form::Text, Some(REWRITTEN)))
            }
            ("text" | "json", _) if !has_schema => as_json(REWRITTEN),
            ("json" | "jsonSchema" | "avro" | "protobuf" | "protobufSchema" | "protobufBSR", _) => {
                as_json(DECODED)
            }
            ("binary" | "utf8WithControlChars", _) if self.is_old => self.exact(payload),
            _ => Err(self.lost(&format!("only as it shows the encoding {}", encoding.describe()))),
        }
    }

    /// Returns the value of a header. Redpanda Console cannot save the exact bytes of headers, so a possible
    /// change only gives a warning.
    fn header(&self) -> Result<Content> {
        if self.is_old {
            return self.content();
        }
        let quoted = self.fields.or_null("payload").as_str();
        let Some(Ok(Node::String(text))) = quoted.map(Node::parse) else { return self.content() };
        let doubt = match self.size {
            Some(size) if size != text.len() as i64 => Some(CHANGED_HEADER),
            _ => text.is_empty().then_some(EMPTY_HEADER),
        };
        Ok(Content::new(&text, Form::Text, doubt))
    }

    /// Decodes the original bytes from base64, and checks them against the saved size.
    fn exact(&self, base64: &Node<'_>) -> Result<Content> {
        let part = self.part;
        let bytes = base64.as_str().and_then(|text| STANDARD.decode(text).ok());
        let bytes =
            bytes.ok_or_else(|| format!("expected the {part} in standard base64 with padding"))?;
        match self.size {
            Some(size) if size != bytes.len() as i64 => {
                Err(format!("the {part} has {} bytes, but its `size` is {size}", bytes.len()))
            }
            _ => Ok(Content { bytes: Some(bytes), ..Content::default() }),
        }
    }

    /// Returns the error message for a payload whose original bytes cannot be recovered.
    fn lost(&self, how: &str) -> String {
        format!(
            "Redpanda Console has saved the {} {how}. Save it with \"Include raw data\", or export \
             it with `ottla consume --json`",
            self.part
        )
    }
}
