//! The messages of SCRAM (RFC 5802), for both sides. Nonces are arguments. `[P]`
//!
//! ```text
//! client: n,[a=ID],n=USER,r=NONCE[,tokenauth=true]
//! server: r=NONCE+OWN,s=SALT,i=ITERATIONS
//! client: c=biws,r=NONCE+OWN,p=PROOF
//! server: v=SIGNATURE
//! ```

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::server::{Credentials, Identity, Rejection};
use super::{LoginError, ScramCredential, ScramHash, quoted, secrets_equal};

/// Maximum size of a client's message. The first one is kept until the login ends.
const MAX_MESSAGE_BYTES: usize = 16 * 1024;

/// The extension with which a client presents a delegation token.
pub const TOKEN_EXTENSION: &str = "tokenauth";

/// A server that has answered the first message.
pub struct Challenge {
    hash: ScramHash,
    credential: ScramCredential,
    identity: Identity,
    client_nonce: String,
    /// The client's nonce, followed by the server's.
    nonce: String,
    /// The messages so far, as they are signed.
    transcript: String,
}

impl Challenge {
    /// Answers the first message of a client.
    pub fn new(
        hash: ScramHash,
        message: &[u8],
        server_nonce: &str,
        credentials: &dyn Credentials,
        now_ms: i64,
    ) -> Result<(Self, Vec<u8>), Rejection> {
        let malformed = || Rejection::because("the first SCRAM message is malformed");
        let first = text(message).and_then(ClientFirst::parse).ok_or_else(malformed)?;
        let (identity, credential) = if first.is_token {
            token(hash, &first.user, credentials, now_ms)?
        } else {
            let credential = credentials.scram_user(hash, &first.user);
            (Identity::user(&first.user), credential.ok_or_else(Rejection::unknown_user)?)
        };
        if first.authorization_id.is_some_and(|id| id != first.user) {
            return Err(Rejection::other_authorization_id());
        }
        if credential.iterations < ScramHash::MIN_ITERATIONS {
            return Err(Rejection::because("the stored credential has too few iterations"));
        }
        let nonce = format!("{}{server_nonce}", first.nonce);
        let salt = STANDARD.encode(&credential.salt);
        let reply = format!("r={nonce},s={salt},i={}", credential.iterations);
        let (client_nonce, transcript) =
            (first.nonce.to_owned(), format!("{},{reply}", first.bare));
        Ok((
            Self { hash, credential, identity, client_nonce, nonce, transcript },
            reply.into_bytes(),
        ))
    }

    /// Checks the last message of a client, and answers it.
    pub fn finish(self, message: &[u8]) -> Result<(Identity, Vec<u8>), Rejection> {
        let malformed = || Rejection::because("the last SCRAM message is malformed");
        let last = text(message).and_then(ClientFinal::parse).ok_or_else(malformed)?;
        // librdkafka before 2.6.1 repeats its own nonce. Both forms end with the server's.
        let is_repeated = last.nonce.strip_prefix(&self.client_nonce) == Some(self.nonce.as_str());
        if last.nonce != self.nonce && !is_repeated {
            return Err(Rejection::because("the last SCRAM message has another nonce"));
        }
        let Self { hash, credential, identity, transcript, .. } = self;
        let transcript = format!("{transcript},{}", last.without_proof);
        let signature = hash.hmac(&credential.stored_key, transcript.as_bytes());
        let stored_key = hash.hash(&xor(&last.proof, &signature));
        if last.proof.len() != signature.len()
            || !secrets_equal(&stored_key, &credential.stored_key)
        {
            let user = quoted(&identity.principal.name);
            return Err(Rejection::because(match identity.principal.token_authenticated {
                true => format!("wrong HMAC for a delegation token of user {user}"),
                false => format!("wrong password for user {user}"),
            }));
        }
        let signature = hash.hmac(&credential.server_key, transcript.as_bytes());
        Ok((identity, format!("v={}", STANDARD.encode(signature)).into_bytes()))
    }
}

fn token(
    hash: ScramHash,
    id: &str,
    credentials: &dyn Credentials,
    now_ms: i64,
) -> Result<(Identity, ScramCredential), Rejection> {
    let unknown = || Rejection::because("the delegation token is unknown, or tokens are disabled");
    let token = credentials.delegation_token(hash, id).ok_or_else(unknown)?;
    // The controller removes expired tokens only from time to time.
    if token.expires_ms <= now_ms {
        return Err(Rejection::because("the delegation token has expired"));
    }
    let mut principal = token.owner;
    principal.token_authenticated = true;
    Ok((Identity { principal, expires_ms: Some(token.expires_ms) }, token.credential))
}

struct ClientFirst<'a> {
    authorization_id: Option<String>,
    /// The message without its header.
    bare: &'a str,
    user: String,
    nonce: &'a str,
    is_token: bool,
}

impl<'a> ClientFirst<'a> {
    fn parse(message: &'a str) -> Option<Self> {
        let (authorization_id, bare) = split_header(message)?;
        let mut fields = bare.split(',');
        let user = unescape(fields.next()?.strip_prefix("n=")?)?;
        let nonce = nonce(fields.next()?)?;
        let mut is_token = false;
        for extension in fields {
            let (key, value) = extension.split_once('=')?;
            if key == TOKEN_EXTENSION {
                is_token = value.eq_ignore_ascii_case("true");
            }
        }
        Some(Self { authorization_id, bare, user, nonce, is_token })
    }
}

