//! The position in each partition, and the requests to leaders that follow from it. `[P]`
//!
//! Each leader has one request in flight. A partition without a leader, or with an error, waits
//! alone. A position moves only when the caller has taken records, so a response that is dropped is
//! simply fetched again.

use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use ottla_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_protocol::messages::list_offsets_response::ListOffsetsResponse;
use ottla_types::{Sort as _, SortedMap, SortedSet, Timestamp, TopicId, TopicPartition};

use super::losses::{CatchUp, Loss, Losses};
use super::{FetchSettings, Reset};
use crate::fetch::{Fetched, Position};
use crate::metadata::{Leader, Metadata};
use crate::offsets::{EARLIEST, LATEST};
use crate::{BACKOFF, ClientError, check};

/// Timeout of the broker for ListOffsets.
const LOOKUP_TIMEOUT_MS: i32 = 30_000;

/// Where a partition is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The start is looked up.
    Earliest,
    /// The end is looked up. If that is delayed, `Since` follows, so that the records that were
    /// written meanwhile are not skipped.
    Latest {
        since: Timestamp,
        is_delayed: bool,
    },
    /// The first record from that time on is looked up; without one, reading begins at `end`.
    Since {
        since: Timestamp,
        end: i64,
    },
    At(Position),
}

#[derive(Debug)]
struct Partition {
    state: State,
    /// The position after the records that the caller is about to get.
    ahead: Option<Position>,
    topic_id: Option<TopicId>,
    retry_at: Duration,
    /// When it last had records. Those that waited longest are first in a request.
    last_served: Duration,
    /// If this is set, it is the partition's fixed position in requests.
    turn: Option<u64>,
}

impl Partition {
    fn delay(&mut self) {
        if let State::Latest { is_delayed, .. } = &mut self.state {
            *is_delayed = true;
        }
    }
}

/// A request to a leader.
#[derive(Debug)]
pub enum Request {
    Offsets(ListOffsetsRequest),
    Fetch(FetchRequest),
}

/// A partition in a request.
struct Wanted<'f> {
    name: &'f TopicPartition,
    state: State,
    leader: Leader,
    order: (Option<u64>, Duration),
}

/// The partitions that a consumer reads.
#[derive(Debug)]
pub struct Fetcher {
    pub settings: FetchSettings,
    partitions: SortedMap<TopicPartition, Partition>,
    /// For each leader, the states that its request was made from.
    in_flight: SortedMap<i32, SortedMap<TopicPartition, State>>,
    /// This many turns have been given out.
    turns: u64,
    /// Number of partitions of the topics in the first metadata.
    first_counts: Option<SortedMap<String, i32>>,
    /// If set, nothing is read from these offsets on, and nothing of other partitions.
    pub ends: Option<SortedMap<TopicPartition, i64>>,
    /// If set, a partition that cannot be fetched is moved here, and the others go on.
    pub failures: Option<Vec<(TopicPartition, ClientError)>>,
    /// No new request asks for these partitions.
    pub paused: SortedSet<TopicPartition>,
    /// Of one Fetch request.
    pub max_partitions: usize,
    pub needs_metadata: bool,
    /// These partitions had records deleted or replaced while they were read.
    pub losses: Losses,
    /// These were the log start offsets when the caller began. Records before them do not count as lost.
    pub starts: SortedMap<TopicPartition, i64>,
    /// If this is set, an end moves forward where compaction could otherwise hide keys.
    pub catch_ups: Option<SortedMap<TopicPartition, CatchUp>>,
    /// The broker no longer has these offsets, and the new positions are being looked up.
    out_of_range: SortedMap<TopicPartition, i64>,
    /// Messages for the user.
    pub warnings: Vec<String>,
}

impl Fetcher {
    pub fn new(settings: FetchSettings) -> Self {
        Self {
            settings,
            partitions: SortedMap::new(),
            in_flight: SortedMap::new(),
            turns: 0,
            first_counts: None,
            ends: None,
            failures: None,
            paused: SortedSet::new(),
            max_partitions: usize::MAX,
            needs_metadata: false,
            losses: Losses::new(),
            starts: SortedMap::new(),
            catch_ups: None,
            out_of_range: SortedMap::new(),
            warnings: Vec::new(),
        }
    }

