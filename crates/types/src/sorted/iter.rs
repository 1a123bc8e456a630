//! Iterators over the chunks of a sorted map. `[P]`

use std::{slice, vec};

use super::map::Position;

/// The entries of some chunks, of which the first and the last may be partial. `Iterator::flatten`
/// cannot start within a chunk, and is several times the code.
#[derive(Clone)]
struct Entries<Chunks, Chunk> {
    front: Chunk,
    middle: Chunks,
    back: Chunk,
}

impl<Chunks, Chunk> Entries<Chunks, Chunk>
where
    Chunks: DoubleEndedIterator<Item: IntoIterator<IntoIter = Chunk>>,
    Chunk: DoubleEndedIterator + Default,
{
    fn all(chunks: Chunks) -> Self {
        Self { front: Chunk::default(), middle: chunks, back: Chunk::default() }
    }

    fn next(&mut self) -> Option<Chunk::Item> {
        loop {
            if let entry @ Some(_) = self.front.next() {
                return entry;
            }
            let Some(chunk) = self.middle.next() else { return self.back.next() };
            self.front = chunk.into_iter();
        }
    }

    fn next_back(&mut self) -> Option<Chunk::Item> {
        loop {
            if let entry @ Some(_) = self.back.next_back() {
                return entry;
            }
            let Some(chunk) = self.middle.next_back() else { return self.front.next_back() };
            self.back = chunk.into_iter();
        }
    }
}

type Shared<'a, K, V> = Entries<slice::Iter<'a, Vec<(K, V)>>, slice::Iter<'a, (K, V)>>;
type Exclusive<'a, K, V> = Entries<slice::IterMut<'a, Vec<(K, V)>>, slice::IterMut<'a, (K, V)>>;
type Owned<K, V> = Entries<vec::IntoIter<Vec<(K, V)>>, vec::IntoIter<(K, V)>>;

/// Defines iterators over a whole map, which know their length.
macro_rules! whole {
    ($($name:ident<$($a:lifetime)?>($chunks:ty, $entries:ty) -> $item:ty, $entry:pat => $part:expr;)*) => {$(
        /// As its namesake in `std::collections::btree_map`.
        pub struct $name<$($a,)? K, V> {
            entries: $entries,
            len: usize,
        }

        impl<$($a,)? K, V> $name<$($a,)? K, V> {
            pub(super) fn new(chunks: $chunks, len: usize) -> Self {
                Self { entries: Entries::all(IntoIterator::into_iter(chunks)), len }
            }
        }

        impl<$($a,)? K, V> Iterator for $name<$($a,)? K, V> {
            type Item = $item;

            fn next(&mut self) -> Option<$item> {
                let $entry = self.entries.next()?;
                self.len -= 1;
                Some($part)
            }

            fn size_hint(&self) -> (usize, Option<usize>) {
                (self.len, Some(self.len))
            }

            fn last(mut self) -> Option<$item> {
                self.next_back()
            }
        }

        impl<$($a,)? K, V> DoubleEndedIterator for $name<$($a,)? K, V> {
            fn next_back(&mut self) -> Option<$item> {
                let $entry = self.entries.next_back()?;
                self.len -= 1;
                Some($part)
            }
        }

        impl<$($a,)? K, V> ExactSizeIterator for $name<$($a,)? K, V> {}
    )*};
}

whole! {
    Iter<'a>(&'a [Vec<(K, V)>], Shared<'a, K, V>) -> (&'a K, &'a V), (key, value) => (key, value);
    Keys<'a>(&'a [Vec<(K, V)>], Shared<'a, K, V>) -> &'a K, (key, _) => key;
    Values<'a>(&'a [Vec<(K, V)>], Shared<'a, K, V>) -> &'a V, (_, value) => value;
    IterMut<'a>(&'a mut [Vec<(K, V)>], Exclusive<'a, K, V>) -> (&'a K, &'a mut V),
        (key, value) => (&*key, value);
    ValuesMut<'a>(&'a mut [Vec<(K, V)>], Exclusive<'a, K, V>) -> &'a mut V, (_, value) => value;
    IntoIter<>(Vec<Vec<(K, V)>>, Owned<K, V>) -> (K, V), entry => entry;
}

/// Defines iterators over the entries between two positions.
macro_rules! ranges {
    ($($name:ident($entries:ident, $iter:ident $(, $mut:tt)?);)*) => {$(
        /// As its namesake in `std::collections::btree_map`.
        pub struct $name<'a, K, V> {
            entries: $entries<'a, K, V>,
        }

        impl<'a, K, V> $name<'a, K, V> {
            pub(super) fn new(
                chunks: &'a $($mut)? [Vec<(K, V)>],
                span: Option<(Position, Position)>,
            ) -> Self {
                let mut entries: $entries<'a, K, V> = Entries::all(Default::default());
                if let Some(((first, start), (last, end))) = span {
                    match &$($mut)? chunks[first..=last] {
                        [] => {}
                        [only] => entries.front = only[start..end].$iter(),
                        [front, middle @ .., back] => {
                            entries.front = front[start..].$iter();
                            entries.middle = middle.$iter();
                            entries.back = back[..end].$iter();
                        }
                    }
                }
                Self { entries }
            }
        }

        impl<'a, K, V> Iterator for $name<'a, K, V> {
            type Item = (&'a K, &'a $($mut)? V);

            fn next(&mut self) -> Option<Self::Item> {
                let (key, value) = self.entries.next()?;
                Some((&*key, value))
            }

            fn last(mut self) -> Option<Self::Item> {
                self.next_back()
            }
        }

        impl<K, V> DoubleEndedIterator for $name<'_, K, V> {
            fn next_back(&mut self) -> Option<Self::Item> {
                let (key, value) = self.entries.next_back()?;
                Some((&*key, value))
            }
        }
    )*};
}

ranges! {
    Range(Shared, iter);
    RangeMut(Exclusive, iter_mut, mut);
}

/// A derived `Clone` would ask it of keys and values.
macro_rules! clones {
    ($($name:ident $(+ $len:ident)?),*) => {$(
        impl<K, V> Clone for $name<'_, K, V> {
            fn clone(&self) -> Self {
                Self { entries: self.entries.clone(), $($len: self.$len)? }
            }
        }
    )*};
}

clones!(Iter + len, Keys + len, Values + len, Range);
