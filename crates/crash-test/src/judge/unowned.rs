//! Judges the results of a producer that belong to no request. `[P]`
//!
//! The two runs without faults have different numbers of requests. A result that both have equally often is a constant,
//! such as a header. A column of `--results` whose sum has grown by the same amount for each request is a total.
//! For anything else the right value is not known, so a pass names it.

use ottla_types::{SortedMap, SortedSet};

use super::item::{Item, name_of, shortened};
use super::{Context, Difference, SMALL_NUMBER, Source, listed};

/// Two sums are equal if they differ by less than this part of one request's amount.
const TOLERANCE: f64 = 1e-4;

/// A change is what one run has done to the results of no request.
pub struct Change {
    /// Those results before the service started.
    pub before: Vec<(Source, Item)>,
    /// Those results now.
    pub after: Vec<(Source, Item)>,
    /// The number of requests that have succeeded or have results.
    pub requests: usize,
    /// The values in the results of the last such request.
    pub latest_values: SortedSet<String>,
}

impl Change {
    /// Returns the results that were not there before.
    pub fn added(&self) -> impl Iterator<Item = &(Source, Item)> {
        let mut known = SortedMap::<_, usize>::new();
        self.before.iter().for_each(|it| *known.entry(it).or_default() += 1);
        self.after.iter().filter(move |it| match known.get_mut(it) {
            Some(count @ 1..) => {
                *count -= 1;
                false
            }
            _ => true,
        })
    }

    /// Returns by how much the sum of a field has grown.
    fn growth(&self, source: &Source, path: &str) -> f64 {
        let [before, after] = [&self.before, &self.after].map(|results| {
            let numbers =
                values(results.iter(), source, path).filter_map(|it| it.parse::<f64>().ok());
            numbers.filter(|it| it.abs() < SMALL_NUMBER).sum::<f64>()
        });
        after - before
    }
}

fn values<'r>(
    results: impl Iterator<Item = &'r (Source, Item)>,
    source: &Source,
    path: &str,
) -> impl Iterator<Item = String> {
    results.filter(move |it| it.0 == *source).filter_map(move |it| it.1.fields().remove(path))
}

/// This is what the runs without faults teach about the results of no request.
#[derive(Clone, Debug, Default)]
pub struct Unowned {
    constants: SortedSet<(Source, Item)>,
    /// The sources in which the requests change such results, each with the paths of their fields.
    changing: SortedMap<Source, SortedSet<String>>,
    /// Each total, with its path and what a request adds to it.
    totals: Vec<(Source, String, f64)>,
    /// The names of the sources and fields that change and are no totals.
    uncompared: SortedSet<String>,
}

impl Unowned {
    /// Learns from the two runs without faults.
    pub fn learn(runs: &[Change; 2], context: &Context) -> Self {
        let mut surplus = SortedMap::<_, isize>::new();
        for (run, sign) in runs.iter().zip([1, -1]) {
            run.after.iter().for_each(|it| *surplus.entry(it).or_default() += sign);
        }
        let constants =
            SortedSet::from_iter(surplus.into_iter().filter(|it| it.1 == 0).map(|it| it.0.clone()));
        let changed = runs.each_ref().map(|run| {
            Vec::from_iter(
                run.added().filter(|it| it.0 != Source::Parked && !constants.contains(it)),
            )
        });
        let mut paths = SortedMap::<&Source, SortedSet<String>>::new();
        for (source, item) in changed.iter().flatten() {
            paths.entry(source).or_default().extend(item.fields().into_keys());
        }
        let mut learned = Self { constants, ..Self::default() };
        for (source, paths) in paths {
            let mut others = Vec::new();
            for path in paths.iter().filter(|it| !context.ignores(it)) {
                let [one, two] =
                    runs.each_ref().map(|it| it.growth(source, path) / it.requests as f64);
                let [old, new] = changed
                    .each_ref()
                    .map(|it| SortedSet::from_iter(values(it.iter().copied(), source, path)));
                if source.is_lines() && (one - two).abs() < one.abs() * TOLERANCE {
                    learned.totals.push((source.clone(), path.clone(), one));
                } else if old != new {
                    others.push(format!("{} of {source}", name_of(path)));
                }
            }
            if !learned.has_total(source) {
                others = vec![source.to_string()];
            }
            learned.uncompared.extend(others);
            learned.changing.insert(source.clone(), paths);
        }
        learned
    }

    /// Returns true if a source has such results without faults.
    pub fn has(&self, source: &Source) -> bool {
        self.changing.contains_key(source)
            || *source != Source::Parked && self.constants.iter().any(|it| it.0 == *source)
    }

    /// Returns true if a source has a total.
    pub fn has_total(&self, source: &Source) -> bool {
        self.totals.iter().any(|it| it.0 == *source)
    }

    /// Names what is not compared, if there is anything.
    pub fn gap(&self) -> Option<String> {
        let names = listed(self.uncompared.clone());
        (!names.is_empty()).then(|| format!("results that belong to no request ({names})"))
    }

    /// Returns true if a new result should have had a request. `links` has the paths that lead to one in its source.
    pub fn is_orphan(
        &self,
        result: &(Source, Item),
        mut links: impl Iterator<Item = String>,
    ) -> bool {
        !self.constants.contains(result)
            && self.changing.get(&result.0).is_none_or(|usual| {
                links.any(|path| !usual.contains(&path) && result.1.fields().contains_key(&path))
            })
    }

    /// Adds the totals that do not fit the requests to a difference. A total may leave out a request that is parked.
    pub fn compare_totals(&self, change: &Change, difference: &mut Difference) {
        for (source, path, amount) in &self.totals {
            let (growth, requests) = (change.growth(source, path), change.requests);
            let fits =
                |count: usize| (growth / amount - count as f64).abs() < TOLERANCE * requests as f64;
            if (requests.saturating_sub(difference.dead_letters)..=requests).any(fits) {
                continue;
            }
            // The latest serial number grows like a count, until a transaction is rolled back.
            if *amount == 1.0
                && values(change.added(), source, path).any(|it| change.latest_values.contains(&it))
            {
                difference.has_unclear_total = true;
                continue;
            }
            let has_field =
                |it: &&(Source, Item)| it.0 == *source && it.1.fields().contains_key(path);
            let row = change.added().chain(&change.after).find(has_field).map(|it| it.1.clone());
            let row = (source.clone(), row.unwrap_or_default());
            if !difference.unexpected.contains(&row) {
                difference.unexpected.push(row);
            }
            let [growth, amount] = [growth, *amount].map(|it| (it * 1e6).round() / 1e6);
            difference.wrong_totals.push(format!(
                "Each request adds {amount} to {} of {source}, but {requests} requests have added {growth}. If that does not matter, use --ignore.",
                shortened(&name_of(path))
            ));
        }
    }
}
