//! Finds the fields of a service's results that are the same in two runs without faults. `[P]`
//!
//! It is not enough that a field has the same values in both runs, because a serial number has. The fields
//! must agree together: each combination of their values must occur equally often.

use std::cmp::Reverse;
use std::hash::{DefaultHasher, Hash, Hasher as _};

use ottla_types::{Sort as _, SortedMap, SortedSet};

use super::Context;
use super::item::{Fields, name_of};

/// Only this many of the most frequent fields are compared. A map with ids as its keys has no end of them.
const MAX_FIELDS: usize = 500;

/// A field with one of these words in its name counts attempts.
const ATTEMPT_WORDS: [&str; 7] =
    ["attempt", "attempts", "retry", "retries", "tries", "redelivery", "redeliveries"];

/// The fields of some results, divided by whether they are compared.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// The paths of the fields that are compared.
    pub compared: Vec<String>,
    /// The paths of the fields that differ between runs, or could.
    pub varying: Vec<String>,
    /// The varying fields whose presence is compared, because it tells kinds of results apart.
    pub optional: Vec<String>,
    /// The paths of the fields that count attempts, which a fault may rightly raise.
    pub counters: Vec<String>,
}

/// One field, with a hash of its value in each result of the two runs.
struct Column<'a> {
    path: &'a str,
    hashes: [Vec<u64>; 2],
    is_serial: bool,
    is_in_input: bool,
}

/// A hash for each result of the two runs, over some of its fields.
type Rows = [Vec<u64>; 2];

/// Returns a hash that is the same in every process.
pub fn hash_of(value: &dyn Fn(&mut DefaultHasher)) -> u64 {
    let mut hasher = DefaultHasher::new();
    value(&mut hasher);
    hasher.finish()
}

/// Returns the largest set of fields that agree together. Both runs have the same number of results. `query` is
/// the command that has printed them, if one has.
pub fn select(runs: [&[Fields]; 2], query: &str, context: &Context) -> Selection {
    debug_assert_eq!(runs[0].len(), runs[1].len());
    let mut counts = SortedMap::<&str, usize>::new();
    for path in runs.into_iter().flatten().flat_map(Fields::keys) {
        *counts.entry(path).or_default() += 1;
    }
    let mut paths = Vec::from_iter(counts.keys().copied().filter(|it| !context.ignores(it)));
    let counters = paths.extract_if(.., |path| counts_attempts(path, runs, query, context));
    let counters = Vec::from_iter(counters.map(str::to_owned));
    paths.order_by_key(|path| Reverse(counts[path]));
    let has_today =
        |path: &str| runs[0].iter().filter_map(|it| it.get(path)).any(|it| context.has_today(it));
    let candidates = paths.iter().take(MAX_FIELDS).filter(|path| !has_today(path));
    let mut columns = Vec::from_iter(candidates.map(|path| Column::of(path, runs, context)));
    columns.retain(|column| agree(&column.hashes));
    // Of two serial numbers in a table, the first is usually its own primary key.
    columns.reverse();
    columns.order_by_key(|it| (it.is_serial && !it.is_in_input, it.is_serial));
    let mut best = grow(&columns, 0);
    for first in 1..columns.len() {
        if !best.contains(&first) {
            let other = grow(&columns, first);
            if merit(&columns, &other) > merit(&columns, &best) {
                best = other;
            }
        }
    }
    if context.has_one_partition {
        drop_serial_numbers(&columns, &mut best);
    }
    let compared = SortedSet::from_iter(best.iter().map(|index| columns[*index].path));
    paths.order();
    let (compared, varying): (_, Vec<_>) =
        paths.into_iter().map(str::to_owned).partition(|it| compared.contains(&**it));
    let mut rows = best.iter().fold(runs.map(|run| vec![0; run.len()]), |rows, index| {
        joined(&rows, &columns[*index].hashes)
    });
    let mut optional = Vec::new();
    for path in varying.iter().filter(|it| counts[it.as_str()] < 2 * runs[0].len()).take(MAX_FIELDS)
    {
        let presence = runs.map(|run| run.iter().map(|it| it.contains_key(path).into()).collect());
        let wider = joined(&rows, &presence);
        if agree(&wider) {
            rows = wider;
            optional.push(path.clone());
        }
    }
    Selection { compared, varying, optional, counters }
}

/// Returns true if a field's name says that it counts attempts, and it has one value without faults. Any other
/// constant can reveal that something is counted twice.
fn counts_attempts(path: &str, runs: [&[Fields]; 2], query: &str, context: &Context) -> bool {
    let is_number = |text: &&String| text.parse::<u32>().is_ok();
    let column = path.strip_prefix("value#").and_then(|it| it.parse::<usize>().ok());
    let header =
        runs[0].first().and_then(|it| it.get(path)).filter(|it| column.is_some() && !is_number(it));
    let name = match (header, column) {
        (Some(header), _) => header.clone(),
        (None, Some(column)) => selected(query, column).unwrap_or_default(),
        (None, None) => last_name(path),
    };
    // The words of `retry_count`, `retryCount` and `RETRY_COUNT` are the same.
    let mut spaced = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && spaced.ends_with(char::is_lowercase) {
            spaced.push(' ');
        }
        spaced.push(letter);
    }
    let spaced = spaced.to_lowercase();
    if !spaced.split(|it: char| !it.is_alphabetic()).any(|word| ATTEMPT_WORDS.contains(&word)) {
        return false;
    }
    let values = runs.into_iter().flatten().filter_map(|it| it.get(path));
    let values = SortedSet::from_iter(values.filter(|it| Some(*it) != header));
    values.len() == 1 && values.iter().all(is_number) && !context.input_names.contains(&name)
}

