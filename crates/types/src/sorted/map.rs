//! A sorted map of two levels: a list of short sorted lists. `[P]`

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::ops::{Bound, Index, RangeBounds};
use std::{fmt, mem};

use super::entry::{Entry, OccupiedEntry, VacantEntry};
use super::iter::{IntoIter, Iter, IterMut, Keys, Range, RangeMut, Values, ValuesMut};

/// The size at which a chunk is split. It bounds what an insertion or a removal moves.
const CHUNK_BYTES: usize = if cfg!(test) { 0 } else { 4096 };
/// Chunks of large entries hold this many nevertheless, so that the list of chunks stays short.
const MIN_CHUNK_CAPACITY: usize = if cfg!(test) { 4 } else { 64 };

/// The index of a chunk, and that of an entry in it or of its end.
pub(super) type Position = (usize, usize);

/// A map in the order of its keys. Its methods are those of `BTreeMap`.
///
/// A lookup is two binary searches. An insertion moves at most one chunk; one in 32 or fewer also
/// moves the list of chunks.
#[derive(Clone)]
pub struct SortedMap<K, V> {
    /// None is empty, and all keys of one are below those of the next.
    pub(super) chunks: Vec<Vec<(K, V)>>,
    len: usize,
}

impl<K, V> SortedMap<K, V> {
    const CHUNK_CAPACITY: usize = match CHUNK_BYTES.checked_div(size_of::<(K, V)>()) {
        Some(entries) if entries > MIN_CHUNK_CAPACITY => entries,
        _ => MIN_CHUNK_CAPACITY,
    };

    pub const fn new() -> Self {
        Self { chunks: Vec::new(), len: 0 }
    }

