//! Decides which steps make a topic what its line in `topics.txt` says, and which of them can do harm. `[P]`

use ottla_config::seed::LOAD_MARKS;
use ottla_config::topics_at_start::TopicAtStart;
use ottla_config::{Scope, table};
use ottla_types::{SortedMap, SortedSet};

use super::{Action, Difference, NewTopic, Risk, Step};

/// A topic as the cluster has it.
#[derive(Clone, Debug, Default)]
pub struct ClusterTopic {
    /// The number of partitions.
    pub partitions: i32,
    /// The number of replicas of its first partition.
    pub replicas: usize,
    /// The configs that are set on the topic itself.
    pub own_configs: SortedMap<String, String>,
    /// The names of all configs that the cluster reports for it, with or without a value.
    pub reported_configs: SortedSet<String>,
    /// The values that are in effect. A change of a config that is missing here counts as risky.
    pub configs: SortedMap<String, String>,
    /// True if the topic is known to have no records.
    pub is_empty: bool,
    /// True if its records are known to have no keys.
    pub lacks_keys: bool,
    /// True if the user may not read its configs.
    pub hides_configs: bool,
    /// The `retention.ms` with which a topic keeps the records that a seed has loaded into it.
    pub suspended_retention: Option<String>,
    /// The sum of its end offsets, if the folder has records for it.
    pub written: u64,
}

impl ClusterTopic {
    /// Returns true if it has the config by which `ottla apply` marks a load.
    pub fn has_load_mark(&self) -> bool {
        self.own_configs.iter().any(|(config, value)| LOAD_MARKS.contains(&(config, value)))
    }

    /// Returns true if Kafka reports this config for every topic, and this cluster does not. Redpanda accepts
    /// such configs, and drops them.
    pub fn lacks_config(&self, config: &str) -> bool {
        !self.reported_configs.is_empty()
            && !self.reported_configs.contains(config)
            && table().get(Scope::Topic, config).is_some_and(|it| !it.internal)
    }

    /// Returns true if the topic keeps all its records although it has this config.
    pub fn suspends(&self, config: &str, value: &str) -> bool {
        config == "retention.ms"
            && value != "-1"
            && self.suspended_retention.as_deref() == Some(value)
    }
}

/// Returns the configs of a topic that its line lacks, except those that `ottla apply` sets by itself.
pub(super) fn left(wanted: &TopicAtStart, present: &ClusterTopic) -> Vec<Difference> {
    let topic = || wanted.name.clone();
    if present.hides_configs {
        return vec![Difference::UnreadConfigs { topic: topic() }];
    }
    let others = present.own_configs.iter().filter(|(config, value)| {
        let pair = (config.as_str(), value.as_str());
        wanted.settings.iter().all(|(key, _)| key != *config)
            && !LOAD_MARKS.contains(&pair)
            && pair != ("retention.ms", "-1")
    });
    let difference = |(config, value): (&String, &String)| Difference::Config {
        topic: topic(),
        config: config.clone(),
        value: value.clone(),
    };
    others.map(difference).collect()
}

/// Returns the steps for one topic, or the reason why none would do.
pub(super) fn steps(
    wanted: &TopicAtStart,
    present: Option<&ClusterTopic>,
    brokers: usize,
) -> Result<Vec<Step>, String> {
    let TopicAtStart { name, partitions, replication_factor, settings } = wanted;
    let Some(present) = present else {
        let new = NewTopic {
            topic: name.clone(),
            partitions: *partitions,
            replication_factor: *replication_factor,
            configs: settings.iter().cloned().collect(),
            records: 0,
        };
        return Ok(vec![Step { action: Action::CreateTopic(new), risk: None }]);
    };
    if (1..present.partitions).contains(partitions) {
        return Err(format!(
            "Topic {name} has {} partitions, and cannot go down to {partitions}",
            present.partitions
        ));
    }
    // A broker for development gives a topic fewer replicas if it has too few brokers.
    if let Ok(replicas) = usize::try_from(*replication_factor)
        && ![replicas, replicas.min(brokers)].contains(&present.replicas)
    {
        return Err(format!(
            "Topic {name} has the replication factor {}, not {replicas}. Change it with \
             `ottla reassign-partitions`, or leave it out of the topic's line",
            present.replicas
        ));
    }
    let mut steps = Vec::new();
    if *partitions > present.partitions {
        let (from, to) = (present.partitions, *partitions);
        let risk = (!present.is_empty && !present.lacks_keys).then_some(Risk::SplitKeys);
        steps.push(Step { action: Action::AddPartitions { topic: name.clone(), from, to }, risk });
    }
    for (config, to) in settings {
        if present.own_configs.get(config).is_some_and(|own| are_equal(config, own, to)) {
            continue;
        }
        let has_effect = !present.suspends(config, to);
        let from = present.configs.get(config).filter(|_| has_effect).cloned();
        let is_risky =
            has_effect && !present.is_empty && can_delete_records(config, from.as_deref(), to);
        let action =
            Action::SetConfig { topic: name.clone(), config: config.clone(), from, to: to.clone() };
        steps.push(Step { action, risk: is_risky.then_some(Risk::DataLoss) });
    }
    Ok(steps)
}

fn items(list: &str) -> SortedSet<&str> {
    list.split(',').map(str::trim).filter(|it| !it.is_empty()).collect()
}

/// Compares two spellings of a config's value, such as `0.5` and `0.50`.
fn are_equal(config: &str, left: &str, right: &str) -> bool {
    let parse = |text| table().get(Scope::Topic, config)?.parse(text).ok();
    items(left) == items(right) || parse(left).is_some_and(|left| Some(left) == parse(right))
}

/// Returns true if the new value lets the broker delete a record that the old value made it keep.
/// Configs such as `segment.ms` only decide how soon it deletes what it may delete anyway.
pub(super) fn can_delete_records(config: &str, from: Option<&str>, to: &str) -> bool {
    // A negative limit stands for none.
    let limit = |text: &str| text.trim().parse::<u64>().unwrap_or(u64::MAX);
    match config {
        "retention.ms" | "retention.bytes" | "delete.retention.ms" | "min.compaction.lag.ms" => {
            limit(to) < from.map_or(u64::MAX, limit)
        }
        "cleanup.policy" => {
            let before = items(from.unwrap_or_default());
            items(to).iter().any(|policy| !before.contains(policy))
        }
        "remote.storage.enable" => {
            to.eq_ignore_ascii_case("false") && !from.is_some_and(|it| it.eq_ignore_ascii_case(to))
        }
        _ => false,
    }
}
