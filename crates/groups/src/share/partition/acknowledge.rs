//! What members say about the records that they hold. `[P]`

use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_types::Offset;

use super::window::{Phase, RecordState, Saving, Span, count};
use super::{DeadLetterCause, SharePartition};
use crate::share::state::StateError;

/// Offsets and their types of acknowledgement, as a request has them.
#[derive(Clone, Copy, Debug)]
pub struct AcknowledgementBatch<'a> {
    /// The first offset.
    pub first_offset: i64,
    /// The last offset, inclusive.
    pub last_offset: i64,
    /// One for all offsets, or one for each.
    pub types: &'a [i8],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// The member has found no record at the offset.
    Gap,
    Accept,
    Release,
    Reject,
    Renew,
}

/// The acknowledgements of one request for one partition, whose form is valid.
#[derive(Clone, Debug, Default)]
pub struct Acknowledgement {
    /// In order. Neighbours can share one offset, which Kafka refuses only when it applies them.
    runs: Vec<(Offset, Offset, Kind)>,
}

impl Acknowledgement {
    /// `None` if the batches are malformed, or renew locks in a request that does not say so.
    pub fn parse<'a>(
        batches: impl Iterator<Item = AcknowledgementBatch<'a>>,
        is_renewal: bool,
    ) -> Option<Self> {
        let kind = |code| match code {
            0 => Some(Kind::Gap),
            1 => Some(Kind::Accept),
            2 => Some(Kind::Release),
            3 => Some(Kind::Reject),
            4 if is_renewal => Some(Kind::Renew),
            _ => None,
        };
        let (mut runs, mut previous) = (Vec::new(), Offset::NONE);
        for batch in batches {
            let (mut first, last) = (Offset(batch.first_offset), Offset(batch.last_offset));
            if first > last || first < previous {
                return None;
            }
            previous = last;
            if let [code] = batch.types {
                runs.push((first, last, kind(*code)?));
                continue;
            }
            if i64::try_from(batch.types.len()) != Ok(count(first, last)) {
                return None;
            }
            for same in batch.types.chunk_by(|a, b| a == b) {
                let last = first + (i64::try_from(same.len()).ok()? - 1);
                runs.push((first, last, kind(*same.first()?)?));
                first = last + 1;
            }
        }
        Some(Self { runs })
    }

    /// True without any offset.
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }
}

/// What is left to do for an acknowledgement that was not refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledged {
    /// It has succeeded, since nothing must be stored.
    Done,
    /// It succeeds or fails with the next result of [`SharePartition::take_write`].
    AfterWrite,
}

impl SharePartition {
    /// Applies all of an acknowledgement, or nothing. Offsets before the start offset are ignored.
    ///
    /// # Errors
    /// The member does not hold all of the records.
    pub fn acknowledge(
        &mut self,
        member: &str,
        acknowledgement: &Acknowledgement,
        now: Duration,
    ) -> Result<Acknowledged, StateError> {
        self.expire(now);
        let start = self.window.start();
        let runs = acknowledgement.runs.iter().filter(|(_, last, _)| *last >= start);
        let runs = runs.map(|&(first, last, kind)| (first.max(start), last, kind));
        let mut previous = None;
        for (first, last, kind) in runs.clone() {
            self.check(member, first, last)?;
            if previous.replace(last) == Some(first) {
                return Err(invalid_state(NOT_ACQUIRED));
            }
            if kind == Kind::Renew && !self.rules.allows_renewal {
                return Err(invalid_state(
                    "Renewing acquisition locks is not enabled for the group.",
                ));
            }
        }
        let mut result = Acknowledged::Done;
        for (first, last, kind) in runs {
            if self.apply(first, last, kind, now) {
                (self.needs_write, result) = (true, Acknowledged::AfterWrite);
            }
        }
        Ok(result)
    }

    fn check(&self, member: &str, first: Offset, last: Offset) -> Result<(), StateError> {
        let end = self.window.end();
        if self.window.start() == end {
            return Err(invalid_state(
                "Batch record not found. The request batch offsets are not found in the cache.",
            ));
        }
        if last >= end {
            let which = if first >= end { "first" } else { "last" };
            let message = format!(
                "Batch record not found. The {which} offset in request is past acquired records."
            );
            return Err(StateError::new(ErrorCode::InvalidRequest, message));
        }
        let mut spans = self.window.overlapping(first, last);
        let refusal = spans.find_map(|(first, span)| refusal(member, first, span));
        refusal.map_or(Ok(()), |message| Err(invalid_state(message)))
    }

    /// True if something must be stored.
    fn apply(&mut self, first: Offset, last: Offset, kind: Kind, now: Duration) -> bool {
        let (rules, counts) = (self.rules, &mut self.counts);
        let (expires, mut has_changed) = (now + rules.lock_duration, false);
        for (first, span) in self.window.range_mut(first, last) {
            let (records, released) =
                (count(first, span.last).unsigned_abs(), rules.after_failure(span));
            let Phase::Acquired(lock) = &mut span.phase else { continue };
            let state = match kind {
                Kind::Gap => RecordState::Archived,
                Kind::Accept => {
                    counts.accepted += records;
                    RecordState::Acknowledged
                }
                Kind::Release => {
                    counts.released += records;
                    counts.exhausted +=
                        if released == RecordState::Available { 0 } else { records };
                    released
                }
                Kind::Reject => {
                    counts.rejected += records;
                    rules.given_up(DeadLetterCause::Rejected)
                }
                Kind::Renew => {
                    counts.renewed += records;
                    lock.expires = expires;
                    continue;
                }
            };
            span.phase = Phase::Committing(lock.clone(), state);
            span.saving = Saving::Unsaved;
            has_changed = true;
        }
        if kind == Kind::Renew {
            // The duration of locks may have been shortened.
            self.expect_expiry(expires);
        }
        has_changed
    }
}

const NOT_ACQUIRED: &str = "The offset cannot be acknowledged. The offset is not acquired.";

/// Why a member cannot acknowledge the span at `first`.
fn refusal(member: &str, first: Offset, span: &Span) -> Option<&'static str> {
    let is_whole_batch = span.batch == (first, span.last);
    match &span.phase {
        Phase::Acquired(lock) if *lock.member == *member => None,
        Phase::Acquired(_) if is_whole_batch => Some("Member is not the owner of batch record"),
        Phase::Acquired(_) => Some("Member is not the owner of offset"),
        // Offsets without records, between those that the member holds.
        _ if span.delivery_count == 0 && span.is_final() => None,
        _ if is_whole_batch => {
            Some("The batch cannot be acknowledged. The batch is not in the acquired state.")
        }
        _ => Some(NOT_ACQUIRED),
    }
}

fn invalid_state(message: &'static str) -> StateError {
    StateError::new(ErrorCode::InvalidRecordState, message)
}
