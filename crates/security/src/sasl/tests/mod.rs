//! Clients and servers against each other, without sockets.

mod parsers;
mod sessions;
mod settings;
mod tokens;

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::apis::Api;
use ottla_protocol::messages::sasl_authenticate_request::SaslAuthenticateRequest;
use ottla_protocol::messages::sasl_authenticate_response::SaslAuthenticateResponse;
use ottla_protocol::messages::sasl_handshake_request::SaslHandshakeRequest;
use ottla_protocol::messages::sasl_handshake_response::SaslHandshakeResponse;
use ottla_protocol::{Chunk, Message, Reader, Writer};

use super::*;
use crate::Principal;

const NOW_MS: i64 = 1_800_000_000_000;
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
const OAUTH: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
const ALLOWED: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";
const JAAS: &str = "sasl.jaas.config";

/// Settings and system properties together. The last value of a key counts.
type Pairs<'a> = &'a [(&'a str, &'a str)];

fn lookup(pairs: Pairs<'_>) -> impl Fn(&str) -> Option<String> {
    move |key| pairs.iter().rfind(|pair| pair.0 == key).map(|pair| pair.1.to_owned())
}

fn server(mechanisms: &str, pairs: Pairs<'_>) -> Result<Server, SettingsError> {
    let enabled: Vec<_> = entries(mechanisms).map(str::to_owned).collect();
    Server::new("CLIENT", &enabled, &|_, key| lookup(pairs)(key), &lookup(pairs))
}

