//! Topics and settings, as consumer, share and streams groups see them. `[P]`
//!
//! A shard asks for them at each decision of such a group. So it misses no change while it loads,
//! and a change costs nothing until a group needs it.

use std::fmt;
use std::sync::Arc;

use ottla_config::{Config, keys};
use ottla_groups::{Context, Kind, Settings, SilentMember, Topic, Topics};
use ottla_metadata::cluster;
use ottla_metadata::cluster::{Change, ClusterImage, ResourceType};
use ottla_metadata::replicated::Now;
use ottla_system::sys::hash::HashMap;

use super::settings::group_settings;

/// What the shards of a broker share.
pub trait Environment: fmt::Debug + Send + Sync {
    /// The newest metadata.
    fn metadata(&self) -> Arc<Metadata>;
    /// True if a member of this group stays although its session has ended.
    fn keeps(&self, group: &str, member: SilentMember<'_>) -> bool;
    /// Counts a rebalance, for monitoring.
    fn count_rebalance(&self, kind: Kind);
}

/// Topics and settings according to one image and configuration.
#[derive(Clone, Debug)]
pub struct Metadata {
    image: Arc<ClusterImage>,
    config: Arc<Config>,
    topics: Arc<Topics>,
    defaults: Arc<Settings>,
    /// Those of the groups that have settings of their own.
    overrides: Arc<HashMap<Arc<str>, Settings>>,
}

impl Metadata {
    /// The metadata of a cluster without topics and group settings.
    pub fn empty(config: Arc<Config>) -> Self {
        let image = Arc::new(ClusterImage::empty(""));
        let defaults = Arc::new(group_settings(&config, &image, ""));
        Self { image, config, topics: Arc::default(), defaults, overrides: Arc::default() }
    }

    pub fn is_of(&self, image: &Arc<ClusterImage>, config: &Arc<Config>) -> bool {
        Arc::ptr_eq(&self.image, image) && Arc::ptr_eq(&self.config, config)
    }

    /// True if a test can reset the broker, which removes groups that have members.
    pub fn allows_resets(&self) -> bool {
        self.config.get(keys::OTTLA_FAULTS_ENABLE)
    }

    /// True if members can outlast their sessions.
    pub fn allows_breakpoints(&self) -> bool {
        self.config.get(keys::OTTLA_BREAKPOINTS_ENABLE)
    }

    /// Follows the changes up to this image and configuration.
    pub fn update(&mut self, image: Arc<ClusterImage>, config: Arc<Config>) {
        let old = std::mem::replace(&mut self.image, image);
        self.update_topics(&old);
        let mut changes = self.image.configs.changes_since(&old.configs);
        if !Arc::ptr_eq(&self.config, &config) {
            self.defaults = Arc::new(group_settings(&config, &self.image, ""));
            self.config = config;
            changes.extend(self.image.configs.iter().map(|(key, value)| Change::Added(key, value)));
        }
        for change in changes {
            match change {
                Change::Added(it, _) | Change::Changed(it, ..)
                    if it.kind == ResourceType::Group =>
                {
                    let settings = group_settings(&self.config, &self.image, &it.name);
                    Arc::make_mut(&mut self.overrides).insert(it.name.clone(), settings);
                }
                Change::Removed(it, _) if it.kind == ResourceType::Group => {
                    Arc::make_mut(&mut self.overrides).remove(&it.name);
                }
                _ => {}
            }
        }
    }

    fn update_topics(&mut self, old: &ClusterImage) {
        let image = &*self.image;
        let mut changes = image.topics.changes_since(&old.topics);
        let has_other_rack = |change: &Change<'_, _, Arc<cluster::BrokerRegistration>>| match change
        {
            Change::Added(_, broker) | Change::Removed(_, broker) => broker.rack.is_some(),
            Change::Changed(_, before, after) => before.rack != after.rack,
        };
        if image.brokers.changes_since(&old.brokers).iter().any(has_other_rack) {
            changes.extend(image.topics.iter().map(|(name, topic)| Change::Added(name, topic)));
        }
        for change in changes {
            match change {
                Change::Removed(name, _) => {
                    Arc::make_mut(&mut self.topics).remove(image.offset, name)
                }
                Change::Added(name, topic) | Change::Changed(name, _, topic) => {
                    let topic = hashed(image, topic);
                    // Most changes are about leaders and in-sync replicas.
                    if self.topics.get(name) != Some(&topic) {
                        Arc::make_mut(&mut self.topics).insert(image.offset, topic);
                    }
                }
            }
        }
    }

    /// The context of a decision of this group.
    pub fn context(&self, now: Now, group: &str) -> Context<'_> {
        let settings = self.overrides.get(group).unwrap_or(&self.defaults);
        Context { wall: now.wall, now: now.monotonic, topics: &self.topics, settings }
    }
}

fn hashed(image: &ClusterImage, topic: &cluster::Topic) -> Topic {
    let racks = |partition| {
        let replicas = topic.partition(partition).into_iter().flat_map(|it| &it.replicas);
        replicas.filter_map(|id| image.broker(*id)?.rack.as_deref()).collect()
    };
    let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    Topic::with_racks(topic.name.clone(), topic.id, partitions, &racks)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ottla_metadata::cluster::ConfigResource;
    use ottla_types::{Offset, Timestamp, TopicId};

    use super::*;

    #[test]
    fn groups_see_changes_of_topics_and_of_their_own_settings() {
        let config = Arc::new(Config::from_overrides(&[]).unwrap());
        let mut metadata = Metadata::empty(config.clone());
        let mut image = ClusterImage::empty("c");
        let now = Now { wall: Timestamp(0), monotonic: Duration::ZERO, next_offset: Offset::ZERO };
        let mut change = |partitions: usize, leader_epoch, timeout: Option<&str>| {
            let mut partition = cluster::PartitionRegistration::default();
            partition.leader_epoch.0 = leader_epoch;
            let partition = Arc::new(partition);
            let partitions = vec![partition; partitions];
            let topic = cluster::Topic { name: "t".into(), id: TopicId::from_u128(9), partitions };
            image.topics.insert("t".into(), Arc::new(topic));
            let group = ConfigResource::new(ResourceType::Group, "g");
            let key = "consumer.session.timeout.ms";
            match timeout {
                Some(text) => {
                    image.configs.insert(group, Arc::new([(key.into(), text.into())].into()))
                }
                None => image.configs.remove(&group),
            };
            image.offset += 1;
            metadata.update(Arc::new(image.clone()), config.clone());
            let Context { topics, settings, .. } = metadata.context(now, "g");
            let timeout = settings.consumer.membership.session_timeout.as_secs();
            (topics.get("t").unwrap().partitions, topics.offset().0, topics.created_at().0, timeout)
        };
        assert_eq!(change(1, 0, None), (1, 0, 0, 45));
        assert_eq!(change(1, 1, Some("50000")), (1, 0, 0, 50));
        assert_eq!(change(3, 1, None), (3, 2, 0, 45));
    }
}