/// Returns the name of a column, which counts from 1, if a command has a query that lists plain names.
fn selected(command: &str, column: usize) -> Option<String> {
    let command = Vec::from_iter(command.split_whitespace()).join(" ").to_lowercase();
    let (list, _) = command.split_once("select ")?.1.split_once(" from ")?;
    let name =
        list.split(',').nth(column.checked_sub(1)?).filter(|_| !list.contains(['(', '*']))?;
    name.rsplit([' ', '.']).next().map(str::to_owned)
}

impl<'a> Column<'a> {
    fn of(path: &'a str, runs: [&[Fields]; 2], context: &Context) -> Self {
        let hash = |fields: &Fields| hash_of(&|hasher| fields.get(path).hash(hasher));
        let hashes = runs.map(|run| run.iter().map(hash).collect());
        let is_serial = is_serial(Vec::from_iter(runs[0].iter().filter_map(|it| it.get(path))));
        Self {
            path,
            hashes,
            is_serial,
            is_in_input: context.input_names.contains(&last_name(path)),
        }
    }
}

/// Returns the last part of a field's name, which stays the same when a service nests its input.
pub fn last_name(path: &str) -> String {
    name_of(path).rsplit('.').next().unwrap_or_default().to_owned()
}

/// Returns true if the values end in consecutive numbers, as `7` and `8` or `INV-007` and `INV-008` do.
pub fn is_serial(values: Vec<&String>) -> bool {
    let number = |text: &&String| {
        let digits = text.len() - text.trim_end_matches(|it: char| it.is_ascii_digit()).len();
        text[text.len() - digits..].parse::<u64>().ok()
    };
    let has_header = values.first().is_some_and(|it| number(it).is_none());
    let values = &values[usize::from(has_header)..];
    let numbers = SortedSet::from_iter(values.iter().map_while(number));
    let span = numbers.first().zip(numbers.last()).map_or(0, |(first, last)| last - first);
    numbers.len() == values.len() && span > 0 && span == numbers.len() as u64 - 1
}

fn agree(rows: &Rows) -> bool {
    let [first, second] = rows.clone().map(|mut hashes| {
        hashes.order();
        hashes
    });
    first == second
}

fn joined(rows: &Rows, column: &Rows) -> Rows {
    [0, 1].map(|run| {
        let pairs = rows[run].iter().zip(&column[run]);
        pairs.map(|pair| hash_of(&|hasher| pair.hash(hasher))).collect()
    })
}

/// Begins with one column, and adds each other column that still agrees. Returns their indexes.
fn grow(columns: &[Column<'_>], first: usize) -> Vec<usize> {
    let Some(start) = columns.get(first) else { return Vec::new() };
    let (mut chosen, mut rows) = (vec![first], start.hashes.clone());
    for (index, column) in columns.iter().enumerate().filter(|(index, _)| *index != first) {
        let wider = joined(&rows, &column.hashes);
        if agree(&wider) {
            rows = wider;
            chosen.push(index);
        }
    }
    chosen
}

/// Returns the number of different results if only these columns count.
fn distinct(columns: &[Column<'_>], indexes: &[usize]) -> usize {
    let Some((first, rest)) = indexes.split_first() else { return 0 };
    let start = columns[*first].hashes.clone();
    let [rows, _] = rest.iter().fold(start, |rows, index| joined(&rows, &columns[*index].hashes));
    SortedSet::from_iter(rows).len()
}

/// Of two sets of the same size, the one that tells more results apart is better. That does not hold for a
/// single field, because a serial number agrees with itself.
fn merit(columns: &[Column<'_>], indexes: &[usize]) -> (usize, usize) {
    let informative = indexes.iter().filter(|index| distinct(columns, &[**index]) > 1);
    (indexes.len(), if informative.count() > 1 { distinct(columns, indexes) } else { 0 })
}

/// With one partition, both runs see the input in the same order, so a serial number agrees with everything.
/// It is left out unless the other fields need it to tell the results apart.
fn drop_serial_numbers(columns: &[Column<'_>], chosen: &mut Vec<usize>) {
    let all = distinct(columns, chosen);
    for (index, column) in columns.iter().enumerate().rev() {
        if column.is_serial && !column.is_in_input {
            let rest = Vec::from_iter(chosen.iter().copied().filter(|it| *it != index));
            if distinct(columns, &rest) == all {
                *chosen = rest;
            }
        }
    }
}
