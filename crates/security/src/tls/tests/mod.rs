//! Tests of whole handshakes in memory, and what they share.

mod chains;
mod extensions;
mod java;
mod settings;
mod stores;

use proptest::test_runner::{Config, RngSeed};
use rustls::{ClientConnection, Connection, ServerConnection};

use super::server::handshake;
use super::{ClientTls, ServerTls, TlsError, explain, server_name};

type Settings = Vec<(&'static str, String)>;

/// The same cases in every run; PROPTEST_CASES raises their number.
pub fn seeded() -> Config {
    Config { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() }
}

fn set(name: &'static str, value: &str) -> Settings {
    vec![(name, value.to_owned())]
}

/// The last setting of a name wins.
fn lookup(settings: &[&Settings]) -> impl Fn(&str) -> Option<String> + use<> {
    let all: Settings = settings.iter().flat_map(|some| some.iter().cloned()).collect();
    move |name| all.iter().rev().find(|(key, _)| *key == name).map(|(_, value)| value.clone())
}

fn server(settings: &[&Settings]) -> Result<ServerTls, TlsError> {
    ServerTls::new(&lookup(settings))
}

fn client(settings: &[&Settings]) -> ClientTls {
    ClientTls::new(&lookup(settings)).unwrap()
}

/// The server's side after a handshake.
fn connect(server: &ServerTls, client: &ClientTls, host: &str) -> Result<Connection, String> {
    let client = ClientConnection::new(client.config(), server_name(host).unwrap()).unwrap();
    let mut accepted = ServerConnection::new(server.config()).unwrap().into();
    handshake(&mut client.into(), &mut accepted).map_err(|error| explain(&error))?;
    Ok(accepted)
}

/// The name under which a server that requires a certificate of `trust` knows a client with `keys`.
/// Both versions of TLS must agree.
fn log_in(keys: &Settings, trust: &Settings) -> Result<String, String> {
    let own = chains::Issued::root("server", chains::Kind::Ca);
    let server = server(&[&own.keys(), trust, &set("ssl.client.auth", "required")]).unwrap();
    let any_host = set("ssl.endpoint.identification.algorithm", "");
    let [old, new] = ["TLSv1.2", "TLSv1.3"].map(|version| {
        let client = client(&[keys, &own.trust(), &any_host, &set("ssl.protocol", version)]);
        let accepted = connect(&server, &client, "localhost")?;
        Ok(server.principal(accepted.peer_certificates()).unwrap().name.to_string())
    });
    assert_eq!(old, new);
    new
}

#[track_caller]
fn assert_fails<T>(result: Result<T, impl ToString>, expected: &str) {
    let error = result.err().map_or_default(|error| error.to_string());
    assert!(error.contains(expected), "{error:?} lacks {expected:?}");
    assert!(!error.contains("secret") && !error.contains('\n'), "{error:?}");
}
