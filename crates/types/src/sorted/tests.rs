//! Random operations have the results of the standard library's. Chunks hold four entries here.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::*;

/// Applies an expression to our collection and to the reference, and compares the results.
macro_rules! both {
    ($ours:expr, $reference:expr, $it:ident => $result:expr) => {{
        let ours = {
            let $it = &mut $ours;
            format!("{:?}", $result)
        };
        let $it = &mut $reference;
        assert_eq!(ours, format!("{:?}", $result), "{}", stringify!($result));
    }};
}

/// Takes items from both ends, as the bits of `ends` say.
fn from_both_ends<I: DoubleEndedIterator>(mut items: I, mut ends: u32) -> Vec<I::Item> {
    let next = || {
        ends = ends.rotate_left(1);
        if ends & 1 == 0 { items.next() } else { items.next_back() }
    };
    std::iter::from_fn(next).collect()
}

#[test]
fn a_map_behaves_like_a_btree_map() {
    for seed in 0..60 {
        let mut random = SmallRng::seed_from_u64(seed);
        let (mut ours, mut std) = (SortedMap::<u32, u32>::new(), BTreeMap::<u32, u32>::new());
        let keys = [4, 30, 200][seed as usize % 3];
        for step in 0..500 {
            let key = random.random_range(0..keys);
            let value: u32 = random.random();
            let last = key + random.random_range(1..keys);
            let mut bound =
                |key| [Included(key), Excluded(key), Unbounded][random.random_range(..3_usize)];
            let range = (bound(key), bound(last));
            // Maps grow for a while, and then shrink.
            match random.random_range(if step % 250 < 170 { 0..16 } else { 6..20 }) {
                0 => {
                    assert_eq!(ours.entry(key).set(value), std.entry(key).insert_entry(value).get())
                }
                1..5 => both!(ours, std, it => it.insert(key, value)),
                5 => both!(ours, std, it => it.extend((key..key + 9).map(|key| (key, value)))),
                6 => {
                    both!(ours, std, it => it.entry(key).and_modify(|it| *it ^= 1).or_insert(value))
                }
                7 => {
                    both!(ours, std, it => (it.get(&key), it.get_key_value(&key), it.contains_key(&key)))
                }
                8 => both!(ours, std, it => it.get_mut(&key).map(|it| *it = value)),
                9 => {
                    both!(ours, std, it => (from_both_ends(it.range(range), value), it.range(range).last()))
                }
                10 => both!(ours, std, it => from_both_ends(it.range_mut(range), value)),
                11 => both!(ours, std, it => (it.pop_first(), it.pop_last())),
                12 => both!(ours, std, it => {
                    let mut upper = it.split_off(&key);
                    let halves = (it.clone(), it.len(), upper.pop_first(), upper.len());
                    it.append(&mut upper);
                    halves
                }),
                13 => both!(ours, std, it => from_both_ends(it.clone().into_iter(), value)),
                14 => both!(ours, std, it => from_both_ends(it.iter_mut(), value)),
                15..18 => both!(ours, std, it => it.remove(&key)),
                18 => both!(ours, std, it => it.retain(|_, it| (*it ^ value) & 3 > 0)),
                _ => {
                    let is_taken = |key: &u32, _: &mut u32| (last / 2..last).contains(key);
                    assert_eq!(
                        ours.take_where(is_taken),
                        Vec::from_iter(std.extract_if(.., is_taken))
                    );
                }
            }
            assert!(
                ours.iter().eq(&std) && ours.values().rev().eq(std.values().rev()),
                "seed {seed}"
            );
            both!(ours, std, it => (it.len(), it.keys().skip(1).len(), it.first_key_value(), it.last_key_value()));
            assert!(ours.chunks.iter().all(|chunk| (1..=4).contains(&chunk.len())), "seed {seed}");
        }
    }
}

#[test]
fn sets_compare_and_combine_like_btree_sets() {
    let mut random = SmallRng::seed_from_u64(0);
    for _ in 0..2000 {
        let mut list = || {
            let len = random.random_range(0..20);
            Vec::from_iter((0..len).map(|_| random.random_range(0..8_u8)))
        };
        let lists = [list(), list()];
        let mut ours = lists.clone().map(SortedSet::from_iter);
        let mut std = lists.map(BTreeSet::from_iter);
        both!(ours, std, it => {
            let [a, b] = &*it;
            let combined = (a - b, Vec::from_iter(a.intersection(b)));
            (a, combined, a.is_subset(b), a.is_disjoint(b), a == b, a.cmp(b), Vec::from_iter(a.range(2..6)))
        });
    }
}

#[test]
fn a_range_that_ends_before_its_start_is_empty() {
    let set = SortedSet::from_iter(0..20);
    assert_eq!(set.range((Included(15), Excluded(3))).count(), 0);
}

#[test]
fn memory_follows_the_number_of_entries() {
    let mut map = SortedMap::from_iter((0..4000).map(|key| (key, ())));
    assert_eq!(map.chunks.len(), 1000, "ascending keys fill their chunks");
    map.retain(|key, ()| key % 400 == 0);
    assert!(map.chunks.len() == 10 && map.chunks.capacity() < 40);
    while map.pop_last().is_some() {}
    assert_eq!(map.chunks.capacity(), 0);
}

#[test]
fn the_shared_sort_is_stable() {
    let mut random = SmallRng::seed_from_u64(0);
    for len in 0..200 {
        let mut ours = Vec::from_iter((0..len).map(|index| (random.random_range(0..9), index)));
        let mut std = ours.clone();
        ours.order_by_key(|pair| pair.0);
        std.sort_by_key(|pair| pair.0);
        assert_eq!(ours, std);
    }
}
