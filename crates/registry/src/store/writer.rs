//! Finds the end of the topic, and appends to it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::offsets::LATEST;
use ottla_protocol::ErrorCode;
use ottla_system::sys::random::Random;
use tracing::debug;

use super::topic::{Failure, Partition, Topic};
use super::{End, Shared, stopping, timed_out};
use crate::REQUEST_TIMEOUT;
use crate::record::Record;

const BACKOFF: Duration = Duration::from_millis(50);
/// How long one attempt waits for the reader.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// A batch ends with the record that takes it beyond this size. Only large deletions need several.
const BATCH_BYTES: usize = 128 << 10;
/// The node next to the leader would win each race. So after writing for this long without a batch of
/// another node, a node leaves a gap.
const MAX_STREAK: Duration = Duration::from_millis(250);
const GAP: Duration = Duration::from_millis(20);

pub struct Writer {
    topic: Topic,
    shared: Arc<Shared>,
    random: Random,
    partition: Option<Partition>,
    /// When the last successful `catch_up` began. It serves all requests that were waiting then.
    caught_up: Duration,
    /// The same for the checks of `prepare`.
    checked: Duration,
    streak_start: Duration,
    last_write: Duration,
}

impl Writer {
    pub(super) fn new(topic: Topic, shared: Arc<Shared>) -> Self {
        let (partition, caught_up, checked, streak_start, last_write) = Default::default();
        let random = Random::from_system();
        Self { topic, shared, random, partition, caught_up, checked, streak_start, last_write }
    }

    fn now(&self) -> Duration {
        self.shared.clock.monotonic()
    }

    fn retry(
        &mut self,
        deadline: Duration,
        attempt: &mut dyn FnMut(&mut Self) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut last = timed_out();
        while self.now() < deadline {
            if self.shared.is_stopped() {
                return Err(stopping());
            }
            match attempt(self) {
                Err(failure) if !failure.is_lasting => last = failure,
                result => return result,
            }
            self.partition = None;
            self.topic.failed();
            self.shared.pause(BACKOFF);
        }
        Err(last)
    }

    pub fn locate(&mut self) -> Result<Partition, Failure> {
        self.partition = self.topic.locate()?;
        let of_reader = || self.shared.failure.lock().clone();
        let missing = || of_reader().unwrap_or_else(|| Failure::passing("it does not exist"));
        self.partition.clone().ok_or_else(missing)
    }

    fn wait_for_reader(&self, is_done: &dyn Fn(End) -> bool) -> Result<(), Failure> {
        self.shared.wait(self.now() + READ_TIMEOUT, &|| is_done(self.shared.replica.read().end))
    }

    /// Waits until the replica has all that was committed at the time `since`.
    pub fn catch_up(&mut self, since: Duration, deadline: Duration) -> Result<(), Failure> {
        if self.caught_up > since {
            return Ok(());
        }
        self.retry(deadline, &mut |this| {
            let begun = this.now();
            let partition = this.locate()?;
            let offset = this.topic.offset(&partition, LATEST)?;
            this.topic.confirm(Some(&partition))?;
            this.wait_for_reader(&|end| {
                end.topic_id == partition.topic_id && end.offset >= offset
            })?;
            this.caught_up = begun;
            Ok(())
        })
    }

    /// Checks that this node may write, and brings replica and topic up to date.
    pub fn prepare(&mut self, since: Duration, deadline: Duration) -> Result<(), Failure> {
        let begun = self.now();
        if begun >= self.last_write + GAP {
            self.streak_start = begun;
        } else if begun >= self.streak_start + MAX_STREAK {
            self.shared.pause(GAP);
            self.streak_start = self.now();
        }
        if self.checked <= since {
            self.retry(deadline, &mut |this| {
                this.locate()?;
                this.topic.require_compaction()?;
                this.topic.require_no_other_registry()
            })?;
            self.checked = begun;
        }
        // After the checks, so that it includes the last records of a registry that has just left.
        self.catch_up(self.checked, deadline)?;
        loop {
            let replica = self.shared.replica.read();
            let (end, repairs) = (replica.end, replica.repairs());
            drop(replica);
            if repairs.is_empty() {
                return Ok(());
            }
            self.append(end, &repairs, deadline)?;
        }
    }

    pub fn repair(&mut self) {
        if let Err(failure) = self.prepare(self.now(), self.now() + REQUEST_TIMEOUT) {
            debug!("The schema registry will repair its topic later: {}", failure.reason);
        }
    }

    /// False if another batch has come first. Earlier batches of these records then stay.
    pub fn append(
        &mut self,
        mut end: End,
        records: &[Record],
        deadline: Duration,
    ) -> Result<bool, Failure> {
        let mut size = 0;
        let is_last = |record: &Record| {
            size += record.key().len() + record.value().map_or(0, |value| value.len());
            size >= BATCH_BYTES && std::mem::take(&mut size) > 0
        };
        for batch in records.split_inclusive(is_last) {
            if !self.append_batch(end, batch, deadline)? {
                self.streak_start = self.now();
                return Ok(false);
            }
            end = end.after(i32::try_from(batch.len()).unwrap_or(i32::MAX));
        }
        self.last_write = self.now();
        Ok(true)
    }

    fn append_batch(
        &mut self,
        end: End,
        records: &[Record],
        deadline: Duration,
    ) -> Result<bool, Failure> {
        let token = self.random.next_u64();
        let batch = end.batch(records, token, self.shared.clock.wall());
        self.shared.replica.write().awaited = Some(token);
        let mut epoch = end.epoch;
        self.retry(deadline, &mut |this| {
            if this.shared.replica.read().end != end {
                return Ok(());
            }
            let is_in_sequence = this.produce(end, batch.clone())?;
            let moved = this.wait_for_reader(&|now| now != end);
            if moved.is_err() && !is_in_sequence {
                // The leader may know a number that the log no longer shows. A new epoch begins at 0
                // whatever came before, so its first batch must carry no decision.
                this.catch_up(this.now(), deadline)?;
                if this.shared.replica.read().end == end {
                    epoch = epoch.saturating_add(1);
                    let first = End { epoch, sequence: 0, ..end };
                    this.produce(end, first.batch(&[Record::Noop], 0, this.shared.clock.wall()))?;
                }
            }
            moved
        })?;
        let is_applied = self.shared.replica.read().awaited.is_none();
        // The end also moves when the topic is loaded again, and half a state must decide nothing.
        self.shared.wait(deadline, &|| is_applied || self.shared.is_loaded())?;
        Ok(is_applied)
    }

    /// False if the leader expects other sequence numbers at this end.
    fn produce(&mut self, end: End, batch: Bytes) -> Result<bool, Failure> {
        const OUT_OF_SEQUENCE: [ErrorCode; 4] = [
            ErrorCode::OutOfOrderSequenceNumber,
            ErrorCode::DuplicateSequenceNumber,
            ErrorCode::InvalidProducerEpoch,
            ErrorCode::UnknownProducerId,
        ];
        let partition = self.partition.clone().map_or_else(|| self.locate(), Ok)?;
        if partition.topic_id != end.topic_id {
            return Err(Failure::passing("it was replaced"));
        }
        match self.topic.produce(&partition, batch) {
            Err(Failure { code: Some(code), .. }) if OUT_OF_SEQUENCE.contains(&code) => Ok(false),
            offset => Ok(offset? >= end.offset),
        }
    }
}
