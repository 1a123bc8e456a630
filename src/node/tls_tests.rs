//! A node whose TLS listener gets new keys while it runs.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;

use rustls::{ClientConnection, StreamOwned};

use crate::broker::tls::Tls;
use crate::config::Config;
use crate::config::listeners::SecurityProtocol;
use crate::protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use crate::protocol::messages::incremental_alter_configs_response::IncrementalAlterConfigsResponse;
use crate::security::tls::{ClientTls, server_name};
use crate::testing::attempts;
use crate::testing::certificates::{Authority, lookup};
use crate::testing::node::Node;

const LOCATION: &str = "listener.name.ssl.ssl.keystore.location";

type Connection = StreamOwned<ClientConnection, TcpStream>;

fn write_keystore(path: &Path, ca: &Authority, name: &str) {
    let settings = ca.settings(name);
    let parts = ["ssl.keystore.key", "ssl.keystore.certificate.chain"];
    std::fs::write(path, parts.map(|key| lookup(&settings)(key).unwrap()).concat()).unwrap();
}

fn settings(keystore: &Path) -> [(&str, &str); 4] {
    [
        ("listeners", "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT"),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", keystore.to_str().unwrap()),
    ]
}

fn connect(node: &Node, ca: &Authority) -> Connection {
    let image = node.parts().image.borrow().clone();
    let endpoints = &image.broker(node.parts().node_id).unwrap().endpoints;
    let port = endpoints.iter().find(|endpoint| &*endpoint.listener == "SSL").unwrap().port;
    let config = ClientTls::new(&lookup(&ca.trust())).unwrap().config();
    let session = ClientConnection::new(config, server_name("localhost").unwrap()).unwrap();
    StreamOwned::new(session, TcpStream::connect(("127.0.0.1", port)).unwrap())
}

/// Whether ApiVersions gets a response.
fn is_served(connection: &mut Connection) -> bool {
    let mut size = [0; 4];
    connection.write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0]).is_ok()
        && connection.read_exact(&mut size).is_ok()
        && connection.read_exact(&mut vec![0; u32::from_be_bytes(size) as usize]).is_ok()
}

/// Returns the error message; if there is none, after the change was applied.
fn set_location(node: &Node, path: &Path) -> String {
    let value = Some(path.to_str().unwrap().into());
    let config = AlterableConfig { name: LOCATION.into(), value, ..Default::default() };
    let resource = AlterConfigsResource {
        resource_type: 4,
        resource_name: node.parts().node_id.to_string().into(),
        configs: vec![config],
        ..Default::default()
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let response: IncrementalAlterConfigsResponse = node.client().call(1, &request);
    let written = node.parts().controller.image().offset;
    assert!(attempts().any(|()| node.parts().image.borrow().offset >= written));
    response.responses[0].error_message.as_deref().unwrap_or_default().to_owned()
}

#[test]
fn keys_are_replaced_without_a_restart_and_bad_ones_change_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let [first, second] = ["first.pem", "second.pem"].map(|name| directory.path().join(name));
    let cas = [(); 3].map(|()| Authority::new());
    write_keystore(&first, &cas[0], "broker");
    let node = Node::start(&settings(&first));
    let trusts = |node: &Node, ca| is_served(&mut connect(node, ca));
    let mut established = connect(&node, &cas[0]);
    assert!(is_served(&mut established));

    assert!(set_location(&node, &second).contains("cannot read the file"));
    write_keystore(&second, &cas[1], "another name");
    assert!(set_location(&node, &second).contains("DistinguishedName"));
    assert!(trusts(&node, &cas[0]));

    for ca in &cas[1..] {
        // The second time, only the file changes.
        write_keystore(&second, ca, "broker");
        assert_eq!(set_location(&node, &second), "");
        assert!(attempts().any(|()| trusts(&node, ca)));
    }
    assert!(!trusts(&node, &cas[0]));
    assert!(is_served(&mut established));

    let node = node.restart(&settings(&first));
    assert!(trusts(&node, &cas[2]), "the stored setting applies from the first connection");
    std::fs::write(&second, "half written").unwrap();
    assert_eq!(set_location(&node, &second), "");
    assert!(trusts(&node, &cas[2]));
}

fn config(settings: &[(String, String)]) -> Config {
    let mut all = vec![
        ("listeners", "SSL://:0,CONTROLLER://:0"),
        ("listener.security.protocol.map", "SSL:SSL,CONTROLLER:PLAINTEXT"),
        ("inter.broker.listener.name", "SSL"),
        ("ssl.client.auth", "required"),
    ];
    all.extend(settings.iter().map(|(key, value)| (&**key, &**value)));
    Config::from_overrides(&all).unwrap()
}

#[test]
fn brokers_with_old_and_new_stores_must_accept_each_other() {
    let (ca, tls) = (Authority::new(), Tls::default());
    let current = config(&ca.settings("broker"));
    tls.server(&current, "SSL", SecurityProtocol::Ssl).unwrap();
    tls.client(&current, "SSL").unwrap();
    tls.check(&current, &config(&ca.settings("broker"))).unwrap();
    let error = tls.check(&current, &config(&Authority::new().settings("broker"))).unwrap_err();
    assert!(error.to_string().contains("cannot connect to each other"), "{error}");
}

#[test]
fn with_sasl_only_the_listeners_own_setting_requires_certificates() {
    let mut settings = Authority::new().settings("broker");
    for expected in [false, true] {
        let server = Tls::default().server(&config(&settings), "SSL", SecurityProtocol::SaslSsl);
        assert_eq!(server.unwrap().requires_certificate(), expected);
        settings.push(("listener.name.ssl.ssl.client.auth".into(), "required".into()));
    }
}
