//! Lists, sets and removes SCRAM credentials. The requests go to this broker, which checks the user's
//! rights.

use hyper::StatusCode;
use ottla_client::{Client, check};
use ottla_protocol::messages::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion,
};
use ottla_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResponse;
use ottla_protocol::messages::describe_user_scram_credentials_request::DescribeUserScramCredentialsRequest;
use ottla_protocol::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResponse;
use ottla_security::credentials::DEFAULT_ITERATIONS;
use ottla_security::sasl::ScramHash;
use serde::{Deserialize, Serialize};

use super::Refusal;
use super::list::{List, ListQuery};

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

pub fn set(client: &mut Client, form: &Form) -> Result<(), Refusal> {
    if form.password.is_empty() {
        return Err(Refusal::new(StatusCode::BAD_REQUEST, "The password is missing."));
    }
    let upsertions = vec![ottla_client::scram::scram_upsertion(
        &form.name,
        form.hash()?,
        &form.password,
        DEFAULT_ITERATIONS,
    )];
    alter(client, &AlterUserScramCredentialsRequest { upsertions, ..Default::default() })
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
