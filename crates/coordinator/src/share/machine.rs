//! One shard of the share coordinator, and the timers of its maintenance. `[P]`

use std::time::Duration;

use ottla_config::{Config, keys};
use ottla_groups::share::state::{Operation, Outcome, SharePartitionKey, StateRecord, StateStore};
use ottla_metadata::replicated::{Decision, DecisionOf, Machine, Now, Refusal, Ticket, commands};
use ottla_protocol::{DecodeError, EncodeError, ErrorCode};
use ottla_types::{Offset, SortedSet, TopicId};

use super::SHARE_STATE_TOPIC;
use crate::{KeyValue, Producer, ShardMachine, ShardRecord};

/// The settings `share.coordinator.*` that a shard needs.
#[derive(Clone, Copy, Debug)]
pub struct ShareStateConfig {
    updates_per_snapshot: u32,
    cold_snapshot_interval: Duration,
    prune_interval: Duration,
    write_timeout: Duration,
}

impl ShareStateConfig {
    pub fn of(config: &Config) -> Self {
        let updates = config.get(keys::SHARE_COORDINATOR_SNAPSHOT_UPDATE_RECORDS_PER_SNAPSHOT);
        Self {
            updates_per_snapshot: updates.unsigned_abs(),
            cold_snapshot_interval: config
                .millis(keys::SHARE_COORDINATOR_COLD_PARTITION_SNAPSHOT_INTERVAL_MS),
            prune_interval: config.millis(keys::SHARE_COORDINATOR_STATE_TOPIC_PRUNE_INTERVAL_MS),
            write_timeout: config.millis(keys::SHARE_COORDINATOR_WRITE_TIMEOUT_MS),
        }
    }
}

/// An operation of a broker.
#[derive(Clone, Debug)]
pub struct Execute {
    pub key: SharePartitionKey,
    /// Whether the cluster has the partition.
    pub exists: bool,
    pub operation: Operation,
}

/// Deletes the state of these topics.
#[derive(Clone, Debug)]
pub struct TopicsDeleted(pub SortedSet<TopicId>);

commands! {
    for ShareMachine;
    Execute => Executed(Outcome),
    TopicsDeleted => Done(()),
}

#[derive(Debug)]
pub enum Answer {
    Executed(Outcome),
    Done(()),
}

/// Advances the start of the log, and checks whether the topics with state still exist.
#[derive(Debug)]
pub struct Prune {
    pub before: Offset,
    pub topics: SortedSet<TopicId>,
}

/// The share partitions of one partition of `__share_group_state`. Its timers only run after writes.
#[derive(Debug)]
pub struct ShareMachine {
    config: ShareStateConfig,
    store: StateStore,
    snapshots_due: Option<Duration>,
    pruning_due: Option<Duration>,
}

impl ShareMachine {
    pub fn new(config: ShareStateConfig) -> Self {
        let store = StateStore::new(config.updates_per_snapshot);
        Self { config, store, snapshots_due: None, pruning_due: None }
    }

    fn start_timers(&mut self, now: Now) {
        self.snapshots_due.get_or_insert(now.monotonic + self.config.cold_snapshot_interval);
        self.pruning_due.get_or_insert(now.monotonic + self.config.prune_interval);
    }
}

impl Machine for ShareMachine {
    type Command = Command;
    type Record = StateRecord;
    type Answer = Answer;
    type Effect = Prune;
    type Error = !;

    const SKIPS_UNWRITABLE: bool = true;

    fn decide(&mut self, now: Now, ticket: Ticket, command: Command) -> DecisionOf<Self> {
        let (records, answer) = match command {
            Command::Execute(Execute { key, exists, operation }) => {
                match self.store.decide(now.wall, key, exists, &operation) {
                    Ok((reply, record)) => (Vec::from_iter(record), Answer::Executed(Ok(reply))),
                    Err(error) => (Vec::new(), Answer::Executed(Err(error))),
                }
            }
            Command::TopicsDeleted(TopicsDeleted(topics)) => {
                (self.store.delete_topics(&topics), Answer::Done(()))
            }
        };
        if !records.is_empty() {
            self.start_timers(now);
        }
        Decision { atomic: records.len() == 1, ..Decision::atomic(records, ticket, answer) }
    }

