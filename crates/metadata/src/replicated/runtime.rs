//! Runs a machine: one task owns it and the answers that wait.
//!
//! The task decides all commands that are waiting before it lets the journal write, so one write can
//! carry the records of all of them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ottla_system::sys::clock::Clock;
use ottla_system::sys::hash::HashMap;
use ottla_system::sys::{clock, watch};
use ottla_types::Offset;
use tokio::sync::{mpsc, oneshot};
use tracing::warn;

use super::{Decision, DecisionOf, Journal, Machine, Now, Refusal, Ticket};

/// Maximum number of queued commands; further senders wait.
const QUEUED_COMMANDS: usize = 1024;

/// Why a command has no answer. It may have taken effect, or may still do so.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoAnswer {
    /// This node is no longer the leader, or the journal failed.
    #[error("the state machine has stopped")]
    Stopped,
    /// What the answer depends on was not committed within [`Machine::commit_timeout`].
    #[error("records were not committed in time")]
    NotCommitted,
}

type Reply<A> = oneshot::Sender<Result<A, NoAnswer>>;

/// Sends commands to a running machine. Cheap to clone.
#[derive(Debug)]
pub struct Handle<C, A> {
    commands: mpsc::Sender<(C, Reply<A>)>,
}

impl<C, A> Clone for Handle<C, A> {
    fn clone(&self) -> Self {
        Self { commands: self.commands.clone() }
    }
}

impl<C, A> Handle<C, A> {
    /// Submits a command and returns its answer when what it depends on is committed.
    pub async fn submit(&self, command: C) -> Result<A, NoAnswer> {
        let (reply, answer) = oneshot::channel();
        self.commands.send((command, reply)).await.map_err(|_| NoAnswer::Stopped)?;
        answer.await.unwrap_or(Err(NoAnswer::Stopped))
    }
}

/// Observes a machine, and starts its effects.
pub trait Observer<M: Machine>: Send {
    /// The machine has replayed all records before `next_offset`.
    fn replayed(&mut self, machine: &M, next_offset: Offset);
    /// All records before `high_watermark` are committed.
    fn committed(&mut self, high_watermark: Offset);
    /// Starts an effect, because what it depends on is committed. Must not block.
    fn start(&mut self, effect: M::Effect);
    /// Logs one of [`Decision::notices`].
    fn notice(&mut self, _notice: &super::Notice) {}
}

/// A machine, its journal, and the answers that wait for a commit.
pub struct Runtime<M: Machine, J, O> {
    machine: M,
    journal: J,
    observer: O,
    clock: Arc<dyn Clock>,
    commands: mpsc::Receiver<(M::Command, Reply<M::Answer>)>,
    committed: watch::Receiver<Offset>,
    last_ticket: u64,
    /// Commands that the machine has not answered yet.
    open: HashMap<Ticket, Reply<M::Answer>>,
    /// Answers and effects, in the order of the offsets that must be committed first.
    parked: VecDeque<Parked<M>>,
    /// No parked answer is overdue before this time. `None` if none can be.
    overdue_from: Option<Duration>,
}

struct Parked<M: Machine> {
    /// All records before this offset must be committed.
    rests_on: Offset,
    /// Monotonic time since when it waits.
    since: Duration,
    outcome: Outcome<M>,
}

enum Outcome<M: Machine> {
    Answer(Reply<M::Answer>, M::Answer),
    Effect(M::Effect),
}

