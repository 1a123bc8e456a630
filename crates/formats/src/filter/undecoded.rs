//! Tells poison records, which a filter reads as bytes, from a search that could not work. `[P]`

use ottla_records::record::Record;
use ottla_types::SortedMap;

use super::Remark;
use crate::schemas::{Decoded, Part};

/// How the attempt to decode a key or value has ended. Each text continues "The value at offset 7 …".
#[derive(Debug, Default)]
pub enum Attempt {
    /// The part is null, a binary number, or not needed.
    #[default]
    Skipped,
    /// The part has no schema id.
    Plain,
    /// The part was decoded.
    Decoded,
    /// The record is at fault.
    Poison(String),
    /// The record may be valid, but its schema is not available.
    Unavailable(String),
}

impl Attempt {
    /// Judges what a registry has made of a part; `decoded` is `None` without a registry. With
    /// `may_be_number`, eight bytes that cannot be decoded are taken for a Java long, unless a registry that
    /// is known to exist could not be asked.
    pub fn of(
        record: &Record<'_>,
        part: Part,
        decoded: Option<&Decoded>,
        may_be_number: bool,
        expects_registry: &dyn Fn() -> bool,
    ) -> Self {
        let Some(bytes) = part.of_stored(record) else { return Self::Skipped };
        let failure = match decoded {
            Some(Decoded { json: Ok(_), .. }) => return Self::Decoded,
            Some(decoded @ Decoded { json: Err(error), id, .. }) => {
                let text = format!("cannot be decoded with schema {id}: {error}");
                if decoded.lacks_schema() { Self::Unavailable(text) } else { Self::Poison(text) }
            }
            None if part.split_stored(record).is_none() => return Self::Plain,
            None => Self::Unavailable("names a schema, and the broker has no registry".into()),
        };
        let is_number = may_be_number
            && is_long(bytes)
            && (matches!(failure, Self::Poison(_)) || !expects_registry());
        if is_number { Self::Skipped } else { failure }
    }
}

/// Returns true for the bytes of a Java long that can begin like a schema id.
pub fn is_long(bytes: &[u8]) -> bool {
    matches!(bytes, [0, _, _, _, _, _, _, _])
}

/// What was found in the keys or in the values of one topic.
#[derive(Default)]
struct Usage {
    has_decoded: bool,
    /// A record might have given another result if this part had been decoded.
    may_matter: bool,
    /// The number of records without a schema id. They are poison only beside decoded ones.
    plain: u64,
    /// The partition and offset of the first of them.
    first_plain: (i32, i64),
}

/// Counts the records that could not be decoded.
#[derive(Default)]
pub struct Undecoded {
    topics: SortedMap<String, [Usage; 2]>,
    failed: u64,
    /// The sentence about the first of them.
    example: Option<String>,
}

impl Undecoded {
    /// Counts a record, with the attempts for its key and value. `may_matter` is false if it has matched
    /// anyway. The error is a sentence about a schema that was needed and is not available.
    pub fn add(
        &mut self,
        (topic, partition, offset): (&str, i32, i64),
        attempts: &[Attempt; 2],
        may_matter: bool,
    ) -> Result<(), String> {
        let usages = match self.topics.get_mut(topic) {
            Some(usages) => usages,
            None => self.topics.entry(topic.to_owned()).or_default(),
        };
        let has_failed =
            attempts.iter().any(|it| matches!(it, Attempt::Poison(_) | Attempt::Unavailable(_)));
        self.failed += u64::from(has_failed);
        let mut result = Ok(());
        for (part, attempt) in Part::BOTH.into_iter().zip(attempts) {
            let usage = &mut usages[part as usize];
            usage.may_matter |=
                may_matter && matches!(attempt, Attempt::Poison(_) | Attempt::Unavailable(_));
            let sentence = |text: &str| about(part, (topic, partition, offset), text);
            match attempt {
                Attempt::Decoded => usage.has_decoded = true,
                Attempt::Plain if !has_failed => {
                    if usage.plain == 0 {
                        usage.first_plain = (partition, offset);
                    }
                    usage.plain += 1;
                }
                Attempt::Unavailable(text) if may_matter => result = Err(sentence(text)),
                Attempt::Poison(text) | Attempt::Unavailable(text) => {
                    self.example.get_or_insert_with(|| sentence(text));
                }
                Attempt::Skipped | Attempt::Plain => {}
            }
        }
        result
    }

    /// Returns true if this part of a record of the topic has been decoded.
    pub fn has_decoded(&self, topic: &str, part: Part) -> bool {
        self.topics.get(topic).is_some_and(|usages| usages[part as usize].has_decoded)
    }

    /// Returns the topics in which a value has been decoded.
    pub fn decoded_topics(&self) -> impl Iterator<Item = &str> {
        self.topics.keys().map(String::as_str).filter(|it| self.has_decoded(it, Part::Value))
    }

    /// Counts the records that were `used`, such as "searched", as bytes. It is a doubt if a topic has none
    /// with a schema id that was decoded, because the registry is then likely the wrong one.
    pub fn remark(&self, used: &str) -> Option<Remark> {
        let (mut count, mut example) = (self.failed, self.example.clone());
        for (topic, usages) in &self.topics {
            let parts = Part::BOTH.into_iter().zip(usages).filter(|(_, it)| it.has_decoded);
            let most = parts.max_by_key(|(_, it)| it.plain).filter(|(_, it)| it.plain > 0);
            if let Some((part, &Usage { plain, first_plain: (partition, offset), .. })) = most {
                count += plain;
                example.get_or_insert_with(|| {
                    about(part, (topic, partition, offset), "has no schema id")
                });
            }
        }
        let (example, (noun, verb)) =
            (example?, if count == 1 { ("record", "was") } else { ("records", "were") });
        let text =
            format!("{count} {noun} could not be decoded, and {verb} {used} as bytes. {example}");
        // Binary keys often begin like a schema id, so decoded values speak for the keys too.
        let is_unread = |[key, value]: &[Usage; 2]| {
            !value.has_decoded && (value.may_matter || key.may_matter && !key.has_decoded)
        };
        Some(match self.topics.iter().find(|(_, usages)| is_unread(usages)) {
            Some((topic, _)) => Remark::Doubt(format!(
                "{text} No record with a schema id could be decoded in {topic}."
            )),
            None => Remark::Note(text),
        })
    }
}

fn about(part: Part, (topic, partition, offset): (&str, i32, i64), text: &str) -> String {
    let text = text.trim_end_matches('.');
    format!("The {} at offset {offset} of {topic}-{partition} {text}.", part.name())
}
