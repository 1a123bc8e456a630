//! What each connection has written and read.

use core::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use indexmap::{Equivalent, IndexMap};
use ottla_broker::faults::recent::cut;
use ottla_broker::fetch_sessions::FetchContext;
use ottla_types::{Offset, Timestamp, TopicPartition};
use parking_lot::Mutex;

use super::Recorder;
use super::budget::{IN_USE, Keep, OVERHEAD, Weigh};
use super::samples::{Key, Measure};
use super::table::Table;
use super::writes::Writes;

/// So often a fetch session counts as a use of its quiet partitions.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// The time of a response that is not sent yet.
const NOT_YET: Timestamp = Timestamp(i64::MAX);

#[derive(Debug, Default)]
pub(super) struct Connections {
    last_id: u64,
    /// Their number has the limits of the listeners, so only their tables count for the budget.
    open: IndexMap<u64, Arc<Connection>>,
    /// With the time of their end, the oldest first.
    closed: Vec<(Duration, Arc<Connection>)>,
    /// The last use of the newest read or write that is forgotten.
    forgotten: Option<Duration>,
}

#[derive(Debug)]
pub struct Connection {
    /// That of its first request.
    pub client_id: Arc<str>,
    /// The client's end of it.
    pub address: SocketAddr,
    pub closed: OnceLock<Timestamp>,
    /// False if only the charts read it.
    is_for_reports: bool,
    pub traffic: Mutex<Traffic>,
}

#[derive(Debug)]
pub struct Traffic {
    pub last_request: Timestamp,
    /// The same by the monotonic clock.
    now: Duration,
    /// By topic and client id, since a proxy can have several on one connection.
    pub writes: Table<(Arc<str>, Arc<str>), Writes>,
    pub reads: Table<TopicPartition, Reads>,
    pub offset_fetches: Table<TopicPartition, OffsetFetch>,
    /// The correlation id of its last lookup, if the client counts those over all its connections.
    pub lookup_number: Option<i32>,
    /// Known from its first OffsetFetch on.
    pub is_librdkafka: bool,
    /// A rule can delay its responses, so they count from [`Session::end_offset_fetch`] on.
    can_be_delayed: bool,
    /// The group for which it has last sent a request as a member, and when.
    pub(super) membership: Option<(Arc<str>, Duration)>,
    /// An index of `writes`, which saves most producers the hash.
    last_write: usize,
    next_refresh: Duration,
    /// Then a read that seems to be its first of a partition need not be.
    has_lost_reads: bool,
    /// The number of sweeps at its last arrival.
    arrived: Option<u32>,
}

/// What a connection has asked of a partition.
#[derive(Clone, Copy, Debug)]
pub struct Reads {
    /// When it last looked up an offset, or else fetched for the first time.
    pub positioned: Timestamp,
    /// False if it began with a fetch, as after a lost connection.
    pub began_with_lookup: bool,
    /// Valid with `fetched`.
    pub first_fetch: Timestamp,
    /// When it was last read. A fetch session reads only partitions with new records.
    pub last_fetch: Timestamp,
    /// The lowest offset that it has fetched, and the offset after its last fetch.
    pub fetched: Option<(Offset, Offset)>,
}

/// The group whose committed offset a connection has asked for, and when it was first and last told.
#[derive(Debug)]
pub struct OffsetFetch {
    pub group: Arc<str>,
    pub time: Timestamp,
    pub last_time: Timestamp,
    /// The first [`Traffic::lookup_number`].
    pub number: Option<i32>,
}

/// A partition in which a fetch has read all that is stable.
#[derive(Clone, Copy, Debug)]
pub struct Blocked {
    /// The hash of the partition and the offset.
    pub key: u64,
    pub since: Duration,
    pub next_report: Duration,
}

/// Records the requests of a connection, and its end when it is dropped.
#[derive(Debug)]
pub struct Session {
    pub(super) id: u64,
    pub(super) connection: Arc<Connection>,
    pub(super) recorder: Arc<Recorder>,
    /// As of its last fetch with `read_committed`.
    pub blocked: Mutex<Vec<Blocked>>,
}

/// A key of [`Traffic::writes`] that needs no allocation.
#[derive(Hash)]
struct Writer<'a>(&'a str, &'a str);

impl Equivalent<(Arc<str>, Arc<str>)> for Writer<'_> {
    #[inline]
    fn equivalent(&self, key: &(Arc<str>, Arc<str>)) -> bool {
        self.0 == &*key.0 && self.1 == &*key.1
    }
}

impl Weigh for Reads {
    fn weigh(&self) -> usize {
        0
    }
}

impl Weigh for OffsetFetch {
    fn weigh(&self) -> usize {
        self.group.weigh()
    }
}

impl Weigh for Connection {
    /// Without the entries of its tables.
    fn weigh(&self) -> usize {
        size_of::<Self>() + 8 * OVERHEAD + self.client_id.weigh()
    }
}

