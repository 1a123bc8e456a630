//! Receives the events of a node: records what clients do, and passes the others to the hints.

use std::pin::Pin;
use std::sync::Arc;

use ottla_broker::BrokerParts;
use ottla_broker::events::{Event, Observer, Origin};
use ottla_broker::faults::recent::cut;
use ottla_broker::members::MemberRequest;
use ottla_coordinator::group::command::GroupEvent;
use ottla_network::{ConnectionInfo, Mismatch, MismatchObserver, RefusedPeer};
use ottla_partition::waiters::Isolation;
use ottla_protocol::RawTaggedField;
use ottla_protocol::apis::Api;
use ottla_types::TopicPartition;

use crate::hints::{Hints, evidence};
use crate::recorder::{Finding, Session};
use crate::{Diagnostics, charts, report};

impl Observer for Diagnostics {
    fn request(&self, origin: &Origin<'_>, event: Event<'_>) {
        self.usage.note(origin, &event);
        match event {
            Event::Appended { partition, records } => {
                if (self.has_charts || self.hints.is_some())
                    && let Some(session) = self.session(origin)
                {
                    session.write(&partition.topic, origin.client_id, records, origin.received);
                }
            }
            // Charts also show what the web UI and the registry write.
            _ if !origin.is_of_client() => return,
            Event::Ended { summary, took } => {
                if let Some(session) = self.session(origin) {
                    if matches!(origin.api, Api::OffsetFetch) {
                        session.end_offset_fetch();
                    }
                    session.end_request(origin, summary, took);
                }
            }
            Event::MemberSeen { group, request, is_first } => {
                self.use_group(origin, group, request, is_first);
            }
            Event::Committing { group } => {
                self.use_group(origin, group, MemberRequest::Other, false)
            }
            Event::TopicsAutoCreated(topics) => {
                topics.iter().for_each(|topic| self.recorder.add_auto_created(topic));
            }
            _ => match &self.hints {
                Some(hints) => self.with_hints(hints, origin, &event),
                None => return,
            },
        }
        self.recorder.make_room();
    }

    fn group(&self, group: &Arc<str>, event: GroupEvent) {
        match (event, &self.hints) {
            (GroupEvent::Member(change), Some(hints)) => {
                let contact = self.members.status(group, &change.member);
                self.recorder.member_changed(group, &change, contact);
                if let Some(contact) = contact.filter(|_| !self.members.allows_breakpoints) {
                    hints.suggest_breakpoints(group, &change, &contact);
                }
                hints.member_changed(group, change, contact.as_ref());
            }
            (GroupEvent::Notice(text), _) if self.has_charts => {
                self.recorder.add_notice(group, text)
            }
            (GroupEvent::Deleted, _) if self.is_on() => self.recorder.add_deleted_group(group),
            _ => return,
        }
        self.recorder.make_room();
    }

    fn respond<'a>(
        &'a self,
        broker: &'a BrokerParts,
        RawTaggedField { tag, data }: &'a RawTaggedField,
    ) -> Pin<Box<dyn Future<Output = Option<RawTaggedField>> + Send + 'a>> {
        Box::pin(async move {
            let json = match *tag {
                charts::TAG => {
                    let query = serde_json::from_slice(data).ok()?;
                    serde_json::to_vec(&charts::Report::of(broker, &query).await)
                }
                report::TAG => {
                    let query = serde_json::from_slice(data).ok()?;
                    serde_json::to_vec(&report::local::respond(broker, query).await)
                }
                _ => return None,
            };
            Some(RawTaggedField { tag: *tag, data: json.ok()?.into() })
        })
    }
}

impl MismatchObserver for Diagnostics {
    fn refused(&self, connection: &ConnectionInfo, mismatch: Mismatch) {
        self.usage.note_client();
        if let Some(hints) = &self.hints {
            evidence::of_mismatch(hints, connection, mismatch);
        }
    }

    fn refused_peer(&self, peer: RefusedPeer) {
        if let Some(hints) = &self.hints {
            hints.explain_refused_peer(peer);
        }
    }
}

fn is_java(connection: &ConnectionInfo) -> bool {
    connection.software.get().is_some_and(|it| it.name == "apache-kafka-java")
}

impl Diagnostics {
    /// `None` if another broker has the connection.
    #[inline]
    fn session<'a>(&self, origin: &Origin<'a>) -> Option<&'a Session> {
        if origin.is_forwarded {
            return None;
        }
        let open = || {
            let is_for_reports = self.hints.is_some() && origin.is_of_client();
            Arc::new(self.recorder.open(origin.client_id, origin.connection.peer, is_for_reports))
                as _
        };
        origin.connection.history.get_or_init(open).downcast_ref()
    }

    fn use_group(&self, origin: &Origin<'_>, group: &str, request: MemberRequest, is_first: bool) {
        if self.has_charts || self.hints.is_some() {
            self.recorder.use_group(group);
        }
        if let Some(hints) = &self.hints
            && let Some(session) = self.session(origin)
        {
            // A tool can remove a member, and is no client of its group.
            if !matches!(request, MemberRequest::Leave) {
                session.use_group(group);
            }
            if is_first || !matches!(request, MemberRequest::Other) {
                hints.watch_group(group);
            }
        }
    }

    fn with_hints(&self, hints: &Hints, origin: &Origin<'_>, event: &Event<'_>) {
        let now = origin.received;
        match *event {
            Event::Received { correlation_id } => {
                let Some(session) = self.session(origin) else { return };
                if session.request(now, evidence::needs_advertised_address(origin.api)) {
                    evidence::of_arrival(hints, origin);
                }
                if matches!(origin.api, Api::ListOffsets | Api::OffsetFetch)
                    && is_java(origin.connection)
                {
                    session.number_lookup(correlation_id);
                }
            }
            Event::Read { partition, offset, readable } => {
                let end = readable.slice.as_ref().map_or(offset, |slice| slice.end_offset);
                if self.session(origin).is_some_and(|it| it.read(partition, Some((offset, end)))) {
                    evidence::of_first_read(hints, origin, partition, offset, readable);
                }
            }
            Event::Fetched { fetch, isolation } => {
                let Some(session) = self.session(origin) else { return };
                session.keep_reading(fetch);
                if isolation == Isolation::LastStable {
                    evidence::of_committed_fetch(hints, origin, session, &fetch.lock());
                }
            }
            Event::OffsetListed { partition, .. } => {
                if let Some(session) = self.session(origin) {
                    session.read(partition, None);
                }
                evidence::of_event(hints, origin, event);
            }
            Event::CommitsFetched { group, offsets } => {
                let Some(session) = self.session(origin) else { return };
                let group = cut(group).into();
                session.begin_offset_fetch(
                    origin.connection.is_librdkafka(),
                    origin.broker.faults.is_some(),
                );
                let image = Arc::clone(&origin.broker.image.borrow());
                for it in offsets
                    .iter()
                    .filter(|it| !it.pending && image.partition(&it.topic, it.partition).is_some())
                {
                    session
                        .offset_fetch(&group, &TopicPartition::new(it.topic.clone(), it.partition));
                    // One request can name more than the budget holds.
                    self.recorder.make_room();
                }
                evidence::of_event(hints, origin, event);
            }
            Event::Refused(describe) => {
                let (refusal, client_id) = (describe(), cut(origin.client_id).into());
                let finding = Finding::new(refusal.code.name(), Some(&client_id), refusal.text);
                self.recorder.add_refusal(Finding { resources: refusal.resources, ..finding });
            }
            _ => evidence::of_event(hints, origin, event),
        }
    }
}
