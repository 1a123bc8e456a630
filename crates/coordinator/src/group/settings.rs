//! The effective settings of a consumer, share or streams group. `[P]`

use std::time::Duration;

use ottla_config::group::{GroupValues, parse_duration};
use ottla_config::{Config, keys};
use ottla_groups::assignor::Assignor;
use ottla_groups::{
    ConsumerSettings, DeliverySettings, MembershipSettings, OffsetReset, Settings, ShareSettings,
    StreamsSettings,
};
use ottla_metadata::cluster::{ClusterImage, ConfigResource, ResourceType};

/// The keys of session timeout, heartbeat interval and assignment interval, and of offloading.
type MembershipKeys = ([&'static str; 3], Option<&'static str>);

const CONSUMER: MembershipKeys = (
    [
        "consumer.session.timeout.ms",
        "consumer.heartbeat.interval.ms",
        "consumer.assignment.interval.ms",
    ],
    Some("consumer.assignor.offload.enable"),
);
const SHARE: MembershipKeys = (
    ["share.session.timeout.ms", "share.heartbeat.interval.ms", "share.assignment.interval.ms"],
    None,
);
const STREAMS: MembershipKeys = (
    [
        "streams.session.timeout.ms",
        "streams.heartbeat.interval.ms",
        "streams.assignment.interval.ms",
    ],
    Some("streams.assignor.offload.enable"),
);

/// All settings of a group: its own within the broker's bounds, or else the broker's.
pub fn group_settings(config: &Config, image: &ClusterImage, group: &str) -> Settings {
    let values = values(config, image, group);
    let retry_interval = config.millis(keys::GROUP_SHARE_INITIALIZE_RETRY_INTERVAL_MS);
    Settings {
        consumer: consumer(config, values),
        share: ShareSettings {
            membership: membership(values, SHARE, config.get(keys::GROUP_SHARE_MAX_SIZE)),
            // An earlier retry could overtake the write that it repeats.
            initialize_retry_interval: retry_interval
                .max(config.millis(keys::OFFSETS_COMMIT_TIMEOUT_MS)),
        },
        delivery: delivery_settings(config, image, group),
        streams: StreamsSettings {
            membership: membership(values, STREAMS, config.get(keys::GROUP_STREAMS_MAX_SIZE)),
            initial_rebalance_delay: millis(values.number("streams.initial.rebalance.delay.ms")),
            num_standby_replicas: values.number("streams.num.standby.replicas"),
            task_offset_interval: millis(values.number("streams.task.offset.interval.ms")),
            acceptable_recovery_lag: values.get("streams.acceptable.recovery.lag"),
            rack_aware_assignment_tags: values.get("streams.rack.aware.assignment.tags"),
        },
    }
}

/// The part of `group_settings` that the partitions of a share group need.
pub fn delivery_settings(config: &Config, image: &ClusterImage, group: &str) -> DeliverySettings {
    let values = values(config, image, group);
    let reset: String = values.get("share.auto.offset.reset");
    let dead_letter_topic: String = values.get("errors.deadletterqueue.topic.name");
    let count_limit = values.number("share.delivery.count.limit");
    DeliverySettings {
        record_lock_duration: millis(values.number("share.record.lock.duration.ms")),
        delivery_count_limit: i16::try_from(count_limit).unwrap_or(i16::MAX),
        max_record_locks: count(values.number("share.partition.max.record.locks")),
        auto_offset_reset: match reset.strip_prefix("by_duration:").and_then(parse_duration) {
            Some(duration) => OffsetReset::ByDuration(duration),
            None if reset == "earliest" => OffsetReset::Earliest,
            None => OffsetReset::Latest,
        },
        read_committed: values.get::<String>("share.isolation.level") == "read_committed",
        allows_renew: values.get("share.renew.acknowledge.enable"),
        dead_letter_topic: Some(dead_letter_topic).filter(|name| !name.is_empty()),
        copies_dead_letters: values.get("errors.deadletterqueue.copy.record.enable"),
    }
}

fn values<'a>(config: &'a Config, image: &'a ClusterImage, group: &str) -> GroupValues<'a> {
    let own = image.settings(&ConfigResource::new(ResourceType::Group, group));
    GroupValues { own: own.map(|own| &**own), config }
}

fn consumer(config: &Config, values: GroupValues<'_>) -> ConsumerSettings {
    let policy = config.get(keys::GROUP_CONSUMER_MIGRATION_POLICY).to_ascii_lowercase();
    // Classes of the operator's own are left out, with a warning at the start.
    let names = config.get(keys::GROUP_CONSUMER_ASSIGNORS);
    let known = names.iter().filter_map(|name| Assignor::from_setting(name));
    let assignors: Vec<String> = known.map(|assignor| assignor.name().to_owned()).collect();
    ConsumerSettings {
        membership: membership(values, CONSUMER, config.get(keys::GROUP_CONSUMER_MAX_SIZE)),
        assignors: if assignors.is_empty() {
            ConsumerSettings::default().assignors
        } else {
            assignors
        },
        allows_upgrade: matches!(&*policy, "bidirectional" | "upgrade"),
        allows_downgrade: matches!(&*policy, "bidirectional" | "downgrade"),
        regex_refresh_interval: config.millis(keys::GROUP_CONSUMER_REGEX_REFRESH_INTERVAL_MS),
        classic_max_size: count(config.get(keys::GROUP_MAX_SIZE)),
    }
}

fn membership(values: GroupValues<'_>, keys: MembershipKeys, max_size: i32) -> MembershipSettings {
    let ([session, heartbeat, assignment], offload) = keys;
    MembershipSettings {
        session_timeout: millis(values.number(session)),
        heartbeat_interval: millis(values.number(heartbeat)),
        assignment_interval: millis(values.number(assignment)),
        offload_assignor: offload.is_none_or(|key| values.get(key)),
        max_size: count(max_size),
    }
}

fn millis(millis: i32) -> Duration {
    Duration::from_millis(u64::try_from(millis).unwrap_or_default())
}

fn count(count: i32) -> usize {
    usize::try_from(count).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn settings(broker: &[(&str, &str)], own: &[(&str, &str)]) -> Settings {
        let mut image = ClusterImage::empty("c");
        let own = own.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
        image.configs.insert(ConfigResource::new(ResourceType::Group, "g"), Arc::new(own));
        group_settings(&Config::from_overrides(broker).unwrap(), &image, "g")
    }

    #[test]
    fn the_defaults_are_those_that_the_rules_are_tested_with() {
        assert_eq!(settings(&[], &[]), Settings::default());
    }

    #[test]
    fn values_of_a_group_precede_those_of_the_broker_and_stay_within_its_bounds() {
        let broker = [
            ("group.share.session.timeout.ms", "50000"),
            ("group.share.heartbeat.interval.ms", "6000"),
            ("group.consumer.migration.policy", "UPGRADE"),
            ("group.consumer.assignors", "com.example.Mine,range"),
        ];
        let own = [
            ("share.heartbeat.interval.ms", "7000"),
            ("share.delivery.count.limit", "99"),
            ("share.record.lock.duration.ms", "1000"),
            ("share.auto.offset.reset", "by_duration:PT1M"),
        ];
        let Settings { consumer, share, delivery, .. } = settings(&broker, &own);
        let MembershipSettings { session_timeout, heartbeat_interval, .. } = share.membership;
        assert_eq!((session_timeout.as_secs(), heartbeat_interval.as_secs()), (50, 7));
        assert_eq!(
            (delivery.delivery_count_limit, delivery.record_lock_duration.as_secs()),
            (10, 15)
        );
        assert_eq!(delivery.auto_offset_reset, OffsetReset::ByDuration(Duration::from_secs(60)));
        assert!(consumer.allows_upgrade && !consumer.allows_downgrade);
        assert_eq!(consumer.assignors, ["range"]);
    }
}
