//! DescribeTransactions (65): the state of transactional ids (KIP-664).

use std::sync::Arc;

use ottla_coordinator::transaction::command::Describe;
use ottla_coordinator::transaction::state::Transaction;
use ottla_protocol::messages::describe_transactions_request::DescribeTransactionsRequest;
use ottla_protocol::messages::describe_transactions_response::{
    DescribeTransactionsResponse, TopicData, TransactionState,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_security::acl::{Operation, ResourceType};

use crate::RequestContext;
use crate::answer_limit::AnswerLimit;
use crate::duplicates::Named;

/// Handles DescribeTransactions.
pub async fn handle(
    context: &RequestContext<'_>,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let mut response = DescribeTransactionsResponse::default();
    let mut limit = AnswerLimit::new();
    // Each id is returned once, because a transaction can have many partitions.
    for transactional_id in request.transactional_ids.into_iter().collect::<Named<_>>().distinct() {
        let described = describe(context, &transactional_id).await.and_then(|transaction| {
            let partitions = transaction.partitions.iter();
            let bytes = partitions.map(|partition| 8 + partition.topic.len()).sum();
            limit.take(bytes).map_err(|error| error.code)?;
            Ok(transaction)
        });
        let mut state = match described {
            Ok(transaction) => state(&transaction),
            Err(error) => TransactionState { error_code: error.code(), ..Default::default() },
        };
        let (operation, kind) = (Operation::Describe, ResourceType::Topic);
        state.topics.retain(|topic| context.is_allowed_quietly(operation, kind, &topic.topic));
        response.transaction_states.push(TransactionState { transactional_id, ..state });
    }
    response
}

async fn describe(
    context: &RequestContext<'_>,
    transactional_id: &Str,
) -> Result<Transaction, ErrorCode> {
    if !context.is_allowed(Operation::Describe, ResourceType::TransactionalId, transactional_id) {
        return Err(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    if transactional_id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    let command = Describe(Arc::from(transactional_id));
    let transaction = context.submit_to_transaction(transactional_id, command).await?;
    transaction.ok_or(ErrorCode::TransactionalIdNotFound)
}

fn state(transaction: &Transaction) -> TransactionState {
    let mut topics: Vec<TopicData> = Vec::new();
    for partition in transaction.partitions.iter() {
        match topics.last_mut().filter(|topic| *topic.topic == *partition.topic) {
            Some(topic) => topic.partitions.push(partition.partition),
            None => topics.push(TopicData {
                topic: Str::from(&partition.topic),
                partitions: vec![partition.partition],
                ..TopicData::default()
            }),
        }
    }
    TransactionState {
        transaction_state: Str::from_static(transaction.state.name()),
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_start_time_ms: transaction.started.0,
        producer_id: transaction.producer_id.0,
        producer_epoch: transaction.epoch.0,
        topics,
        ..TransactionState::default()
    }
}
