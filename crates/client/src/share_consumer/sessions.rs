//! The share session with each leader, and the acknowledgements that wait for a request. `[P]`
//!
//! Each leader has one request in flight. Acknowledgements count only in the session that acquired
//! their records. If that is lost, so are they, and the broker delivers the records again.

use std::time::Duration;

use ottla_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, ShareAcknowledgeRequest,
};
use ottla_protocol::messages::share_acknowledge_response::ShareAcknowledgeResponse;
use ottla_protocol::messages::share_fetch_request::{
    FetchPartition, FetchTopic, ForgottenTopic, ShareFetchRequest,
};
use ottla_protocol::messages::share_fetch_response::ShareFetchResponse;
use ottla_protocol::messages::{share_acknowledge_request, share_fetch_request};
use ottla_protocol::{ErrorCode, Str};
use ottla_types::{SortedMap, SortedSet, TopicId, TopicPartition};

use super::ShareSettings;
use super::delivery::{Delivery, Run};
use crate::metadata::Metadata;
use crate::{BACKOFF, ClientError, check};

/// The epochs of the requests that open and close a session.
const OPEN_EPOCH: i32 = 0;
const CLOSE_EPOCH: i32 = -1;

/// Errors after which a fetch is repeated, besides those that any request may get.
const RETRIABLE: [ErrorCode; 11] = [
    ErrorCode::ShareSessionNotFound,
    ErrorCode::InvalidShareSessionEpoch,
    ErrorCode::ShareSessionLimitReached,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::InconsistentTopicId,
    ErrorCode::ReplicaNotAvailable,
    ErrorCode::FencedStateEpoch,
    ErrorCode::NetworkException,
    ErrorCode::RequestTimedOut,
    ErrorCode::UnknownServerError,
];

type Key = (TopicId, i32);
type Partitions = SortedMap<Key, TopicPartition>;

/// A request to a leader.
#[derive(Debug)]
pub enum Request {
    Fetch(ShareFetchRequest),
    Acknowledge(ShareAcknowledgeRequest),
}

/// Which requests are wanted.
#[derive(Clone, Copy, Debug)]
pub enum Purpose<'a> {
    /// More records of these partitions.
    Fetch(&'a SortedSet<TopicPartition>, &'a Metadata),
    /// Only acknowledgements, because the caller still has records.
    Acknowledge,
    /// The last acknowledgements. The broker releases the records that have none.
    Close,
}

#[derive(Debug, Default)]
struct Session {
    /// Of the next request, or of the one in flight.
    epoch: i32,
    partitions: Partitions,
    acknowledgements: SortedMap<Key, Vec<Run>>,
    /// While a request is in flight, whether it has acknowledgements.
    in_flight: Option<bool>,
    retry_at: Duration,
}

#[derive(Debug)]
pub struct Sessions {
    settings: ShareSettings,
    member_id: Str,
    by_leader: SortedMap<i32, Session>,
    pub needs_metadata: bool,
    /// Why acknowledgements have failed, the last time that they did.
    pub failure: Option<ClientError>,
}

impl Sessions {
    pub fn new(settings: ShareSettings, member_id: &str) -> Self {
        let (member_id, by_leader) = (member_id.into(), SortedMap::new());
        Self { settings, member_id, by_leader, needs_metadata: false, failure: None }
    }

    pub fn are_closed(&self) -> bool {
        self.by_leader.values().all(|it| it.epoch == OPEN_EPOCH && it.in_flight.is_none())
    }

    /// True if the broker has not confirmed all acknowledgements yet.
    pub fn have_acknowledgements(&self) -> bool {
        let mut all = self.by_leader.values();
        all.any(|it| !it.acknowledgements.is_empty() || it.in_flight == Some(true))
    }

    pub fn acknowledge(&mut self, delivery: &mut Delivery) {
        let (runs, key) =
            (delivery.take_acknowledged(), (delivery.topic_id, delivery.name().partition));
        match self.by_leader.get_mut(&delivery.leader).filter(|it| it.epoch > OPEN_EPOCH) {
            _ if runs.is_empty() => {}
            Some(session) => session.acknowledgements.entry(key).or_default().extend(runs),
            None => self.failure = Some(ErrorCode::ShareSessionNotFound.into()),
        }
    }

