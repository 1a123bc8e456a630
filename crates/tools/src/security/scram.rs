//! SCRAM credentials of users, for `kafka-configs`.

use ottla_client::Client;
use ottla_operations::users;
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
    for of_user in users::describe(client, user)?.chunk_by(|a, b| a.user == b.user) {
        let infos =
            of_user.iter().map(|it| format!("{}=iterations={}", it.mechanism(), it.iterations));
        let (user, infos) = (&of_user[0].user, infos.collect::<Vec<_>>().join(", "));
        writeln!(console.out, "SCRAM credential configs for user-principal '{user}' are {infos}")?;
    }
    Ok(())
}

/// Sets and deletes credentials of one user.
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
    let mut changes = Vec::new();
    for key in deleted {
        changes.push((hash(key)?, None));
    }
    for (key, text) in added {
        let (iterations, password) = parse_password(hash(key)?, text).map_err(Failure::Message)?;
        changes.push((hash(key)?, Some((password, iterations))));
    }
    let mut changes = changes.into_iter();
    Ok(changes.try_for_each(|(hash, password)| users::alter(client, user, hash, password))?)
}
