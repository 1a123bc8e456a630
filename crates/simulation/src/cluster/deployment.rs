//! What an operator has decided about a simulated cluster: roles, the kind of quorum, addresses,
//! directories and settings.

use std::ops::RangeInclusive;
use std::time::Duration;

use ottla_config::{Config, Sources};
use ottla_system::properties;
use ottla_system::sys::random::Random;
use ottla_system::testing::fuzz::pick;
use ottla_types::uuid_text;

use super::host::{NODES, QUANTUM, directory};
use super::planted::Planted;
use super::settings::{self, Settings};

pub const CLUSTER_ID: &str = "cluster";
/// The quantum of deployments with one controller. Fewer steps make their seeds cheaper.
pub const LONG_QUANTUM: Duration = Duration::from_millis(40);

/// How the controllers first learn who the voters are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quorum {
    /// `controller.quorum.voters`
    Static,
    /// All are formatted with `--initial-controllers`.
    InitialControllers,
    /// The first is formatted with `--standalone`, and the others are added.
    Standalone,
}

/// The settings in which nodes differ.
#[derive(Clone, Debug)]
pub struct NodeSettings {
    pub host: String,
    pub log_dirs: Vec<String>,
    pub metadata_dir: String,
}

/// The faults that only some seeds have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Hazards {
    /// Clocks of single nodes are wrong, and proxies restart.
    pub surroundings: bool,
    /// See `damage.rs`.
    pub damage: bool,
    /// See `outages.rs`.
    pub outages: bool,
    /// See `beyond_model.rs`.
    pub beyond_model: bool,
    /// See `jobs.rs`.
    pub busy_jobs: bool,
}

impl Hazards {
    pub fn destroy_copies(self) -> bool {
        self.damage || self.outages
    }
}

#[derive(Clone, Debug)]
pub struct Deployment {
    /// By id, from 1. The last ones are controllers. The others are brokers, or else these.
    pub nodes: Vec<NodeSettings>,
    /// The number of controllers.
    pub voters: i32,
    pub quorum: Quorum,
    /// New directories get `ottla storage format`. Otherwise the node formats them, as in a container.
    pub uses_format_tool: bool,
    /// What differs from the files in `config/cluster`.
    pub settings: Settings,
    /// The cluster is formatted with eligible leader replicas (KIP-966).
    pub has_eligible_replicas: bool,
    /// The `--release-version` of a static quorum, if it is not the newest.
    pub release: Option<String>,
    pub planted: Planted,
    pub hazards: Hazards,
    /// How far the processes run before they exchange messages: the least latency of the network.
    pub quantum: Duration,
}

impl Deployment {
    /// The files in `config/cluster`, for three nodes with both roles or more with one.
    pub fn shipped(nodes: i32) -> Self {
        let node = |id| NodeSettings {
            host: format!("node{id}"),
            log_dirs: vec!["/data".to_owned()],
            metadata_dir: "/data".to_owned(),
        };
        Self {
            nodes: (1..=nodes).map(node).collect(),
            voters: NODES,
            quorum: Quorum::Static,
            uses_format_tool: true,
            settings: Settings::new(),
            has_eligible_replicas: true,
            release: None,
            planted: Planted::Nothing,
            hazards: Hazards::default(),
            quantum: QUANTUM,
        }
    }

    /// One controller, and the other nodes as brokers. A sole node has both roles, and reads no file.
    pub fn with_one_controller(nodes: i32, planted: Planted, settings: &[(&str, &str)]) -> Self {
        Self {
            voters: 1,
            quorum: Quorum::Standalone,
            uses_format_tool: false,
            settings: settings.iter().map(|&(key, value)| (key.into(), value.into())).collect(),
            planted,
            quantum: LONG_QUANTUM,
            ..Self::shipped(nodes)
        }
    }

