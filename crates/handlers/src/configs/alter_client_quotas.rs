//! AlterClientQuotas: sets and removes quotas (KIP-546).

use indexmap::IndexMap;
use ottla_metadata::cluster::QuotaEntity;
use ottla_metadata::controller::{AlterQuota, AlterQuotas, IP, check_count};
use ottla_protocol::ErrorResponse as _;
use ottla_protocol::messages::alter_client_quotas_request::{AlterClientQuotasRequest, EntryData};
use ottla_protocol::messages::alter_client_quotas_response::{
    AlterClientQuotasResponse, EntityData as AnsweredEntity, EntryData as Answered,
};
use ottla_system::sys::resolver;

use crate::RequestContext;
use crate::controller_call::{applied, code_and_text, for_each};

/// Changes quotas, or only validates the request. An entity that occurs twice gets one result, that
/// of its last change.
pub async fn handle(
    context: &RequestContext<'_>,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    // Before any host name is resolved.
    if let Err(error) = check_count(request.entries.len()) {
        return request.error_response(context.api_version, &error);
    }
    let mut alterations = Vec::with_capacity(request.entries.len());
    for entry in &request.entries {
        alterations.push(command(entry).await);
    }
    let entities: Vec<_> = alterations.iter().map(|wanted| wanted.entity.clone()).collect();
    let alter = AlterQuotas { entities: alterations, validate_only: request.validate_only };
    let results = for_each(applied(context, alter).await, entities.len());
    let answers: IndexMap<QuotaEntity, _> = entities.into_iter().zip(results).collect();
    let entries = answers.into_iter().map(|(entity, result)| {
        let (error_code, error_message) = code_and_text(&result);
        let entity = entity.iter().map(|(kind, name)| AnsweredEntity {
            entity_type: kind.into(),
            entity_name: name.as_ref().map(Into::into),
            ..Default::default()
        });
        Answered { error_code, error_message, entity: entity.collect(), ..Default::default() }
    });
    AlterClientQuotasResponse { entries: entries.collect(), ..Default::default() }
}

async fn command(entry: &EntryData) -> AlterQuota {
    let parts = entry.entity.iter();
    let entity: QuotaEntity = parts
        .map(|part| ((&part.entity_type).into(), part.entity_name.as_ref().map(Into::into)))
        .collect();
    let changes = entry.ops.iter().map(|op| ((&op.key).into(), (!op.remove).then_some(op.value)));
    let is_host_known = match entity.get(IP) {
        Some(Some(address)) => is_host(address).await,
        _ => true,
    };
    AlterQuota { changes: changes.collect(), entity, is_host_known }
}

async fn is_host(name: &str) -> bool {
    resolver::lookup(name, 0).await.is_ok_and(|found| !found.is_empty())
}
