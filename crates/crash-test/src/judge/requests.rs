//! Judges a producer, whose input is the numbered requests of `--send`. `[P]`
//!
//! The expectation has the results of one request, and each other request is compared with that. A result belongs
//! to the request whose number it has, or else to the request of a result with which it shares an id.

use ottla_types::{Sort as _, SortedMap, SortedSet};

use super::item::{Fields, Item, name_of};
use super::unowned::{Change, Unowned};
use super::{Context, Difference, Expectation, Expected, Mode, Results, Rules, Source};

/// A crash test takes its numbers from one block of this size. They have nine digits, so no other value looks like one.
pub const BLOCK: u32 = 100_000;

/// A value of this length is not the same in two results by chance.
const LONG_ID: usize = 16;
/// A run is compared under at most this many sets of links.
const MAX_READINGS: usize = 10;

/// A request is one run of `--send` that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    /// The number that has replaced `{id}`.
    pub number: u32,
    /// True if the exit code was 0.
    pub has_succeeded: bool,
}

/// A sample has the results of a run, and the requests that have led to them.
#[derive(Clone, Debug, Default)]
pub struct Sample {
    /// The results.
    pub results: Results,
    /// The requests, if the service is a producer.
    pub requests: Vec<Request>,
    /// The rows that were there before the service started.
    pub initial: Results,
}

/// A link says that a field has the value of a field in another result of the same request.
#[derive(Clone, Debug)]
struct Link {
    from: (Source, String),
    to: (Source, String),
}

/// The model says how the results of a producer belong to its requests.
#[derive(Clone, Debug)]
pub struct Model {
    /// The number of the request whose results the expectation has.
    number: u32,
    /// Each of these sets of links fits the runs without faults. The first is the most likely one.
    readings: Vec<Vec<Link>>,
    unowned: Unowned,
}

/// This is a request that has only some of its results, or none although it has succeeded.
#[derive(Clone, Debug)]
pub struct Incomplete {
    /// The request, unless the remaining results do not show which one it was.
    pub request: Option<Request>,
    /// A source that has a result of the request.
    pub has: Option<Source>,
    /// A source that lacks one.
    pub lacks: Source,
}

/// This has each result of a run, with its source, its fields and the number of its request.
struct Ledger<'r>(Vec<(&'r Source, &'r Item, Fields, Option<u32>)>);

