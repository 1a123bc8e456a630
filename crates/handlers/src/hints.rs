//! Turns what handlers see into the events of hints. Each call does nothing if hints are off.

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::RequestContext;
use crate::broker::BrokerParts;
use crate::broker::activity::{MemberRequest, Recorder};
use crate::broker::faults::apis::is_client_id_of_nodes;
use crate::broker::fetch_sessions::FetchContext;
use crate::broker::hints::{Client, Event, Hints, Limit, MIN_WAIT, similar_topic};
use crate::config::keys;
use crate::config::listeners::Endpoint;
use crate::log::AppendError;
use crate::partition::{LogOffsetSnapshot, Partition, PartitionError, Readable};
use crate::protocol::apis::Api;
use crate::protocol::messages::metadata_request::MetadataRequest;
use crate::protocol::{ApiError, ErrorCode};
use crate::records::append_plan::ValidateError;
use crate::types::{Offset, TopicPartition};
use ottla_metadata::cluster::{ClusterImage, ConfigResource};

/// Maximum number of partitions of a fetch that are looked at for open transactions.
const MAX_BLOCKED: usize = 100;
/// Time between two reports of the same wait.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// What a connection has sent so far.
struct Sent {
    has_arrived: AtomicBool,
    /// `None` for a connection of a node.
    recorder: Option<Recorder>,
    /// Where its last fetch had read all that is stable.
    blocked: Mutex<Vec<Wait>>,
}

#[derive(Clone, Copy)]
struct Wait {
    /// The hash of the partition and the offset.
    key: u64,
    since: Duration,
    next_report: Duration,
}

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl RequestContext<'_> {
    /// False for requests of nodes, and of the web UI.
    pub fn is_of_client(&self) -> bool {
        (self.is_forwarded || !self.is_for_controller()) && !is_client_id_of_nodes(self.client_id)
    }

    /// `None` if they are off, or the request is not a client's.
    #[inline]
    pub fn hints(&self) -> Option<&Arc<Hints>> {
        self.broker.hints.as_ref().filter(|_| self.is_of_client())
    }

    pub fn client(&self) -> Client {
        Client::new(self.client_id, self.connection.peer.ip())
    }

    #[inline]
    pub fn hint(&self, event: impl FnOnce(Client) -> Event) {
        if let Some(hints) = self.hints() {
            hints.report(event(self.client()));
        }
    }

    #[inline]
    fn sent(&self) -> Option<&Sent> {
        let hints = self.broker.hints.as_ref()?;
        let sent = self.connection.history.get_or_init(|| {
            let is_recorded = self.is_of_client() && !self.is_forwarded;
            Arc::new(Sent {
                has_arrived: AtomicBool::new(false),
                recorder: is_recorded.then(|| hints.activity.open(self.client_id)),
                blocked: Mutex::default(),
            })
        });
        sent.downcast_ref()
    }

    /// `None` if hints are off, or the connection is not a client's.
    #[inline]
    pub fn recorder(&self) -> Option<&Recorder> {
        self.sent()?.recorder.as_ref()
    }

    /// For a request of a group's member.
    pub fn note_member(&self, group: &Arc<str>, member: &str, request: MemberRequest) {
        let is_new = self.recorder().is_some_and(|it| it.member(group, member, request));
        if let Some(hints) = self.hints()
            && (is_new || !matches!(request, MemberRequest::Other))
        {
            hints.watch_group(group);
        }
    }

    /// For each request, if hints are on.
    pub(super) fn note_request(&self) {
        let Some(sent @ Sent { recorder: Some(recorder), .. }) = self.sent() else { return };
        recorder.request();
        let goes_to_any_node = matches!(
            self.api,
            Api::ApiVersions
                | Api::SaslHandshake
                | Api::Metadata
                | Api::DescribeCluster
                | Api::FindCoordinator
                | Api::InitProducerId
                | Api::GetTelemetrySubscriptions
                | Api::PushTelemetry
        );
        if !goes_to_any_node && !sent.has_arrived.swap(true, Ordering::Relaxed) {
            self.hint(|client| {
                Event::Arrived(client.address, self.connection.listener.name.clone())
            });
        }
    }

    /// For a Metadata. One that names no topics may be a probe, and one with a topic that is missing
    /// or has no leader is repeated for that reason.
    pub fn note_metadata(&self, request: &MetadataRequest, image: &ClusterImage) {
        if self.hints().is_none() {
            return;
        }
        let mut leads = false;
        for topic in request.topics.iter().flatten() {
            let Some(topic) = topic.name.as_ref().and_then(|name| image.topic(name)) else {
                return;
            };
            for partition in &topic.partitions {
                let Some(leader) = partition.leader else { return };
                leads |= leader == self.broker.node_id;
            }
        }
        if leads {
            self.note_directed(image);
        }
    }

    /// For a response that sends the client to this node.
    pub fn note_directed(&self, image: &ClusterImage) {
        let listener = &self.connection.listener.name;
        let own = image.broker(self.broker.node_id).and_then(|it| it.address(listener));
        let (Some((host, port)), Some(_)) = (own, self.hints()) else { return };
        let config = self.broker.config.current();
        let port_in =
            |all: &[Endpoint]| all.iter().find(|it| it.listener == *listener).map(|it| it.port);
        let bound = port_in(&config.node().listeners);
        let is_same_port =
            bound == Some(port) || bound == port_in(&config.node().advertised_listeners);
        let is_local = ["localhost", "127.0.0.1", "::1"].contains(&host);
        if !(is_same_port && is_local && self.connection.peer.ip().is_loopback()) {
            let advertised = format!("{host}:{port}");
            self.hint(|client| Event::Directed { client, listener: listener.clone(), advertised });
        }
    }

    /// For a consumer's read of a partition.
    pub fn note_read(&self, partition: &TopicPartition, offset: Offset, readable: &Readable) {
        let offsets = &readable.offsets;
        let end = readable.slice.as_ref().map_or(offset, |slice| slice.end_offset);
        if self.recorder().is_some_and(|it| it.read(partition, Some((offset, end)))) {
            let (is_late, is_at_end) =
                (offset > offsets.log_start, offset == offsets.high_watermark);
            self.hint(|client| Event::Began {
                client,
                partition: partition.clone(),
                offset,
                is_late,
                is_at_end,
            });
        }
    }

    /// For the end of a fetch with `read_committed`. A partition that waits is not read again, so this
    /// looks at each of its session.
    pub fn note_committed_fetch(&self, fetch: &FetchContext) {
        let Some(sent) = self.sent() else { return };
        let now = self.broker.clock.monotonic();
        let mut blocked = sent.blocked.lock();
        let before = std::mem::take(&mut *blocked);
        for (_, entry) in fetch.session.slots().take(MAX_BLOCKED) {
            let (Some(partition), offset) = (&entry.state.partition, entry.wanted.fetch_offset)
            else {
                continue;
            };
            let LogOffsetSnapshot { last_stable, high_watermark, .. } = partition.offsets();
            if offset != last_stable || offset == high_watermark {
                continue;
            }
            let key = hash(&(partition.name(), offset));
            let known = before.iter().find(|it| it.key == key).copied();
            let mut wait = known.unwrap_or(Wait { key, since: now, next_report: now + MIN_WAIT });
            if now >= wait.next_report {
                wait.next_report = now + REPORT_INTERVAL;
                self.note_held_back(partition, offset, now.saturating_sub(wait.since));
            }
            blocked.push(wait);
        }
    }

    fn note_held_back(&self, partition: &Partition, offset: Offset, waited: Duration) {
        let mut producers = partition.producers().into_iter();
        if let Some((producer, _)) = producers.find(|(_, it)| it.transaction_start == Some(offset))
        {
            let partition = partition.name().clone();
            self.hint(|client| Event::HeldBack { client, partition, offset, producer, waited });
        }
    }

    /// For a batch that was not appended.
    pub fn note_append_error(&self, partition: &TopicPartition, error: &PartitionError) {
        let topic = Arc::clone(&partition.topic);
        match *error {
            PartitionError::NotEnoughReplicas { in_sync, min_in_sync: min } => {
                let partition = partition.clone();
                self.hint(|client| Event::TooFewInSync { client, partition, in_sync, min });
            }
            PartitionError::Append(AppendError::TooLargeForSegment { size, limit: max }) => {
                self.hint(|client| Event::BatchTooLarge {
                    client,
                    topic,
                    size,
                    max,
                    limit: Limit::Segment,
                });
            }
            PartitionError::Append(AppendError::Invalid(ValidateError::TooLarge {
                size,
                limit,
            })) => {
                self.hint(|client| {
                    let image = self.image();
                    let own = image.settings(&ConfigResource::topic(Arc::clone(&topic)));
                    let is_own = own.is_some_and(|it| it.contains_key("max.message.bytes"));
                    let (max, limit) =
                        (limit as u64, if is_own { Limit::OfTopic } else { Limit::OfBroker });
                    Event::BatchTooLarge { client, topic, size, max, limit }
                });
            }
            _ => {}
        }
    }
}

