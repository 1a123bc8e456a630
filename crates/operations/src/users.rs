//! Lists, sets and removes the SCRAM credentials of users.

use ottla_client::{Client, ClientError, check};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use ottla_protocol::messages::describe_user_scram_credentials_request::{
    DescribeUserScramCredentialsRequest, UserName,
};
use ottla_protocol::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResponse;
use ottla_security::credentials::DEFAULT_ITERATIONS;
use ottla_security::sasl::{ScramHash, random_salt};

use crate::change::Change;
use crate::plan::{Mode, Outcome, Plan, PlanError};
use crate::typed::user_name;

/// What a broker shows of one password.
#[derive(Clone, Debug)]
pub struct Credential {
    /// The name with which the user logs in.
    pub user: String,
    /// The mechanism, unless it is one that Ottla does not know.
    pub hash: Option<ScramHash>,
    /// How often the password is hashed.
    pub iterations: i32,
}

impl Credential {
    /// Returns Kafka's name of the mechanism.
    pub fn mechanism(&self) -> &'static str {
        self.hash.map_or("UNKNOWN", ScramHash::name)
    }
}

fn describe_request(user: Option<&str>) -> DescribeUserScramCredentialsRequest {
    let named = user.map(|name| UserName { name: name.into(), ..Default::default() });
    // Kafka does not respond to a client without rights if the list is null.
    let users = Some(Vec::from_iter(named));
    DescribeUserScramCredentialsRequest { users, ..Default::default() }
}

fn credentials(
    response: &DescribeUserScramCredentialsResponse,
) -> Result<Vec<Credential>, ClientError> {
    check(response.error_code, response.error_message.as_ref())?;
    let mut credentials = Vec::new();
    for result in &response.results {
        if result.error_code != ErrorCode::ResourceNotFound.code() {
            check(result.error_code, result.error_message.as_ref())?;
        }
        credentials.extend(result.credential_infos.iter().map(|info| Credential {
            user: result.user.to_string(),
            hash: ScramHash::from_id(info.mechanism),
            iterations: info.iterations,
        }));
    }
    Ok(credentials)
}

/// Returns the credentials of one user, or of all.
pub fn describe(client: &mut Client, user: Option<&str>) -> Result<Vec<Credential>, ClientError> {
    client.retry(|client| credentials(&client.call(&describe_request(user))?))
}

/// Sets a password with this many iterations, or removes it. A controller accepts only one change of a user in
/// each request.
pub fn alter(
    client: &mut Client,
    user: &str,
    hash: ScramHash,
    password: Option<(&str, i32)>,
) -> Result<(), ClientError> {
    let (name, mechanism) = (user.into(), hash.id());
    let mut request = AlterUserScramCredentialsRequest::default();
    match password {
        Some((password, iterations)) => {
            let salt = random_salt();
            request.upsertions.push(ScramCredentialUpsertion {
                name,
                mechanism,
                iterations,
                salted_password: hash
                    .salted_password(password.as_bytes(), &salt, iterations)
                    .into(),
                salt: salt.into(),
                ..Default::default()
            });
        }
        None => {
            request.deletions.push(ScramCredentialDeletion {
                name,
                mechanism,
                ..Default::default()
            });
        }
    }
    client.retry(|client| {
        let results = client.call_controller(&request)?.results;
        results.iter().try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
    })?;
    // Brokers describe only mechanisms and iterations, so a new password alone cannot be seen.
    client.wait_until_visible(&describe_request(Some(user)), &|response| {
        credentials(response).ok().is_none_or(|all| {
            let found = all.iter().find(|it| it.hash == Some(hash));
            found.map(|it| it.iterations) == password.map(|(_, iterations)| iterations)
        })
    });
    Ok(())
}

/// Sets or removes the passwords of one user.
pub struct UserPlan {
    user: String,
    password: Option<String>,
    /// Each mechanism that changes has the iterations of its new password.
    mechanisms: Vec<(ScramHash, i32)>,
}

impl UserPlan {
    /// Plans a password for the `chosen` mechanisms and for all that the user has, so that no old password stays
    /// valid.
    pub fn set(
        client: &mut Client,
        user: &str,
        password: &str,
        chosen: &[ScramHash],
    ) -> Result<Self, PlanError> {
        let invalid = |reason: &str| Err(PlanError::Invalid(reason.into()));
        let user = user_name(user)?;
        if password.is_empty() {
            return invalid("A password cannot be empty.");
        }
        if chosen.is_empty() {
            return invalid(
                "The user could not log in, because sasl.enabled.mechanisms lacks this SCRAM mechanism.",
            );
        }
        let old = describe(client, Some(user))?;
        // HTTP's basic authentication ends the name at the first colon.
        if old.is_empty() && user.contains(':') {
            return invalid(
                "A user whose name has a colon could not log in to the web UI or the schema registry.",
            );
        }
        let mechanisms = ScramHash::ALL.into_iter().filter_map(|hash| {
            let old = old.iter().find(|it| it.hash == Some(hash));
            let iterations = old.map_or(0, |it| it.iterations).max(DEFAULT_ITERATIONS);
            (old.is_some() || chosen.contains(&hash)).then_some((hash, iterations))
        });
        let password = Some(password.to_owned());
        Ok(Self { user: user.to_owned(), password, mechanisms: mechanisms.collect() })
    }

    /// Plans to remove the password that a user has for one mechanism.
    pub fn remove(client: &mut Client, user: &str, hash: ScramHash) -> Result<Self, PlanError> {
        if !describe(client, Some(user))?.iter().any(|it| it.hash == Some(hash)) {
            return Err(PlanError::NotFound(format!("{user} has no {} password.", hash.name())));
        }
        Ok(Self { user: user.to_owned(), password: None, mechanisms: vec![(hash, 0)] })
    }
}

impl Plan for UserPlan {
    fn send(&self, client: &mut Client, mode: Mode) -> Result<Outcome, PlanError> {
        let mut outcome = Outcome::default();
        for &(hash, iterations) in &self.mechanisms {
            let password = self.password.as_deref().map(|it| (it, iterations));
            let change = match password {
                Some(_) => Change::SetPassword(self.user.clone(), hash),
                None => Change::RemovePassword(self.user.clone(), hash),
            };
            let result = match mode {
                Mode::Preview => Ok(()),
                _ => alter(client, &self.user, hash, password),
            };
            outcome.add(vec![change], result);
        }
        Ok(outcome)
    }
}
