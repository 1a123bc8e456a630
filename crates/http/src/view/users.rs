//! Lists, sets and removes SCRAM credentials. The requests go to this broker, which checks the user's
//! rights.

use hyper::StatusCode;
use ottla_client::scram::scram_upsertion;
use ottla_client::{Client, check};
use ottla_config::keys;
use ottla_config::listeners::SecurityProtocol;
use ottla_protocol::messages::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion,
};
use ottla_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResponse;
use ottla_protocol::messages::describe_user_scram_credentials_request::DescribeUserScramCredentialsRequest;
use ottla_protocol::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResponse;
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use ottla_security::credentials::DEFAULT_ITERATIONS;
use ottla_security::sasl::ScramHash;
use serde::{Deserialize, Serialize};

use super::list::{List, ListQuery};
use super::names::trimmed;
use super::{Refusal, Source};

#[derive(Serialize)]
pub struct Credential {
    name: String,
    mechanism: &'static str,
    iterations: i32,
}

pub fn list(client: &mut Client, query: &ListQuery) -> Result<List, Refusal> {
    let request =
        DescribeUserScramCredentialsRequest { users: Some(Vec::new()), ..Default::default() };
    let response: DescribeUserScramCredentialsResponse = client.call(&request)?;
    check(response.error_code, response.error_message.as_ref())?;
    let credentials = response.results.iter().flat_map(|result| {
        result.credential_infos.iter().map(|info| Credential {
            name: result.user.to_string(),
            mechanism: ScramHash::from_id(info.mechanism).map_or("UNKNOWN", ScramHash::name),
            iterations: info.iterations,
        })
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

/// Sets the password for the chosen mechanisms and for all that the user has, so no old password stays valid.
pub fn set(source: &mut Source<'_>, form: &Form) -> Result<(), Refusal> {
    source.require(Operation::Alter, ResourceType::Cluster, CLUSTER_NAME)?;
    let invalid = |reason| Err(Refusal::new(StatusCode::BAD_REQUEST, reason));
    let name = trimmed(&form.name);
    if name.is_empty() || form.password.is_empty() {
        return invalid("Enter a user and a password.");
    }
    if name.starts_with("User:") {
        return invalid("Enter the name with which the user logs in, without “User:”.");
    }
    let mut chosen = enabled_mechanisms(source);
    if !form.mechanism.is_empty() {
        let hash = form.hash()?;
        chosen.retain(|it| *it == hash);
    }
    if chosen.is_empty() {
        return invalid(
            "The user could not log in, because sasl.enabled.mechanisms lacks this SCRAM mechanism.",
        );
    }
    let mut done = None;
    // A request can change only one credential of a user.
    for hash in ScramHash::ALL {
        let old = source.image.security.scram.get(&(hash.id(), name.into()));
        if old.is_none() && !chosen.contains(&hash) {
            continue;
        }
        let iterations = old.map_or(0, |it| it.iterations).max(DEFAULT_ITERATIONS);
        let upsertions = vec![scram_upsertion(name, hash, &form.password, iterations)];
        let request = AlterUserScramCredentialsRequest { upsertions, ..Default::default() };
        alter(&mut source.client, &request).map_err(|refusal| match done {
            Some(done) => {
                let reason = format!(
                    "The password was set only for {done}. Save it again. {}",
                    refusal.reason
                );
                Refusal::new(refusal.status, reason)
            }
            None => refusal,
        })?;
        done = Some(hash.name());
    }
    Ok(())
}

pub fn delete(client: &mut Client, form: &Form) -> Result<(), Refusal> {
    let deletions = vec![ScramCredentialDeletion {
        name: form.name.as_str().into(),
        mechanism: form.hash()?.id(),
        ..Default::default()
    }];
    alter(client, &AlterUserScramCredentialsRequest { deletions, ..Default::default() })
}

fn alter(client: &mut Client, request: &AlterUserScramCredentialsRequest) -> Result<(), Refusal> {
    let response: AlterUserScramCredentialsResponse = client.call(request)?;
    Ok(response
        .results
        .iter()
        .try_for_each(|it| check(it.error_code, it.error_message.as_ref()))?)
}
