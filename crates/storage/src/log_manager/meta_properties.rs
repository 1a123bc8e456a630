//! `meta.properties`: the cluster and node that a log directory belongs to.
//!
//! Formatting writes it. Every start compares it, so that a broker never uses the data of another
//! one.

use std::io;
use std::path::{Path, PathBuf};

use ottla_system::properties;
use ottla_system::sys::disk::{Disk, read_small_file, replace_file};
use ottla_types::{BrokerId, DirectoryId, SortedMap, parse_uuid, uuid_text};

use crate::log::file_names::{BOOTSTRAP_CHECKPOINT, META_PROPERTIES};

/// The file's contents, version 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    /// `cluster.id`: any text, usually a UUID.
    pub cluster_id: String,
    /// `node.id`
    pub node_id: BrokerId,
    /// `directory.id`; missing before Kafka 3.7.
    pub directory_id: Option<DirectoryId>,
}

/// Why the identity of a directory is unknown.
#[derive(Debug, thiserror::Error)]
pub enum MetaPropertiesError {
    /// The file cannot be read.
    #[error("cannot read {}: {source}", .path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The file has invalid contents.
    #[error("{}: {reason}", .path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The error.
        reason: String,
    },
}

/// Maximum size of the file; Kafka writes much less.
const MAX_LEN: usize = 1 << 20;

impl MetaProperties {
    /// Reads the file of a log directory; `None` if there is none, because the directory is not
    /// formatted.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<Self>, MetaPropertiesError> {
        let path = dir.join(META_PROPERTIES);
        let malformed = |reason| MetaPropertiesError::Malformed { path: path.clone(), reason };
        let bytes = match read_small_file(disk, &path, MAX_LEN) {
            Ok(Some(bytes)) => bytes,
            Ok(None) => return Ok(None),
            Err(source) => return Err(MetaPropertiesError::Io { path, source }),
        };
        let text = String::from_utf8(bytes).map_err(|error| malformed(error.to_string()))?;
        Self::parse(&text).map(Some).map_err(malformed)
    }

    /// Returns true unless Ottla has formatted the directory. Java begins a properties file with a comment.
    /// Ottla drops that when it adds a directory id, but those versions of Kafka have left another file.
    pub fn is_formatted_by_kafka(disk: &dyn Disk, dir: &Path) -> bool {
        let bytes = read_small_file(disk, &dir.join(META_PROPERTIES), MAX_LEN).ok().flatten();
        bytes.is_none_or(|it| it.starts_with(b"#")) || disk.exists(&dir.join(BOOTSTRAP_CHECKPOINT))
    }

    /// Writes the file durably, and replaces an existing one.
    pub fn write(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        replace_file(disk, &dir.join(META_PROPERTIES), self.to_text().as_bytes())
    }

    /// The contents, sorted by key, for `storage info`.
    pub fn assignments(&self) -> SortedMap<&'static str, String> {
        let mut all = SortedMap::from([
            ("cluster.id", self.cluster_id.clone()),
            ("node.id", self.node_id.to_string()),
            ("version", "1".to_owned()),
        ]);
        all.extend(self.directory_id.map(|id| ("directory.id", uuid_text(id))));
        all
    }

    fn to_text(&self) -> String {
        let assignments = self.assignments();
        properties::write(assignments.iter().map(|(key, value)| (*key, value.as_str())))
    }

    fn parse(text: &str) -> Result<Self, String> {
        let all: SortedMap<_, _> =
            properties::parse(text).into_iter().map(|found| (found.key, found.value)).collect();
        let get = |key: &str| all.get(key).ok_or_else(|| format!("{key} was not found"));
        match all.get("version").map(String::as_str) {
            Some("1") => {}
            None | Some("0") => {
                return Err("this directory belongs to a cluster with ZooKeeper".into());
            }
            Some(other) => return Err(format!("version {other} is not known")),
        }
        let node = get("node.id")?;
        let node_id = node.parse().map_err(|_| format!("node.id {node} is not a number"))?;
        let directory_id = match all.get("directory.id") {
            Some(text) => {
                Some(parse_uuid(text).ok_or_else(|| format!("directory.id {text} is not an id"))?)
            }
            None => None,
        };
        Ok(Self {
            cluster_id: get("cluster.id")?.clone(),
            node_id: BrokerId(node_id),
            directory_id,
        })
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn files_of_kafka_are_read() {
        let text = "#\n#Sun Nov 29 21:00:00 UTC 2026\ncluster.id=5L6g3nShT-eMCtK--X86sw\nversion=1\n\
                    directory.id=JEXY6aqzQY-32P5TStzaFg\nnode.id=1\n";
        let read = MetaProperties::parse(text).unwrap();
        assert_eq!(read.cluster_id, "5L6g3nShT-eMCtK--X86sw");
        assert_eq!(read.node_id, BrokerId(1));
        assert_eq!(read.directory_id.map(uuid_text).as_deref(), Some("JEXY6aqzQY-32P5TStzaFg"));
        assert_eq!(MetaProperties::parse(&read.to_text()), Ok(read));
    }

    #[test]
    fn errors_contain_the_invalid_property() {
        for (text, reason) in [
            ("broker.id=1", "ZooKeeper"),
            ("version=2", "version 2"),
            ("version=1\ncluster.id=a", "node.id was not found"),
            ("version=1\nnode.id=1", "cluster.id was not found"),
            ("version=1\nnode.id=x\ncluster.id=a", "not a number"),
            ("version=1\nnode.id=1\ncluster.id=a\ndirectory.id=x", "not an id"),
        ] {
            let error = MetaProperties::parse(text).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }

    #[test]
    fn optional_and_escaped_properties() {
        let odd = MetaProperties {
            cluster_id: " a=b:c#d ".into(),
            node_id: BrokerId(0),
            directory_id: None,
        };
        assert_eq!(MetaProperties::parse(&odd.to_text()), Ok(odd.clone()));
        let with = MetaProperties { directory_id: Some(Uuid::from_u128(1 << 100)), ..odd };
        assert_eq!(MetaProperties::parse(&with.to_text()), Ok(with));
    }
}
