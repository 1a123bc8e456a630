//! What uncommitted records have replaced, so that reads can see the committed state. `[P]`
//!
//! A machine replays its records as soon as they are appended, because the next decision depends on
//! them. A change of leader can still discard them, so clients must not read them.

use std::collections::VecDeque;

use ottla_types::{Offset, SortedMap};

/// The earlier values of the entries of a map. Empty while all records are committed; the journal
/// limits how many can be uncommitted.
#[derive(Clone, Debug)]
pub struct UndoLog<K, V> {
    high_watermark: Offset,
    /// The changed keys, in the order of the log.
    changes: VecDeque<(Offset, K)>,
    /// The value before each change of a key; the first one is committed.
    replaced: SortedMap<K, VecDeque<Option<V>>>,
}

impl<K, V> Default for UndoLog<K, V> {
    /// All records count as committed until [`Self::commit`] names a high watermark.
    fn default() -> Self {
        Self {
            high_watermark: Offset(i64::MAX),
            changes: VecDeque::new(),
            replaced: SortedMap::new(),
        }
    }
}

impl<K: Clone + Ord, V> UndoLog<K, V> {
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Whether the record at this offset is below the high watermark.
    pub fn is_committed(&self, at: Offset) -> bool {
        at < self.high_watermark
    }

    /// The record at this offset has replaced a value; `None` if it has created the entry.
    pub fn record(&mut self, at: Offset, key: impl FnOnce() -> K, before: Option<V>) {
        if !self.is_committed(at) {
            let key = key();
            self.changes.push_back((at, key.clone()));
            self.replaced
                .entry(key)
                .or_insert_with(|| VecDeque::with_capacity(1))
                .push_back(before);
        }
    }

    /// Drops what the records before `high_watermark` have replaced.
    pub fn commit(&mut self, high_watermark: Offset) {
        self.high_watermark = high_watermark;
        while let Some((_, key)) = self.changes.pop_front_if(|(at, _)| *at < high_watermark) {
            if let Some(values) = self.replaced.get_mut(&key) {
                values.pop_front();
                if values.is_empty() {
                    self.replaced.remove(&key);
                }
            }
        }
    }

    /// Whether an uncommitted record has changed the entry.
    pub fn is_changed(&self, key: &K) -> bool {
        self.replaced.contains_key(key)
    }

    /// The committed value of an entry that is `latest` now.
    pub fn committed<'a>(&'a self, key: &K, latest: Option<&'a V>) -> Option<&'a V> {
        self.replaced.get(key).and_then(VecDeque::front).map_or(latest, Option::as_ref)
    }

    /// The changed entries from a key on, with their committed values.
    pub fn changed_from(&self, first: K) -> impl Iterator<Item = (&K, Option<&V>)> {
        let changed = self.replaced.range(first..);
        changed.map(|(key, values)| (key, values.front().and_then(Option::as_ref)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_committed_value_follows_the_high_watermark() {
        let values = [None, Some(1), Some(2), None, Some(3)];
        let mut undo = UndoLog::default();
        undo.commit(Offset::ZERO);
        for (at, before) in (0..4).zip(values) {
            undo.record(Offset(at), || "key", before);
        }
        for (high_watermark, value) in (0..).zip(values) {
            undo.commit(Offset(high_watermark));
            assert_eq!(undo.committed(&"key", Some(&3)), value.as_ref());
        }
        assert!(undo.changes.is_empty() && undo.replaced.is_empty());
    }
}