struct ClientFinal<'a> {
    without_proof: &'a str,
    nonce: &'a str,
    proof: Vec<u8>,
}

impl<'a> ClientFinal<'a> {
    fn parse(message: &'a str) -> Option<Self> {
        let (without_proof, proof) = message.rsplit_once(",p=")?;
        let mut fields = without_proof.split(',');
        fields.next()?.strip_prefix("c=")?;
        let (nonce, proof) = (nonce(fields.next()?)?, STANDARD.decode(proof).ok()?);
        Some(Self { without_proof, nonce, proof })
    }
}

/// Splits a first message without channel binding (RFC 5801) into authorization id and rest.
pub fn split_header(message: &str) -> Option<(Option<String>, &str)> {
    match message.strip_prefix("n,")?.split_once(',')? {
        ("", rest) => Some((None, rest)),
        (id, rest) => Some((Some(unescape(id.strip_prefix("a=")?)?), rest)),
    }
}

fn text(message: &[u8]) -> Option<&str> {
    str::from_utf8(message).ok().filter(|text| text.len() <= MAX_MESSAGE_BYTES)
}

fn nonce(field: &str) -> Option<&str> {
    let nonce = field.strip_prefix("r=")?;
    (!nonce.is_empty() && nonce.bytes().all(|byte| byte.is_ascii_graphic())).then_some(nonce)
}

fn unescape(name: &str) -> Option<String> {
    let mut parts = name.split('=');
    let mut plain = parts.next()?.to_owned();
    for part in parts {
        match part.split_at_checked(2)? {
            ("2C", rest) => plain.extend([",", rest]),
            ("3D", rest) => plain.extend(["=", rest]),
            _ => return None,
        }
    }
    (!plain.is_empty() && !plain.contains('\0')).then_some(plain)
}

fn xor(a: &[u8], b: &[u8]) -> Vec<u8> {
    a.iter().zip(b).map(|(a, b)| a ^ b).collect()
}

/// A client that has sent its first message.
pub struct Attempt {
    hash: ScramHash,
    nonce: String,
    bare: String,
}

impl Attempt {
    /// Makes the first message.
    pub fn new(hash: ScramHash, user: &str, is_token: bool, nonce: String) -> (Self, Vec<u8>) {
        let mut bare = format!("n={},r={nonce}", user.replace('=', "=3D").replace(',', "=2C"));
        if is_token {
            bare += &format!(",{TOKEN_EXTENSION}=true");
        }
        let message = format!("n,,{bare}").into_bytes();
        (Self { hash, nonce, bare }, message)
    }

    /// Returns the last message, and the signature that the server must answer it with.
    /// `salted_password` gets the salt and the number of iterations.
    pub fn prove(
        &self,
        reply: &[u8],
        salted_password: impl FnOnce(&[u8], i32) -> Vec<u8>,
    ) -> Result<(Vec<u8>, Vec<u8>), LoginError> {
        let failed = |reason: &str| LoginError(format!("the server's SCRAM challenge {reason}"));
        let reply = text(reply).unwrap_or_default();
        let (nonce, salt, iterations) =
            server_first(reply).ok_or_else(|| failed("is malformed"))?;
        if nonce.strip_prefix(&self.nonce).is_none_or(str::is_empty) {
            return Err(failed("has another nonce"));
        }
        if !(ScramHash::MIN_ITERATIONS..=ScramHash::MAX_ITERATIONS).contains(&iterations) {
            return Err(failed(&format!("asks for {iterations} iterations")));
        }
        let (hash, salted) = (self.hash, salted_password(&salt, iterations));
        let without_proof = format!("c=biws,r={nonce}");
        let transcript = format!("{},{reply},{without_proof}", self.bare).into_bytes();
        let signature = hash.hmac(&hash.stored_key(&salted), &transcript);
        let proof = STANDARD.encode(xor(&hash.client_key(&salted), &signature));
        let expected = hash.hmac(&hash.server_key(&salted), &transcript);
        Ok((format!("{without_proof},p={proof}").into_bytes(), expected))
    }
}

fn server_first(message: &str) -> Option<(&str, Vec<u8>, i32)> {
    let mut fields = message.split(',');
    let nonce = nonce(fields.next()?)?;
    let salt = STANDARD.decode(fields.next()?.strip_prefix("s=")?).ok()?;
    Some((nonce, salt, fields.next()?.strip_prefix("i=")?.parse().ok()?))
}

/// Checks the last message of a server.
pub fn check_signature(reply: &[u8], expected: &[u8]) -> Result<(), LoginError> {
    let signature = text(reply).and_then(|reply| reply.split(',').next()?.strip_prefix("v="));
    match signature.and_then(|signature| STANDARD.decode(signature).ok()) {
        Some(signature) if secrets_equal(&signature, expected) => Ok(()),
        _ => Err(LoginError("the server did not prove that it knows the SCRAM user".to_owned())),
    }
}
