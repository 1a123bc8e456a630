//! The values that one client has pushed, as series for Prometheus. `[P]`
//!
//! The name of a client's metric becomes a label, so that it cannot pose as one of the broker.

use ottla_types::SortedMap;

use super::otlp::{self, Attribute, Malformed, Point};
use super::subscriptions::Assignment;

/// Maximum number of series of one client.
pub const MAX_SERIES_PER_CLIENT: usize = 1000;
/// Maximum size of the name and the attributes of a series.
const MAX_SERIES_BYTES: usize = 512;
/// Labels that the broker adds.
pub const OWN_LABELS: [&str; 4] = ["name", "user", "client_id", "client_instance_id"];

/// What identifies a series of one client.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SeriesKey {
    pub name: String,
    /// Sorted. The names are valid for Prometheus, distinct, and none of [`OWN_LABELS`].
    pub labels: Vec<(String, String)>,
}

/// The latest value of a series.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Reading {
    pub value: f64,
    pub is_counter: bool,
    /// In a push: the value must be added to the previous one.
    pub is_delta: bool,
}

pub type Series = SortedMap<SeriesKey, Reading>;

/// The contents of one PushTelemetry.
#[derive(Debug, Default)]
pub struct Push {
    pub series: Series,
    /// Number of points that have exceeded a limit.
    pub dropped: u64,
}

impl Push {
    /// Reads the metrics that the client was asked for.
    pub fn parse(data: &[u8], assignment: &Assignment) -> Result<Self, Malformed> {
        let mut push = Self::default();
        otlp::read(data, &mut |point| {
            if assignment.includes(point.name) && push.add(&point).is_none() {
                push.dropped += 1;
            }
        })?;
        Ok(push)
    }

    fn add(&mut self, point: &Point<'_, '_>) -> Option<()> {
        let attributes = point.attributes?;
        let bytes: usize = attributes.iter().map(|(key, value)| key.len() + value.len()).sum();
        if self.series.len() >= MAX_SERIES_PER_CLIENT || point.name.len() + bytes > MAX_SERIES_BYTES
        {
            return None;
        }
        let key = SeriesKey { name: point.name.to_owned(), labels: labels(attributes) };
        let Point { value, is_delta, is_monotonic: is_counter, .. } = *point;
        self.series.insert(key, Reading { value, is_counter, is_delta });
        Some(())
    }
}

/// The first of equal names counts. For Prometheus an empty label is a missing one.
fn labels(attributes: &[Attribute<'_>]) -> Vec<(String, String)> {
    let mut labels = SortedMap::new();
    for (key, value) in attributes.iter().filter(|(_, value)| !value.is_empty()) {
        let mut name = key.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        if !name.starts_with(|c: char| c.is_ascii_alphabetic()) || OWN_LABELS.contains(&&*name) {
            name.insert_str(0, "attribute_");
        }
        labels.entry(name).or_insert_with(|| value.to_string());
    }
    labels.into_iter().collect()
}