    pub const fn len(&self) -> usize {
        self.len
    }

    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn clear(&mut self) {
        *self = Self::new();
    }

    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter::new(&self.chunks, self.len)
    }

    pub fn iter_mut(&mut self) -> IterMut<'_, K, V> {
        IterMut::new(&mut self.chunks, self.len)
    }

    pub fn keys(&self) -> Keys<'_, K, V> {
        Keys::new(&self.chunks, self.len)
    }

    pub fn values(&self) -> Values<'_, K, V> {
        Values::new(&self.chunks, self.len)
    }

    pub fn values_mut(&mut self) -> ValuesMut<'_, K, V> {
        ValuesMut::new(&mut self.chunks, self.len)
    }

    pub fn into_keys(self) -> impl DoubleEndedIterator<Item = K> + ExactSizeIterator {
        self.into_iter().map(|(key, _)| key)
    }

    pub fn into_values(self) -> impl DoubleEndedIterator<Item = V> + ExactSizeIterator {
        self.into_iter().map(|(_, value)| value)
    }

    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        let (key, value) = self.chunks.first()?.first()?;
        Some((key, value))
    }

    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        let (key, value) = self.chunks.last()?.last()?;
        Some((key, value))
    }

    pub fn pop_first(&mut self) -> Option<(K, V)> {
        if self.is_empty() { None } else { Some(self.remove_at((0, 0))) }
    }

    pub fn pop_last(&mut self) -> Option<(K, V)> {
        let index = self.chunks.last()?.len() - 1;
        Some(self.remove_at((self.chunks.len() - 1, index)))
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        self.remove_where(&mut |key, value| !keep(key, value), &mut |_| ());
    }

    /// Removes the entries for which `is_taken` is true, and returns them in order.
    pub fn take_where(&mut self, mut is_taken: impl FnMut(&K, &mut V) -> bool) -> Vec<(K, V)> {
        let mut taken = Vec::new();
        self.remove_where(&mut is_taken, &mut |entry| taken.push(entry));
        taken
    }

    fn remove_where(
        &mut self,
        is_removed: &mut dyn FnMut(&K, &mut V) -> bool,
        removed: &mut dyn FnMut((K, V)),
    ) {
        // Entry by entry, so that the map stays valid if a callback panics.
        let (mut chunk, mut index) = (0, 0);
        while let Some(entries) = self.chunks.get_mut(chunk) {
            let Some((key, value)) = entries.get_mut(index) else {
                (chunk, index) = (chunk + 1, 0);
                continue;
            };
            if is_removed(key, value) {
                removed(self.remove_at((chunk, index)));
            } else {
                index += 1;
            }
        }
    }

    /// Inserts where [`Self::find`] has missed the key; returns the position of the entry.
    pub(super) fn insert_at(
        &mut self,
        (mut chunk, mut index): Position,
        entry: (K, V),
    ) -> Position {
        if self.chunks.is_empty() {
            // Most maps are small, and many have one entry.
            self.chunks = vec![Vec::with_capacity(1)];
        } else if self.chunks[chunk].len() >= Self::CHUNK_CAPACITY {
            // Only the last chunk gets entries at its end. Keys that ascend then fill their chunks.
            let len = self.chunks[chunk].len();
            let kept = if index == len { len } else { len / 2 };
            let upper = self.chunks[chunk].split_off(kept);
            self.chunks.insert(chunk + 1, upper);
            if index >= kept {
                (chunk, index) = (chunk + 1, index - kept);
            }
        }
        self.chunks[chunk].insert(index, entry);
        self.len += 1;
        (chunk, index)
    }

    pub(super) fn remove_at(&mut self, (chunk, index): Position) -> (K, V) {
        let entries = &mut self.chunks[chunk];
        let entry = entries.remove(index);
        self.len -= 1;
        // Memory follows the number of entries, whichever were removed.
        if entries.is_empty() {
            self.chunks.remove(chunk);
            if self.chunks.len() <= self.chunks.capacity() / 4 {
                self.chunks.shrink_to(self.chunks.len() * 2);
            }
        } else if entries.len() < entries.capacity() / 4 {
            entries.shrink_to(entries.len() * 2);
        }
        entry
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    /// The position of the key, or else where it belongs.
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Position, Position>
    where
        K: Borrow<Q>,
    {
        // The first chunk whose last key is not below this one, or else the last chunk.
        let (mut chunk, mut end) = (0, self.chunks.len().saturating_sub(1));
        while chunk < end {
            let middle = chunk.midpoint(end);
            let entries = &self.chunks[middle];
            if entries[entries.len() - 1].0.borrow() < key {
                chunk = middle + 1;
            } else {
                end = middle;
            }
        }
        let Some(entries) = self.chunks.get(chunk) else { return Err((0, 0)) };
        let (mut index, mut end) = (0, entries.len());
        while index < end {
            let middle = index.midpoint(end);
            match entries[middle].0.borrow().cmp(key) {
                Ordering::Less => index = middle + 1,
                Ordering::Equal => return Ok((chunk, middle)),
                Ordering::Greater => end = middle,
            }
        }
        Err((chunk, index))
    }

    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let Ok((chunk, index)) = self.find(key) else { return None };
        let (key, value) = &self.chunks[chunk][index];
        Some((key, value))
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let Ok((chunk, index)) = self.find(key) else { return None };
        Some(&self.chunks[chunk][index].1)
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let Ok((chunk, index)) = self.find(key) else { return None };
        Some(&mut self.chunks[chunk][index].1)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.find(key).is_ok()
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.find(&key) {
            Ok((chunk, index)) => Some(mem::replace(&mut self.chunks[chunk][index].1, value)),
            Err(position) => {
                self.insert_at(position, (key, value));
                None
            }
        }
    }

    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        match self.find(&key) {
            Ok(position) => Entry::Occupied(OccupiedEntry { map: self, position }),
            Err(position) => Entry::Vacant(VacantEntry { map: self, position, key }),
        }
    }

    pub fn remove_entry<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        let Ok(position) = self.find(key) else { return None };
        Some(self.remove_at(position))
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        Some(self.remove_entry(key)?.1)
    }

    /// The position before the key, or with `is_after` that after it.
    fn boundary<Q: Ord + ?Sized>(&self, key: &Q, is_after: bool) -> Position
    where
        K: Borrow<Q>,
    {
        match self.find(key) {
            Ok((chunk, index)) => (chunk, index + usize::from(is_after)),
            Err(position) => position,
        }
    }

    /// The positions between which the entries of a range are; `None` if there are none.
    fn span<Q: Ord + ?Sized>(&self, from: Bound<&Q>, to: Bound<&Q>) -> Option<(Position, Position)>
    where
        K: Borrow<Q>,
    {
        let last_len = self.chunks.last()?.len();
        let start = match from {
            Bound::Included(key) => self.boundary(key, false),
            Bound::Excluded(key) => self.boundary(key, true),
            Bound::Unbounded => (0, 0),
        };
        let end = match to {
            Bound::Included(key) => self.boundary(key, true),
            Bound::Excluded(key) => self.boundary(key, false),
            Bound::Unbounded => (self.chunks.len() - 1, last_len),
        };
        (start < end).then_some((start, end))
    }

    /// A range that ends before its start is empty, where `BTreeMap` would panic.
    pub fn range<Q: Ord + ?Sized>(&self, range: impl RangeBounds<Q>) -> Range<'_, K, V>
    where
        K: Borrow<Q>,
    {
        Range::new(&self.chunks, self.span(range.start_bound(), range.end_bound()))
    }

    pub fn range_mut<Q: Ord + ?Sized>(&mut self, range: impl RangeBounds<Q>) -> RangeMut<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let span = self.span(range.start_bound(), range.end_bound());
        RangeMut::new(&mut self.chunks, span)
    }

    /// Removes and returns the entries from the key on.
    pub fn split_off<Q: Ord + ?Sized>(&mut self, key: &Q) -> Self
    where
        K: Borrow<Q>,
    {
        let Some(((chunk, index), _)) = self.span(Bound::Included(key), Bound::Unbounded) else {
            return Self::new();
        };
        let mut chunks = self.chunks.split_off(chunk);
        if index > 0 {
            let upper = chunks[0].split_off(index);
            self.chunks.push(mem::replace(&mut chunks[0], upper));
        }
        let len = chunks.iter().map(Vec::len).sum();
        self.len -= len;
        Self { chunks, len }
    }

    pub fn append(&mut self, other: &mut Self) {
        self.extend(mem::take(other));
    }
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Ord, V> Extend<(K, V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for SortedMap<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        Self::from_iter(entries)
    }
}

impl<K, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = IntoIter<K, V>;

    fn into_iter(self) -> Self::IntoIter {
        IntoIter::new(self.chunks, self.len)
    }
}

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut SortedMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = IterMut<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}

impl<K: Ord + Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for SortedMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the map has the key")
    }
}

// Equal maps can have different chunks, so none of the following is derived.

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SortedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        let mut others = other.iter();
        self.len == other.len && self.iter().all(|entry| Some(entry) == others.next())
    }
}

impl<K: Eq, V: Eq> Eq for SortedMap<K, V> {}

impl<K: PartialOrd, V: PartialOrd> PartialOrd for SortedMap<K, V> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.iter().partial_cmp(other)
    }
}

impl<K: Ord, V: Ord> Ord for SortedMap<K, V> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.iter().cmp(other)
    }
}

impl<K: Hash, V: Hash> Hash for SortedMap<K, V> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len.hash(state);
        self.iter().for_each(|entry| entry.hash(state));
    }
}
