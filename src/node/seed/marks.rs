//! What a cluster stores about the folder that it has loaded, and about a load or reset in
//! progress. `[P]`
//!
//! These marks are dynamic default settings of all brokers. Kafka and earlier releases keep and
//! ignore them.

use ottla_config::seed::{
    ADDED_DIGEST, ADDING, CONTENTS_PREFIX, DIGEST, LOADING, RESETTING, RETIRED_SCHEMA_IDS,
    SUSPENDED_RETENTION, VOTE_PREFIX, VOTED_SCHEMA_IDS_PREFIX, listed,
};
use ottla_formats::folder::{Fingerprint, Section};
use ottla_metadata::cluster::{ClusterImage, ConfigResource};
use ottla_metadata::controller::seed::{data_topics, stored_setting};
use ottla_registry::HighestIds;
use ottla_types::{SortedMap, SortedSet};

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
    changes.insert(ADDING.to_owned(), None);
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
        changes = remember_folder(image, (DIGEST, digest), fingerprint);
    }
    changes.insert(LOADING.to_owned(), None);
    changes
}

/// Returns the changes that store which parts of a changed folder the cluster has now.
pub fn finish_merge(image: &ClusterImage, merged: &Fingerprint) -> Changes {
    let digest = match stored_setting(image, DIGEST) {
        Some(_) => (DIGEST, format!("{MERGED}{}", merged.digest())),
        None => (ADDED_DIGEST, merged.digest()),
    };
    remember_folder(image, digest, merged)
}

fn remember_folder(
    image: &ClusterImage,
    (key, digest): (&str, String),
    fingerprint: &Fingerprint,
) -> Changes {
    let mut changes = forget_folder(image);
    changes.insert(key.to_owned(), Some(digest));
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
    // The next start compares such data with the folder anew.
    if stored_setting(image, ADDED_DIGEST).is_some() {
        changes.extend(forget_folder(image));
    }
    changes
}

/// Returns the change that marks these topics, and no others, as partly loaded. The mark has their ids,
/// so it ends with a topic's deletion. It has the names of those that do not exist yet.
pub fn mark_partly_loaded(image: &ClusterImage, names: &[&str]) -> Changes {
    let entry =
        |name: &&str| image.topic(name).map_or_else(|| name.to_string(), |it| it.id.to_string());
    let mut text = Vec::from_iter(names.iter().map(entry)).join(",");
    if text.len() > PIECE_BYTES {
        text.truncate(text[..PIECE_BYTES].rfind(',').unwrap_or(0));
    }
    Changes::from_iter([(ADDING.to_owned(), Some(text).filter(|it| !it.is_empty()))])
}

/// Returns the topics that a start has added without all their records.
pub fn partly_loaded(image: &ClusterImage) -> Vec<&str> {
    let Some(text) = stored_setting(image, ADDING) else { return Vec::new() };
    let entries = SortedSet::from_iter(text.split(','));
    // If the loader was killed before it created a topic, a client may have taken the name.
    let is_from_loader = |name: &str| {
        image
            .settings(&ConfigResource::topic(name))
            .is_some_and(|it| it.contains_key(SUSPENDED_RETENTION))
    };
    let marked = data_topics(image).filter(|it| {
        entries.contains(it.id.to_string().as_str())
            || entries.contains(&*it.name) && is_from_loader(&it.name)
    });
    marked.map(|it| &*it.name).collect()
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
    let digest = stored_setting(image, DIGEST).or_else(|| stored_setting(image, ADDED_DIGEST));
    match digest {
        _ if stored_setting(image, RESETTING).is_some() => None,
        Some(MIXTURE) => None,
        Some(_) => Fingerprint::parse(&stored_contents(image)),
        None => Some(Fingerprint::default()),
    }
}

/// Returns what the folder has, and data from elsewhere lacks or has in another form.
pub fn missing_parts(image: &ClusterImage, fingerprint: &Fingerprint) -> String {
    let stored = stored_fingerprint(image).unwrap_or_default();
    let sections = [
        (Section::Topics, "the topics"),
        (Section::Records, "the records of"),
        (Section::Schemas, "the schemas of"),
        (Section::Offsets, "the offsets of"),
    ];
    let phrase = |(section, label)| {
        let names = stored.changed_names(fingerprint, section);
        let names = Vec::from_iter(names.iter().map(String::as_str));
        (!names.is_empty()).then(|| format!("{label} {}", listed(&names)))
    };
    Vec::from_iter(sections.into_iter().filter_map(phrase)).join("; ")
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

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ottla_protocol::messages::topic_record::TopicRecord;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_mark_from_before_the_creation_covers_only_the_loaders_topics() {
        let mut image = ClusterImage::empty("c");
        let mark =
            mark_partly_loaded(&image, &["loaded", "taken"]).remove(ADDING).flatten().unwrap();
        let settings = |key: &str, value: &str| Arc::new([(key.into(), value.into())].into());
        image.configs.insert(ConfigResource::all_brokers(), settings(ADDING, &mark));
        for (id, name) in [(1, "loaded"), (2, "taken")] {
            let record = TopicRecord {
                name: name.into(),
                topic_id: Uuid::from_u128(id),
                ..Default::default()
            };
            image.replay(image.offset + 1, &record.into()).unwrap();
        }
        image.configs.insert(ConfigResource::topic("loaded"), settings(SUSPENDED_RETENTION, "1"));
        assert_eq!(partly_loaded(&image), ["loaded"]);
    }
}
