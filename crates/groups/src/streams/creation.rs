//! When the missing internal topics of a group are created, and why that has failed. `[P]`

use std::time::Duration;

use super::StreamsGroup;
use super::configuration::MAX_NAMED_TOPICS;
use crate::Context;

/// An attempt whose end is not reported within this time no longer holds up the next.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);

/// A topic that could not be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreationError {
    /// Its name.
    pub topic: String,
    /// The controller's reason.
    pub message: String,
}

#[derive(Debug, Default)]
pub(super) struct Creation {
    next_attempt: Duration,
    /// The errors of the last attempt, for the status.
    pub failure: Option<String>,
}

impl StreamsGroup {
    /// Whether the caller shall create the missing topics now, and then call
    /// [`Self::end_topic_creation`]. False while another caller does, and after a failure.
    pub fn begin_topic_creation(&mut self, context: &Context<'_>) -> bool {
        let may_begin = self.creation.next_attempt <= context.now;
        if may_begin {
            self.creation.next_attempt = context.now + ATTEMPT_TIMEOUT;
        }
        may_begin
    }

    /// Notes the result of an attempt. After errors the next one waits two heartbeat intervals.
    pub fn end_topic_creation(&mut self, context: &Context<'_>, errors: &[CreationError]) {
        if errors.is_empty() {
            self.creation = Creation::default();
            return;
        }
        let named = errors.iter().take(MAX_NAMED_TOPICS);
        let named: Vec<_> = named.map(|it| format!("{} ({})", it.topic, it.message)).collect();
        let failure = match errors.len() - named.len() {
            0 => named.join(", "),
            rest => format!("{} and {rest} more", named.join(", ")),
        };
        let backoff = 2 * context.settings.streams.membership.heartbeat_interval;
        self.creation = Creation { next_attempt: context.now + backoff, failure: Some(failure) };
    }
}
