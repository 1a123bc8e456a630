//! DescribeClientQuotas: the stored quotas (KIP-546).

use std::sync::Arc;

use ottla_metadata::controller::{IP, QUOTA_ENTITY_TYPES, QuotaMatch, matching_quotas};
use ottla_protocol::messages::describe_client_quotas_request::{
    ComponentData, DescribeClientQuotasRequest,
};
use ottla_protocol::messages::describe_client_quotas_response::{
    DescribeClientQuotasResponse, EntityData, EntryData, ValueData,
};
use ottla_protocol::{ApiError, ErrorCode};
use ottla_types::{Sort as _, SortedMap};

use crate::RequestContext;

/// Answers from the image.
pub async fn handle(
    context: &RequestContext<'_>,
    request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let filter = match filter(&request.components) {
        Ok(filter) => filter,
        Err(error) => return error.into(),
    };
    let mut found =
        Vec::from_iter(matching_quotas(&context.image().security, &filter, request.strict));
    // Kafka's order is that of a hash table, but a client's test suite expects a user before its clients.
    found.order_by_key(|(entity, _)| entity.len());
    let entries = found.into_iter().map(|(entity, values)| EntryData {
        entity: (entity.iter())
            .map(|(kind, name)| EntityData {
                entity_type: kind.into(),
                entity_name: name.as_ref().map(Into::into),
                ..Default::default()
            })
            .collect(),
        values: (in_order(values).iter())
            .map(|(key, value)| ValueData { key: key.into(), value: *value, ..Default::default() })
            .collect(),
        ..Default::default()
    });
    DescribeClientQuotasResponse { entries: Some(entries.collect()), ..Default::default() }
}

/// The values of one entity in Kafka's order, on which clients rely: that of a Java hash table
/// whose size doubles from four keys on.
fn in_order(mut values: Vec<(Arc<str>, f64)>) -> Vec<(Arc<str>, f64)> {
    const FEW: [&str; 4] = [
        "consumer_byte_rate",
        "controller_mutation_rate",
        "request_percentage",
        "producer_byte_rate",
    ];
    const ALL: [&str; 4] = [
        "producer_byte_rate",
        "consumer_byte_rate",
        "controller_mutation_rate",
        "request_percentage",
    ];
    let order = if values.len() < ALL.len() { &FEW } else { &ALL };
    values.order_by_key(|(key, _)| order.iter().position(|known| *known == &**key));
    values
}

/// The filter of the request, or the error for an invalid one.
fn filter(components: &[ComponentData]) -> Result<SortedMap<String, QuotaMatch>, ApiError> {
    let mut filter = SortedMap::new();
    for component in components {
        let kind = component.entity_type.to_string();
        if kind.is_empty() {
            return refuse("Invalid empty entity type.");
        }
        if filter.contains_key(&kind) {
            return refuse(format!(
                "Entity type {kind} cannot appear more than once in the filter."
            ));
        }
        if !QUOTA_ENTITY_TYPES.contains(&kind.as_str()) {
            let text = format!("Unsupported entity type {kind}");
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, text));
        }
        filter.insert(kind, wanted(component)?);
    }
    if filter.contains_key(IP) && filter.len() > 1 {
        return refuse(
            "Invalid entity filter component combination. IP filter component should not be used \
             with user or clientId filter component.",
        );
    }
    Ok(filter)
}

fn wanted(component: &ComponentData) -> Result<QuotaMatch, ApiError> {
    let name = component.r#match.as_ref().map(ToString::to_string);
    match (component.match_type, name) {
        (0, Some(name)) => Ok(QuotaMatch::Exact(Some(name))),
        (0, None) => refuse("Request specified MATCH_TYPE_EXACT, but set match string to null."),
        (1, None) => Ok(QuotaMatch::Exact(None)),
        (2, None) => Ok(QuotaMatch::Any),
        (1, Some(_)) => {
            refuse("Request specified MATCH_TYPE_DEFAULT, but also specified a match string.")
        }
        (2, Some(_)) => {
            refuse("Request specified MATCH_TYPE_SPECIFIED, but also specified a match string.")
        }
        (other, _) => refuse(format!("Unknown match type {other}")),
    }
}

fn refuse<T>(text: impl Into<String>) -> Result<T, ApiError> {
    Err(ApiError::new(ErrorCode::InvalidRequest, text))
}

#[cfg(test)]
mod tests {
    use ottla_protocol::Str;
    use ottla_protocol::messages::alter_client_quotas_request as alter;
    use ottla_protocol::messages::alter_client_quotas_response::AlterClientQuotasResponse;
    use ottla_system::testing::attempts;

    use super::*;
    use crate::testing::node::Node;

    #[test]
    fn entities_with_fewer_parts_come_first() {
        let node = Node::start(&[]);
        let part = |kind: &&str| alter::EntityData {
            entity_type: (*kind).into(),
            entity_name: Some("a".into()),
            ..Default::default()
        };
        let rate =
            alter::OpData { key: "producer_byte_rate".into(), value: 1e6, ..Default::default() };
        let entries = [&["user", "client-id"][..], &["user"], &["client-id"]].map(|kinds| {
            let (entity, ops) = (kinds.iter().map(part).collect(), vec![rate.clone()]);
            alter::EntryData { entity, ops, ..Default::default() }
        });
        let request =
            alter::AlterClientQuotasRequest { entries: entries.into(), ..Default::default() };
        let _: AlterClientQuotasResponse = node.client().call(1, &request);
        let mut lengths = attempts().map(|()| {
            let response: DescribeClientQuotasResponse =
                node.client().call(1, &DescribeClientQuotasRequest::default());
            Vec::from_iter(response.entries.unwrap().iter().map(|entry| entry.entity.len()))
        });
        assert_eq!(lengths.find(|all| all.len() == 3).unwrap(), [1, 1, 2]);
    }

    #[test]
    fn invalid_filters_are_refused() {
        let component = |kind: &str, match_type, name: Option<&str>| ComponentData {
            entity_type: kind.into(),
            match_type,
            r#match: name.map(Str::from),
            ..Default::default()
        };
        let refusal = |components: &[ComponentData]| {
            let error = filter(components).unwrap_err();
            (error.code, error.message.unwrap())
        };
        let user = component("user", 0, Some("a"));
        assert!(filter(&[user.clone(), component("client-id", 2, None)]).is_ok());
        assert!(refusal(&[user.clone(), user.clone()]).1.contains("more than once"));
        assert!(refusal(&[user, component("ip", 1, None)]).1.contains("combination"));
        assert_eq!(refusal(&[component("", 0, Some("a"))]).1, "Invalid empty entity type.");
        assert_eq!(refusal(&[component("host", 2, None)]).0, ErrorCode::UnsupportedVersion);
        assert!(refusal(&[component("user", 0, None)]).1.contains("to null"));
        assert!(refusal(&[component("user", 1, Some("a"))]).1.contains("MATCH_TYPE_DEFAULT"));
        assert_eq!(refusal(&[component("user", 7, None)]).1, "Unknown match type 7");
    }
}
