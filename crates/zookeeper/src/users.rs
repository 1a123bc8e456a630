//! SCRAM users that a job creates before the first broker starts, as brokers need for their own login.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_security::sasl::{ScramCredential, ScramHash};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::client::{Error, Mode, Session};
use crate::{brokers, roster};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// Stores credentials where the import finds them. False if it is too late for that: then they must
/// be sent to a broker.
pub async fn store_for_import(
    session: &mut Session,
    user: &str,
    credentials: &[(ScramHash, ScramCredential)],
) -> Result<bool, Error> {
    let path = format!("/config/users/{}", utf8_percent_encode(user, ESCAPED));
    while !has_cluster(session).await? {
        let old = session.get(&path).await?;
        let fields = old.as_ref().and_then(|it| serde_json::from_slice::<Value>(&it.data).ok());
        let mut config =
            fields.and_then(|it| it["config"].as_object().cloned()).unwrap_or_default();
        for (hash, credential) in credentials {
            config.insert(hash.name().to_owned(), encode(credential).into());
        }
        let data = json!({"version": 1, "config": config}).to_string();
        let is_stored = match old {
            Some(old) => session.set(&path, data.as_bytes(), old.version).await?,
            None => session.create(&path, data.as_bytes(), Mode::Secret).await?,
        };
        if is_stored {
            // The founder reads the users after it has written the roster.
            return Ok(!has_cluster(session).await?);
        }
    }
    Ok(false)
}

async fn has_cluster(session: &mut Session) -> Result<bool, Error> {
    let (roster, _) = roster::read(session).await?;
    Ok(roster.cluster.is_some() || !brokers::list(session).await?.is_empty())
}

fn encode(credential: &ScramCredential) -> String {
    let ScramCredential { salt, stored_key, server_key, iterations } = credential;
    let [salt, stored, server] = [salt, stored_key, server_key].map(|it| STANDARD.encode(it));
    format!("salt={salt},stored_key={stored},server_key={server},iterations={iterations}")
}

pub(crate) fn decode(text: &str) -> Option<ScramCredential> {
    let field =
        |name: &str| text.split(',').find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
    let bytes = |name| STANDARD.decode(field(name)?).ok();
    Some(ScramCredential {
        salt: bytes("salt")?,
        stored_key: bytes("stored_key")?,
        server_key: bytes("server_key")?,
        iterations: field("iterations")?.parse().ok()?,
    })
}
