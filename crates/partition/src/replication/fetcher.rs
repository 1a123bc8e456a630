//! Fetches partitions from one leader and stores them, on a thread that may wait for the disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicI16, AtomicI64, Ordering};
use std::time::Duration;

use ottla_metadata::cluster::Endpoint;
use ottla_network::client::{CallError, NodeClient, Transport};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_request::{
    FetchPartition, FetchRequest, FetchTopic, ForgottenTopic, ReplicaState,
};
use ottla_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use ottla_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_protocol::messages::list_offsets_response::ListOffsetsResponse;
use ottla_system::sys::clock::{Clock, within};
use ottla_types::{BrokerId, LeaderEpoch, Offset, SortedMap, SortedSet, TopicPartition};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::fetch_plan::{FetchContents, FetchPlan, PartitionId, pause_after};
use super::outcome::{self, Outcome, Reason};
use super::reminder::Reminder;
use super::throttle::{ThrottledBytes, Throttles};
use crate::follower::{Fetched, LogRange};
use crate::{Partition, Position};

/// The longest pause of a partition whose rate is limited.
const LONGEST_THROTTLE: Duration = Duration::from_secs(1);
/// A leader that works responds within this time after the end of a request's wait.
const OVERDUE: Duration = Duration::from_secs(2);
/// With the pauses before it, a leader has then been out of reach for a quarter of a second.
const WARN_FROM_ATTEMPT: u32 = 8;
/// How long to wait for work when there is none.
const IDLE: Duration = Duration::from_secs(3600);
/// First version with the broker epoch (KIP-903).
const HAS_REPLICA_STATE: i16 = 15;
/// The replica id of a request that has none.
const NO_REPLICA: i32 = -1;
/// The timestamps that stand for both ends of a log.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// The settings of all fetchers.
#[derive(Clone, Copy, Debug)]
pub struct FetchSettings {
    /// `num.replica.fetchers`: fetchers for each leader.
    pub fetchers: u32,
    /// `replica.fetch.wait.max.ms`
    pub max_wait_ms: i32,
    /// `replica.fetch.min.bytes`
    pub min_bytes: i32,
    /// `replica.fetch.response.max.bytes`
    pub max_bytes: i32,
    /// `replica.fetch.max.bytes`
    pub partition_max_bytes: i32,
    /// `replica.fetch.backoff.ms`: the longest pause after an error.
    pub backoff: Duration,
    /// `replica.socket.timeout.ms`
    pub timeout: Duration,
}

/// What all fetchers of a broker share.
#[derive(Debug)]
pub struct Surroundings {
    /// This broker.
    pub local: BrokerId,
    /// Epoch of its registration.
    pub broker_epoch: AtomicI64,
    /// The version of Fetch that the cluster's `metadata.version` allows.
    pub fetch_version: AtomicI16,
    /// The settings.
    pub settings: FetchSettings,
    /// Opens connections.
    pub transport: Arc<dyn Transport>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The limits of bytes per second.
    pub throttles: Throttles,
    /// The leader to which the connection was lost last, and when.
    pub lost: Mutex<Option<(BrokerId, Duration)>>,
}

impl Surroundings {
    fn max_wait(&self) -> Duration {
        Duration::from_millis(self.settings.max_wait_ms.unsigned_abs().into())
    }

    fn client(&self, leader: &Endpoint) -> NodeClient {
        NodeClient::new(
            Arc::clone(&self.transport),
            format!("broker-{}-fetcher", self.local),
            leader.host.to_string(),
            leader.port,
            self.settings.timeout + self.max_wait(),
        )
    }

    /// Opens the connection that replaces that of an interrupted request. A leader at its limit of
    /// connections would give the old one's place to a client, so this returns without a connection
    /// only when the response to that request is overdue, or no longer matters.
    async fn replacement(&self, leader: &Endpoint, orders: &Orders) -> NodeClient {
        let mut client = self.client(leader);
        tokio::select! {
            biased;
            _ = within(self.max_wait() + OVERDUE, orders.stopped_or_moved()) => {}
            true = async { client.versions().await.is_ok() } => {}
        }
        client
    }
}

