//! Implements `--decode`: a pass over the staged records that rewrites keys and values with a schema as JSON.
//!
//! The pass reads the staged subjects in the way that a broker loads a seed, so it sends no requests. It
//! keeps a decoded line only if loading that line gives the original bytes, whichever serializer wrote them.

use std::io::BufRead;
use std::path::Path;

use ottla_client::producer::NewRecord;
use ottla_formats::folder::{MAX_LINE_BYTES, RECORDS, Subjects, in_file};
use ottla_formats::json_lines;
use ottla_formats::reader::{JsonRecord, SchemaField};
use ottla_formats::schemas::{Part, SchemasById};
use ottla_types::TopicPartition;

use super::Export;
use super::staging::StagedFile;
use crate::Failure;

/// The combinations of key and value to try decoding, with the preferred one first.
const CHOICES: [[bool; 2]; 3] = [[true, true], [false, true], [true, false]];
/// The number of lines between two checks for a signal and updates of the progress line.
const LINES_AT_ONCE: usize = 1024;

/// Counts what became of the keys, or of the values, of one topic. Nulls are not counted.
#[derive(Default)]
struct PartCounts {
    all: usize,
    decoded: usize,
    /// The number that stay binary, so that nobody can read or replace the text in them.
    bytes: usize,
    /// The position of the first one that stays binary, and the reason.
    first: Option<String>,
}

/// Decodes the records of one topic.
struct TopicDecoder<'s> {
    topic: String,
    schemas: SchemasById<'s>,
    counts: [PartCounts; 2],
    /// The warnings that a broker will give when it loads the decoded records.
    warnings: Vec<String>,
}

impl Export<'_> {
    /// Decodes all staged record files. `subjects` is the number of staged subjects.
    pub(super) fn decode(&mut self, subjects: usize) -> Result<(), Failure> {
        // The export is going to fail, so decoding would be wasted.
        if !self.gaps.is_empty() && !self.options.partial {
            return Ok(());
        }
        let names =
            Vec::from_iter(self.files.names().filter(|it| it.starts_with(RECORDS)).cloned());
        if names.is_empty() {
            self.warn("--decode has no effect, since no records were read");
            return Ok(());
        }
        if subjects == 0 {
            self.warn(
                "--decode has no effect, since no schemas were read. It needs the cluster's registry, \
                 from --schema-registry or the setting schema.registry.url",
            );
        }
        let subjects =
            Subjects::read(&self.files.directory(), 0, &mut Vec::new()).map_err(|reason| {
                Failure::Told(format!(
                    "Cannot decode the records: {reason}\nThe folder is unchanged."
                ))
            })?;
        let mut decoded = 0;
        let mut bytes = 0;
        for name in &names {
            let (mut source, mut target) = self.files.begin_rewrite(name)?;
            let topic = self.decode_file(&subjects, name, &mut source, &mut target)?;
            drop(source);
            self.files.finish_rewrite(target)?;
            let Some(TopicDecoder { topic, counts, warnings, .. }) = topic else { continue };
            warnings.iter().for_each(|warning| self.warn(&format!("in {topic}, {warning}")));
            for (part, count) in Part::BOTH.into_iter().zip(counts) {
                decoded += count.decoded;
                bytes += count.bytes;
                if let PartCounts { all, bytes, first: Some(first), .. } = count {
                    let part = part.name();
                    self.tell(&format!("{topic}: {bytes} of {all} {part}s stay bytes; {first}."));
                }
            }
        }
        self.tell(&format!("Keys and values: {decoded} decoded, {bytes} left as bytes."));
        Ok(())
    }

    fn decode_file<'s>(
        &mut self,
        subjects: &'s Subjects,
        name: &str,
        source: &mut dyn BufRead,
        target: &mut StagedFile,
    ) -> Result<Option<TopicDecoder<'s>>, Failure> {
        let failed = |reason: String| Failure::Told(in_file(Path::new(name), reason));
        let mut decoder = None;
        let mut line = Vec::new();
        let mut new_line = Vec::new();
        for number in 0.. {
            if number % LINES_AT_ONCE == 0 {
                self.check_signal()?;
                self.progress.show(format_args!("Decoding {name:.40}: {number} records"));
            }
            line.clear();
            if source.read_until(b'\n', &mut line).map_err(|it| failed(it.to_string()))? == 0 {
                break;
            }
            let json = JsonRecord::parse(line.trim_ascii_end(), number + 1).map_err(failed)?;
            let decoder = decoder.get_or_insert_with(|| {
                TopicDecoder::new(subjects, json.topic.as_deref().unwrap_or_default())
            });
            target.write(if decoder.decode(&json, &mut new_line) { &new_line } else { &line })?;
        }
        Ok(decoder)
    }
}

impl<'s> TopicDecoder<'s> {
    fn new(subjects: &'s Subjects, topic: &str) -> Self {
        let schemas = subjects.by_id(topic);
        Self { topic: topic.to_owned(), schemas, counts: Default::default(), warnings: Vec::new() }
    }

