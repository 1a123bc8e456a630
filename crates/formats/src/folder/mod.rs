//! A cluster as a folder, which `ottla export` writes and `--seed` reads. `docs/reference/seeds.md` has
//! the format, which later releases must go on reading.
//!
//! [`Folder::open`] reads and checks all but the records. Those can exceed the memory, so
//! [`Folder::read_records`] hands them on in chunks.

mod change_detection;
mod chunks;
mod fingerprint;
pub mod names;
pub mod offset_metadata;
mod records;
mod schema_ids;
mod subject_cache;
pub mod subjects;
#[cfg(test)]
mod tests;
mod topics;
mod used_ids;

use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use ottla_config::definition::Table;
use ottla_config::nearest::nearest;
use ottla_config::seed::{SCHEMAS, SUBJECTS};
use ottla_config::topics_at_start::NOT_YAML;
use ottla_schemas::json::Node;
use ottla_types::{Sort as _, SortedMap, SortedSet, text_file};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

pub use self::chunks::{Chunk, Target};
pub use self::fingerprint::{Fingerprint, Section, checksum_of_file, checksum_of_text};
pub use self::records::Sink;
pub use self::schema_ids::SchemaIds;
pub use self::subject_cache::SubjectCache;
pub use self::subjects::Subjects;
pub use self::topics::Topic;
use self::used_ids::UsedIds;
use crate::offsets_file;
use crate::reader::{Item, Layout, ReadError, Reader};

pub const TOPICS: &str = "topics.txt";
pub const RECORDS: &str = "records";
pub const OFFSETS: &str = "offsets.csv";
pub const OFFSET_METADATA: &str = "offset-metadata.jsonl";
/// What an export with `--partial` could not read.
pub const INCOMPLETE: &str = "incomplete.txt";
/// The options of the last export. A load does not read it.
pub const SELECTION: &str = "selection.json";
pub const ENTRIES: [&str; 8] =
    [TOPICS, SUBJECTS, SCHEMAS, RECORDS, OFFSETS, OFFSET_METADATA, INCOMPLETE, SELECTION];

/// Of the JSON of one record. It must fit into a request to another node.
pub const MAX_LINE_BYTES: usize = 96 << 20;

/// The endings, in lower case, of the files that editors, `patch`, `git mergetool` and Windows leave
/// behind. A download's `Zone.Identifier` follows a colon, or a substitute for one.
const LEFTOVER_ENDINGS: [&str; 8] =
    ["~", ".bak", ".old", ".orig", ".rej", ".swp", ".tmp", "zone.identifier"];

const NOT_A_RECORD_FILE: &str = "expected a file with the name TOPIC.jsonl";

/// An error is a sentence that begins with file and line.
type Result<T, E = String> = std::result::Result<T, E>;

pub struct Folder {
    path: PathBuf,
    pub topics: SortedMap<String, Topic>,
    pub subjects: Subjects,
    pub warnings: Vec<String>,
    /// Those of the warnings that name a file which is meant as seed data, but is not loaded.
    pub unread_data: Vec<String>,
    /// In the records that were read so far.
    used_ids: Mutex<UsedIds>,
    /// See [`Self::use_schema_ids`].
    schema_ids: Mutex<Arc<SchemaIds>>,
    /// See [`Self::schema_checksums`].
    schema_checksums: OnceLock<SortedMap<String, u64>>,
}

impl Folder {
    /// Returns a folder without topics and schemas.
    pub fn empty() -> Self {
        Self {
            path: Default::default(),
            topics: SortedMap::new(),
            subjects: Subjects::default(),
            warnings: Vec::new(),
            unread_data: Vec::new(),
            used_ids: Default::default(),
            schema_ids: Default::default(),
            schema_checksums: Default::default(),
        }
    }

    /// `table` has the settings that topics can have.
    pub fn open(path: &Path, table: &Table) -> Result<Self> {
        Self::open_with(path, table, &mut SubjectCache::default())
    }

    /// Opens a folder, and takes its subjects from `cache` if their files have not changed. A cache is
    /// for one path.
    pub fn open_with(path: &Path, table: &Table, cache: &mut SubjectCache) -> Result<Self> {
        let mut warnings = Vec::new();
        let mut others = Vec::new();
        refuse_yaml(path)?;
        if path.is_file() {
            let reason =
                format!("it is a file, but a seed is a folder. Name the folder that has {TOPICS}");
            return Err(in_file(path, reason));
        }
        fs::read_dir(path).map_err(|error| in_file(path, error))?;
        for (name, other) in entries(path)? {
            if name == INCOMPLETE {
                warnings.push(in_file(&other, "the export lacks what this file lists"));
            } else if ENTRIES[..6].contains(&&*name) {
                check_reachable(&other)?;
            } else if !ENTRIES.contains(&&*name) {
                let reason = format!("it is not read, only {}", ENTRIES[..6].join(", "));
                warnings.push(in_file(&other, &reason));
                others.push((name, in_file(&other, reason)));
            }
        }
        let topics = topics::read(&path.join(TOPICS), table, &mut warnings)?;
        let subjects = cache.read(path, 0, &mut warnings)?;
        let (used_ids, schema_ids, schema_checksums) = Default::default();
        let path = path.to_owned();
        let unread_data = subjects.unread_files.clone();
        let mut folder = Self {
            path,
            topics,
            subjects,
            warnings,
            unread_data,
            used_ids,
            schema_ids,
            schema_checksums,
        };
        folder.find_records()?;
        others.retain(|(name, _)| folder.is_misplaced(name));
        folder.unread_data.extend(others.into_iter().map(|(_, warning)| warning));
        folder.read_offsets()?;
        folder.read_offset_metadata()?;
        folder.move_added_schemas(cache)?;
        Ok(folder)
    }

