//! The state of a share partition at the share coordinator: recovery, and writes. `[P]`
//!
//! One write is in flight at a time, with all changes since the one before.

use ottla_types::{LeaderEpoch, Offset};

use super::window::{Phase, RecordState, Saving, Span, Window, count};
use super::{DeadLetterCause, DeliveryRules, RecordCounts, SharePartition};
use crate::share::state::{PartitionState, StateBatch, StateWrite};

const AVAILABLE: i8 = 0;
const ACKNOWLEDGED: i8 = 2;
const ARCHIVING: i8 = 3;
const ARCHIVED: i8 = 4;

impl SharePartition {
    /// Continues with the stored state, whose start offset must have been chosen. Records that it
    /// does not mention, or with an unknown state, are available.
    pub fn recover(
        stored: &PartitionState,
        leader_epoch: LeaderEpoch,
        rules: DeliveryRules,
    ) -> Self {
        let mut window = Window::new(stored.start_offset);
        for batch in &stored.batches {
            let (end, last) = (window.end(), batch.last_offset);
            let first = batch.first_offset.max(end);
            if first > last {
                continue;
            }
            if first > end {
                let available = Phase::Settled(RecordState::Available);
                window.put(end, Span::new(end, first + -1, available, 0));
            }
            let state = match batch.delivery_state {
                ACKNOWLEDGED => RecordState::Acknowledged,
                ARCHIVED => RecordState::Archived,
                // The cause is not stored.
                ARCHIVING if batch.delivery_count >= rules.delivery_limit => {
                    RecordState::Archiving(DeadLetterCause::DeliveryLimit)
                }
                ARCHIVING => RecordState::Archiving(DeadLetterCause::Rejected),
                _ => RecordState::Available,
            };
            let deliveries = batch.delivery_count.max(0);
            window.put(first, Span::new(first, last, Phase::Settled(state), deliveries));
        }
        window.advance();
        Self {
            rules,
            state_epoch: stored.state_epoch,
            leader_epoch,
            window,
            deadline: None,
            needs_write: false,
            is_start_volatile: false,
            may_have_dead_letters: stored.batches.iter().any(|it| it.delivery_state == ARCHIVING),
            counts: RecordCounts::default(),
        }
    }

    /// For a start offset that was chosen by the present time or end of the log: stores it with the
    /// first delivery, so that the next leader does not skip records that were never acknowledged.
    pub fn store_start_on_delivery(&mut self) {
        self.is_start_volatile = true;
    }

    /// True from [`Self::store_start_on_delivery`] until a write has succeeded.
    pub fn is_start_volatile(&self) -> bool {
        self.is_start_volatile
    }

    /// True if [`Self::take_write`] has something.
    pub fn needs_write(&self) -> bool {
        self.needs_write
    }

    /// The changes to store. Call [`Self::finish_write`] before the next.
    pub fn take_write(&mut self) -> Option<StateWrite> {
        if !std::mem::take(&mut self.needs_write) {
            return None;
        }
        let (mut batches, mut complete) = (Vec::<StateBatch>::new(), 0_i64);
        for (first, span) in self.window.iter_mut() {
            let (state, deliveries) = match span.phase {
                Phase::Settled(state) | Phase::Committing(_, state) => (state, span.delivery_count),
                Phase::Acquired(_) => (RecordState::Available, span.delivery_count - 1),
            };
            if state.is_final() {
                complete = complete.saturating_add(count(first, span.last));
            }
            if span.saving == Saving::Unsaved {
                span.saving = Saving::InFlight;
                append(&mut batches, first, span.last, state, deliveries);
            }
        }
        Some(StateWrite {
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch,
            start_offset: self.window.start(),
            delivery_complete_count: i32::try_from(complete).unwrap_or(i32::MAX),
            batches,
        })
    }

    /// Commits the acknowledgements of the last write, or gives their members the locks back.
    pub fn finish_write(&mut self, is_stored: bool) {
        let mut deadline = self.deadline;
        for (_, span) in self.window.iter_mut().filter(|(_, it)| it.saving == Saving::InFlight) {
            span.saving = if is_stored { Saving::Saved } else { Saving::Unsaved };
            let Phase::Committing(lock, state) = &span.phase else { continue };
            span.phase = if is_stored {
                self.may_have_dead_letters |= matches!(state, RecordState::Archiving(_));
                Phase::Settled(*state)
            } else {
                deadline = Some(deadline.map_or(lock.expires, |at| at.min(lock.expires)));
                Phase::Acquired(lock.clone())
            };
        }
        self.deadline = deadline;
        self.is_start_volatile &= !is_stored;
        self.window.advance();
    }
}

fn append(
    batches: &mut Vec<StateBatch>,
    first_offset: Offset,
    last_offset: Offset,
    state: RecordState,
    delivery_count: i16,
) {
    let delivery_state = match state {
        RecordState::Available if delivery_count == 0 => return,
        RecordState::Available => AVAILABLE,
        RecordState::Acknowledged => ACKNOWLEDGED,
        RecordState::Archiving(_) => ARCHIVING,
        RecordState::Archived => ARCHIVED,
    };
    match batches.last_mut() {
        Some(before)
            if before.last_offset + 1 == first_offset
                && (before.delivery_state, before.delivery_count)
                    == (delivery_state, delivery_count) =>
        {
            before.last_offset = last_offset;
        }
        _ => batches.push(StateBatch { first_offset, last_offset, delivery_state, delivery_count }),
    }
}
