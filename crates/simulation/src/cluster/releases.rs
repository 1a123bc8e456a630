//! The versions in which older releases of Kafka talk to other nodes.

use bytes::Bytes;
use ottla_network::test_client::decode;
use ottla_protocol::apis::Api;
use ottla_protocol::messages::api_versions_response::ApiVersionsResponse;
use ottla_protocol::messages::envelope_request::EnvelopeRequest;
use ottla_protocol::messages::envelope_response::EnvelopeResponse;
use ottla_protocol::request::RequestHeader;
use ottla_protocol::response::AnyResponse;
use ottla_protocol::{Chunk, ErrorCode, Message as _, Reader, response};

/// The newest version of each API that differs from 4.4; -1 if it is missing.
#[derive(Clone, Copy, Debug)]
pub struct Release(&'static [(Api, i16)]);

pub const KAFKA_3_3: Release = Release(&[
    (Api::AddPartitionsToTxn, 3),
    (Api::AddRaftVoter, -1),
    (Api::AlterPartition, 2),
    (Api::AlterPartitionReassignments, 0),
    (Api::AssignReplicasToDirs, -1),
    (Api::BeginQuorumEpoch, 0),
    (Api::BrokerHeartbeat, 0),
    (Api::BrokerRegistration, 0),
    (Api::ControllerRegistration, -1),
    (Api::DescribeQuorum, 1),
    (Api::EndQuorumEpoch, 0),
    (Api::Fetch, 13),
    (Api::FetchSnapshot, 0),
    (Api::ListOffsets, 7),
    (Api::RemoveRaftVoter, -1),
    (Api::UpdateFeatures, 1),
    (Api::UpdateRaftVoter, -1),
    (Api::Vote, 0),
    (Api::WriteTxnMarkers, 1),
]);

pub const KAFKA_3_9: Release = Release(&[
    (Api::AddRaftVoter, 0),
    (Api::AlterPartitionReassignments, 0),
    (Api::BrokerHeartbeat, 1),
    (Api::Fetch, 17),
    (Api::ListOffsets, 9),
    (Api::UpdateFeatures, 1),
    (Api::Vote, 1),
    (Api::WriteTxnMarkers, 1),
]);

impl Release {
    fn newest(self, key: i16) -> i16 {
        self.0.iter().find(|(api, _)| api.key() == key).map_or(i16::MAX, |it| it.1)
    }

    /// Its response to an Envelope whose request is too new.
    pub fn refusal(self, request: &Bytes) -> Option<Bytes> {
        let (header, mut body) = read(Api::Envelope, request)?;
        let envelope = EnvelopeRequest::decode(&mut body, header.api_version).unwrap();
        let inner = RequestHeader::decode(&mut Reader::new(envelope.request_data)).unwrap();
        let refusal = EnvelopeResponse::from(ErrorCode::UnsupportedVersion);
        (inner.api_version > self.newest(inner.api.key())).then(|| frame(&header, &refusal))
    }

    /// Its response to ApiVersions, in place of that of 4.4.
    pub fn offer(self, request: &Bytes, response: &Bytes) -> Option<Bytes> {
        let (header, _) = read(Api::ApiVersions, request)?;
        let mut offer: ApiVersionsResponse =
            decode(header.correlation_id, header.api_version, response.clone());
        offer.api_keys.retain_mut(|it| {
            it.max_version = it.max_version.min(self.newest(it.api_key));
            it.max_version >= 0
        });
        Some(frame(&header, &offer))
    }
}

fn read(api: Api, request: &Bytes) -> Option<(RequestHeader, Reader)> {
    let mut body = Reader::new(request.slice(4..));
    let header = RequestHeader::decode(&mut body).unwrap();
    (header.api == api).then_some((header, body))
}

fn frame(header: &RequestHeader, body: &dyn AnyResponse) -> Bytes {
    let chunks = response::encode(header.api, header.api_version, header.correlation_id, body);
    let [Chunk::Bytes(frame)] = &chunks.unwrap()[..] else { unreachable!() };
    frame.slice(4..)
}
