//! Fetch 0 to 3, whose clients read only the message formats 0 and 1.
//!
//! The request is run as one of version 4. The ranges of files in its response are then read and
//! converted on a thread that may block.
//!
//! Such a client advances only past messages that it receives, so three rules differ from those of
//! Kafka 3.9, where it can stall:
//!
//! - If the batches yield no message, because they are transaction markers or were compacted, the
//!   fetch continues after them.
//! - The first message of a response can exceed the client's limits in all versions, not only in 3.
//! - Before version 3, clients do not rotate their partitions, so a random one is read first.

mod convert;
pub(super) mod segment_offsets;
#[cfg(test)]
mod tests;

use std::pin::Pin;
use std::time::Duration;

use ottla_protocol::messages::fetch_request::FetchRequest;
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_system::sys::clock::sleep;
use ottla_system::sys::page_cache::run_blocking;
use ottla_system::sys::random::Random;

use self::convert::{Conversion, Positions, Progress};
use super::CONSUMER;
use crate::RequestContext;
use crate::duplicates::merge_topics;

/// First version whose clients read format 2.
pub const FORMAT_2_FROM: i16 = 4;
/// First version whose clients read format 1.
const FORMAT_1_FROM: i16 = 2;
/// First version with a limit for the response, whose clients rotate their partitions (KIP-74).
const ROTATES_FROM: i16 = 3;
/// Maximum size of the messages in a response, except for its first one.
const MAX_RESPONSE_BYTES: i32 = 4 << 20;
/// Minimum number of bytes that are read of a partition while batches are skipped.
const MIN_SKIP_BYTES: i32 = 1 << 20;
/// Delay of an empty response while memory is short, so that the client does not spin.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Answers a Fetch before version 4. The future is boxed because it calls the handler that calls it.
#[cold]
pub fn handle<'a>(
    context: &'a RequestContext<'a>,
    request: FetchRequest,
) -> Pin<Box<dyn Future<Output = FetchResponse> + Send + 'a>> {
    Box::pin(fetch(context, request))
}

async fn fetch(context: &RequestContext<'_>, mut request: FetchRequest) -> FetchResponse {
    // No broker of a KRaft cluster uses these versions, and skipped offsets must not count as
    // replicated.
    request.replica_id = request.replica_id.min(CONSUMER);
    request.max_bytes = request.max_bytes.min(MAX_RESPONSE_BYTES);
    request.topics = merge_topics(
        request.topics,
        |topic| topic.topic.clone(),
        |topic| &mut topic.partitions,
        |part| part.partition,
    );
    let mut positions = Positions::of(&request);
    if context.api_version < ROTATES_FROM {
        rotate(&mut request, &context.broker.random);
    }
    let magic = i8::from(context.api_version >= FORMAT_1_FROM);
    let max_bytes = super::Params::of(context, &request).max_bytes;
    let as_version_4 = RequestContext { api_version: FORMAT_2_FROM, ..*context };
    loop {
        let mut response = super::handle(&as_version_4, request.clone()).await;
        let mut progress = Progress::Done;
        if convert::has_records(&response) {
            let permit = context.broker.down_conversions.permit().await;
            let conversion = Conversion { magic, max_bytes, permit };
            let converted = run_blocking(move || {
                let progress = conversion.run(&mut response, &mut positions);
                Ok((response, positions, progress))
            });
            // The task ends without a result only if the broker stops.
            let Ok(converted) = converted.await else { return FetchResponse::default() };
            (response, positions, progress) = converted;
        }
        match progress {
            Progress::Done => {}
            Progress::NoMemory => sleep(RETRY_DELAY).await,
            Progress::Skipped => {
                skip_ahead(&mut request, &positions);
                continue;
            }
        }
        positions.restore_order(&mut response);
        return response;
    }
}

/// Moves a random partition to the front.
fn rotate(request: &mut FetchRequest, random: &Random) {
    fn rotate_slice<T>(items: &mut [T], random: &Random) {
        if items.len() > 1 {
            items.rotate_left(random.below(items.len() as u64) as usize);
        }
    }
    rotate_slice(&mut request.topics, random);
    for topic in &mut request.topics {
        rotate_slice(&mut topic.partitions, random);
    }
}

/// Continues each partition after the batches that have been skipped.
fn skip_ahead(request: &mut FetchRequest, positions: &Positions) {
    for topic in &mut request.topics {
        for part in &mut topic.partitions {
            let offset = positions.offset(&topic.topic, part.partition);
            if let Some(offset) = offset.filter(|offset| offset.0 > part.fetch_offset) {
                part.fetch_offset = offset.0;
                part.partition_max_bytes = part.partition_max_bytes.max(MIN_SKIP_BYTES);
            }
        }
    }
}