/// What a fetcher is to do next.
#[derive(Debug, Default)]
pub struct Orders {
    pending: Mutex<Pending>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct Pending {
    changes: Vec<Change>,
    /// The leader's address, if it has changed.
    endpoint: Option<Endpoint>,
    stop: bool,
}

#[derive(Debug)]
enum Change {
    Follow { id: PartitionId, partition: Arc<Partition>, epoch: LeaderEpoch, in_sync: bool },
    Leave(PartitionId),
}

impl Pending {
    /// A partition whose followers are awaited must not wait until the leader answers for others.
    fn is_urgent(&self) -> bool {
        self.stop || self.changes.iter().any(|change| matches!(change, Change::Follow { .. }))
    }
}

impl Orders {
    /// Fetch the partition from the leader of `epoch`.
    pub fn follow(
        &self,
        id: PartitionId,
        partition: Arc<Partition>,
        epoch: LeaderEpoch,
        in_sync: bool,
    ) {
        self.pending.lock().changes.push(Change::Follow { id, partition, epoch, in_sync });
        self.changed.notify_one();
    }

    /// No longer fetch the partition.
    pub fn leave(&self, id: PartitionId) {
        self.pending.lock().changes.push(Change::Leave(id));
        self.changed.notify_one();
    }

    /// The leader can be reached here from now on.
    pub fn set_endpoint(&self, endpoint: Endpoint) {
        self.pending.lock().endpoint = Some(endpoint);
        self.changed.notify_one();
    }

    /// End the fetcher.
    pub fn stop(&self) {
        self.pending.lock().stop = true;
        self.changed.notify_one();
    }

    async fn stopped_or_moved(&self) {
        let is_due = |pending: &Pending| pending.stop || pending.endpoint.is_some();
        while !is_due(&self.pending.lock()) {
            self.changed.notified().await;
        }
    }

    async fn urgent(&self) {
        while !self.pending.lock().is_urgent() {
            self.changed.notified().await;
        }
    }

    /// Waits until a request must be given up: to stop, or for new partitions. A brief one is given up
    /// for those only if the leader's registration has changed, too: its connection may be dead.
    async fn interrupted(&self, is_brief: bool) {
        let is_due = |pending: &Pending| {
            pending.stop || pending.is_urgent() && (!is_brief || pending.endpoint.is_some())
        };
        while !is_due(&self.pending.lock()) {
            self.changed.notified().await;
        }
    }
}

/// Fetches from one leader.
#[derive(Debug)]
pub struct Fetcher {
    surroundings: Arc<Surroundings>,
    leader: BrokerId,
    orders: Arc<Orders>,
    endpoint: Option<Endpoint>,
    client: Option<NodeClient>,
    partitions: SortedMap<PartitionId, Arc<Partition>>,
    plan: FetchPlan,
    /// Partitions that have not reached the leader's high watermark. Only they can be throttled.
    lagging: SortedSet<PartitionId>,
    /// The throttled ones among them are paused until then.
    throttled_until: Duration,
    /// Requests that have failed since the last success.
    errors: u32,
    /// Partitions that keep failing, each with its last error.
    blocked: SortedMap<PartitionId, (TopicPartition, Reason)>,
    reminder: Reminder,
}

impl Fetcher {
    /// A fetcher without partitions.
    pub fn new(surroundings: Arc<Surroundings>, leader: BrokerId, orders: Arc<Orders>) -> Self {
        let plan = FetchPlan::new(surroundings.settings.backoff);
        Self {
            surroundings,
            leader,
            orders,
            endpoint: None,
            client: None,
            partitions: SortedMap::new(),
            plan,
            lagging: SortedSet::new(),
            throttled_until: Duration::ZERO,
            errors: 0,
            blocked: SortedMap::new(),
            reminder: Reminder::default(),
        }
    }

    /// Fetches until it is told to stop.
    pub async fn run(mut self) {
        while self.take_orders() {
            let now = self.now();
            self.log_blocked(now);
            self.pause_throttled(now);
            let contents = match self.client {
                Some(_) => self.plan.next_request(now),
                None => None,
            };
            match contents {
                Some(contents) => self.fetch(&contents).await,
                None => {
                    let pause = self.plan.next_retry().map_or(IDLE, |at| at.saturating_sub(now));
                    within(pause, self.orders.changed.notified()).await;
                }
            }
        }
    }