impl Connections {
    pub fn retain(&mut self, keep: Keep<'_>) {
        for connection in self.open.values().chain(self.closed.iter().map(|it| &it.1)) {
            let traffic = &mut *connection.traffic.lock();
            let lasts = if connection.closed.get().is_none() { IN_USE } else { Duration::ZERO };
            let mut keep_or_note = |used, lasts, bytes| {
                let stays = keep(used + lasts, bytes);
                self.forgotten = self.forgotten.max((!stays).then_some(used));
                stays
            };
            traffic.writes.retain(&mut |used, bytes| keep_or_note(used, Duration::ZERO, bytes));
            traffic.reads.retain(&mut |used, bytes| {
                let stays = keep_or_note(used, lasts, bytes);
                traffic.has_lost_reads |= !stays;
                stays
            });
            // A consumer asks only once, and waits need that as long as it is a member.
            if let Some((group, time)) = &traffic.membership {
                for (_, used, _) in
                    traffic.offset_fetches.iter_mut().filter(|it| it.2.group == *group)
                {
                    *used = (*used).max(*time);
                }
            }
            traffic.offset_fetches.retain(&mut |used, bytes| keep(used + lasts, bytes));
        }
        // Its entries are older than its end, so they have gone first.
        self.closed.retain(|(ended, connection)| keep(*ended, connection.weigh()));
        self.closed.shrink_to(2 * self.closed.len());
    }
}

impl Recorder {
    pub fn open(
        self: &Arc<Self>,
        client_id: &str,
        address: SocketAddr,
        is_for_reports: bool,
    ) -> Session {
        let traffic = Traffic {
            last_request: self.clock.wall(),
            now: self.clock.monotonic(),
            writes: Table::default(),
            reads: Table::default(),
            offset_fetches: Table::default(),
            lookup_number: None,
            is_librdkafka: false,
            can_be_delayed: false,
            membership: None,
            last_write: 0,
            next_refresh: Duration::ZERO,
            has_lost_reads: false,
            arrived: None,
        };
        let connection = Arc::new(Connection {
            client_id: cut(client_id).into(),
            address,
            closed: OnceLock::new(),
            is_for_reports,
            traffic: Mutex::new(traffic),
        });
        let mut connections = self.connections.lock();
        connections.last_id += 1;
        let id = connections.last_id;
        connections.open.insert(id, Arc::clone(&connection));
        Session { id, connection, recorder: Arc::clone(self), blocked: Mutex::default() }
    }

    /// The open connections, and then the closed ones that have sent a request at that time or later,
    /// the newest first.
    pub fn connections(&self, since: Timestamp) -> Vec<Arc<Connection>> {
        let connections = self.connections.lock();
        let closed = connections.closed.iter().rev().map(|it| &it.1);
        let closed = closed.take_while(|it| it.closed.get() >= Some(&since));
        let closed = closed.filter(|it| it.traffic.lock().last_request >= since);
        connections
            .open
            .values()
            .rev()
            .chain(closed)
            .filter(|it| it.is_for_reports)
            .cloned()
            .collect()
    }

    /// True if reads or writes since that time are forgotten.
    pub fn has_forgotten(&self, since: Timestamp) -> bool {
        self.connections.lock().forgotten.is_some_and(|used| self.wall_at(used) >= since)
    }

    /// The wall clock at an earlier monotonic time.
    pub fn wall_at(&self, time: Duration) -> Timestamp {
        let age = self.clock.monotonic().saturating_sub(time);
        Timestamp(self.clock.wall().0 - age.as_millis() as i64)
    }

    /// The records that clients have written since the last call, which was after `since`.
    pub fn take_writes(&self, since: Duration) -> Vec<(Key, u64)> {
        let Connections { open, closed, .. } = &mut *self.connections.lock();
        let first = closed.partition_point(|it| it.0 < since);
        let mut taken = Vec::new();
        for connection in open.values().chain(closed[first..].iter().map(|it| &it.1)) {
            let table = &mut connection.traffic.lock().writes;
            if !connection.is_for_reports {
                table.remove_where(|_, _, writes| writes.unsampled == 0);
            }
            for ((topic, client), _, writes) in table.iter_mut().filter(|it| it.2.unsampled > 0) {
                let key = (Measure::Writes, Arc::clone(topic), Arc::clone(client));
                taken.push((key, std::mem::take(&mut writes.unsampled)));
            }
        }
        closed.extract_if(first.., |it| !it.1.is_for_reports).for_each(drop);
        taken
    }

    /// Keeps what clients have written to these topics out of the next sample.
    pub(super) fn discard_unsampled_writes(&self, is_deleted: impl Fn(&str) -> bool) {
        let since = self.with_samples(|all| all.front().map_or(Duration::ZERO, |it| it.end));
        let Connections { open, closed, .. } = &*self.connections.lock();
        let first = closed.partition_point(|it| it.0 < since);
        for connection in open.values().chain(closed[first..].iter().map(|it| &it.1)) {
            for ((topic, _), _, writes) in connection.traffic.lock().writes.iter_mut() {
                if is_deleted(topic) {
                    writes.unsampled = 0;
                }
            }
        }
    }
}

