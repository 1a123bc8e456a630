//! Logins at whole nodes, over sockets.

use std::assert_matches;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::sync::mpsc;
use std::time::Duration;

use ottla_config::{Config, Sources};
use ottla_network::TokenRefresher;
use ottla_network::client::{SecureTransport, Security};
use ottla_network::test_client::Client;
use ottla_protocol::messages::alter_configs_response::AlterConfigsResponse;
use ottla_protocol::messages::api_versions_request::ApiVersionsRequest;
use ottla_protocol::messages::api_versions_response::ApiVersionsResponse;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_protocol::messages::incremental_alter_configs_response::IncrementalAlterConfigsResponse;
use ottla_protocol::messages::metadata_request::MetadataRequest;
use ottla_protocol::messages::metadata_response::MetadataResponse;
use ottla_protocol::messages::requests;
use ottla_protocol::messages::sasl_authenticate_request::SaslAuthenticateRequest;
use ottla_protocol::messages::sasl_authenticate_response::SaslAuthenticateResponse;
use ottla_protocol::messages::sasl_handshake_request::SaslHandshakeRequest;
use ottla_protocol::messages::sasl_handshake_response::SaslHandshakeResponse;
use ottla_security::sasl::ClientLogin;
use ottla_system::sys::clock::{SystemClock, wall_now, within};
use ottla_system::sys::thread;
use ottla_system::sys::thread::Priority;
use ottla_system::testing::attempts;

use super::super::Broker;
use crate::testing::node::Node;

const ALLOWED_URLS: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";

/// The first listener has PLAIN, with the user alice.
const SETTINGS: [(&str, &str); 5] = [
    ("listeners", "CLIENT://127.0.0.1:0,PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
    (
        "listener.security.protocol.map",
        "CLIENT:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
    ),
    ("inter.broker.listener.name", "PLAINTEXT"),
    ("sasl.enabled.mechanisms", "PLAIN"),
    (
        "listener.name.client.plain.sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=secret;",
    ),
];

fn start(more: &[(&str, &str)]) -> Node {
    Node::start(&[&SETTINGS, more].concat())
}

fn handshake(client: &mut Client, version: i16) -> i16 {
    let request = SaslHandshakeRequest { mechanism: "PLAIN".into() };
    client.call::<_, SaslHandshakeResponse>(version, &request).error_code
}

fn authenticate(client: &mut Client, password: &str) -> SaslAuthenticateResponse {
    let auth_bytes = format!("\0alice\0{password}").into();
    client.call(2, &SaslAuthenticateRequest { auth_bytes, ..Default::default() })
}

fn is_served(client: &mut Client) -> bool {
    client.send(12, &MetadataRequest::default());
    client.receive::<MetadataResponse>(12).is_ok()
}

#[test]
fn only_a_client_that_has_logged_in_is_served() {
    let node = start(&[]);
    let mut stranger = node.client();
    let versions: ApiVersionsResponse = stranger.call(0, &ApiVersionsRequest::default());
    assert!([17, 36].iter().all(|key| versions.api_keys.iter().any(|api| api.api_key == *key)));
    assert!(!is_served(&mut stranger));

    let mut mistaken = node.client();
    assert_eq!(
        (handshake(&mut mistaken, 1), authenticate(&mut mistaken, "wrong").error_code),
        (0, 58)
    );
    assert!(mistaken.is_closed());

    let mut alice = node.client();
    assert_eq!((handshake(&mut alice, 1), authenticate(&mut alice, "secret").error_code), (0, 0));
    assert_eq!((handshake(&mut alice, 1), authenticate(&mut alice, "secret").error_code), (34, 34));
    assert!(is_served(&mut alice));
}

#[test]
fn a_short_message_without_a_header_follows_handshake_v0() {
    let entry = "org.apache.kafka.common.security.plain.PlainLoginModule required user_a=b;";
    let node = start(&[(SETTINGS[4].0, entry)]);
    let mut socket = std::net::TcpStream::connect(node.address()).unwrap();
    let request = SaslHandshakeRequest { mechanism: "PLAIN".into() };
    let handshake = ottla_network::test_client::encode(1, "", 0, &request, 0);
    let metadata = ottla_network::test_client::encode(2, "", 1, &MetadataRequest::default(), 0);
    socket.write_all(&[&handshake, &b"\0\0\0\x04\0a\0b"[..], &metadata].concat()).unwrap();
    // The response to the handshake, an empty message, and the start of the next response.
    let mut received = [0; 21 + 4 + 8];
    socket.read_exact(&mut received).unwrap();
    assert_eq!((&received[21..25], &received[29..]), (&[0; 4][..], &[0, 0, 0, 2][..]));
}

#[test]
fn frames_before_a_login_are_small() {
    let node = start(&[("sasl.server.max.receive.size", "200000")]);
    for (has_begun, size) in [(false, 70_000_u32), (true, 200_001)] {
        let mut client = node.client();
        assert!(!has_begun || handshake(&mut client, 1) == 0);
        client.send_bytes(&size.to_be_bytes());
        assert!(client.is_ready(Duration::from_secs(25)) && client.is_closed());
    }
    let mut client = node.client();
    handshake(&mut client, 1);
    assert_eq!(authenticate(&mut client, &"x".repeat(190_000)).error_code, 58);
}

#[test]
fn a_session_ends_unless_its_client_logs_in_again() {
    let node = start(&[("listener.name.client.plain.connections.max.reauth.ms", "50")]);
    let mut client = node.client();
    for _ in 0..2 {
        assert_eq!(handshake(&mut client, 1), 0);
        let response = authenticate(&mut client, "secret");
        assert_eq!((response.error_code, response.session_lifetime_ms), (0, 50));
    }
    assert!(attempts().any(|()| !is_served(&mut client)));
}

#[test]
fn the_metrics_count_logins() {
    let node = start(&[("ottla.http.listener", "127.0.0.1:0")]);
    for password in ["secret", "secret", "wrong"] {
        let mut client = node.client();
        handshake(&mut client, 1);
        authenticate(&mut client, password);
    }
    let mut socket = std::net::TcpStream::connect(node.http_address()).unwrap();
    socket.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    let text = std::io::read_to_string(socket).unwrap();
    for (name, count) in [("successful", 2), ("failed", 1)] {
        let line = format!("_{name}_authentication_total{{listener=\"CLIENT\"}} {count}\n");
        assert!(text.contains(&line), "{line}");
    }
}

/// Answers one request after another with these, and reports the heads of the requests.
fn provider(responses: Vec<(u16, String)>) -> (SocketAddr, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, (report, heads)) = (listener.local_addr().unwrap(), mpsc::channel());
    let serve = move || {
        for (status, body) in responses {
            let mut socket = BufReader::new(listener.accept().unwrap().0);
            let lines = socket.by_ref().lines().map(Result::unwrap);
            let _ = report
                .send(lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>().join("\n"));
            let response =
                format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            let _ = socket.get_mut().write_all(response.as_bytes());
            let _ = std::io::copy(&mut socket, &mut std::io::sink());
        }
    };
    thread::spawn("provider", Priority::Normal, serve).unwrap();
    (address, heads)
}

