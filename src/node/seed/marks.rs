//! What a cluster stores about the folder that it has loaded, and about a load or reset in
//! progress. `[P]`
//!
//! These marks are dynamic default settings of all brokers. Kafka and earlier releases keep and
//! ignore them.

use ottla_config::seed::{
    ADDING, CONTENTS_PREFIX, DIGEST, LOADING, RESETTING, RETIRED_SCHEMA_IDS, VOTE_PREFIX,
    VOTED_SCHEMA_IDS_PREFIX,
};
use ottla_formats::folder::Fingerprint;
use ottla_metadata::cluster::{ClusterImage, ConfigResource};
use ottla_metadata::controller::seed::{data_topics, stored_setting};
use ottla_registry::HighestIds;
use ottla_types::SortedMap;

/// The size of one piece of a stored fingerprint. A setting's value can have at most 32,767 bytes.
const PIECE_BYTES: usize = 32_000;
/// The maximum number of pieces, which is enough for about 20,000 names. A change in a larger
/// folder is still noticed, but the warning cannot name what has changed.
const MAX_PIECES: usize = 32;

/// The digest of a cluster whose data comes from more than one version of the folder. It equals no
/// folder's digest.
const MIXTURE: &str = "mixture";

/// A cluster that has kept its data while the folder changed stores this in front of its digest. It can
/// match that version of the folder, but it was not loaded from it, so `--reseed` still loads it.
pub const MERGED: &str = "merged:";

/// New values for settings that change together. `None` removes a setting.
pub type Changes = SortedMap<String, Option<String>>;

/// Returns the changes that mark the beginning of a load, forget the previous folder, and retire the
/// schema ids that the brokers have stored with their votes.
pub fn begin_load(image: &ClusterImage, digest: &str) -> Changes {
    let mut changes = forget_folder(image);
    let mut retired = retired_schema_ids(image);
    let votes = changes.keys().filter(|key| key.starts_with(VOTED_SCHEMA_IDS_PREFIX));
    votes.filter_map(|key| stored_setting(image, key)).for_each(|text| retired.note_text(text));
    changes.extend(retired.to_text().map(|text| (RETIRED_SCHEMA_IDS.to_owned(), Some(text))));
    changes.insert(LOADING.to_owned(), Some(digest.to_owned()));
    changes
}

/// Returns the highest schema ids of all data that reloads have deleted.
pub fn retired_schema_ids(image: &ClusterImage) -> HighestIds {
    let mut retired = HighestIds::default();
    retired.note_text(stored_setting(image, RETIRED_SCHEMA_IDS).unwrap_or_default());
    retired
}

/// Returns the changes that store the folder's fingerprint, and remove the mark of its load.
pub fn finish_load(image: &ClusterImage, fingerprint: &Fingerprint) -> Changes {
    let mut changes = Changes::new();
    let digest = fingerprint.digest();
    if stored_setting(image, DIGEST) != Some(&digest) {
        changes = remember_folder(image, digest, fingerprint);
    }
    changes.insert(LOADING.to_owned(), None);
    changes
}

/// Returns the changes that store which parts of a changed folder the cluster has now.
pub fn finish_merge(image: &ClusterImage, merged: &Fingerprint) -> Changes {
    remember_folder(image, format!("{MERGED}{}", merged.digest()), merged)
}

fn remember_folder(image: &ClusterImage, digest: String, fingerprint: &Fingerprint) -> Changes {
    let mut changes = forget_folder(image);
    changes.insert(DIGEST.to_owned(), Some(digest));
    let text = fingerprint.to_text(MAX_PIECES * PIECE_BYTES);
    debug_assert!(text.is_ascii(), "the pieces must not split a character");
    for (index, piece) in text.as_bytes().chunks(PIECE_BYTES).enumerate() {
        let piece = String::from_utf8_lossy(piece).into_owned();
        changes.insert(format!("{CONTENTS_PREFIX}{index}"), Some(piece));
    }
    changes
}

/// Returns the changes that mark the beginning of a reset.
///
/// Unlike a load, a reset can keep topics, partitions and schemas. After a reset with a changed
/// folder, the cluster therefore matches neither version of the folder. A cluster without a digest
/// does not get one, so `--reseed` still refuses to delete its data.
pub fn begin_reset(image: &ClusterImage, fingerprint: &Fingerprint) -> Changes {
    let mut changes = Changes::from_iter([(RESETTING.to_owned(), Some("true".to_owned()))]);
    changes.insert(ADDING.to_owned(), None);
    if stored_setting(image, DIGEST)
        .is_some_and(|it| it.trim_start_matches(MERGED) != fingerprint.digest())
    {
        changes.insert(DIGEST.to_owned(), Some(MIXTURE.to_owned()));
    }
    changes
}

/// Returns the change that marks these topics, and no others, as partly loaded. The mark has their ids,
/// so it ends with a topic's deletion.
pub fn mark_partly_loaded(image: &ClusterImage, names: &[&str]) -> Changes {
    /// So many ids fit into one setting.
    const MAX_IDS: usize = 850;
    let ids = names.iter().filter_map(|name| Some(image.topic(name)?.id.to_string()));
    let text = Vec::from_iter(ids.take(MAX_IDS)).join(",");
    Changes::from_iter([(ADDING.to_owned(), Some(text).filter(|it| !it.is_empty()))])
}

/// Returns the topics that a start has added without all their records.
pub fn partly_loaded(image: &ClusterImage) -> Vec<&str> {
    let Some(ids) = stored_setting(image, ADDING) else { return Vec::new() };
    data_topics(image).filter(|it| ids.contains(&it.id.to_string())).map(|it| &*it.name).collect()
}

fn forget_folder(image: &ClusterImage) -> Changes {
    let keys = image.settings(&ConfigResource::all_brokers()).into_iter().flat_map(|it| it.keys());
    let describes_folder =
        |key: &str| [DIGEST, CONTENTS_PREFIX, VOTE_PREFIX].iter().any(|it| key.starts_with(it));
    keys.filter(|key| describes_folder(key)).map(|key| (key.to_string(), None)).collect()
}

fn stored_contents(image: &ClusterImage) -> String {
    (0..).map_while(|index| stored_setting(image, &format!("{CONTENTS_PREFIX}{index}"))).collect()
}

/// Returns the fingerprint of what the cluster has of its folder, unless a reset has made that unknown.
pub fn stored_fingerprint(image: &ClusterImage) -> Option<Fingerprint> {
    let is_known =
        stored_setting(image, DIGEST)? != MIXTURE && stored_setting(image, RESETTING).is_none();
    Fingerprint::parse(&stored_contents(image)).filter(|_| is_known)
}

/// Describes how the folder differs from the one that the cluster has loaded.
pub fn differences(image: &ClusterImage, fingerprint: &Fingerprint) -> String {
    match fingerprint.differences(&stored_contents(image)).as_slice() {
        [] if stored_setting(image, DIGEST).is_some_and(|it| it.starts_with(MERGED)) => {
            "only its additions were loaded".to_owned()
        }
        [] => "a reset loaded another version of it, or did not finish".to_owned(),
        phrases => phrases.join("; "),
    }
}