    fn now(&self) -> Duration {
        self.surroundings.clock.monotonic()
    }

    fn set_lagging(&mut self, id: PartitionId, lags: bool) {
        if !lags {
            self.lagging.remove(&id);
        } else if self.lagging.insert(id) {
            self.throttled_until = Duration::ZERO;
        }
    }

    fn is_throttled(&self, id: PartitionId) -> bool {
        let throttle = &self.surroundings.throttles.follower;
        self.lagging.contains(&id)
            && self.partitions.get(&id).is_some_and(|it| throttle.applies_to(it.name()))
    }

    /// Leaves throttled partitions out of the requests while the limit is exceeded.
    fn pause_throttled(&mut self, now: Duration) {
        if self.lagging.is_empty() || now < self.throttled_until {
            return;
        }
        let Some(pause) = self.surroundings.throttles.follower.pause(now) else { return };
        // The limit can change meanwhile.
        self.throttled_until = now + pause.min(LONGEST_THROTTLE);
        for &id in &self.lagging {
            if self.is_throttled(id) {
                self.plan.wait(id, self.throttled_until);
            }
        }
    }

    /// Applies new orders; false to stop.
    fn take_orders(&mut self) -> bool {
        let Pending { changes, endpoint, stop } = std::mem::take(&mut *self.orders.pending.lock());
        if let Some(endpoint) = endpoint {
            self.client = Some(self.surroundings.client(&endpoint));
            self.endpoint = Some(endpoint);
            self.plan.start_over();
        }
        for change in changes {
            match change {
                Change::Leave(id) => {
                    self.partitions.remove(&id);
                    self.lagging.remove(&id);
                    self.blocked.remove(&id);
                    self.plan.leave(id);
                }
                Change::Follow { id, partition, epoch, in_sync } => {
                    match partition.begin_to_follow(epoch).map_err(Reason::Replica) {
                        Ok(position) => {
                            self.partitions.insert(id, partition);
                            self.plan.follow(id, position);
                            self.set_lagging(id, !in_sync);
                        }
                        // There is a newer epoch, with an order of its own.
                        Err(reason) if reason.is_leader_change() => {}
                        Err(error) => {
                            tracing::warn!(partition = %partition.name(), %error, "cannot follow");
                        }
                    }
                }
            }
        }
        !stop
    }

    /// Sends one request and stores what it returns.
    async fn fetch(&mut self, contents: &FetchContents) {
        let version = self.surroundings.fetch_version.load(Ordering::Relaxed);
        let request = self.request(contents, version);
        let orders = Arc::clone(&self.orders);
        let (Some(client), Some(leader)) = (&mut self.client, &self.endpoint) else { return };
        let interrupted = async {
            orders.interrupted(contents.is_brief()).await;
            Box::pin(self.surroundings.replacement(leader, &orders)).await
        };
        let answer: Result<FetchResponse, CallError> = tokio::select! {
            biased;
            answer = client.call(Some(version), &request) => answer,
            replacement = interrupted => {
                // The next request needs a new connection and a new session.
                self.client = Some(replacement);
                self.plan.lost();
                return;
            }
        };
        match answer {
            Ok(response) if response.error_code == 0 => {
                self.errors = 0;
                self.plan.answered(response.session_id);
                self.store(response).await;
            }
            Ok(response) => {
                let error = ErrorCode::from_code(response.error_code);
                tracing::info!(leader = %self.leader, ?error, "the fetch session has ended");
                self.plan.lost();
                self.pause().await;
            }
            Err(error) => {
                self.log_failure(&error);
                if let CallError::Lost(_) = error {
                    *self.surroundings.lost.lock() = Some((self.leader, self.now()));
                }
                self.plan.lost();
                self.pause().await;
            }
        }
    }

    /// A leader that stops or dies is replaced after a few attempts, which need no warning.
    fn log_failure(&self, error: &CallError) {
        let (leader, attempts) = (self.leader, self.errors + 1);
        match error {
            // The transport logs it once.
            CallError::Handshake(_) => {}
            _ if attempts == 1 => tracing::info!(%leader, %error, "cannot fetch from the leader"),
            _ if attempts >= WARN_FROM_ATTEMPT && attempts.is_power_of_two() => {
                tracing::warn!(%leader, attempts, %error, "cannot fetch from the leader");
            }
            _ => {}
        }
    }