    /// An error at the line of this topic, if it is one of the folder.
    pub fn topic_error(&self, name: &str, reason: String) -> String {
        match self.topics.get(name) {
            Some(topic) => at_line(&self.path.join(TOPICS), topic.line, reason),
            None => reason,
        }
    }

    /// Returns true if an unknown entry of the folder stands for something that the seed lacks: it is a
    /// misspelt entry, or the records or the schema of a topic. Scripts and sources may lie there too.
    fn is_misplaced(&self, name: &str) -> bool {
        // The lines of `subjects.jsonl` can name files in any directory.
        let has = |entry: &str| {
            self.path.join(entry).exists() || entry == SCHEMAS && self.path.join(SUBJECTS).exists()
        };
        let absent = ENTRIES[..6].iter().copied().filter(|it| !has(it));
        let is_misspelt = nearest(&name.to_ascii_lowercase(), absent).is_some();
        let lacks_subject = |subject: &str| {
            let topic = subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key"));
            topic.is_some_and(|it| self.topics.contains_key(it))
                && !self.subjects.registry.has_subject(subject)
        };
        let lacks_records =
            |topic: &str| self.topics.get(topic).is_some_and(|it| it.records.is_none());
        is_misspelt
            || match name.rsplit_once('.') {
                Some((stem, "jsonl" | "ndjson")) => lacks_records(stem),
                Some((stem, "json")) => lacks_records(stem) || lacks_subject(stem),
                Some((stem, "avsc" | "proto")) => lacks_subject(stem),
                _ => false,
            }
    }

    fn find_records(&mut self) -> Result<()> {
        for (name, path) in entries(&self.path.join(RECORDS))? {
            check_reachable(&path)?;
            let Some((stem, "jsonl" | "ndjson" | "json")) = name.rsplit_once('.') else {
                return Err(in_file(&path, NOT_A_RECORD_FILE));
            };
            let topic = self.topic(&names::decoded(stem)).map_err(|it| in_file(&path, it))?;
            if let Some(other) = topic.records.replace(path.clone()) {
                return Err(in_file(&path, format!("{} is for the same topic", other.display())));
            }
        }
        // If there is a topic `orders.old`, a file of that name is no leftover: it lacks its extension.
        for (name, topic) in &self.topics {
            let path = self.path.join(RECORDS).join(name);
            if topic.records.is_none() && is_leftover(name) && path.exists() {
                return Err(in_file(&path, NOT_A_RECORD_FILE));
            }
        }
        Ok(())
    }

    fn read_offsets(&mut self) -> Result<()> {
        let path = &self.path.join(OFFSETS);
        if !path.exists() {
            return Ok(());
        }
        let rows = offsets_file::parse(&read_text(path, &text_file::decode)?, None)
            .map_err(|(line, problem)| at_line(path, line, format!("it {problem}")))?;
        let mut seen = SortedSet::new();
        for row in rows {
            if row.offset < 0 {
                return Err(at_line(path, row.line, "offsets count from 0"));
            } else if i16::try_from(row.group.len()).is_err() {
                return Err(at_line(path, row.line, "a group's name has at most 32,767 bytes"));
            } else if !seen.insert(format!("{} {}", row.name, row.group)) {
                return Err(at_line(
                    path,
                    row.line,
                    format!("the group has an offset for {} already", row.name),
                ));
            } else if row.group.trim() != row.group {
                self.warnings.push(at_line(
                    path,
                    row.line,
                    format!("the blanks belong to the group's name, {:?}", row.group),
                ));
            }
            self.topic(&row.name.topic)
                .map_err(|it| at_line(path, row.line, it))?
                .offsets
                .push(row);
        }
        Ok(())
    }

    fn topic(&mut self, name: &str) -> Result<&mut Topic> {
        self.topics.get_mut(name).ok_or_else(|| format!("{TOPICS} has no topic {name:?}"))
    }
}