    fn replay(&mut self, offset: Offset, record: &StateRecord) -> Result<(), !> {
        self.store.replay(offset, record);
        Ok(())
    }

    fn deadline(&self) -> Option<Duration> {
        self.snapshots_due.into_iter().chain(self.pruning_due).min()
    }

    fn expire(&mut self, now: Now) -> DecisionOf<Self> {
        let mut decision = Decision { atomic: false, ..Decision::nothing() };
        if self.pruning_due.take_if(|due| *due <= now.monotonic).is_some() {
            let before = self.store.first_needed_offset().unwrap_or(now.next_offset);
            decision.effects.push(Prune { before, topics: self.store.topics() });
        }
        if self.snapshots_due.take_if(|due| *due <= now.monotonic).is_some()
            && self.store.has_recent_changes()
        {
            decision.records =
                self.store.cold_snapshots(now.wall, self.config.cold_snapshot_interval);
            self.start_timers(now);
        }
        decision
    }

    fn commit_timeout(&self) -> Option<Duration> {
        Some(self.config.write_timeout)
    }

    fn refused(&mut self, _: Now, decision: DecisionOf<Self>, why: Refusal) -> DecisionOf<Self> {
        let error = match why {
            Refusal::Unavailable => ErrorCode::CoordinatorNotAvailable,
            _ => ErrorCode::UnknownServerError,
        };
        let Decision { mut answers, effects, .. } = decision;
        for (_, answer) in &mut answers {
            if let Answer::Executed(outcome) = answer {
                *outcome = Err(error.into());
            }
        }
        Decision { answers, effects, ..Decision::nothing() }
    }
}

impl ShardMachine for ShareMachine {
    const TOPIC: &'static str = SHARE_STATE_TOPIC;

    fn activate(&mut self, now: Now) -> Vec<Prune> {
        if now.next_offset > Offset::ZERO {
            self.start_timers(now);
        }
        Vec::new()
    }
}

impl ShardRecord for StateRecord {
    type Unreadable = DecodeError;

    fn decode(key: &[u8], value: Option<&[u8]>, _: Option<Producer>) -> Result<Self, DecodeError> {
        Self::decode(key, value)
    }

    fn ignored_type(&self) -> Option<i16> {
        if let Self::Other(kind) = self { Some(*kind) } else { None }
    }

    fn encode(&self) -> Result<Option<KeyValue>, EncodeError> {
        Self::encode(self)
    }

    fn about_len(&self) -> usize {
        self.estimated_size()
    }
}

#[cfg(test)]
mod tests {
    use ottla_types::Timestamp;

    use super::*;

    #[test]
    fn maintenance_follows_a_write_and_then_stops() {
        let config = ShareStateConfig::of(&Config::from_overrides(&[]).unwrap());
        let mut machine = ShareMachine::new(config);
        let mut now =
            Now { wall: Timestamp(0), monotonic: Duration::ZERO, next_offset: Offset::ZERO };
        machine.activate(now);
        assert_eq!(machine.deadline(), None);
        let key =
            SharePartitionKey { group_id: "g".into(), topic_id: TopicId::max(), partition: 0 };
        let operation = Operation::Initialize { state_epoch: 1, start_offset: Offset::ZERO };
        let command = Command::from(Execute { key, exists: true, operation });
        let mut decision = machine.decide(now, Ticket(1), command.clone());
        assert!(command.accepts(&decision.answers[0].1));
        let mut pruned = Vec::new();
        loop {
            pruned.extend(decision.effects.iter().map(|prune| prune.before.0));
            for record in &decision.records {
                machine.replay(now.next_offset, record).unwrap();
                now.next_offset += 1;
            }
            let Some(deadline) = machine.deadline() else { break };
            (now.monotonic, now.wall) = (deadline, Timestamp(deadline.as_millis() as i64));
            decision = machine.expire(now);
        }
        assert_eq!((pruned, now.next_offset), (vec![0, 1], Offset(2)));
    }
}
