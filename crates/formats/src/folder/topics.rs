//! `topics.txt`, which is like a file for `ottla.create.topics.file`, but also takes units such as `7d`.

use std::path::{Path, PathBuf};

use ottla_client::partitioner::KeyHash;
use ottla_client::producer::Partitioner;
use ottla_config::Scope;
use ottla_config::definition::Table;
use ottla_config::nearest::nearest;
use ottla_config::topics_at_start::{TopicAtStart, decode, parse_lines};
use ottla_metadata::controller::invalid_name;
use ottla_types::SortedMap;

use super::{Result, at_line, in_file, read_text};
use crate::offsets_file::Row;
use crate::units::setting_value;

/// Their settings can be Kafka's with this in front, which would look like a spelling mistake.
const VENDORS: [&str; 3] = ["aiven.", "confluent.", "redpanda."];

pub struct Topic {
    pub definition: TopicAtStart,
    /// Keys are placed by this hash, if the line names a partitioner.
    pub hash: Option<KeyHash>,
    pub(super) line: usize,
    pub(super) records: Option<PathBuf>,
    pub(super) offsets: Vec<Row>,
    /// By group and partition.
    pub(super) offset_metadata: SortedMap<(String, i32), String>,
}

impl Topic {
    pub fn has_records(&self) -> bool {
        self.records.is_some()
    }

    /// Returns true if the topic has a file that is large enough for a record, without reading it.
    pub fn has_nonempty_file(&self) -> bool {
        let size = self.records.as_ref().and_then(|path| path.metadata().ok()).map(|it| it.len());
        size.is_some_and(|size| size >= r#"{"value":0}"#.len() as u64)
    }

    pub fn has_offsets(&self) -> bool {
        !self.offsets.is_empty()
    }
}

pub(super) fn read(
    path: &Path,
    table: &Table,
    warnings: &mut Vec<String>,
) -> Result<SortedMap<String, Topic>> {
    // An export writes it last.
    if path.try_exists().is_ok_and(|exists| !exists) {
        return Err(in_file(
            path,
            "the file is missing. Create it, with a line such as orders:3 for each topic. If \
             `ottla export` wrote this folder, the export has not finished",
        ));
    }
    let text = read_text(path, &decode)?;
    let lines = parse_lines(&text).map_err(|(line, it)| at_line(path, line, it))?;
    let mut topics = SortedMap::<String, Topic>::new();
    let mut left_out = SortedMap::<String, usize>::new();
    for (line, mut definition) in lines {
        let name = definition.name.clone();
        if let Some(reason) = invalid_name(&name) {
            return Err(at_line(path, line, format!("the topic's name is invalid: {reason}")));
        } else if let Some(other) = topics.get(&name) {
            return Err(at_line(path, line, format!("line {} has {name} already", other.line)));
        }
        let mut hash = None;
        for (key, value) in std::mem::take(&mut definition.settings) {
            if key == "partitioner" {
                hash = Some(hash_of(&value).map_err(|reason| at_line(path, line, reason))?);
                continue;
            }
            let value = setting_value(&key, &value).map_err(|it| at_line(path, line, it))?;
            if is_known(table, &key, &value).map_err(|reason| at_line(path, line, reason))? {
                definition.settings.push((key, value));
            } else {
                left_out.entry(key).or_insert(line);
            }
        }
        topics.insert(
            name,
            Topic {
                definition,
                hash,
                line,
                records: None,
                offsets: Vec::new(),
                offset_metadata: SortedMap::new(),
            },
        );
    }
    for (key, line) in left_out {
        warnings.push(at_line(
            path,
            line,
            format!("{key} is left out, since Kafka 4.4 has no such setting"),
        ));
    }
    Ok(topics)
}

/// The partitioner is no topic config. It only says where the folder's keys go.
fn hash_of(partitioner: &str) -> Result<KeyHash> {
    Partitioner::named(partitioner).and_then(Partitioner::hash).ok_or_else(|| {
        format!(
            "there is no partitioner {partitioner:.100} that hashes keys; use java, librdkafka, sarama, \
             or one of librdkafka's names, such as consistent_random"
        )
    })
}

fn is_known(table: &Table, key: &str, value: &str) -> Result<bool> {
    if let Some(definition) = table.get(Scope::Topic, key) {
        return definition.parse(value).map(|_| true).map_err(|invalid| invalid.message);
    }
    let is_foreign = VENDORS.iter().any(|it| key.starts_with(it))
        || ottla_config::kafka3::is_removed(Scope::Topic, key);
    match nearest(&key.to_ascii_lowercase(), table.of(Scope::Topic).map(|it| it.name)) {
        Some(meant) if !is_foreign => {
            Err(format!("there is no setting {key}; did you mean {meant}?"))
        }
        _ if !key.contains('.') || key == "replication.factor" || key == "num.partitions" => {
            Err(format!("there is no setting {key}; a line begins with NAME:PARTITIONS:REPLICAS"))
        }
        _ => Ok(false),
    }
}
