//! Follows what the broker knows about the service: its requests, fetches, commits, transactions and records.

use std::net::SocketAddr;

use ottla_client::consumer::{FetchSettings, RangeReader};
use ottla_client::{groups, offsets, transactions};
use ottla_formats::schemas::{Decoder, Part};
use ottla_protocol::messages::list_transactions_request::ListTransactionsRequest;
use ottla_records::record::Record;
use ottla_system::sys::clock::wall_now;
use ottla_types::{SortedMap, SortedSet, TopicPartition};
use serde_json::Value;

use crate::Error;
use crate::control::Control;
use crate::judge::item::{Item, text_of};
use crate::timeline::{Activity, Event, Lane, Timeline};

/// A run may have this many records, of this size in total.
const MAX_RECORDS: usize = 1_000_000;
const MAX_BYTES: usize = 256 << 20;
/// The service may use this many groups in a run.
const MAX_GROUPS: usize = 100;

const JOINS: [&str; 4] =
    ["JoinGroup", "SyncGroup", "ConsumerGroupHeartbeat", "StreamsGroupHeartbeat"];
const COMMITS: [&str; 2] = ["OffsetCommit", "TxnOffsetCommit"];
/// A consumer sends these requests while it is still finding its place.
const LOOKUPS: [&str; 5] =
    ["FindCoordinator", "JoinGroup", "SyncGroup", "OffsetFetch", "ListOffsets"];
/// These errors are part of every start, and explain nothing.
const USUAL_ERRORS: [&str; 5] = [
    "MEMBER_ID_REQUIRED",
    "UNKNOWN_TOPIC_OR_PARTITION",
    "UNSUPPORTED_VERSION",
    "COORDINATOR_NOT_AVAILABLE",
    "CONCURRENT_TRANSACTIONS",
];

/// These are the committed offsets, by group and partition.
pub type Commits = SortedMap<(String, TopicPartition), i64>;

/// This is what has happened to one partition during a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Log {
    /// The offset of the first record of this run. Those before it are the seed's.
    pub start: i64,
    /// The offset after the last committed record. A transaction's marker can follow.
    pub end: i64,
    /// The number of committed records since `start`.
    pub records: usize,
    position: i64,
}

/// This is what one connection has fetched from one partition.
#[derive(Clone, Debug)]
pub struct Fetch {
    /// The partition.
    pub partition: TopicPartition,
    /// The lowest offset.
    pub first: i64,
    /// The offset after the last fetch.
    pub next: i64,
    /// The time of the first fetch, in milliseconds since 1970.
    pub time_ms: i64,
    /// The index of the instance that has the connection.
    pub instance: usize,
}

/// This tells which instance has the connection with a port.
pub type Owner<'o> = &'o mut dyn FnMut(u16) -> usize;

/// These are the kinds of news in one look at the broker.
#[derive(Clone, Copy, Debug, Default)]
pub struct News {
    /// A group has committed a new offset.
    pub commit: bool,
    /// The service has fetched input that it had never fetched.
    pub fetch: bool,
    /// A consumer has joined a group or looked up offsets.
    pub lookup: bool,
    /// The service has written a result.
    pub result: bool,
}

/// A watch has everything that the broker has shown of one run.
#[derive(Default)]
pub struct Watch {
    /// The APIs that the service has called.
    pub apis: SortedSet<String>,
    /// The groups that it has joined.
    pub member_of: SortedSet<String>,
    /// The instance of each member, by its group and id.
    pub members: SortedMap<(String, String), usize>,
    /// The instance that has last taken each transactional id.
    pub producers: SortedMap<String, usize>,
    /// The lowest `acks` with which it has written to each topic, unless that is `all`.
    pub weak_acks: SortedMap<String, i64>,
    /// The input topics that it has read with `read_uncommitted`.
    pub read_uncommitted: SortedSet<String>,
    /// What has happened when.
    pub timeline: Timeline,
    /// The groups whose offsets are followed.
    pub committers: SortedSet<String>,
    /// The number of its requests that have failed without a fault rule, by API and error.
    pub errors: SortedMap<(String, String), usize>,
    /// The number of its requests that have ended, by the fault rule that fired last.
    pub ended_by_rule: SortedMap<u64, u64>,
    /// The time at which its latest request arrived, in milliseconds since 1970.
    pub last_request_ms: i64,
    /// Its committed offsets.
    pub commits: Commits,
    /// The transactional ids of its open transactions.
    pub open_transactions: Vec<String>,
    /// Its fetches of the input topics.
    pub fetches: Vec<Fetch>,
    /// The highest offset that it has fetched from each input partition.
    pub fetched: SortedMap<TopicPartition, i64>,
    /// All partitions.
    pub logs: SortedMap<TopicPartition, Log>,
    /// The records that it has written to topics that may have results.
    pub records: SortedMap<String, Vec<Item>>,
    /// The topic of the latest of those records.
    pub last_written: Option<String>,
    inputs: SortedSet<String>,
    ignored: Vec<String>,
    decoders: SortedMap<String, Option<Decoder<'static>>>,
    /// The offset after the last fetch, by a connection's port and the partition.
    positions: SortedMap<(u16, TopicPartition), i64>,
    last_request_id: u64,
    size: (usize, usize),
}

