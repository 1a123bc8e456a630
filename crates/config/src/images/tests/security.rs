//! The variables of each image family for TLS and SASL.

use ottla_security::sasl::jaas;

use super::{Setup, container};
use crate::Config;
use crate::java_options::JAAS_FILE;

const STORES: [&str; 4] = [
    "KAFKA_SSL_KEYSTORE_FILENAME=store.jks",
    "KAFKA_SSL_KEYSTORE_CREDENTIALS=password",
    "KAFKA_SSL_TRUSTSTORE_FILENAME=trust.jks",
    "KAFKA_SSL_KEYSTORE_PASSWORD=other",
];

/// Returns a store that keytool or OpenSSL has written.
fn fixture(name: &str) -> Vec<u8> {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../security/src/tls/tests/fixtures");
    std::fs::read(format!("{directory}/{name}")).unwrap()
}

fn apache(listeners: &str, more: &[&str]) -> Setup {
    let listeners = format!("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://a:1{listeners}");
    let protocols = "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT,SSL:SSL,OWN:SSL";
    container(&[&STORES, more, &[&listeners, protocols]].concat())
        .append("/etc/kafka/secrets/store.jks", fixture("keytool.jks"))
        .append("/etc/kafka/secrets/password", "hunter2\n")
}

fn bitnami(protocols: [&str; 3], more: &[&str]) -> Setup {
    let [client, internal, controller] = protocols;
    let protocols = format!(
        "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:{client},INTERNAL:{internal},CONTROLLER:{controller}"
    );
    let listeners = "KAFKA_CFG_LISTENERS=CLIENT://:1,INTERNAL://:2,CONTROLLER://:9093";
    container(&[more, &[listeners, &protocols]].concat())
}

/// The options of a listener's login module.
fn options(config: &Config, prefix: &str) -> Option<String> {
    let text = config.text(&format!("listener.name.{prefix}.sasl.jaas.config"))?;
    let options = jaas::parse_entries(&text).unwrap().remove(0).options;
    Some(options.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" "))
}

fn users(config: &Config) -> Vec<(i8, String)> {
    config.initial_users().iter().map(|user| (user.mechanism, user.name.to_string())).collect()
}

#[test]
fn apaches_variables_name_stores_and_files_with_passwords() {
    let setup = apache(",SSL://a:2", &[]);
    let config = setup.load();
    let store = setup.root.path().join("etc/kafka/secrets/store.jks");
    assert_eq!(config.text("ssl.keystore.location").as_deref(), store.to_str());
    assert_eq!(config.text("ssl.keystore.password").as_deref(), Some("hunter2"));
    assert_eq!((config.text("ssl.truststore.location"), config.others().count()), (None, 0));
    // Under another name of the listener, Apache's image does not read them.
    let config = apache(",OWN://a:2", &[]).load();
    assert!(config.text("ssl.keystore.location").is_some());
    assert_eq!(config.text("ssl.keystore.password").as_deref(), Some("other"));
    assert!(apache("", &[]).warnings().contains("FILENAME has no effect: no listener uses TLS"));
}

#[test]
fn a_truststore_is_not_text() {
    for name in ["trust.jks", "trust.p12"] {
        let setup = apache(",SSL://a:2", &["KAFKA_SSL_CLIENT_AUTH=required"]);
        let config = setup.append("/etc/kafka/secrets/trust.jks", fixture(name)).load();
        assert!(config.text("ssl.truststore.location").unwrap().ends_with("trust.jks"));
    }
}

#[test]
fn a_password_that_is_not_utf8_is_not_called_missing() {
    let error = apache(",SSL://a:2", &[]).append("/etc/kafka/secrets/password", b"\xe4").error();
    assert!(error.contains("line 2 is not UTF-8") && !error.contains("hunter2"), "{error}");
}

#[test]
fn bitnamis_pem_files_can_have_attributes_in_latin1() {
    let pem = [&b"Bag Attributes\n    friendlyName: zo\xeb\n"[..], &fixture("plain.pem")].concat();
    let mut setup = bitnami(["SSL", "SSL", "PLAINTEXT"], &["KAFKA_TLS_TYPE=PEM"]);
    for file in ["keystore.pem", "keystore.key", "truststore.pem"] {
        setup = setup.append(&format!("/bitnami/kafka/config/certs/kafka.{file}"), &pem);
    }
    assert!(setup.load().text("ssl.keystore.key").unwrap().contains("PRIVATE KEY"));
}

#[test]
fn a_missing_file_is_an_error_that_quotes_no_password() {
    let error = apache(",SSL://a:2", &["KAFKA_SSL_CLIENT_AUTH=required"]).error();
    assert!(
        error.contains("KAFKA_SSL_TRUSTSTORE_FILENAME: it must name a file in /etc"),
        "{error}"
    );
    let error = apache(",SSL://a:2", &["KAFKA_SSL_KEY_CREDENTIALS=hunter2"]).error();
    assert!(error.contains("KAFKA_SSL_KEY_CREDENTIALS") && !error.contains("hunter2"), "{error}");
}