    pub fn has(&self, name: &TopicPartition) -> bool {
        self.partitions.contains_key(name)
    }

    /// The offset after the last record that was taken, of the partitions where it is known.
    pub fn positions(&self) -> SortedMap<TopicPartition, i64> {
        let position = |(name, partition): (&TopicPartition, &Partition)| match partition.state {
            State::At(position) => Some((name.clone(), position.offset)),
            _ => None,
        };
        self.partitions.iter().filter_map(position).collect()
    }

    /// True if there are partitions, and all positions are known.
    pub fn is_positioned(&self) -> bool {
        let mut states = self.partitions.values().map(|partition| partition.state);
        !self.partitions.is_empty() && states.all(|state| matches!(state, State::At(_)))
    }

    /// The number of offsets before the ends; `None` without ends, or while a position is unknown.
    pub fn remaining(&self) -> Option<i64> {
        let ends = self.ends.as_ref()?;
        self.partitions.iter().try_fold(0_i64, |sum, (name, partition)| {
            let State::At(position) = partition.state else { return None };
            let left = ends.get(name).map_or(0, |end| end.saturating_sub(position.offset));
            Some(sum.saturating_add(left.max(0)))
        })
    }

    /// Drops all partitions but these.
    pub fn retain(&mut self, names: &SortedSet<TopicPartition>) {
        self.partitions.retain(|name, _| names.contains(name));
        self.out_of_range.retain(|name, _| names.contains(name));
    }

    /// Drops a partition and its end.
    pub fn remove(&mut self, name: &TopicPartition) {
        self.partitions.remove(name);
        self.out_of_range.remove(name);
        self.paused.remove(name);
        if let Some(ends) = &mut self.ends {
            ends.remove(name);
        }
    }