impl<M, J, O> Runtime<M, J, O>
where
    M: Machine,
    J: Journal<Record = M::Record>,
    O: Observer<M>,
{
    /// A runtime for a machine that has replayed the whole journal, and the handle to it.
    pub fn new(
        machine: M,
        journal: J,
        observer: O,
        clock: Arc<dyn Clock>,
    ) -> (Self, Handle<M::Command, M::Answer>) {
        let (sender, commands) = mpsc::channel(QUEUED_COMMANDS);
        let committed = journal.committed();
        let runtime = Self {
            machine,
            journal,
            observer,
            clock,
            commands,
            committed,
            last_ticket: 0,
            open: HashMap::default(),
            parked: VecDeque::new(),
            overdue_from: None,
        };
        (runtime, Handle { commands: sender })
    }

    /// Executes a decision before any command. Call it before [`Runtime::run`].
    pub async fn begin(
        &mut self,
        decide: impl FnOnce(&mut M, Now) -> DecisionOf<M>,
    ) -> Result<(), RunError<M::Error, J::Error>> {
        self.observer.replayed(&self.machine, self.journal.next_offset());
        let now = self.now();
        let decision = decide(&mut self.machine, now);
        self.carry_out(decision, false).await
    }

    /// Starts effects when all records that the machine has replayed are committed: those that were
    /// unfinished in its log. Call it before [`Runtime::run`].
    pub fn start_once_committed(&mut self, effects: Vec<M::Effect>) {
        self.park(Decision { effects, ..Decision::nothing() });
    }

    /// Processes commands until all handles are dropped or the journal fails. Open commands then
    /// fail with [`NoAnswer::Stopped`].
    pub async fn run(mut self) -> Result<(), RunError<M::Error, J::Error>> {
        let mut batch = Vec::new();
        self.observer.replayed(&self.machine, self.journal.next_offset());
        self.release();
        loop {
            let now = self.clock.monotonic();
            let sleep = self.until_deadline(now);
            tokio::select! {
                biased;
                changed = self.committed.changed() => {
                    changed.map_err(|_| RunError::JournalClosed)?;
                    self.release();
                }
                () = self.journal.ready_to_write() => {
                    if let Err(error) = self.journal.write_buffered().await
                        && self.journal.refusal(&error).is_none()
                    {
                        return Err(RunError::Journal(error));
                    }
                }
                taken = self.commands.recv_many(&mut batch, QUEUED_COMMANDS) => {
                    if taken == 0 {
                        return Ok(());
                    }
                    for (index, (command, reply)) in batch.drain(..).enumerate() {
                        let decision = self.decide(command, reply);
                        self.carry_out(decision, index + 1 < taken).await?;
                    }
                    // There may always be another command. These were all that came until `now`,
                    // so no session expires whose heartbeat was waiting.
                    self.expire(now).await?;
                    if !self.commands.is_empty() {
                        tokio::task::yield_now().await;
                    }
                }
                () = sleep => self.expire(self.clock.monotonic()).await?,
            }
        }
    }

    /// Does what was due at this monotonic time.
    async fn expire(&mut self, monotonic: Duration) -> Result<(), RunError<M::Error, J::Error>> {
        self.fail_overdue();
        if self.machine.deadline().is_some_and(|deadline| deadline <= monotonic) {
            let decision = self.machine.expire(Now { monotonic, ..self.now() });
            self.carry_out(decision, false).await?;
        }
        Ok(())
    }

    /// Ends at the machine's next deadline, or when an answer may be overdue; never if there is
    /// neither.
    fn until_deadline(&self, now: Duration) -> impl Future<Output = ()> + use<M, J, O> {
        let next = self.machine.deadline().into_iter().chain(self.overdue_from).min();
        let wait = next.map(|at| at.saturating_sub(now));
        async move {
            match wait {
                // A timer would take a millisecond, and what is due comes before the next command of
                // a client that has just got an answer.
                Some(Duration::ZERO) => {}
                Some(wait) => clock::sleep(wait).await,
                None => std::future::pending().await,
            }
        }
    }

    fn now(&self) -> Now {
        Now {
            wall: self.clock.wall(),
            monotonic: self.clock.monotonic(),
            next_offset: self.journal.next_offset(),
        }
    }

    fn decide(&mut self, command: M::Command, reply: Reply<M::Answer>) -> DecisionOf<M> {
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        self.open.insert(ticket, reply);
        self.machine.decide(self.now(), ticket, command)
    }

    /// Appends the records of a decision, and parks its answers and effects. `has_more` is true if
    /// another command is decided next.
    async fn carry_out(
        &mut self,
        mut decision: DecisionOf<M>,
        has_more: bool,
    ) -> Result<(), RunError<M::Error, J::Error>> {
        while !decision.records.is_empty()
            && let Some(refusal) = self.append(&decision.records, decision.atomic, has_more).await?
        {
            decision = self.refused(decision, refusal);
        }
        self.park(decision);
        Ok(())
    }

    /// Appends and replays the records of a decision. Returns the reason if some were refused.
    async fn append(
        &mut self,
        mut rest: &[M::Record],
        is_atomic_decision: bool,
        has_more: bool,
    ) -> Result<Option<Refusal>, RunError<M::Error, J::Error>> {
        let mut max_records = rest.len();
        let mut refused = None;
        let mut atomic = is_atomic_decision;
        while !rest.is_empty() {
            let at_once = if atomic { rest.len() } else { self.journal.at_once(rest) };
            let (records, later) = rest.split_at(at_once.min(max_records).clamp(1, rest.len()));
            let appended = match self.journal.append(records, has_more).await {
                Ok(appended) => appended,
                Err(error) => match self.journal.refusal(&error) {
                    Some(Refusal::Unwritable)
                        if atomic
                            && M::may_split(records)
                            && records.iter().all(|record| self.journal.fits(record)) =>
                    {
                        atomic = false;
                        continue;
                    }
                    // Sizes are estimates, and the limit can change at any time.
                    Some(Refusal::Unwritable) if !atomic && records.len() > 1 => {
                        max_records = records.len() / 2;
                        continue;
                    }
                    Some(Refusal::Unwritable) if !is_atomic_decision && M::SKIPS_UNWRITABLE => {
                        refused = Some((Refusal::Unwritable, error));
                        (rest, max_records) = (later, later.len());
                        continue;
                    }
                    Some(refusal) => {
                        refused = Some((refusal, error));
                        break;
                    }
                    None => return Err(RunError::Journal(error)),
                },
            };
            // Without followers they are committed already.
            let high_watermark = *self.committed.borrow();
            self.machine.committed(high_watermark);
            for (count, record) in (0..).zip(records) {
                let offset = appended.first_offset + count;
                self.machine.replay(offset, record).map_err(RunError::Replay)?;
            }
            self.observer.replayed(&self.machine, self.journal.next_offset());
            rest = later;
        }
        let Some((refusal, error)) = refused else { return Ok(None) };
        warn!("Cannot append records of a state machine: {error}");
        Ok(Some(refusal))
    }

    /// Returns what the machine does instead of a decision that could not be appended.
    fn refused(&mut self, decision: DecisionOf<M>, refusal: Refusal) -> DecisionOf<M> {
        let tickets: Vec<Ticket> = decision.answers.iter().map(|(ticket, _)| *ticket).collect();
        let now = self.now();
        let instead = self.machine.refused(now, decision, refusal);
        for ticket in tickets {
            if !instead.answers.iter().any(|(answered, _)| *answered == ticket) {
                self.open.remove(&ticket);
            }
        }
        instead
    }

    fn park(&mut self, decision: DecisionOf<M>) {
        decision.notices.iter().for_each(|notice| self.observer.notice(notice));
        let rests_on = decision.rests_on.unwrap_or_else(|| self.journal.next_offset());
        let since = self.clock.monotonic();
        // This is usually the end.
        let mut at = self.parked.partition_point(|parked| parked.rests_on <= rests_on);
        let mut park = |outcome| {
            self.parked.insert(at, Parked { rests_on, since, outcome });
            at += 1;
        };
        let has_answers = !decision.answers.is_empty();
        for (ticket, answer) in decision.answers {
            if let Some(reply) = self.open.remove(&ticket) {
                park(Outcome::Answer(reply, answer));
            }
        }
        decision.effects.into_iter().map(Outcome::Effect).for_each(park);
        self.release();
        if has_answers && !self.parked.is_empty() && self.overdue_from.is_none() {
            self.overdue_from = self.machine.commit_timeout().map(|timeout| since + timeout);
        }
    }

    /// Fails commands whose answers have waited for a commit for too long. Their records stay.
    fn fail_overdue(&mut self) {
        let now = self.clock.monotonic();
        let Some(timeout) = self.machine.commit_timeout() else { return };
        if self.overdue_from.is_none_or(|from| from > now) {
            return;
        }
        self.overdue_from = None;
        for parked in std::mem::take(&mut self.parked) {
            let overdue_from = parked.since + timeout;
            match parked.outcome {
                Outcome::Answer(reply, _) if overdue_from <= now => {
                    // The client may have disconnected.
                    let _ = reply.send(Err(NoAnswer::NotCommitted));
                    continue;
                }
                Outcome::Answer(..) => {
                    let first = self.overdue_from.get_or_insert(overdue_from);
                    *first = overdue_from.min(*first);
                }
                Outcome::Effect(_) => {}
            }
            self.parked.push_back(parked);
        }
    }

    /// Sends answers and starts effects that only depend on committed records.
    fn release(&mut self) {
        let high_watermark = *self.committed.borrow_and_update();
        self.machine.committed(high_watermark);
        self.observer.committed(high_watermark);
        while self.parked.front().is_some_and(|parked| parked.rests_on <= high_watermark) {
            match self.parked.pop_front().map(|parked| parked.outcome) {
                // The client may have disconnected.
                Some(Outcome::Answer(reply, answer)) => drop(reply.send(Ok(answer))),
                Some(Outcome::Effect(effect)) => self.observer.start(effect),
                None => return,
            }
        }
    }
}

