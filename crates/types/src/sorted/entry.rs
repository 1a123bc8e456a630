//! The place of one key in a [`SortedMap`], as in `std::collections::btree_map`. `[P]`

use super::map::{Position, SortedMap};

/// What [`SortedMap::entry`] has found.
pub enum Entry<'a, K, V> {
    Occupied(OccupiedEntry<'a, K, V>),
    Vacant(VacantEntry<'a, K, V>),
}

/// A key that is in the map.
pub struct OccupiedEntry<'a, K, V> {
    pub(super) map: &'a mut SortedMap<K, V>,
    pub(super) position: Position,
}

/// A key that is not.
pub struct VacantEntry<'a, K, V> {
    pub(super) map: &'a mut SortedMap<K, V>,
    pub(super) position: Position,
    pub(super) key: K,
}

impl<'a, K, V> Entry<'a, K, V> {
    pub fn or_insert(self, value: V) -> &'a mut V {
        self.or_insert_with(|| value)
    }

    pub fn or_insert_with(self, value: impl FnOnce() -> V) -> &'a mut V {
        match self {
            Self::Occupied(entry) => entry.into_mut(),
            Self::Vacant(entry) => entry.insert(value()),
        }
    }

    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }

    /// Inserts or replaces the value.
    pub fn set(self, value: V) -> &'a mut V {
        match self {
            Self::Occupied(mut entry) => {
                *entry.get_mut() = value;
                entry.into_mut()
            }
            Self::Vacant(entry) => entry.insert(value),
        }
    }

    pub fn and_modify(mut self, modify: impl FnOnce(&mut V)) -> Self {
        if let Self::Occupied(entry) = &mut self {
            modify(entry.get_mut());
        }
        self
    }
}

impl<'a, K, V> OccupiedEntry<'a, K, V> {
    pub fn get_mut(&mut self) -> &mut V {
        &mut self.map.chunks[self.position.0][self.position.1].1
    }

    pub fn into_mut(self) -> &'a mut V {
        &mut self.map.chunks[self.position.0][self.position.1].1
    }
}

impl<'a, K, V> VacantEntry<'a, K, V> {
    pub fn insert(self, value: V) -> &'a mut V {
        let position = self.map.insert_at(self.position, (self.key, value));
        OccupiedEntry { map: self.map, position }.into_mut()
    }
}
