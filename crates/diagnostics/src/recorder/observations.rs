//! What the rules of hints are told, and the part of it for which they look back.

use core::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::faults::recent::cut;
use ottla_config::listeners::SecurityProtocol;
use ottla_groups::MemberChange;
use ottla_protocol::apis::Api;
use ottla_types::{Offset, ProducerEpoch, ProducerId, TopicPartition};

use super::budget::{Keep, OVERHEAD, Weigh};
use super::table::Table;
use super::{Finding, Recorder};

/// The time in which a consumer gets from its first question to its first fetch.
pub const START_WINDOW: Duration = Duration::from_secs(30);
/// Room for three of the default `max.poll.interval.ms`.
pub const REBALANCE_WINDOW: Duration = Duration::from_mins(20);
/// So many partitions of a request are enough to explain a consumer.
pub const EXPLAINED_PARTITIONS: usize = 100;
/// Rules read at most so many observations of a subject, which limits their time.
const LOOK_BACK: usize = 256;

/// The sender of a request. Several programs can have the same.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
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

/// The listener that a client has asked, and the address that it was told.
#[derive(Debug)]
pub struct Route {
    pub listener: Arc<str>,
    pub advertised: String,
    pub alternative: Option<Alternative>,
}

/// A listener for the host if the client has asked one for containers, or the other way round.
#[derive(Debug)]
pub struct Alternative {
    pub listener: String,
    pub address: String,
    pub is_for_host: bool,
    /// Set if it is not the client's.
    pub protocol: Option<SecurityProtocol>,
}

/// What has failed, and works with Kafka 3.
#[derive(Debug)]
pub enum Kafka3 {
    UnknownWhileCreated,
    ZeroTimeout(Api),
    FutureTimestamp,
    NoMinIsr,
    Setting(Arc<str>),
}

/// A setting that limits the size of a batch.
#[derive(Clone, Copy, Debug)]
pub enum Limit {
    OfTopic,
    OfBroker,
    Segment,
}

/// Where a consumer of a group has started to read a partition that had records for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Start {
    pub partition: TopicPartition,
    pub offset: Offset,
    /// False if the group had no offset there.
    pub is_committed: bool,
}

/// How a member has gone from its group.
#[derive(Clone, Copy, Debug)]
pub enum Ending {
    /// It has closed its connection without leaving. It `is_brief` if it had only just started.
    Died {
        is_brief: bool,
    },
    /// It has left, and was the only member.
    LeftAlone,
    Other,
}

#[derive(Debug)]
pub enum Observation {
    /// A client was told this node's address, for a topic or a coordinator.
    Directed {
        client: Client,
        route: Box<Route>,
    },
    /// A request on this listener was of a kind that clients send only to an advertised address.
    Arrived(IpAddr, Arc<str>),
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
        /// The member's connection had closed by then.
        is_closed: bool,
    },
    /// A consumer of this group got records with its first fetch of a partition on a connection.
    Resumed {
        group: Arc<str>,
        client_id: Arc<str>,
        start: Start,
    },
    /// A member has gone.
    Ended {
        group: Arc<str>,
        client_id: Arc<str>,
        ending: Ending,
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
        /// `ottla.fewer.replicas.enable`. With it, brokers are missing that have yet to start.
        allows_fewer: bool,
    },
    /// A client that does not ask again was told that the topic which it creates is unknown.
    FirstWriteFails {
        client: Client,
        topic: Arc<str>,
    },
    TooFewInSync {
        client: Client,
        partition: TopicPartition,
        in_sync: usize,
        min: usize,
        /// True if the topic sets `min.insync.replicas` itself, instead of using the cluster's.
        is_set_for_topic: bool,
    },
    ExpectsKafka3 {
        client_id: Arc<str>,
        topic: Option<Arc<str>>,
        cause: Kafka3,
    },
}

impl Client {
    pub fn new(id: &str, address: IpAddr) -> Self {
        Self { id: cut(id).into(), address }
    }
}

/// What earlier observations are looked up by, so that a busy client does not bury another.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Subject {
    /// With a listener.
    Arrival(IpAddr, Arc<str>),
    Route(Client, Arc<str>),
    Reader(Client, TopicPartition),
    Group(Arc<str>),
    /// The starts and ends of a group's consumers.
    Attempts(Arc<str>),
    Producer(ProducerId),
}

impl Observation {
    /// `None` unless a rule looks back for its kind.
    fn subject(&self) -> Option<Subject> {
        Some(match self {
            Self::Arrived(address, listener) => Subject::Arrival(*address, Arc::clone(listener)),
            Self::Directed { client, route } => {
                Subject::Route(client.clone(), Arc::clone(&route.listener))
            }
            Self::ToldCommit { client, partition, .. }
            | Self::ToldEnd { client, partition, .. }
            | Self::Began { client, partition, .. } => {
                Subject::Reader(client.clone(), partition.clone())
            }
            Self::MemberChanged { group, .. } => Subject::Group(Arc::clone(group)),
            Self::Resumed { group, .. } | Self::Ended { group, .. } => {
                Subject::Attempts(Arc::clone(group))
            }
            Self::ProducerBegan { id, .. } => Subject::Producer(*id),
            _ => return None,
        })
    }

    /// Whether a rule can still read it, now that its subject has a `newer` one.
    fn matters(&self, age: Duration, newer: &Self) -> bool {
        match (self, newer) {
            (Self::Arrived(..) | Self::ProducerBegan { .. }, _) => false,
            (Self::Began { .. }, _) => !matches!(newer, Self::Began { .. }),
            (Self::ToldEnd { offset: a, .. }, Self::ToldEnd { offset: b, .. }) if a == b => false,
            (Self::MemberChanged { .. } | Self::Resumed { .. } | Self::Ended { .. }, _) => {
                age <= REBALANCE_WINDOW
            }
            _ => age <= START_WINDOW,
        }
    }
}

