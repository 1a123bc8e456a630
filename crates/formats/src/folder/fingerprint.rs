//! The fingerprint of a seed folder: one checksum for each topic, record file, subject and group.
//!
//! The checksums are computed from what the loader has read. So paths, file times, notes and line endings
//! do not affect them, but imported schema files do. Clusters store the fingerprint, so the computation
//! must never change: with other checksums for the same folder, `--reseed` would discard their data.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::path::Path;

use crc_fast::{CrcAlgorithm, Digest};
use ottla_config::seed::listed;
use ottla_types::{Sort as _, SortedMap, SortedSet};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::{Folder, Result, in_file, names};

/// The name of each part of a fingerprint in the stored text, and its label in a message.
const PARTS: [(&str, &str); 4] = [
    ("topics", "topics"),
    ("records", "records of"),
    ("schemas", "schemas of"),
    ("offsets", "offsets of"),
];
/// The name under which the registry's global settings appear among the subjects.
const ALL_SUBJECTS: &str = "(all subjects)";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// The checksums of a folder's topics, records, schemas and offsets. Each of the four maps is keyed by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fingerprint([SortedMap<String, u64>; 4]);

/// One of the four maps of a fingerprint.
#[derive(Clone, Copy, Debug)]
pub enum Section {
    /// The lines of `topics.txt`, by topic.
    Topics,
    /// The record files, by topic.
    Records,
    /// The versions and settings, by subject.
    Schemas,
    /// The committed offsets, by group.
    Offsets,
}

impl Folder {
    /// Computes the fingerprint, which reads all record files. Call it before the records are loaded, so that
    /// an edit between the two counts as a change at the next startup.
    pub fn fingerprint(&self) -> Result<Fingerprint> {
        let mut print = Fingerprint::default();
        let [topics, records, schemas, offsets] = &mut print.0;
        for (name, topic) in &self.topics {
            let definition = &topic.definition;
            let counts = format!("{}:{}", definition.partitions, definition.replication_factor);
            add(topics, name, counts.as_bytes());
            let mut settings = definition.settings.clone();
            settings.order();
            for (key, value) in settings {
                add(topics, name, format!("{key}={value}").as_bytes());
            }
            if let Some(path) = &topic.records {
                records
                    .insert(name.clone(), checksum_of_file(path).map_err(|it| in_file(path, it))?);
            }
        }
        schemas.clone_from(self.schema_checksums());
        *offsets = self.offset_checksums(&|_| true);
        Ok(print)
    }

    /// Returns the checksum of each group's offsets in the topics that `includes` accepts.
    pub fn offset_checksums(&self, includes: &dyn Fn(&str) -> bool) -> SortedMap<String, u64> {
        let mut offsets = SortedMap::new();
        for (name, topic) in self.topics.iter().filter(|(name, _)| includes(name)) {
            let rows = topic.offsets.iter().map(|row| (&row.group, row.name.partition, row.offset));
            let mut rows = Vec::from_iter(rows);
            rows.order();
            for (group, partition, offset) in rows {
                add(&mut offsets, group, format!("{name},{partition},{offset}").as_bytes());
            }
            for ((group, partition), text) in &topic.offset_metadata {
                add(&mut offsets, group, format!("{name},{partition}:{text}").as_bytes());
            }
        }
        offsets
    }

    /// Returns the checksum of each subject. The first call computes them, so that they can be fixed before
    /// the schemas get ids that depend on the cluster.
    pub(super) fn schema_checksums(&self) -> &SortedMap<String, u64> {
        self.schema_checksums.get_or_init(|| {
            let mut schemas = SortedMap::new();
            for (key, value) in self.subjects.registry.records() {
                let fields: Value = serde_json::from_slice(&key).unwrap_or_default();
                let subject = fields["subject"].as_str().unwrap_or(ALL_SUBJECTS);
                add(&mut schemas, subject, &[key, value.unwrap_or_default()].concat());
            }
            for (subject, message) in &self.subjects.messages {
                add(&mut schemas, subject, message.as_bytes());
            }
            schemas
        })
    }
}

/// Returns a CRC-64. It only has to detect edits, and a cryptographic hash would slow down resets.
fn checksum(pieces: &[&[u8]]) -> u64 {
    let mut digest = Digest::new(CrcAlgorithm::Crc64Nvme);
    pieces.iter().for_each(|piece| digest.update(piece));
    digest.finalize()
}

fn add(sums: &mut SortedMap<String, u64>, name: &str, bytes: &[u8]) {
    let sum = sums.entry(name.to_owned()).or_default();
    *sum = checksum(&[&sum.to_be_bytes(), bytes]);
}

