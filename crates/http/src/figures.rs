//! Collects the values of all metrics from the parts of a node.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::Broadcast;
use ottla_broker::metrics::{Fetcher, RequestMetrics, RequestTimes};
use ottla_broker::share::ShareFigures;
use ottla_broker::tiering::Tiering;
use ottla_diagnostics::lag::Groups;
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::raft::QuorumStatus;
use ottla_network::LoginCounts;
use ottla_partition::PartitionFigures;
use ottla_partition::traffic::Traffic;
use ottla_protocol::apis::Api;
use ottla_system::sys::process;
use ottla_system::sys::process::DiskBytes;
use ottla_types::{BrokerId, SortedMap};
use parking_lot::Mutex;

use super::Started;
use super::clients::Clients;
use super::rates::{Rates, Samples};

/// Durations of requests cover the last five minutes, as in Kafka.
const WINDOW: Duration = Duration::from_secs(300);
/// The window advances in steps of at least this length.
const STEP: Duration = Duration::from_secs(30);

/// Requests by Kafka's name for their kind.
type Requests = SortedMap<&'static str, RequestTimes>;

/// The values of all metrics.
pub struct Figures {
    /// This node.
    pub node: BrokerId,
    /// True if `process.roles` has `broker`.
    pub is_broker: bool,
    /// True if `process.roles` has `controller`.
    pub is_controller: bool,
    /// Kafka's name of the broker's state.
    pub state: &'static str,
    /// `None` when the metadata log is closed.
    pub quorum: Option<QuorumStatus>,
    /// Unclean leader elections that this node has decided.
    pub unclean_elections: u64,
    /// The cluster metadata that this node has applied.
    pub image: Arc<ClusterImage>,
    /// Open connections by listener.
    pub connections: SortedMap<String, usize>,
    /// Logins by SASL listener.
    pub logins: Vec<(String, LoginCounts)>,
    /// Partitions with a usable replica on this broker.
    pub partitions: Vec<PartitionFigures>,
    /// Number of replicas here whose log cannot be used.
    pub offline_replicas: usize,
    /// Number of log directories that have failed.
    pub offline_directories: usize,
    /// How often damage was found in logs since the start.
    pub damage_found: u64,
    /// The traffic of all topics since the start, including deleted ones.
    pub traffic: Traffic,
    /// The traffic of each topic.
    pub topics: Vec<(Arc<str>, Traffic)>,
    /// Requests since the start.
    pub requests: Requests,
    /// Requests of the last minutes.
    pub recent: Requests,
    /// Number of produce requests in progress.
    pub waiting_produces: u64,
    /// Number of fetches in progress, without those of the metadata log.
    pub waiting_fetches: u64,
    /// Averages of the last seconds.
    pub rates: Rates,
    /// `None` if the system does not count them.
    pub disk_bytes: Option<DiskBytes>,
    /// `None` if the system does not list them.
    pub open_descriptors: Option<usize>,
    /// The groups that this broker coordinates.
    pub groups: Groups,
    /// Rebalances of classic, consumer, share and streams groups since the start.
    pub rebalances: [u64; 4],
    /// What this broker delivers to share groups.
    pub shares: ShareFigures,
    /// Quotas and telemetry of single clients.
    pub clients: Clients,
    /// `None` unless tiered storage is on.
    pub tiering: Option<Arc<Tiering>>,
}

impl Figures {
    /// The active controller, while this node is in contact with it.
    pub fn active_controller(&self) -> Option<BrokerId> {
        self.quorum?.live_leader
    }
}

/// What is kept from one scrape to the next.
#[derive(Debug, Default)]
pub struct Collector {
    /// Earlier totals, for averages.
    pub samples: Samples,
    recent: Mutex<RecentTimes>,
    leaders: Broadcast,
}

