//! Logs refused requests with their reasons, and emits them.
//!
//! The error and its message are taken from the response, so handlers need to do nothing. One that
//! knows more than its response tells calls [`RequestContext::explain`].

use std::fmt::Write as _;
use std::sync::{Arc, OnceLock};

use ottla_broker::events::{Event, Refusal};
use ottla_broker::faults::recent::{Summary, cut};
use ottla_groups::Quoted;
use ottla_protocol::apis::Api;
use ottla_protocol::{ErrorCode, ItemError, Str, Subject};
use ottla_security::acl::ResourceType;
use ottla_types::{ProducerEpoch, ProducerId};
use parking_lot::Mutex;
use tracing::info;

use super::RequestContext;

/// Reasons are cut to this length.
const MAX_REASON_CHARS: usize = 400;

/// What is known of a request besides its response. Boxed, because few requests have it.
#[derive(Debug, Default)]
pub(super) struct Notes {
    subject: OnceLock<Box<Subject>>,
    /// An error with its reason; none for an error that is part of the normal course.
    reason: OnceLock<Box<(ErrorCode, Option<String>)>>,
    /// Set if the request is listed without the step of `faults/`.
    pub summary: Option<Box<Mutex<Summary>>>,
}

impl Notes {
    #[inline]
    pub fn summarize(&self, note: impl FnOnce(&mut Summary)) {
        if let Some(summary) = &self.summary {
            note(&mut summary.lock());
        }
    }

    pub fn set_subject(&self, subject: Subject) {
        let _ = self.subject.set(Box::new(subject));
    }
}

/// False for errors that clients expect, and handle by themselves.
pub(super) fn is_refusal(code: i16) -> bool {
    use ErrorCode as E;
    !matches!(
        ErrorCode::from_code(code),
        Some(
            E::NotLeaderOrFollower
                | E::LeaderNotAvailable
                | E::ReplicaNotAvailable
                | E::FencedLeaderEpoch
                | E::UnknownLeaderEpoch
                | E::OffsetNotAvailable
                | E::NotController
                | E::NotCoordinator
                | E::CoordinatorLoadInProgress
                | E::RebalanceInProgress
                | E::MemberIdRequired
                | E::StaleMemberEpoch
                | E::ConcurrentTransactions
                | E::UnstableOffsetCommit
                | E::FetchSessionIdNotFound
                | E::InvalidFetchSessionEpoch
                | E::FetchSessionTopicIdError
                | E::ShareSessionNotFound
                | E::InvalidShareSessionEpoch
                | E::UnknownSubscriptionId
                | E::TopicAlreadyExists
                | E::ElectionNotNeeded
        )
    )
}

/// True for errors from which clients learn what exists: a group or its kind, or whether a topic must
/// be created or is gone. Kafka Streams asks so for its own topics. Tools and admin clients ask for
/// any, and tell their user if one should have been there.
fn is_inquiry(api: Api, code: ErrorCode, topic: &str, client_id: &str) -> bool {
    match (api, code) {
        (
            Api::DescribeGroups
            | Api::ConsumerGroupDescribe
            | Api::ShareGroupDescribe
            | Api::StreamsGroupDescribe,
            ErrorCode::GroupIdNotFound,
        )
        | (Api::DescribeTopicPartitions, ErrorCode::UnknownTopicOrPartition) => true,
        (Api::Metadata, ErrorCode::UnknownTopicOrPartition) => {
            let is_tool = client_id.starts_with("adminclient-")
                || matches!(client_id, "ottla-produce" | "ottla-consume");
            is_tool || topic.ends_with("-repartition") || topic.ends_with("-changelog")
        }
        _ => false,
    }
}

/// The reason for an error that has only one.
fn usual_reason(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => "it does not exist",
        ErrorCode::UnknownMemberId => "the client is not a member of the group, or no longer",
        ErrorCode::IllegalGeneration => "the group has rebalanced meanwhile",
        ErrorCode::FencedInstanceId => "another consumer has the same group.instance.id",
        ErrorCode::InvalidSessionTimeout => {
            "session.timeout.ms is not between the broker's group.min.session.timeout.ms and \
             group.max.session.timeout.ms"
        }
        ErrorCode::InconsistentGroupProtocol => {
            "the members have no partition.assignment.strategy or kind of group in common"
        }
        ErrorCode::InvalidTransactionTimeout => {
            "transaction.timeout.ms is not between 1 and the broker's transaction.max.timeout.ms"
        }
        ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch => {
            "the transaction has timed out, or a newer producer has the same transactional.id"
        }
        _ => "",
    }
}