/// Reports what has become of topics that a client has asked for. It can outlive the request.
pub struct Creations {
    broker: Arc<BrokerParts>,
    client: Option<Client>,
}

impl Creations {
    pub fn of(context: &RequestContext<'_>) -> Self {
        Self {
            broker: Arc::clone(context.broker),
            client: context.hints().map(|_| context.client()),
        }
    }

    /// For a topic that was created automatically.
    pub fn created(&self, topic: &str) {
        self.report(|client, image| {
            let others = image.topics.values().map(|it| &it.name);
            let other = Arc::clone(similar_topic(topic, others)?);
            Some(Event::CreatedSimilar { client, topic: topic.into(), other })
        });
    }

    /// For a topic that was not created. `replicas` is -1 for the default, and else from the request
    /// or from a `setting`.
    pub fn refused(
        &self,
        topic: &str,
        error: &ApiError,
        replicas: i16,
        setting: Option<&'static str>,
    ) {
        if error.code != ErrorCode::InvalidReplicationFactor {
            return;
        }
        self.report(|client, image| {
            let default = keys::DEFAULT_REPLICATION_FACTOR;
            let (replicas, setting) = match replicas {
                -1 => {
                    (self.broker.config.current().get(default).try_into().ok()?, Some(default.name))
                }
                _ => (replicas, setting),
            };
            let brokers = image.brokers.len();
            (usize::try_from(replicas).ok()? > brokers).then(|| Event::TooFewBrokers {
                client,
                topic: topic.into(),
                replicas,
                brokers,
                setting,
            })
        });
    }

    fn report(&self, event: impl FnOnce(Client, &ClusterImage) -> Option<Event>) {
        if let (Some(hints), Some(client)) = (&self.broker.hints, &self.client)
            && let Some(event) = event(client.clone(), &self.broker.controller.image())
        {
            hints.report(event);
        }
    }
}