    /// True if no request is in flight.
    pub fn is_idle(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Reads a partition from that offset on.
    pub fn seek(&mut self, name: TopicPartition, offset: i64) {
        self.set(name, State::At(Position::at(offset)));
    }

    /// Does the same, but lets the partitions that were added in this way before have their records first.
    pub fn seek_in_turn(&mut self, name: TopicPartition, offset: i64) {
        self.seek(name.clone(), offset);
        self.turns += 1;
        if let Some(partition) = self.partitions.get_mut(&name) {
            partition.turn = Some(self.turns);
        }
    }

    /// Reads a partition that has no offset. One that was created after the consumer began is read
    /// from its start, since all of its records are new.
    pub fn add(&mut self, name: TopicPartition, wall: Timestamp) -> Result<(), ClientError> {
        let count =
            |counts: &SortedMap<String, i32>| counts.get(&*name.topic).copied().unwrap_or(0);
        let is_new = self.first_counts.as_ref().is_some_and(|it| name.partition >= count(it));
        match self.settings.reset {
            Reset::Latest if is_new => self.reset(name, Reset::Earliest, wall),
            reset => self.reset(name, reset, wall),
        }
    }

    /// Reads a partition from where `reset` says.
    pub fn reset(
        &mut self,
        name: TopicPartition,
        reset: Reset,
        wall: Timestamp,
    ) -> Result<(), ClientError> {
        let state = match reset {
            Reset::Earliest => State::Earliest,
            Reset::Latest => State::Latest { since: wall, is_delayed: false },
            Reset::ByDuration(millis) => {
                let since = Timestamp(wall.0.saturating_sub(millis).max(0));
                State::Latest { since, is_delayed: true }
            }
            Reset::None => {
                let text =
                    format!("Undefined offset with no reset policy for partitions: [{name}]");
                return Err(ClientError::refused(ErrorCode::OffsetOutOfRange, text));
            }
        };
        self.set(name, state);
        Ok(())
    }

    fn set(&mut self, name: TopicPartition, state: State) {
        let (retry_at, last_served) = (Duration::ZERO, Duration::ZERO);
        let topic_id = self.partitions.get(&name).and_then(|partition| partition.topic_id);
        self.partitions.insert(
            name,
            Partition { state, ahead: None, topic_id, retry_at, last_served, turn: None },
        );
    }

    /// Moves the position as far as the caller has read.
    pub fn advance(&mut self, fetched: &Fetched) {
        if let Some(partition) = self.partitions.get_mut(&fetched.name) {
            partition.state = State::At(fetched.position);
        }
    }

    /// Moves the position past all that was handed out, and returns it if it is known.
    pub fn pass_fetched(&mut self, name: &TopicPartition) -> Option<i64> {
        let partition = self.partitions.get_mut(name)?;
        partition.state = partition.ahead.take().map_or(partition.state, State::At);
        let State::At(position) = partition.state else { return None };
        Some(position.offset)
    }

    /// Forgets what was handed out: whatever the caller has not taken is fetched again.
    pub fn rewind(&mut self) {
        self.partitions.values_mut().for_each(|partition| partition.ahead = None);
    }

    /// Notes which partitions exist at the beginning.
    pub fn note_first_metadata(&mut self, metadata: &Metadata) {
        let counts =
            metadata.topics.keys().map(|it| (it.to_string(), metadata.partition_count(it)));
        self.first_counts.get_or_insert_with(|| counts.collect());
    }

    /// A request for each leader that has none in flight.
    pub fn requests(&mut self, metadata: &Metadata, now: Duration) -> Vec<(i32, Request)> {
        let mut by_leader = SortedMap::<i32, Vec<Wanted<'_>>>::new();
        for (name, partition) in &mut self.partitions {
            let topic_id = metadata.topics.get(&name.topic).map(|topic| topic.id);
            if topic_id.zip(partition.topic_id).is_some_and(|(new, old)| new != old) {
                if let Some(failures) = &mut self.failures {
                    let text = format!("{name} was deleted and created again.");
                    failures.push((
                        name.clone(),
                        ClientError::refused(ErrorCode::UnknownTopicId, text),
                    ));
                    continue;
                }
                self.warnings.push(format!("{name} was deleted and created again."));
                Loss::Recreated.add_to(&mut self.losses, name);
                (partition.state, partition.ahead) = (State::Earliest, None);
            }
            partition.topic_id = topic_id.filter(|id| !id.is_nil()).or(partition.topic_id);
            let state = partition.ahead.map_or(partition.state, State::At);
            if let (Some(ends), State::At(position)) = (&self.ends, state)
                && ends.get(name).is_none_or(|end| position.offset >= *end)
            {
                continue;
            }
            if self.paused.contains(name) {
                continue;
            }
            let Some(leader) = metadata.leader(&name.topic, name.partition) else {
                self.needs_metadata = true;
                partition.delay();
                continue;
            };
            let wanted = by_leader.entry(leader.id).or_default();
            if partition.retry_at <= now && !self.in_flight.contains_key(&leader.id) {
                let order = (partition.turn, partition.last_served);
                wanted.push(Wanted { name, state, leader, order });
            }
        }
        // The limit is for the responses of all leaders together.
        let leaders = i32::try_from(by_leader.len()).unwrap_or(i32::MAX).max(1);
        let mut requests = Vec::new();
        for (leader, mut wanted) in by_leader.into_iter().filter(|(_, all)| !all.is_empty()) {
            let is_lookup = |one: &Wanted<'_>| !matches!(one.state, State::At(_));
            let request = if wanted.iter().any(is_lookup) {
                wanted.retain(is_lookup);
                Request::Offsets(offsets_request(&self.settings, &wanted))
            } else {
                wanted.order_by_key(|one| one.order);
                wanted.truncate(self.max_partitions);
                Request::Fetch(fetch_request(&self.settings, &wanted, leaders))
            };
            let states = wanted.iter().map(|one| (one.name.clone(), one.state));
            self.in_flight.insert(leader, states.collect());
            requests.push((leader, request));
        }
        requests
    }

    /// The partitions of a request that have not moved since it was made.
    fn take_in_flight(&mut self, leader: i32) -> SortedMap<TopicPartition, State> {
        let mut asked = self.in_flight.remove(&leader).unwrap_or_default();
        asked.retain(|name, state| {
            self.partitions.get(name).is_some_and(|it| it.state == *state && it.ahead.is_none())
        });
        asked
    }

    /// Lets partitions wait after a temporary error, and returns any other.
    fn retry<'n>(
        &mut self,
        names: impl IntoIterator<Item = &'n TopicPartition>,
        error: ClientError,
        now: Duration,
    ) -> Result<(), ClientError> {
        let codes = [
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::ReplicaNotAvailable,
            ErrorCode::RequestTimedOut,
            ErrorCode::UnknownServerError,
        ];
        if !error.may_pass() && !error.code().is_some_and(|code| codes.contains(&code)) {
            return Err(error);
        }
        self.needs_metadata = true;
        for name in names {
            if let Some(partition) = self.partitions.get_mut(name) {
                partition.retry_at = now + BACKOFF;
                partition.delay();
            }
        }
        Ok(())
    }