/// Why a machine's runtime ended.
#[derive(Debug, thiserror::Error)]
pub enum RunError<M: std::error::Error, J: std::error::Error> {
    /// The journal failed to append.
    #[error("cannot append: {0}")]
    Journal(J),
    /// The journal can no longer commit.
    #[error("the journal has closed")]
    JournalClosed,
    /// A record that the machine itself decided contradicts its state.
    #[error("cannot replay: {0}")]
    Replay(M),
}

#[cfg(test)]
mod tests {

    use ottla_system::sys::clock::{ManualClock, within};
    use ottla_types::Timestamp;

    use super::*;
    use crate::replicated::Appended;

    /// Adds numbers, and answers with the sum.
    #[derive(Default)]
    struct Adder {
        sum: i64,
        due: Option<Duration>,
        commit_timeout: Option<Duration>,
        /// Where it sends each command again, so that there is always another one.
        repeats: Option<Handle<Vec<i64>, i64>>,
    }

    impl Machine for Adder {
        type Command = Vec<i64>;
        type Record = i64;
        type Answer = i64;
        type Effect = &'static str;
        type Error = !;

        fn decide(&mut self, _: Now, ticket: Ticket, add: Vec<i64>) -> DecisionOf<Self> {
            if let Some(handle) = &self.repeats {
                handle.commands.try_send((add.clone(), oneshot::channel().0)).unwrap();
            }
            let sum = self.sum + add.iter().sum::<i64>();
            let effects = if add.is_empty() { Vec::new() } else { vec!["added"] };
            // An answer without a change does not depend on the log.
            let rests_on = add.is_empty().then_some(Offset::ZERO);
            Decision { effects, rests_on, ..Decision::atomic(add, ticket, sum) }
        }

