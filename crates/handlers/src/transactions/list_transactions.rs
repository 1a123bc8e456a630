//! ListTransactions (66): the transactional ids that this broker coordinates (KIP-664), filtered by
//! producer, state, duration (KIP-994) and name (KIP-1152).

use ottla_coordinator::transaction::command::{Filter, List, Listing};
use ottla_coordinator::transaction::state::TransactionState as State;
use ottla_groups::pattern::{Pattern, PatternError};
use ottla_protocol::messages::list_transactions_request::ListTransactionsRequest;
use ottla_protocol::messages::list_transactions_response::{
    ListTransactionsResponse, TransactionState,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_security::acl::{Operation, ResourceType};
use ottla_types::ProducerId;

use crate::RequestContext;

/// States that Kafka defines, but never returns.
const HIDDEN_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

/// Handles ListTransactions.
pub async fn handle(
    context: &RequestContext<'_>,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let Ok(pattern) = pattern(request.transactional_id_pattern.as_ref()) else {
        return ErrorCode::InvalidRegularExpression.into();
    };
    let is_known =
        |name: &&Str| State::from_name(name).is_some() || HIDDEN_STATES.contains(&&***name);
    let unknown = request.state_filters.iter().filter(|name| !is_known(name)).cloned();
    let states = request.state_filters.iter().filter_map(|name| State::from_name(name));
    let filter = Filter {
        producer_ids: request.producer_id_filters.iter().copied().map(ProducerId).collect(),
        states: (!request.state_filters.is_empty()).then(|| states.collect()),
        older_than_ms: (request.duration_filter >= 0).then_some(request.duration_filter),
    };
    let mut response =
        ListTransactionsResponse { unknown_state_filters: unknown.collect(), ..Default::default() };
    let command = || List(filter.clone());
    let shards = match context.broker.transactions.submit_to_all(&context.image(), command).await {
        Ok(shards) => shards,
        Err(error) => return error.into(),
    };
    for listed in shards {
        let matches = |id: &str| {
            pattern.as_ref().is_none_or(|pattern| pattern.is_match(id))
                && context.is_allowed_quietly(
                    Operation::Describe,
                    ResourceType::TransactionalId,
                    id,
                )
        };
        let listed = listed.into_iter().filter(|listing| matches(&listing.transactional_id));
        response.transaction_states.extend(listed.map(state));
    }
    response
}

/// A pattern for complete transactional ids; `None` if it is empty.
fn pattern(text: Option<&Str>) -> Result<Option<Pattern>, PatternError> {
    text.filter(|text| !text.is_empty()).map(|text| Pattern::new(text)).transpose()
}

fn state(listing: Listing) -> TransactionState {
    TransactionState {
        transactional_id: Str::from(&listing.transactional_id),
        producer_id: listing.producer_id.0,
        transaction_state: Str::from_static(listing.state.name()),
        ..TransactionState::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_whole_names_and_have_a_maximum_size() {
        let matches = |text: &str, id| {
            pattern(Some(&Str::from(text))).map(|pattern| pattern.is_none_or(|it| it.is_match(id)))
        };
        assert_eq!(matches("a|b", "a"), Ok(true));
        assert_eq!(matches("a|b", "ab"), Ok(false));
        assert_eq!(matches("", "anything"), Ok(true));
        assert_eq!(matches(r"\Qa.\E\pL", "a.é"), Ok(true));
        assert!(matches("(", "a").is_err());
        assert!(matches("(a{1000}){1000}", "a").is_err());
    }
}
