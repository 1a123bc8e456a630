//! Fits the description of a group into a terminal. Names are moved or wrapped, and never shortened.

use std::io;

use ottla_types::SortedMap;

use super::group_options::MISSING;
use crate::Console;
use crate::table::{self, Column, GAP, padded, width};

const WIDTH: usize = 100;
/// What leaves a table of partitions until it fits, and the title of the column that refers to it.
const MOVABLE: [(&[&str], &str); 3] = [
    (&["GROUP"], "GROUP"),
    (&["CONSUMER-ID", "HOST", "CLIENT-ID"], "MEMBER"),
    (&["TOPIC"], "TOPIC"),
];

#[derive(Clone, Copy, Eq, PartialEq)]
pub enum Layout {
    Kafka,
    Narrow,
}

impl Layout {
    pub fn of(console: &Console<'_>) -> Self {
        match console.is_interactive() {
            true => Self::Narrow,
            false => Self::Kafka,
        }
    }

    pub fn lines<const N: usize>(
        self,
        columns: [Column; N],
        mut rows: Vec<[String; N]>,
    ) -> Vec<String> {
        if self == Self::Kafka {
            return table::lines(columns, rows);
        }
        rows.insert(0, columns.map(|it| it.name.to_owned()));
        narrow(rows.as_flattened(), N, &|title| {
            columns.iter().any(|it| it.name == title && it.is_shown)
        })
    }

    pub fn sentence(self, text: String) -> String {
        if self == Self::Kafka { text } else { wrapped("", 0, &text).join("\n") }
    }
}

/// The first row has the titles.
pub fn print_narrow<const N: usize>(
    rows: &[[String; N]],
    is_shown: &dyn Fn(&str) -> bool,
    console: &mut Console<'_>,
) -> io::Result<()> {
    writeln!(console.out, "\n{}", narrow(rows.as_flattened(), N, is_shown).join("\n"))
}

/// A title, and a cell for each row.
type Cells = Vec<String>;

/// `cells` has `count` titles, and then the rows.
fn narrow(cells: &[String], count: usize, is_shown: &dyn Fn(&str) -> bool) -> Vec<String> {
    let column = |at: usize| Cells::from_iter(cells[at..].iter().step_by(count).cloned());
    let mut columns = Vec::from_iter((0..count).map(column).filter(|it| is_shown(&it[0])));
    let rows = cells.len() / count;
    let widths = |columns: &[Cells]| Vec::from_iter(columns.iter().map(|it| widest(it) + GAP));
    let fits = |columns: &[Cells]| widths(columns).iter().sum::<usize>() <= WIDTH + GAP;
    let has_partitions = rows > 1 && columns.iter().any(|it| it[0] == "PARTITION");
    let mut lines = Vec::new();
    let mut notes = Vec::new();
    for (titles, title) in MOVABLE {
        let is_moved = |it: &Cells| titles.contains(&it[0].as_str());
        let first = columns.iter().position(is_moved);
        let Some(at) = first.filter(|_| has_partitions && !fits(&columns)) else { continue };
        let moved = Vec::from_iter(columns.extract_if(.., |it| is_moved(it)));
        match &moved[..] {
            [only] if only[1..].iter().all(|it| *it == only[1]) => {
                lines.extend(block("", &moved, 1))
            }
            _ => columns.insert(at, references(title, &moved, &mut notes)),
        }
    }
    let mut paragraphs = vec![lines];
    if fits(&columns) {
        let widths = widths(&columns);
        let line = |row: usize| {
            let cells = columns.iter().zip(&widths).map(|(it, width)| padded(&it[row], *width));
            String::from_iter(cells).trim_end().to_owned()
        };
        paragraphs.push((0..rows).map(line).collect());
    } else {
        paragraphs.extend((1..rows).map(|row| block("", &columns, row)));
    }
    paragraphs.push(notes.concat());
    paragraphs.retain(|it| !it.is_empty());
    paragraphs.join(&String::new())
}

/// A column with `[1]`, `[2]` and so on in place of others. What these stand for is added to `notes`.
fn references(title: &str, moved: &[Cells], notes: &mut Vec<Vec<String>>) -> Cells {
    let mut marks = SortedMap::from([(MISSING.to_owned(), MISSING.to_owned())]);
    let mut column = vec![title.to_owned()];
    for (row, name) in moved[0].iter().enumerate().skip(1) {
        let mark = marks.entry(name.clone()).or_insert_with(|| {
            let mark = format!("[{}]", notes.len() + 1);
            notes.push(block(&format!("{mark} "), moved, row));
            mark
        });
        column.push(mark.clone());
    }
    column
}

/// A row with a line for each cell, of which the first begins with `mark`.
fn block(mark: &str, columns: &[Cells], row: usize) -> Vec<String> {
    let indent = mark.len() + columns.iter().map(|it| it[0].len()).max().unwrap_or(0) + GAP;
    let mut lines = Vec::new();
    for column in columns {
        let label = padded(if lines.is_empty() { mark } else { "" }, mark.len()) + &column[0];
        lines.extend(wrapped(&label, indent, &column[row]));
    }
    lines
}

/// Breaks between words or the items of a list, and within one only if it is longer than a line.
fn wrapped(label: &str, indent: usize, text: &str) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = padded(label, indent);
    for word in text.split_inclusive([' ', ',', ';']) {
        let is_too_long = indent + width(word) > WIDTH;
        for piece in word.split_inclusive(|_| is_too_long) {
            if width(&line) + width(piece) > WIDTH {
                lines.push(std::mem::replace(&mut line, padded("", indent)));
            }
            line += piece;
        }
    }
    lines.push(line);
    lines
}

fn widest(cells: &[String]) -> usize {
    cells.iter().map(|it| width(it)).max().unwrap_or(0)
}