async fn start_with_jwks(responses: Vec<(u16, String)>, max_backoff: &str) -> Result<(), String> {
    let (directory, url) =
        (tempfile::tempdir().unwrap(), format!("http://{}/keys", provider(responses).0));
    let own = [
        ("log.dirs", directory.path().to_str().unwrap()),
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", &url),
        ("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", max_backoff),
        ("sasl.oauthbearer.expected.issuer", "idp"),
        ("sasl.oauthbearer.expected.audience", "kafka"),
    ];
    let all = SETTINGS.into_iter().chain(own);
    let overrides = all.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let env = vec![("KAFKA_OPTS".to_owned(), format!("-D{ALLOWED_URLS}={url}"))];
    let broker = Broker::start(Config::load(Sources { file: None, env, overrides }).unwrap()).await;
    broker.map_err(|error| error.to_string())?.stop().await;
    Ok(())
}

// CVE-2026-110985, CVE-2025-27817
#[tokio::test]
async fn a_node_does_not_start_without_the_keys_of_its_tokens() {
    let keys = r#"{"keys": [{"kty": "RSA", "n": "AQAB", "e": "AQAB"}]}"#.to_owned();
    assert_eq!(
        start_with_jwks(vec![(503, String::new()), (200, keys.clone())], "1000").await,
        Ok(())
    );
    for (response, reason) in [
        ((302, keys), "status 302"),
        ((200, "private".to_owned()), "not a JSON Web Key Set"),
        ((200, r#"{"keys": []}"#.to_owned()), "no key"),
        ((200, " ".repeat(5 << 20)), "above 4194304 bytes"),
    ] {
        let error = start_with_jwks(vec![response], "0").await.unwrap_err();
        assert!(error.contains(reason) && !error.contains("private"), "{error}");
    }
}

fn login_at(address: SocketAddr) -> ClientLogin {
    login_with_backoff(address, "100", "10000")
}

fn login_with_backoff(address: SocketAddr, first_ms: &str, max_ms: &str) -> ClientLogin {
    let url = format!("http://{address}/token?realm=a");
    let settings = |key: &str| match key {
        "sasl.mechanism" => Some("OAUTHBEARER".to_owned()),
        "sasl.login.retry.backoff.ms" => Some(first_ms.to_owned()),
        "sasl.login.retry.backoff.max.ms" => Some(max_ms.to_owned()),
        "sasl.oauthbearer.token.endpoint.url" | ALLOWED_URLS => Some(url.clone()),
        _ => key.strip_prefix("sasl.oauthbearer.client.credentials.client.").map(str::to_owned),
    };
    ClientLogin::for_client(&settings, &settings).unwrap()
}

const TOKEN: &str = r#"{"access_token": "abc", "expires_in": 900}"#;

fn wait_for_token(tokens: &TokenRefresher, login: &ClientLogin) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(tokens.ready(login)).map_err(|error| error.to_string())
}

#[test]
fn a_client_asks_the_token_endpoint_once() {
    let (address, heads) = provider(vec![(200, TOKEN.into())]);
    let (login, tokens) = (login_at(address), TokenRefresher::default());
    assert_eq!(
        (wait_for_token(&tokens, &login), wait_for_token(&tokens, &login)),
        (Ok(()), Ok(()))
    );
    let head = heads.recv().unwrap();
    let parts = ["POST /token?realm=a ", "Basic aWQ6c2VjcmV0", "user-agent: ottla/"];
    assert!(parts.iter().all(|part| head.contains(part)), "{head}");
    assert_eq!(login.start(0).unwrap().1, b"n,,\x01auth=Bearer abc\x01\x01");
}

#[test]
fn a_login_waits_for_the_retries_that_its_settings_allow() {
    for (statuses, first_ms, max_ms, error) in [
        // With the default of the first pause, these would take more than the maximum.
        (&[503; 9][..], "1", "20000", None),
        (&[503], "1", "0", Some("503")),
        (&[503, 401], "1", "20000", Some("401")),
    ] {
        let failures = statuses.iter().map(|status| (*status, String::new()));
        let (address, _heads) = provider(failures.chain([(200, TOKEN.into())]).collect());
        let login = login_with_backoff(address, first_ms, max_ms);
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        match (runtime.block_on(TokenRefresher::default().ready(&login)), error) {
            (Ok(()), None) => {}
            (Err(found), Some(status))
                if found.0.contains(&format!("status {status}"))
                    || found.0.ends_with(&format!("({status})")) => {}
            (found, _) => panic!("{statuses:?}: {found:?}"),
        }
    }
}

#[tokio::test]
async fn strimzis_timeouts_end_the_wait_for_keys() {
    let (directory, silent) =
        (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let own = [
        ("log.dirs", directory.path().to_str().unwrap()),
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        (
            "listener.name.client.oauthbearer.sasl.server.callback.handler.class",
            "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler",
        ),
        ("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "0"),
    ];
    let env = [
        ("OAUTH_JWKS_ENDPOINT_URI", &*format!("http://{}/keys", silent.local_addr().unwrap())),
        ("OAUTH_CHECK_ISSUER", "false"),
        ("OAUTH_CONNECT_TIMEOUT_SECONDS", "1"),
        ("OAUTH_READ_TIMEOUT_SECONDS", "1"),
        ("OAUTH_CHECK_AUDIENSE", "true"),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .to_vec();
    let all = SETTINGS.into_iter().chain(own);
    let overrides = all.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let config = Config::load(Sources { file: None, env, overrides }).unwrap();
    let warnings = Vec::from_iter(config.warnings().iter().filter(|it| it.contains("OAUTH_")));
    assert_matches!(warnings[..], [only] if only.contains("AUDIENSE"), "{warnings:?}");
    let error = Broker::start(config).await.err().unwrap().to_string();
    assert!(error.contains("within 2s"), "{error}");
}

#[test]
fn a_node_gets_its_token_before_its_first_connection() {
    let (address, _heads) = provider(vec![(200, TOKEN.into())]);
    let login = login_at(address);
    let security = Security { login: Some(login.clone()), ..Security::default() };
    let _transport = SecureTransport::new("BROKER", Ok(security), SystemClock::shared());
    assert!(attempts().any(|()| login.has_fetched_token(wall_now().0)));
}

#[tokio::test]
async fn a_request_for_a_token_outlasts_the_connections_that_wait_for_it() {
    let issuer = TcpListener::bind("127.0.0.1:0").unwrap();
    let (login, tokens) = (login_at(issuer.local_addr().unwrap()), TokenRefresher::default());
    for _ in 0..3 {
        assert_eq!(within(Duration::from_millis(1), tokens.ready(&login)).await, None);
    }
    let mut socket = issuer.accept().unwrap().0;
    assert!(socket.read(&mut [0; 1000]).unwrap() > 0);
    write!(socket, "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{TOKEN}", TOKEN.len()).unwrap();
    assert_eq!(tokens.ready(&login).await, Ok(()));
    issuer.set_nonblocking(true).unwrap();
    assert!(issuer.accept().is_err());
}

#[test]
fn a_silent_issuer_does_not_hold_up_a_token_that_is_due_but_valid() {
    let issuer = TcpListener::bind("127.0.0.1:0").unwrap();
    let (login, tokens) = (login_at(issuer.local_addr().unwrap()), TokenRefresher::default());
    login.token_received(200, TOKEN.as_bytes(), wall_now().0 - 800_000).unwrap();
    assert_eq!(wait_for_token(&tokens, &login), Ok(()));
    // The refresh has begun, and gets no response.
    let mut socket = issuer.accept().unwrap().0;
    assert_eq!(wait_for_token(&tokens, &login), Ok(()));
    // It ends with its last user.
    assert!(socket.read(&mut [0; 1000]).unwrap() > 0);
    drop(tokens);
    assert!(std::io::read_to_string(&mut socket).is_ok());
}

/// The error message for a setting of a broker; without a value it is deleted.
fn alter(client: &mut Client, broker: &str, name: &str, value: Option<&str>) -> Option<String> {
    let config = AlterableConfig {
        name: name.into(),
        config_operation: value.is_none().into(),
        value: value.map(Into::into),
        ..Default::default()
    };
    let resources = vec![AlterConfigsResource {
        resource_type: 4,
        resource_name: broker.into(),
        configs: vec![config],
        ..Default::default()
    }];
    let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
    let response: IncrementalAlterConfigsResponse = client.call(1, &request);
    let result = &response.responses[0];
    (result.error_code != 0).then(|| result.error_message.as_deref().unwrap().to_owned())
}

#[test]
fn a_dynamic_setting_of_sasl_is_refused_unless_it_is_in_force() {
    let node = start(&[]);
    let mut admin = node.client();
    handshake(&mut admin, 1);
    authenticate(&mut admin, "secret");
    let (jaas, with_alice) = SETTINGS[4];
    let without_alice = with_alice.replace("alice", "bob");
    for mut client in [admin, Client::connect(node.controller_address())] {
        for (name, value, is_accepted) in [
            (jaas, &*without_alice, false),
            ("sasl.enabled.mechanisms", "SCRAM-SHA-256", false),
            ("listener.name.client.plain.connections.max.reauth.ms", "5", false),
            (jaas, with_alice, false),
            ("listener.name.CLIENT.plain.sasl.jaas.config", &*without_alice, false),
            ("sasl.enabled.mechanisms", " PLAIN", true),
            ("listener.name.client.sasl.enabled.mechanisms", "PLAIN", true),
            ("sasl.login.refresh.window.factor", "0.80", true),
            ("sasl.kerberos.service.name", "kafka", true),
            ("listener.name.plaintext.plain.sasl.jaas.config", &*without_alice, true),
        ] {
            let error = alter(&mut client, "1", name, Some(value));
            assert_eq!(error.is_none(), is_accepted, "{name}: {error:?}");
            assert!(error.is_none_or(|it| it.contains("restart") && !it.contains("bob")));
            assert_eq!(alter(&mut client, "1", name, None), None);
        }
        assert!(alter(&mut client, "1", "connections.max.reauth.ms", Some("5")).is_some());
        for broker in ["", "7"] {
            assert!(alter(&mut client, broker, jaas, Some(&without_alice)).is_some());
        }
        let mut replace = requests::AlterConfigs::default();
        replace.resources.push(Default::default());
        let resource = &mut replace.resources[0];
        (resource.resource_type, resource.resource_name) = (4, "1".into());
        resource.configs.push(Default::default());
        let config = &mut resource.configs[0];
        (config.name, config.value) = (jaas.into(), Some(without_alice.as_str().into()));
        let response: AlterConfigsResponse = client.call(1, &replace);
        assert!(response.responses[0].error_message.as_deref().unwrap().contains("restart"));
    }
}