/// Fails if the path is a YAML file, or a folder that has one for its topics instead of `topics.txt`.
fn refuse_yaml(path: &Path) -> Result<()> {
    let mut files = vec![path.to_owned()];
    if path.is_dir() && !path.join(TOPICS).exists() {
        files.extend(entries(path)?.into_iter().map(|(_, path)| path));
    }
    files.retain(|it| it.is_file() && has_yaml_ending(it));
    // Compose files lie in many folders, so a file whose name mentions topics comes first.
    files.order_by_key(|it| {
        !it.file_name().is_some_and(|name| name.to_string_lossy().contains("topic"))
    });
    files.first().map_or(Ok(()), |file| {
        Err(in_file(
            file,
            format!("{NOT_YAML}. A seed is a folder with such lines in the file {TOPICS}"),
        ))
    })
}

/// What a folder has, for a message.
pub fn summary(topics: usize, subjects: usize, records: usize, groups: usize) -> String {
    let [topics, subjects, records, groups] =
        [(topics, "topic"), (subjects, "subject"), (records, "record"), (groups, "group")]
            .map(|(count, noun)| format!("{count} {noun}{}", if count == 1 { "" } else { "s" }));
    format!("{topics}, {subjects}, {records} and {groups}")
}

pub fn in_file(path: &Path, reason: impl Display) -> String {
    format!("{}: {reason}", path.display())
}

fn at_line(path: &Path, line: usize, reason: impl Display) -> String {
    format!("{}, line {line}: {reason}", path.display())
}

fn read_text(path: &Path, decode: &dyn Fn(&[u8]) -> Result<String>) -> Result<String> {
    let bytes = fs::read(path).map_err(|error| in_file(path, error))?;
    decode(&bytes).map_err(|reason| in_file(path, reason))
}

/// The names and paths in a directory, in order, without notes and what editors and systems leave there.
fn entries(directory: &Path) -> Result<Vec<(String, PathBuf)>> {
    let listed = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        listed => listed.map_err(|error| in_file(directory, error))?,
    };
    let mut all = Vec::new();
    for entry in listed {
        let entry = entry.map_err(|error| in_file(directory, error))?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_other = name.starts_with(['.', '#'])
            || is_leftover(&name)
            || name.ends_with(".md")
            || ["README", "README.txt", "Thumbs.db", "desktop.ini"].contains(&&*name);
        if !is_other {
            all.push((name, entry.path()));
        }
    }
    all.order();
    Ok(all)
}

fn has_yaml_ending(path: &Path) -> bool {
    path.extension()
        .is_some_and(|it| it.eq_ignore_ascii_case("yaml") || it.eq_ignore_ascii_case("yml"))
}

fn is_leftover(name: &str) -> bool {
    let lower_case = name.to_ascii_lowercase();
    LEFTOVER_ENDINGS.iter().any(|ending| lower_case.ends_with(ending))
}

/// Fails if an entry of a directory leads nowhere. Otherwise a link to a directory that a container has
/// not mounted would look like an optional file that is absent.
fn check_reachable(path: &Path) -> Result<()> {
    let Err(error) = fs::metadata(path) else { return Ok(()) };
    Err(match fs::read_link(path) {
        Ok(target) => in_file(
            path,
            format!("it is a link to {}, which cannot be opened: {error}", target.display()),
        ),
        Err(_) => in_file(path, error),
    })
}

/// For an object that begins on that line.
fn parse_object<T: DeserializeOwned>(text: &[u8], line: usize) -> Result<T> {
    let text = str::from_utf8(text).map_err(|_| "the text is not UTF-8")?;
    Node::parse_strictly(text, line).map_err(|error| error.to_string())?;
    // Its lines count from the object's first.
    serde_json::from_str(text).map_err(|error| {
        let text = error.to_string();
        text.rsplit_once(" at line ").map_or(&*text, |it| it.0).to_owned()
    })
}

/// Gets the text of a JSON object, and the line on which it begins.
type TakeObject<'t> = &'t mut dyn FnMut(&[u8], usize) -> Result<()>;

/// Reads a file of JSON objects that each begin on a new line, or of their array.
fn read_objects(path: &Path, take: TakeObject<'_>) -> Result<()> {
    let failed = |error: io::Error| in_file(path, error);
    let located = |error: ReadError| at_line(path, error.place.line, error.reason);
    let mut file = BufReader::with_capacity(256 << 10, File::open(path).map_err(failed)?);
    let mut reader = Reader::new(Layout::Records, MAX_LINE_BYTES);
    let mut take = |Item { place, text, .. }: Item<'_>| {
        let text =
            text.map_err(|len| format!("it has {len} bytes, and the limit is {MAX_LINE_BYTES}"));
        text.and_then(|text| take(text, place.line)).map_err(|reason| place.error(reason))
    };
    while let piece @ [_, ..] = file.fill_buf().map_err(failed)? {
        let len = piece.len();
        reader.push(piece, &mut take).map_err(located)?;
        file.consume(len);
    }
    reader.finish(&mut take).map_err(located)
}
