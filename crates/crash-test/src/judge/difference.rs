//! Compares the results of a run with a fault to those without. `[P]`

use ottla_types::{SortedMap, SortedSet};

use super::item::{Fields, Item, name_of};
use super::{Expectation, Expected, Incomplete, Mode, Results, Source, compared_items};

/// The rules say what a run may have besides the expected results.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rules {
    /// A duplicate in a topic is a failure.
    pub is_exactly_once: bool,
    /// The input had a bad record, which may have results of its own but excuses no missing one.
    pub has_bad_record: bool,
}

/// A difference lists how a run's results depart from the expected ones.
#[derive(Clone, Debug, Default)]
pub struct Difference {
    /// The expected results that are absent, and for which no dead letter accounts.
    pub missing: Vec<(Source, Item)>,
    /// The results that no run without faults has.
    pub unexpected: Vec<(Source, Item)>,
    /// The duplicates that are failures.
    pub forbidden_duplicates: Vec<(Source, Item)>,
    /// The duplicates that pass.
    pub allowed_duplicates: Vec<(Source, Item)>,
    /// A result that came too early, for each key that is out of order.
    pub out_of_order: Vec<(Source, Item)>,
    /// The number of records in dead letter topics, and of lines that `--parked` prints.
    pub dead_letters: usize,
    /// The number of absent results for which a dead letter accounts.
    pub parked: usize,
    /// The requests of a producer that lack results.
    pub incomplete: Vec<Incomplete>,
    /// A sentence about each total of a producer that does not fit its requests.
    pub wrong_totals: Vec<String>,
    /// True if a total may be wrong, but may also be the id of the latest request.
    pub has_unclear_total: bool,
    /// Two fields have both named a result's row without faults, but now only the first one does.
    pub rival_fields: Option<[String; 2]>,
}

impl Difference {
    /// Returns true if every expected result is there, so that waiting longer cannot help.
    pub fn is_complete(&self) -> bool {
        self.missing.is_empty() && self.parked == 0 && self.wrong_totals.is_empty()
    }

    /// Returns the number of results that fail a run.
    pub(super) fn failures(&self) -> usize {
        self.missing.len() + self.unexpected.len() + self.forbidden_duplicates.len()
    }

    /// Returns true if all forbidden duplicates are calls to a stub.
    pub fn has_only_repeated_calls(&self) -> bool {
        self.forbidden_duplicates.iter().all(|it| matches!(it.0, Source::Calls { .. }))
    }

    /// Returns true if a call has been repeated, and passes because it has no idempotency key.
    pub fn has_allowed_repeated_call(&self) -> bool {
        self.allowed_duplicates.iter().any(|it| matches!(it.0, Source::Calls { .. }))
    }

    /// Adds the difference of another run. A result that both have counts once.
    pub fn add(&mut self, mut other: Self) {
        for (own, others) in self.lists().into_iter().zip(other.lists()) {
            let known = SortedSet::from_iter(own.iter().cloned());
            others.retain(|it| !known.contains(it));
        }
        self.append(other);
    }

    pub(super) fn append(&mut self, mut other: Self) {
        for (own, others) in self.lists().into_iter().zip(other.lists()) {
            own.append(others);
        }
        self.dead_letters += other.dead_letters;
        self.parked += other.parked;
        self.incomplete.extend(other.incomplete);
    }

    pub(super) fn lists(&mut self) -> [&mut Vec<(Source, Item)>; 5] {
        [
            &mut self.missing,
            &mut self.unexpected,
            &mut self.forbidden_duplicates,
            &mut self.allowed_duplicates,
            &mut self.out_of_order,
        ]
    }
}

/// Returns true if a topic's name says that it is for records that have failed. Words such as `rejected` and
/// `failed` do not count, because they also name ordinary events.
pub fn looks_like_dead_letters(topic: &str) -> bool {
    let name = topic.to_ascii_lowercase();
    let words = ["dlq", "dlt", "dead", "deadletter", "deadletters", "retry", "error", "errors"];
    name.split(|it: char| !it.is_alphabetic()).any(|word| words.contains(&word))
}

impl Expectation {
    /// Returns true if only a fault leads to results there. A call is no dead letter, because it has an effect.
    pub(super) fn is_for_dead_letters(&self, source: &Source) -> bool {
        !self.knows(source) && !matches!(source, Source::Calls { .. })
    }

