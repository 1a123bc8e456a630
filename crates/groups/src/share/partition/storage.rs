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

/// How far stored state reaches. Writes lower neither offset; only an initialization does.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    start: Offset,
    end: Offset,
}

impl Extent {
    fn of(start: Offset, batches: &[StateBatch]) -> Self {
        Self { start, end: batches.last().map_or(start, |last| start.max(last.last_offset + 1)) }
    }
}

impl PartitionState {
    /// Forgets what it says about records that the log has lost, as in an unclean election, because
    /// new records get their offsets. A state that reaches beyond `limit` has met such a loss, and
    /// is cut at `epoch_end`, where the new records can begin. True if it was cut.
    pub fn forget_lost_records(&mut self, epoch_end: Offset, limit: Offset) -> bool {
        if Extent::of(self.start_offset, &self.batches).end <= limit {
            return false;
        }
        self.start_offset = self.start_offset.min(epoch_end);
        self.batches.retain(|batch| batch.first_offset < epoch_end);
        if let Some(last) = self.batches.last_mut() {
            last.last_offset = last.last_offset.min(epoch_end + -1);
        }
        // Only the start is stored at once, so it passes what is done.
        for batch in &self.batches {
            if batch.first_offset <= self.start_offset
                && matches!(batch.delivery_state, ACKNOWLEDGED | ARCHIVED)
            {
                self.start_offset = self.start_offset.max(batch.last_offset + 1);
            }
        }
        self.batches.retain(|batch| batch.last_offset >= self.start_offset);
        true
    }
}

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
        let extent = Extent::of(stored.start_offset, &stored.batches);
        Self {
            rules,
            state_epoch: stored.state_epoch,
            leader_epoch,
            window,
            deadline: None,
            needs_write: false,
            stored: extent,
            written: extent,
            may_have_dead_letters: stored.batches.iter().any(|it| it.delivery_state == ARCHIVING),
            counts: RecordCounts::default(),
        }
    }

    /// For a state of which the share coordinator has only the start offset: stores the rest.
    pub fn store_again(&mut self) {
        self.stored.end = self.stored.start;
        self.window.iter_mut().for_each(|(_, span)| span.saving = Saving::Unsaved);
        self.needs_write = true;
    }

    /// Compares with what the share coordinator has now. False if that was initialized again, so that
    /// this state must be dropped. The epoch alone does not tell: a group that is deleted and created
    /// again counts from the beginning.
    pub fn follow_stored(&mut self, stored: &PartitionState) -> bool {
        let Extent { start, end } = Extent::of(stored.start_offset, &stored.batches);
        let is_continued = stored.state_epoch == self.state_epoch
            && start >= self.stored.start
            && end >= self.stored.end;
        if is_continued {
            self.window.truncate_before(start);
        }
        is_continued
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
        self.written = Extent::of(self.window.start(), &batches);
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
        if is_stored {
            self.stored = Extent { end: self.stored.end.max(self.written.end), ..self.written };
        }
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
