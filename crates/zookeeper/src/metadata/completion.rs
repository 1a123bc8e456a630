//! Completes an import from the folders alone, when ZooKeeper has answered after all. `[P]`
//!
//! It adds only what nobody has decided since: a topic whose settings are still the stand-ins gets its
//! old ones, and users, quotas and brokers' settings are added unless they have existed meanwhile.

use ottla_metadata::cluster::records::MetadataRecord as Record;
use ottla_metadata::cluster::{ClusterImage, ConfigResource, ResourceType, quota_entity};
use ottla_metadata::controller::Amendment;
use ottla_protocol::messages::config_record::ConfigRecord;
use ottla_protocol::messages::remove_access_control_entry_record::RemoveAccessControlEntryRecord;
use ottla_security::acl::Acl;
use ottla_types::{SortedMap, SortedSet};
use serde::{Deserialize, Serialize};

use super::{Import, access, derived_id, settings};
use crate::volume::{OldData, UsedLog};

/// A note with more keys than this is given up, and with it the completion.
const MAX_DECIDED: usize = 100_000;

/// What a node remembers until the completion.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Provisional {
    /// ZooKeeper must know these.
    pub logs: Vec<UsedLog>,
    /// The users, ACLs, quotas and settings of brokers that have existed since. One that is gone again
    /// was removed on purpose. Sorted.
    decided: Vec<String>,
}

impl Provisional {
    pub fn of(old: &OldData) -> Self {
        Self { logs: old.used_logs(), decided: Vec::new() }
    }

    /// Adds what exists now; true if something is new.
    pub fn observe(&mut self, image: &ClusterImage) -> bool {
        let count = self.decided.len();
        for key in existing(image) {
            if let Err(at) = self.decided.binary_search(&key) {
                self.decided.insert(at, key);
            }
        }
        self.decided.len() > count
    }

    pub fn is_too_large(&self) -> bool {
        self.decided.len() > MAX_DECIDED
    }
}

/// The keys for [`Provisional::decided`].
fn existing(image: &ClusterImage) -> impl Iterator<Item = String> {
    let security = &image.security;
    let acls = security.acls.values().filter(|acl| acl.principal != *access::PLACEHOLDER);
    let of_brokers = image.configs.iter().filter(|(of, _)| of.kind == ResourceType::Broker);
    (security.scram.keys().map(|(_, user)| format!("user {user}")))
        .chain(acls.map(|acl| acl_key(acl)))
        .chain(security.client_quotas.keys().map(|(entity, key)| format!("quota {entity:?} {key}")))
        .chain(
            of_brokers.flat_map(|(of, all)| {
                all.keys().map(move |key| format!("broker {} {key}", of.name))
            }),
        )
}

fn key_of(record: &Record) -> Option<String> {
    Some(match record {
        Record::UserScramCredential(it) => format!("user {}", it.name),
        Record::AccessControlEntry(it) => acl_key(it),
        Record::ClientQuota(it) => format!("quota {:?} {}", quota_entity(it), it.key),
        Record::Config(it) => format!("broker {} {}", it.resource_name, it.name),
        _ => return None,
    })
}

fn acl_key(acl: &Acl) -> String {
    let codes = [acl.resource_type, acl.pattern_type, acl.operation, acl.permission_type];
    format!("acl {codes:?} {:?}", [&*acl.resource_name, &acl.principal, &acl.host])
}

/// What a whole import would have written, and what must not be.
pub struct Completion(pub Import, pub Provisional);

impl Completion {
    /// The imported topics whose settings have changed since, and stay as they are.
    pub fn changed_topics(&self, image: &ClusterImage) -> Vec<&str> {
        self.topics(image).filter(|name| !has_stand_ins(image, name)).collect()
    }

    /// Those that were not deleted or created again.
    fn topics<'s>(&'s self, image: &ClusterImage) -> impl Iterator<Item = &'s str> {
        let is_same = |name: &str, id| {
            let ids = [id, derived_id(&format!("{}/{name}", image.cluster_id))];
            image.topic(name).is_some_and(|topic| ids.contains(&topic.id))
        };
        let same = self.0.topic_ids.iter().filter(move |(name, it)| is_same(name, it.id));
        same.map(|(name, _)| &**name)
    }
}

impl Amendment for Completion {
    fn records(&self, image: &ClusterImage) -> Vec<Record> {
        let topics: SortedSet<_> =
            self.topics(image).filter(|it| has_stand_ins(image, it)).collect();
        let removal = |it| Record::from(ConfigRecord { value: None, ..it });
        let mut records: Vec<_> =
            topics.iter().flat_map(|name| stand_ins(name)).map(removal).collect();
        let decided: SortedSet<_> = existing(image).chain(self.1.decided.iter().cloned()).collect();
        let is_missing = |record: &&Record| match record {
            Record::Config(it) if it.resource_type == ResourceType::Topic.code() => {
                topics.contains(&*it.resource_name)
            }
            _ => key_of(record).is_some_and(|key| !decided.contains(&key)),
        };
        records.extend(self.0.records.iter().filter(is_missing).cloned());
        // Whoever has changed ACLs has relied on these, which keep resources without ACLs closed.
        if !decided.iter().any(|key| key.starts_with("acl ")) {
            let closing =
                image.security.acls.values().filter(|acl| acl.principal == *access::PLACEHOLDER);
            let removal = |id| RemoveAccessControlEntryRecord { id, ..Default::default() };
            records.extend(closing.map(|acl| Record::from(removal(acl.id))));
        }
        records
    }
}

/// What a topic has got in place of its settings.
fn stand_ins(topic: &str) -> impl Iterator<Item = ConfigRecord> + use<> {
    let mut import = Import::default();
    settings::add_unknown_topic(&mut import, topic);
    import.records.into_iter().filter_map(|record| match record {
        Record::Config(setting) => Some(setting),
        _ => None,
    })
}

fn has_stand_ins(image: &ClusterImage, topic: &str) -> bool {
    let now = image.settings(&ConfigResource::topic(topic)).into_iter().flat_map(|all| all.iter());
    let then =
        stand_ins(topic).map(|it| (it.name.to_string(), it.value.unwrap_or_default().to_string()));
    now.map(|(key, value)| (key.to_string(), value.to_string())).collect::<SortedMap<_, _>>()
        == then.collect()
}