    fn log_blocked(&mut self, now: Duration) {
        let describe = |(name, reason): &(TopicPartition, Reason)| format!("{name} ({reason})");
        let Some(partitions) = self.reminder.list_if_due(now, self.blocked.values(), describe)
        else {
            return;
        };
        if self.blocked.values().any(|(_, reason)| reason.is_damage()) {
            tracing::warn!(leader = %self.leader, partitions, "the leader's records are damaged; will fetch again. The leader's log says how to go on");
        } else {
            tracing::info!(leader = %self.leader, partitions, "will fetch again");
        }
    }

    /// Waits after a failed request, each time longer.
    async fn pause(&mut self) {
        let pause = pause_after(self.errors, self.surroundings.settings.backoff);
        self.errors += 1;
        within(pause, self.orders.urgent()).await;
    }

    async fn store(&mut self, response: FetchResponse) {
        let surroundings = Arc::clone(&self.surroundings);
        let throttle = &surroundings.throttles.follower;
        let (mut out_of_range, mut throttled) = (Vec::new(), ThrottledBytes::default());
        let mut new_starts = Vec::new();
        for topic in response.responses {
            for data in topic.partitions {
                let id = PartitionId { topic_id: topic.topic_id, partition: data.partition_index };
                let Some((partition, asked)) = self.partitions.get(&id).zip(self.plan.position(id))
                else {
                    continue;
                };
                let answer = fetched(data);
                if let Ok(fetched) = &answer
                    && !fetched.records.is_empty()
                    && throttle.applies_to(partition.name())
                {
                    throttled.add(fetched.records.len(), self.lagging.contains(&id));
                }
                let outcome = outcome::apply(partition, &asked, answer.as_ref().map_err(|e| *e));
                if let (Ok(fetched), Outcome::Continue(next)) = (&answer, &outcome) {
                    if next.log_start > asked.log_start {
                        new_starts.push(Arc::clone(partition));
                    }
                    if fetched.diverging.is_some() && !partition.has_matched_leader() {
                        // This high watermark did not count, and a session does not repeat it.
                        self.plan.lost();
                    }
                    self.set_lagging(id, next.fetch_offset < fetched.high_watermark);
                }
                if matches!(outcome, Outcome::OutOfRange) {
                    out_of_range.push(id);
                } else {
                    self.settle(id, outcome);
                }
            }
        }
        throttle.passed(throttled, &*surroundings.clock);
        // The next fetch reports these starts, and the leader then acknowledges a DeleteRecords request.
        for partition in new_starts {
            if let Err(error) = partition.store_log_start() {
                tracing::warn!(partition = %partition.name(), %error, "cannot store the log start offset");
            }
        }
        if !out_of_range.is_empty() {
            self.find_ranges(&out_of_range).await;
        }
    }

    fn settle(&mut self, id: PartitionId, outcome: Outcome) {
        self.blocked.remove(&id);
        let name = || self.partitions.get(&id).map(|partition| partition.name().to_string());
        match outcome {
            Outcome::Continue(position) => self.plan.advance(id, position),
            Outcome::Retry(reason) => {
                if self.plan.keeps_failing(id)
                    && let Some(partition) = self.partitions.get(&id)
                {
                    self.blocked.insert(id, (partition.name().clone(), reason));
                }
                self.plan.pause(id, self.now());
            }
            Outcome::Stop(reason) if reason.is_leader_change() => {
                tracing::info!(partition = name(), leader = %self.leader, %reason, "stopped fetching until the metadata arrive");
                self.plan.fail(id);
            }
            Outcome::Stop(reason) => {
                tracing::warn!(partition = name(), leader = %self.leader, %reason, "stopped fetching");
                self.plan.fail(id);
            }
            Outcome::OutOfRange => self.plan.pause(id, self.now()),
        }
    }

