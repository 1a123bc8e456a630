//! Names of the levels of `metadata.version`, and the levels of other features that belong to them.
//! `[P]`

use ottla_metadata::cluster::METADATA_VERSION;
use ottla_metadata::cluster::features::FEATURES;

/// Levels by name, from the lowest that Kafka 4 supports. The name of a release stands for the last
/// level in it.
const LEVELS: [(i16, &str); 28] = [
    (7, "3.3-IV3"),
    (8, "3.4-IV0"),
    (9, "3.5-IV0"),
    (10, "3.5-IV1"),
    (11, "3.5-IV2"),
    (12, "3.6-IV0"),
    (13, "3.6-IV1"),
    (14, "3.6-IV2"),
    (15, "3.7-IV0"),
    (16, "3.7-IV1"),
    (17, "3.7-IV2"),
    (18, "3.7-IV3"),
    (19, "3.7-IV4"),
    (20, "3.8-IV0"),
    (21, "3.9-IV0"),
    (22, "4.0-IV0"),
    (23, "4.0-IV1"),
    (24, "4.0-IV2"),
    (25, "4.0-IV3"),
    (26, "4.1-IV0"),
    (27, "4.1-IV1"),
    (28, "4.2-IV0"),
    (29, "4.2-IV1"),
    (30, "4.3-IV0"),
    (31, "4.4-IV0"),
    (32, "4.4-IV1"),
    (33, LATEST),
    // Known to Kafka 4.4, but not stable.
    (34, "4.5-IV0"),
];

/// The latest level that is stable.
pub const LATEST: &str = "4.4-IV2";

/// The level of `4.1-IV0`, or the last stable one of `4.1` or `4.1.2`.
pub fn level_of_release(name: &str, allow_unstable: bool) -> Result<i16, String> {
    let stable = LEVELS.iter().position(|(_, name)| *name == LATEST).map_or(0, |last| last + 1);
    let stable = LEVELS.get(..stable).unwrap_or_default();
    let allowed = if allow_unstable { &LEVELS } else { stable };
    let mut parts = name.splitn(3, '.');
    let found = match (parts.next(), parts.next()) {
        (Some(major), Some(minor)) if !minor.contains('-') => {
            let release = format!("{major}.{minor}-IV");
            stable.iter().rfind(|(_, known)| known.starts_with(&release))
        }
        _ => allowed.iter().find(|(_, known)| *known == name),
    };
    found.map(|(level, _)| *level).ok_or_else(|| {
        let known: Vec<_> = allowed.iter().map(|(_, name)| *name).collect();
        let known = known.join(", ");
        format!("Unknown metadata.version '{name}'. Supported metadata.version are: {known}")
    })
}

/// The name of a level, if it has one.
pub fn name_of_level(level: i16) -> Option<&'static str> {
    LEVELS.iter().find(|(known, _)| *known == level).map(|(_, name)| *name)
}

/// The levels of all other features in a new cluster with this `metadata.version`.
pub fn levels_of_features(metadata_version: i16) -> impl Iterator<Item = (&'static str, i16)> {
    let others = FEATURES.iter().filter(|feature| feature.name != METADATA_VERSION);
    others.map(move |feature| (feature.name, feature.default_level(metadata_version)))
}

/// The highest level of another feature.
pub fn highest_level(feature: &str) -> Option<i16> {
    levels_of_features(i16::MAX).find(|(name, _)| *name == feature).map(|(_, level)| level)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_selects_its_last_metadata_version() {
        for (name, level) in
            [("4.0", Ok(25)), ("4.0.1", Ok(25)), ("4.1-IV0", Ok(26)), ("4.4", Ok(33))]
        {
            assert_eq!(level_of_release(name, false), level, "{name}");
        }
        assert!(
            level_of_release("9", false).unwrap_err().starts_with("Unknown metadata.version '9'.")
        );
        assert_eq!(level_of_release("4.5-IV0", true), Ok(34));
        assert!(level_of_release("4.5-IV0", false).is_err());
        assert_eq!((name_of_level(33), name_of_level(99)), (Some("4.4-IV2"), None));
        let levels: Vec<_> = levels_of_features(24).map(|(_, level)| level).collect();
        assert_eq!(levels, [1, 2, 1, 0, 0, 0]);
    }
}
