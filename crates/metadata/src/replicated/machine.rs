//! The interface of a replicated state machine. `[P]`

use std::time::Duration;

use ottla_types::{Offset, Timestamp};

use super::Refusal;

/// A state machine whose state is a fold over a log. It does no I/O and reads no clock.
pub trait Machine {
    /// A request to the machine.
    type Command;
    /// A change of the state, as the log stores it.
    type Record;
    /// The result of a command.
    type Answer;
    /// Work outside of the machine that starts when its records are committed, such as writing
    /// transaction markers. `!` if there is none.
    type Effect;
    /// A record contradicts the state. The process must stop using both.
    type Error: std::error::Error;

    /// Whether the later records of a decision that is not atomic are still written after one that
    /// is [`Refusal::Unwritable`] by itself.
    const SKIPS_UNWRITABLE: bool = false;

    /// Whether the records of an atomic decision that are too large for one batch are written in
    /// several. A failure can then leave any prefix of them in the log.
    fn may_split(_records: &[Self::Record]) -> bool {
        false
    }

    /// Decides about a command. It may change data that is not replicated, such as waiting tickets
    /// and deadlines, but nothing that `replay` changes.
    fn decide(&mut self, now: Now, ticket: Ticket, command: Self::Command) -> DecisionOf<Self>;

    /// Applies the record at `offset` to the state: after an append, while loading, and on all
    /// replicas.
    fn replay(&mut self, offset: Offset, record: &Self::Record) -> Result<(), Self::Error>;

    /// All records before `high_watermark` are committed, which may include the next ones to replay.
    fn committed(&mut self, _high_watermark: Offset) {}

    /// When `expire` must be called next, on the monotonic clock.
    fn deadline(&self) -> Option<Duration>;

    /// Does the work that is due.
    fn expire(&mut self, now: Now) -> DecisionOf<Self>;

    /// How long an answer waits until what it depends on is committed. After that the command fails
    /// with [`NoAnswer::NotCommitted`](super::runtime::NoAnswer). `None` if there is no limit.
    fn commit_timeout(&self) -> Option<Duration> {
        None
    }

    /// Called when a decision could not be appended, although the journal works. Undoes what the
    /// decision has changed, and returns another one. Commands without an answer in it fail with
    /// [`NoAnswer::Stopped`](super::runtime::NoAnswer). If the decision is not atomic, some of its
    /// records may have been written and replayed; their effects must be in the returned one.
    fn refused(
        &mut self,
        _now: Now,
        _decision: DecisionOf<Self>,
        _refusal: Refusal,
    ) -> DecisionOf<Self> {
        Decision::nothing()
    }
}

/// The decisions of a machine `M`.
pub type DecisionOf<M> =
    Decision<<M as Machine>::Record, <M as Machine>::Answer, <M as Machine>::Effect>;

/// The time and offset of a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// Wall clock.
    pub wall: Timestamp,
    /// Monotonic clock, for deadlines.
    pub monotonic: Duration,
    /// The offset of the first record of this decision.
    pub next_offset: Offset,
}

/// Identifies a command that waits for its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// The result of a command or a timeout.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision<R, A, E = !> {
    /// Records to append, in this order.
    pub records: Vec<R>,
    /// Append all records or none, as one batch.
    pub atomic: bool,
    /// Answers to send when what they depend on is committed.
    pub answers: Vec<(Ticket, A)>,
    /// Effects to start then, after the answers.
    pub effects: Vec<E>,
    /// Answers and effects depend on all records before this offset. `None` if they depend on the
    /// whole log, including the records of this decision.
    pub rests_on: Option<Offset>,
    /// Lines for the broker's log output. They do not wait for a commit.
    pub notices: Vec<Notice>,
}

/// A line for the broker's log output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    News(String),
    /// A usual step of a change whose result gets a line, too. The short log leaves it out.
    Step(String),
}

impl Notice {
    pub fn text(&self) -> &str {
        let (Self::News(text) | Self::Step(text)) = self;
        text
    }
}

impl<R, A, E> Decision<R, A, E> {
    /// No records and no answers.
    pub fn nothing() -> Self {
        Self {
            records: Vec::new(),
            atomic: true,
            answers: Vec::new(),
            effects: Vec::new(),
            rests_on: None,
            notices: Vec::new(),
        }
    }

    /// An answer without a change.
    pub fn answer(ticket: Ticket, answer: A) -> Self {
        Self { answers: vec![(ticket, answer)], ..Self::nothing() }
    }

    /// An answer from committed state, which is sent at once.
    pub fn read(ticket: Ticket, answer: A) -> Self {
        Self { rests_on: Some(Offset::ZERO), ..Self::answer(ticket, answer) }
    }

    /// Records that must be written together, and the answer to their command.
    pub fn atomic(records: Vec<R>, ticket: Ticket, answer: A) -> Self {
        Self { records, answers: vec![(ticket, answer)], ..Self::nothing() }
    }
}
