//! What a request concerns, and the errors of a response, whatever their API is. `[P]`

use uuid::Uuid;

use crate::values::Str;

/// The group and the producer that a request names once for all of its parts.
#[derive(Clone, Debug, Default)]
pub struct Subject {
    /// Empty in versions that have a list of groups.
    pub group: Option<Str>,
    /// `None` or empty outside of transactions.
    pub transactional_id: Option<Str>,
    /// Id and epoch.
    pub producer: Option<(i64, i16)>,
}

/// An error of a response, or of one of its items. Names that a version lacks are empty or nil.
#[derive(Clone, Copy, Debug, Default)]
#[expect(missing_docs, reason = "they are the fields of the response with these names")]
pub struct ItemError<'a> {
    pub code: i16,
    pub message: Option<&'a Str>,
    pub topic: Option<&'a Str>,
    pub topic_id: Option<&'a Uuid>,
    pub partition: Option<&'a i32>,
    pub group: Option<&'a Str>,
    pub transactional_id: Option<&'a Str>,
}
