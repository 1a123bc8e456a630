//! Learns which steps a record or a request takes, and decides at which statement a fault strikes. `[P]`
//!
//! A statement is whatever the service sends to a database or an API and gets a response for. It is a step if the
//! input causes it. The statements of pollers and health checks also occur while the service is idle, and count only
//! when they have another number of rows than they had then.

use std::cmp::Reverse;
use std::hash::Hash;

use ottla_types::{Sort as _, SortedMap, SortedSet};

use crate::faults::Strike;
use crate::judge::hash_of;
use crate::judge::item::shortened;

/// Faults strike at this many steps, which are the most frequent ones.
pub const MAX_STEPS: usize = 20;
/// A segment of a path is an id if rare calls have this many values in it.
const MANY_VALUES: usize = 5;
const EXCHANGE: &str = "exchange";

/// A statement is an SQL statement, an HTTP request, or an exchange of another protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statement {
    /// This is equal for statements that differ only in their values.
    pub key: u64,
    /// Its name, such as `INSERT payments`, which has none of those values.
    pub name: String,
    /// The number of its rows, or whatever else tells work from idling, once that is known.
    pub variant: Option<u64>,
    /// True if it is known to change something.
    pub is_write: bool,
    /// True for an HTTP request.
    pub is_call: bool,
}

impl Statement {
    /// Returns a statement whose variant is not known yet.
    pub fn new(name: &str, identity: &impl Hash, is_write: bool) -> Self {
        let key = hash_of(&|hasher| identity.hash(hasher));
        Self { key, name: shortened(name), variant: None, is_write, is_call: false }
    }

    /// Returns a statement of an unknown protocol. They are told apart only by their order.
    pub fn exchange() -> Self {
        Self::new(EXCHANGE, &EXCHANGE, false)
    }

    /// Returns a call with `{id}` in place of each segment of its path in turn.
    fn generalized(&self) -> impl Iterator<Item = Self> {
        let segments = Vec::from_iter(self.name.split('/').filter(|_| self.is_call));
        (1..segments.len()).map(move |index| {
            let mut segments = segments.clone();
            segments[index] = "{id}";
            let name = segments.join("/");
            Self { key: hash_of(&|hasher| (&name, index).hash(hasher)), name, ..self.clone() }
        })
    }

    /// Returns its name for a reader who does not know which dependency it has gone to.
    pub fn title(&self, dependency: &str) -> String {
        if self.name == EXCHANGE { format!("{dependency} {EXCHANGE}") } else { self.name.clone() }
    }
}

/// This is a statement that has passed a proxy or reached a stub.
#[derive(Clone, Debug)]
pub struct Seen {
    /// The index of the dependency.
    pub dependency: usize,
    /// The statement.
    pub statement: Statement,
    /// The time of its response, in milliseconds since 1970.
    pub time_ms: i64,
    /// True if a fault has struck at it.
    pub is_struck: bool,
}

/// These are the statements of the idle service, each with its dependency and its variant.
#[derive(Clone, Debug, Default)]
pub struct Idle(SortedSet<(usize, u64, Option<u64>)>);

impl Idle {
    /// Adds the statements of a time in which the service had nothing to do.
    pub fn add<'s>(&mut self, seen: impl Iterator<Item = &'s Seen>) {
        seen.for_each(|it| self.insert(it.dependency, &it.statement));
    }

    /// Adds a statement that the service sends without input.
    pub fn insert(&mut self, dependency: usize, statement: &Statement) {
        self.0.insert((dependency, statement.key, statement.variant));
    }

    /// Returns true if the idle service sends this statement too.
    pub fn has(&self, dependency: usize, statement: &Statement) -> bool {
        self.0.contains(&(dependency, statement.key, statement.variant))
    }

    /// Returns true if the service sends anything while it is idle.
    pub fn has_poller(&self) -> bool {
        !self.0.is_empty()
    }
}

/// A step is a statement that the service sends for its input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// Its name, which no other step has.
    pub name: String,
    /// The index of its dependency.
    pub dependency: usize,
    /// True for an HTTP request.
    pub is_call: bool,
    key: u64,
    /// How many statements with this key come before it, for one record or request.
    occurrence: usize,
}

