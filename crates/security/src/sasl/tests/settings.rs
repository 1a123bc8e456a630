//! Which settings and JAAS files are accepted.

use super::*;

const FILE: &str = "java.security.auth.login.config";

fn jaas_file(text: &str) -> (tempfile::NamedTempFile, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    let path = file.path().to_str().unwrap().to_owned();
    (file, path)
}

fn refusal(mechanisms: &str, pairs: Pairs<'_>) -> String {
    server(mechanisms, pairs).unwrap_err().0
}

#[test]
fn the_setting_precedes_the_listeners_section_and_that_the_general_one() {
    let general = format!(
        "KafkaServer {{ {SCRAM} username=node password=a; {PLAIN} user_general=\"${{word}}\"; }};
         Client {{ org.apache.zookeeper.server.auth.DigestLoginModule required; }};"
    );
    let (_one, with_general) = jaas_file(&general);
    let (_two, with_own) =
        jaas_file(&format!("{general} client.KafkaServer {{ {PLAIN} user_own=x; }};"));
    let setting = format!("{PLAIN} user_setting=x;");
    for (pairs, known) in [
        ([(FILE, &*with_general), ("word", "x"), ("", "")], "general"),
        ([(FILE, &*format!("={with_own}")), ("word", "x"), ("", "")], "own"),
        ([(FILE, &*with_own), ("word", "x"), (JAAS, &*setting)], "setting"),
    ] {
        let server = server("PLAIN", &pairs).unwrap();
        for user in ["general", "own", "setting"] {
            assert_eq!(
                server.check_password(user, "x", &Cluster::default()).is_ok(),
                user == known
            );
        }
    }
    let pairs = [(FILE, &*with_general), ("word", "x")];
    let node = ClientLogin::for_node("CLIENT", "PLAIN", &lookup(&pairs), &lookup(&pairs)).unwrap();
    assert_eq!(node.start(0).unwrap().1, b"\0node\0a");
}

#[test]
fn a_client_takes_its_section_of_the_file() {
    let (_file, path) =
        jaas_file(&format!("KafkaClient {{ {PLAIN} username=bob password=hidden; }};"));
    let login = client(&[(FILE, &path), ("sasl.mechanism", "PLAIN")]).unwrap();
    assert_eq!(Peer::new(full_server(&[])).log_in(&login), Ok((Principal::user("bob"), 0)));
    assert_eq!(format!("{login:?}"), "ClientLogin(Plain)");
}

#[test]
fn gssapi_is_refused_where_it_would_be_used() {
    assert!(refusal("GSSAPI", &[]).contains("GSSAPI (Kerberos, the default) is not supported"));
    assert!(client(&[]).unwrap_err().0.starts_with("sasl.mechanism: GSSAPI"));
    let beside = server("GSSAPI,SCRAM-SHA-256", &[]).unwrap();
    assert_eq!(beside.mechanisms(), [Mechanism::Scram(ScramHash::Sha256)]);
    assert!(beside.warnings()[0].contains("GSSAPI"));
    let kerberos = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true;";
    assert!(refusal("GSSAPI,SCRAM-SHA-256", &[(JAAS, kerberos)]).contains("GSSAPI"));
}

// CVE-2025-27818, CVE-2025-27819
#[test]
fn other_login_modules_and_classes_are_refused() {
    for module in ["com.sun.security.auth.module.JndiLoginModule", "com.example.PlainLoginModule"] {
        let entry = format!("{module} required username=a password=b;");
        assert!(refusal("PLAIN", &[(JAAS, &entry)]).contains(module));
        assert!(
            client(&[("sasl.mechanism", "PLAIN"), (JAAS, &entry)]).unwrap_err().0.contains(module)
        );
    }
    for mechanism in ["PLAIN", "SCRAM-SHA-512", "OAUTHBEARER"] {
        for key in ["sasl.server.callback.handler.class", "sasl.login.class"] {
            let error = refusal(mechanism, &[(key, "com.example.Own")]);
            assert!(
                error.starts_with(&format!("{key}: com.example.Own is not supported")),
                "{error}"
            );
        }
    }
}

#[test]
fn what_is_missing_is_named() {
    for mechanism in ["PLAIN", "OAUTHBEARER"] {
        let key = format!("listener.name.client.{}.sasl.jaas.config", mechanism.to_lowercase());
        assert!(refusal(mechanism, &[]).contains(&key));
    }
    assert!(
        refusal("PLAIN", &[(FILE, "/no/such")]).starts_with(&format!(
            "JAAS file /no/such: {}",
            std::fs::read("/no/such").unwrap_err()
        ))
    );
    assert!(refusal("", &[]).contains("no supported mechanism"));
    let entry = format!("{PLAIN} username=a;");
    assert!(
        client(&[("sasl.mechanism", "PLAIN"), (JAAS, &entry)]).unwrap_err().0.contains("password")
    );
}
