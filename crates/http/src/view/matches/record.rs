//! A record as a test gets it. `[P]`

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_formats::escape::visible;
use ottla_formats::filter::numbers::header_number;
use ottla_records::record::Record;
use serde::{Serialize, Serializer};

/// A timeout shows so many characters of a key, a value, and the headers.
const SHOWN_CHARACTERS: usize = 300;

/// A record of a topic. Its texts have U+FFFD in place of bytes that are not UTF-8.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct TopicRecord {
    /// The index of its partition.
    pub partition: i32,
    /// Its offset in that partition.
    pub offset: i64,
    /// Its timestamp, in milliseconds since 1970.
    pub timestamp_ms: i64,
    /// The key as text, which is JSON if the key has a schema.
    pub key: Option<String>,
    /// The value as text, which is JSON if the value has a schema. It is `None` in a tombstone.
    pub value: Option<String>,
    /// The headers in their order.
    pub headers: Vec<TopicHeader>,
    /// The key as it is stored.
    #[serde(serialize_with = "base64")]
    pub key_bytes: Option<Vec<u8>>,
    /// The value as it is stored.
    #[serde(serialize_with = "base64")]
    pub value_bytes: Option<Vec<u8>>,
    /// Why the registry could not decode a key or value that names a schema.
    pub decode_error: Option<String>,
}

/// A header of a [`TopicRecord`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct TopicHeader {
    /// Its name.
    pub key: String,
    /// Its value as text. A binary integer is written in digits.
    pub value: Option<String>,
}

fn base64<S: Serializer>(bytes: &Option<Vec<u8>>, serializer: S) -> Result<S::Ok, S::Error> {
    bytes.as_ref().map(|it| STANDARD.encode(it)).serialize(serializer)
}

fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn text(stored: Option<&[u8]>, decoded: Option<String>) -> Option<String> {
    // With the schema "string", a deserializer returns the text without JSON's quotes.
    let unquoted = |json: String| serde_json::from_str(&json).unwrap_or(json);
    decoded.map(unquoted).or_else(|| stored.map(lossy))
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(SHOWN_CHARACTERS) {
        Some((end, _)) => visible(&text[..end]) + "…",
        None => visible(text),
    }
}

impl TopicRecord {
    pub(super) fn new(
        partition: i32,
        record: &Record<'_>,
        [key, value]: [Option<String>; 2],
        decode_error: Option<String>,
    ) -> Self {
        let header = |(name, value): (&[u8], Option<&[u8]>)| TopicHeader {
            key: lossy(name),
            value: value.map(|it| header_number(name, it).map_or_else(|| lossy(it), |it| it.1)),
        };
        Self {
            partition,
            offset: record.offset.0,
            timestamp_ms: record.timestamp.0,
            key: text(record.key, key),
            value: text(record.value, value),
            headers: record.headers.iter().map(header).collect(),
            key_bytes: record.key.map(<[u8]>::to_vec),
            value_bytes: record.value.map(<[u8]>::to_vec),
            decode_error,
        }
    }

    /// Returns the bytes of memory that its key, value and headers take.
    pub(super) fn size(&self) -> usize {
        let len = |text: &Option<String>| text.as_ref().map_or(0, String::len);
        let stored = [&self.key_bytes, &self.value_bytes].into_iter().flatten().map(Vec::len);
        let headers =
            self.headers.iter().map(|it| size_of::<TopicHeader>() + it.key.len() + len(&it.value));
        len(&self.key) + len(&self.value) + stored.chain(headers).sum::<usize>()
    }

    /// Returns a line of limited length for people.
    pub(super) fn summary(&self) -> String {
        let shown = |text: &Option<String>| shortened(text.as_deref().unwrap_or("null"));
        let (key, value) = (shown(&self.key), shown(&self.value));
        let mut line = format!(
            "partition {}, offset {}: key {key}, value {value}",
            self.partition, self.offset
        );
        if !self.headers.is_empty() {
            let pair =
                |it: &TopicHeader| format!("{}={}", it.key, it.value.as_deref().unwrap_or("null"));
            let headers = Vec::from_iter(self.headers.iter().map(pair)).join(" ");
            line = format!("{line}, headers {}", shortened(&headers));
        }
        line
    }
}