    /// Asks which offsets the leader has, and continues there.
    async fn find_ranges(&mut self, ids: &[PartitionId]) {
        let ends = self.list_offsets(ids, LATEST).await;
        let starts = self.list_offsets(ids, EARLIEST).await;
        for id in ids {
            let range = ends.get(id).zip(starts.get(id));
            let range = range.map(|(&end, &start)| LogRange { start, end });
            let known = self.partitions.get(id).zip(self.plan.position(*id));
            let outcome = match known.zip(range) {
                Some(((partition, asked), range)) => outcome::of_replica(
                    partition.continue_within(asked.current_leader_epoch, range),
                ),
                None => Outcome::OutOfRange,
            };
            self.settle(*id, outcome);
        }
    }

    async fn list_offsets(
        &mut self,
        ids: &[PartitionId],
        timestamp: i64,
    ) -> SortedMap<PartitionId, Offset> {
        let asked = |id: &PartitionId| {
            let partition = self.partitions.get(id)?;
            Some((*id, partition.name().clone(), self.plan.position(*id)?.current_leader_epoch))
        };
        let asked = ids.iter().filter_map(asked).collect::<Vec<_>>();
        let topics = asked.iter().map(|(id, name, epoch)| ListOffsetsTopic {
            name: (&name.topic).into(),
            partitions: vec![ListOffsetsPartition {
                partition_index: id.partition,
                current_leader_epoch: epoch.0,
                timestamp,
                ..Default::default()
            }],
            ..Default::default()
        });
        let request = ListOffsetsRequest {
            replica_id: self.surroundings.local.0,
            topics: topics.collect(),
            ..Default::default()
        };
        let Some(client) = &mut self.client else { return SortedMap::new() };
        let response: ListOffsetsResponse = match client.call(None, &request).await {
            Ok(response) => response,
            Err(error) => {
                tracing::warn!(leader = %self.leader, %error, "cannot ask the leader for offsets");
                self.plan.lost();
                return SortedMap::new();
            }
        };
        let by_name = asked.iter().map(|(id, name, _)| ((&*name.topic, name.partition), *id));
        let (by_name, mut found) = (by_name.collect::<SortedMap<_, _>>(), SortedMap::new());
        for topic in &response.topics {
            for part in topic.partitions.iter().filter(|part| part.error_code == 0) {
                if let Some(id) = by_name.get(&(&*topic.name, part.partition_index)) {
                    found.insert(*id, Offset(part.offset));
                }
            }
        }
        found
    }

    fn max_wait_ms(&self, contents: &FetchContents) -> i32 {
        let configured = self.surroundings.settings.max_wait_ms;
        let millis = contents.max_wait.as_micros().div_ceil(1000);
        i32::try_from(millis).map_or(configured, |millis| millis.min(configured))
    }

    /// A configured size, or less if it is for throttled partitions, which avoids bursts.
    fn max_bytes(&self, configured: i32, is_throttled: bool) -> i32 {
        if !is_throttled {
            return configured;
        }
        let limit = self.surroundings.throttles.follower.max_bytes();
        i32::try_from(limit).map_or(configured, |limit| limit.min(configured))
    }

