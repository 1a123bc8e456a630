//! Filters and sorts rows, and cuts a page out of them. `[P]`

use serde::{Deserialize, Serialize};

use crate::types::Sort as _;

const PAGE_ROWS: usize = 100;

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct ListQuery {
    /// Words that a row must all have, in any case.
    filter: String,
    skip: usize,
}

#[derive(Serialize)]
pub struct List<T> {
    /// The rows that match, on all pages.
    total: usize,
    pub rows: Vec<T>,
}

impl ListQuery {
    /// Rows are searched and sorted by their `text`.
    pub fn page<T>(&self, rows: Vec<T>, text: fn(&T) -> String) -> List<T> {
        let filter = self.filter.to_lowercase();
        let mut rows = Vec::from_iter(rows.into_iter().map(|row| (text(&row).to_lowercase(), row)));
        rows.retain(|(text, _)| filter.split_whitespace().all(|word| text.contains(word)));
        rows.order_by(|a, b| a.0.cmp(&b.0));
        let total = rows.len();
        let page = rows.into_iter().skip(self.skip).take(PAGE_ROWS);
        List { total, rows: page.map(|(_, row)| row).collect() }
    }
}