impl Step {
    /// Returns a step that stands for all statements of a dependency.
    pub fn any_of(dependency: usize, name: &str) -> Self {
        Self { name: name.to_owned(), dependency, is_call: false, key: 0, occurrence: 0 }
    }
}

/// Returns the statements that the input causes. Calls that differ in a name, as `POST /shops/acme/orders` does
/// from its like, become one.
fn work(run: &[Seen], units: usize, idle: &Idle) -> Vec<Seen> {
    let mut work =
        Vec::from_iter(run.iter().filter(|it| !idle.has(it.dependency, &it.statement)).cloned());
    let mut counts = SortedMap::<u64, usize>::new();
    work.iter().for_each(|it| *counts.entry(it.statement.key).or_default() += 1);
    let is_rare = |it: &Seen| 2 * counts[&it.statement.key] < units;
    let mut values = SortedMap::<u64, SortedSet<u64>>::new();
    for Seen { statement, .. } in work.iter().filter(|it| is_rare(it)) {
        for general in statement.generalized() {
            values.entry(general.key).or_default().insert(statement.key);
        }
    }
    for seen in work.iter_mut().filter(|it| is_rare(it)) {
        let general = seen.statement.generalized().find(|it| values[&it.key].len() >= MANY_VALUES);
        seen.statement = general.unwrap_or_else(|| seen.statement.clone());
    }
    work
}

/// Returns the steps in their order, and the number of those beyond the limit. The runs have the statements since the
/// input began. The second has got `units` records or requests one at a time.
pub fn learn(
    runs: [&[Seen]; 2],
    units: usize,
    idle: &Idle,
    dependencies: &[String],
) -> (Vec<Step>, usize) {
    let identity = |it: &Seen| (it.dependency, it.statement.key);
    let [first, second] = runs.map(|it| work(it, units, idle));
    let known = SortedSet::from_iter(first.iter().map(identity));
    let mut places = SortedMap::<(usize, u64), Vec<usize>>::new();
    for (place, seen) in second.iter().enumerate().filter(|it| known.contains(&identity(it.1))) {
        places.entry(identity(seen)).or_default().push(place);
    }
    // A single read is one that fills a cache, or a rare health check.
    places.retain(|_, all| all.len() > 1 || second[all[0]].statement.is_write);
    let mut chosen = Vec::new();
    for all in places.values() {
        let per_unit = ((all.len() + units / 2) / units.max(1)).max(1);
        chosen.extend(
            all.iter()
                .take(per_unit)
                .enumerate()
                .map(|(occurrence, place)| (*place, occurrence, all.len())),
        );
    }
    chosen.order_by_key(|(_, occurrence, count)| (*occurrence, Reverse(*count)));
    let excess = chosen.split_off(chosen.len().min(MAX_STEPS)).len();
    chosen.order_by_key(|it| it.0);
    let mut counts = SortedMap::<String, usize>::new();
    let step = |(place, occurrence, _): (usize, usize, usize)| {
        let Seen { dependency, statement, .. } = &second[place];
        let title = statement.title(&dependencies[*dependency]);
        let name = match *counts.entry(title.clone()).and_modify(|it| *it += 1).or_insert(1) {
            number if statement.name == EXCHANGE => format!("{title} {number}"),
            1 => title,
            number => format!("{title} #{number}"),
        };
        Step {
            name,
            dependency: *dependency,
            is_call: statement.is_call,
            key: statement.key,
            occurrence,
        }
    };
    (chosen.into_iter().map(step).collect(), excess)
}

/// Returns true if a poller finds the work, and its steps go beyond its own table. When the lease of a job expires, it
/// can then repeat a call or a row long after all results were there.
pub fn has_worker(steps: &[Step], idle: &Idle) -> bool {
    let is_poll = |step: &Step| idle.0.iter().any(|it| (it.0, it.1) == (step.dependency, step.key));
    let later =
        steps.iter().skip_while(|it| !is_poll(it)).filter(|it| !it.name.starts_with("COMMIT"));
    let objects = later.map(|it| it.name.split(" #").next().and_then(|it| it.rsplit(' ').next()));
    SortedSet::from_iter(objects).len() > 1
}