    pub fn handle_offsets(
        &mut self,
        leader: i32,
        response: Result<ListOffsetsResponse, ClientError>,
        now: Duration,
    ) -> Result<(), ClientError> {
        let asked = self.take_in_flight(leader);
        let response = match response {
            Ok(response) => response,
            Err(error) => return self.retry(asked.keys(), error, now),
        };
        for topic in &response.topics {
            for found in &topic.partitions {
                let name = TopicPartition::new(&*topic.name, found.partition_index);
                let Some(state) = asked.get(&name) else { continue };
                if let Err(error) = check(found.error_code, None) {
                    self.retry([&name], error, now)?;
                    continue;
                }
                let state = match (*state, found.offset) {
                    (State::Since { end, .. }, ..0) => State::At(Position::at(end)),
                    (State::Since { end, .. }, offset) => State::At(Position::at(offset.min(end))),
                    (_, ..0) => {
                        self.retry([&name], ErrorCode::OffsetNotAvailable.into(), now)?;
                        continue;
                    }
                    (State::Latest { since, is_delayed: true }, end) => State::Since { since, end },
                    (_, offset) => State::At(Position::at(offset)),
                };
                if let State::At(position) = state
                    && let Some(missing) = self.out_of_range.remove(&name)
                {
                    self.note_jump(&name, missing, position.offset);
                }
                self.set(name, state);
            }
        }
        Ok(())
    }

    /// Records the loss when a reset has moved the position away from an offset that was out of range.
    fn note_jump(&mut self, name: &TopicPartition, from: i64, to: i64) {
        if to < from {
            return Loss::Truncated(to).add_to(&mut self.losses, name);
        }
        let start = self.starts.get(name).copied().unwrap_or(0);
        // The group's offset was out of range from the beginning, and its policy is to skip records.
        if from < start && self.settings.reset != Reset::Earliest {
            return;
        }
        let end = self.ends.as_ref().and_then(|ends| ends.get(name).copied()).unwrap_or(i64::MAX);
        let deleted = from.max(start)..to.min(end);
        if !deleted.is_empty() {
            Loss::Deleted(deleted).add_to(&mut self.losses, name);
        }
    }

