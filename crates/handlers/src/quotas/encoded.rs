//! The throttle time in responses that are encoded already: cached and forwarded ones. `[P]`

use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::Chunk;
use ottla_protocol::apis::Api;

/// Length of the size field and the correlation id.
const HEADER_BYTES: usize = 8;

/// True if the body of the response begins with the throttle time. The clients of other forwarded
/// APIs are muted without being told.
fn begins_with_throttle_time(api: Api, version: i16) -> bool {
    match api {
        Api::Metadata => version >= 3,
        Api::CreateTopics => version >= 2,
        Api::DeleteTopics => version >= 1,
        Api::CreatePartitions
        | Api::CreateAcls
        | Api::DeleteAcls
        | Api::ElectLeaders
        | Api::AlterPartitionReassignments
        | Api::ListPartitionReassignments
        | Api::AlterClientQuotas
        | Api::AlterUserScramCredentials
        | Api::UpdateFeatures
        | Api::UnregisterBroker
        | Api::UnregisterController
        | Api::AddRaftVoter
        | Api::RemoveRaftVoter => true,
        _ => false,
    }
}

/// Makes a frame state at least this throttle time. Returns it with the time that it states.
pub(super) fn raise_throttle_time(
    api: Api,
    version: i16,
    mut chunks: Vec<Chunk>,
    throttle: Duration,
) -> (Vec<Chunk>, Duration) {
    if !begins_with_throttle_time(api, version) {
        return (chunks, throttle);
    }
    // No tagged field is defined for headers, so their count takes one byte.
    let offset = HEADER_BYTES + usize::from(api.is_flexible(version));
    let Some((index, bytes, at)) = locate(&chunks, offset) else { return (chunks, throttle) };
    let Some(field) = bytes[at..].first_chunk() else { return (chunks, throttle) };
    let stated = Duration::from_millis(u64::try_from(i32::from_be_bytes(*field)).unwrap_or(0));
    if stated < throttle {
        let raised = Bytes::copy_from_slice(&super::millis(throttle).to_be_bytes());
        let (before, after) = (bytes.slice(..at), bytes.slice(at + raised.len()..));
        let parts = [before, raised, after].into_iter().filter(|part| !part.is_empty());
        chunks.splice(index..=index, parts.map(Chunk::Bytes));
    }
    (chunks, stated.max(throttle))
}

/// The index and the bytes of the chunk that has this offset of the frame, and the offset in it.
fn locate(chunks: &[Chunk], mut offset: usize) -> Option<(usize, Bytes, usize)> {
    for (index, chunk) in chunks.iter().enumerate() {
        match chunk {
            Chunk::Bytes(bytes) if offset < bytes.len() => {
                return Some((index, bytes.clone(), offset));
            }
            _ => offset = offset.checked_sub(chunk.len())?,
        }
    }
    None
}
