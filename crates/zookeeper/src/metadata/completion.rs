//! Completes an import from the folders alone, when ZooKeeper has answered after all. `[P]`
//!
//! It adds only what nobody has decided since: a topic whose settings are still the stand-ins gets its
//! old ones, and users, quotas and brokers' settings are added where there are none.

use std::sync::Arc;

use super::{Import, access, derived_id, settings};
use crate::cluster::records::MetadataRecord as Record;
use crate::cluster::{ClusterImage, ConfigResource, ResourceType, quota_entity};
use crate::controller::Amendment;
use crate::protocol::messages::config_record::ConfigRecord;
use crate::protocol::messages::remove_access_control_entry_record::RemoveAccessControlEntryRecord;
use crate::types::{SortedMap, SortedSet};

/// What a whole import would have written.
pub struct Completion(pub Import);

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
        let security = &image.security;
        let users: SortedSet<_> = security.scram.keys().map(|(_, user)| &**user).collect();
        let is_missing = |record: &&Record| match record {
            Record::Config(it) if it.resource_type == ResourceType::Topic.code() => {
                topics.contains(&*it.resource_name)
            }
            Record::Config(it) => {
                let name = Arc::from(&it.resource_name);
                let known = image.settings(&ConfigResource { kind: ResourceType::Broker, name });
                known.is_none_or(|all| !all.contains_key(&*it.name))
            }
            Record::UserScramCredential(it) => !users.contains(&*it.name),
            Record::ClientQuota(it) => {
                !security.client_quotas.contains_key(&(quota_entity(it), Arc::from(&it.key)))
            }
            Record::AccessControlEntry(it) => !security.acls.contains_key(&it.id),
            _ => false,
        };
        records.extend(self.0.records.iter().filter(is_missing).cloned());
        let closing = security.acls.values().filter(|acl| acl.principal == *access::PLACEHOLDER);
        let removal = |id| RemoveAccessControlEntryRecord { id, ..Default::default() }.into();
        records.extend(closing.map(|acl| removal(acl.id)).collect::<Vec<Record>>());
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
