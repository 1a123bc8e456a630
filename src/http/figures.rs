//! Collects the values of all metrics from the parts of a broker.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::Started;
use crate::cluster::ClusterImage;
use crate::coordinator::group::command::{FetchOffsets, FetchedOffset};
use crate::metrics::RequestTimes;
use crate::partition::PartitionFigures;
use crate::partition::traffic::Traffic;
use crate::protocol::apis::Api;
use crate::raft::QuorumStatus;

/// Maximum total length of names with committed offsets, because clients choose the number of
/// groups and their names. Further groups are omitted.
const NAMES: usize = 16 << 20;

/// Durations of requests cover the last five minutes, as in Kafka.
const WINDOW: Duration = Duration::from_secs(300);
/// The window advances in steps of at least this length.
const STEP: Duration = Duration::from_secs(30);

/// The values of all metrics.
pub struct Figures {
    /// Kafka's name of the broker's state.
    pub state: &'static str,
    /// True while this node is the active controller.
    pub is_controller: bool,
    /// `None` when the metadata log is closed.
    pub quorum: Option<QuorumStatus>,
    /// The cluster metadata that this broker has applied.
    pub image: Arc<ClusterImage>,
    /// Open connections by listener.
    pub connections: BTreeMap<String, usize>,
    /// Partitions with a replica on this broker.
    pub partitions: Vec<PartitionFigures>,
    /// Number of partitions that are offline.
    pub offline: usize,
    /// Records and bytes of all partitions since the start, including deleted ones.
    pub traffic: Traffic,
    /// Requests since the start.
    pub requests: BTreeMap<Api, RequestTimes>,
    /// Requests of the last minutes.
    pub recent: BTreeMap<Api, RequestTimes>,
    /// The committed offsets of each group.
    pub groups: Vec<(Arc<str>, Vec<FetchedOffset>)>,
}

impl Figures {
    /// Collects the values.
    pub async fn of(broker: &Started, recent: &Mutex<RecentTimes>) -> Self {
        let parts = &broker.parts;
        let image = Arc::clone(&parts.image.borrow());
        let requests = parts.requests.all();
        let now = parts.clock.monotonic();
        let (_, offline) = parts.partitions.count();
        let partitions = parts.partitions.figures();
        let mut traffic = parts.partitions.deleted_traffic();
        partitions.iter().for_each(|partition| traffic += partition.traffic);
        let quorum = parts.controller.quorum();
        let recent = recent.lock().since_window(now, &requests);
        Self {
            state: (broker.state)(),
            is_controller: quorum.is_some_and(|quorum| quorum.leader == parts.node_id),
            quorum: broker.quorum(),
            connections: broker.admissions.by_listener(),
            partitions,
            offline,
            traffic,
            recent,
            requests,
            groups: committed(broker, &image).await,
            image,
        }
    }
}

/// The committed offsets of the groups that this broker coordinates.
async fn committed(broker: &Started, image: &ClusterImage) -> Vec<(Arc<str>, Vec<FetchedOffset>)> {
    let groups = &broker.parts.groups;
    let mut committed = Vec::new();
    let mut room = NAMES;
    for listing in groups.list().await.unwrap_or_default() {
        let group = listing.group;
        let command = FetchOffsets { group: group.clone(), partitions: None };
        let Ok(Ok(offsets)) = groups.submit(image, &group, command).await else {
            continue;
        };
        let names = |offset: &FetchedOffset| group.len() + offset.topic.len();
        match room.checked_sub(offsets.iter().map(names).sum()) {
            Some(left) => room = left,
            None => break,
        }
        committed.push((group, offsets));
    }
    committed
}

/// Histograms of earlier times, to calculate those of the last minutes.
#[derive(Debug, Default)]
pub struct RecentTimes {
    /// Oldest first. Only the first is older than the window.
    before: VecDeque<(Duration, BTreeMap<Api, RequestTimes>)>,
}

impl RecentTimes {
    /// Counts since the beginning of the window, from the total counts at `now`.
    fn since_window(
        &mut self,
        now: Duration,
        all: &BTreeMap<Api, RequestTimes>,
    ) -> BTreeMap<Api, RequestTimes> {
        let is_old = |(at, _): &(Duration, _)| now.saturating_sub(*at) >= WINDOW;
        while self.before.get(1).is_some_and(is_old) {
            self.before.pop_front();
        }
        let base = self.before.front().filter(|before| is_old(before)).map(|(_, all)| all);
        let recent = all.iter().map(|(api, times)| {
            let before = base.and_then(|base| base.get(api));
            let rest = before.and_then(|before| times.times.checked_sub(&before.times).ok());
            (*api, RequestTimes { times: rest.unwrap_or_else(|| times.times.clone()), ..*times })
        });
        let recent = recent.collect();
        if self.before.back().is_none_or(|(at, _)| now.saturating_sub(*at) >= STEP) {
            self.before.push_back((now, all.clone()));
        }
        recent
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::RequestMetrics;

    #[test]
    fn durations_cover_the_last_minutes() {
        let (metrics, mut recent) = (RequestMetrics::default(), RecentTimes::default());
        let mut count_at = |seconds: u64, new: usize| -> u64 {
            for _ in 0..new {
                metrics.finished(Api::Fetch, Duration::from_millis(1));
            }
            let times = recent.since_window(Duration::from_secs(seconds), &metrics.all());
            times[&Api::Fetch].times.as_slice().iter().sum()
        };
        assert_eq!(count_at(10, 5), 5);
        assert_eq!(count_at(100, 2), 7);
        assert_eq!(count_at(311, 1), 3, "the first five are older than five minutes");
        assert_eq!(count_at(1000, 0), 0);
    }
}
