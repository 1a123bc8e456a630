//! Verifies transactions before their batches are appended.

use std::sync::Arc;

use ottla_config::keys;
use ottla_coordinator::transaction::command::TransactionalProducer;
use ottla_coordinator::transaction::state::ProducerIdAndEpoch;
use ottla_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest};
use ottla_protocol::{ApiError, ErrorCode, Records, Str, Subject};
use ottla_records::append_plan::AppendOrigin;
use ottla_records::batch::BatchHeader;
use ottla_security::acl::Operation;
use ottla_storage::log::{ProducerContext, VerificationGuard};
use ottla_system::sys::hash::HashMap;

use super::answer::TopicOutcomes;
use super::topic_name;
use crate::RequestContext;
use crate::transactions::verification::{Client, Target, verify};

/// Index of a topic in a request, and of a partition in the topic.
pub type PartIndex = (usize, usize);

/// Results of verifying a request's transaction. Empty for requests without one.
#[derive(Debug)]
pub struct Verified {
    guards: HashMap<PartIndex, Result<VerificationGuard, ApiError>>,
    context: ProducerContext,
}

impl Verified {
    /// For requests that are not part of a transaction.
    pub fn nothing() -> Self {
        Self { guards: HashMap::default(), context: ProducerContext::of(AppendOrigin::Client) }
    }

    /// The context for appending a batch, or the error if the transaction may not write to the
    /// partition.
    pub fn context(&self, index: PartIndex) -> Result<ProducerContext, &ApiError> {
        match self.guards.get(&index) {
            None => Ok(self.context),
            Some(Ok(guard)) => Ok(ProducerContext { guard: *guard, ..self.context }),
            Some(Err(unverified)) => Err(unverified),
        }
    }
}

/// Verifies the transaction for each partition in which it is not open yet.
///
/// # Errors
/// [`ErrorCode::InvalidProducerIdMapping`] if the batches have different producers.
pub async fn verify_all(
    context: &RequestContext<'_>,
    request: &ProduceRequest,
    transactional_id: &Str,
) -> Result<Verified, ErrorCode> {
    let mut verified = Verified::nothing();
    let config = context.broker.config.current();
    verified.context.verification_required =
        config.get(keys::TRANSACTION_PARTITION_VERIFICATION_ENABLE);
    let (mut producer, mut indexes, mut targets) = (None, Vec::new(), Vec::new());
    let image = context.image();
    for (t, topic) in request.topic_data.iter().enumerate() {
        let Some(name) = topic_name(&image, context.api_version, topic) else { continue };
        let authorized = context.authorize_topic(Operation::Write, &name);
        for (p, part) in topic.partition_data.iter().enumerate() {
            let Some(header) = transactional_header(part) else { continue };
            let topic = match authorized {
                Ok(topic) => topic,
                Err(error) => {
                    // Kept, so that a right that is granted meanwhile admits no unverified batch.
                    verified.guards.insert((t, p), Err(error.into()));
                    continue;
                }
            };
            let of = ProducerIdAndEpoch { id: header.producer_id, epoch: header.producer_epoch };
            if *producer.get_or_insert(of) != of {
                return Err(ErrorCode::InvalidProducerIdMapping);
            }
            // Other partitions get their error from the append.
            if let Ok(partition) = topic.hosted(part.index) {
                indexes.push((t, p));
                targets.push(Target { partition, sequence: header.base_sequence });
            }
        }
    }
    let Some(producer) = producer else { return Ok(verified) };
    let who = TransactionalProducer { transactional_id: Arc::from(transactional_id), producer };
    let client = Client::of_produce(context.api_version);
    let answers = verify(context, &who, client, &targets).await.into_iter();
    let answers = answers.map(|answer| answer.map_err(|error| client_error(client, error)));
    verified.guards.extend(indexes.into_iter().zip(answers));
    Ok(verified)
}

/// Names the producer of a request that has failed, for its refusal.
pub fn name_producer(
    context: &RequestContext<'_>,
    request: &ProduceRequest,
    outcomes: &[TopicOutcomes],
) {
    if outcomes.iter().flat_map(|topic| &topic.partitions).all(|part| part.error.is_ok()) {
        return;
    }
    let mut parts = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    context.notes.set_subject(Subject {
        group: None,
        // A copy, so that the frame can be freed.
        transactional_id: request.transactional_id.as_ref().map(|id| id.as_str().into()),
        producer: parts
            .find_map(transactional_header)
            .map(|it| (it.producer_id.0, it.producer_epoch.0)),
    });
}

fn transactional_header(part: &PartitionProduceData) -> Option<BatchHeader> {
    let records = part.records.as_ref().and_then(Records::bytes)?;
    let header = BatchHeader::parse(records).ok()?;
    (header.attributes.is_transactional() && header.has_producer_id()).then_some(header)
}

/// In Produce responses, clients do not expect the errors of coordinators. They retry after this
/// one without fetching metadata.
fn client_error(client: Client, error: ErrorCode) -> ApiError {
    use ErrorCode as E;
    let is_hidden = match error {
        E::CoordinatorLoadInProgress
        | E::CoordinatorNotAvailable
        | E::NotCoordinator
        | E::NetworkException => true,
        E::ConcurrentTransactions => client != Client::LeavesItToTheBroker,
        _ => false,
    };
    if is_hidden {
        let message = format!(
            "Unable to verify the partition has been added to the transaction. Underlying error: \
             {error}"
        );
        return ApiError::new(E::NotEnoughReplicas, message);
    }
    match error {
        E::InvalidTxnState => ApiError::new(error, "Partition was not added to the transaction"),
        _ => error.into(),
    }
}
