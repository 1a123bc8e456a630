//! SCRAM credentials of users, for `kafka-configs`.

use std::collections::BTreeMap;

use super::{Console, Failure};
use crate::client::{Client, ClientError, check};
use crate::protocol::ErrorCode;
use crate::protocol::messages::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use crate::protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResponse;
use crate::protocol::messages::describe_user_scram_credentials_request::{
    DescribeUserScramCredentialsRequest, UserName,
};
use crate::protocol::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResponse;
use crate::security::credentials::parse_password;
use crate::security::sasl::{ScramHash, random_salt};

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
    added: &BTreeMap<String, String>,
    deleted: &[String],
) -> Result<(), Failure> {
    if user.is_empty() {
        return Err(Failure::told(
            "The use of --entity-default or --user-defaults is not allowed with User SCRAM \
             Credentials using --bootstrap-server.",
        ));
    }
    let hash = |key: &str| {
        ScramHash::from_name(key).ok_or_else(|| {
            Failure::told(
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
        let upsertions = vec![upsertion(user, hash(key)?, text)?];
        requests.push(AlterUserScramCredentialsRequest { upsertions, ..Default::default() });
    }
    for request in requests {
        client.retry(|client| -> Result<(), ClientError> {
            let response: AlterUserScramCredentialsResponse = client.call_controller(&request)?;
            let mut results = response.results.iter();
            results.try_for_each(|result| check(result.error_code, result.error_message.as_ref()))
        })?;
    }
    Ok(())
}

fn upsertion(user: &str, hash: ScramHash, text: &str) -> Result<ScramCredentialUpsertion, Failure> {
    let (iterations, password) = parse_password(hash, text).map_err(Failure::Told)?;
    let salt = random_salt();
    Ok(ScramCredentialUpsertion {
        name: user.into(),
        mechanism: hash.id(),
        iterations,
        salted_password: hash.salted_password(password.as_bytes(), &salt, iterations).into(),
        salt: salt.into(),
        ..Default::default()
    })
}

#[cfg(test)]
mod tests {
    use super::super::run_named;
    use crate::testing::attempts;
    use crate::testing::node::Node;

    /// The exit code and all output.
    fn configs(node: &Node, arguments: &str) -> (u8, String) {
        let line = format!("kafka-configs --bootstrap-server {} {arguments}", node.address());
        let arguments: Vec<_> = line.split(' ').map(Into::into).collect();
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let code = run_named(&arguments, &mut out, &mut err).unwrap();
        (code, String::from_utf8([out, err].concat()).unwrap())
    }

    fn expect_users(node: &Node, text: &str) {
        let expected = (0, text.to_owned());
        assert!(attempts().any(|()| configs(node, "--describe --entity-type users") == expected));
    }

    #[test]
    fn users_are_created_and_deleted_and_survive_a_restart() {
        let node = Node::start(&[]);
        let both = "SCRAM-SHA-256=[iterations=8192,password=a],SCRAM-SHA-512=[password=b]";
        let done = (0, "Completed updating config for user ann.\n".to_owned());
        assert_eq!(configs(&node, &format!("--alter --user ann --add-config {both}")), done);
        let start = "SCRAM credential configs for user-principal 'ann' are SCRAM-SHA-256";
        let node = node.restart(&[]);
        expect_users(&node, &format!("{start}=iterations=8192, SCRAM-SHA-512=iterations=4096\n"));
        assert_eq!(configs(&node, "--alter --user ann --delete-config SCRAM-SHA-512"), done);
        expect_users(&node, &format!("{start}=iterations=8192\n"));
        assert_eq!(configs(&node, "--describe --user bob"), (0, String::new()));

        let long =
            format!("--user {} --add-config SCRAM-SHA-256=[password=hunter2]", "a".repeat(2000));
        for (arguments, cause) in [
            (&*long, "at most 1024 bytes"),
            ("--user ann --delete-config SCRAM-SHA-512", "does not exist"),
            ("--user-defaults --add-config SCRAM-SHA-256=[password=hunter2]", "not allowed"),
            ("--client a --add-config SCRAM-SHA-256=[password=hunter2]", "Only quota configs"),
            ("--user a --add-config SCRAM-SHA-256=[password=hunter2],request_percentage=1", "both"),
        ] {
            let (code, text) = configs(&node, &format!("--alter {arguments}"));
            assert!(code == 1 && text.contains(cause) && !text.contains("hunter2"), "{text}");
        }
    }
}