    /// Three nodes with few partitions and frequent jobs, for tests of single events.
    pub fn small(planted: Planted) -> Self {
        let minimum = if planted == Planted::NoMinimum { "1" } else { "2" };
        let unclean = if planted == Planted::UncleanElections { "true" } else { "false" };
        let settings = [
            ("min.insync.replicas", minimum),
            ("unclean.leader.election.enable", unclean),
            ("offsets.topic.num.partitions", "1"),
            ("transaction.state.log.num.partitions", "1"),
            ("log.retention.check.interval.ms", "5000"),
            ("log.cleaner.backoff.ms", "2000"),
            ("metadata.log.max.record.bytes.between.snapshots", "5000"),
            // Nodes that were away need a snapshot.
            ("metadata.max.retention.bytes", "1"),
        ];
        let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let quorum = Quorum::InitialControllers;
        let has_eligible_replicas = planted != Planted::NoEligibleReplicas;
        Self { quorum, settings, has_eligible_replicas, planted, ..Self::shipped(NODES) }
    }

    /// Every third seed keeps the shipped settings.
    pub fn of_seed(seed: u64, random: &Random) -> Self {
        let mut deployment = Self::shipped(*pick(random, &[NODES, NODES, 2 * NODES]));
        deployment.uses_format_tool = random.below(2) == 0;
        deployment.quantum *= *pick(random, &[1, 2, 3, 3, 4, 4]);
        if seed.is_multiple_of(3) { deployment } else { deployment.with_drawn_settings(random) }
    }

    /// Of five seeds, one has damage, one outages, and one both.
    pub fn with_hazards(mut self, seed: u64) -> Self {
        self.hazards.surroundings = true;
        self.hazards.damage = matches!(seed % 5, 0 | 3);
        self.hazards.outages = matches!(seed % 5, 2 | 3);
        if !self.hazards.destroy_copies() {
            return self;
        }
        // The model promises to survive a loss only with three replicas, of which two acknowledge.
        for (key, value) in &mut self.settings {
            if key.ends_with("replication.factor") {
                *value = "3".to_owned();
            } else if key.as_str() == "min.insync.replicas" && value.as_str() == "1" {
                *value = "2".to_owned();
            }
        }
        self.with_quick_check()
    }

    /// All kinds of losses, on any number of nodes and with any settings.
    pub fn beyond_model(mut self) -> Self {
        self.hazards.surroundings = true;
        self.hazards.damage = true;
        self.hazards.outages = true;
        self.hazards.beyond_model = true;
        self.with_quick_check()
    }

    /// The background check finds damage within a seed.
    fn with_quick_check(mut self) -> Self {
        self.settings.insert("ottla.log.verify.interval.ms".into(), "10000".into());
        self.settings.insert("ottla.log.verify.bytes.per.second".into(), "100000000".into());
        self
    }

    /// Draws the settings, the kind of quorum and the directories.
    pub fn with_drawn_settings(mut self, random: &Random) -> Self {
        self.settings = settings::draw(random);
        self.quorum =
            *pick(random, &[Quorum::Static, Quorum::InitialControllers, Quorum::Standalone]);
        for node in &mut self.nodes[..NODES as usize] {
            if random.below(3) == 0 {
                node.log_dirs.push("/second".to_owned());
            }
            if random.below(4) == 0 {
                node.metadata_dir = "/metadata".to_owned();
            }
        }
        self
    }

    pub fn ids(&self) -> RangeInclusive<i32> {
        1..=self.nodes.len() as i32
    }

    pub fn brokers(&self) -> RangeInclusive<i32> {
        1..=self.voters.max(self.nodes.len() as i32 - self.voters)
    }

    pub fn controllers(&self) -> RangeInclusive<i32> {
        self.nodes.len() as i32 - self.voters + 1..=self.nodes.len() as i32
    }

    /// The number of replicas of the clients' topics.
    pub fn replicas(&self) -> i32 {
        NODES.min(*self.brokers().end())
    }

    fn is_alone(&self) -> bool {
        self.nodes.len() == 1
    }

    pub fn node(&self, id: i32) -> &NodeSettings {
        &self.nodes[id as usize - 1]
    }

    pub fn node_mut(&mut self, id: i32) -> &mut NodeSettings {
        &mut self.nodes[id as usize - 1]
    }