    /// A request for each leader that needs one and has none in flight.
    pub fn requests(&mut self, purpose: Purpose<'_>, now: Duration) -> Vec<(i32, Request)> {
        let mut wanted = match purpose {
            Purpose::Fetch(names, metadata) => self.by_their_leaders(names, metadata),
            Purpose::Acknowledge | Purpose::Close => SortedMap::new(),
        };
        let leaders = i32::try_from(wanted.len()).unwrap_or(i32::MAX).max(1);
        let ids = (Some(Str::from(self.settings.group.as_str())), Some(self.member_id.clone()));
        let mut requests = Vec::new();
        for (leader, session) in self.by_leader.iter_mut().filter(|it| it.1.in_flight.is_none()) {
            let has_acknowledgements = !session.acknowledgements.is_empty();
            let may_fetch = |wanted: &Partitions| {
                // An acknowledgement in a fetch would add its partition to the session.
                now >= session.retry_at
                    && session.acknowledgements.keys().all(|key| wanted.contains_key(key))
            };
            let mut request = match wanted.remove(leader) {
                Some(wanted) if may_fetch(&wanted) => {
                    Request::Fetch(session.fetch(wanted, &self.settings, leaders))
                }
                None if session.epoch > OPEN_EPOCH && !matches!(purpose, Purpose::Acknowledge) => {
                    session.epoch = CLOSE_EPOCH;
                    Request::Acknowledge(session.acknowledge())
                }
                _ if has_acknowledgements => Request::Acknowledge(session.acknowledge()),
                _ => continue,
            };
            match &mut request {
                Request::Fetch(it) => (it.group_id, it.member_id) = ids.clone(),
                Request::Acknowledge(it) => (it.group_id, it.member_id) = ids.clone(),
            }
            session.in_flight = Some(has_acknowledgements);
            requests.push((*leader, request));
        }
        requests
    }

    fn by_their_leaders(
        &mut self,
        names: &SortedSet<TopicPartition>,
        metadata: &Metadata,
    ) -> SortedMap<i32, Partitions> {
        let mut wanted = SortedMap::<i32, Partitions>::new();
        for name in names {
            let leader = metadata.leader(&name.topic, name.partition);
            let Some((leader, topic)) = leader.zip(metadata.topics.get(&name.topic)) else {
                self.needs_metadata = true;
                continue;
            };
            self.by_leader.entry(leader.id).or_default();
            wanted.entry(leader.id).or_default().insert((topic.id, name.partition), name.clone());
        }
        wanted
    }

    /// Returns the records of a response.
    pub fn handle_fetch(
        &mut self,
        leader: i32,
        response: Result<ShareFetchResponse, ClientError>,
        now: Duration,
    ) -> Result<Vec<Delivery>, ClientError> {
        let checked =
            response.and_then(|it| check(it.error_code, it.error_message.as_ref()).map(|()| it));
        let mut deliveries = Vec::new();
        for topic in self.complete(leader, checked, now)?.into_iter().flat_map(|it| it.responses) {
            for data in topic.partitions {
                self.note(data.acknowledge_error_code, data.acknowledge_error_message.as_ref());
                if let Err(error) = check(data.error_code, data.error_message.as_ref()) {
                    self.retry(leader, error, now)?;
                    continue;
                }
                let key = (topic.topic_id, data.partition_index);
                let name = self.by_leader.get(&leader).and_then(|it| it.partitions.get(&key));
                if let Some(name) = name.cloned() {
                    deliveries.extend(Delivery::new(leader, topic.topic_id, name, data)?);
                }
            }
        }
        Ok(deliveries)
    }

    pub fn handle_acknowledge(
        &mut self,
        leader: i32,
        response: Result<ShareAcknowledgeResponse, ClientError>,
        now: Duration,
    ) -> Result<(), ClientError> {
        let checked =
            response.and_then(|it| check(it.error_code, it.error_message.as_ref()).map(|()| it));
        let topics = self.complete(leader, checked, now)?.into_iter().flat_map(|it| it.responses);
        for partition in topics.flat_map(|topic| topic.partitions) {
            self.note(partition.error_code, partition.error_message.as_ref());
        }
        Ok(())
    }

