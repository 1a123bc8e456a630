//! APIs for streams groups (KIP-1071).

mod internal_topics;
pub mod streams_group_describe;
pub mod streams_group_heartbeat;
#[cfg(test)]
mod tests;
pub mod topology_description_update;

use ottla_groups::streams::bounded_text;
use ottla_protocol::{ApiError, Str};

/// The fields of a response for an error.
fn code_and_text(error: ApiError) -> (i16, Option<Str>) {
    (error.code.code(), error.message.map(bounded_text))
}
