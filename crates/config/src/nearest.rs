//! Finds the most similar name, for warnings about unknown keys. `[P]`

/// The candidate with the fewest differences, if at most a third of the letters differ.
pub fn nearest<'a>(name: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    candidates
        .filter(|candidate| candidate.len().abs_diff(name.len()) <= name.len() / 3)
        .map(|candidate| (strsim::levenshtein(name, candidate), candidate))
        .filter(|(edits, _)| *edits <= (name.len() / 3).max(1))
        .min()
        .map(|(_, candidate)| candidate)
}

/// Returns the candidate that a name must have been meant for. They differ in at most two letters, apart from
/// case and separators, or the name lacks the candidate's first or last word.
pub fn slip_of<'a>(name: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let name = name.to_lowercase().replace(['_', '-'], ".");
    let edits = |candidate: &str| {
        let rests =
            [candidate.split_once('.').map(|it| it.1), candidate.rsplit_once('.').map(|it| it.0)];
        let lacks_word = name.contains('.') && rests.contains(&Some(&name));
        if lacks_word { 2 } else { strsim::osa_distance(&name, candidate) }
    };
    let (edits, candidate) = candidates.map(|candidate| (edits(candidate), candidate)).min()?;
    (edits <= 2).then_some(candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_find_their_key_and_other_texts_do_not() {
        let keys = ["log.dirs", "log.dir", "num.partitions", "listeners"];
        assert_eq!(nearest("num.partition", keys.into_iter()), Some("num.partitions"));
        assert_eq!(nearest("listener", keys.into_iter()), Some("listeners"));
        assert_eq!(nearest("zookeeper.connect", keys.into_iter()), None);
    }

    #[test]
    fn the_setting_of_another_broker_is_no_slip() {
        let keys =
            ["auto.create.topics.enable", "num.partitions", "offsets.topic.replication.factor"];
        for (name, meant) in [
            ("NUM_PARTITIONS", Some("num.partitions")),
            ("nmu.partition", Some("num.partitions")),
            ("auto.create.topics", Some("auto.create.topics.enable")),
            ("confluent.license.topic.replication.factor", None),
            ("partitions", None),
        ] {
            assert_eq!(slip_of(name, keys.into_iter()), meant, "{name}");
        }
    }
}
