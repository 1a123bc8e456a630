//! Schemas on secured brokers: from the node's own registry, and from another one with TLS and a login.

use std::assert_matches;
use std::ffi::OsString;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_client::producer::{NewRecord, Producer, ProducerSettings};
use ottla_types::Timestamp;
use serde_json::Value;

use super::secured::plain;
use crate::testing::secured::SecuredCluster;

const REGISTRY: (&str, &str) = ("ottla.schema.registry.listener", "127.0.0.1:0");
const URL: &str = "ottla.http.view.schema.registry.url";
const CONFIG: &str = "ottla.http.view.schema.registry.config";
const LOGIN: &str = "basic.auth.user.info=admin:admin-secret\n";

fn broker(settings: &[(&str, &str)]) -> SecuredCluster {
    let mut cluster = SecuredCluster::new();
    cluster.add(settings).unwrap();
    cluster
}

fn file(text: &str) -> tempfile::TempPath {
    let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    std::fs::write(&path, text).unwrap();
    path
}

/// The output of `ottla schemas`, or its errors.
fn schemas(url: &str, config: &Path, action: &str) -> Result<String, String> {
    let config = config.display();
    let line = format!("ottla schemas {action} --schema-registry {url} --command-config {config}");
    let [mut out, mut err] = [Vec::new(), Vec::new()];
    let arguments = Vec::from_iter(line.split(' ').map(OsString::from));
    match ottla_tools::run_named(&arguments, &mut out, &mut err) {
        Some(0) if err.is_empty() => Ok(String::from_utf8(out).unwrap()),
        _ => Err(String::from_utf8(err).unwrap()),
    }
}

/// Schema 1 is in a subject that Alice may read and in one that she may not; schema 2 only in the latter.
fn alice_sees_only_her_schemas(cluster: &SecuredCluster, url: &str, config: &Path) {
    for (subject, kind) in [("hidden-key", "int"), ("open-key", "int"), ("hidden-value", "long")] {
        let schema = file(&format!("\"{kind}\""));
        schemas(url, config, &format!("register {subject} {} -t avro", schema.display())).unwrap();
    }
    cluster.administer("topics --create --topic open");
    cluster.administer("acls --add --allow-principal User:alice --operation All --topic *");
    cluster.administer("acls --add --deny-principal User:alice --operation All --topic hidden");
    let mut producer =
        Producer::new(cluster.client(), "open", ProducerSettings::default()).unwrap();
    for id in [1, 2] {
        let shown = schemas(url, config, &format!("show --id {id} --json")).unwrap();
        let shown: Value = serde_json::from_str(&shown).unwrap();
        let guid: uuid::Uuid = shown["guid"].as_str().unwrap().parse().unwrap();
        let header = [&[1][..], guid.as_bytes()].concat();
        let headers = vec![(&b"__key_schema_id"[..], Some(&header[..]))];
        let record = NewRecord { key: Some(&[14]), value: Some(&[0, 0, 0, 0, id, 14]), headers };
        producer.send(&record, Timestamp(1), ()).unwrap();
    }
    producer.flush().unwrap();
    let page = cluster.node(1).http_address().unwrap();
    // The first user's look-ups must not serve the second.
    for (login, is_admin) in [("admin:admin-secret", true), ("alice:alice-secret", false)] {
        let ask = |request: &str| plain(page, login, &format!("/api/{request}"));
        let (_, records) = ask("records?topic=open&from=oldest");
        for text in [&records, &ask("subjects").1] {
            assert_eq!(text.contains("hidden"), is_admin, "{text}");
        }
        let records: Value = serde_json::from_str(&records).unwrap();
        for part in ["key", "value"] {
            let json = |index: usize| &records["records"][index][part]["schema"]["json"]["base64"];
            assert_eq!([0, 1].map(|it| *json(it) == STANDARD.encode("7")), [true, is_admin]);
        }
        for request in ["subject?name=", "produce name=open&value=7&subject="] {
            let status = |subject| ask(&format!("{request}{subject}")).0;
            let hidden = if is_admin { 200 } else { 403 };
            let statuses = ["open-key", "hidden-key", ":.:hidden-key"].map(status);
            assert_eq!(statuses, [200, hidden, hidden], "{request}");
        }
    }
    let alice = |request: &str| plain(page, "alice:alice-secret", &format!("/api/{request}")).0;
    let int = r#"&schema={"schema":"\"int\""}"#;
    for change in ["check-schema", "register-schema", "delete-schema"] {
        let subjects = ["open-key", "hidden-key", ":.:hidden-key"];
        let statuses = subjects.map(|subject| alice(&format!("{change} name={subject}{int}")));
        assert_matches!(statuses, [200, 403, 403], "{change}: {statuses:?}");
    }
    let reference = r#""references":[{"name":"a","subject":"hidden-key","version":1}]}"#;
    let referring = int.replace('}', &format!(",{reference}"));
    assert_eq!(alice(&format!("register-schema name=open-value{referring}")), 403);
    // The preview refuses a referenced version, and names only a subject that the user may see.
    let admin = |request: &str| plain(page, "admin:admin-secret", &format!("/api/{request}"));
    assert_eq!(admin(&format!("register-schema name=open-part{int}")).0, 200);
    let referring = referring.replace("hidden-key", "open-part");
    assert_eq!(admin(&format!("register-schema name=hidden-key{referring}")).0, 200);
    let preview = "delete-schema name=open-part&check=true";
    let (status, body) = admin(preview);
    assert!(status == 409 && body.contains("hidden-key refers to it"), "{body}");
    let (_, body) = plain(page, "alice:alice-secret", &format!("/api/{preview}"));
    assert!(!body.contains("hidden"), "{body}");
}

#[test]
fn the_own_registry_is_called_as_the_user() {
    let cluster = broker(&[REGISTRY]);
    let url = cluster.node(1).schema_registry_url().unwrap();
    alice_sees_only_her_schemas(&cluster, url, &file(LOGIN));
    let page = cluster.node(1).http_address().unwrap();
    assert_eq!(plain(page, "admin:admin-secret", "/api/delete-topic name=_schemas").0, 403);
}

#[test]
fn the_login_for_another_registry_gives_a_user_no_more_rights() {
    let other = broker(&[REGISTRY, ("ottla.http.ssl.enable", "true")]);
    let url = other.node(1).schema_registry_url().unwrap();
    let line = |(key, value): (String, String)| {
        format!("schema.registry.{key}={}\n", value.replace('\r', "").replace('\n', "\\n"))
    };
    let trust: String = other.authority.trust().into_iter().map(line).collect();
    for (settings, problem) in [(LOGIN, "certificate"), (&trust, "status 401")] {
        let error = schemas(url, &file(settings), "list").unwrap_err();
        assert!(error.contains(problem), "{error}");
    }
    let config = file(&(trust + LOGIN));
    let cluster = broker(&[(URL, url), (CONFIG, config.to_str().unwrap())]);
    alice_sees_only_her_schemas(&cluster, url, &config);

    let with_password = url.replace("//", "//admin:admin-secret@");
    let error = SecuredCluster::new().add(&[(URL, &with_password)]).unwrap_err().to_string();
    assert!(error.contains(CONFIG) && !error.contains("admin-secret"), "{error}");

    drop(other);
    let page = cluster.node(1).http_address().unwrap();
    let (status, records) =
        plain(page, "admin:admin-secret", "/api/records?topic=open&from=oldest");
    assert!(status == 200 && records.contains("cannot be used"), "{records}");
}
