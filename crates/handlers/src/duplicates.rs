//! Separates the elements that a request contains once from those that it repeats. `[P]`

use std::hash::Hash;
use std::mem::take;

use indexmap::IndexMap;
use ottla_system::sys::hash::HashSet;

/// Merges repeated topics and partitions: a topic keeps its first position, and of a repeated
/// partition only the last entry is kept.
pub fn merge_topics<T, K: Eq + Hash, P>(
    mut topics: Vec<T>,
    name: impl Fn(&T) -> K,
    partitions: impl Fn(&mut T) -> &mut Vec<P>,
    index: impl Fn(&P) -> i32,
) -> Vec<T> {
    if let [only] = topics.as_mut_slice()
        && partitions(only).len() < 2
    {
        return topics;
    }
    let mut merged: IndexMap<K, T> = IndexMap::with_capacity(topics.len());
    for mut topic in topics {
        let key = name(&topic);
        match merged.get_mut(&key) {
            Some(first) => partitions(first).append(partitions(&mut topic)),
            None => _ = merged.insert(key, topic),
        }
    }
    for topic in merged.values_mut() {
        let named = partitions(topic);
        if named.len() > 1 {
            let last: IndexMap<_, _> = take(named).into_iter().map(|p| (index(&p), p)).collect();
            named.extend(last.into_values());
        }
    }
    merged.into_values().collect()
}

/// Items in the order of their first occurrence.
#[derive(Debug)]
pub struct Named<T> {
    first: Vec<T>,
    seen: HashSet<T>,
    repeated: HashSet<T>,
}

impl<T: Clone + Eq + Hash> Named<T> {
    /// No items.
    pub fn new() -> Self {
        Self { first: Vec::new(), seen: HashSet::default(), repeated: HashSet::default() }
    }

    /// Adds an item.
    pub fn add(&mut self, item: T) {
        if self.seen.insert(item.clone()) {
            self.first.push(item);
        } else {
            self.repeated.insert(item);
        }
    }

    /// True if the item occurs.
    pub fn has(&self, item: &T) -> bool {
        self.seen.contains(item)
    }

    /// True if the item occurs more than once.
    pub fn is_repeated(&self, item: &T) -> bool {
        self.repeated.contains(item)
    }

    /// The items that occur exactly once.
    pub fn once(&self) -> impl Iterator<Item = &T> {
        self.first.iter().filter(|item| !self.is_repeated(item))
    }

    /// The items that occur more than once, each once.
    pub fn repeated(&self) -> impl Iterator<Item = &T> {
        self.first.iter().filter(|item| self.is_repeated(item))
    }

    /// All items, each once.
    pub fn distinct(self) -> Vec<T> {
        self.first
    }
}

impl<T: Clone + Eq + Hash> FromIterator<T> for Named<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let mut named = Self::new();
        items.into_iter().for_each(|item| named.add(item));
        named
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_are_merged_and_the_last_of_a_partition_is_left() {
        let topics = vec![
            ("b", vec![(0, 'a'), (2, 'b'), (0, 'c')]),
            ("a", vec![]),
            ("b", vec![(1, 'd'), (2, 'e')]),
        ];
        let merged = merge_topics(topics, |topic| topic.0, |topic| &mut topic.1, |part| part.0);
        assert_eq!(merged, [("b", vec![(0, 'c'), (2, 'e'), (1, 'd')]), ("a", vec![])]);
    }

    #[test]
    fn duplicates_keep_the_position_of_the_first() {
        let named: Named<_> = ["b", "a", "c", "a", "b", "a"].into_iter().collect();
        assert_eq!(named.once().collect::<Vec<_>>(), [&"c"]);
        assert_eq!(named.repeated().collect::<Vec<_>>(), [&"b", &"a"]);
        assert!(named.has(&"c") && !named.is_repeated(&"c") && !named.has(&"d"));
        assert_eq!(named.distinct(), ["b", "a", "c"]);
    }
}
