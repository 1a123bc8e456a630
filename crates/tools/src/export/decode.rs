//! Implements `--decode`: a pass over the staged records that rewrites keys and values with a schema as JSON.
//!
//! The pass reads the staged subjects in the way that a broker loads a seed, so it sends no requests. It
//! keeps a decoded line only if loading that line gives the original bytes, whichever serializer wrote them.
//!
//! Decoding a record and encoding it again costs more than copying it, so several threads share the files.

use std::io::BufRead as _;
use std::panic::resume_unwind;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use ottla_formats::folder::{MAX_LINE_BYTES, RECORDS, Subjects, in_file};
use ottla_formats::json_lines;
use ottla_formats::reader::JsonRecord;
use ottla_formats::schemas::{Part, SchemasById};
use ottla_types::{Sort as _, TopicPartition};

use super::Export;
use super::staging::Staging;
use crate::Failure;

/// The largest number of files that are decoded at a time. Each holds its longest line in memory.
const MAX_THREADS: usize = 4;
/// The stack of each thread, which is as large as that of the thread that loads a seed.
const STACK_BYTES: usize = 8 << 20;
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

/// What became of the records of one topic.
#[derive(Default)]
struct Summary {
    topic: String,
    counts: [PartCounts; 2],
    /// The warnings that a broker will give when it loads the decoded records.
    warnings: Vec<String>,
}

/// Decodes the records of one topic.
struct TopicDecoder<'s> {
    /// The partition of the current record.
    name: TopicPartition,
    schemas: SchemasById<'s>,
    summary: Summary,
}

/// The work that the threads share. Each takes the next file until none is left.
struct Job<'j> {
    subjects: &'j Subjects,
    files: &'j Staging,
    names: &'j [String],
    is_stopping: &'j (dyn Fn() -> bool + Sync),
    /// The index in `names` of the first file that no thread has taken.
    next: AtomicUsize,
    /// The approximate number of records that are done, for the progress line.
    records: AtomicUsize,
}

/// The results of some files, each with the file's index in [`Job::names`].
type Results = Vec<(usize, Result<Summary, Failure>)>;

impl Export<'_> {
    /// Decodes all staged record files. Keys and values that stay binary are gaps, since nobody can mask them.
    pub(super) fn decode(&mut self) -> Result<(), Failure> {
        // The export is going to fail, so decoding would be wasted.
        if !self.gaps.is_empty() && !self.options.partial {
            return Ok(());
        }
        let names =
            Vec::from_iter(self.files.names().filter(|it| it.starts_with(RECORDS)).cloned());
        let subjects =
            Subjects::read(&self.files.directory(), 0, &mut Vec::new()).map_err(|reason| {
                Failure::Message(format!(
                    "Cannot decode the records: {reason}\nThe folder is unchanged."
                ))
            })?;
        let results = self.decode_files(&subjects, &names);
        self.check_signal()?;
        let mut decoded = 0;
        let mut bytes = 0;
        for (_, result) in results {
            let Summary { topic, counts, warnings } = result?;
            // They are about the source's data, which the decoded lines reproduce exactly.
            warnings.iter().for_each(|warning| self.tell(&format!("In {topic}, {warning}.")));
            for (part, count) in Part::BOTH.into_iter().zip(counts) {
                decoded += count.decoded;
                bytes += count.bytes;
                if let PartCounts { all, bytes, first: Some(first), .. } = count {
                    let part = part.name();
                    self.add_gap(&format!(
                        "{topic}: {bytes} of {all} {part}s stay bytes; {first}."
                    ));
                }
            }
        }
        self.tell(&format!("Keys and values: {decoded} decoded, {bytes} left as bytes."));
        Ok(())
    }

    /// Rewrites these files, and returns their results in the same order. After a signal or an error, some
    /// files are incomplete.
    fn decode_files(&mut self, subjects: &Subjects, names: &[String]) -> Results {
        let stop = self.client.stop_flag();
        let job = Job {
            subjects,
            files: &self.files,
            names,
            is_stopping: &|| stop.load(Ordering::Relaxed) != 0,
            next: AtomicUsize::new(0),
            records: AtomicUsize::new(0),
        };
        let cores = thread::available_parallelism().map_or(1, usize::from);
        thread::scope(|scope| {
            let mut helpers = Vec::new();
            for _ in 1..cores.min(MAX_THREADS).min(names.len()) {
                let builder = thread::Builder::new().stack_size(STACK_BYTES);
                // If a thread cannot start, the others do its share.
                if let Ok(helper) = builder.spawn_scoped(scope, || job.work(&mut |_| {})) {
                    helpers.push(helper);
                }
            }
            let topics = names.len();
            let mut results = job.work(&mut |records| {
                self.progress.show(format_args!("Decoding {topics} topics: {records} records"));
            });
            for helper in helpers {
                results.extend(helper.join().unwrap_or_else(|panic| resume_unwind(panic)));
            }
            results.order_by_key(|(index, _)| *index);
            results
        })
    }
}

