//! Sorted maps and sets, and sorting, that are cheap to compile. `[P]`
//!
//! Generic code is compiled once for each type. The standard library's `BTreeMap` takes about 35 KB
//! of unoptimised code for each, and a sort 14 KB for each call, also that within `collect`. With
//! Ottla's 200 kinds of map, that was a quarter of its code. Crates with less code keep one sorted
//! `Vec`, whose insertions take time that a client could make quadratic.
//!
//! [`SortedMap`] and [`SortedSet`] have the methods and the order of `BTreeMap` and `BTreeSet`, with
//! which the tests compare them. [`Sort`] has one stable sort for all types.

mod entry;
mod iter;
mod map;
mod set;
mod sort;
#[cfg(test)]
mod tests;

pub use self::entry::{Entry, OccupiedEntry, VacantEntry};
pub use self::iter::{IntoIter, Iter, IterMut, Keys, Range, RangeMut, Values, ValuesMut};
pub use self::map::SortedMap;
pub use self::set::SortedSet;
pub use self::sort::Sort;
