//! A short way for the Produce that most applications send: one batch, outside of transactions.
//!
//! Such a request costs less in the kernel than the general handler spends on its lists. This way builds
//! none, and needs no metadata. It decides nothing of its own: it leaves each unusual request to the
//! general handler before anything has happened, and shares the append, the waits and all errors with it.

use std::future::ready;
use std::ops::RangeInclusive;
use std::sync::Arc;

use ottla_network::{PendingReply, Reply};
use ottla_partition::{Acks, Partition, WriteBudget};
use ottla_protocol::apis::Api;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_protocol::{ErrorCode, Field, Reader, Records, response};
use ottla_records::append_plan::AppendOrigin;
use ottla_records::validate::{FORMAT_2_FROM, ProducedBatch};
use ottla_security::acl::Operation;
use ottla_storage::log::ProducerContext;

use super::answer::{self, PartOutcome, TopicOutcomes};
use super::{
    BY_TOPIC_ID, close_on_error, commit_deadline, first_batches, is_internal, outcome, topic_name,
    wait_for_commit, wait_for_sync,
};
use crate::access::TopicRef;
use crate::{Call, IntoReply, Outcome, RequestContext};

/// The versions whose fields `read` and `answer::put_success` know.
pub(super) const VERSIONS: RangeInclusive<i16> = FORMAT_2_FROM..=13;

/// A request with one batch and without tagged fields.
#[derive(Debug)]
struct Request {
    acks: Acks,
    timeout_ms: i32,
    /// Without partitions.
    topic: TopicProduceData,
    part: PartitionProduceData,
}

/// Such a request after its append, whether that has succeeded or not.
#[derive(Debug)]
pub struct Attempt {
    acks: Acks,
    timeout_ms: i32,
    topic: TopicProduceData,
    /// `None` if the client may not write to it.
    partition: Option<Arc<Partition>>,
    outcome: PartOutcome,
}

/// `None` if the general handler must serve the request; `body` is then where it was.
pub fn attempt(context: &RequestContext<'_>, body: &mut Reader) -> Option<Attempt> {
    let version = context.api_version;
    if context.api != Api::Produce || !VERSIONS.contains(&version) || context.is_for_controller() {
        return None;
    }
    let budget = WriteBudget::default();
    if !budget.allows_append() {
        return None;
    }
    let start = body.position();
    body.set_copies(false);
    let request = read(body, version);
    body.restart(start, None);
    append(context, request?, budget)
}

fn read(body: &mut Reader, version: i16) -> Option<Request> {
    let flexible = Api::Produce.is_flexible(version);
    let has_one = |body: &mut Reader| body.length(flexible, true) == Ok(Some(1));
    let has_transactional_id = body.length(flexible, false).ok()?.is_some();
    let acks = Acks::from_code(body.i16().ok()?)?;
    let timeout_ms = body.i32().ok()?;
    (!has_transactional_id && has_one(body)).then_some(())?;
    let mut topic = TopicProduceData::default();
    match version {
        BY_TOPIC_ID.. => topic.topic_id = Field::read(body, version, flexible).ok()?,
        _ => topic.name = Field::read(body, version, flexible).ok()?,
    }
    has_one(body).then_some(())?;
    let index = body.i32().ok()?;
    let len = body.length(flexible, true).ok()??;
    let records = Some(Records::Bytes(body.take(len).ok()?));
    let part = PartitionProduceData { index, records, unknown_tagged_fields: Vec::new() };
    // Those of the partition, the topic and the request.
    let has_tags = flexible && body.array() != Ok([0; 3]);
    (!has_tags).then_some(Request { acks, timeout_ms, topic, part })
}

fn append(
    context: &RequestContext<'_>,
    request: Request,
    mut budget: WriteBudget,
) -> Option<Attempt> {
    let Request { acks, timeout_ms, topic, part } = request;
    let batch = ProducedBatch::parse(part.records.as_ref()?.bytes()?, context.api_version).ok();
    let batch = batch.filter(|batch| !batch.header().attributes.is_transactional())?;
    let named = match context.api_version {
        BY_TOPIC_ID.. => TopicRef::Id(topic.topic_id),
        _ => TopicRef::Name(&topic.name),
    };
    let partition =
        context.authorize_hosted(Operation::Write, named, part.index, |name| !is_internal(name))?;
    context.notes.summarize(|summary| {
        summary.acks = Some(match acks {
            Acks::None => 0,
            Acks::Leader => 1,
            Acks::All => -1,
        });
        if let Ok(partition) = &partition {
            summary.note_topic(&partition.name().topic);
        } else if let Some(name) = topic_name(&context.image(), context.api_version, &topic) {
            summary.note_topic(&name);
        }
    });
    let hosted = || partition.clone().ok();
    let outcome = first_batches::in_order(context, (&topic, &part), hosted, || {
        let producer = ProducerContext::of(AppendOrigin::Client);
        match &partition {
            Ok(partition) => {
                let result = partition.append(&batch, &producer, acks);
                if let Ok(appended) = &result {
                    budget.record(appended);
                }
                outcome(context, partition, &part, &batch, acks, result)
            }
            Err(error) => PartOutcome::failed(&part, *error),
        }
    });
    Some(Attempt { acks, timeout_ms, topic, partition: partition.ok(), outcome })
}