impl Weigh for Subject {
    fn weigh(&self) -> usize {
        match self {
            Self::Arrival(_, name) | Self::Group(name) | Self::Attempts(name) => name.weigh(),
            Self::Route(client, listener) => client.id.weigh() + listener.weigh(),
            Self::Reader(client, partition) => client.id.weigh() + partition.weigh(),
            Self::Producer(_) => 0,
        }
    }
}

impl Weigh for Observation {
    fn weigh(&self) -> usize {
        match self {
            Self::Directed { client, route } => {
                client.id.weigh() + size_of::<Route>() + 4 * route.advertised.weigh()
            }
            Self::ToldCommit { client, group, partition, .. } => {
                client.id.weigh() + group.weigh() + partition.weigh()
            }
            Self::ToldEnd { client, .. } | Self::Began { client, .. } => client.id.weigh(),
            Self::MemberChanged { group, change, .. } => group.weigh() + change.client_id.weigh(),
            Self::Resumed { group, client_id, start } => {
                group.weigh() + client_id.weigh() + start.partition.weigh()
            }
            Self::Ended { group, client_id, .. } => group.weigh() + client_id.weigh(),
            Self::ProducerBegan { client, transactional_id, .. } => {
                client.id.weigh() + transactional_id.weigh()
            }
            _ => OVERHEAD,
        }
    }
}

/// With monotonic times, the oldest first.
type List = Vec<(Duration, Observation)>;

impl Weigh for List {
    fn weigh(&self) -> usize {
        let names: usize = self.iter().map(|it| it.1.weigh()).sum();
        self.capacity() * size_of::<(Duration, Observation)>() + names
    }
}

#[derive(Debug, Default)]
pub struct Observations {
    subjects: Table<Subject, List>,
    /// The client id and the topic of each request that its client should repeat.
    retries: Table<(Arc<str>, Arc<str>), ()>,
}

impl Observations {
    pub(super) fn retain(&mut self, keep: Keep<'_>) {
        self.subjects.retain(keep);
        self.retries.retain(keep);
    }

    /// With monotonic times, the oldest first.
    pub fn of(&self, subject: &Subject) -> &[(Duration, Observation)] {
        self.subjects.get(subject).map_or(&[], Vec::as_slice)
    }
}

/// The hint that an observation gives at a time, after the earlier ones.
pub type Rules = fn(&Observation, &Observations, Duration) -> Option<Finding>;

impl Recorder {
    /// Applies the rules, and then keeps the observation.
    pub fn observe(&self, new: Observation, rules: Rules) -> Option<Finding> {
        let mut all = self.observations.lock();
        let now = self.clock.monotonic();
        let hint = rules(&new, &all, now);
        let is_directed = matches!(new, Observation::Directed { .. });
        // A rule depends on the absence of an arrival, so that stays while its clients ask.
        if let Observation::Directed { client, route } = &new
            && all
                .subjects
                .touch(&Subject::Arrival(client.address, Arc::clone(&route.listener)), now)
        {
            return hint;
        }
        let Some(subject) = new.subject() else { return hint };
        // Rules explain a reader by a few partitions whose commits it was told. Tools look up thousands.
        let needs_commit = match &new {
            Observation::ToldEnd { .. } => true,
            Observation::Began { partition, .. } => {
                partition.partition >= EXPLAINED_PARTITIONS as i32
            }
            _ => false,
        };
        if needs_commit && all.of(&subject).is_empty() {
            return hint;
        }
        let empty = || (subject.clone(), List::with_capacity(1));
        let index = all.subjects.find_or_add(&subject, &self.budget, empty);
        all.subjects.update(index, now, &self.budget, |list| {
            list.retain(|(time, old)| old.matters(now.saturating_sub(*time), &new));
            if list.len() == LOOK_BACK {
                // The first lookup of an address tells how long its client has tried.
                list.remove(usize::from(is_directed));
            }
            list.push((now, new));
        });
        drop(all);
        // One request can name more than the budget holds.
        self.make_room();
        hint
    }

    /// Passes the earlier observations and the monotonic time to `read`.
    pub fn look_back<T>(&self, read: impl FnOnce(&Observations, Duration) -> T) -> T {
        read(&self.observations.lock(), self.clock.monotonic())
    }

    pub fn await_retry(&self, client_id: &str, topic: &str) {
        let key = (Arc::from(client_id), Arc::from(topic));
        let retries = &mut self.observations.lock().retries;
        retries.find_or_add(&key, &self.budget, || (key.clone(), ()));
        retries.touch(&key, self.clock.monotonic());
    }

    pub fn awaits_retries(&self) -> bool {
        !self.observations.lock().retries.is_empty()
    }

    /// `is_taken` gets the client id, the topic and the age.
    pub fn take_retries(
        &self,
        is_taken: &dyn Fn(&str, &str, Duration) -> bool,
    ) -> Vec<(Arc<str>, Arc<str>)> {
        let (now, mut taken) = (self.clock.monotonic(), Vec::new());
        self.observations.lock().retries.remove_where(|key, since, ()| {
            let goes = is_taken(&key.0, &key.1, now.saturating_sub(since));
            taken.extend(goes.then(|| key.clone()));
            goes
        });
        taken
    }
}