#[test]
fn bitnamis_certificates_are_found_and_clients_need_one() {
    let with = |variables: &[&str], dir: &str, files: &[&str]| {
        let setup = bitnami(["SSL", "SSL", "PLAINTEXT"], variables);
        files
            .iter()
            .fold(setup, |setup, file| setup.append(&format!("{dir}/certs/kafka.{file}"), file))
    };
    let variables = ["KAFKA_CERTIFICATE_PASSWORD=hunter2", "KAFKA_TLS_CLIENT_CLIENT_AUTH=none"];
    let config =
        with(&variables, "/opt/bitnami/kafka/config", &["keystore.jks", "truststore.jks"]).load();
    assert!(config.text("ssl.keystore.location").unwrap().ends_with("certs/kafka.keystore.jks"));
    assert_eq!(config.text("ssl.truststore.password").as_deref(), Some("hunter2"));
    let auth =
        ["CLIENT", "INTERNAL"].map(|name| config.listener(name).text("ssl.client.auth").unwrap());
    assert_eq!(auth, ["none", "required"]);

    let (pem, dir) = (["KAFKA_TLS_TYPE=PEM"], "/bitnami/kafka/config");
    let files = ["keystore.pem", "keystore.key", "truststore.pem"];
    let config = with(&pem, dir, &files).load();
    assert_eq!(config.text("ssl.keystore.key").as_deref(), Some("keystore.key"));
    assert_eq!(config.text("ssl.truststore.type").as_deref(), Some("PEM"));
    assert!(with(&pem, dir, &files[..1]).error().contains("kafka.keystore.key must be in"));
    assert!(with(&pem, dir, &files[..2]).error().contains("kafka.truststore.pem is not in"));
    assert_eq!(with(&[], dir, &[]).load().text("ssl.client.auth"), None);
}

#[test]
fn bitnamis_users_can_log_in_where_they_belong() {
    let setup = bitnami(
        ["SASL_PLAINTEXT"; 3],
        &[
            "KAFKA_CLIENT_USERS=ann,bob@a",
            "KAFKA_CLIENT_PASSWORDS_FILE=/run/passwords",
            "KAFKA_INTER_BROKER_USER=broker",
            "KAFKA_INTER_BROKER_PASSWORD=b",
            "KAFKA_CONTROLLER_PASSWORD=c",
            "KAFKA_CFG_SASL_ENABLED_MECHANISMS=PLAIN,SCRAM-SHA-512",
            "KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-512",
        ],
    );
    let config = setup.append("/run/passwords", "a\"1;b\\2\n").load();
    assert_eq!(options(&config, "client.plain").unwrap(), "user_ann=a\"1 user_bob@a=b\\2");
    assert_eq!(options(&config, "client.scram-sha-512").unwrap(), "");
    assert_eq!(options(&config, "internal.scram-sha-512").unwrap(), "password=b username=broker");
    let of_controller = "password=c user_controller_user=c username=controller_user";
    assert_eq!(options(&config, "controller.plain").unwrap(), of_controller);
    assert_eq!(users(&config), ["ann", "bob@a", "broker"].map(|name| (2, name.to_owned())));
    assert!(config.others().all(|(key, ..)| key.starts_with("listener.name.")));
    let uneven = ["KAFKA_CLIENT_USERS=a,b", "KAFKA_CLIENT_PASSWORDS=c"];
    assert!(bitnami(["SASL_SSL"; 3], &uneven).error().contains("one password for each"));
}

#[test]
fn bitnamis_default_password_counts_only_without_others_and_with_a_warning() {
    let setup = |more| bitnami(["SASL_PLAINTEXT", "PLAINTEXT", "PLAINTEXT"], more);
    assert_eq!(options(&setup(&[]).load(), "client.plain").unwrap(), "user_user=bitnami");
    assert!(setup(&[]).warnings().contains("KAFKA_CLIENT_PASSWORDS is not set"));
    let mounted = setup(&[]).append("/bitnami/kafka/config/kafka_jaas.conf", "");
    assert!(mounted.load().java_property(JAAS_FILE).unwrap().ends_with("kafka_jaas.conf"));
    for other in [
        mounted,
        setup(&["KAFKA_OPTS=-Djava.security.auth.login.config=/a"]),
        setup(&["KAFKA_LISTENER_NAME_CLIENT_OAUTHBEARER_SASL_JAAS_CONFIG=a"]),
        setup(&[]).file("num.partitions=2\n"),
        container(&["ALLOW_PLAINTEXT_LISTENER=yes", "KAFKA_LISTENERS=SASL_PLAINTEXT://:1"]),
    ] {
        let config = other.load();
        assert!(users(&config).is_empty());
        assert!(config.others().all(|(_, text, _)| !text.contains("bitnami")));
    }
}

#[test]
fn a_password_under_a_former_name_replaces_bitnamis_default() {
    let users = |more: &[&str]| {
        let config = bitnami(["SASL_PLAINTEXT", "PLAINTEXT", "PLAINTEXT"], more).load();
        options(&config, "client.plain").unwrap()
    };
    assert_eq!(users(&["KAFKA_CLIENT_USER=ann", "KAFKA_CLIENT_PASSWORD=a"]), "user_ann=a");
    assert_eq!(users(&["KAFKA_BROKER_PASSWORD=b"]), "user_user=b");
    assert_eq!(users(&["KAFKA_CLIENT_PASSWORD=a", "KAFKA_CLIENT_PASSWORDS=c"]), "user_user=c");
}
