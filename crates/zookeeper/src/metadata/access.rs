//! ACLs, SCRAM users and quotas. `[P]`

use std::fmt::Display;

use ottla_protocol::messages::client_quota_record::{ClientQuotaRecord, EntityData};
use ottla_protocol::messages::user_scram_credential_record::UserScramCredentialRecord;
use ottla_security::acl::{Acl, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};
use ottla_security::sasl::ScramHash;
use percent_encoding::percent_decode_str;
use serde_json::Value;

use super::{Import, derived_id, descendants, entries, invalid, json};
use crate::client::Tree;
use crate::users;

/// Stands in for the principals of ACLs that were lost.
pub const PLACEHOLDER: &str = "User:unknown-zookeeper-acls";

const QUOTAS: [&str; 5] = [
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
    "connection_creation_rate",
];

pub fn add_acls(import: &mut Import, tree: &Tree) -> Result<(), String> {
    let roots = [
        ("/kafka-acl", PatternType::Literal),
        ("/kafka-acl-extended/prefixed", PatternType::Prefixed),
    ];
    for (root, pattern) in roots {
        // A name with slashes spans several nodes.
        for (kind, name) in descendants(tree, root).filter_map(|rest| rest.split_once('/')) {
            let path = format!("{root}/{kind}/{name}");
            let node = json(tree, &path)?;
            if node.is_null() {
                continue;
            }
            let acl = |entry: &Value| {
                Some(Acl {
                    id: derived_id(&format!("{path} {entry}")),
                    resource_type: term(ResourceType::ALL, kind)?.code(),
                    resource_name: name.into(),
                    pattern_type: pattern.code(),
                    principal: entry["principal"].as_str().filter(|it| it.contains(':'))?.into(),
                    host: entry["host"].as_str()?.into(),
                    operation: term(Operation::ALL, entry["operation"].as_str()?)?.code(),
                    permission_type: term(Permission::ALL, entry["permissionType"].as_str()?)?
                        .code(),
                    ..Default::default()
                })
            };
            for entry in node["acls"].as_array().ok_or_else(|| invalid(&path))? {
                import.records.push(acl(entry).ok_or_else(|| invalid(&path))?.into());
            }
        }
    }
    Ok(())
}

/// ZooKeeper has `ClusterAction` for `CLUSTER_ACTION`.
fn term<T: Copy + Display>(all: &[T], name: &str) -> Option<T> {
    all.iter().copied().find(|term| term.to_string().replace('_', "").eq_ignore_ascii_case(name))
}

/// Gives each resource an ACL, so that `allow.everyone.if.no.acl.found` opens none.
pub fn add_unknown_acls(import: &mut Import) {
    for kind in ResourceType::ALL {
        let acl = Acl {
            id: derived_id(&format!("{PLACEHOLDER} {kind}")),
            resource_type: kind.code(),
            resource_name: if *kind == ResourceType::Cluster { CLUSTER_NAME } else { "*" }.into(),
            pattern_type: PatternType::Literal.code(),
            principal: PLACEHOLDER.into(),
            host: "*".into(),
            operation: Operation::All.code(),
            permission_type: Permission::Deny.code(),
            ..Default::default()
        };
        import.records.push(acl.into());
    }
    import.warnings.push(format!(
        "The old ACLs are not known, so all but super.users are denied until you add ACLs. \
         allow.everyone.if.no.acl.found applies again when you remove those of {PLACEHOLDER}"
    ));
}

pub fn add_users_and_quotas(import: &mut Import, tree: &Tree) -> Result<(), String> {
    for rest in descendants(tree, "/config") {
        let entity = match rest.split('/').collect::<Vec<_>>()[..] {
            ["users", user] => vec![part("user", user)],
            ["users", user, "clients", client] => {
                vec![part("user", user), part("client-id", client)]
            }
            ["clients", client] => vec![part("client-id", client)],
            ["ips", ip] => vec![part("ip", ip)],
            _ => continue,
        };
        let path = format!("/config/{rest}");
        let user = match &entity[..] {
            [only] if only.entity_type == *"user" => only.entity_name.as_ref(),
            _ => None,
        };
        for (key, text) in entries(tree, &path)? {
            if let Some((hash, name)) = ScramHash::from_name(&key).zip(user) {
                let credential = users::decode(&text).ok_or_else(|| invalid(&path))?;
                let record = UserScramCredentialRecord {
                    name: name.clone(),
                    mechanism: hash.id(),
                    salt: credential.salt.into(),
                    stored_key: credential.stored_key.into(),
                    server_key: credential.server_key.into(),
                    iterations: credential.iterations,
                    ..Default::default()
                };
                import.records.push(record.into());
            } else if QUOTAS.contains(&&*key) {
                let value =
                    text.trim().parse().ok().filter(|it: &f64| it.is_finite() && *it >= 0.0);
                let record = ClientQuotaRecord {
                    entity: entity.clone(),
                    key: key.into(),
                    value: value.ok_or_else(|| invalid(&path))?,
                    ..Default::default()
                };
                import.records.push(record.into());
            } else {
                import.warnings.push(format!("{key:?} in {path:?} is not known, and not imported"));
            }
        }
    }
    Ok(())
}

fn part(kind: &str, node: &str) -> EntityData {
    let name = (node != "<default>").then(|| percent_decode_str(node).decode_utf8_lossy());
    let entity_name = name.map(|name| name.into_owned().into());
    EntityData { entity_type: kind.into(), entity_name, ..Default::default() }
}