/// A trap waits for one step.
#[derive(Clone, Debug)]
pub struct Trap {
    /// What happens at the step.
    pub strike: Strike,
    /// True once that has happened.
    pub has_fired: bool,
    step: Step,
    passed: usize,
}

impl Trap {
    /// Returns a trap for the next record or request.
    pub fn new(strike: Strike, step: &Step) -> Self {
        Self { strike, has_fired: false, step: step.clone(), passed: 0 }
    }

    /// Returns the strike if it is due. `has_ended` says whether the statement has been carried out.
    pub fn check(
        &mut self,
        dependency: usize,
        statement: &Statement,
        has_ended: bool,
        idle: &Idle,
    ) -> Option<Strike> {
        let is_step = dependency == self.step.dependency
            && (statement.key == self.step.key
                || statement.generalized().any(|it| it.key == self.step.key))
            && !idle.has(dependency, statement);
        if self.has_fired || !is_step || has_ended != self.strike.is_after() {
            return None;
        }
        self.has_fired = self.passed == self.step.occurrence;
        self.passed += 1;
        self.has_fired.then_some(self.strike)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a statement, and a number at its end is the number of its rows.
    fn seen(words: &str) -> Vec<Seen> {
        let one = |word: &str| {
            let name = word.trim_end_matches(|it: char| it.is_ascii_digit());
            let statement = Statement {
                variant: word[name.len()..].parse().ok(),
                ..Statement::new(name, &name, name == "flush")
            };
            Seen { dependency: 0, statement, time_ms: 0, is_struck: false }
        };
        words.split_whitespace().map(one).collect()
    }

    fn steps(run: &str, idle: &Idle) -> (Vec<Step>, usize) {
        learn([&seen(run), &seen(&format!("{run} rare1 rare1"))], 4, idle, &["DB".to_owned()])
    }

    #[test]
    fn steps_are_what_the_input_causes_and_a_trap_finds_its_own() {
        let mut idle = Idle::default();
        idle.add(seen("ping1 poll0").iter());
        let unit = "poll0 item1 ping1 order1 item1 poll1 ";
        let (steps, excess) = steps(&format!("cache1 {} flush4", unit.repeat(4)), &idle);
        assert_eq!(
            (Vec::from_iter(steps.iter().map(|it| &*it.name)), excess),
            (vec!["item", "order", "item #2", "poll", "flush"], 0)
        );
        for (step, place) in steps.iter().zip([1, 3, 4, 5]) {
            let mut trap = Trap::new(Strike::CutAfter, step);
            let fires = |it: &Seen| {
                trap.check(0, &it.statement, false, &idle)
                    .or_else(|| trap.check(0, &it.statement, true, &idle))
                    .is_some()
            };
            assert_eq!(seen(unit).iter().position(fires), Some(place));
        }
    }

    #[test]
    fn calls_that_differ_in_a_name_are_one_step() {
        let calls = |words: &str| {
            let mut calls = seen(words);
            calls.iter_mut().for_each(|it| it.statement.is_call = true);
            calls
        };
        let run = calls(&String::from_iter(('a'..='f').map(|it| format!("/shops/{it}/pay /log "))));
        let (steps, _) = learn([&run, &run], 6, &Idle::default(), &["API".to_owned()]);
        assert_eq!(Vec::from_iter(steps.iter().map(|it| &*it.name)), ["/shops/{id}/pay", "/log"]);
        let other = &calls("/shops/z/pay")[0].statement;
        assert!(
            Trap::new(Strike::CutAfter, &steps[0])
                .check(0, other, true, &Idle::default())
                .is_some()
        );
    }

    #[test]
    fn a_long_loop_does_not_crowd_out_the_other_steps() {
        let (steps, excess) =
            steps(&format!("{} last1 ", "item1 ".repeat(30)).repeat(4), &Idle::default());
        assert_eq!((steps.len(), excess, &*steps[MAX_STEPS - 1].name), (MAX_STEPS, 11, "last"));
    }
}
