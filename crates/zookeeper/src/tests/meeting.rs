//! Several brokers at one ZooKeeper.

use ottla_system::sys::clock::sleep;
use ottla_types::SortedSet;
use tokio::task::JoinHandle;

use super::*;
use crate::roster::Standing;
use crate::volume;

fn broker(zookeeper: &ZooKeeper, random: &Random, number: usize, replicas: &str) -> Host {
    let address = format!("PLAINTEXT://kafka{number}:9092");
    let settings = [("advertised.listeners", &*address), ("default.replication.factor", replicas)];
    Host::new(zookeeper, random, &settings)
}

impl Host {
    /// The task ends with the reason for which the node would.
    pub(super) fn run(&self) -> JoinHandle<String> {
        let host = self.clone();
        tokio::spawn(async move {
            let (failed, failure) = tokio::sync::oneshot::channel();
            match host.start().await {
                Ok((config, mut presence)) => {
                    presence.start(
                        Box::new(host.metadata.clone()),
                        Box::new(|reason| drop(failed.send(reason))),
                    );
                    presence.announce(&config.node().advertised_listeners, None);
                    failure.await.unwrap()
                }
                Err(reason) => reason,
            }
        })
    }

    pub(super) fn standing(&self) -> Option<Standing> {
        volume::load(&self.disk, &self.config.node().log_dirs).unwrap()
    }
}

fn clusters(hosts: &[Host]) -> usize {
    let founders = hosts.iter().filter_map(Host::standing).map(|it| it.cluster.founder);
    founders.collect::<SortedSet<_>>().len()
}

pub(super) async fn settle() {
    sleep(Duration::from_secs(10)).await;
}

#[tokio::test(start_paused = true)]
async fn no_order_of_starts_kills_and_lost_volumes_makes_two_clusters() {
    for seed in 0..15 {
        let random = Random::from_seed(seed);
        let zookeeper = ZooKeeper::default();
        let mut hosts = [0, 1, 2].map(|number| broker(&zookeeper, &random, number, "3"));
        let mut tasks = [const { None::<JoinHandle<String>> }; 3];
        for _ in 0..40 {
            let index = random.below(3) as usize;
            match (random.below(6), &tasks[index]) {
                (0, _) => zookeeper.set_down(random.below(3) == 0),
                (1 | 2, None) => hosts[index] = broker(&zookeeper, &random, index, "3"),
                (_, None) => tasks[index] = Some(hosts[index].run()),
                (_, Some(_)) => tasks[index].take().unwrap().abort(),
            }
            let longest = [10, 2500][random.below(2) as usize];
            sleep(Duration::from_millis(1 + random.below(longest))).await;
            assert!(clusters(&hosts) <= 1, "seed {seed}");
        }
        zookeeper.set_down(false);
        let tasks =
            [0, 1, 2].map(|index| tasks[index].take().unwrap_or_else(|| hosts[index].run()));
        settle().await;
        let ids: SortedSet<_> =
            hosts.iter().filter_map(Host::standing).map(|it| it.me.id).collect();
        assert_eq!((clusters(&hosts), ids.len()), (1, 3), "seed {seed}");
        assert!(!tasks.iter().any(JoinHandle::is_finished), "seed {seed}");
        tasks.iter().for_each(JoinHandle::abort);
    }
}

#[tokio::test(start_paused = true)]
async fn members_fill_an_empty_zookeeper_and_find_each_other_at_new_addresses() {
    let random = Random::from_seed(0);
    let zookeeper = ZooKeeper::default();
    let mut hosts = [0, 1, 2].map(|number| broker(&zookeeper, &random, number, "1"));
    let tasks = [hosts[0].run(), hosts[1].run()];
    settle().await;
    tasks.iter().for_each(JoinHandle::abort);
    settle().await;
    zookeeper.remove("/");
    hosts[1].config = broker(&zookeeper, &random, 9, "1").config;
    let newcomer = hosts[2].run();
    sleep(Duration::from_secs(1)).await;
    let tasks = [hosts[0].run(), hosts[1].run(), newcomer];
    settle().await;
    assert!(clusters(&hosts) == 1 && !tasks.iter().any(JoinHandle::is_finished));
    assert_eq!(hosts[2].standing().unwrap().others.len(), 2);
    assert_eq!(hosts[0].standing().unwrap().current_address(("kafka1".into(), 9092)).0, "kafka9");
}

#[tokio::test(start_paused = true)]
async fn of_brokers_that_started_alone_one_stays() {
    let random = Random::from_seed(0);
    let zookeeper = ZooKeeper::default();
    zookeeper.set_down(true);
    let hosts = ["1", "2"].map(|id| Host::new(&zookeeper, &random, &[("broker.id", id)]));
    let tasks = hosts.each_ref().map(Host::run);
    sleep(Duration::from_secs(70)).await;
    zookeeper.set_down(false);
    settle().await;
    let stopped: Vec<_> = hosts.iter().zip(&tasks).filter(|(_, task)| task.is_finished()).collect();
    let [(host, _)] = stopped[..] else { panic!("{} have stopped", stopped.len()) };
    assert!(host.error().await.contains("another cluster"));
}

#[tokio::test(start_paused = true)]
async fn a_broker_returns_to_its_volume_after_a_start_without_it() {
    let random = Random::from_seed(0);
    let zookeeper = ZooKeeper::default();
    let [usual, empty] = [0, 0].map(|number| broker(&zookeeper, &random, number, "1"));
    let task = usual.run();
    settle().await;
    assert_eq!(empty.error().await, "waits", "its id is in use");
    task.abort();
    empty.start().await.unwrap();
    usual.start().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn only_a_single_broker_without_an_id_succeeds_one_with_another_address() {
    for (replicas, expected) in [("1", Ok(1)), ("2", Err("waits".to_owned()))] {
        let random = Random::from_seed(0);
        let zookeeper = ZooKeeper::default();
        let [first, second] = [0, 1].map(|number| broker(&zookeeper, &random, number, replicas));
        first.start().await.unwrap();
        assert_eq!(second.start().await.map(|(config, _)| config.node().id), expected);
    }
}