impl Watch {
    /// Begins at the current end of each partition.
    pub fn new(
        control: &mut Control,
        inputs: SortedSet<String>,
        ignored: Vec<String>,
    ) -> Result<Self, Error> {
        let at = |end| Log { start: end, end, records: 0, position: end };
        let logs =
            stable_offsets(control)?.into_iter().map(|(name, it)| (name, at(it.end))).collect();
        Ok(Self { logs, inputs, ignored, ..Self::default() })
    }

    /// Looks at the broker again. The records come last, so that they include all that preceded the commits.
    pub fn update(&mut self, control: &mut Control, owner: Owner<'_>) -> Result<News, Error> {
        let mut news = News::default();
        for request in control.list("requests", &format!("?after={}", self.last_request_id))? {
            let instance = owner(port_of(&request));
            news.lookup |= self.note_request(&request, instance)?;
            self.note_settings(&request);
        }
        news.fetch = self.note_fetches(&control.list("fetches", "")?, owner);
        if self.apis.contains("InitProducerId") {
            let state_filters =
                ["Ongoing", "PrepareCommit", "PrepareAbort"].map(Into::into).to_vec();
            let request = ListTransactionsRequest { state_filters, ..Default::default() };
            let open = transactions::list(&mut control.client, &request)?;
            self.open_transactions =
                open.iter().map(|it| it.1.transactional_id.to_string()).collect();
        }
        news.commit = self.read_commits(control)?;
        news.result = self.read_records(control)?;
        Ok(news)
    }

    /// Looks only at the committed offsets. Returns true if one has advanced.
    pub fn read_commits(&mut self, control: &mut Control) -> Result<bool, Error> {
        let mut has_advanced = false;
        for group in &self.committers {
            for (partition, committed) in groups::committed(&mut control.client, group)? {
                let before =
                    self.commits.insert((group.clone(), partition.clone()), committed.offset);
                if before != Some(committed.offset) {
                    let text =
                        format!("Group {group:?} is at offset {} of {partition}", committed.offset);
                    self.timeline.add(Event::at(wall_now().0, Lane::Offsets, text));
                }
                has_advanced |= before.is_none_or(|before| before < committed.offset);
            }
        }
        Ok(has_advanced)
    }

    /// Returns true if the request was a lookup.
    fn note_request(&mut self, request: &Value, instance: usize) -> Result<bool, Error> {
        let api = request["api"].as_str().unwrap_or_default();
        self.last_request_id = request["id"].as_u64().unwrap_or_default();
        self.last_request_ms =
            self.last_request_ms.max(request["time_ms"].as_i64().unwrap_or_default());
        self.apis.insert(api.to_owned());
        match (request["rule"].as_u64(), request["error"].as_str()) {
            (Some(rule), _) => *self.ended_by_rule.entry(rule).or_default() += 1,
            // This is how a member learns of any rebalance.
            (None, Some("REBALANCE_IN_PROGRESS")) if api == "Heartbeat" => {}
            (None, Some(error)) if !USUAL_ERRORS.contains(&error) => {
                *self.errors.entry((api.to_owned(), error.to_owned())).or_default() += 1;
            }
            _ => {}
        }
        let mut is_new_member = false;
        if let Some((group, member)) = request["group"].as_str().zip(request["member"].as_str()) {
            is_new_member =
                self.members.insert((group.to_owned(), member.to_owned()), instance).is_none();
        }
        if let Some(id) = request["transactional_id"].as_str().filter(|_| api == "InitProducerId") {
            self.producers.insert(id.to_owned(), instance);
        }
        if let Some(event) = event_of(request, instance, is_new_member) {
            self.timeline.add(event);
        }
        if let Some(group) = request["group"].as_str() {
            if JOINS.contains(&api) {
                self.member_of.insert(group.to_owned());
            } else if COMMITS.contains(&api) {
                self.committers.insert(group.to_owned());
            }
        }
        if self.member_of.len().max(self.committers.len()) > MAX_GROUPS {
            return Err(Error::Unjudged(format!(
                "The service uses more than {MAX_GROUPS} groups."
            )));
        }
        Ok(LOOKUPS.contains(&api) || is_new_member)
    }

