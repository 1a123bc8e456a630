//! What a broker sees, and the list of what it has seen lately. `[P]`

use core::net::IpAddr;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ottla_groups::MemberChange;

use crate::config::listeners::SecurityProtocol;
use crate::faults::recent::cut;
use crate::types::{Offset, ProducerEpoch, ProducerId, SortedSet, TopicPartition};

/// Maximum number of events in the list.
const MAX_EVENTS: usize = 4096;
/// Maximum number of addresses that are known to reach this node.
const MAX_ADDRESSES: usize = 4096;

/// The sender of a request. Several programs can have the same.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Client {
    pub id: Arc<str>,
    pub address: IpAddr,
}

/// A client that has not told its id, and its listener.
#[derive(Debug)]
pub struct Ends {
    pub address: IpAddr,
    pub listener: String,
    pub protocol: SecurityProtocol,
}

/// A setting that limits the size of a batch.
#[derive(Clone, Copy, Debug)]
pub enum Limit {
    OfTopic,
    OfBroker,
    Segment,
}

#[derive(Debug)]
pub enum Event {
    /// A client was told this node's address, for a topic or a coordinator.
    Directed {
        client: Client,
        listener: String,
        advertised: String,
    },
    /// A request on this listener was of a kind that clients send only to an advertised address.
    Arrived(IpAddr, String),
    UnexpectedTls(Ends),
    MissingTls(Ends),
    UnexpectedSasl(Ends),
    MissingSasl(Ends),

    /// A client was told what a group has committed.
    ToldCommit {
        client: Client,
        group: Arc<str>,
        partition: TopicPartition,
        offset: Option<Offset>,
    },
    /// A client was told where a partition ends.
    ToldEnd {
        client: Client,
        partition: TopicPartition,
        offset: Offset,
    },
    /// The first fetch of a partition on a connection. It `is_late` after the log's start.
    Began {
        client: Client,
        partition: TopicPartition,
        offset: Offset,
        is_late: bool,
        is_at_end: bool,
    },

    MemberChanged {
        group: Arc<str>,
        change: MemberChange,
    },
    /// In a stable group, others have all `partitions` of a member's topics.
    MemberIdle {
        group: Arc<str>,
        client_id: Arc<str>,
        topic: Arc<str>,
        partitions: usize,
        has_more_topics: bool,
    },
    /// In a stable group, the first client subscribes to the topic, and the second does not.
    SubscriptionsDiffer {
        group: Arc<str>,
        client_ids: [Arc<str>; 2],
        topic: Arc<str>,
    },

    /// A new instance of a transactional producer got its epoch.
    ProducerBegan {
        client: Client,
        transactional_id: Arc<str>,
        id: ProducerId,
        epoch: ProducerEpoch,
    },
    /// A request was refused for its producer's epoch.
    Fenced {
        client: Client,
        id: ProducerId,
        epoch: ProducerEpoch,
    },
    /// A consumer still waits at the first offset of this producer's transaction.
    HeldBack {
        client: Client,
        partition: TopicPartition,
        offset: Offset,
        producer: ProducerId,
        waited: Duration,
    },

    /// A topic was created automatically, and another has nearly its name.
    CreatedSimilar {
        client: Client,
        topic: Arc<str>,
        other: Arc<str>,
    },
    BatchTooLarge {
        client: Client,
        topic: Arc<str>,
        size: usize,
        max: u64,
        limit: Limit,
    },
    RequestTooLarge {
        address: IpAddr,
        size: usize,
        max: usize,
    },
    /// A topic was not created. Without a `setting`, the request has named the number of replicas.
    TooFewBrokers {
        client: Client,
        topic: Arc<str>,
        replicas: i16,
        brokers: usize,
        setting: Option<&'static str>,
    },
    TooFewInSync {
        client: Client,
        partition: TopicPartition,
        in_sync: usize,
        min: usize,
    },
}

impl Client {
    pub fn new(id: &str, address: IpAddr) -> Self {
        Self { id: cut(id).into(), address }
    }
}

#[derive(Debug, Default)]
pub struct History {
    /// With their monotonic times, the oldest first.
    events: VecDeque<(Duration, Event)>,
    /// Apart from the list, because a rule depends on what is missing here.
    arrived: SortedSet<(IpAddr, String)>,
}

impl History {
    /// Keeps an event if a rule looks back for its kind.
    pub fn push(&mut self, event: Event, now: Duration) {
        match event {
            Event::Arrived(address, listener) if self.arrived.len() < MAX_ADDRESSES => {
                self.arrived.insert((address, listener));
            }
            Event::Directed { client, listener, .. }
                if self.may_have_arrived(client.address, &listener) => {}
            Event::Directed { .. }
            | Event::ToldCommit { .. }
            | Event::ToldEnd { .. }
            | Event::Began { .. }
            | Event::MemberChanged { .. }
            | Event::ProducerBegan { .. } => {
                if self.events.len() == MAX_EVENTS {
                    self.events.pop_front();
                }
                self.events.push_back((now, event));
            }
            _ => {}
        }
    }

    pub fn may_have_arrived(&self, address: IpAddr, listener: &str) -> bool {
        self.arrived.len() == MAX_ADDRESSES
            || self.arrived.contains(&(address, listener.to_owned()))
    }

    /// The events of the last `window` with their ages, the newest first.
    pub fn recent(
        &self,
        now: Duration,
        window: Duration,
    ) -> impl Iterator<Item = (Duration, &Event)> {
        let aged =
            self.events.iter().rev().map(move |(at, event)| (now.saturating_sub(*at), event));
        aged.take_while(move |(age, _)| *age <= window)
    }
}
