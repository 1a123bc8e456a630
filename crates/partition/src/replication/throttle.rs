//! Limits of the bytes per second that a broker sends to followers and fetches as one (KIP-73).
//!
//! Only replicas that a topic's settings name are limited, and only until they are in sync: so a
//! reassignment leaves bandwidth to clients, and does not slow down acks=all. The bytes of those in
//! sync count against the limit, as in Kafka.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_metadata::cluster::{ClusterImage, ResourceType};
use ottla_system::sys::clock::Clock;
use ottla_types::pace::MovePace;
use ottla_types::{BrokerId, SortedMap, SortedSet, TopicPartition};
use parking_lot::Mutex;

/// The bytes of a second are spread over at least so many responses, if the batches allow it.
const RESPONSES_PER_SECOND: i64 = 10;
/// The resolution of timers and of `max_wait_ms`.
const MIN_PAUSE: Duration = Duration::from_millis(1);

/// The bytes of limited replicas in one response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ThrottledBytes {
    /// Of replicas that wait for the limit.
    pub lagging: usize,
    /// Of replicas that never wait.
    pub in_sync: usize,
}

impl ThrottledBytes {
    /// Adds the bytes of one replica.
    pub fn add(&mut self, bytes: usize, lags: bool) {
        *(if lags { &mut self.lagging } else { &mut self.in_sync }) += bytes;
    }
}

/// Both directions.
#[derive(Debug)]
pub struct Throttles {
    /// For what this broker sends to followers.
    pub leader: Throttle,
    /// For what this broker fetches from leaders.
    pub follower: Throttle,
}

/// The limit of one direction.
#[derive(Debug)]
pub struct Throttle {
    /// The topic setting that names replicas.
    setting: &'static str,
    /// False while nothing is limited, so that nothing else needs a look.
    is_active: AtomicBool,
    per_second: Mutex<(Option<i64>, MovePace)>,
    replicas: ArcSwap<SortedMap<Arc<str>, Replicas>>,
}

/// The limited replicas of a topic on this broker.
#[derive(Debug, PartialEq, Eq)]
enum Replicas {
    All,
    Of(SortedSet<i32>),
}

impl Default for Throttles {
    fn default() -> Self {
        Self {
            leader: Throttle::new("leader.replication.throttled.replicas"),
            follower: Throttle::new("follower.replication.throttled.replicas"),
        }
    }
}

impl Throttle {
    fn new(setting: &'static str) -> Self {
        Self {
            setting,
            is_active: AtomicBool::new(false),
            per_second: Mutex::default(),
            replicas: ArcSwap::default(),
        }
    }

    /// Applies the limit of this broker, `None` for none, and the settings of topics.
    pub fn configure(&self, per_second: Option<i64>, image: &ClusterImage, local: BrokerId) {
        let topics =
            image.configs.iter().filter(|(resource, _)| resource.kind == ResourceType::Topic);
        let replicas = topics.filter_map(|(topic, settings)| {
            Some((Arc::clone(&topic.name), parse(settings.get(self.setting)?, local)))
        });
        let replicas = replicas.collect::<SortedMap<_, _>>();
        self.is_active.store(per_second.is_some() && !replicas.is_empty(), Ordering::Relaxed);
        self.replicas.store(Arc::new(replicas));
        self.per_second.lock().0 = per_second;
    }

    /// True if the replica of this partition is limited.
    pub fn applies_to(&self, partition: &TopicPartition) -> bool {
        self.is_active.load(Ordering::Relaxed)
            && match self.replicas.load().get(&partition.topic) {
                Some(Replicas::All) => true,
                Some(Replicas::Of(partitions)) => partitions.contains(&partition.partition),
                None => false,
            }
    }

    /// Counts the bytes of a response.
    pub fn passed(&self, bytes: ThrottledBytes, clock: &dyn Clock) {
        if bytes == ThrottledBytes::default() {
            return;
        }
        let (Some(per_second), pace) = &mut *self.per_second.lock() else { return };
        // Idle time before the response does not pay for it.
        pace.pause(Some(*per_second), clock.monotonic());
        pace.bypassed(bytes.in_sync, *per_second);
        pace.copied(bytes.lagging);
    }

    /// Maximum number of bytes for lagging replicas in one response; its first batch can be larger.
    pub fn max_bytes(&self) -> usize {
        let per_second = self.per_second.lock().0.unwrap_or(i64::MAX);
        usize::try_from((per_second / RESPONSES_PER_SECOND).max(1)).unwrap_or(usize::MAX)
    }

    /// How long limited replicas must wait; `None` if they need not.
    pub fn pause(&self, now: Duration) -> Option<Duration> {
        let (per_second, pace) = &mut *self.per_second.lock();
        pace.pause(*per_second, now).map(|pause| pause.max(MIN_PAUSE))
    }
}

/// Reads `*`, or `partition:broker` separated by commas, which was checked when it was set.
fn parse(text: &str, local: BrokerId) -> Replicas {
    if text.trim() == "*" {
        return Replicas::All;
    }
    let here = text.split(',').filter_map(|entry| {
        let (partition, broker) = entry.trim().split_once(':')?;
        let (partition, broker) = (partition.parse().ok()?, broker.parse().ok()?);
        (BrokerId(broker) == local).then_some(partition)
    });
    Replicas::Of(here.collect())
}

#[cfg(test)]
mod tests {
    use ottla_metadata::cluster::{ConfigResource, Settings};
    use ottla_system::sys::clock::ManualClock;
    use ottla_types::Timestamp;

    use super::*;

    fn image(topic: &str, value: &str) -> ClusterImage {
        let key = Arc::from("leader.replication.throttled.replicas");
        let settings: Settings = Arc::new([(key, Arc::from(value))].into());
        let mut image = ClusterImage::empty("cluster");
        image.configs.insert(ConfigResource::topic(topic), settings);
        image
    }

    #[test]
    fn only_the_replicas_that_a_topic_names_are_limited() {
        let throttle = Throttles::default().leader;
        let applies = |partition| throttle.applies_to(&TopicPartition::new("t", partition));
        throttle.configure(Some(100), &image("t", "0:1, 1:2,2:1"), BrokerId(1));
        assert_eq!([0, 1, 2, 3].map(applies), [true, false, true, false]);
        throttle.configure(Some(100), &image("t", "*"), BrokerId(1));
        assert!(applies(3));
        assert!(!throttle.applies_to(&TopicPartition::new("other", 3)));
        throttle.configure(None, &image("t", "*"), BrokerId(1));
        assert!(!applies(3));
    }

    #[test]
    fn limited_replicas_wait_when_too_much_has_passed() {
        let throttle = Throttles::default().leader;
        throttle.configure(Some(100), &image("t", "*"), BrokerId(1));
        let at = Duration::from_secs;
        let clock = ManualClock::starting_at(Timestamp(0));
        clock.advance(at(5));
        throttle.passed(ThrottledBytes { lagging: 300, in_sync: 0 }, &*clock);
        assert_eq!(throttle.pause(clock.monotonic()), Some(at(3)));
        clock.advance(at(3));
        assert_eq!(throttle.pause(clock.monotonic()), None);
        throttle.passed(ThrottledBytes { lagging: 0, in_sync: 6000 }, &*clock);
        assert_eq!(throttle.pause(clock.monotonic()), Some(at(1)), "a burst is soon forgotten");
    }
}