    fn note_settings(&mut self, request: &Value) {
        for topic in topics_of(request) {
            if let Some(acks @ 0..) = request["acks"].as_i64() {
                let lowest = self.weak_acks.entry(topic.to_owned()).or_insert(acks);
                *lowest = acks.min(*lowest);
            } else if request["isolation_level"] == "read_uncommitted"
                && self.inputs.contains(topic)
            {
                self.read_uncommitted.insert(topic.to_owned());
            }
        }
    }

    /// Returns true if an instance has sent a request as the member of a group.
    pub fn has_member_of(&self, instance: usize) -> bool {
        self.members.values().any(|it| *it == instance)
    }

    /// Returns true if the service has fetched further than before.
    fn note_fetches(&mut self, listed: &[Value], owner: Owner<'_>) -> bool {
        let read = |it: &Value| {
            let topic = it["topic"].as_str().filter(|topic| self.inputs.contains(*topic))?;
            let fetch = Fetch {
                partition: TopicPartition::new(topic, it["partition"].as_i64()? as i32),
                first: it["first_offset"].as_i64()?,
                next: it["next_offset"].as_i64()?,
                time_ms: it["first_time_ms"].as_i64()?,
                instance: owner(port_of(it)),
            };
            let before = self.positions.insert((port_of(it), fetch.partition.clone()), fetch.next);
            if before.unwrap_or(fetch.first) != fetch.next {
                let text = format!("Fetched {} up to offset {}", fetch.partition, fetch.next);
                let lane = Lane::Instance(fetch.instance, Activity::Fetch);
                self.timeline.add(Event::at(it["last_time_ms"].as_i64()?, lane, text));
            }
            Some(fetch)
        };
        self.fetches = listed.iter().filter_map(read).collect();
        let mut is_further = false;
        for fetch in &self.fetches {
            let highest = self.fetched.entry(fetch.partition.clone()).or_insert(-1);
            is_further |= fetch.next > *highest;
            *highest = fetch.next.max(*highest);
        }
        is_further
    }

    /// Reads what a `read_committed` consumer would. Returns true if there was a new result.
    fn read_records(&mut self, control: &mut Control) -> Result<bool, Error> {
        let mut ranges = Vec::new();
        for (name, offsets) in stable_offsets(control)? {
            let log = self.logs.entry(name.clone()).or_default();
            // Kafka Streams deletes the records of its repartition topics.
            let range = log.position.max(offsets.start)..offsets.end;
            log.position = offsets.end;
            if !range.is_empty() {
                ranges.push((name, range));
            }
        }
        if ranges.is_empty() {
            return Ok(false);
        }
        let topics = SortedSet::from_iter(ranges.iter().map(|it| it.0.topic.to_string()));
        let settings = FetchSettings { read_committed: true, ..Default::default() };
        let mut reader =
            RangeReader::new(&mut control.client, topics.into_iter().collect(), settings)?;
        for (name, range) in ranges {
            reader.add(name, range);
        }
        let before = self.size;
        while let Some((name, fetched)) = reader.next()? {
            let is_result = self.is_result_topic(&name.topic);
            if is_result || fetched.is_ok() {
                fetched?
                    .read(|record, _| self.add(control, &name, record, is_result).map(|()| true))?;
            }
        }
        reader.close(&mut control.client);
        Ok(self.size != before)
    }

    fn add(
        &mut self,
        control: &Control,
        name: &TopicPartition,
        record: &Record<'_>,
        is_result: bool,
    ) -> Result<(), Error> {
        let log = self.logs.entry(name.clone()).or_default();
        (log.end, log.records) = (record.offset.0 + 1, log.records + 1);
        if !is_result {
            return Ok(());
        }
        let topic = name.topic.to_string();
        let decoder = self.decoders.entry(topic.clone()).or_insert_with(|| control.decoder(&topic));
        let mut text = |part, bytes: Option<&[u8]>| match decoder
            .as_mut()
            .and_then(|it| it.decode(record, part))
            .map(|it| it.json)
        {
            Some(Ok(json)) => Ok(Some(json)),
            Some(Err(error)) if error.is_outage() => {
                Err(Error::Failed(format!("A record in {topic} cannot be decoded: {error}")))
            }
            // A number or a dead letter can look like a schema id.
            _ => Ok(bytes.map(text_of)),
        };
        let item =
            Item { key: text(Part::Key, record.key)?, value: text(Part::Value, record.value)? };
        let bytes: usize = item.key.iter().chain(&item.value).map(String::len).sum();
        self.size = (self.size.0 + 1, self.size.1 + bytes);
        if self.size.0 > MAX_RECORDS || self.size.1 > MAX_BYTES {
            return Err(Error::Unjudged(format!(
                "The service has written more than {MAX_RECORDS} records or {} MiB, the last of them to {topic}.",
                MAX_BYTES >> 20
            )));
        }
        self.last_written = Some(topic.clone());
        self.records.entry(topic).or_default().push(item);
        Ok(())
    }