impl Collector {
    /// Collects the values.
    pub async fn collect(&self, broker: &Started) -> Figures {
        let parts = &broker.parts;
        let image = Arc::clone(&parts.image.borrow());
        // This may wait for other brokers. It comes first, so that all other values are fresh.
        let groups = Groups::collect(parts, &image, &self.leaders).await;
        let (requests, fetches) = (by_name(&parts.requests), parts.requests.fetches());
        let of_partitions = fetches.iter().filter(|(fetcher, _)| **fetcher != Fetcher::Quorum);
        let (partitions, failed): (Vec<_>, Vec<_>) =
            parts.partitions.figures().into_iter().partition(|partition| partition.is_online);
        let (_, not_opened) = parts.partitions.count();
        parts.fetch_sessions.count_fetches();
        let (traffic, topics) = parts.partitions.traffic();
        let image = Arc::clone(&parts.image.borrow());
        let recent = self.recent.lock().since_window(parts.clock.monotonic(), &requests);
        let (config, store) = (parts.config.current(), &parts.log_store);
        Figures {
            node: parts.node_id,
            is_broker: config.node().is_broker,
            is_controller: config.node().is_controller,
            state: (broker.state)(),
            quorum: broker.quorum(),
            unclean_elections: parts.controller.unclean_elections(),
            image,
            connections: broker.admissions.by_listener(),
            logins: (broker.authenticators.iter())
                .map(|one| (one.listener().to_owned(), one.counts()))
                .collect(),
            partitions,
            offline_replicas: not_opened + failed.len(),
            offline_directories: store.directories().len() - store.online().count(),
            damage_found: store
                .directories()
                .iter()
                .map(|it| it.health().damage_found())
                .sum::<u64>()
                + parts.controller.damage_found(),
            traffic,
            topics,
            recent,
            waiting_produces: requests
                .get(Api::Produce.name())
                .map_or(0, RequestTimes::in_progress),
            waiting_fetches: of_partitions.map(|(_, fetches)| fetches.in_progress()).sum(),
            requests,
            rates: self.samples.rates(broker),
            disk_bytes: process::disk_bytes(),
            open_descriptors: process::open_descriptors(),
            groups,
            rebalances: parts.groups.rebalances(),
            shares: parts.shares.figures(),
            clients: Clients::collect(parts),
            tiering: parts.tiering.clone(),
        }
    }
}

/// As in Kafka, a fetch counts as `Fetch`, and also as `FetchConsumer` or `FetchFollower`.
fn by_name(metrics: &RequestMetrics) -> Requests {
    let mut all: Requests = metrics.all().into_iter().map(|(api, it)| (api.name(), it)).collect();
    for (fetcher, fetches) in metrics.fetches() {
        let name = match fetcher {
            Fetcher::Consumer => "FetchConsumer",
            Fetcher::Follower | Fetcher::Quorum => "FetchFollower",
        };
        all.entry(name).and_modify(|sum| sum.merge(&fetches)).or_insert(fetches);
    }
    all
}

/// Histograms of earlier times, to calculate those of the last minutes.
#[derive(Debug, Default)]
struct RecentTimes {
    /// Oldest first. Only the first is older than the window.
    before: VecDeque<(Duration, Requests)>,
}

impl RecentTimes {
    /// Counts since the beginning of the window, from the total counts at `now`.
    fn since_window(&mut self, now: Duration, all: &Requests) -> Requests {
        let is_old = |(at, _): &(Duration, _)| now.saturating_sub(*at) >= WINDOW;
        while self.before.get(1).is_some_and(is_old) {
            self.before.pop_front();
        }
        let base = self.before.front().filter(|before| is_old(before)).map(|(_, all)| all);
        let recent = all.iter().map(|(name, times)| {
            let before = base.and_then(|base| base.get(name));
            let rest = before.and_then(|before| times.times.checked_sub(&before.times).ok());
            (*name, RequestTimes { times: rest.unwrap_or_else(|| times.times.clone()), ..*times })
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

    #[test]
    fn durations_cover_the_last_minutes() {
        let (metrics, mut recent) = (RequestMetrics::default(), RecentTimes::default());
        let mut count_at = |seconds: u64, new: usize| -> u64 {
            for _ in 0..new {
                metrics.finished(Api::Fetch, Duration::from_millis(1));
            }
            let times = recent.since_window(Duration::from_secs(seconds), &by_name(&metrics));
            times["Fetch"].finished()
        };
        assert_eq!(count_at(10, 5), 5);
        assert_eq!(count_at(100, 2), 7);
        assert_eq!(count_at(311, 1), 3, "the first five are older than five minutes");
        assert_eq!(count_at(1000, 0), 0);
    }
}
