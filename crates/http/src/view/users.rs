//! Lists, sets and removes SCRAM credentials. The requests go to this broker, which checks the user's
//! rights.

use hyper::StatusCode;
use ottla_client::Client;
use ottla_config::keys;
use ottla_config::listeners::SecurityProtocol;
use ottla_operations::users::{self, UserPlan};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use ottla_security::sasl::ScramHash;
use serde::{Deserialize, Serialize};

use super::list::{List, ListQuery};
use super::{Refusal, Source};

#[derive(Serialize)]
pub struct Credential {
    name: String,
    mechanism: &'static str,
    iterations: i32,
}

pub fn list(client: &mut Client, query: &ListQuery) -> Result<List, Refusal> {
    let credentials = users::describe(client, None)?.into_iter().map(|it| Credential {
        mechanism: it.mechanism(),
        name: it.user,
        iterations: it.iterations,
    });
    query.page(credentials.collect(), |it| format!("{} {}", it.name, it.mechanism))
}

#[derive(Deserialize)]
pub struct Form {
    name: String,
    /// For a new password, an empty one stands for all that are enabled.
    #[serde(default)]
    mechanism: String,
    #[serde(default)]
    password: String,
}

impl Form {
    fn hash(&self) -> Result<ScramHash, Refusal> {
        let reason = "The mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512.";
        ScramHash::from_name(&self.mechanism)
            .ok_or_else(|| Refusal::new(StatusCode::BAD_REQUEST, reason))
    }
}

/// Returns the SCRAM mechanisms that a listener of this broker accepts.
pub fn enabled_mechanisms(source: &Source<'_>) -> Vec<ScramHash> {
    let config = source.broker.parts.config.current();
    let listeners = config.node().listeners.iter();
    let with_sasl = listeners
        .filter(|it| !matches!(it.protocol, SecurityProtocol::Plaintext | SecurityProtocol::Ssl));
    let names =
        with_sasl.flat_map(|it| config.listener(&it.listener).get(keys::SASL_ENABLED_MECHANISMS));
    let names = Vec::from_iter(names);
    ScramHash::ALL.into_iter().filter(|hash| names.iter().any(|it| it == hash.name())).collect()
}

pub fn set(source: &mut Source<'_>, form: &Form) -> Result<UserPlan, Refusal> {
    source.require(Operation::Alter, ResourceType::Cluster, CLUSTER_NAME)?;
    let mut chosen = enabled_mechanisms(source);
    if !form.mechanism.is_empty() {
        let hash = form.hash()?;
        chosen.retain(|it| *it == hash);
    }
    Ok(UserPlan::set(&mut source.client, &form.name, &form.password, &chosen)?)
}

pub fn delete(source: &mut Source<'_>, form: &Form) -> Result<UserPlan, Refusal> {
    source.require(Operation::Alter, ResourceType::Cluster, CLUSTER_NAME)?;
    Ok(UserPlan::remove(&mut source.client, &form.name, form.hash()?)?)
}