    fn is_result_topic(&self, topic: &str) -> bool {
        !self.inputs.contains(topic)
            && !self.ignored.iter().any(|it| it == topic)
            && !self.is_of_streams(topic)
    }

    /// Returns true for an internal topic of the service, if that is a Kafka Streams application.
    pub fn is_of_streams(&self, topic: &str) -> bool {
        let is_internal = |rest: &str| {
            let is_of_join =
                rest.to_ascii_lowercase().contains("-subscription-re") && rest.ends_with("-topic");
            rest.starts_with('-')
                && (rest.ends_with("-changelog") || rest.ends_with("-repartition") || is_of_join)
        };
        self.member_of.iter().filter_map(|group| topic.strip_prefix(group)).any(is_internal)
    }

    /// Returns the groups that have committed offsets, each with a topic.
    pub fn committed_topics(&self) -> SortedSet<(String, String)> {
        self.commits.keys().map(|(group, it)| (group.clone(), it.topic.to_string())).collect()
    }

    /// Returns the partitions of these groups and topics that have uncommitted records, with the group and the
    /// first such offset.
    pub fn uncommitted<'w>(
        &'w self,
        topics: &'w SortedSet<(String, String)>,
    ) -> impl Iterator<Item = (&'w str, &'w TopicPartition, i64)> {
        topics.iter().flat_map(move |(group, topic)| {
            let logs =
                self.logs.iter().filter(move |(it, log)| *it.topic == **topic && log.records > 0);
            logs.filter_map(move |(partition, log)| {
                let offset = self
                    .commits
                    .get(&(group.clone(), partition.clone()))
                    .map_or(log.start, |it| *it);
                (offset < log.end).then_some((&**group, partition, offset))
            })
        })
    }
}

/// Returns the client's port in an entry of the broker's lists.
fn port_of(entry: &Value) -> u16 {
    let address = entry["address"].as_str().and_then(|it| it.parse::<SocketAddr>().ok());
    address.map_or(0, |it| it.port())
}

fn topics_of(request: &Value) -> impl Iterator<Item = &str> {
    request["topics"].as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// Returns the event for a request, unless a timeline leaves it out.
fn event_of(request: &Value, instance: usize, is_new_member: bool) -> Option<Event> {
    let (api, error) = (request["api"].as_str()?, request["error"].as_str());
    let activity = match api {
        _ if error == Some("MEMBER_ID_REQUIRED") => return None,
        "Produce" => Activity::Write,
        "OffsetCommit" | "TxnOffsetCommit" | "EndTxn" => Activity::Commit,
        "AddPartitionsToTxn" | "AddOffsetsToTxn" if error.is_some() => Activity::Commit,
        "JoinGroup" | "LeaveGroup" => Activity::Group,
        _ if api.ends_with("Heartbeat") && (error.is_some() || is_new_member) => Activity::Group,
        _ => return None,
    };
    let is_dropped =
        request["responded"] == false && (request["acks"] != 0 || !request["rule"].is_null());
    let failure = error.or_else(|| is_dropped.then_some("no response"));
    let mut text = api.to_owned();
    if activity == Activity::Write {
        text = format!("{text} to {}", Vec::from_iter(topics_of(request)).join(", "));
    }
    text.extend(failure.map(|it| format!(": {it}")));
    Some(Event {
        lane: Lane::Instance(instance, activity),
        time_ms: request["time_ms"].as_i64()?,
        duration_ms: request["duration_ms"].as_f64()? as i64,
        text,
        has_failed: failure.is_some(),
    })
}

/// Returns the offsets of all partitions, except those of the broker's own topics.
fn stable_offsets(
    control: &mut Control,
) -> Result<Vec<(TopicPartition, offsets::LogOffsets)>, Error> {
    let mut names = SortedSet::new();
    for topic in control.client.topics()? {
        let name = topic.name.as_deref().unwrap_or_default();
        if !ottla_operations::topics::is_internal(name, topic.is_internal) {
            names.extend(
                topic.partitions.iter().map(|it| TopicPartition::new(name, it.partition_index)),
            );
        }
    }
    let all = offsets::log_offsets(&mut control.client, &names, true)?;
    all.into_iter().map(|(name, offsets)| Ok((name, offsets?))).collect()
}