    fn request(&self, contents: &FetchContents, version: i16) -> FetchRequest {
        let Surroundings { local, broker_epoch, settings, .. } = &*self.surroundings;
        let mut topics: Vec<FetchTopic> = Vec::new();
        let mut throttled = 0;
        for (id, position) in &contents.partitions {
            let is_throttled = self.is_throttled(*id);
            throttled += usize::from(is_throttled);
            let max_bytes = self.max_bytes(settings.partition_max_bytes, is_throttled);
            if topics.last().is_none_or(|topic| topic.topic_id != id.topic_id) {
                topics.push(FetchTopic { topic_id: id.topic_id, ..Default::default() });
            }
            if let Some(topic) = topics.last_mut() {
                topic.partitions.push(wanted(*id, position, max_bytes));
            }
        }
        let forgotten = contents.forgotten.chunk_by(|a, b| a.topic_id == b.topic_id);
        let forgotten = forgotten.filter_map(|ids| {
            let topic_id = ids.first()?.topic_id;
            let partitions = ids.iter().map(|id| id.partition).collect();
            Some(ForgottenTopic { topic_id, partitions, ..Default::default() })
        });
        let replica = ReplicaState {
            replica_id: local.0,
            replica_epoch: broker_epoch.load(Ordering::Relaxed),
            ..Default::default()
        };
        let only_throttled = throttled > 0 && throttled == contents.partitions.len();
        let has_state = version >= HAS_REPLICA_STATE;
        FetchRequest {
            replica_id: if has_state { NO_REPLICA } else { local.0 },
            replica_state: if has_state { replica } else { ReplicaState::default() },
            max_wait_ms: self.max_wait_ms(contents),
            min_bytes: if throttled > 0 { settings.min_bytes.min(1) } else { settings.min_bytes },
            max_bytes: self.max_bytes(settings.max_bytes, only_throttled),
            session_id: contents.session_id,
            session_epoch: contents.session_epoch,
            topics,
            forgotten_topics_data: forgotten.collect(),
            ..Default::default()
        }
    }
}

fn wanted(id: PartitionId, position: &Position, partition_max_bytes: i32) -> FetchPartition {
    FetchPartition {
        partition: id.partition,
        current_leader_epoch: position.current_leader_epoch.0,
        fetch_offset: position.fetch_offset.0,
        last_fetched_epoch: position.last_fetched_epoch.0,
        log_start_offset: position.log_start.0,
        partition_max_bytes,
        ..Default::default()
    }
}

/// The leader's answer for a partition, or its error.
pub fn fetched(data: PartitionData) -> Result<Fetched, ErrorCode> {
    if data.error_code != 0 {
        return Err(ErrorCode::from_code(data.error_code).unwrap_or(ErrorCode::UnknownServerError));
    }
    let diverging = data.diverging_epoch;
    let diverging = (diverging.end_offset >= 0)
        .then_some((LeaderEpoch(diverging.epoch), Offset(diverging.end_offset)));
    let records = data.records.and_then(|records| records.bytes().cloned()).unwrap_or_default();
    Ok(Fetched {
        high_watermark: Offset(data.high_watermark),
        log_start: Offset(data.log_start_offset),
        diverging,
        records,
    })
}

#[cfg(test)]
mod tests {
    use ottla_metadata::cluster::SecurityProtocol;
    use ottla_network::client::mock::MockNode;
    use ottla_storage::log::LogConfig;
    use ottla_system::sys::clock::{TimerClock, sleep};
    use ottla_types::{Timestamp, TopicId};

    use super::*;
    use crate::tests::follower::{lead, replica};

    fn surroundings(transport: Arc<dyn Transport>) -> Arc<Surroundings> {
        let settings = FetchSettings {
            fetchers: 1,
            max_wait_ms: 500,
            min_bytes: 1,
            max_bytes: 1 << 20,
            partition_max_bytes: 1 << 20,
            backoff: Duration::from_secs(1),
            timeout: Duration::from_secs(30),
        };
        Arc::new(Surroundings {
            local: BrokerId(2),
            broker_epoch: AtomicI64::new(100),
            fetch_version: AtomicI16::new(18),
            settings,
            transport,
            clock: TimerClock::starting_at(Timestamp(0)),
            throttles: Throttles::default(),
            lost: Mutex::default(),
        })
    }

    #[tokio::test(start_paused = true)]
    async fn slow_responses_arrive_while_partitions_keep_coming() {
        let leader = MockNode::new(|_: FetchRequest| async {
            sleep(Duration::from_millis(800)).await;
            Some(FetchResponse { session_id: 1, ..Default::default() })
        });
        let orders = Arc::<Orders>::default();
        let security_protocol = SecurityProtocol::Plaintext;
        let (listener, host) = ("L".into(), "leader".into());
        orders.set_endpoint(Endpoint { listener, host, port: 1, security_protocol });
        let fetcher = Fetcher::new(surroundings(leader.clone()), BrokerId(1), Arc::clone(&orders));
        let create = async {
            for partition in 0..20 {
                let replicas = [1, 2].map(|id| replica(id, LogConfig::default()));
                lead(replicas.each_ref(), 1, 0);
                let id = PartitionId { topic_id: TopicId::from_u128(7), partition };
                orders.follow(id, Arc::clone(&replicas[1]), LeaderEpoch(0), true);
                sleep(Duration::from_millis(300)).await;
            }
            orders.stop();
        };
        tokio::join!(create, fetcher.run());
        assert!(leader.requests() > 5 && leader.connections() <= 2, "{leader:?}");
    }
}
