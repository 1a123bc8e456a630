//! What the settings know of a seed folder, and what its load stores in the cluster's metadata.

use std::path::{Path, PathBuf};

use ottla_storage::log::LogConfig;

use crate::topic::{Overrides, retention_ms};
use crate::{Config, keys};

/// In a folder, the files of schemas.
pub const SCHEMAS: &str = "schemas";
/// In a folder, the versions and settings of subjects.
pub const SUBJECTS: &str = "subjects.jsonl";

/// A dynamic default of all brokers from before the first write of a load until all is on disk. No
/// client is served meanwhile, so it is the order to delete all topics if the load does not end. Its
/// value is the folder's digest, or in earlier releases `true`.
pub const LOADING: &str = "ottla.seed.loading";

/// The same for a reset. Clients are served meanwhile, so it only causes a warning.
pub const RESETTING: &str = "ottla.seed.resetting";

/// The ids of the topics that a start has added to existing data, until they have all their records. While
/// it creates them, their names stand in place of the ids.
pub const ADDING: &str = "ottla.seed.adding";

/// Another such default: the digest of the folder that the last whole load has read. A reset with
/// another folder makes it match none.
pub const DIGEST: &str = "ottla.seed.digest";

/// The same for a folder that was added to data from elsewhere, which `--reseed` must never delete.
pub const ADDED_DIGEST: &str = "ottla.seed.digest.added";

/// With a number, the pieces of a text that lists that folder's contents.
pub const CONTENTS_PREFIX: &str = "ottla.seed.contents.";

/// With a broker's id, the folder that this broker wants in place of the cluster's data.
pub const VOTE_PREFIX: &str = "ottla.seed.vote.";

/// Below [`VOTE_PREFIX`] and with a broker's id, the highest schema ids that this broker has stored.
pub const VOTED_SCHEMA_IDS_PREFIX: &str = "ottla.seed.vote.schema.ids.";

/// The highest schema ids of all data that reloads have deleted.
pub const RETIRED_SCHEMA_IDS: &str = "ottla.seed.retired.schema.ids";

/// A setting of topics that have got records: their `retention.ms` at that time, or Kafka's default
/// if they had no limit from the broker.
pub const SUSPENDED_RETENTION: &str = "ottla.seed.retention.ms";

/// A topic has one of these configs while `ottla apply` loads its records, so that another run can tell an
/// unfinished load from a file that has grown. Kafka has no place for a note on a topic, and these values
/// are harmless: each is one millisecond more than the default. Redpanda stores only the second.
pub const LOAD_MARKS: [(&str, &str); 2] =
    [("file.delete.delay.ms", "60001"), ("segment.ms", "604800001")];

/// True for a key in the cluster's metadata that belongs to the loader. Clients neither see nor change it.
pub fn is_loader_key(key: &str) -> bool {
    key.starts_with("ottla.seed.")
}

/// Why nobody else may store this key, if it is the loader's.
pub fn refusal_of_key(key: &str) -> Option<String> {
    is_loader_key(key).then(|| {
        format!("{key:.100} cannot be changed: only the load of a seed folder stores ottla.seed.*")
    })
}

/// Some names for a message. Those of groups and subjects can be any text.
pub fn listed(names: &[&str]) -> String {
    const MAX_LISTED: usize = 10;
    let shown = |name: &&str| format!("{:.250}", name.escape_debug().to_string());
    let first = Vec::from_iter(names.iter().take(MAX_LISTED).map(shown)).join(", ");
    match names.len() {
        0 => "none".to_owned(),
        1..=MAX_LISTED => first,
        count => format!("{first} and {} more", count - MAX_LISTED),
    }
}

/// The folder that a new cluster loads.
pub fn folder(config: &Config) -> Option<PathBuf> {
    config.get(keys::OTTLA_SEED_DIR).filter(|it| !it.is_empty()).map(PathBuf::from)
}

/// True if a node with this folder serves a schema registry by default.
pub fn has_schemas(folder: &str) -> bool {
    !folder.is_empty() && [SCHEMAS, SUBJECTS].iter().any(|it| Path::new(folder).join(it).exists())
}

/// Returns the value of [`SUSPENDED_RETENTION`] for a new topic that has this `retention.ms` of its own.
pub fn retention_to_suspend(own: Option<&str>, config: &Config) -> String {
    match (own, retention_ms(config)) {
        (Some(own), _) => own.trim().to_owned(),
        // Where the broker has no limit, applications repeat Kafka's default.
        (None, -1) => LogConfig::default().retention_ms.to_string(),
        (None, limit) => limit.to_string(),
    }
}

/// Returns true if a topic with these settings keeps its records whatever its `retention.ms` is.
///
/// A seed's records are as old as their source. `retention.ms=-1` would keep them too, but only until
/// an application or a script declares the topic's usual settings.
pub fn suspends_retention(own: &Overrides) -> bool {
    let of_load = own.get(SUSPENDED_RETENTION);
    of_load.is_some_and(|then| own.get("retention.ms").is_none_or(|now| now.trim() == &**then))
}
