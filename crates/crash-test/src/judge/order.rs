//! Judges the order of the results within each key. `[P]`
//!
//! Kafka orders only the records of one partition, so a key counts only if all its input comes from one.

use ottla_types::{SortedMap, SortedSet};

use super::item::Item;
use super::{Context, Expected};

/// This is the order that a topic's results have without faults.
#[derive(Clone, Debug, Default)]
pub struct Order {
    /// The identities of the results of each key on which both runs agree.
    keys: SortedMap<String, Vec<u64>>,
    /// For each other key, a result that came too early in the first run.
    pub disagreements: Vec<Item>,
}

impl Order {
    /// Learns from two runs. The second has got its records one at a time, so its order is that of the input.
    pub fn learn(expected: &Expected, [first, second]: [&[Item]; 2], context: &Context) -> Self {
        let mut keys = SortedMap::<String, Vec<u64>>::new();
        let mut seen = SortedSet::new();
        for (key, identity, _) in identified(expected, second) {
            if seen.insert(identity) {
                keys.entry(key.clone()).or_default().push(identity);
            }
        }
        let mixed = mixed_keys(&keys.keys().collect(), context);
        keys.retain(|key, results| {
            results.len() > 1 && mixed.as_ref().is_some_and(|it| !it.contains(key))
        });
        let mut order = Self { keys, disagreements: Vec::new() };
        let disagreements = Vec::from_iter(order.violations(expected, first).into_iter().cloned());
        for key in disagreements.iter().filter_map(|it| it.key.as_ref()) {
            order.keys.remove(key);
        }
        Self { disagreements, ..order }
    }

    /// Returns true if no key has an order that could be wrong.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.disagreements.is_empty()
    }

    /// Returns a result that came too early for each key that is out of order. A key passes if deleting some
    /// duplicates leaves the right order, because a service that reads records again repeats their results.
    pub fn violations<'f>(&self, expected: &Expected, found: &'f [Item]) -> Vec<&'f Item> {
        let mut by_key = SortedMap::<&String, Vec<(u64, &Item)>>::new();
        for (key, identity, item) in identified(expected, found) {
            by_key.entry(key).or_default().push((identity, item));
        }
        let violation = |(key, results): (&&String, &Vec<(u64, &'f Item)>)| {
            let present = SortedMap::from_iter(results.iter().copied());
            let mut rest = results.iter();
            let mut wanted = self.keys.get(*key)?.iter().filter(|it| present.contains_key(*it));
            wanted.find(|identity| !rest.any(|it| it.0 == **identity)).map(|it| present[it])
        };
        by_key.iter().filter_map(violation).collect()
    }
}

fn identified<'i>(expected: &Expected, items: &'i [Item]) -> Vec<(&'i String, u64, &'i Item)> {
    let identify =
        |item: &'i Item| Some((item.key.as_ref()?, expected.identity(&item.fields()), item));
    items.iter().filter_map(identify).collect()
}

/// Returns the keys whose input is in several partitions, or `None` if the keys cannot be traced to the input.
///
/// The keys come from the field of the input that has them all, and the fewest other values.
fn mixed_keys(keys: &SortedSet<&String>, context: &Context) -> Option<SortedSet<String>> {
    if context.has_one_partition {
        return Some(SortedSet::new());
    }
    // For each field and value, this has the partition, or `None` if there are several.
    let mut fields = SortedMap::<String, SortedMap<String, Option<usize>>>::new();
    for (item, partition) in context.input.iter().zip(&context.partitions) {
        let mut values = item.fields();
        values.extend(item.key.clone().map(|key| ("key".to_owned(), key)));
        for (path, value) in values {
            let known = fields.entry(path).or_default().entry(value).or_insert(Some(*partition));
            known.take_if(|it| it != partition);
        }
    }
    fields.retain(|_, values| keys.iter().all(|key| values.contains_key(*key)));
    let fewest = fields.values().map(SortedMap::len).min()?;
    let values = fields.into_values().filter(|it| it.len() == fewest).flatten();
    Some(values.filter(|it| it.1.is_none()).map(|it| it.0).collect())
}
