//! A node whose TLS listener gets new keys while it runs.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use ottla_broker::tls::Tls;
use ottla_config::listeners::SecurityProtocol;
use ottla_config::{Config, RuntimeConfig, Sources};
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_protocol::messages::incremental_alter_configs_response::IncrementalAlterConfigsResponse;
use ottla_security::tls::{ClientTls, server_name};
use ottla_system::testing::attempts;
use ottla_system::testing::certificates::{Authority, lookup};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConnection, StreamOwned};

use super::super::transports::{own_security, security_for_brokers};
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

#[test]
fn a_node_notices_that_its_keystore_has_changed() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let [old, new] = [(); 2].map(|()| Authority::new());
    write_keystore(file.path(), &old, "broker");
    let often = [("ottla.ssl.reload.interval.ms", "1")];
    let node = Node::start(&[&settings(file.path())[..], &often].concat());
    assert!(is_served(&mut connect(&node, &old)));
    write_keystore(file.path(), &new, "broker");
    assert!(attempts().any(|()| is_served(&mut connect(&node, &new))));
}

#[test]
fn changed_files_are_loaded_once_they_rest_and_pass_the_checks() {
    let directory = tempfile::tempdir().unwrap();
    let file = |key: &str| directory.path().join(key).to_str().unwrap().to_owned();
    let (key, chain) = ("listener.name.ssl.ottla.ssl.key.location", "ssl.keystore.location");
    let write = |ca: &Authority, name| {
        let settings = ca.settings(name);
        for (to, from) in [(key, "ssl.keystore.key"), (chain, "ssl.keystore.certificate.chain")] {
            std::fs::write(file(to), lookup(&settings)(from).unwrap()).unwrap();
        }
    };
    let [old, new] = [(); 2].map(|()| Authority::new());
    write(&old, "broker");
    let mut settings = [key, chain].map(|key| (key.to_owned(), file(key))).to_vec();
    settings.push(("ssl.client.auth".into(), "none".into()));
    let (tls, settings) = (Tls::default(), RuntimeConfig::new(config(&settings)));
    assert!(settings.current().warnings().is_empty(), "{:?}", settings.current().warnings());
    let server = tls.server(&settings.current(), "SSL", SecurityProtocol::Ssl).unwrap();
    let client = ClientTls::new(&lookup(&new.trust())).unwrap();
    let is_new_after_a_look = || {
        tls.reload_changed(&settings);
        server.check_connection(&client).is_ok()
    };
    write(&new, "another name");
    assert_eq!([(); 3].map(|()| is_new_after_a_look()), [false; 3]);
    write(&new, "broker");
    assert_eq!([(); 2].map(|()| is_new_after_a_look()), [false, true]);

    let loaded = server.config();
    assert!(is_new_after_a_look());
    std::fs::remove_file(file(key)).unwrap();
    assert_eq!([(); 3].map(|()| is_new_after_a_look()), [true; 3]);
    assert!(Arc::ptr_eq(&loaded, &server.config()));

    let inline = Tls::default();
    inline.server(&config(&old.settings("broker")), "SSL", SecurityProtocol::Ssl).unwrap();
    assert!(tls.has_files() && !inline.has_files());
}

#[test]
fn stored_mapping_rules_apply_only_at_the_start() {
    let keys = Authority::new().settings("ann");
    let chain = lookup(&keys)("ssl.keystore.certificate.chain").unwrap();
    let chain = [CertificateDer::from_pem_slice(chain.as_bytes()).unwrap()];
    let (tls, fixed) = (Tls::default(), config(&keys));
    let server = tls.server(&fixed, "SSL", SecurityProtocol::Ssl).unwrap();
    for rules in ["RULE:CN=(.*)/$1/", "RULE:CN=.*/admin/"] {
        let key = "listener.name.ssl.ssl.principal.mapping.rules";
        let stored = Arc::new([(key.into(), rules.into())].into());
        tls.follow(&fixed.with_dynamic(&stored, false), Some(&stored));
        assert_eq!(server.principal(Some(&chain)).unwrap().to_string(), "User:ann");
    }
}

#[test]
fn javas_options_apply_to_listeners_and_to_connections_between_nodes() {
    let (ca, file) = (Authority::new(), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(file.path(), lookup(&ca.trust())("ssl.truststore.certificates").unwrap())
        .unwrap();
    let mut keys = ca.settings("broker");
    keys.retain(|(key, _)| !key.contains("truststore"));
    let with = |options: &str| {
        let env = vec![("KAFKA_OPTS".to_owned(), options.to_owned())];
        Config::load(Sources { env, ..sources(&keys) }).unwrap()
    };
    let path = file.path().display();
    let config =
        with(&format!("-Djavax.net.ssl.trustStore={path} -Djsse.enableSNIExtension=false"));
    assert_eq!(config.warnings(), ["-Djsse.enableSNIExtension has no effect"]);
    let server = Tls::default().server(&config, "SSL", SecurityProtocol::Ssl).unwrap();
    for security in [own_security(&config), security_for_brokers(&config)] {
        server.check_connection(&security.unwrap().tls.unwrap()).unwrap();
    }
    for options in ["-Dcom.sun.net.ssl.checkRevocation=true", "@/a", "-XX:VMOptionsFile=/a"] {
        assert!(Tls::default().server(&with(options), "SSL", SecurityProtocol::Ssl).is_err());
    }
}

fn config(settings: &[(String, String)]) -> Config {
    Config::load(sources(settings)).unwrap()
}

fn sources(settings: &[(String, String)]) -> Sources {
    let mut all = vec![
        ("listeners", "SSL://:0,CONTROLLER://:0"),
        ("listener.security.protocol.map", "SSL:SSL,CONTROLLER:PLAINTEXT"),
        ("inter.broker.listener.name", "SSL"),
        ("ssl.client.auth", "required"),
    ];
    all.extend(settings.iter().map(|(key, value)| (&**key, &**value)));
    let overrides = all.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
    Sources { overrides, ..Sources::default() }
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