impl Attempt {
    /// Waits as `acks` demands, and responds.
    pub(crate) fn reply(mut self, call: Call) -> PendingReply {
        if self.acks == Acks::None || !self.outcome.is_pending() {
            return Box::pin(ready(self.finish(&call)));
        }
        // The records are in the log, so the frame is not needed while the request waits.
        self.topic.name = self.topic.name.as_str().into();
        Box::pin(async move {
            wait_for_sync(&mut self.outcome).await;
            if self.acks == Acks::All {
                let deadline = commit_deadline(&call.context(), 1, self.timeout_ms);
                wait_for_commit(&*call.parts.clock, &mut self.outcome, deadline).await;
            }
            self.finish(&call)
        })
    }

    fn finish(self, call: &Call) -> Reply {
        if self.outcome.error != ErrorCode::None {
            return IntoReply::<ProduceResponse>::into_reply(self.failure(&call.context()), call);
        }
        if self.acks == Acks::None {
            return Reply::Silence;
        }
        call.notes.summarize(|summary| summary.responded = true);
        let version = call.header.api_version;
        let mut writer = response::begin(Api::Produce, version, call.header.correlation_id);
        match answer::put_success(&mut writer, version, &self.topic, &self.outcome) {
            Ok(()) => Reply::Answer(writer.finish()),
            Err(error) => call.close(&error.to_string()),
        }
    }

    #[cold]
    fn failure(self, context: &RequestContext<'_>) -> Outcome<ProduceResponse> {
        let name = self.partition.map(|partition| Arc::clone(&partition.name().topic));
        let topics = vec![TopicOutcomes::new(&self.topic, name, vec![self.outcome])];
        match self.acks {
            Acks::None => close_on_error(context, &topics),
            _ => Outcome::Answer(answer::response(context, topics)),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ottla_protocol::messages::produce_request::ProduceRequest;
    use ottla_protocol::messages::produce_response::{
        PartitionProduceResponse, TopicProduceResponse,
    };
    use ottla_protocol::{Message, Writer};
    use ottla_system::testing::fuzz::fuzz;
    use ottla_types::{Offset, TopicId};

    use super::*;

    fn topic(version: i16) -> TopicProduceData {
        match version {
            BY_TOPIC_ID.. => {
                TopicProduceData { topic_id: TopicId::from_u128(77), ..Default::default() }
            }
            _ => TopicProduceData { name: "orders".into(), ..Default::default() },
        }
    }

    fn part() -> PartitionProduceData {
        let records = Some(Records::Bytes(Bytes::from_static(b"a batch")));
        PartitionProduceData { index: 5, records, ..Default::default() }
    }

    fn encoded(message: &impl Message, version: i16) -> Bytes {
        let mut writer = Writer::new();
        message.encode(&mut writer, version).unwrap();
        writer.into_bytes()
    }

    #[test]
    fn it_knows_the_newest_version() {
        assert_eq!(VERSIONS.end(), Api::Produce.versions().end());
    }

    #[test]
    fn it_reads_only_what_the_general_decoder_reads_alike() {
        for version in VERSIONS {
            let whole = |acks, timeout_ms, topic, part| ProduceRequest {
                acks,
                timeout_ms,
                topic_data: vec![TopicProduceData { partition_data: vec![part], ..topic }],
                ..Default::default()
            };
            let usual = encoded(&whole(-1, 3000, topic(version), part()), version);
            assert!(read(&mut Reader::new(usual.clone()), version).is_some());
            fuzz(500, &[usual.to_vec()], |bytes| {
                let mut reader = Reader::new(Bytes::copy_from_slice(bytes));
                let Some(single) = read(&mut reader.clone(), version) else { return };
                let general = ProduceRequest::decode(&mut reader, version).unwrap();
                assert_eq!(Acks::from_code(general.acks), Some(single.acks));
                let expected = whole(general.acks, single.timeout_ms, single.topic, single.part);
                assert_eq!(general, expected);
            });
        }
    }

    #[test]
    fn it_writes_what_the_general_encoder_writes() {
        for version in VERSIONS {
            let topic = topic(version);
            let mut outcome = PartOutcome::failed(&part(), ErrorCode::None);
            outcome.log_start = Offset(12);
            let mut writer = Writer::new();
            answer::put_success(&mut writer, version, &topic, &outcome).unwrap();
            let partition = PartitionProduceResponse {
                index: 5,
                base_offset: -1,
                log_start_offset: 12,
                ..Default::default()
            };
            let topic = TopicProduceResponse {
                name: topic.name,
                topic_id: topic.topic_id,
                partition_responses: vec![partition],
                ..Default::default()
            };
            let general = ProduceResponse { responses: vec![topic], ..Default::default() };
            assert_eq!(writer.into_bytes(), encoded(&general, version), "version {version}");
        }
    }
}