    /// Puts the calls that have lost or gained an idempotency key with the other calls to their stub.
    pub(super) fn with_calls_together(&self, results: &Results) -> Results {
        let mut together = Results::new();
        for (source, items) in results {
            let other = match source {
                Source::Calls { stub, has_keys } if !self.knows(source) => {
                    Some(Source::Calls { stub: stub.clone(), has_keys: !has_keys })
                }
                _ => None,
            };
            let source = other.filter(|it| self.knows(it)).unwrap_or_else(|| source.clone());
            together.entry(source).or_default().extend(items.iter().cloned());
        }
        together
    }

    /// Returns the dead letters among the results of unknown sources, and adds the others to a difference.
    pub(super) fn take_unknown(&self, results: &Results, difference: &mut Difference) -> Vec<Item> {
        let mut dead_letters = Vec::new();
        for (source, items) in results.iter().filter(|it| !self.knows(it.0)) {
            match self.is_for_dead_letters(source) {
                true => dead_letters.extend(items.iter().cloned()),
                false => difference
                    .unexpected
                    .extend(items.iter().map(|it| (source.clone(), it.clone()))),
            }
        }
        dead_letters
    }

    /// Compares the results of a run with the expected ones.
    pub fn compare(&self, results: &Results, rules: Rules) -> Difference {
        let mut difference = Difference::default();
        for (source, expected) in &self.sources {
            let found = results.get(source).map_or(&[][..], Vec::as_slice);
            expected.compare(source, found, rules, &mut difference);
            let early = expected.order.violations(expected, found).into_iter();
            difference.out_of_order.extend(early.map(|item| (source.clone(), item.clone())));
        }
        let mut dead_letters = self.take_unknown(results, &mut difference);
        // The input can have records that are parked in every run, so such a topic can be expected too.
        let is_parked = |(source, _): &mut (Source, Item)| match source {
            Source::Topic(topic) => self.sources.len() > 1 && looks_like_dead_letters(topic),
            source => *source == Source::Parked,
        };
        dead_letters.extend(difference.unexpected.extract_if(.., is_parked).map(|(_, item)| item));
        difference.dead_letters = dead_letters.len();
        if !rules.has_bad_record && !difference.missing.is_empty() {
            self.account_for(&dead_letters, &mut difference);
        }
        if difference.is_complete() {
            for (source, found) in results {
                if let Some(totals) = self.sources.get(source).and_then(|it| it.totals.as_ref()) {
                    totals.compare(source, found, rules, &mut difference);
                }
            }
        }
        if rules.has_bad_record {
            self.allow_for_a_bad_record(&mut difference);
        }
        difference
    }

    /// A service may process a bad record like any other, which adds a result or raises a count by one.
    fn allow_for_a_bad_record(&self, difference: &mut Difference) {
        let Difference { missing, unexpected, .. } = difference;
        let has_counted_it = |(source, item): &(Source, Item)| {
            let (compared, before) = (&self.sources[source].fields.compared, item.fields());
            unexpected.iter().filter(|it| it.0 == *source).map(|it| it.1.fields()).any(|after| {
                let number = |fields: &Fields, path: &str| fields.get(path)?.parse::<i64>().ok();
                let mut changed = compared.iter().filter(|it| before.get(*it) != after.get(*it));
                let is_one_more = |path: &String| {
                    number(&before, path)
                        .and_then(|it| it.checked_add(1))
                        .is_some_and(|it| Some(it) == number(&after, path))
                };
                changed.next().is_some_and(is_one_more) && changed.next().is_none()
            })
        };
        if missing.is_empty() || missing.len() == 1 && has_counted_it(&missing[0]) {
            missing.clear();
            unexpected.clear();
        }
    }

