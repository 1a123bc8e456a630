//! Lists, sets and removes quotas. The requests go to this broker, which checks the user's rights.

use ottla_client::Client;
use ottla_operations::quotas::{self, Entity, QuotaPlan};
use serde::{Deserialize, Serialize};

use super::Refusal;
use super::list::{List, ListQuery};

/// A row with a number, or a form with what the user has typed. An empty name stands for the default of its
/// type.
#[derive(Deserialize, Serialize)]
pub struct Quota<V> {
    user: Option<String>,
    client: Option<String>,
    ip: Option<String>,
    key: String,
    value: Option<V>,
}

pub fn list(client: &mut Client, query: &ListQuery) -> Result<List, Refusal> {
    let mut rows = Vec::new();
    for (Entity(names), limits) in quotas::describe(client, &[])? {
        rows.extend(limits.into_iter().map(|(key, limit)| {
            let [user, client, ip] = names.clone();
            Quota { user, client, ip, key, value: Some(limit) }
        }));
    }
    query.page(rows, |quota| {
        let names = [&quota.user, &quota.client, &quota.ip].into_iter().flatten();
        let names = names.map(|name| if name.is_empty() { "<default>" } else { name });
        Vec::from_iter(names.chain([&*quota.key])).join(" ")
    })
}

/// Without a value, it removes the quota.
pub fn set(quota: Quota<String>) -> Result<QuotaPlan, Refusal> {
    let entity = Entity([quota.user, quota.client, quota.ip]);
    Ok(QuotaPlan::new(entity, &quota.key, quota.value.as_deref())?)
}