        fn replay(&mut self, _: Offset, record: &i64) -> Result<(), !> {
            self.sum += record;
            Ok(())
        }

        fn deadline(&self) -> Option<Duration> {
            self.due
        }

        fn commit_timeout(&self) -> Option<Duration> {
            self.commit_timeout
        }

        fn expire(&mut self, _: Now) -> DecisionOf<Self> {
            if self.due.is_none() {
                return Decision::nothing();
            }
            self.due = None;
            Decision { records: vec![1000], ..Decision::nothing() }
        }
    }

    struct Memory {
        end: Offset,
        committed: watch::Receiver<Offset>,
    }

    impl Journal for Memory {
        type Record = i64;
        type Error = !;

        async fn append(&mut self, records: &[i64], _: bool) -> Result<Appended, !> {
            let first_offset = self.end;
            self.end += i64::try_from(records.len()).unwrap();
            Ok(Appended { first_offset, last_offset: self.end + -1 })
        }

        fn next_offset(&self) -> Offset {
            self.end
        }

        fn committed(&self) -> watch::Receiver<Offset> {
            self.committed.clone()
        }
    }

    /// Records the machine's sum at each offset, and the effects that were started.
    struct Watching {
        sums: mpsc::UnboundedSender<(Offset, i64)>,
        effects: mpsc::UnboundedSender<&'static str>,
    }

    impl Observer<Adder> for Watching {
        fn replayed(&mut self, machine: &Adder, next_offset: Offset) {
            self.sums.send((next_offset, machine.sum)).unwrap();
        }
        fn committed(&mut self, _: Offset) {}
        fn start(&mut self, effect: &'static str) {
            self.effects.send(effect).unwrap();
        }
    }

    struct Rig {
        clock: Arc<ManualClock>,
        handle: Handle<Vec<i64>, i64>,
        committed: watch::Sender<Offset>,
        sums: mpsc::UnboundedReceiver<(Offset, i64)>,
        effects: mpsc::UnboundedReceiver<&'static str>,
    }

    fn start(machine: Adder) -> Rig {
        let (runtime, rig) = prepare(machine);
        tokio::spawn(runtime.run());
        rig
    }

    fn prepare(machine: Adder) -> (Runtime<Adder, Memory, Watching>, Rig) {
        let (committed, receiver) = watch::channel(Offset::ZERO);
        let journal = Memory { end: Offset::ZERO, committed: receiver };
        let (sums_sender, sums) = mpsc::unbounded_channel();
        let (effects_sender, effects) = mpsc::unbounded_channel();
        let watching = Watching { sums: sums_sender, effects: effects_sender };
        let clock = ManualClock::starting_at(Timestamp(0));
        let (runtime, handle) = Runtime::new(machine, journal, watching, clock.clone());
        (runtime, Rig { clock, handle, committed, sums, effects })
    }

