//! Errors for topics in Metadata. The request is always served, because clients need the brokers.

use ottla_broker::faults::rule::Part;
use ottla_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use ottla_protocol::{ErrorCode, ErrorResponse as _, Str};
use ottla_security::acl::{Operation, ResourceType};
use ottla_types::SortedSet;

use super::target::{Keep, Target};
use crate::RequestContext;

/// First version in which an empty list means no topic instead of all.
const EMPTY_IS_NONE: i16 = 1;
/// First version with an error code for the whole response (KIP-1102).
const ERROR_CODE_FROM: i16 = 13;

fn is_for_all(request: &MetadataRequest, version: i16) -> bool {
    request.topics.as_ref().is_none_or(|topics| topics.is_empty() && version < EMPTY_IS_NONE)
}

impl Target for MetadataRequest {
    fn retain(&mut self, _: i16, keep: Keep<'_>) -> bool {
        let Some(topics) = &mut self.topics else { return false };
        topics.retain(|it| {
            keep(Part { topic: it.name.as_deref(), topic_id: it.topic_id, ..Part::default() })
        });
        !topics.is_empty()
    }

    fn failed(&self, version: i16, error: ErrorCode) -> Self::Response {
        let is_whole = error == ErrorCode::RebootstrapRequired && version >= ERROR_CODE_FROM;
        let error_code = if is_whole { error.code() } else { 0 };
        Self::Response { error_code, ..self.error_response(version, &error.into()) }
    }

    fn merge(served: &mut Self::Response, failed: Self::Response) {
        let mut names: SortedSet<_> = failed.topics.iter().map(|it| it.name.clone()).collect();
        names.insert(Some(Str::default()));
        let ids = failed.topics.iter().map(|it| it.topic_id).filter(|id| !id.is_nil());
        let ids: SortedSet<_> = ids.collect();
        served.topics.retain(|it| !names.contains(&it.name) && !ids.contains(&it.topic_id));
        served.topics.extend(failed.topics);
        served.error_code = failed.error_code;
    }

    fn expanded(&self, context: &RequestContext<'_>) -> Option<Self> {
        if !is_for_all(self, context.api_version) {
            return None;
        }
        let (image, client) = (context.image(), context.connection);
        let visible = image.topics.keys().filter(|name| {
            let (operation, kind) = (Operation::Describe, ResourceType::Topic);
            context.broker.allows(&client.principal, client.peer.ip(), operation, kind, name)
        });
        let topics = visible
            .map(|name| MetadataRequestTopic { name: Some(name.into()), ..Default::default() });
        Some(Self { topics: Some(topics.collect()), ..Default::default() })
    }

    fn rest(mut self, version: i16, _: ErrorCode, keep: Keep<'_>) -> Option<Self> {
        if !is_for_all(&self, version) && !self.retain(version, keep) && version < EMPTY_IS_NONE {
            // This version cannot ask for no topic. None has an empty name, and `merge` removes it.
            let nameless =
                MetadataRequestTopic { name: Some(Str::default()), ..Default::default() };
            self.topics = Some(vec![nameless]);
        }
        Some(self)
    }
}
