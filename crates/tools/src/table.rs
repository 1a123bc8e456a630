//! Tables with padded columns, as Kafka's tools print them and for terminals. `[P]`

use std::io::{self, Write};

/// Prints a line of names and a line for each row, with tabs.
pub fn print<const N: usize>(
    names: [&str; N],
    rows: &[[String; N]],
    out: &mut dyn Write,
) -> io::Result<()> {
    let mut widths = names.map(str::len);
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.len().max(*width);
        }
    }
    let names = names.map(str::to_owned);
    for row in std::iter::once(&names).chain(rows) {
        for (width, cell) in widths.iter().zip(row) {
            write!(out, "{cell:<width$}\t")?;
        }
        writeln!(out)?;
    }
    Ok(())
}

/// A column of [`lines`].
#[derive(Clone, Copy, Debug)]
pub struct Column {
    pub(crate) name: &'static str,
    width: usize,
    grows: bool,
    pub(crate) is_shown: bool,
}

impl Column {
    /// A column whose longer cells shift the rest of their line.
    pub fn fixed(name: &'static str, width: usize) -> Self {
        Self { name, width, grows: false, is_shown: true }
    }

    /// A column as wide as its longest cell, and at least 15 characters.
    pub fn growing(name: &'static str) -> Self {
        Self { name, width: 15, grows: true, is_shown: true }
    }

    pub fn at_least(self, width: usize) -> Self {
        Self { width, ..self }
    }

    pub fn only_if(self, is_shown: bool) -> Self {
        Self { is_shown, ..self }
    }
}

/// A line of names and a line for each row, with spaces.
pub fn lines<const N: usize>(mut columns: [Column; N], mut rows: Vec<[String; N]>) -> Vec<String> {
    for row in &rows {
        for (column, cell) in columns.iter_mut().zip(row).filter(|(column, _)| column.grows) {
            column.width = cell.chars().count().max(column.width);
        }
    }
    rows.insert(0, columns.map(|column| column.name.to_owned()));
    rows.iter().map(|row| line(&columns, row)).collect()
}

fn line(columns: &[Column], cells: &[String]) -> String {
    let shown = columns.iter().zip(cells).filter(|(column, _)| column.is_shown);
    let padding = |column: &Column, cell: &str| column.width.saturating_sub(cell.chars().count());
    let padded = shown.map(|(column, cell)| cell.clone() + &" ".repeat(padding(column, cell)));
    Vec::from_iter(padded).join(" ")
}

/// The number of spaces between two columns on a terminal.
pub(crate) const GAP: usize = 2;

/// Prints a table for a terminal, in which each column is as wide as its widest cell. The first row
/// has the titles. A column whose other cells are all empty is left out.
pub(crate) fn print_aligned(rows: &[Vec<String>], out: &mut dyn Write) -> io::Result<()> {
    let mut lines = vec![String::new(); rows.len()];
    for column in 0..rows.first().map_or(0, Vec::len) {
        if rows[1..].iter().all(|row| row[column].is_empty()) {
            continue;
        }
        let widest = rows.iter().map(|row| width(&row[column])).max().unwrap_or(0);
        for (line, row) in lines.iter_mut().zip(rows) {
            *line += &padded(&row[column], widest + GAP);
        }
    }
    lines.iter().try_for_each(|line| writeln!(out, "{}", line.trim_end()))
}

/// Returns the first row of a table for [`print_aligned`].
pub(crate) fn titles(titles: &[&str]) -> Vec<String> {
    titles.iter().map(|title| (*title).to_owned()).collect()
}

/// Returns an upper bound of the columns that a text takes on a terminal. The letters that take two
/// columns begin with those of Korean.
pub(crate) fn width(text: &str) -> usize {
    text.chars().map(|letter| if letter < '\u{1100}' { 1 } else { 2 }).sum()
}

/// Appends spaces to a text until it has this width.
pub(crate) fn padded(text: &str, to: usize) -> String {
    text.to_owned() + &" ".repeat(to.saturating_sub(width(text)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_fit_their_longest_cell() {
        let mut out = Vec::new();
        let rows = [["1".to_owned(), "stable".to_owned()], ["1000".to_owned(), String::new()]];
        print(["Id", "State"], &rows, &mut out).unwrap();
        let text = String::from_utf8(out).unwrap();
        assert_eq!(text, "Id  \tState \t\n1   \tstable\t\n1000\t      \t\n");
    }

    #[test]
    fn an_aligned_table_has_no_empty_column_and_no_trailing_space() {
        let rows = [["TOPIC", "ELR", "SIZE"], ["payments", "", "1 B"], ["注文", "", "-"]];
        let mut out = Vec::new();
        print_aligned(&rows.map(|row| titles(&row)), &mut out).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "TOPIC     SIZE\npayments  1 B\n注文      -\n");
    }

    #[test]
    fn only_growing_columns_fit_their_cells() {
        let hidden = Column::fixed("H", 9).only_if(false);
        let columns = [Column::growing("A").at_least(2), hidden, Column::fixed("B", 2)];
        let rows = vec![["long", "x", "long"].map(str::to_owned)];
        assert_eq!(lines(columns, rows), ["A    B ", "long long"]);
    }
}
