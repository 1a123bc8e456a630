//! SCRAM credentials of users, for `kafka-configs`.

use ottla_client::scram::scram_upsertion;
use ottla_client::{Client, ClientError, check};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion,
};
use ottla_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResponse;
use ottla_protocol::messages::describe_user_scram_credentials_request::{
    DescribeUserScramCredentialsRequest, UserName,
};
use ottla_protocol::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResponse;
use ottla_security::credentials::parse_password;
use ottla_security::sasl::ScramHash;
use ottla_types::SortedMap;

use crate::{Console, Failure};

/// True if the key is the name of a SCRAM mechanism.
pub fn is_mechanism(key: &str) -> bool {
    ScramHash::from_name(key).is_some()
}

/// Prints one line for the user, or for each one.
pub fn describe(
    client: &mut Client,
    user: Option<&str>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let users = user.map(|name| vec![UserName { name: name.into(), ..Default::default() }]);
    // Kafka does not respond to a client without rights if the list is null.
    let users = Some(users.unwrap_or_default());
    let request = DescribeUserScramCredentialsRequest { users, ..Default::default() };
    let response = client.retry(|client| {
        let response: DescribeUserScramCredentialsResponse = client.call(&request)?;
        check(response.error_code, response.error_message.as_ref())?;
        Ok(response)
    })?;
    for result in response.results {
        if result.error_code == ErrorCode::ResourceNotFound.code() {
            continue;
        }
        check(result.error_code, result.error_message.as_ref())?;
        let infos = result.credential_infos.iter().map(|info| {
            let name = ScramHash::from_id(info.mechanism).map_or("UNKNOWN", ScramHash::name);
            format!("{name}=iterations={}", info.iterations)
        });
        let (user, infos) = (&result.user, infos.collect::<Vec<_>>().join(", "));
        writeln!(console.out, "SCRAM credential configs for user-principal '{user}' are {infos}")?;
    }
    Ok(())
}

/// Sets and deletes credentials of one user. Each goes in a request of its own, because a
/// controller accepts a user only once in a request.
pub fn alter(
    client: &mut Client,
    user: &str,
    added: &SortedMap<String, String>,
    deleted: &[String],
) -> Result<(), Failure> {
    if user.is_empty() {
        return Err(Failure::message(
            "The use of --entity-default or --user-defaults is not allowed with User SCRAM \
             Credentials using --bootstrap-server.",
        ));
    }
    let hash = |key: &str| {
        ScramHash::from_name(key).ok_or_else(|| {
            Failure::message(
                "Cannot alter both quota and SCRAM credential configs simultaneously for 'users' \
                 using --bootstrap-server.",
            )
        })
    };
    let mut requests = Vec::new();
    for key in deleted {
        let (name, mechanism) = (user.into(), hash(key)?.id());
        let deletions = vec![ScramCredentialDeletion { name, mechanism, ..Default::default() }];
        requests.push(AlterUserScramCredentialsRequest { deletions, ..Default::default() });
    }
    for (key, text) in added {
        let (iterations, password) = parse_password(hash(key)?, text).map_err(Failure::Message)?;
        let upsertions = vec![scram_upsertion(user, hash(key)?, password, iterations)];
        requests.push(AlterUserScramCredentialsRequest { upsertions, ..Default::default() });
    }
    for request in requests {
        client.retry(|client| -> Result<(), ClientError> {
            let response: AlterUserScramCredentialsResponse = client.call_controller(&request)?;
            let mut results = response.results.iter();
            results.try_for_each(|result| check(result.error_code, result.error_message.as_ref()))
        })?;
        wait_for_change(client, user, &request);
    }
    Ok(())
}

/// Brokers describe only mechanisms and iterations, so a new password alone cannot be seen.
fn wait_for_change(client: &mut Client, user: &str, change: &AlterUserScramCredentialsRequest) {
    let users = Some(vec![UserName { name: user.into(), ..Default::default() }]);
    let request = DescribeUserScramCredentialsRequest { users, ..Default::default() };
    client.wait_until_visible(&request, &|response| {
        let iterations = |mechanism: i8| {
            let mut infos = response.results.iter().flat_map(|result| &result.credential_infos);
            infos.find(|info| info.mechanism == mechanism).map(|info| info.iterations)
        };
        let are_deleted = change.deletions.iter().all(|it| iterations(it.mechanism).is_none());
        let are_set =
            change.upsertions.iter().all(|it| iterations(it.mechanism) == Some(it.iterations));
        response.error_code != 0 || are_deleted && are_set
    });
}