    /// Notes the result of an acknowledgement.
    fn note(&mut self, code: i16, message: Option<&Str>) {
        if let Err(error) = check(code, message) {
            self.failure = Some(error);
        }
    }

    /// Ends the request in flight. After an error, the next fetch opens a new session.
    fn complete<R>(
        &mut self,
        leader: i32,
        response: Result<R, ClientError>,
        now: Duration,
    ) -> Result<Option<R>, ClientError> {
        let session = self.by_leader.entry(leader).or_default();
        let had_acknowledgements = session.in_flight.take() == Some(true);
        match response {
            Ok(_) if session.epoch == CLOSE_EPOCH => *session = Session::default(),
            Ok(_) => session.epoch = session.epoch.checked_add(1).unwrap_or(1),
            Err(error) => {
                if had_acknowledgements || !session.acknowledgements.is_empty() {
                    self.failure = Some(error.clone());
                }
                *session = Session::default();
                return self.retry(leader, error, now).map(|()| None);
            }
        }
        Ok(response.ok())
    }

    /// Lets the next fetch wait after a temporary error, and returns any other.
    fn retry(&mut self, leader: i32, error: ClientError, now: Duration) -> Result<(), ClientError> {
        if !error.may_pass() && !error.code().is_some_and(|code| RETRIABLE.contains(&code)) {
            return Err(error);
        }
        self.needs_metadata = true;
        self.by_leader.entry(leader).or_default().retry_at = now + BACKOFF;
        Ok(())
    }
}

