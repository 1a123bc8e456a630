//! A map whose entries have a size and the time of their last use. `[P]`

use std::hash::Hash;
use std::time::Duration;

use indexmap::{Equivalent, IndexMap};

use super::budget::{Budget, Keep, Weigh};

#[derive(Debug)]
pub struct Table<K, V>(IndexMap<K, (Duration, V)>);

impl<K, V> Default for Table<K, V> {
    fn default() -> Self {
        Self(IndexMap::new())
    }
}

impl<K: Eq + Hash + Weigh, V: Weigh> Table<K, V> {
    /// With its hash and its index, in a map that has just doubled.
    const SLOT: usize = 2 * (size_of::<(K, Duration, V)>() + 16);

    pub fn get(&self, key: &(impl Hash + Equivalent<K> + ?Sized)) -> Option<&V> {
        self.0.get(key).map(|it| &it.1)
    }

    /// For a change that adds no bytes, and is no use.
    pub fn get_mut(&mut self, key: &(impl Hash + Equivalent<K> + ?Sized)) -> Option<&mut V> {
        self.0.get_mut(key).map(|it| &mut it.1)
    }

    #[inline]
    pub fn key_at(&self, index: usize) -> Option<&K> {
        Some(self.0.get_index(index)?.0)
    }

    /// The index of an entry, which is added if it is missing. Update it next.
    #[inline]
    pub fn find_or_add(
        &mut self,
        key: &(impl Hash + Equivalent<K> + ?Sized),
        budget: &Budget,
        new: impl FnOnce() -> (K, V),
    ) -> usize {
        if let Some(index) = self.0.get_index_of(key) {
            return index;
        }
        let (key, value) = new();
        budget.charge(0, Self::SLOT + key.weigh() + value.weigh());
        if self.0.is_empty() {
            // Most tables of a connection have one entry.
            self.0.reserve_exact(1);
        }
        self.0.insert_full(key, (Duration::ZERO, value)).0
    }

    #[inline]
    pub fn update<R>(
        &mut self,
        index: usize,
        now: Duration,
        budget: &Budget,
        change: impl FnOnce(&mut V) -> R,
    ) -> R {
        let (used, value) = &mut self.0[index];
        let before = value.weigh();
        let result = change(value);
        *used = now;
        budget.charge(before, value.weigh());
        result
    }

    /// Counts as a use. False if there is no such entry.
    pub fn touch(&mut self, key: &K, now: Duration) -> bool {
        self.0.get_mut(key).map(|it| it.0 = now).is_some()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&K, Duration, &V)> {
        self.0.iter().map(|(key, (used, value))| (key, *used, value))
    }

    /// For changes that add no bytes.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut Duration, &mut V)> {
        self.0.iter_mut().map(|(key, (used, value))| (key, used, value))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn remove_where(&mut self, mut goes: impl FnMut(&K, Duration, &V) -> bool) {
        self.0.retain(|key, (used, value)| !goes(key, *used, value));
        if self.0.len() * 2 < self.0.capacity() {
            self.0.shrink_to_fit();
        }
    }

    pub fn retain(&mut self, keep: Keep<'_>) {
        self.remove_where(|key, used, value| !keep(used, Self::SLOT + key.weigh() + value.weigh()));
    }
}
