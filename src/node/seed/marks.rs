//! What a cluster remembers of the folder that has filled it. `[P]`
//!
//! It is in the dynamic defaults of all brokers, which Kafka and earlier releases keep and ignore.

use ottla_config::seed::{CONTENTS_PREFIX, DIGEST, LOADING, RESETTING, VOTE_PREFIX};
use ottla_formats::folder::Fingerprint;
use ottla_metadata::cluster::{ClusterImage, ConfigResource};
use ottla_metadata::controller::seed::stored_setting;
use ottla_types::SortedMap;

/// A setting can have 32,767 bytes.
const PIECE_BYTES: usize = 32_000;
/// Together about 20,000 names. Beyond that, a change is still noticed, but not named.
const MAX_PIECES: usize = 32;

/// In place of a digest, and equal to none.
const MIXTURE: &str = "mixture";

/// New values of keys, which change together. `None` removes one.
pub type Changes = SortedMap<String, Option<String>>;

/// Marks the beginning of a load, from which on the cluster has no folder's contents.
pub fn begin_load(image: &ClusterImage, digest: &str) -> Changes {
    let mut changes = forget_folder(image);
    changes.insert(LOADING.to_owned(), Some(digest.to_owned()));
    changes
}

/// Remembers the folder, and removes the mark of its load.
pub fn finish_load(image: &ClusterImage, fingerprint: &Fingerprint) -> Changes {
    let mut changes = Changes::new();
    let digest = fingerprint.digest();
    if stored_setting(image, DIGEST) != Some(&digest) {
        changes = forget_folder(image);
        changes.insert(DIGEST.to_owned(), Some(digest));
        let text = fingerprint.to_text(MAX_PIECES * PIECE_BYTES);
        debug_assert!(text.is_ascii(), "it is cut anywhere");
        for (index, piece) in text.as_bytes().chunks(PIECE_BYTES).enumerate() {
            let piece = String::from_utf8_lossy(piece).into_owned();
            changes.insert(format!("{CONTENTS_PREFIX}{index}"), Some(piece));
        }
    }
    changes.insert(LOADING.to_owned(), None);
    changes
}

/// Marks the beginning of a reset. It is no load: it can keep topics, partitions and schemas. So after
/// one with another folder, the cluster has neither, and data that no seed has filled stays just that.
pub fn begin_reset(image: &ClusterImage, fingerprint: &Fingerprint) -> Changes {
    let mut changes = Changes::from_iter([(RESETTING.to_owned(), Some("true".to_owned()))]);
    if stored_setting(image, DIGEST).is_some_and(|digest| digest != fingerprint.digest()) {
        changes.insert(DIGEST.to_owned(), Some(MIXTURE.to_owned()));
    }
    changes
}

fn forget_folder(image: &ClusterImage) -> Changes {
    let keys = image.settings(&ConfigResource::all_brokers()).into_iter().flat_map(|it| it.keys());
    let describes_folder =
        |key: &str| [DIGEST, CONTENTS_PREFIX, VOTE_PREFIX].iter().any(|it| key.starts_with(it));
    keys.filter(|key| describes_folder(key)).map(|key| (key.to_string(), None)).collect()
}

/// How the folder differs from the remembered one.
pub fn differences(image: &ClusterImage, fingerprint: &Fingerprint) -> String {
    let pieces =
        (0..).map_while(|index| stored_setting(image, &format!("{CONTENTS_PREFIX}{index}")));
    match fingerprint.differences(&pieces.collect::<String>()).as_slice() {
        [] => "a reset has loaded another version of it, or only a part".to_owned(),
        phrases => phrases.join("; "),
    }
}