    #[tokio::test]
    async fn a_response_waits_until_its_records_are_committed() {
        let mut rig = start(Adder::default());
        assert_eq!(rig.sums.recv().await, Some((Offset(0), 0)));
        let answer = tokio::spawn({
            let handle = rig.handle.clone();
            async move { handle.submit(vec![2, 3]).await }
        });
        assert_eq!(rig.sums.recv().await, Some((Offset(2), 5)));
        rig.committed.send_replace(Offset(1));
        tokio::task::yield_now().await;
        assert!(!answer.is_finished());
        rig.committed.send_replace(Offset(2));
        assert_eq!(answer.await.unwrap(), Ok(5));
    }

    #[tokio::test]
    async fn effects_start_when_their_records_are_committed() {
        let mut rig = start(Adder::default());
        let adding = tokio::spawn({
            let handle = rig.handle.clone();
            async move { handle.submit(vec![1]).await }
        });
        while rig.sums.recv().await != Some((Offset(1), 1)) {}
        // Other commands get answers that do not depend on the record.
        assert_eq!(rig.handle.submit(vec![]).await, Ok(1));
        assert!(!adding.is_finished());
        assert!(rig.effects.try_recv().is_err());
        rig.committed.send_replace(Offset(1));
        assert_eq!(adding.await.unwrap(), Ok(1));
        assert_eq!(rig.effects.recv().await, Some("added"));
    }

    #[tokio::test]
    async fn expired_deadlines_are_handled() {
        let mut rig = start(Adder { due: Some(Duration::ZERO), ..Adder::default() });
        while rig.sums.recv().await != Some((Offset(1), 1000)) {}
    }

    #[tokio::test]
    async fn what_is_due_is_done_before_commands_that_come_later() {
        let rig = start(Adder { due: Some(Duration::ZERO), ..Adder::default() });
        rig.committed.send_replace(Offset(1));
        tokio::task::yield_now().await;
        assert_eq!(rig.handle.submit(vec![]).await, Ok(1000));
    }

    #[tokio::test]
    async fn waiting_commands_are_processed_before_deadlines() {
        let (runtime, mut rig) = prepare(Adder { due: Some(Duration::ZERO), ..Adder::default() });
        rig.handle.commands.try_send((vec![1], oneshot::channel().0)).unwrap();
        tokio::spawn(runtime.run());
        while rig.sums.recv().await.unwrap() != (Offset(1), 1) {}
        assert_eq!(rig.sums.recv().await, Some((Offset(2), 1001)));
    }

    #[tokio::test]
    async fn a_stream_of_commands_delays_neither_deadlines_nor_effects() {
        let due = Some(Duration::from_secs(1));
        let (mut runtime, rig) = prepare(Adder { due, ..Adder::default() });
        let Rig { clock, handle, committed, mut sums, mut effects } = rig;
        committed.send_replace(Offset(i64::MAX));
        handle.commands.try_send((vec![1], oneshot::channel().0)).unwrap();
        runtime.machine.repeats = Some(handle);
        // On the same task as the runtime, where shards start their effects.
        let watching = async {
            assert_eq!(effects.recv().await, Some("added"));
            clock.advance(Duration::from_secs(1));
            while sums.recv().await.is_some_and(|(_, sum)| sum < 1000) {}
            sums.recv().await.unwrap()
        };
        let watched = async {
            tokio::select! {
                biased;
                _ = runtime.run() => panic!("the runtime has ended"),
                seen = watching => seen,
            }
        };
        let (next_offset, sum) = within(Duration::from_secs(20), watched).await.unwrap();
        assert!(next_offset < Offset(1000), "{sum} without the deadline's 1000");
    }

    #[tokio::test]
    async fn a_command_fails_when_its_records_are_not_committed_in_time() {
        let commit_timeout = Some(Duration::ZERO);
        let mut rig = start(Adder { commit_timeout, ..Adder::default() });
        assert_eq!(rig.handle.submit(vec![1]).await, Err(NoAnswer::NotCommitted));
        assert!(rig.effects.try_recv().is_err());
        // The record is still in the log, and its effect still starts.
        rig.committed.send_replace(Offset(1));
        assert_eq!(rig.effects.recv().await, Some("added"));
        assert_eq!(rig.handle.submit(vec![]).await, Ok(1));
    }

    #[tokio::test]
    async fn waiting_requests_fail_when_the_journal_closes() {
        let mut rig = start(Adder::default());
        let answer = tokio::spawn({
            let handle = rig.handle.clone();
            async move { handle.submit(vec![1]).await }
        });
        while rig.sums.recv().await != Some((Offset(1), 1)) {}
        drop(rig.committed);
        assert_eq!(answer.await.unwrap(), Err(NoAnswer::Stopped));
    }
}
