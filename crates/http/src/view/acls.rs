//! Lists ACLs. The request goes to this broker, which checks the user's rights.

use ottla_client::Client;
use ottla_operations::acls::{self, Pattern, TypedAcl};
use serde::Deserialize;

use super::list::{List, ListQuery};
use super::{Refusal, parsed};

#[derive(Deserialize)]
struct Query {
    /// The name with which a user logs in.
    user: Option<String>,
}

pub fn list(client: &mut Client, query: &str) -> Result<List, Refusal> {
    let (Query { user }, query): (_, ListQuery) = (parsed(query)?, parsed(query)?);
    let mut rows = Vec::new();
    for (pattern, entries) in acls::describe(client, &Pattern::ALL)? {
        let entries =
            entries.iter().filter(|it| user.as_ref().is_none_or(|user| it.applies_to(user)));
        rows.extend(entries.map(|entry| entry.named(&pattern)));
    }
    query.page(rows, |acl| {
        let TypedAcl { principal, host, permission, operation, resource, pattern, name } = acl;
        format!("{principal} {resource} {name} {pattern} {operation} {permission} {host}")
    })
}