impl Session {
    /// Notes a request. True if it `is_directed` to an advertised address, and that is news: it is the
    /// first, or the first may be forgotten.
    #[inline]
    pub fn request(&self, now: Duration, is_directed: bool) -> bool {
        let traffic = &mut *self.connection.traffic.lock();
        (traffic.last_request, traffic.now) = (self.recorder.clock.wall(), now);
        let sweeps = self.recorder.budget.sweeps();
        is_directed && traffic.arrived.replace(sweeps) != Some(sweeps)
    }

    #[inline]
    pub fn write(&self, topic: &Arc<str>, client_id: &str, records: u64, now: Duration) {
        let Traffic { writes, last_write, last_request, .. } = &mut *self.connection.traffic.lock();
        let (writer, budget) = (Writer(topic, cut(client_id)), &self.recorder.budget);
        if !writes.key_at(*last_write).is_some_and(|key| writer.equivalent(key)) {
            let new = || ((Arc::clone(topic), self.client_id(client_id)), Writes::default());
            *last_write = writes.find_or_add(&writer, budget, new);
        }
        writes.update(*last_write, now, budget, |it| it.add(*last_request, records));
    }

    /// Notes a fetch of the offsets `fetched`, or without them the lookup of an offset. True for the
    /// first fetch of the partition.
    pub fn read(&self, partition: &TopicPartition, fetched: Option<(Offset, Offset)>) -> bool {
        let traffic = &mut *self.connection.traffic.lock();
        let (positioned, budget) = (traffic.last_request, &self.recorder.budget);
        let began_with_lookup = fetched.is_none() && !traffic.has_lost_reads;
        let new = Reads {
            positioned,
            began_with_lookup,
            first_fetch: positioned,
            last_fetch: positioned,
            fetched: None,
        };
        let index = traffic.reads.find_or_add(partition, budget, || (partition.clone(), new));
        traffic.reads.update(index, traffic.now, budget, |reads| {
            let Some((from, to)) = fetched else {
                reads.positioned = positioned;
                return false;
            };
            // A fetch that waits can have arrived long before.
            reads.last_fetch = self.recorder.clock.wall();
            let lowest = reads.fetched.map_or(from, |(lowest, _)| lowest.min(from));
            let is_first = reads.fetched.replace((lowest, to)).is_none();
            if is_first {
                reads.first_fetch = positioned;
            }
            is_first
        })
    }

    /// A partition without new records is not read again, but its consumer is not idle.
    pub fn keep_reading(&self, fetch: &Mutex<FetchContext>) {
        // In this order, as during a read.
        let fetch = fetch.lock();
        let traffic = &mut *self.connection.traffic.lock();
        if traffic.now >= traffic.next_refresh {
            traffic.next_refresh = traffic.now + REFRESH_INTERVAL;
            for partition in fetch.session.slots().filter_map(|it| it.1.state.partition.as_ref()) {
                traffic.reads.touch(partition.name(), traffic.now);
            }
        }
    }

    pub fn number_lookup(&self, number: i32) {
        self.connection.traffic.lock().lookup_number = Some(number);
    }

    pub fn begin_offset_fetch(&self, is_librdkafka: bool, can_be_delayed: bool) {
        let traffic = &mut *self.connection.traffic.lock();
        (traffic.is_librdkafka, traffic.can_be_delayed) = (is_librdkafka, can_be_delayed);
    }

    pub fn end_offset_fetch(&self) {
        let now = self.recorder.clock.wall();
        for (.., it) in self.connection.traffic.lock().offset_fetches.iter_mut() {
            (it.time, it.last_time) = (it.time.min(now), it.last_time.min(now));
        }
    }

    pub fn offset_fetch(&self, group: &Arc<str>, partition: &TopicPartition) {
        let Traffic { offset_fetches, now, can_be_delayed, lookup_number, .. } =
            &mut *self.connection.traffic.lock();
        let budget = &self.recorder.budget;
        let time = if *can_be_delayed { NOT_YET } else { self.recorder.clock.wall() };
        let new = || OffsetFetch {
            group: Arc::clone(group),
            time,
            last_time: time,
            number: *lookup_number,
        };
        let index = offset_fetches.find_or_add(partition, budget, || (partition.clone(), new()));
        offset_fetches.update(index, *now, budget, |known| {
            known.last_time = time;
            if known.group != *group {
                *known = new();
            }
        });
    }

    /// Without an allocation if it is the connection's.
    #[inline]
    pub(super) fn client_id(&self, id: &str) -> Arc<str> {
        let own = &self.connection.client_id;
        if **own == *id { Arc::clone(own) } else { cut(id).into() }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let (recorder, connection) = (&self.recorder, &self.connection);
        let mut connections = recorder.connections.lock();
        // Under the lock, so that the list is in the order of both clocks.
        let _ = connection.closed.set(recorder.clock.wall());
        connections.open.swap_remove(&self.id);
        if connection.is_for_reports || !connection.traffic.lock().writes.is_empty() {
            connections.closed.push((recorder.clock.monotonic(), Arc::clone(connection)));
            recorder.budget.charge(0, connection.weigh());
        }
        drop(connections);
        recorder.make_room();
    }
}
