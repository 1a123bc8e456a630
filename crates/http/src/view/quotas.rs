//! Lists, sets and removes quotas. The requests go to this broker, which checks the user's rights.

use hyper::StatusCode;
use ottla_client::{Client, check};
use ottla_protocol::messages::alter_client_quotas_request::{
    AlterClientQuotasRequest, EntityData, EntryData, OpData,
};
use ottla_protocol::messages::alter_client_quotas_response::AlterClientQuotasResponse;
use ottla_protocol::messages::describe_client_quotas_request::DescribeClientQuotasRequest;
use ottla_protocol::messages::describe_client_quotas_response::DescribeClientQuotasResponse;
use serde::{Deserialize, Serialize};

use super::Refusal;
use super::list::{List, ListQuery};
use super::names::trimmed;

const ENTITY_TYPES: [&str; 3] = ["user", "client-id", "ip"];

/// A row or a form. An empty name stands for the default of its type.
#[derive(Deserialize, Serialize)]
pub struct Quota {
    user: Option<String>,
    client: Option<String>,
    ip: Option<String>,
    key: String,
    value: Option<f64>,
}

pub fn list(client: &mut Client, query: &ListQuery) -> Result<List, Refusal> {
    let response: DescribeClientQuotasResponse =
        client.call(&DescribeClientQuotasRequest::default())?;
    check(response.error_code, response.error_message.as_ref())?;
    let quotas = response.entries.iter().flatten().flat_map(|entry| {
        entry.values.iter().map(|quota| {
            let [user, client, ip] = ENTITY_TYPES.map(|kind| {
                let part = entry.entity.iter().find(|part| &*part.entity_type == kind)?;
                Some(part.entity_name.as_deref().unwrap_or_default().to_owned())
            });
            Quota { user, client, ip, key: quota.key.to_string(), value: Some(quota.value) }
        })
    });
    query.page(quotas.collect(), |quota| {
        let names = [&quota.user, &quota.client, &quota.ip].into_iter().flatten();
        let names = names.map(|name| if name.is_empty() { "<default>" } else { name });
        Vec::from_iter(names.chain([&*quota.key])).join(" ")
    })
}

/// Without a value, it removes the quota.
pub fn set(client: &mut Client, quota: Quota) -> Result<(), Refusal> {
    let mut names = [quota.user, quota.client, quota.ip];
    // A removal names an existing quota exactly.
    for name in names.iter_mut().flatten().filter(|it| quota.value.is_some() && !it.is_empty()) {
        *name = trimmed(name).to_owned();
        if name.is_empty() {
            return Err(Refusal::new(StatusCode::BAD_REQUEST, "A name cannot be blank."));
        }
    }
    if quota.value.is_some() && names[0].as_ref().is_some_and(|user| user.starts_with("User:")) {
        let reason = "Enter the name with which the user logs in, without “User:”.";
        return Err(Refusal::new(StatusCode::BAD_REQUEST, reason));
    }
    let names = ENTITY_TYPES.into_iter().zip(names);
    let entity = names.filter(|(_, name)| name.is_some()).map(|(kind, name)| EntityData {
        entity_type: kind.into(),
        entity_name: name.filter(|name| !name.is_empty()).map(Into::into),
        ..Default::default()
    });
    let ops = vec![OpData {
        key: quota.key.into(),
        value: quota.value.unwrap_or_default(),
        remove: quota.value.is_none(),
        ..Default::default()
    }];
    let entries = vec![EntryData { entity: entity.collect(), ops, ..Default::default() }];
    let response: AlterClientQuotasResponse =
        client.call(&AlterClientQuotasRequest { entries, ..Default::default() })?;
    Ok(response
        .entries
        .iter()
        .try_for_each(|it| check(it.error_code, it.error_message.as_ref()))?)
}
