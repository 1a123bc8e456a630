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
}
