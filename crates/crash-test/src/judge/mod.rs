//! The judge learns what a service produces without faults, and compares each other run with that. `[P]`
//!
//! `item.rs` splits a result into fields, `stable_fields.rs` chooses the fields that are compared, this file
//! turns two runs into an [`Expectation`], `difference.rs` compares, and `order.rs` looks at the order of each key.
//! `requests.rs` applies all that to each request of a producer, and `unowned.rs` judges its other results.

mod difference;
pub mod item;
mod order;
mod requests;
mod stable_fields;
#[cfg(test)]
mod tests;
mod unowned;

use std::fmt;
use std::hash::Hash as _;

use clap::ValueEnum;
use ottla_types::{SortedMap, SortedSet};

pub use self::difference::{Difference, Rules, looks_like_dead_letters};
use self::item::{Fields, Item, name_of};
use self::order::Order;
use self::requests::Model;
pub use self::requests::{BLOCK, Incomplete, Request, Sample};
pub use self::stable_fields::hash_of;
use self::stable_fields::{Selection, is_serial, last_name};

/// A smaller number that differs between runs is taken for a count or a sum, and a larger one for a time or an id.
const SMALL_NUMBER: f64 = 1e9;

/// A source is a place where results appear.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// A topic that the service writes.
    Topic(String),
    /// The output of the `--results` with this index.
    Lines(usize),
    /// The output of `--parked`.
    Parked,
    /// The calls that a stub has got.
    Calls {
        /// The stub's variable.
        stub: String,
        /// True for the calls with an idempotency key. Each key counts once.
        has_keys: bool,
    },
}

impl Source {
    /// Returns true for the output of `--results`.
    pub fn is_lines(&self) -> bool {
        matches!(self, Self::Lines(_))
    }

    /// Returns what a message calls one of its results.
    pub fn noun(&self) -> &'static str {
        match self {
            Self::Topic(_) => "record",
            Self::Lines(_) | Self::Parked => "row",
            Self::Calls { .. } => "call",
        }
    }

    /// Returns true if a service can avoid duplicates here without Kafka's transactions.
    fn forbids_duplicates(&self) -> bool {
        matches!(self, Self::Lines(_) | Self::Calls { has_keys: true, .. })
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) | Self::Calls { stub: name, .. } => f.write_str(name),
            Self::Lines(0) => f.write_str("--results"),
            Self::Lines(index) => write!(f, "--results #{}", index + 1),
            Self::Parked => f.write_str("--parked"),
        }
    }
}

/// These are the results of one run. No list is empty.
pub type Results = SortedMap<Source, Vec<Item>>;

/// The mode says which records of a topic are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Mode {
    /// Every record counts.
    All,
    /// Only the last value of each key counts, as in an aggregation.
    Last,
}

/// The context is what the judge knows apart from the results.
#[derive(Clone, Debug, Default)]
pub struct Context {
    /// The mode that the user has chosen for topics.
    pub mode: Option<Mode>,
    /// The names that the user has given to `--ignore`.
    pub ignored: Vec<String>,
    /// For each record of the input, a number that is equal for those of one partition.
    pub partitions: Vec<usize>,
    /// The commands of `--results`, whose queries can name the columns.
    pub queries: Vec<String>,
    input: Vec<Item>,
    input_names: SortedSet<String>,
    has_one_partition: bool,
    today: Vec<String>,
}

impl Context {
    /// `today` has the current date in every time zone, in the form `2027-01-31`.
    pub fn new(input: Vec<Item>, has_one_partition: bool, mut today: Vec<String>) -> Self {
        let paths = input.iter().flat_map(|item| item.fields().into_keys());
        let input_names = paths.filter(|it| !it.contains('#')).map(|it| last_name(&it)).collect();
        today.retain(|date| {
            !input.iter().any(|it| it.key.iter().chain(&it.value).any(|it| it.contains(date)))
        });
        Self { input, input_names, has_one_partition, today, ..Self::default() }
    }

    fn ignores(&self, path: &str) -> bool {
        self.ignored.iter().any(|ignored| is_inside(path, ignored))
    }

    /// Refuses a name in `--ignore` that no result has.
    fn check_ignored(&self, runs: [&Results; 2]) -> Result<(), String> {
        let all = runs.into_iter().flat_map(Results::values).flatten();
        let paths = SortedSet::from_iter(all.flat_map(|item| item.fields().into_keys()));
        let is_unknown = |name: &&String| !paths.iter().any(|path| is_inside(path, name));
        let Some(name) = self.ignored.iter().find(is_unknown) else { return Ok(()) };
        let names = SortedSet::from_iter(paths.iter().map(|path| name_of(path)));
        Err(format!("No result has the field {name:?} of --ignore. They have {}.", listed(names)))
    }

    /// The current date or minute can be the same in both runs, and change in a later one.
    fn has_today(&self, value: &str) -> bool {
        self.today.iter().any(|date| value.contains(date))
    }
}