    /// The number of copies that an acknowledged record is promised to have.
    pub fn min_isr(&self) -> usize {
        let drawn = self.settings.get("min.insync.replicas");
        drawn.filter(|_| self.planted == Planted::Nothing).map_or(2, |it| it.parse().unwrap())
    }

    /// The flags of `ottla storage format` for a node of a new cluster; none if it formats itself.
    pub fn first_format_flags(&self, id: i32) -> Option<String> {
        let voter = |id, host: &str| format!("{id}@{host}:9093:{}", uuid_text(directory(id)));
        let flags = match self.quorum {
            _ if self.is_alone() => return None,
            Quorum::InitialControllers if self.controllers().contains(&id) => {
                format!("--initial-controllers {}", self.list_controllers(voter))
            }
            Quorum::Standalone if id == *self.controllers().start() => "--standalone".to_owned(),
            _ => return self.format_flags(),
        };
        Some(match self.has_eligible_replicas {
            true => flags,
            false => flags + " --feature eligible.leader.replicas.version=0",
        })
    }

    /// The same for a new directory in a cluster that exists.
    pub fn format_flags(&self) -> Option<String> {
        let flags = match self.quorum {
            Quorum::Static => "--ignore-formatted",
            _ => "--ignore-formatted --no-initial-controllers",
        };
        let release = self.release.as_ref().map(|it| format!(" --release-version {it}"));
        self.uses_format_tool.then(|| flags.to_owned() + &release.unwrap_or_default())
    }

    fn list_controllers(&self, entry: impl Fn(i32, &str) -> String) -> String {
        self.controllers().map(|id| entry(id, &self.node(id).host)).collect::<Vec<_>>().join(",")
    }

    /// What a node reads when it starts.
    pub fn config(&self, id: i32) -> Config {
        let NodeSettings { host, log_dirs, metadata_dir } = self.node(id);
        let is_controller = self.controllers().contains(&id);
        let file = match (self.brokers().contains(&id), is_controller) {
            _ if self.is_alone() => "listeners=PLAINTEXT://:9092,CONTROLLER://:9093",
            (true, true) => include_str!("../../../../config/cluster/node.properties"),
            (true, false) => include_str!("../../../../config/cluster/broker.properties"),
            (false, _) => include_str!("../../../../config/cluster/controller.properties"),
        };
        let mut settings: Settings =
            properties::parse(file).into_iter().map(|it| (it.key, it.value)).collect();
        settings.extend(self.settings.clone());
        settings.remove("controller.quorum.voters");
        if !is_controller || self.quorum == Quorum::Static {
            settings.remove("controller.quorum.auto.join.enable");
        }
        let quorum = match self.quorum {
            Quorum::Static => (
                "controller.quorum.voters",
                self.list_controllers(|id, host| format!("{id}@{host}:9093")),
            ),
            _ => (
                "controller.quorum.bootstrap.servers",
                self.list_controllers(|_, host| format!("{host}:9093")),
            ),
        };
        let own = [
            ("node.id", id.to_string()),
            ("advertised.listeners", settings["listeners"].replace("//", &format!("//{host}"))),
            ("log.dirs", log_dirs.join(",")),
            ("metadata.log.dir", metadata_dir.clone()),
            // These settings stand for a file, with which Kafka's retention applies.
            ("ottla.unlimited.retention.enable", "false".to_owned()),
        ];
        let own = own.into_iter().chain((!self.is_alone()).then_some(quorum));
        settings.extend(own.map(|(key, value)| (key.to_owned(), value)));
        let env = vec![("CLUSTER_ID".to_owned(), CLUSTER_ID.to_owned())];
        Config::load(Sources { file: None, env, overrides: settings.into_iter().collect() })
            .unwrap()
    }
}

/// A key that is misspelled or has no effect would give a warning.
#[test]
fn drawn_settings_are_valid_and_have_an_effect() {
    for seed in 0..60 {
        let config = Deployment::of_seed(seed, &Random::from_seed(seed)).config(1);
        assert_eq!(config.warnings(), [""; 0], "seed {seed}");
    }
}
