//! The latest requests of clients, without their payloads. `[P]`

use core::net::SocketAddr;
use std::collections::VecDeque;
use std::time::Duration;

use super::rule::Part;

/// Maximum number of requests in the list.
const MAX_REQUESTS: usize = 10_000;
/// Maximum size of the names in all of them.
const MAX_TOTAL_BYTES: usize = 4 << 20;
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
    /// Kafka's name of the error that a rule has injected, or else of the first one in the response.
    pub error: Option<&'static str>,
    /// The time until its response was ready, including a delay.
    pub duration: Duration,
    /// The id of the rule that has fired.
    pub rule: Option<u64>,
    /// False if the connection was closed first, and for a Produce with acks=0.
    pub responded: bool,
}

/// A request that has just arrived.
pub fn begin(
    time_ms: i64,
    client_id: &str,
    address: SocketAddr,
    api: &'static str,
    version: i16,
) -> RecentRequest {
    RecentRequest {
        id: 0,
        time_ms,
        client_id: cut(client_id).to_owned(),
        address,
        api,
        version,
        topics: Vec::new(),
        group: None,
        error: None,
        duration: Duration::ZERO,
        rule: None,
        responded: false,
    }
}

impl RecentRequest {
    /// Notes the topic and group of a part, as far as there is room.
    pub(crate) fn note(&mut self, part: Part<'_>) {
        if let Some(topic) = part.topic.map(cut)
            && self.topics.len() < MAX_TOPICS
            && !self.topics.iter().any(|known| known == topic)
        {
            self.topics.push(topic.to_owned());
        }
        if self.group.is_none() {
            self.group = part.group.map(|group| cut(group).to_owned());
        }
    }

    fn name_bytes(&self) -> usize {
        self.topics.iter().chain(&self.group).chain([&self.client_id]).map(String::len).sum()
    }
}

impl Part<'_> {
    pub fn note_in(self, request: &mut RecentRequest) {
        request.note(self);
    }
}

/// The part of a name that the list keeps.
pub fn cut(name: &str) -> &str {
    &name[..name.floor_char_boundary(MAX_NAME_BYTES)]
}

#[derive(Debug, Default)]
pub struct RecentRequests {
    /// The oldest first.
    requests: VecDeque<RecentRequest>,
    name_bytes: usize,
    last_id: u64,
}

impl RecentRequests {
    /// Gives the request its id, and forgets the oldest ones to make room.
    pub fn push(&mut self, request: RecentRequest) {
        self.name_bytes += request.name_bytes();
        while (self.requests.len() >= MAX_REQUESTS || self.name_bytes > MAX_TOTAL_BYTES)
            && let Some(oldest) = self.requests.pop_front()
        {
            self.name_bytes -= oldest.name_bytes();
        }
        self.last_id += 1;
        self.requests.push_back(RecentRequest { id: self.last_id, ..request });
    }

    /// The oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &RecentRequest> {
        self.requests.iter()
    }

    pub fn clear(&mut self) {
        *self = Self { last_id: self.last_id, ..Self::default() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_is_bounded_in_requests_and_bytes() {
        let mut request = RecentRequest {
            id: 0,
            time_ms: 0,
            client_id: String::new(),
            address: ([127, 0, 0, 1], 1).into(),
            api: "Produce",
            version: 0,
            topics: Vec::new(),
            group: None,
            error: None,
            duration: Duration::ZERO,
            rule: None,
            responded: true,
        };
        let mut recent = RecentRequests::default();
        (0..MAX_REQUESTS + 5).for_each(|_| recent.push(request.clone()));
        assert_eq!((recent.iter().count(), recent.iter().next().unwrap().id), (MAX_REQUESTS, 6));
        for number in 0..40 {
            let name = format!("{:02}{}", number / 2, "é".repeat(200));
            request.note(Part { topic: Some(&name), group: Some(&name), ..Part::default() });
        }
        assert_eq!(request.name_bytes(), (MAX_TOPICS + 1) * 248);
        (0..2000).for_each(|_| recent.push(request.clone()));
        assert_eq!(recent.iter().count(), MAX_TOTAL_BYTES / request.name_bytes());
        recent.clear();
        recent.push(request);
        assert_eq!(recent.iter().map(|it| it.id).collect::<Vec<_>>(), [12_006]);
    }
}
