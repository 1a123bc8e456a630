//! What `read_committed` returns on each replica, whether it leads or not.
//!
//! A replica that has diverged shows that to clients only if it leads before later records hide it. So the
//! replicas are read directly, at one instant, and compared with the model and with each other.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_partition::waiters::Isolation;
use ottla_partition::{Limits, Partition, PartitionError, Position, Reader};
use ottla_protocol::messages::fetch_response::AbortedTransaction;
use ottla_records::record::Record;
use ottla_system::sys::clock::Clock as _;
use ottla_types::{LeaderEpoch, Offset};

use super::brokers::places;
use super::{RECOVERY, World};
use crate::connection::{each_visible, parse};
use crate::model::{Kind, Place, Read};

/// Passes on the committed records from `next` on, which it advances.
fn read_committed(
    replica: &Partition,
    next: &mut i64,
    take: &mut dyn FnMut(&Record<'_>),
) -> Result<(), PartitionError> {
    let reader = Reader { isolation: Isolation::LastStable, leader_only: false, follower: None };
    let limits = Limits { max_bytes: 1 << 24, at_least_one: true };
    loop {
        let from = Offset(*next);
        let position = Position {
            fetch_offset: from,
            current_leader_epoch: LeaderEpoch::NONE,
            last_fetched_epoch: LeaderEpoch::NONE,
            log_start: Offset::NONE,
        };
        let read = replica.read(&reader, &position, limits)?;
        let aborted = read.aborted.iter().map(|it| AbortedTransaction {
            producer_id: it.producer_id.0,
            first_offset: it.first_offset.0,
            ..Default::default()
        });
        let bytes = read.slice.map_or_default(|slice| slice.read().unwrap());
        let end = each_visible(&bytes, &aborted.collect::<Vec<_>>(), &mut |record| {
            if record.offset >= from {
                take(record);
            }
        });
        let Some(end) = end else { return Ok(()) };
        *next = end;
    }
}

impl World {
    fn replicas_of(&self, topic: &str, number: i32) -> Vec<(i32, Arc<Partition>)> {
        let replicas = self.hosts.iter().filter_map(|host| {
            Some((host.id, host.process.as_ref()?.parts.partitions.get(topic, number).ok()?))
        });
        replicas.collect()
    }

    /// Checks the replicas of the compacted topic while faults go on, as far as they can be read.
    pub(super) fn check_compacted_replicas(&mut self) {
        for place in places().filter(|place| place.0 == Kind::Compacted) {
            for (id, replica) in self.replicas_of(place.0.topic(), place.1) {
                // A read would find damage, which is the job of the node.
                let host = &self.hosts[id as usize - 1];
                let folder = replica.in_log(|log| log.dir().to_owned());
                if host.alarms.cause(&folder, &self.history.forged).is_none() {
                    let _ = self.check_replica(place, (id, &replica), false);
                }
            }
        }
    }

    /// When nothing happens any more, each replica has all that is committed, and each key of a compacted
    /// log has the same value on all of them.
    pub(super) fn compare_contents(&mut self) {
        // Retention can remove remote records during their download.
        let is_stable = |place: &Place| self.store.is_none() || place.0 != Kind::Expiring;
        for place in places().filter(is_stable).collect::<Vec<_>>() {
            for (id, replica) in self.replicas_of(place.0.topic(), place.1) {
                let checked = self.check_replica(place, (id, &replica), true);
                checked.unwrap_or_else(|error| panic!("{place:?} on {id} cannot be read: {error}"));
            }
        }
        self.wait_for_commits();
        for (name, topic) in self.brokers.image().topics.iter() {
            for number in 0..topic.partitions.len() as i32 {
                let replicas = self.replicas_of(name, number);
                let all: Vec<_> =
                    replicas.iter().filter_map(|it| Some((it.0, values(&it.1)?))).collect();
                for [(one, these), (other, those)] in all.array_windows() {
                    let mut keys = these.keys().chain(those.keys());
                    if let Some(key) = keys.find(|key| these.get(*key) != those.get(*key)) {
                        let (this, that) = (these.get(key), those.get(key));
                        let key = key.escape_ascii();
                        panic!(
                            "{name}-{number}: {key} is at {this:?} on {one}, at {that:?} on {other}"
                        );
                    }
                }
            }
        }
    }

    fn check_replica(
        &mut self,
        place: Place,
        (id, replica): (i32, &Partition),
        is_quiet: bool,
    ) -> Result<(), PartitionError> {
        let (start, deadline) = (replica.offsets().log_start.0, self.now + RECOVERY);
        let mut read = Read { start, end: start, records: BTreeMap::new(), committed: true };
        let mut take =
            |record: &Record<'_>| drop(read.records.insert(record.offset.0, parse(record)));
        loop {
            match read_committed(replica, &mut read.end, &mut take) {
                Err(PartitionError::Remote(_)) if self.now < deadline => self.step(),
                done => break done?,
            }
        }
        if is_quiet {
            read.end = i64::MAX;
        }
        let mut model = self.around.model.lock();
        model.check(place, &read, self.clients.clock.wall().0);
        model.check_deletions(place, &read);
        model.remember(place, read);
        assert!(model.violations.is_empty(), "on {id}: {:#?}", model.violations);
        Ok(())
    }
}

/// The offset of each key's value; `None` unless the log is only compacted.
fn values(replica: &Partition) -> Option<BTreeMap<Vec<u8>, Offset>> {
    Some(replica.in_log(|log| log.config().cleanup_policy))
        .filter(|it| it.compact && !it.delete)?;
    let mut values = BTreeMap::new();
    let read = read_committed(replica, &mut replica.offsets().log_start.0, &mut |record| {
        let key = record.key.unwrap().to_vec();
        match record.value {
            Some(_) => values.insert(key, record.offset),
            None => values.remove(&key),
        };
    });
    read.unwrap_or_else(|error| panic!("{} cannot be read: {error}", replica.name()));
    Some(values)
}