fn is_inside(path: &str, name: &str) -> bool {
    name_of(path).strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// This is what one source has after a run without faults.
#[derive(Clone, Debug)]
pub struct Expected {
    /// Which of its records are compared.
    pub mode: Mode,
    /// The results that are compared.
    pub items: Vec<Item>,
    fields: Selection,
    /// This compares the last value of each key too, if the records have running totals.
    totals: Option<Box<Self>>,
    order: Order,
}

/// An expectation is what a service produces without faults.
#[derive(Clone, Debug)]
pub struct Expectation {
    /// The results in each source. For a producer, they are those of one request.
    pub sources: SortedMap<Source, Expected>,
    input: Vec<Item>,
    model: Option<Model>,
}

impl Expectation {
    /// Learns from two runs without faults, or returns the reason why the service cannot be judged.
    pub fn learn(runs: [&Results; 2], context: &Context) -> Result<Self, String> {
        let mut sources = SortedMap::new();
        for source in SortedSet::from_iter(runs.into_iter().flat_map(Results::keys)) {
            let items = runs.map(|run| run.get(source).map_or(&[][..], Vec::as_slice));
            let mut expected = Expected::learn(source, items, context)?;
            if expected.mode == Mode::All
                && matches!(source, Source::Topic(_))
                && expected.fields.compared.iter().any(|it| it.starts_with("key"))
            {
                expected.order = Order::learn(&expected, items, context);
            }
            sources.insert(source.clone(), expected);
        }
        context.check_ignored(runs)?;
        Ok(Self { sources, input: context.input.clone(), model: None })
    }

    /// Returns the names of the fields that are not compared although the user has not said so.
    pub fn varying_fields(&self) -> SortedSet<String> {
        self.sources.values().flat_map(|it| &it.fields.varying).map(|it| name_of(it)).collect()
    }

    /// Returns the names of the fields that are not compared because they count attempts.
    pub fn attempt_counters(&self) -> SortedSet<String> {
        self.sources.values().flat_map(|it| &it.fields.counters).map(|it| name_of(it)).collect()
    }

    /// Returns a result for each key whose order differs between the runs without faults, or `None` if no key has
    /// an order.
    pub fn disorder(&self) -> Option<Vec<(Source, Item)>> {
        let all = self.sources.iter().flat_map(|(source, expected)| {
            expected.order.disagreements.iter().map(|item| (source.clone(), item.clone()))
        });
        self.sources.values().any(|it| !it.order.is_empty()).then(|| all.collect())
    }
}

/// Joins the first few names with commas.
pub fn listed(names: SortedSet<String>) -> String {
    const SHOWN: usize = 12;
    let shown = Vec::from_iter(names.iter().take(SHOWN).map(|it| item::shortened(it))).join(", ");
    match names.len().saturating_sub(SHOWN) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

impl Expected {
    fn learn(source: &Source, runs: [&[Item]; 2], context: &Context) -> Result<Self, String> {
        let chosen = if let Source::Topic(_) = source { context.mode } else { Some(Mode::All) };
        let with = |mode| Self::select(source, mode, runs, context);
        if let Some(mode) = chosen {
            return with(mode)?.checked(source);
        }
        let Ok(all) = with(Mode::All) else {
            let last = with(Mode::Last)?;
            let distinct = |items: &[Item]| {
                SortedSet::from_iter(items.iter().map(|it| last.identity(&it.fields())))
            };
            let [first, second] = runs.map(distinct);
            // The last value of each key would hide most losses of a service that only repeats itself.
            if first == second && first.len() > last.items.len() {
                return Err(format!(
                    "The two runs without faults disagree: one has more duplicates in {source} than the other. If only the last value of each key matters, pass --compare last."
                ));
            }
            return last.checked(source);
        };
        let compared = all.fields.compared.len();
        // The updates of an aggregation can differ although their number is the same by chance.
        match (all.checked(source), with(Mode::Last)) {
            (Ok(all), Ok(last)) => Ok(all.with_totals(last)),
            (Err(_), Ok(last)) if last.fields.compared.len() > compared => last.checked(source),
            (all, _) => all,
        }
    }

    /// Adds the running totals. Their values depend on the order of the records, but the last one of each key
    /// does not.
    fn with_totals(mut self, mut last: Self) -> Self {
        let split = Vec::from_iter(self.items.iter().map(Item::fields));
        // A duration can be the same in the last records by chance, but does not change with every record.
        let is_total = |path: &String| {
            let values = Vec::from_iter(split.iter().filter_map(|it| it.get(path)));
            let steps =
                self.items.iter().map(|it| &it.key).zip(split.iter().map(|it| it.get(path)));
            is_amount(&split, path)
                && SortedSet::from_iter(steps).len() * 10 >= split.len() * 9
                && !is_serial(values)
        };
        let totals = Vec::from_iter(
            self.fields
                .varying
                .extract_if(.., |it| last.fields.compared.contains(it) && is_total(it)),
        );
        if !totals.is_empty() {
            last.fields.compared.retain(|it| it.starts_with("key") || totals.contains(it));
            last.fields.optional.clear();
            self.totals = Some(Box::new(last));
        }
        self
    }

    fn select(
        source: &Source,
        mode: Mode,
        runs: [&[Item]; 2],
        context: &Context,
    ) -> Result<Self, String> {
        let disagree = || {
            let advice = match source {
                Source::Lines(_) | Source::Parked => {
                    "Check that --before-each resets everything, and that the query's result depends only on the input."
                }
                Source::Calls { .. } => {
                    "The calls must depend only on the input, and not on batches. For a service that batches its calls, use --via and --results. If the service keeps state, delete that with --before-each."
                }
                Source::Topic(_) => {
                    "If the topic does not depend only on the input, leave it out with --ignore-topic. If the service keeps state on disk, delete that with --before-each."
                }
            };
            let [first, second] = runs.map(<[Item]>::len);
            format!(
                "The two runs without faults disagree: {source} has {first} results in one and {second} in the other. {advice}"
            )
        };
        if mode == Mode::Last && runs.into_iter().flatten().any(|item| item.key.is_none()) {
            return Err(match context.mode {
                Some(_) => format!("--compare last needs keys, and a record in {source} has none."),
                None => disagree(),
            });
        }
        let [first, second] = runs.map(|items| compared_items(mode, items));
        if first.len() != second.len() || first.is_empty() {
            return Err(disagree());
        }
        let split =
            [&first, &second].map(|items| Vec::from_iter(items.iter().map(|it| it.fields())));
        let query = match source {
            Source::Lines(index) => context.queries.get(*index).map_or("", String::as_str),
            _ => "",
        };
        let fields = stable_fields::select([&split[0], &split[1]], query, context);
        Ok(Self {
            mode,
            items: first.into_iter().cloned().collect(),
            fields,
            totals: None,
            order: Order::default(),
        })
    }

    /// Refuses if the fields that remain could hide a lost or wrong result.
    fn checked(self, source: &Source) -> Result<Self, String> {
        let split = Vec::from_iter(self.items.iter().map(Item::fields));
        let varying = listed(self.fields.varying.iter().map(|it| name_of(it)).collect());
        let is_key = |path: &&String| path.starts_with("key");
        let mut counts = SortedMap::<u64, usize>::new();
        for fields in &split {
            *counts.entry(self.identity(fields)).or_default() += 1;
        }
        let alike = split.iter().zip(&self.items).filter(|(it, _)| counts[&self.identity(it)] > 1);
        let alike = Vec::from_iter(alike.map(|(_, item)| item));
        let doubt = self.fields.varying.iter().find(|path| is_key(path) || is_amount(&split, path));
        if let (Mode::Last, Some(path)) = (self.mode, doubt) {
            let name = item::shortened(&name_of(path));
            Err(format!(
                "The two runs without faults disagree: the last records for the keys in {source} differ in {name}. If the service keeps state on disk, delete that with --before-each. If the field does not matter, pass --ignore {name}."
            ))
        } else if self.fields.compared.is_empty() {
            Err(format!(
                "The two runs without faults agree in no field of {source}, apart from any that --ignore names."
            ))
        } else if alike.len() * 4 > self.items.len() {
            let without = if varying.is_empty() {
                String::new()
            } else {
                format!(" without the fields that differ between runs ({varying})")
            };
            Err(format!(
                "The results in {source} cannot be told apart{without}, so a duplicate could hide a loss. {} of {} look like another one, such as {}. Use input records that lead to different results, or pass --compare last for an aggregation.",
                alike.len(),
                self.items.len(),
                alike[0],
            ))
        } else {
            Ok(self)
        }
    }

    /// Returns a number that is equal for results that are equal in the compared fields.
    fn identity(&self, fields: &Fields) -> u64 {
        hash_of(&|hasher| {
            self.fields.compared.iter().for_each(|path| fields.get(path).hash(hasher));
            self.fields.optional.iter().for_each(|path| fields.contains_key(path).hash(hasher));
        })
    }
}

fn is_amount(items: &[Fields], path: &str) -> bool {
    let mut values = items.iter().filter_map(|it| it.get(path));
    values.all(|it| it.parse::<f64>().is_ok_and(|it| it.abs() < SMALL_NUMBER))
}

/// Returns all items, or the last one of each key that has not been deleted.
fn compared_items(mode: Mode, items: &[Item]) -> Vec<&Item> {
    match mode {
        Mode::All => items.iter().collect(),
        Mode::Last => {
            let last = SortedMap::from_iter(items.iter().map(|item| (&item.key, item)));
            last.into_values().filter(|item| item.value.is_some()).collect()
        }
    }
}
