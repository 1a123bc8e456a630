//! Starts on a disk and a ZooKeeper in memory, with a paused clock.

mod import;
mod late;
mod meeting;
mod metadata;

use std::future::pending;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::Config;
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::cluster::records::MetadataRecord;
use ottla_metadata::controller::bootstrap::Levels;
use ottla_metadata::controller::{Amend, bootstrap};
use ottla_network::client::Pending;
use ottla_system::sys::clock::{TimerClock, within};
use ottla_system::sys::disk::{Disk as _, replace_file};
use ottla_system::sys::memory_disk::MemoryDisk;
use ottla_system::sys::random::Random;
use ottla_types::{Offset, Timestamp};
use parking_lot::Mutex;

use crate::mock::ZooKeeper;
use crate::{Environment, Node, Presence, prepare};

const SEGMENT: &str = "00000000000000000000.log";

#[derive(Clone)]
struct Host {
    disk: MemoryDisk,
    env: Environment,
    config: Config,
    metadata: Metadata,
}

/// Stands in for the controller.
#[derive(Clone)]
struct Metadata(Arc<Mutex<ClusterImage>>);

impl Metadata {
    fn new() -> Self {
        let this = Self(Arc::new(Mutex::new(ClusterImage::empty("old"))));
        this.write(&bootstrap::records(&bootstrap::levels(&Levels::new(), true).unwrap()));
        this
    }

    fn write(&self, records: &[MetadataRecord]) {
        records.iter().for_each(|record| self.0.lock().replay(Offset::ZERO, record).unwrap());
    }
}

impl Node for Metadata {
    fn image(&self) -> Arc<ClusterImage> {
        Arc::new(self.0.lock().clone())
    }

    fn amend(&self, amendment: Amend) -> Pending<'_, bool> {
        self.write(&amendment.0.records(&self.image()));
        Box::pin(async { Ok(true) })
    }
}

impl Host {
    fn new(zookeeper: &ZooKeeper, random: &Random, settings: &[(&str, &str)]) -> Self {
        let disk = MemoryDisk::new();
        let env = Environment {
            disk: disk.shared(),
            clock: TimerClock::starting_at(Timestamp(0)),
            random: Random::from_seed(random.next_u64()),
            transport: Arc::new(zookeeper.clone()),
        };
        let usual = [("zookeeper.connect", "zookeeper"), ("log.dirs", "/a,/b")];
        let config = Config::from_overrides(&[&usual, settings].concat()).unwrap();
        Self { disk, env, config, metadata: Metadata::new() }
    }

    /// Broker 7 of [`old_zookeeper`], with a partition in each directory.
    fn with_old_data(zookeeper: &ZooKeeper, settings: &[(&str, &str)]) -> Self {
        let host = Self::new(zookeeper, &Random::from_seed(1), settings);
        for (dir, folder) in [("/a", "orders-0"), ("/b", "orders-1")] {
            host.write(&format!("{dir}/meta.properties"), "version=0\nbroker.id=7\ncluster.id=old");
            host.write(&format!("{dir}/{folder}/{SEGMENT}"), folder);
        }
        host.disk.write_back("/".as_ref());
        host
    }

    fn write(&self, path: &str, text: &str) {
        self.disk.create_dir_all(Path::new(path).parent().unwrap()).unwrap();
        replace_file(&self.disk, path.as_ref(), text.as_bytes()).unwrap();
    }

    async fn start(&self) -> Result<(Config, Presence), String> {
        let mut config = self.config.clone();
        let prepared = prepare(&mut config, &self.env, Box::pin(pending()));
        let presence = within(Duration::from_secs(200), prepared).await.ok_or("waits")??;
        Ok((config, presence.ok_or("has no ZooKeeper")?))
    }

    async fn error(&self) -> String {
        self.start().await.map(drop).unwrap_err()
    }
}

fn old_zookeeper() -> ZooKeeper {
    let zookeeper = ZooKeeper::default();
    zookeeper.put("/cluster/id", r#"{"version":"1","id":"old"}"#);
    zookeeper.put("/controller_epoch", "3");
    zookeeper.put("/brokers/topics/orders", r#"{"partitions":{"0":[7],"1":[7]}}"#);
    zookeeper.put("/config/topics/orders", r#"{"version":1,"config":{}}"#);
    zookeeper
}
