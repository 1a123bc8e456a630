//! AlterUserScramCredentials: sets and deletes the SCRAM credentials of users (KIP-554).

use indexmap::IndexMap;
use ottla_metadata::controller::{AlterCredential, AlterCredentials, SaltedPassword};
use ottla_protocol::messages::alter_user_scram_credentials_request::AlterUserScramCredentialsRequest;
use ottla_protocol::messages::alter_user_scram_credentials_response::{
    AlterUserScramCredentialsResponse, AlterUserScramCredentialsResult,
};

use crate::RequestContext;
use crate::controller_call::{applied, code_and_text, for_each};

/// Returns one result for each user.
pub async fn handle(
    context: &RequestContext<'_>,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let deletions = request.deletions.into_iter().map(|it| (it.name, it.mechanism, None));
    let upsertions = request.upsertions.into_iter().map(|it| {
        let (iterations, salt, hashed) = (it.iterations, it.salt, it.salted_password);
        (it.name, it.mechanism, Some(SaltedPassword { iterations, salt, hashed }))
    });
    let (users, changes): (Vec<_>, Vec<_>) = deletions
        .chain(upsertions)
        .map(|(name, mechanism, password)| {
            let user = (&name).into();
            (name, AlterCredential { user, mechanism, password })
        })
        .unzip();
    let results = for_each(applied(context, AlterCredentials(changes)).await, users.len());
    let by_user: IndexMap<_, _> = users.into_iter().zip(results).collect();
    let results = by_user.into_iter().map(|(user, result)| {
        let (error_code, error_message) = code_and_text(&result);
        AlterUserScramCredentialsResult { user, error_code, error_message, ..Default::default() }
    });
    AlterUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
}
