//! The highest schema ids that a registry has assigned, as a value that can outlive its topic. `[P]`

use ottla_types::SortedMap;

use crate::record::{Record, claimed_id};
use crate::subject::context_of;

/// The highest schema id of each context.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HighestIds(pub(crate) SortedMap<String, i32>);

impl HighestIds {
    /// Notes the id in one record of the registry's topic, even if the rest is malformed.
    pub fn note_record(&mut self, key: &[u8], value: Option<&[u8]>) {
        if let Some((subject, id)) = value.and_then(claimed_id) {
            self.raise(context_of(&subject), id);
            return;
        }
        match Record::decode(key, value) {
            Some(Record::Schema(subject, _, Some(entry))) => {
                self.raise(context_of(&subject), entry.id);
            }
            Some(Record::HighestId(context, id)) => self.raise(&context, id),
            _ => {}
        }
    }

    /// Notes the ids in a text from [`Self::to_text`], and ignores any other text.
    pub fn note_text(&mut self, text: &str) {
        for (context, id) in serde_json::from_str::<Vec<(String, i32)>>(text).unwrap_or_default() {
            self.raise(&context, id);
        }
    }

    /// Returns the ids as a text, or `None` if there are none. Clusters store this text.
    pub fn to_text(&self) -> Option<String> {
        serde_json::to_string(&Vec::from_iter(&self.0)).ok().filter(|_| !self.0.is_empty())
    }

    /// Returns the highest id of a context, or 0 if it has none.
    pub(crate) fn of(&self, context: &str) -> i32 {
        self.0.get(context).copied().unwrap_or(0)
    }

    pub(crate) fn raise(&mut self, context: &str, id: i32) {
        if id > self.of(context) {
            self.0.insert(context.to_owned(), id);
        }
    }
}