impl Session {
    fn fetch(
        &mut self,
        wanted: Partitions,
        settings: &ShareSettings,
        leaders: i32,
    ) -> ShareFetchRequest {
        let mut acknowledgements = std::mem::take(&mut self.acknowledgements);
        let partitions = wanted.keys().map(|key| {
            let runs = acknowledgements.remove(key).unwrap_or_default().into_iter();
            let batches = runs.map(|run| share_fetch_request::AcknowledgementBatch {
                first_offset: run.first,
                last_offset: run.last,
                acknowledge_types: vec![run.kind as i8],
                ..Default::default()
            });
            let (partition_index, acknowledgement_batches) = (key.1, batches.collect());
            (
                key.0,
                FetchPartition { partition_index, acknowledgement_batches, ..Default::default() },
            )
        });
        let topics = by_topic_id(partitions)
            .map(|(topic_id, partitions)| FetchTopic { topic_id, partitions, ..Default::default() })
            .collect();
        let forgotten = self.partitions.keys().filter(|key| !wanted.contains_key(key)).copied();
        let forgotten_topics_data = by_topic_id(forgotten)
            .map(|(topic_id, partitions)| ForgottenTopic {
                topic_id,
                partitions,
                ..Default::default()
            })
            .collect();
        self.partitions = wanted;
        ShareFetchRequest {
            share_session_epoch: self.epoch,
            max_wait_ms: i32::try_from(settings.max_wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: settings.min_bytes,
            // The limit is for the responses of all leaders together.
            max_bytes: (settings.max_bytes / leaders).max(1),
            max_records: settings.max_records,
            batch_size: settings.max_records,
            share_acquire_mode: i8::from(settings.limits_records),
            topics,
            forgotten_topics_data,
            ..Default::default()
        }
    }

    fn acknowledge(&mut self) -> ShareAcknowledgeRequest {
        let acknowledgements = std::mem::take(&mut self.acknowledgements).into_iter();
        let partitions = acknowledgements.map(|((topic_id, partition_index), runs)| {
            let batches = runs.iter().map(|run| share_acknowledge_request::AcknowledgementBatch {
                first_offset: run.first,
                last_offset: run.last,
                acknowledge_types: vec![run.kind as i8],
                ..Default::default()
            });
            let partition = AcknowledgePartition {
                partition_index,
                acknowledgement_batches: batches.collect(),
                ..Default::default()
            };
            (topic_id, partition)
        });
        let topics = by_topic_id(partitions).map(|(topic_id, partitions)| AcknowledgeTopic {
            topic_id,
            partitions,
            ..Default::default()
        });
        let (share_session_epoch, topics) = (self.epoch, topics.collect());
        ShareAcknowledgeRequest { share_session_epoch, topics, ..Default::default() }
    }
}

fn by_topic_id<P>(
    partitions: impl Iterator<Item = (TopicId, P)>,
) -> std::vec::IntoIter<(TopicId, Vec<P>)> {
    let mut topics = Vec::<(TopicId, Vec<P>)>::new();
    for (id, partition) in partitions {
        match topics.last_mut() {
            Some((last, partitions)) if *last == id => partitions.push(partition),
            _ => topics.push((id, vec![partition])),
        }
    }
    topics.into_iter()
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::share_fetch_response::ShareFetchableTopicResponse;

    use super::super::Acknowledgement;
    use super::super::delivery::tests::acquired;
    use super::*;
    use crate::metadata::tests::response;

    const NOW: Duration = Duration::ZERO;

    /// For each request its leader, whether it fetches, its epoch, and whether it acknowledges.
    fn requests(sessions: &mut Sessions, leader: i32) -> Vec<(i32, bool, i32, bool)> {
        let mut metadata = Metadata::default();
        metadata.update(&response(7, 0, &[leader]));
        let names = [TopicPartition::new("t", 0)].into();
        let all = sessions.requests(Purpose::Fetch(&names, &metadata), NOW + BACKOFF).into_iter();
        let all = all.map(|(leader, request)| match request {
            Request::Fetch(it) => {
                let batches = &it.topics[0].partitions[0].acknowledgement_batches;
                (leader, true, it.share_session_epoch, !batches.is_empty())
            }
            Request::Acknowledge(it) => {
                (leader, false, it.share_session_epoch, !it.topics.is_empty())
            }
        });
        all.collect()
    }

    fn accept_all(sessions: &mut Sessions, leader: i32) {
        let responses = vec![ShareFetchableTopicResponse {
            topic_id: TopicId::from_u128(7),
            partitions: vec![acquired(&[(0, 5)])],
            ..Default::default()
        }];
        let response = Ok(ShareFetchResponse { responses, ..Default::default() });
        let mut delivery = sessions.handle_fetch(leader, response, NOW).unwrap().remove(0);
        delivery.read(|_, _, _| Ok::<_, ClientError>(Some(Acknowledgement::Accept))).unwrap();
        sessions.acknowledge(&mut delivery);
    }

    #[test]
    fn acknowledgements_go_to_the_session_that_acquired_the_records() {
        let mut sessions = Sessions::new(ShareSettings::new("g"), "m");
        assert_eq!(requests(&mut sessions, 1), [(1, true, 0, false)]);
        assert_eq!(requests(&mut sessions, 1), []);
        accept_all(&mut sessions, 1);
        assert_eq!(requests(&mut sessions, 1), [(1, true, 1, true)]);
        accept_all(&mut sessions, 1);
        assert_eq!(requests(&mut sessions, 2), [(1, false, -1, true), (2, true, 0, false)]);
        assert!(sessions.failure.is_none());
    }

    #[test]
    fn a_lost_session_is_opened_again_and_its_acknowledgements_are_reported() {
        let mut sessions = Sessions::new(ShareSettings::new("g"), "m");
        requests(&mut sessions, 1);
        accept_all(&mut sessions, 1);
        requests(&mut sessions, 1);
        sessions.handle_fetch(1, Err(ErrorCode::ShareSessionNotFound.into()), NOW).unwrap();
        assert!(sessions.failure.is_some() && sessions.are_closed());
        assert_eq!(requests(&mut sessions, 1), [(1, true, 0, false)]);
        let denied = Err(ErrorCode::GroupAuthorizationFailed.into());
        assert!(sessions.handle_fetch(1, denied, NOW).is_err());
    }
}
