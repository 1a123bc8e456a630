//! Filters and sorts rows, and cuts a page out of them. `[P]`

use std::cmp::Ordering;

use hyper::StatusCode;
use ottla_types::Sort as _;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Refusal;

pub const PAGE_ROWS: usize = 100;

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct ListQuery {
    /// Words that a row must all have, in any case.
    filter: String,
    skip: usize,
    /// The field of the rows by which they are sorted, in place of their names.
    pub sort: Option<String>,
    reverse: bool,
    /// Whether to include the topics of Kafka itself.
    pub internal: bool,
    /// Whether to leave out the topic in which the schema registry stores its schemas.
    #[serde(rename = "hide-schemas")]
    pub hides_schemas: bool,
}

#[derive(Serialize)]
pub struct List {
    /// The rows that match, on all pages.
    pub total: usize,
    pub rows: Vec<Value>,
}

pub fn too_many_to_sort(most: usize, what: &str) -> Refusal {
    let reason = format!("At most {most} {what} can be sorted by this column. Narrow the list.");
    Refusal::new(StatusCode::BAD_REQUEST, reason)
}

impl ListQuery {
    /// For topics and groups, the filter is one part of the name, with the blanks inside it.
    pub fn is_part_of(&self, name: &str) -> bool {
        name.to_lowercase().contains(&self.filter.trim().to_lowercase())
    }

    pub fn matches(&self, text: &str) -> bool {
        let text = text.to_lowercase();
        self.filter.split_whitespace().all(|word| text.contains(&word.to_lowercase()))
    }

    /// Rows are searched and sorted by their `text`.
    pub fn page<T: Serialize>(
        &self,
        mut rows: Vec<T>,
        text: fn(&T) -> String,
    ) -> Result<List, Refusal> {
        rows.retain(|row| self.matches(&text(row)));
        let mut rows = Vec::from_iter(rows.into_iter().map(|row| (text(&row).to_lowercase(), row)));
        rows.order_by(|a, b| a.0.cmp(&b.0));
        self.cut(rows, PAGE_ROWS, |rows| Ok(rows.into_iter().map(|(_, row)| row).collect()))
    }

    /// A page of `items`, which are in the order of their names. `describe` gets all of them only if
    /// they are to be sorted otherwise.
    pub fn cut<I, R: Serialize>(
        &self,
        mut items: Vec<I>,
        size: usize,
        describe: impl FnOnce(Vec<I>) -> Result<Vec<R>, Refusal>,
    ) -> Result<List, Refusal> {
        let total = items.len();
        if self.sort.is_none() {
            if self.reverse {
                items.reverse();
            }
            items = items.into_iter().skip(self.skip).take(size).collect();
        }
        let rows = describe(items)?.into_iter().filter_map(|row| serde_json::to_value(row).ok());
        Ok(List { total, rows: self.sorted(rows.collect(), size) })
    }

    fn sorted(&self, mut rows: Vec<Value>, size: usize) -> Vec<Value> {
        let Some(field) = &self.sort else { return rows };
        rows.order_by(|a, b| match self.reverse {
            true => compare(&b[field], &a[field]),
            false => compare(&a[field], &b[field]),
        });
        rows.into_iter().skip(self.skip).take(size).collect()
    }
}

/// What is missing comes first.
fn compare(a: &Value, b: &Value) -> Ordering {
    let number = |it: &Value| it.as_f64().unwrap_or(f64::NEG_INFINITY);
    number(a).total_cmp(&number(b)).then_with(|| a.as_str().cmp(&b.as_str()))
}