impl Job<'_> {
    fn work(&self, show_progress: &mut dyn FnMut(usize)) -> Results {
        let mut results = Results::new();
        while !(self.is_stopping)() {
            let index = self.next.fetch_add(1, Ordering::Relaxed);
            let Some(name) = self.names.get(index) else { break };
            let result = self.decode_file(name, show_progress);
            if result.is_err() {
                // The export fails, so no further file needs to be begun.
                self.next.store(self.names.len(), Ordering::Relaxed);
            }
            results.push((index, result));
        }
        results
    }

    fn decode_file(
        &self,
        name: &str,
        show_progress: &mut dyn FnMut(usize),
    ) -> Result<Summary, Failure> {
        let failed = |reason: String| Failure::Message(in_file(Path::new(name), reason));
        let (mut source, mut target) = self.files.begin_rewrite(name)?;
        let mut decoder = None;
        let mut line = Vec::new();
        let mut new_line = Vec::new();
        for number in 1.. {
            line.clear();
            if source.read_until(b'\n', &mut line).map_err(|it| failed(it.to_string()))? == 0 {
                break;
            }
            let json = JsonRecord::parse(line.trim_ascii_end(), number).map_err(failed)?;
            let decoder = decoder.get_or_insert_with(|| {
                TopicDecoder::new(self.subjects, json.topic.as_deref().unwrap_or_default())
            });
            target.write(if decoder.decode(&json, &mut new_line) { &new_line } else { &line })?;
            if number % LINES_AT_ONCE == 0 {
                show_progress(self.records.fetch_add(LINES_AT_ONCE, Ordering::Relaxed));
                if (self.is_stopping)() {
                    break;
                }
            }
        }
        drop(source);
        self.files.finish_rewrite(target)?;
        Ok(decoder.map_or_default(|decoder| decoder.summary))
    }
}

impl<'s> TopicDecoder<'s> {
    fn new(subjects: &'s Subjects, topic: &str) -> Self {
        Self {
            name: TopicPartition::new(topic, 0),
            schemas: subjects.by_id(topic),
            summary: Summary { topic: topic.to_owned(), ..Summary::default() },
        }
    }

    /// Returns true if the key or the value was decoded. `line` then holds the record's new line.
    fn decode(&mut self, json: &JsonRecord, line: &mut Vec<u8>) -> bool {
        let record = json.record();
        self.name.partition = json.partition.unwrap_or_default();
        let offset = json.offset.unwrap_or_default();
        let key = self.schemas.decode(Part::Key, &record, &mut self.summary.warnings);
        let value = self.schemas.decode(Part::Value, &record, &mut self.summary.warnings);
        let decoded = [as_decoded(&key), as_decoded(&value)];
        line.clear();
        if decoded[0].is_some() || decoded[1].is_some() {
            let timestamp = json.timestamp.unwrap_or_default();
            json_lines::append_decoded(&self.name, offset, timestamp, &record, decoded, line);
        }
        let is_too_long = line.len() > MAX_LINE_BYTES;
        for (part, result) in [(Part::Key, &key), (Part::Value, &value)] {
            let Some(bytes) = part.of(&record) else { continue };
            let count = &mut self.summary.counts[part as usize];
            count.all += 1;
            let reason = match result {
                Some(Ok(_)) if is_too_long => &format!("it exceeds {MAX_LINE_BYTES} bytes as JSON"),
                Some(Ok(_)) => {
                    count.decoded += 1;
                    continue;
                }
                Some(Err(reason)) => reason.as_str(),
                None if is_text(bytes) => continue,
                None => "it has no schema id",
            };
            count.bytes += 1;
            count.first.get_or_insert_with(|| {
                let partition = self.name.partition;
                format!("the first is at offset {offset} of partition {partition}: {reason}")
            });
        }
        !line.is_empty() && !is_too_long
    }
}

fn as_decoded<T>(result: &Option<Result<T, String>>) -> Option<&T> {
    result.as_ref()?.as_ref().ok()
}

/// Returns true for readable text. Valid UTF-8 is not enough, because binary numbers often are valid UTF-8.
fn is_text(bytes: &[u8]) -> bool {
    str::from_utf8(bytes).is_ok() && bytes.iter().all(|it| *it >= b' ' || it.is_ascii_whitespace())
}

#[cfg(test)]
mod tests {
    use ottla_client::producer::NewRecord;
    use ottla_schemas::limits::MAX_DEPTH;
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
        // The line around a document is one more level of nesting.
        let nested = |depth| format!("?{}{}", "[".repeat(depth), "]".repeat(depth));
        let depths = [MAX_DEPTH - 1, MAX_DEPTH];
        assert_eq!(depths.map(|depth| is_decoded(nested(depth).as_bytes())), [true, false]);
        fuzz(2000, &samples.map(<[u8]>::to_vec), |bytes| _ = is_decoded(bytes));
        let [keys, values] = &decoder.summary.counts;
        assert!(keys.decoded > 50 && keys.bytes > 50, "{} and {}", keys.decoded, keys.bytes);
        assert_eq!((keys.decoded, keys.decoded + keys.bytes), (values.decoded, keys.all));
    }
}