impl<'r> Ledger<'r> {
    fn of(results: &'r Results, requests: &[Request], links: &[Link]) -> Self {
        // The request that is still running has the next number.
        let newest = requests.last().map_or(0, |it| it.number + 1);
        let all =
            results.iter().flat_map(|(source, items)| items.iter().map(move |it| (source, it)));
        let entry =
            |(source, item): (_, &'r Item)| (source, item, item.fields(), number_in(item, newest));
        let mut ledger = Self(all.map(entry).collect());
        links.iter().for_each(|link| ledger.follow(link));
        ledger
    }

    /// Returns the request that each value of a field stands for, or `None` if several requests have the value.
    fn owners(&self, (source, path): &(Source, String)) -> SortedMap<String, Option<u32>> {
        let mut owners = SortedMap::new();
        for (_, _, fields, owner) in self.0.iter().filter(|it| it.0 == source && it.3.is_some()) {
            if let Some(value) = fields.get(path) {
                owners.entry(value.clone()).or_insert(*owner).take_if(|it| Some(*it) != *owner);
            }
        }
        owners
    }

    fn follow(&mut self, link: &Link) {
        let owners = self.owners(&link.to);
        for (source, _, fields, owner) in &mut self.0 {
            if **source == link.from.0 && owner.is_none() {
                *owner = fields.get(&link.from.1).and_then(|it| *owners.get(it)?);
            }
        }
    }

    /// Gives a request to each dead letter that has an id of another result. No run without faults has shown where.
    fn follow_dead_letters(&mut self, links: &[Link], is_dead_letter: &dyn Fn(&Source) -> bool) {
        let mut ids = SortedMap::new();
        for path in self.paths(true) {
            let is_linked = links.iter().any(|it| it.to == path);
            let owners = self.owners(&path).into_iter();
            ids.extend(owners.filter(|it| it.1.is_some() && (is_linked || it.0.len() >= LONG_ID)));
        }
        for (.., fields, owner) in
            self.0.iter_mut().filter(|it| it.3.is_none() && is_dead_letter(it.0))
        {
            let longest =
                fields.values().filter(|it| ids.contains_key(*it)).max_by_key(|it| it.len());
            *owner = longest.and_then(|it| ids[it]);
        }
    }

    /// Returns true if a link would give each successful request one more result.
    fn confirms(&self, link: &Link, requests: &[Request]) -> bool {
        let owners = self.owners(&link.to);
        let open = self.0.iter().filter(|it| *it.0 == link.from.0 && it.3.is_none());
        let found =
            SortedSet::from_iter(open.filter_map(|it| *owners.get(it.2.get(&link.from.1)?)?));
        requests.iter().all(|it| !it.has_succeeded || found.contains(&it.number))
    }

    /// Returns the fields of the results that have a request, or of those that have none.
    fn paths(&self, has_owner: bool) -> SortedSet<(Source, String)> {
        let chosen = self.0.iter().filter(|it| it.3.is_some() == has_owner);
        chosen.flat_map(|it| it.2.keys().map(|path| (it.0.clone(), path.clone()))).collect()
    }

    /// Returns the results of one request, with another number in place of its own.
    fn results_of(&self, number: u32, replacement: u32) -> Results {
        let mut results = Results::new();
        for (source, item, ..) in self.0.iter().filter(|it| it.3 == Some(number)) {
            results.entry((*source).clone()).or_default().push(renumbered(
                item,
                number,
                replacement,
            ));
        }
        results
    }

    /// Returns the results that belong to no request.
    fn unowned(&self) -> Vec<(Source, Item)> {
        self.0.iter().filter(|it| it.3.is_none()).map(|it| (it.0.clone(), it.1.clone())).collect()
    }

    /// Returns what a run has done to those results.
    fn change(&self, sample: &Sample, links: &[Link]) -> Change {
        let has_results = |request: &&Request| {
            request.has_succeeded || self.0.iter().any(|it| it.3 == Some(request.number))
        };
        let requests = Vec::from_iter(sample.requests.iter().filter(has_results));
        let latest = self
            .0
            .iter()
            .filter(|it| it.3.is_some() && it.3 == requests.last().map(|it| it.number));
        Change {
            before: Ledger::of(&sample.initial, &sample.requests, links).unowned(),
            after: self.unowned(),
            requests: requests.len(),
            latest_values: latest.flat_map(|it| it.2.values().cloned()).collect(),
        }
    }

    /// Returns the first line of a source, if it belongs to no request. It can name the columns.
    fn header(&self, source: &Source) -> Option<Item> {
        let first = self.0.iter().find(|it| it.0 == source)?;
        (source.is_lines() && first.3.is_none()).then(|| first.1.clone())
    }
}

/// Returns digits as they look in a value that is shown in hexadecimal, as `bytea` is.
fn in_hexadecimal(number: u32) -> String {
    number.to_string().chars().flat_map(|digit| ['3', digit]).collect()
}

/// Returns the number of a request that a result has. It is in the block of `newest`, and not higher.
fn number_in(item: &Item, newest: u32) -> Option<u32> {
    let (block, length) = (newest / BLOCK, newest.to_string().len());
    let mut found = Vec::new();
    for text in item.key.iter().chain(&item.value) {
        for (start, width) in [(block.to_string(), 1), (in_hexadecimal(block), 2)] {
            for (at, _) in text.match_indices(&start) {
                let end = at + width * length;
                let Some(digits) = text.get(at..end).filter(|it| it.is_ascii()) else { continue };
                let number =
                    String::from_iter(digits.chars().skip(width - 1).step_by(width)).parse::<u32>();
                let is_digit = |it: char| it.is_ascii_digit();
                // A part of a longer number, such as a time, can look like one by chance.
                let stands_alone =
                    !text[..at].ends_with(is_digit) && !text[end..].starts_with(is_digit);
                found.extend(number.ok().filter(|it| *it <= newest).map(|it| (stands_alone, it)));
            }
        }
    }
    found.into_iter().max().map(|it| it.1)
}

fn renumbered(item: &Item, from: u32, to: u32) -> Item {
    let replaced = |text: &String| {
        text.replace(&from.to_string(), &to.to_string())
            .replace(&in_hexadecimal(from), &in_hexadecimal(to))
    };
    Item { key: item.key.as_ref().map(replaced), value: item.value.as_ref().map(replaced) }
}

/// Finds the links that hold in both runs, and follows them. Returns these links, and then each set that has an
/// equally good one in place of one of them.
fn learn_links(ledgers: &mut [Ledger<'_>; 2], runs: [&Sample; 2]) -> Vec<Vec<Link>> {
    let (mut links, mut rivals) = (Vec::new(), Vec::new());
    loop {
        let (open, owned) = (ledgers[1].paths(false), ledgers[1].paths(true));
        let pairs = open.iter().flat_map(|from| owned.iter().map(move |to| (from, to)));
        let holds = |link: &Link| {
            ledgers.iter().zip(runs).all(|(it, run)| it.confirms(link, &run.requests))
        };
        let candidates = pairs.map(|(from, to)| Link { from: from.clone(), to: to.clone() });
        // The serial numbers of two tables are equal until a transaction is rolled back, so a longer id is better.
        let length = |link: &Link| ledgers[1].owners(&link.to).keys().map(String::len).min();
        let is_reference =
            |link: &Link| !link.from.1.ends_with(".id") && !link.from.1.ends_with("#001");
        let mut candidates = Vec::from_iter(candidates.filter(holds));
        candidates.order_by_key(|it| (std::cmp::Reverse(length(it)), !is_reference(it)));
        let [link, others @ ..] = &candidates[..] else { break };
        let is_rival = |it: &&Link| it.from.0 == link.from.0 && length(it) == length(link);
        rivals.extend(others.iter().filter(is_rival).map(|it| (links.len(), it.clone())));
        ledgers.iter_mut().for_each(|it| it.follow(link));
        links.push(link.clone());
    }
    let others = rivals.into_iter().map(|(index, rival)| {
        let mut links = links.clone();
        links[index] = rival;
        links
    });
    [links.clone()].into_iter().chain(others).take(MAX_READINGS).collect()
}

impl Expectation {
    /// Learns what one request produces from two runs without faults, or returns the reason why that is not possible.
    pub fn learn_requests(runs: [&Sample; 2], context: &Context) -> Result<Self, String> {
        let mut ledgers = runs.map(|it| Ledger::of(&it.results, &it.requests, &[]));
        let readings = learn_links(&mut ledgers, runs);
        let successes = |run: usize| {
            runs[run].requests.iter().filter(|it| it.has_succeeded).map(move |it| (run, it.number))
        };
        let requests = Vec::from_iter(successes(0).chain(successes(1)));
        let number = requests.first().ok_or("No request has succeeded.")?.1;
        let each = Vec::from_iter(
            requests.iter().map(|(run, own)| (*own, ledgers[*run].results_of(*own, number))),
        );
        if let Some((request, _)) = each.iter().find(|it| it.1.contains_key(&Source::Parked)) {
            return Err(format!(
                "--parked prints a row of request {request} even without a fault, so it would excuse a lost event. It must print only the events that the service has given up on."
            ));
        }
        let changes = [0, 1].map(|run| ledgers[run].change(runs[run], &readings[0]));
        let (unowned, mut sources) = (Unowned::learn(&changes, context), SortedMap::new());
        for source in SortedSet::from_iter(runs.iter().flat_map(|it| it.results.keys())) {
            // No option leaves out calls, so they must not keep the service from being judged.
            let may_be_unowned =
                unowned.has_total(source) || matches!(source, Source::Calls { .. });
            let is_unowned = may_be_unowned && !each.iter().any(|it| it.1.contains_key(source));
            if *source != Source::Parked && !is_unowned {
                let expected =
                    Expected::of_requests(source, &each, ledgers[0].header(source), context)?;
                sources.insert(source.clone(), expected);
            }
        }
        context.check_ignored(runs.map(|it| &it.results))?;
        if sources.is_empty() {
            return Err(
                "No result has the number of its request. Put {id} where the service stores it."
                    .to_owned(),
            );
        }
        Ok(Self { sources, input: Vec::new(), model: Some(Model { number, readings, unowned }) })
    }

    /// Returns true if the runs without faults have had results in this source.
    pub(super) fn knows(&self, source: &Source) -> bool {
        self.sources.contains_key(source)
            || self.model.as_ref().is_some_and(|it| it.unowned.has(source))
    }

    /// Names the results of a producer that are not compared, if there are any.
    pub fn gap(&self) -> Option<String> {
        self.model.as_ref()?.unowned.gap()
    }

    /// Compares a run with the expectation. A request that has failed may also have no results at all.
    pub fn compare_run(&self, sample: &Sample, rules: Rules) -> Difference {
        let results = self.with_calls_together(&sample.results);
        let Some(model) = &self.model else { return self.compare(&results, rules) };
        // The serial numbers of two tables drift apart in a correct service too, so the best reading counts.
        let judged = |links| (self.compare_requests(model, links, &results, sample, rules), links);
        let mut each = Vec::from_iter(model.readings.iter().map(Vec::as_slice).map(judged));
        each.order_by_key(|it| it.0.failures());
        let (mut best, links) = each.remove(0);
        let mut others = each
            .iter()
            .filter(|it| it.0.failures() > best.failures())
            .flat_map(|it| links.iter().zip(it.1));
        let rivals = others.find(|(own, other)| own.from != other.from);
        best.rival_fields = rivals.map(|(own, other)| [own, other].map(|it| name_of(&it.from.1)));
        best
    }

    fn compare_requests(
        &self,
        model: &Model,
        links: &[Link],
        results: &Results,
        sample: &Sample,
        rules: Rules,
    ) -> Difference {
        let mut ledger = Ledger::of(results, &sample.requests, links);
        let mut total = Difference::default();
        ledger.follow_dead_letters(links, &|it| self.is_for_dead_letters(it));
        for request in &sample.requests {
            let results = ledger.results_of(request.number, model.number);
            if request.has_succeeded || results.keys().any(|it| !self.is_for_dead_letters(it)) {
                let mut difference = self.compare_request(*request, &results, rules);
                for (_, item) in difference.lists().into_iter().flatten() {
                    *item = renumbered(item, model.number, request.number);
                }
                total.append(difference);
            }
        }
        let change = ledger.change(sample, links);
        for result @ (source, item) in change.added() {
            let mut links = links.iter().filter(|it| it.from.0 == *source);
            if !model.unowned.is_orphan(result, links.clone().map(|it| it.from.1.clone())) {
                continue;
            }
            if !self.is_for_dead_letters(source) {
                total.unexpected.push((source.clone(), item.clone()));
            }
            if let Some(link) = links.next() {
                let (has, lacks) = (Some(source.clone()), link.to.0.clone());
                total.incomplete.insert(0, Incomplete { request: None, has, lacks });
            }
        }
        // Any other difference says more, and also changes the totals.
        if total.failures() == 0 {
            model.unowned.compare_totals(&change, &mut total);
        }
        total
    }

    fn compare_request(&self, request: Request, results: &Results, rules: Rules) -> Difference {
        let mut difference = Difference::default();
        let count = |source: &Source| results.get(source).map_or(0, Vec::len);
        for (source, expected) in &self.sources {
            expected.compare(
                source,
                results.get(source).map_or(&[], Vec::as_slice),
                rules,
                &mut difference,
            );
        }
        difference.dead_letters = self.take_unknown(results, &mut difference).len();
        if difference.dead_letters > 0 {
            // A dead letter stands for the events. The rows must be there, but can say that the request is parked.
            let has_rows = |source: &Source| count(source) == self.sources[source].items.len();
            difference.unexpected.retain(|it| !it.0.is_lines() || !has_rows(&it.0));
            difference.missing.retain(|it| it.0.is_lines() && !has_rows(&it.0));
        }
        if let Some((lacks, _)) =
            difference.missing.first().filter(|_| difference.unexpected.is_empty())
        {
            let others = results.keys().filter(|it| *it != lacks && self.sources.contains_key(*it));
            let has = others.min_by_key(|it| it.is_lines() == lacks.is_lines()).cloned();
            difference.incomplete.push(Incomplete {
                request: Some(request),
                has,
                lacks: lacks.clone(),
            });
        }
        difference
    }
}

impl Expected {
    /// Learns from the results of each successful request. A field is compared only if they all agree in it.
    fn of_requests(
        source: &Source,
        each: &[(u32, Results)],
        header: Option<Item>,
        context: &Context,
    ) -> Result<Self, String> {
        let items = |results: &Results| {
            let mut items = results.get(source).cloned().unwrap_or_default();
            // An outbox can send an event twice even without a fault.
            let mut seen = SortedSet::new();
            items.retain(|it| source.is_lines() || seen.insert(it.clone()));
            items
        };
        let (first, count) = (each[0].0, items(&each[0].1).len());
        if let Some((other, results)) = each.iter().find(|it| items(&it.1).len() != count) {
            return Err(format!(
                "Without faults, request {first} has {count} results in {source}, and request {other} has {}. Each request must lead to the same results, apart from its number.",
                items(results).len()
            ));
        } else if count == 0 {
            return Err(format!(
                "No result in {source} has the number of its request, or an id of a result that has. Put {{id}} where the service stores it.{}",
                if let Source::Topic(_) = source {
                    " To leave out a topic, use --ignore-topic."
                } else {
                    ""
                }
            ));
        }
        let with_header = |results| Vec::from_iter(header.iter().cloned().chain(items(results)));
        let model = with_header(&each[0].1);
        let beside =
            |results| Self::select(source, Mode::All, [&model, &with_header(results)], context);
        let mut expected = beside(&each[0].1)?;
        for (_, results) in &each[1..] {
            let (own, other) = (&mut expected.fields, beside(results)?.fields);
            own.varying.extend(own.compared.extract_if(.., |it| !other.compared.contains(it)));
            own.optional.retain(|it| other.optional.contains(it) || other.compared.contains(it));
        }
        expected.fields.varying.order();
        expected.items.drain(..usize::from(header.is_some()));
        Ok(expected)
    }
}

#[cfg(test)]
mod tests {
    use ottla_system::sys::random::Random;
    use ottla_system::testing::fuzz::{each_seed, fuzz};
    use serde_json::json;

    use super::*;
    use crate::report::Outcome;

    const FIRST: u32 = 4711 * BLOCK;

    /// This says whether a request has succeeded, has a row, and how many events it has.
    type Fate = (bool, bool, usize);
    const WHOLE: Fate = (true, true, 1);

    /// Returns a run of a service whose events have the request's number, or only the id of its row.
    fn run(style: u64, first: u32, fates: &[Fate], dice: &Random) -> Sample {
        let (mut results, mut requests) = (Results::new(), Vec::new());
        let mut add = |source, key, value: String| {
            results.entry(source).or_default().push(Item { key, value: Some(value) })
        };
        if style == 3 {
            add(Source::Lines(0), None, "id|ref|attempts".to_owned());
        }
        for ((has_succeeded, has_row, events), (number, serial)) in
            fates.iter().zip((first..).zip(1..))
        {
            let id = if style == 1 { dice.uuid().to_string() } else { serial.to_string() };
            let reference = if style == 2 {
                format!("\\x{}", in_hexadecimal(number))
            } else {
                format!("R{number}")
            };
            let attempts = if style == 3 && !has_succeeded { 2 } else { 1 };
            if *has_row {
                add(Source::Lines(0), None, format!("{id}|{reference}|{attempts}"));
            }
            let event = match style {
                1 | 4 => json!({"order": id, "at": dice.below(1 << 40)}),
                _ => json!({"order": id, "ref": number, "type": "created"}),
            };
            for _ in 0..*events {
                add(Source::Topic("orders".into()), Some(id.clone()), event.to_string());
            }
            requests.push(Request { number, has_succeeded: *has_succeeded });
        }
        Sample { results, requests, initial: Results::new() }
    }

    fn learned(style: u64, dice: &Random) -> Expectation {
        let runs = [FIRST, FIRST + 20]
            .map(|first| run(style, first, &[(false, false, 0), WHOLE, WHOLE, WHOLE], dice));
        Expectation::learn_requests(runs.each_ref(), &Context::default()).unwrap()
    }

    /// Returns a run of whole requests with more rows in a source, which had other rows before.
    fn with_rows(first: u32, count: usize, source: usize, [before, after]: [&str; 2]) -> Sample {
        let mut sample = run(0, first, &vec![WHOLE; count], &Random::from_seed(1));
        sample.initial.insert(Source::Lines(source), Item::of_output(before));
        sample.results.entry(Source::Lines(source)).or_default().extend(Item::of_output(after));
        sample
    }

    #[test]
    fn a_total_grows_with_each_request_that_has_results() {
        for source in [0, 1] {
            let runs = [
                with_rows(FIRST, 3, source, ["", "sum|750"]),
                with_rows(FIRST + 20, 4, source, ["sum|750", "sum|1750"]),
            ];
            let learned =
                Expectation::learn_requests(runs.each_ref(), &Context::default()).unwrap();
            assert_eq!(learned.gap(), None);
            for (after, outcome) in [
                ("sum|1350", Outcome::Ok),
                ("sum|1600", Outcome::Wrong),
                ("sum|100", Outcome::Wrong),
                ("", Outcome::Wrong),
            ] {
                let mut sample = with_rows(FIRST + 40, 5, source, ["sum|100", after]);
                sample.requests.push(Request { number: FIRST + 45, has_succeeded: false });
                assert_eq!(
                    Outcome::of(&learned.compare_run(&sample, Rules::default())),
                    outcome,
                    "{after}"
                );
            }
        }
    }

    #[test]
    fn an_event_of_no_request_does_not_excuse_one_without_its_row() {
        let dice = Random::from_seed(1);
        let greeting = |first: u32, fates: &[Fate]| {
            let mut sample = run(1, first, fates, &dice);
            let started = Item::of_output(&json!({"started": dice.below(1000)}).to_string());
            sample.results.get_mut(&Source::Topic("orders".into())).unwrap().extend(started);
            sample
        };
        let runs = [greeting(FIRST, &[WHOLE; 3]), greeting(FIRST + 20, &[WHOLE; 4])];
        let learned = Expectation::learn_requests(runs.each_ref(), &Context::default()).unwrap();
        for (fate, outcome) in [(WHOLE, Outcome::Ok), ((false, false, 1), Outcome::Wrong)] {
            let sample = greeting(FIRST + 40, &[WHOLE, fate]);
            assert_eq!(Outcome::of(&learned.compare_run(&sample, Rules::default())), outcome);
        }
    }

    #[test]
    fn an_event_with_two_serial_numbers_may_have_the_id_of_its_row_in_either() {
        let numbered = |first: u32, fates: &[Fate]| {
            let mut sample = run(4, first, fates, &Random::from_seed(1));
            let events = sample.results.get_mut(&Source::Topic("orders".into())).unwrap();
            for (event, serial) in events.iter_mut().zip(1..) {
                let value = json!({"event": serial, "order": event.key.take()});
                event.value = Some(value.to_string());
            }
            sample
        };
        let runs = [numbered(FIRST, &[WHOLE; 3]), numbered(FIRST + 20, &[WHOLE; 4])];
        let learned = Expectation::learn_requests(runs.each_ref(), &Context::default()).unwrap();
        for (fate, outcome) in [((false, false, 0), Outcome::Ok), ((false, true, 0), Outcome::Lost)]
        {
            let sample = numbered(FIRST + 40, &[WHOLE, fate, WHOLE]);
            assert_eq!(Outcome::of(&learned.compare_run(&sample, Rules::default())), outcome);
        }
        let rivals = |fates| {
            learned.compare_run(&numbered(FIRST + 40, fates), Rules::default()).rival_fields
        };
        assert_eq!(rivals(&[WHOLE; 3]), None);
        assert_eq!(
            rivals(&[WHOLE, (false, false, 0), WHOLE]),
            Some(["order", "event"].map(String::from))
        );
    }

    #[test]
    fn dead_letters_without_a_fault_allow_no_verdict() {
        let mut sample = run(0, FIRST, &[WHOLE; 3], &Random::from_seed(1));
        sample.results.insert(Source::Parked, sample.results[&Source::Lines(0)].clone());
        let reason = Expectation::learn_requests([&sample; 2], &Context::default()).unwrap_err();
        assert!(reason.starts_with("--parked prints"), "{reason}");
    }

    #[test]
    fn the_latest_id_is_no_wrong_total() {
        let runs = [with_rows(FIRST, 3, 1, ["", "3"]), with_rows(FIRST + 20, 4, 1, ["", "4"])];
        let learned = Expectation::learn_requests(runs.each_ref(), &Context::default()).unwrap();
        let mut sample =
            run(0, FIRST + 40, &[WHOLE, (false, false, 0), WHOLE], &Random::from_seed(1));
        sample.results.insert(Source::Lines(1), Item::of_output("3"));
        let difference = learned.compare_run(&sample, Rules::default());
        assert!(Outcome::of(&difference) == Outcome::Ok && difference.has_unclear_total);
    }

    #[test]
    fn other_results_of_no_request_are_named() {
        for (rows, names) in
            [(["a|0.7", "a|0.2"], "--results"), (["3|0.7", "4|0.2"], "column2 of --results")]
        {
            let runs =
                [with_rows(FIRST, 3, 0, ["", rows[0]]), with_rows(FIRST + 20, 4, 0, ["", rows[1]])];
            let learned =
                Expectation::learn_requests(runs.each_ref(), &Context::default()).unwrap();
            assert_eq!(learned.gap(), Some(format!("results that belong to no request ({names})")));
        }
    }

    #[test]
    fn a_row_that_only_its_event_ties_to_a_request_needs_it_also_among_older_rows() {
        let dice = Random::from_seed(1);
        let after = |earlier: &Sample, first: u32, fates: &[Fate]| {
            let mut sample = run(1, first, fates, &dice);
            sample.initial.extend(
                earlier
                    .results
                    .iter()
                    .filter(|it| it.0.is_lines())
                    .map(|it| (it.0.clone(), it.1.clone())),
            );
            for (source, items) in &mut sample.results {
                for (item, number) in items.iter_mut().zip(first..) {
                    let value = item.value.take().unwrap();
                    item.value = Some(match source.is_lines() {
                        true => value.replace(&format!("R{number}"), "new"),
                        false => value.replace('}', &format!(",\"ref\":{number}}}")),
                    });
                }
                items.extend(sample.initial.get(source).into_iter().flatten().cloned());
            }
            sample
        };
        let first = after(&Sample::default(), FIRST, &[WHOLE; 3]);
        let second = after(&first, FIRST + 20, &[WHOLE; 4]);
        let learned = Expectation::learn_requests([&first, &second], &Context::default()).unwrap();
        assert_eq!(learned.gap(), None);
        for (fate, outcome) in [(WHOLE, Outcome::Ok), ((false, true, 0), Outcome::Wrong)] {
            let sample = after(&second, FIRST + 40, &[WHOLE, fate]);
            assert_eq!(Outcome::of(&learned.compare_run(&sample, Rules::default())), outcome);
        }
    }

    #[test]
    fn a_request_has_all_its_results_or_has_failed_and_has_none() {
        each_seed(300, |seed| {
            let (dice, style) = (Random::from_seed(seed), seed % 5);
            let harmless = [WHOLE, (true, true, 2), (false, true, 1), (false, false, 0)];
            let mut fates = Vec::from_iter((0..8).map(|_| harmless[dice.below(4) as usize]));
            let odd = (dice.below(2) == 0, dice.below(2) == 0, dice.below(2) as usize);
            fates.insert(dice.below(8) as usize, odd);
            let sample = run(style, FIRST + 40, &fates, &dice);
            let difference = learned(style, &dice).compare_run(&sample, Rules::default());
            assert_eq!(
                Outcome::of(&difference) == Outcome::Ok,
                harmless.contains(&odd),
                "{odd:?}: {difference:?}"
            );
            let lacks = difference.incomplete.first().map(|it| it.lacks.is_lines());
            match odd {
                (_, true, 0) => assert_eq!(lacks, Some(false)),
                (_, false, 1) => assert_eq!(lacks, Some(true)),
                _ => {}
            }
        });
    }

    #[test]
    fn a_dead_letter_stands_for_the_event_of_its_own_request_and_not_for_a_row() {
        let dice = Random::from_seed(1);
        for (fate, parked, outcome) in [
            ((true, true, 0), 41, Outcome::Ok),
            ((true, true, 0), 40, Outcome::Lost),
            ((true, false, 0), 41, Outcome::Lost),
        ] {
            let mut sample = run(0, FIRST + 40, &[WHOLE, fate], &dice);
            sample
                .results
                .insert(Source::Parked, Item::of_output(&format!("7|{}|refused", FIRST + parked)));
            let difference = learned(0, &dice).compare_run(&sample, Rules::default());
            assert_eq!(Outcome::of(&difference), outcome);
        }
    }

    #[test]
    fn a_dead_letter_without_a_number_is_known_by_the_id_of_its_row() {
        let dice = Random::from_seed(1);
        let mut sample = run(1, FIRST + 40, &[WHOLE, (true, true, 0)], &dice);
        for (row, outcome) in [(0, Outcome::Lost), (1, Outcome::Ok)] {
            let id = &sample.results[&Source::Lines(0)][row].fields()["value#001"];
            sample
                .results
                .insert(Source::Parked, Item::of_output(&json!({ "order": id }).to_string()));
            let difference = learned(1, &dice).compare_run(&sample, Rules::default());
            assert_eq!(Outcome::of(&difference), outcome);
        }
    }

    #[test]
    fn the_rows_of_earlier_runs_do_not_count_and_a_second_row_does() {
        let dice = Random::from_seed(1);
        let mut sample = run(0, FIRST + 39, &[(true, true, 0), WHOLE], &dice);
        sample.requests.remove(0);
        let outcome =
            |sample: &Sample| Outcome::of(&learned(0, &dice).compare_run(sample, Rules::default()));
        assert_eq!(outcome(&sample), Outcome::Ok);
        sample
            .results
            .entry(Source::Lines(0))
            .or_default()
            .extend(Item::of_output(&format!("9|R{}|1", FIRST + 40)));
        assert_eq!(outcome(&sample), Outcome::Duplicated);
    }

    #[test]
    fn any_text_has_a_number_of_the_block_or_none() {
        let text = format!("é{FIRST} 1{}2 {}", FIRST + 7, in_hexadecimal(FIRST + 9));
        fuzz(2000, &[text.into()], |bytes| {
            let item = Item { key: None, value: Some(String::from_utf8_lossy(bytes).into()) };
            assert!(
                number_in(&item, FIRST + 50).is_none_or(|it| (FIRST..=FIRST + 50).contains(&it))
            );
        });
    }
}
