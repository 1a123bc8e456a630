//! Authenticates to Amazon MSK with IAM. The mechanism is OAUTHBEARER, and the token is a presigned
//! URL (Signature Version 4).
//!
//! Credentials come only from environment variables. Profiles, roles and instance metadata would need
//! the AWS SDK, and the AWS CLI can export each of them as these variables.

use std::sync::Arc;

use aws_lc_rs::{digest, hmac};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ottla_security::sasl::{ClientLogin, jaas};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::ClientConfig;
use super::librdkafka::JAAS;
use crate::Failure;

const IAM_JAVA_PACKAGE: &str = "software.amazon.msk.auth.iam.";
const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const PERCENT_ENCODED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const EXPORT_COMMAND: &str = r#"eval "$(aws configure export-credentials --format env)""#;

/// A `Signer` signs tokens with one set of AWS credentials, for one region.
struct Signer {
    key_id: String,
    secret: String,
    session_token: Option<String>,
    region: String,
}

/// Returns the IAM login if the settings ask for IAM, and `None` otherwise.
///
/// MSK accepts both AWS_MSK_IAM and OAUTHBEARER on its IAM port, so OAUTHBEARER serves for both.
pub fn login(config: &ClientConfig, servers: &str) -> Result<Option<ClientLogin>, Failure> {
    let handlers = ["sasl.login.callback.handler.class", "sasl.client.callback.handler.class"];
    // Some frameworks have the classes below a package of their own.
    let has_handler = handlers
        .map(|key| config.text(key))
        .iter()
        .flatten()
        .any(|it| it.contains(IAM_JAVA_PACKAGE));
    match config.text("sasl.mechanism") {
        Some("AWS_MSK_IAM") => {}
        Some("OAUTHBEARER") if has_handler => {}
        _ => return Ok(None),
    }
    refuse_jaas_options(config)?;
    let variable = |name: &str| {
        config
            .env
            .iter()
            .find(|(key, value)| key == name && !value.is_empty())
            .map(|it| it.1.clone())
    };
    let Some((key_id, secret)) =
        variable("AWS_ACCESS_KEY_ID").zip(variable("AWS_SECRET_ACCESS_KEY"))
    else {
        return Err(Failure::Message(format!(
            "The IAM login needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. To set them from a profile: {EXPORT_COMMAND}"
        )));
    };
    let region = (region_of(servers).map(str::to_owned))
        .or_else(|| variable("AWS_REGION"))
        .or_else(|| variable("AWS_DEFAULT_REGION"))
        .ok_or_else(|| {
            Failure::message(
                "The IAM login needs AWS_REGION, since the servers' names have no region.",
            )
        })?;
    let signer = Signer { key_id, secret, session_token: variable("AWS_SESSION_TOKEN"), region };
    let agent = concat!("ottla/", env!("CARGO_PKG_VERSION"));
    let token = move |now_ms| URL_SAFE_NO_PAD.encode(signer.presigned_url(now_ms, agent));
    Ok(Some(ClientLogin::with_own_tokens(Arc::new(token))))
}

/// Returns an error if the JAAS entry has any option. Most options choose a profile or a role, and
/// ignoring them could authenticate the user as another identity.
fn refuse_jaas_options(config: &ClientConfig) -> Result<(), Failure> {
    let entries = config.text(JAAS).map(jaas::parse_entries).transpose();
    let entries = entries.map_err(|error| Failure::Message(format!("{JAAS}: {error}")))?;
    match entries.iter().flatten().find_map(|entry| entry.options.keys().next()) {
        None => Ok(()),
        Some(option) => Err(Failure::Message(format!(
            "The IAM login takes its credentials only from the AWS_ variables. Remove the option {option:?} \
             from {JAAS}, and set them for that profile or role: {EXPORT_COMMAND}"
        ))),
    }
}

/// Finds the region in a broker's name, such as `b-1.name.id.c2.kafka.eu-west-1.amazonaws.com`.
fn region_of(servers: &str) -> Option<&str> {
    let (rest, region) = servers.split_once(".amazonaws.com")?.0.rsplit_once('.')?;
    rest.rsplit('.').next()?.starts_with("kafka").then_some(region)
}

impl Signer {
    /// Returns the URL that proves the right to connect, which is valid for 15 minutes.
    fn presigned_url(&self, now_ms: i64, user_agent: &str) -> String {
        let escaped = |text: &str| utf8_percent_encode(text, PERCENT_ENCODED).to_string();
        let now = jiff::Timestamp::from_millisecond(now_ms).unwrap_or_default();
        let time = now.strftime("%Y%m%dT%H%M%SZ");
        let scope =
            format!("{}/{}/kafka-cluster/aws4_request", now.strftime("%Y%m%d"), self.region);
        let host = format!("kafka.{}.amazonaws.com", self.region);
        let query = format!(
            "Action=kafka-cluster%3AConnect&X-Amz-Algorithm={ALGORITHM}&X-Amz-Credential={}\
             &X-Amz-Date={time}&X-Amz-Expires=900",
            escaped(&format!("{}/{scope}", self.key_id))
        );
        let session =
            self.session_token.iter().map(|it| format!("&X-Amz-Security-Token={}", escaped(it)));
        let session = String::from_iter(session);
        let headers = "&X-Amz-SignedHeaders=host";

        // The request that is signed must list its parameters in alphabetical order.
        let request =
            format!("GET\n/\n{query}{session}{headers}\nhost:{host}\n\nhost\n{}", sha256(""));
        let signed = format!("{ALGORITHM}\n{time}\n{scope}\n{}", sha256(&request));
        let mut key = format!("AWS4{}", self.secret).into_bytes();
        for part in scope.split('/') {
            key = sign(&key, part);
        }
        let signature = hex(&sign(&key, &signed));
        let user_agent = escaped(user_agent);
        format!(
            "https://{host}/?{query}{headers}{session}&X-Amz-Signature={signature}&User-Agent={user_agent}"
        )
    }
}

fn sign(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}

fn sha256(text: &str) -> String {
    hex(digest::digest(&digest::SHA256, text.as_bytes()).as_ref())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The signatures are from aws-msk-iam-sasl-signer-python 1.0.2. The check `logins` compares whole tokens.
    #[test]
    fn the_signature_is_that_of_amazons_signer() {
        for (session_token, signature) in [
            (None, "2518136e8007e27a4d8fc22166e5d9b3b8952ac8f7bc59e646ea211e74149373"),
            (
                Some("to/ken+1==".into()),
                "167c2361c3e294bbb894c10fe002d4af580bcb66e872fac0d82a8394d5a7416a",
            ),
        ] {
            let region = region_of("b-1.a.c2.kafka.eu-west-1.amazonaws.com:9098,b").unwrap().into();
            let signer =
                Signer { key_id: "KEYID".into(), secret: "se/cret+".into(), session_token, region };
            assert!(
                signer
                    .presigned_url(1_769_860_800_000, "a")
                    .ends_with(&format!("={signature}&User-Agent=a"))
            );
        }
        assert_eq!(region_of("a.eu-west-1.elb.amazonaws.com:9098"), None);
    }
}