/// A server with all mechanisms, and with alice and bob as users of PLAIN.
fn full_server(more: Pairs<'_>) -> Server {
    let plain = format!(r#"{PLAIN} user_alice="secret" user_bob="hidden";"#);
    let settings = |mechanism: &str, key: &str| match (mechanism, key) {
        ("PLAIN", JAAS) => Some(plain.clone()),
        ("OAUTHBEARER", JAAS) => lookup(more)(key).or_else(|| Some(format!("{OAUTH};"))),
        _ => lookup(more)(key),
    };
    let enabled = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"].map(str::to_owned);
    Server::new("CLIENT", &enabled, &settings, &lookup(more)).unwrap()
}

fn client(pairs: Pairs<'_>) -> Result<ClientLogin, SettingsError> {
    ClientLogin::for_client(&lookup(pairs), &lookup(pairs))
}

fn user(mechanism: &str, name: &str, password: &str, more: &str) -> ClientLogin {
    let (name, password) = (jaas::quote(name), jaas::quote(password));
    let entry = format!("{SCRAM} username={name} password={password} {more};");
    client(&[("sasl.mechanism", mechanism), (JAAS, &entry)]).unwrap()
}

/// The SCRAM users `alice` and `a=b,ç` with the password `secret`, and carol's token `id`.
#[derive(Default)]
struct Cluster {
    jwks: Arc<Jwks>,
    missing_keys: Cell<u32>,
}

const TOKEN_LIFETIME_MS: i64 = 5000;

impl Credentials for Cluster {
    fn scram_user(&self, hash: ScramHash, name: &str) -> Option<ScramCredential> {
        static ALL: std::sync::LazyLock<[ScramCredential; 2]> = std::sync::LazyLock::new(|| {
            ScramHash::ALL.map(|hash| ScramCredential::of_password(hash, "secret"))
        });
        ["alice", "a=b,ç"].contains(&name).then(|| ALL[hash as usize].clone())
    }

    fn delegation_token(&self, hash: ScramHash, id: &str) -> Option<DelegationToken> {
        (id == "id").then(|| DelegationToken {
            owner: Principal::user("carol"),
            expires_ms: NOW_MS + TOKEN_LIFETIME_MS,
            credential: ScramCredential::of_token(hash, "key", id),
        })
    }

    fn jwks(&self) -> Arc<Jwks> {
        self.jwks.clone()
    }

    fn key_is_missing(&self) {
        self.missing_keys.set(self.missing_keys.get() + 1);
    }
}

fn frame<Q: Message>(version: i16, request: &Q) -> Bytes {
    let mut writer = Writer::new();
    writer.put(&Q::KEY.unwrap().to_be_bytes());
    writer.put(&version.to_be_bytes());
    writer.put(&[0, 0, 0, 7, 0, 0]);
    if Q::is_flexible(version) {
        writer.put_u8(0);
    }
    request.encode(&mut writer, version).unwrap();
    writer.into_bytes()
}

fn handshake(version: i16, mechanism: &str) -> Bytes {
    frame(version, &SaslHandshakeRequest { mechanism: mechanism.into() })
}

fn authenticate(message: &[u8]) -> Bytes {
    frame(2, &SaslAuthenticateRequest { auth_bytes: message.to_vec().into(), ..Default::default() })
}

/// A frame without its size.
fn payload(reply: &[Chunk]) -> Bytes {
    let mut bytes = Vec::new();
    for chunk in reply {
        let Chunk::Bytes(chunk) = chunk else { panic!("{chunk:?}") };
        bytes.extend_from_slice(chunk);
    }
    assert_eq!(bytes[..4], (bytes.len() as u32 - 4).to_be_bytes());
    Bytes::from(bytes).slice(4..)
}

fn response<R: Message>(version: i16, reply: &[Chunk]) -> R {
    let mut reader = Reader::new(payload(reply));
    assert_eq!(reader.i32().unwrap(), 7);
    if R::is_flexible(version) && R::KEY != Some(Api::ApiVersions.key()) {
        reader.u8().unwrap();
    }
    R::decode(&mut reader, version).unwrap()
}

/// The server's end of a connection.
struct Peer {
    server: Server,
    cluster: Cluster,
    session: Session,
    elapsed_ms: u32,
    /// The log's reason for the last failure.
    reason: String,
}

impl Peer {
    fn new(server: Server) -> Self {
        let (cluster, session) = Default::default();
        Self { server, cluster, session, elapsed_ms: 0, reason: String::new() }
    }

    fn now(&self) -> Now {
        let monotonic = Duration::from_millis(self.elapsed_ms.into());
        Now { wall_ms: NOW_MS + i64::from(self.elapsed_ms), monotonic }
    }

    fn receive(&mut self, frame: Bytes) -> Step {
        let now = self.now();
        self.session.receive(frame, &self.server, &self.cluster, now)
    }

    fn gate(&mut self, frame: &[u8]) -> Gate {
        let now = self.now().monotonic;
        self.session.gate(frame, || now)
    }

    fn begin(&mut self, mechanism: &str) {
        let Step::Reply(reply) = self.receive(handshake(1, mechanism)) else { panic!("refused") };
        assert_eq!(response::<SaslHandshakeResponse>(1, &reply).error_code, 0);
    }

    /// The response and the principal, or the error message for the client.
    fn send(
        &mut self,
        message: &[u8],
    ) -> Result<(SaslAuthenticateResponse, Option<Principal>), String> {
        match self.receive(authenticate(message)) {
            Step::Reply(reply) => Ok((response(2, &reply), None)),
            Step::LoggedIn(reply, principal) => Ok((response(2, &reply), Some(principal))),
            Step::Dispatch => panic!("dispatched"),
            Step::Failed(Failure { reason, reply, .. }) => {
                let response: SaslAuthenticateResponse = response(2, &reply);
                assert_eq!(response.error_code, 58);
                self.reason = reason;
                Err(response.error_message.unwrap().into())
            }
        }
    }

    /// The principal and the lifetime of the session, or the error message for the client.
    fn log_in(&mut self, login: &ClientLogin) -> Result<(Principal, i64), String> {
        self.begin(login.mechanism().name());
        let (mut exchange, mut message) = login.start(self.now().wall_ms).unwrap();
        loop {
            let (response, principal) = self.send(&message)?;
            match exchange.step(&response.auth_bytes).unwrap() {
                Some(next) => message = next,
                None => return Ok((principal.unwrap(), response.session_lifetime_ms)),
            }
        }
    }
}
