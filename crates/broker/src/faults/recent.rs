//! The latest requests of clients, without their payloads. `[P]`

use core::net::SocketAddr;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::apis::Api;
use ottla_types::Timestamp;

use super::rule::Part;

/// Maximum number of topics of one request.
const MAX_TOPICS: usize = 10;
/// Names are cut to the length of the longest topic name.
const MAX_NAME_BYTES: usize = 249;

/// A request of a client that has ended. Names are cut after 249 bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecentRequest {
    /// Its number on this node, in the order in which requests end.
    pub id: u64,
    /// When it arrived, in milliseconds since 1970.
    pub time_ms: i64,
    /// The `client.id`; empty if there is none.
    pub client_id: String,
    /// Where it came from.
    pub address: SocketAddr,
    /// Kafka's name of the API, such as `Produce`.
    pub api: &'static str,
    /// The version of the API.
    pub version: i16,
    /// The first ten topics that it concerns, for the APIs whose rules can have a topic.
    pub topics: Vec<String>,
    /// The first group that it concerns.
    pub group: Option<String>,
    /// The member id with which it joins that group or sends a heartbeat.
    pub member: Option<String>,
    /// The first transactional id that it concerns, unless it names topics.
    pub transactional_id: Option<String>,
    /// The `acks` of a Produce; -1 stands for `all`.
    pub acks: Option<i16>,
    /// The `isolation.level` of a Fetch: `read_committed` or `read_uncommitted`.
    pub isolation_level: Option<&'static str>,
    /// Kafka's name of the error that a rule has injected, or else of the first one in the response.
    pub error: Option<&'static str>,
    /// The time until its response was ready, including a delay.
    pub duration: Duration,
    /// The id of the rule that has fired.
    pub rule: Option<u64>,
    /// False if the connection was closed first, and for a Produce with acks=0.
    pub responded: bool,
}

/// Where the requests are kept.
pub trait RequestList: fmt::Debug + Send + Sync {
    /// Those with a greater id, the oldest first.
    fn after(&self, id: u64) -> Vec<RecentRequest>;
    fn clear(&self);
}

/// What a request concerns, and what has become of it. That of a usual Produce needs no allocation.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    first_topic: Option<Arc<str>>,
    other_topics: Vec<Arc<str>>,
    group: Option<Arc<str>>,
    member: Option<Arc<str>>,
    transactional_id: Option<Arc<str>>,
    name_bytes: usize,
    pub acks: Option<i16>,
    pub reads_committed: Option<bool>,
    pub error: Option<ErrorCode>,
    pub rule: Option<u64>,
    pub responded: bool,
}

/// A [`RecentRequest`] as it is kept.
#[derive(Debug)]
pub struct EndedRequest {
    pub id: u64,
    pub time: Timestamp,
    pub client_id: Arc<str>,
    pub address: SocketAddr,
    pub api: Api,
    pub version: i16,
    pub duration: Duration,
    pub summary: Summary,
}

impl Summary {
    /// What a name costs besides its text, if it is not shared.
    const NAME_OVERHEAD: usize = 32;

    /// Notes the names in a part, as far as there is room.
    pub fn note(&mut self, part: Part<'_>) {
        if let Some(topic) = part.topic.map(cut).filter(|it| self.takes(it)) {
            self.note_topic(&topic.into());
        }
        for (name, first) in [
            (part.group, &mut self.group),
            (part.member.filter(|it| !it.is_empty()), &mut self.member),
            // The handler of a Produce fills in its summary without an allocation, and so without this id.
            (part.transactional_id.filter(|_| part.topic.is_none()), &mut self.transactional_id),
        ] {
            if let Some(name) = name.map(cut).filter(|_| first.is_none()) {
                self.name_bytes += Self::NAME_OVERHEAD + name.len();
                *first = Some(name.into());
            }
        }
    }

    #[inline]
    pub fn note_topic(&mut self, topic: &Arc<str>) {
        let name =
            if topic.len() <= MAX_NAME_BYTES { Arc::clone(topic) } else { cut(topic).into() };
        let bytes = Self::NAME_OVERHEAD + name.len();
        match self.first_topic {
            _ if name.is_empty() => return,
            None => self.first_topic = Some(name),
            Some(_) if self.takes(&name) => self.other_topics.push(name),
            Some(_) => return,
        }
        self.name_bytes += bytes;
    }

    fn takes(&self, topic: &str) -> bool {
        self.other_topics.len() + 1 < MAX_TOPICS && self.topics().all(|it| it != topic)
    }

    fn topics(&self) -> impl Iterator<Item = &str> {
        self.first_topic.iter().chain(&self.other_topics).map(|it| &**it)
    }

    #[inline]
    pub fn name_bytes(&self) -> usize {
        self.name_bytes
    }
}

impl EndedRequest {
    pub fn to_recent(&self) -> RecentRequest {
        RecentRequest {
            id: self.id,
            time_ms: self.time.0,
            client_id: self.client_id.to_string(),
            address: self.address,
            api: self.api.name(),
            version: self.version,
            topics: self.summary.topics().map(str::to_owned).collect(),
            group: self.summary.group.as_deref().map(str::to_owned),
            member: self.summary.member.as_deref().map(str::to_owned),
            transactional_id: self.summary.transactional_id.as_deref().map(str::to_owned),
            acks: self.summary.acks,
            isolation_level: (self.summary.reads_committed)
                .map(|it| if it { "read_committed" } else { "read_uncommitted" }),
            error: self.summary.error.map(ErrorCode::name),
            duration: self.duration,
            rule: self.summary.rule,
            responded: self.summary.responded,
        }
    }
}

/// The part of a name that is kept.
#[inline]
pub fn cut(name: &str) -> &str {
    if name.len() <= MAX_NAME_BYTES {
        name
    } else {
        &name[..name.floor_char_boundary(MAX_NAME_BYTES)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_has_few_names_and_short_ones() {
        let mut summary = Summary::default();
        for number in 0..40 {
            let name = format!("{:02}{}", number / 2, "é".repeat(200));
            summary.note_topic(&name.as_str().into());
            summary.note(Part { topic: Some(&name), group: Some(&name), ..Part::default() });
        }
        assert!(summary.topics().last().unwrap().starts_with("09"));
        assert_eq!(summary.name_bytes(), (MAX_TOPICS + 1) * (248 + Summary::NAME_OVERHEAD));
    }
}