/// Returns the checksum of a file without its carriage returns. Git may add those, and in JSON they can
/// only be white space.
pub fn checksum_of_file(path: &Path) -> io::Result<u64> {
    // A named pipe can be read only once, and the loader needs its contents.
    if !fs::metadata(path)?.is_file() {
        return Ok(0);
    }
    checksum_of_text(&mut BufReader::with_capacity(256 << 10, File::open(path)?))
}

/// Returns the checksum that a file with this text would have.
pub fn checksum_of_text(file: &mut dyn BufRead) -> io::Result<u64> {
    let mut digest = Digest::new(CrcAlgorithm::Crc64Nvme);
    while let piece @ [_, ..] = file.fill_buf()? {
        let mut start = 0;
        let len = piece.len();
        for end in memchr::memchr_iter(b'\r', piece) {
            digest.update(&piece[start..end]);
            start = end + 1;
        }
        digest.update(&piece[start..]);
        file.consume(len);
    }
    Ok(digest.finalize())
}

/// Formats the checksums as a sequence of `NAME=CHECKSUM,`.
fn entries(sums: &SortedMap<String, u64>) -> String {
    let entry =
        |(name, sum): (&String, &u64)| format!("{}={sum:x},", utf8_percent_encode(name, ESCAPED));
    sums.iter().map(entry).collect()
}

fn digest_of(text: &str) -> String {
    format!("{:016x}", checksum(&[text.as_bytes()]))
}

fn stored_part<'t>(text: &'t str, part: &str) -> Option<&'t str> {
    text.split(';').find_map(|it| it.strip_prefix(part)?.strip_prefix(':'))
}

/// Reads one part's checksums from a stored text, unless they did not fit into it.
fn stored_sums(text: &str, part: &str) -> Option<SortedMap<String, u64>> {
    let (_, entries) = stored_part(text, part)?.split_once(':')?;
    let pairs = entries.split(',').filter_map(|entry| entry.split_once('='));
    pairs
        .map(|(name, sum)| Some((names::decoded(name), u64::from_str_radix(sum, 16).ok()?)))
        .collect()
}

impl Fingerprint {
    /// Reads a result of [`Self::to_text`]. Returns `None` if that has left entries out.
    pub fn parse(text: &str) -> Option<Self> {
        let [topics, records, schemas, offsets] = PARTS.map(|(part, _)| stored_sums(text, part));
        Some(Self([topics?, records?, schemas?, offsets?]))
    }

    /// Returns the checksum of one name.
    pub fn get(&self, section: Section, name: &str) -> Option<u64> {
        self.0[section as usize].get(name).copied()
    }

    /// Returns the names whose checksums differ in another fingerprint, or that only one of the two has.
    pub fn changed_names(&self, other: &Self, section: Section) -> SortedSet<String> {
        let names = self.0[section as usize].keys().chain(other.0[section as usize].keys());
        names.filter(|it| self.get(section, it) != other.get(section, it)).cloned().collect()
    }

    /// Takes the checksum of one name from another fingerprint, or removes it if the other has none.
    pub fn adopt(&mut self, other: &Self, section: Section, name: &str) {
        let sums = &mut self.0[section as usize];
        sums.remove(name);
        sums.extend(other.get(section, name).map(|sum| (name.to_owned(), sum)));
    }

    /// Returns a checksum of the whole folder, as sixteen hexadecimal digits.
    pub fn digest(&self) -> String {
        digest_of(&self.0.each_ref().map(entries).join(";"))
    }

    /// Returns the ASCII text that a cluster stores, which has at most `max_bytes`. Each part is written as
    /// `PART:DIGEST:ENTRIES;`, or as `PART:DIGEST;` if its entries do not fit.
    pub fn to_text(&self, max_bytes: usize) -> String {
        const MAX_HEAD_BYTES: usize = 32;
        let mut room = max_bytes.saturating_sub(PARTS.len() * MAX_HEAD_BYTES);
        let mut text = String::new();
        for ((part, _), sums) in PARTS.iter().zip(&self.0) {
            let entries = entries(sums);
            text.extend([part, ":", &digest_of(&entries)]);
            if let Some(left) = room.checked_sub(entries.len()) {
                text.extend([":", &entries]);
                room = left;
            }
            text.push(';');
        }
        text
    }

    /// Compares this fingerprint with an earlier result of [`Self::to_text`]. Returns a phrase for each kind
    /// of difference, such as `new topics a, b`.
    pub fn differences(&self, earlier: &str) -> Vec<String> {
        let mut phrases = Vec::new();
        for ((part, label), sums) in PARTS.iter().zip(&self.0) {
            let Some(before) = stored_sums(earlier, part) else {
                if stored_part(earlier, part) != Some(&digest_of(&entries(sums))) {
                    phrases.push(format!("changed {part}, of which there are too many to name"));
                }
                continue;
            };
            let mut new = Vec::new();
            let mut changed = Vec::new();
            for (name, sum) in sums {
                match before.get(name) {
                    None => new.push(name.as_str()),
                    Some(old) if old != sum => changed.push(name.as_str()),
                    Some(_) => {}
                }
            }
            let removed = before.keys().filter(|name| !sums.contains_key(*name));
            let removed = removed.map(String::as_str).collect();
            for (verb, names) in [("new", new), ("changed", changed), ("removed", removed)] {
                if !names.is_empty() {
                    phrases.push(format!("{verb} {label} {}", listed(&names)));
                }
            }
        }
        phrases
    }
}

