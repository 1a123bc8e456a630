//! What handlers and coordinators tell those who watch the broker.
//!
//! An event says what has happened, with the values that its handler has at hand. It does not know
//! who listens: hints, reports, waits and charts are in the crate `ottla-diagnostics`.

use std::any::Any;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::group::command::{FetchedOffset, GroupEvent};
use ottla_metadata::cluster::ClusterImage;
use ottla_network::{ConnectionInfo, MismatchObserver};
use ottla_partition::waiters::Isolation;
use ottla_partition::{PartitionError, Readable};
use ottla_protocol::apis::{Api, ListenerKind};
use ottla_protocol::messages::metadata_request::MetadataRequest;
use ottla_protocol::{ErrorCode, RawTaggedField};
use ottla_security::acl::ResourceType;
use ottla_storage::log::OffsetSpec;
use ottla_types::{Offset, ProducerEpoch, ProducerId, TopicPartition};
use parking_lot::Mutex;

use crate::BrokerParts;
use crate::client_ids::{is_client_id_of_nodes, is_key_sample};
use crate::faults::recent::Summary;
use crate::fetch_sessions::FetchContext;
use crate::members::MemberRequest;

/// Receives the events of a node, on the threads that serve clients. It must not block.
pub trait Observer: MismatchObserver + Any {
    fn request(&self, origin: &Origin<'_>, event: Event<'_>);

    fn group(&self, group: &Arc<str>, event: GroupEvent);

    /// Responds to the observer of another node, which asks in a tagged field of DescribeCluster.
    fn respond<'a>(
        &'a self,
        broker: &'a BrokerParts,
        query: &'a RawTaggedField,
    ) -> Pin<Box<dyn Future<Output = Option<RawTaggedField>> + Send + 'a>>;
}

/// The request that has caused an event.
#[derive(Clone, Copy, Debug)]
pub struct Origin<'a> {
    pub broker: &'a BrokerParts,
    pub connection: &'a ConnectionInfo,
    pub client_id: &'a str,
    pub api: Api,
    pub api_version: i16,
    /// Monotonic time of arrival.
    pub received: Duration,
    /// True if another broker has the client's connection.
    pub is_forwarded: bool,
}

impl Origin<'_> {
    /// False for requests of nodes, and of the web UI.
    #[inline]
    pub fn is_of_client(&self) -> bool {
        (self.is_forwarded || matches!(self.connection.listener.kind, ListenerKind::Broker))
            && !is_client_id_of_nodes(self.client_id)
            && !is_key_sample(self.api, self.client_id)
    }
}

pub enum Event<'a> {
    /// The header of a request has been read.
    Received {
        correlation_id: i32,
    },
    /// Its response is ready, or its connection has closed. Only with failures on demand.
    Ended {
        summary: Summary,
        took: Duration,
    },
    /// Its response has an error that clients do not expect. The text is made only on demand.
    Refused(&'a dyn Fn() -> Refusal),
    /// A client wants to log in, and its listener has no SASL.
    UnexpectedSasl,

    /// Not for a retry of a batch that the log has.
    Appended {
        partition: &'a TopicPartition,
        records: u64,
    },
    AppendFailed {
        partition: &'a TopicPartition,
        error: &'a PartitionError,
    },
    /// A new instance of a transactional producer got its epoch.
    ProducerInitialized {
        transactional_id: &'a str,
        id: ProducerId,
        epoch: ProducerEpoch,
    },
    /// A request was refused for its producer's epoch.
    ProducerFenced {
        id: ProducerId,
        epoch: ProducerEpoch,
    },

    /// A consumer's fetch has read a partition. A session reads only those with new records.
    Read {
        partition: &'a TopicPartition,
        offset: Offset,
        readable: &'a Readable,
    },
    /// A member of a share group has acquired records.
    Acquired,
    /// A fetch has ended its wait.
    Fetched {
        fetch: &'a Mutex<FetchContext>,
        isolation: Isolation,
    },
    OffsetListed {
        partition: &'a TopicPartition,
        spec: OffsetSpec,
        offset: Option<Offset>,
    },

    /// This node was named as a coordinator.
    CoordinatorFound(&'a ClusterImage),
    MemberSeen {
        group: &'a str,
        request: MemberRequest,
        /// It is the member's first request to this node.
        is_first: bool,
    },
    /// A client commits offsets, also in a transaction.
    Committing {
        group: &'a str,
    },
    /// A client was told the commits of partitions that it has named.
    CommitsFetched {
        group: &'a str,
        offsets: &'a [FetchedOffset],
    },

    MetadataRequested {
        request: &'a MetadataRequest,
        image: &'a ClusterImage,
    },
    /// A topic is being created automatically, and the response calls it unknown.
    TopicCalledUnknown(&'a str),
    /// Only for the first few topics of a request, so an observer can take time for each.
    TopicAutoCreated(&'a str),
    /// All of them.
    TopicsAutoCreated(Vec<&'a str>),
    /// `replicas` is -1 for the default, and else from the request or from a `setting`.
    TopicRefused {
        topic: &'a str,
        error: ErrorCode,
        replicas: i16,
        setting: Option<&'static str>,
    },
    /// A change of topics has a timeout of 0 or less, so it expires before it begins.
    ExpiredAtOnce,
    SettingsRefused(RefusedSettings<'a>),
}

#[derive(Debug)]
pub struct Refusal {
    pub code: ErrorCode,
    /// One line.
    pub text: String,
    /// All that the text names.
    pub resources: Vec<(ResourceType, Arc<str>)>,
}

#[derive(Debug)]
pub struct RefusedSettings<'a> {
    /// The code of the resource's type, as in requests.
    pub kind: i8,
    pub name: &'a str,
    /// One without a value was to be removed.
    pub settings: Vec<(&'a str, Option<&'a str>)>,
    pub error: ErrorCode,
}