    /// Takes the results that the dead letters stand for off the list of missing ones.
    ///
    /// A dead letter stands for the results of one input record. It must have that record, or a word that
    /// identifies the missing result. An error message alone accounts for nothing.
    fn account_for(&self, dead_letters: &[Item], difference: &mut Difference) {
        let words_of_value = |it: &Item| Item { key: None, value: it.value.clone() }.words();
        let input =
            Vec::from_iter(self.input.iter().map(words_of_value).filter(|it| !it.is_empty()));
        let letters = Vec::from_iter(dead_letters.iter().map(Item::words_with_bytes));
        // A record that passes through retry topics is still one record.
        let mut seen = SortedSet::new();
        let originals = letters.iter().map(|letter| {
            let held = input.iter().enumerate().filter(|(_, words)| words.is_subset(letter));
            held.max_by_key(|(_, words)| words.len()).map(|(index, _)| index)
        });
        let mut letters = Vec::from_iter(letters.iter().zip(originals));
        letters.retain(|(_, original)| original.is_none_or(|index| seen.insert(index)));
        for (source, expected) in &self.sources {
            let mut counts = SortedMap::<String, usize>::new();
            for word in expected.items.iter().flat_map(Item::words) {
                *counts.entry(word).or_default() += 1;
            }
            let per_record = expected.items.len().div_ceil(self.input.len().max(1));
            // Input records can differ in their number of results.
            let share = if per_record > 1 { 2 * per_record } else { 1 };
            for (letter, original) in &letters {
                let names = |item: &Item| {
                    let is_rare = |word: &String| counts.get(word).is_some_and(|it| *it <= share);
                    item.words().intersection(letter).any(is_rare)
                };
                let open = |test: &dyn Fn(&Item) -> bool, difference: &Difference| {
                    let all = difference.missing.iter().enumerate();
                    Vec::from_iter(
                        all.filter(|(_, it)| it.0 == *source && test(&it.1)).map(|it| it.0),
                    )
                };
                let mut parked = open(&names, difference);
                // The results need not have any word of their input.
                if parked.is_empty() && original.is_some() && !expected.items.iter().any(names) {
                    parked = open(&|_| true, difference);
                }
                for index in parked.into_iter().take(share).rev() {
                    let (_, item) = difference.missing.remove(index);
                    if expected.mode == Mode::Last {
                        difference.unexpected.retain(|it| it.0 != *source || it.1.key != item.key);
                    }
                    difference.parked += 1;
                }
            }
        }
    }

    /// Returns the missing result that is most like an unexpected one, and the names of the fields that differ.
    pub fn counterpart<'d>(
        &self,
        difference: &'d Difference,
        (source, found): &(Source, Item),
    ) -> Option<(&'d Item, SortedSet<String>)> {
        let (expected, found) = (self.sources.get(source)?, found.fields());
        let totals = expected.totals.iter().flat_map(|it| &it.fields.compared);
        let compared = SortedSet::from_iter(expected.fields.compared.iter().chain(totals));
        let others = difference.missing.iter().filter(|it| it.0 == *source).map(|(_, item)| {
            let fields = item.fields();
            (
                item,
                Vec::from_iter(
                    compared.iter().copied().filter(|it| fields.get(*it) != found.get(*it)),
                ),
            )
        });
        let (item, paths) = others
            .min_by_key(|(_, paths)| (paths.len(), paths.iter().any(|it| it.starts_with("key"))))?;
        Some((item, paths.into_iter().map(|path| name_of(path)).collect()))
    }
}

impl Expected {
    pub(super) fn compare(
        &self,
        source: &Source,
        found: &[Item],
        rules: Rules,
        difference: &mut Difference,
    ) {
        let identities = Vec::from_iter(self.items.iter().map(|it| self.identity(&it.fields())));
        let mut open = SortedMap::<u64, usize>::new();
        for identity in &identities {
            *open.entry(*identity).or_default() += 1;
        }
        for item in compared_items(self.mode, found) {
            match open.get_mut(&self.identity(&item.fields())) {
                Some(count @ 1..) => *count -= 1,
                Some(_) if rules.is_exactly_once || source.forbids_duplicates() => {
                    difference.forbidden_duplicates.push((source.clone(), item.clone()));
                }
                Some(_) => difference.allowed_duplicates.push((source.clone(), item.clone())),
                None => difference.unexpected.push((source.clone(), item.clone())),
            }
        }
        for (identity, item) in identities.iter().zip(&self.items) {
            if let Some(count @ 1..) = open.get_mut(identity) {
                *count -= 1;
                // The ids and times of another run would mislead the reader.
                difference.missing.push((source.clone(), item.without(&self.fields.varying)));
            }
        }
    }
}