#[cfg(test)]
mod tests {
    use ottla_config::table;

    use super::*;

    const USER: &str = "{\"type\": \"record\", \"name\": \"U\",\n\"fields\": []}\n";
    const FILES: [(&str, &str); 9] = [
        ("seed/topics.txt", "a:2 retention.ms=1 segment.ms=2\nb\nc\n"),
        ("seed/records/a.jsonl", "{\"value\": 1}\n{\"value\": 2}\n"),
        ("seed/records/b.jsonl", "{\"value\": 1}\n"),
        ("seed/offsets.csv", "g,a,0,1\ng,a,1,0\n\"h,;:=\",b,0,0\n"),
        ("seed/subjects.jsonl", "{\"subject\": \"u\", \"file\": \"../src/u.avsc\"}\n"),
        ("src/u.avsc", USER),
        ("seed/schemas/p.proto", "syntax = \"proto3\";\nimport \"x/i.proto\";\nmessage P {}\n"),
        ("seed/schemas/x/i.proto", "syntax = \"proto3\";\nmessage I {}\n"),
        ("seed/README.md", "notes\n"),
    ];

    /// Returns the fingerprint of the sample folder with these edits. Each call uses a new directory.
    fn fingerprint(edits: &[(&str, &str)], line_end: &str) -> Fingerprint {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in FILES.iter().chain(edits) {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text.replace('\n', line_end)).unwrap();
        }
        Folder::open(&root.path().join("seed"), table()).unwrap().fingerprint().unwrap()
    }

    #[test]
    fn only_what_the_loader_reads_counts() {
        let first = fingerprint(&[], "\n");
        assert_eq!(first.digest(), "a313beaaaf837989", "clusters have stored it");
        let edits = [
            ("seed/topics.txt", "# reordered\nc\nb\na:2 segment.ms=2 retention.ms=1\n"),
            ("seed/offsets.csv", "\"h,;:=\",b,0,0\ng,a,1,0\ng,a,0,1\n"),
            ("seed/README.md", "more notes"),
            ("seed/selection.json", "{}"),
            ("seed/.exported", "topics.txt"),
            ("seed/records/.a.jsonl.swp", "x"),
        ];
        let second = fingerprint(&edits, "\r\n");
        assert_eq!(second.digest(), first.digest());
        assert_eq!(second.differences(&first.to_text(1000)), [""; 0]);
    }

    #[test]
    fn each_change_is_named() {
        let first = fingerprint(&[], "\n");
        let message = [FILES[4].1, "{\"subject\": \"p\", \"message\": \"P\"}"].concat();
        let import = "syntax = \"proto3\";\nmessage J {}\n";
        for (name, text, expected) in [
            ("seed/topics.txt", "a:2\nb\nd", "new topics d; changed topics a; removed topics c"),
            ("seed/records/a.jsonl", "{\"value\": 1}\n{\"value\": 3}\n", "changed records of a"),
            ("seed/records/c.jsonl", "", "new records of c"),
            ("seed/offsets.csv", "g,a,0,2", "changed offsets of g; removed offsets of h,;:="),
            ("src/u.avsc", "\"int\"", "changed schemas of u"),
            ("seed/schemas/x/i.proto", import, "changed schemas of x/i.proto"),
            ("seed/subjects.jsonl", &message, "changed schemas of p"),
        ] {
            let second = fingerprint(&[(name, text)], "\n");
            assert_ne!(second.digest(), first.digest(), "{name}");
            assert_eq!(second.differences(&first.to_text(1000)).join("; "), expected);
        }
    }

    #[test]
    fn the_text_and_the_message_are_limited() {
        let with_topics = |count: usize| {
            let more = String::from_iter((0..count).map(|it| format!("t{it:04}\n")));
            fingerprint(&[("seed/topics.txt", &[FILES[0].1, &more].concat())], "\n")
        };
        let few = with_topics(0);
        let many = with_topics(5000);
        let phrases = many.differences(&few.to_text(1000));
        assert!(phrases[0].ends_with("t0009 and 4990 more"), "{phrases:?}");
        let text = many.to_text(1000);
        assert!(text.len() <= 1000 && many.differences(&text).is_empty());
        assert_eq!(few.differences(&text), ["changed topics, of which there are too many to name"]);
    }
}