    /// Returns the records of a response.
    pub fn handle_fetch(
        &mut self,
        leader: i32,
        response: Result<FetchResponse, ClientError>,
        (now, wall): (Duration, Timestamp),
    ) -> Result<Vec<Fetched>, ClientError> {
        let mut asked = self.take_in_flight(leader);
        let mut fetched = Vec::new();
        let response = match response.and_then(|it| check(it.error_code, None).map(|()| it)) {
            Ok(response) => response,
            Err(error) => return self.retry(asked.keys(), error, now).map(|()| fetched),
        };
        for topic in response.responses {
            for data in topic.partitions {
                let name = TopicPartition::new(&*topic.topic, data.partition_index);
                let Some(State::At(position)) = asked.remove(&name) else { continue };
                let handled = match check(data.error_code, None) {
                    Ok(()) => {
                        self.receive(name.clone(), position, data, now).map(|it| fetched.extend(it))
                    }
                    Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                        if position.epoch >= 0 || self.ends.is_some() {
                            let offset = position.offset;
                            self.warnings.push(format!(
                                "{name} no longer has offset {offset}; auto.offset.reset applies."
                            ));
                        }
                        self.out_of_range.insert(name.clone(), position.offset);
                        self.reset(name.clone(), self.settings.reset, wall)
                    }
                    Err(error) => self.retry([&name], error, now),
                };
                if let Err(error) = handled {
                    let Some(failures) = &mut self.failures else { return Err(error) };
                    failures.push((name.clone(), error));
                    self.remove(&name);
                }
            }
        }
        Ok(fetched)
    }

    fn receive(
        &mut self,
        name: TopicPartition,
        position: Position,
        mut data: PartitionData,
        now: Duration,
    ) -> Result<Option<Fetched>, ClientError> {
        let end = data.diverging_epoch.end_offset;
        if end >= 0 {
            // After an unclean election, other records take the offsets of those that were lost.
            if end < position.offset {
                Loss::Truncated(end).add_to(&mut self.losses, &name);
                self.warnings.push(format!("{name} was truncated; reading continues at {end}."));
            }
            self.seek(name, end.min(position.offset));
            return Ok(None);
        }
        data.aborted_transactions.take_if(|_| !self.settings.read_committed);
        let Some(partition) = self.partitions.get_mut(&name) else { return Ok(None) };
        let mut fetched = Fetched::new(name, position, data)?;
        if let Some(fetched) = &mut fetched {
            if let Some(end) = self.ends.as_mut().and_then(|ends| ends.get_mut(&fetched.name)) {
                fetched.stop_at(*end);
                if let Some(catch_ups) = &mut self.catch_ups {
                    let catch_up = catch_ups.entry(fetched.name.clone()).or_default();
                    catch_up.note(fetched);
                    if fetched.end.offset >= *end {
                        match catch_up.extend(*end) {
                            Ok(new_end) => *end = new_end,
                            Err(loss) => loss.add_to(&mut self.losses, &fetched.name),
                        }
                    }
                }
            }
            (partition.ahead, partition.last_served) = (Some(fetched.end), now);
        }
        Ok(fetched)
    }
}

fn offsets_request(settings: &FetchSettings, wanted: &[Wanted<'_>]) -> ListOffsetsRequest {
    let partition = |one: &Wanted<'_>| ListOffsetsPartition {
        partition_index: one.name.partition,
        current_leader_epoch: one.leader.epoch,
        timestamp: match one.state {
            State::Earliest => EARLIEST,
            State::Since { since, .. } => since.0,
            State::Latest { .. } | State::At(_) => LATEST,
        },
        ..Default::default()
    };
    let topics = wanted.chunk_by(|a, b| a.name.topic == b.name.topic).filter_map(|all| {
        let (name, partitions) = ((&all.first()?.name.topic).into(), all.iter().map(partition));
        Some(ListOffsetsTopic { name, partitions: partitions.collect(), ..Default::default() })
    });
    ListOffsetsRequest {
        replica_id: -1,
        // With `read_committed`, the end is where the oldest open transaction begins.
        isolation_level: i8::from(settings.read_committed),
        topics: topics.collect(),
        timeout_ms: LOOKUP_TIMEOUT_MS,
        ..Default::default()
    }
}

fn fetch_request(settings: &FetchSettings, wanted: &[Wanted<'_>], leaders: i32) -> FetchRequest {
    let partition = |one: &Wanted<'_>| {
        let State::At(position) = one.state else { return None };
        Some(FetchPartition {
            partition: one.name.partition,
            current_leader_epoch: one.leader.epoch,
            fetch_offset: position.offset,
            last_fetched_epoch: position.epoch,
            partition_max_bytes: settings.partition_max_bytes,
            ..Default::default()
        })
    };
    let topics = wanted.chunk_by(|a, b| a.name.topic == b.name.topic).filter_map(|all| {
        let topic = (&all.first()?.name.topic).into();
        let partitions = all.iter().filter_map(partition).collect();
        Some(FetchTopic { topic, partitions, ..Default::default() })
    });
    FetchRequest {
        max_wait_ms: i32::try_from(settings.max_wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: settings.min_bytes,
        max_bytes: (settings.max_bytes / leaders).max(1),
        isolation_level: i8::from(settings.read_committed),
        topics: topics.collect(),
        ..Default::default()
    }
}
