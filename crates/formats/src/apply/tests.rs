//! Plans for folders and clusters that differ in one way.

use std::fs;

use ottla_config::table;
use ottla_config::topics_at_start::parse_file;
use ottla_types::Timestamp;

use super::*;
use crate::folder::Target;
use crate::schemas::RegistryClient;

fn folder(files: &[(&str, &str)]) -> (tempfile::TempDir, Folder) {
    let root = tempfile::tempdir().unwrap();
    for (name, text) in [("topics.txt", "")].iter().chain(files) {
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let folder = Folder::open(root.path(), table()).unwrap();
    (root, folder)
}

/// Returns a cluster whose registry has the subjects of these files.
fn cluster(files: &[(&str, &str)]) -> Cluster {
    Cluster { registry: folder(files).1.subjects.registry, ..Cluster::default() }
}

fn lines(plan: &Plan) -> Vec<String> {
    let steps = plan.steps.iter().map(|it| it.action.to_string());
    steps.chain(plan.obstacles.iter().map(Obstacle::to_string)).collect()
}

fn version(subject: &str, version: i32, id: i32, schema: &str) -> String {
    format!(
        r#"{{"subject": "{subject}", "version": {version}, "id": {id}, "schema": "\"{schema}\""}}"#
    ) + "\n"
}

#[test]
fn a_config_is_risky_if_it_lets_the_broker_delete_more() {
    for (config, from, to, expected) in [
        ("retention.ms", "1000", "999", Some(true)),
        ("retention.ms", "-1", "999", Some(true)),
        ("retention.ms", "1000", "-1", Some(false)),
        ("retention.ms", "1000", "1001", Some(false)),
        ("retention.bytes", "-1", "0", Some(true)),
        ("delete.retention.ms", "5", "4", Some(true)),
        ("min.compaction.lag.ms", "5", "0", Some(true)),
        ("cleanup.policy", "compact", "delete", Some(true)),
        ("cleanup.policy", "delete", "compact,delete", Some(true)),
        ("cleanup.policy", "compact,delete", "compact", Some(false)),
        ("cleanup.policy", "compact, delete", "delete,compact", None),
        ("remote.storage.enable", "true", "false", Some(true)),
        ("min.cleanable.dirty.ratio", "0.5", "0.50", None),
        ("segment.ms", "1000", "1", Some(false)),
    ] {
        let configs = SortedMap::from_iter([(config.to_owned(), from.to_owned())]);
        let present = ClusterTopic {
            partitions: 1,
            own_configs: configs.clone(),
            configs,
            ..Default::default()
        };
        let wanted = &parse_file(&format!("t {config}={to}")).unwrap()[0];
        let steps = topics::steps(wanted, Some(&present), 1).unwrap();
        assert_eq!(steps.first().map(|it| it.risk.is_some()), expected, "{config}: {from} to {to}");
    }
}

#[test]
fn replicas_must_match_as_far_as_there_are_brokers() {
    let present = ClusterTopic { partitions: 1, replicas: 1, ..Default::default() };
    let wanted = &parse_file("t 1 3").unwrap()[0];
    assert_eq!(topics::steps(wanted, Some(&present), 1), Ok(Vec::new()));
    assert!(topics::steps(wanted, Some(&present), 3).is_err());
}

#[test]
fn references_follow_the_versions_of_the_registry() {
    let user = (
        "schemas/a-value.avsc",
        r#"{"type": "record", "name": "A", "fields": [{"name": "e", "type": "E"}]}"#,
    );
    let shared = |symbols| format!(r#"{{"type": "enum", "name": "E", "symbols": [{symbols}]}}"#);
    let mut cluster = cluster(&[user, ("schemas/types/e.avsc", &shared(r#""X""#))]);
    let (_root, grown) = folder(&[user, ("schemas/types/e.avsc", &shared(r#""X", "Y""#))]);
    let mut first = plan(&grown, &cluster);
    assert_eq!(lines(&first), ["Register version 2 of E", "Register version 2 of a-value"]);
    assert!(cluster.registry.latest_number("E") == Some(1) && first.schemas.matches("a-value"));
    let client = RegistryClient::of_draft(&cluster.registry);
    first.schemas.carry_out(&first.steps, &client, &|_| false, &mut |_| {}).unwrap();
    assert_eq!(client.version("a-value", None).unwrap().references.unwrap()[0].version, 2);
    drop(client);
    assert_eq!(lines(&plan(&grown, &cluster)), [""; 0]);
    cluster.registry = first.schemas.registry;
    let (_root, broken) = folder(&[user, ("schemas/types/e.avsc", &shared(r#""Z""#))]);
    let refusals = lines(&plan(&broken, &cluster));
    assert!(refusals.len() == 1 && refusals[0].starts_with("Subject E refuses"), "{refusals:?}");
}

#[test]
fn an_old_version_never_becomes_the_latest() {
    let history =
        [version("s", 1, 1, "int"), version("s", 2, 5, "long"), version("s", 3, 9, "double")];
    let (_root, exported) = folder(&[("subjects.jsonl", &history.concat())]);
    let planned = plan(&exported, &cluster(&[("schemas/s.avsc", r#""long""#)]));
    assert_eq!(lines(&planned), ["Register version 2 of s"]);
    assert!(!planned.schemas.matches("s"));
    let planned = plan(&exported, &cluster(&[("subjects.jsonl", &history[0])]));
    assert!(planned.steps.len() == 2 && planned.schemas.matches("s"));
    let (_root, earlier) = folder(&[("subjects.jsonl", &history[0])]);
    let planned = plan(&earlier, &cluster(&[("subjects.jsonl", &history.concat())]));
    assert!(planned.steps.is_empty() && !planned.schemas.matches("s"));
}

#[test]
fn the_folders_level_is_set_on_its_own_subjects_first() {
    let level = ("subjects.jsonl", r#"{"config": {"compatibilityLevel": "NONE"}}"#);
    let (_root, wanted) = folder(&[level, ("schemas/s.avsc", r#""string""#)]);
    let planned = plan(&wanted, &cluster(&[("schemas/s.avsc", r#""int""#)]));
    let change = "Change the compatibility level of s from BACKWARD to NONE";
    assert_eq!(lines(&planned), [change, "Register version 2 of s"]);
    assert_eq!(planned.schemas.registry.given_level("other"), None);
}

#[test]
fn records_get_the_ids_of_the_registry() {
    let deleted = version("t-value", 1, 2, "long").replace('}', r#", "deleted": true}"#);
    let subjects = deleted + &version("t-value", 2, 1, "int");
    let read = |line: &str| {
        let files = [("topics.txt", "t"), ("subjects.jsonl", &subjects), ("records/t.jsonl", line)];
        let (_root, wanted) = folder(&files);
        wanted.use_schema_ids(
            plan(&wanted, &cluster(&[("schemas/s.avsc", r#""null""#)])).schemas.ids(),
        );
        let mut bytes = Vec::new();
        wanted.read_records(
            &wanted.topics["t"],
            Target::for_reading(1),
            Timestamp(0),
            &mut |chunk| {
                chunk.read(&mut |it| {
                    let header = it.headers.iter().next().and_then(|(_, value)| value);
                    bytes.extend([it.key, header, it.value].into_iter().flatten().flatten());
                    Ok(())
                })
            },
        )?;
        Ok::<Vec<u8>, String>(bytes)
    };
    let header = r#""headers": {"__value_schema_id": {"base64": "AAAAAAE="}}"#;
    for line in [
        r#"{"value": 3}"#,
        r#"{"value": 3, "value_schema": {"id": 1}}"#,
        r#"{"value": {"base64": "AAAAAAEG"}}"#,
        &format!(r#"{{"value": {{"base64": "Bg=="}}, {header}}}"#),
    ] {
        assert_eq!(read(line), Ok(vec![0, 0, 0, 0, 2, 6]), "{line}");
    }
    let number = r#"{"key": {"base64": "AAAAAAEAAAA="}, "value": null}"#;
    assert_eq!(read(number), Ok(vec![0, 0, 0, 0, 1, 0, 0, 0]));
    assert!(read(r#"{"value": {"base64": "AAAAAAIG"}}"#).unwrap_err().contains("needs schema 2"));
}

#[test]
fn a_cluster_that_was_loaded_from_an_export_needs_no_step() {
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src/folder/exported");
    let exported = Folder::open(&path, table()).unwrap();
    let planned = plan(
        &exported,
        &Cluster { registry: exported.subjects.registry.clone(), ..Cluster::default() },
    );
    assert!(planned.steps.iter().all(|it| it.action.topic().is_some()), "{:?}", lines(&planned));
    assert_eq!(planned.schemas.ids(), SortedMap::new());
}