    /// Returns true if the key or the value was decoded. `line` then holds the record's new line.
    fn decode(&mut self, json: &JsonRecord, line: &mut Vec<u8>) -> bool {
        let record = json.record();
        let parts = Part::BOTH.map(|part| self.schemas.decode(part, &record));
        let candidates = parts.each_ref().map(|part| part.as_ref()?.as_ref().ok());
        let mut refusals = [String::new(), String::new()];
        let mut kept = [false; 2];
        for choice in CHOICES {
            let chosen = [0, 1].map(|index| candidates[index].filter(|_| choice[index]));
            if chosen.map(|it| it.is_some()) != choice {
                continue;
            }
            match self.write(json, &record, chosen, line) {
                Ok(()) => {
                    kept = choice;
                    break;
                }
                Err(reason) => {
                    let refused = refusals.iter_mut().zip(choice).filter(|(_, is_tried)| *is_tried);
                    refused.for_each(|(refusal, _)| refusal.clone_from(&reason));
                }
            }
        }
        for (index, part) in Part::BOTH.into_iter().enumerate() {
            let Some(bytes) = part.of(&record) else { continue };
            let count = &mut self.counts[index];
            count.all += 1;
            let reason = match &parts[index] {
                _ if kept[index] => {
                    count.decoded += 1;
                    continue;
                }
                None if is_text(bytes) => continue,
                None => "it has no schema id",
                Some(Err(reason)) => reason,
                Some(Ok(_)) => &refusals[index],
            };
            count.bytes += 1;
            count.first.get_or_insert_with(|| {
                let [partition, offset] = [json.partition.map(i64::from), json.offset];
                let [partition, offset] = [partition, offset].map(Option::unwrap_or_default);
                format!("the first is at offset {offset} of partition {partition}: {reason}")
            });
        }
        kept.contains(&true)
    }

    /// Writes the record to `line`. This fails if a broker would load that line as a different record.
    fn write(
        &mut self,
        json: &JsonRecord,
        record: &NewRecord<'_>,
        decoded: [Option<&(String, SchemaField)>; 2],
        line: &mut Vec<u8>,
    ) -> Result<(), String> {
        let name = TopicPartition::new(self.topic.as_str(), json.partition.unwrap_or_default());
        let [offset, timestamp] = [json.offset, json.timestamp].map(Option::unwrap_or_default);
        line.clear();
        json_lines::append_decoded(&name, offset, timestamp, record, decoded, line);
        if line.len() > MAX_LINE_BYTES {
            return Err(format!("it exceeds {MAX_LINE_BYTES} bytes as JSON"));
        }
        let mut loaded = JsonRecord::parse_in_folder(line, 1)?;
        let warnings = self.schemas.encode(&mut loaded)?;
        self.warnings.extend(warnings);
        if loaded.record() != *record {
            return Err("its JSON would be encoded to other bytes".into());
        }
        Ok(())
    }
}

/// Returns true for readable text. Valid UTF-8 is not enough, because binary numbers often are valid UTF-8.
fn is_text(bytes: &[u8]) -> bool {
    str::from_utf8(bytes).is_ok() && bytes.iter().all(|it| *it >= b' ' || it.is_ascii_whitespace())
}

#[cfg(test)]
mod tests {
    use ottla_system::testing::fuzz::fuzz;

    use super::*;

    const SCHEMAS: [(&str, &str); 3] = [
        (
            "AVRO",
            r#"{"type":"record","name":"R","fields":[{"name":"base64","type":"string"},{"name":"n","type":["null","long"]}]}"#,
        ),
        (
            "PROTOBUF",
            r#"syntax = "proto3"; message A { message B { string s = 1; double d = 2; } }"#,
        ),
        ("JSON", r#"{"properties":{"a":{}}}"#),
    ];

    #[test]
    fn a_decoded_line_loads_as_the_same_record_whatever_its_bytes() {
        let subjects = Subjects::default();
        for (id, (kind, schema)) in (1..).zip(SCHEMAS) {
            let fields = serde_json::json!({"id": id, "schemaType": kind, "schema": schema});
            subjects.registry.add_version("s", id, fields.to_string().as_bytes()).unwrap();
        }
        let samples = [
            &b"\x01\x08Oslo\x02\x81\x92\xa3\xb4\xc5\xd6\xe7\xf8\x11"[..],
            b"\x02\x04\0\0\n\x04Zo\xc3\xab\x11\0\0\0\0\0\0\0\x80",
            br#"?{"a": ["Zo\u00eb", 1.0, 9007199254740993], "b": null}"#,
            br#"?"\uD83D\uDE00""#,
        ];
        let mut decoder = TopicDecoder::new(&subjects, "t");
        let mut is_decoded = |bytes: &[u8]| {
            let Some((id, payload)) = bytes.split_first() else { return false };
            let id = [0, 0, 0, 0, *id.min(&3)];
            let key = [&id, payload].concat();
            let headers = vec![(Part::Value.header(), Some(&id[..]))];
            let record = NewRecord { key: Some(&key), value: Some(payload), headers };
            let mut line = Vec::new();
            let mut new_line = Vec::new();
            json_lines::append(&TopicPartition::new("t", 0), 1, 2, &record, &mut line);
            let is_decoded = decoder.decode(&JsonRecord::parse(&line, 1).unwrap(), &mut new_line);
            if is_decoded {
                let mut loaded = JsonRecord::parse_in_folder(&new_line, 1).unwrap();
                subjects.by_id("t").encode(&mut loaded).unwrap();
                assert_eq!(loaded.record(), record);
            }
            is_decoded
        };
        assert_eq!(samples.map(&mut is_decoded), [true; 4]);
        // These would be a tombstone, base64, and a number.
        let others = [&b"?null"[..], br#"?{"base64":"AA=="}"#, br#"?{"$number":"1"}"#];
        assert_eq!(others.map(&mut is_decoded), [false; 3]);
        fuzz(2000, &samples.map(<[u8]>::to_vec), |bytes| _ = is_decoded(bytes));
        let [keys, values] = &decoder.counts;
        assert!(keys.decoded > 50 && keys.bytes > 50, "{} and {}", keys.decoded, keys.bytes);
        assert_eq!((keys.decoded, keys.decoded + keys.bytes), (values.decoded, keys.all));
    }
}
