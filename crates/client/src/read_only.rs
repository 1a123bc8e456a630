//! Decides which requests a read-only client may send. `[P]`
//!
//! Every request of a client passes [`check`] on its way to the socket. It allows the APIs that it lists,
//! and those that list or describe something. Any other API counts as a change.

use bytes::Bytes;
use ottla_protocol::apis::Api;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsRequest;
use ottla_protocol::messages::create_topics_request::CreateTopicsRequest;
use ottla_protocol::messages::incremental_alter_configs_request::IncrementalAlterConfigsRequest;
use ottla_protocol::messages::metadata_request::MetadataRequest;
use ottla_protocol::messages::update_features_request::UpdateFeaturesRequest;
use ottla_protocol::request::RequestHeader;
use ottla_protocol::{Message as _, Reader};

use super::ClientError;

/// This client setting makes a client read-only.
pub const READ_ONLY_SETTING: &str = "ottla.read.only";

/// Fails if the encoded request, which begins with its length, could change the cluster.
pub fn check(frame: &Bytes) -> Result<(), ClientError> {
    let mut reader = Reader::new(frame.slice(size_of::<i32>()..));
    let header = RequestHeader::decode(&mut reader).map_err(|_| ClientError::NotKafka)?;
    let (body, version) = (&mut reader, header.api_version);
    let is_harmless = match header.api {
        Api::Metadata => MetadataRequest::decode(body, version).is_ok_and(|it| {
            !it.allow_auto_topic_creation || it.topics.is_none_or(|topics| topics.is_empty())
        }),
        // Dry runs ask the broker to validate a change.
        Api::CreateTopics => {
            CreateTopicsRequest::decode(body, version).is_ok_and(|it| it.validate_only)
        }
        Api::CreatePartitions => {
            CreatePartitionsRequest::decode(body, version).is_ok_and(|it| it.validate_only)
        }
        Api::IncrementalAlterConfigs => {
            IncrementalAlterConfigsRequest::decode(body, version).is_ok_and(|it| it.validate_only)
        }
        Api::UpdateFeatures => {
            UpdateFeaturesRequest::decode(body, version).is_ok_and(|it| it.validate_only)
        }
        Api::ApiVersions
        | Api::Fetch
        | Api::FindCoordinator
        | Api::OffsetFetch
        | Api::OffsetForLeaderEpoch => true,
        api => api.name().starts_with("List") || api.name().contains("Describe"),
    };
    if is_harmless { Ok(()) } else { Err(ClientError::ReadOnly(change_of(header.api))) }
}

/// Returns what a request does, in a user's words if those differ from the name of its API.
pub fn change_of(api: Api) -> &'static str {
    match api {
        Api::Produce | Api::InitProducerId => "writing records",
        Api::Metadata | Api::CreateTopics => "creating a topic",
        Api::OffsetCommit => "committing offsets",
        Api::JoinGroup | Api::ConsumerGroupHeartbeat | Api::ShareGroupHeartbeat => {
            "joining a group"
        }
        api => api.name(),
    }
}

#[cfg(test)]
mod tests {
    use ottla_network::exchange::Exchange;
    use ottla_protocol::messages::offset_commit_request::OffsetCommitRequest;

    use super::*;
    use crate::metadata_request;

    fn allows(request: &impl ottla_protocol::Message, version: i16) -> bool {
        check(&Exchange::new("test".into()).request(version, request).unwrap()).is_ok()
    }

    #[test]
    fn a_request_is_judged_by_what_it_asks_for() {
        assert!(allows(&metadata_request(Some(&["t"]), false), 12));
        assert!(allows(&metadata_request(None, true), 12));
        assert!(!allows(&metadata_request(Some(&["t"]), true), 12));
        // This version cannot forbid the creation of topics.
        assert!(!allows(&metadata_request(Some(&["t"]), true), 3));
        assert!(allows(&CreateTopicsRequest { validate_only: true, ..Default::default() }, 7));
        assert!(!allows(&CreateTopicsRequest::default(), 7));
        assert!(!allows(&OffsetCommitRequest::default(), 8));
    }
}
