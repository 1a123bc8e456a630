//! A multiset. `[P]`

use std::hash::Hash;

use indexmap::{Equivalent, IndexMap};

/// How often each key was added and not removed.
#[derive(Debug)]
pub struct Counts<K>(IndexMap<K, usize>);

impl<K> Default for Counts<K> {
    fn default() -> Self {
        Self(IndexMap::new())
    }
}

impl<K: Hash + Eq> Counts<K> {
    /// Returns the new count.
    pub fn add(&mut self, key: K) -> usize {
        let count = self.0.entry(key).or_default();
        *count += 1;
        *count
    }

    /// Returns true if this was the last one.
    pub fn remove(&mut self, key: &K) -> bool {
        let Some((index, _, count)) = self.0.get_full_mut(key) else { return false };
        *count -= 1;
        *count == 0 && self.0.swap_remove_index(index).is_some()
    }

    pub fn get<Q: Hash + Equivalent<K> + ?Sized>(&self, key: &Q) -> usize {
        self.0.get(key).copied().unwrap_or_default()
    }

    /// The stored key that equals this one.
    pub fn key(&self, key: &K) -> Option<&K> {
        self.0.get_key_value(key).map(|(key, _)| key)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&K, usize)> {
        self.0.iter().map(|(key, count)| (key, *count))
    }
}