impl RequestContext<'_> {
    /// Gives the reason for the first error with this code in the response.
    #[cold]
    pub fn explain(&self, code: ErrorCode, reason: &dyn std::fmt::Display) {
        if is_refusal(code.code()) {
            self.notes.reason.get_or_init(|| Box::new((code, Some(reason.to_string()))));
        }
    }

    /// Says that this error is no refusal here.
    pub fn expect_error(&self, code: ErrorCode) {
        self.notes.reason.get_or_init(|| Box::new((code, None)));
    }

    /// What [`Self::explain`] was told about this error.
    fn reason_for(&self, code: ErrorCode) -> Option<&str> {
        self.notes.reason.get().filter(|it| it.0 == code)?.1.as_deref()
    }

    #[cold]
    pub(super) fn report_refusal(&self, error: &ItemError<'_>) {
        let Some(code) = ErrorCode::from_code(error.code) else { return };
        let is_expected = self.notes.reason.get().is_some_and(|it| **it == (code, None))
            || is_inquiry(self.api, code, error.topic.map_or("", Str::as_str), self.client_id);
        if is_expected || !self.origin().is_of_client() {
            return;
        }
        let subject = self.notes.subject.get().map_or_default(|it| (**it).clone());
        if let (ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch, Some((id, epoch))) =
            (code, subject.producer)
        {
            self.emit(|| Event::ProducerFenced { id: ProducerId(id), epoch: ProducerEpoch(epoch) });
        }
        let names =
            [error.topic, error.group, subject.group.as_ref()].map(|it| it.map(Str::as_str));
        let key = (self.api.key(), error.code, self.client_id, names, error.topic_id);
        let admitted = self.broker.refusal_log.lock().admit(&key, self.received);
        let describe = || self.describe(code, error, &subject);
        if let Some(omitted) = admitted {
            let from = self.connection;
            info!(target: "ottla::refusals", "Refused: {}; from {from}{omitted}", describe().text);
        }
        self.emit(|| Event::Refused(&describe));
    }

    fn describe(&self, code: ErrorCode, error: &ItemError<'_>, subject: &Subject) -> Refusal {
        let text = format!("{} of client {}", self.api, Quoted(cut(self.client_id)));
        let mut refusal = Refusal { code, text, resources: Vec::new() };
        let named =
            |name: Option<&Str>| name.filter(|it| !it.is_empty()).map(|it| Arc::from(cut(it)));
        let by_id = || self.image().topic_names.get(error.topic_id?).cloned();
        let transactional_id = error.transactional_id.or(subject.transactional_id.as_ref());
        for (kind, label, name) in [
            (ResourceType::TransactionalId, "transactional id", named(transactional_id)),
            (ResourceType::Group, "group", named(error.group.or(subject.group.as_ref()))),
            (ResourceType::Topic, "topic", named(error.topic).or_else(by_id)),
        ] {
            let Some(name) = name else { continue };
            let _ = write!(refusal.text, ", {label} {}", Quoted(&name));
            refusal.resources.push((kind, name));
        }
        if let Some(partition) = error.partition {
            let _ = write!(refusal.text, ", partition {partition}");
        }
        let _ = write!(refusal.text, ": {}", code.name());
        let lacks_right = format!("{} lacks the right", self.connection.principal);
        let reason = match self.reason_for(code) {
            Some(reason) => reason,
            None if code.name().ends_with("AUTHORIZATION_FAILED") => &lacks_right,
            None => error
                .message
                .map(Str::as_str)
                .filter(|it| !it.is_empty())
                .unwrap_or_else(|| usual_reason(code)),
        };
        if !reason.is_empty() {
            // Quotes and backslashes are escaped, too, and harmless.
            let is_plain = |it: char| it.is_ascii_punctuation() || it.escape_debug().len() == 1;
            let visible = reason.chars().map(|it| if is_plain(it) { it } else { ' ' });
            refusal.text.extend(": ".chars().chain(visible.take(MAX_REASON_CHARS)));
        }
        refusal
    }
}
