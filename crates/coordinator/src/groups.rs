//! The group coordinator: its shards, what they share, and the work that they ask for.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_config::{RuntimeConfig, keys};
use ottla_groups::{Kind, SilentMember};
use ottla_metadata::cluster::ClusterImage;
use ottla_protocol::ErrorCode;
use ottla_system::sys::clock::Clock;
use ottla_types::BrokerId;
use parking_lot::Mutex;
use uuid::Uuid;

use super::group::command::{
    CheckTopics, Effect, JobDone, List, Listing, RunJob, TopicsDeleted, TopicsMissing,
};
use super::group::{Environment, GroupConfig, GroupMachine, Metadata};
use super::jobs::JobThreads;
use super::shards::{CarryOut, Coordinator, ShardHandle};
use crate::group::command::GroupEvent;

/// Coordinates the groups of this broker. Cheap to clone.
#[derive(Clone, Debug)]
pub struct GroupCoordinator {
    shards: Coordinator<GroupMachine>,
    environment: Arc<GroupEnvironment>,
}

impl Deref for GroupCoordinator {
    type Target = Coordinator<GroupMachine>;

    fn deref(&self) -> &Self::Target {
        &self.shards
    }
}

/// The topics, settings and counters of a node.
pub struct GroupEnvironment {
    image: Box<dyn Fn() -> Arc<ClusterImage> + Send + Sync>,
    config: RuntimeConfig,
    /// `None` until a group needs it.
    metadata: Mutex<Option<Arc<Metadata>>>,
    rebalances: [AtomicU64; 4],
    observer: Box<Observer>,
    keeps: Box<Keeps>,
}

/// Is told what happens in a group. It must not block.
type Observer = dyn Fn(Arc<str>, GroupEvent) + Send + Sync;

/// See [`Environment::keeps`].
type Keeps = dyn Fn(&str, SilentMember<'_>) -> bool + Send + Sync;

impl GroupEnvironment {
    /// `image` returns the newest metadata of the node.
    pub fn new(
        image: impl Fn() -> Arc<ClusterImage> + Send + Sync + 'static,
        config: RuntimeConfig,
        observer: Box<Observer>,
        keeps: Box<Keeps>,
    ) -> Arc<Self> {
        let (metadata, rebalances) = Default::default();
        Arc::new(Self { image: Box::new(image), config, metadata, rebalances, observer, keeps })
    }
}

impl fmt::Debug for GroupEnvironment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupEnvironment").finish_non_exhaustive()
    }
}

impl Environment for GroupEnvironment {
    fn metadata(&self) -> Arc<Metadata> {
        // Locked first, so that no shard replaces the metadata by older ones.
        let mut cached = self.metadata.lock();
        let (image, config) = ((self.image)(), self.config.current());
        let metadata = cached.get_or_insert_with(|| Arc::new(Metadata::empty(config.clone())));
        if !metadata.is_of(&image, &config) {
            Arc::make_mut(metadata).update(image, config);
        }
        metadata.clone()
    }

    fn keeps(&self, group: &str, member: SilentMember<'_>) -> bool {
        (self.keeps)(group, member)
    }

    fn count_rebalance(&self, kind: Kind) {
        if let Some(count) = self.rebalances.get(kind as usize) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl GroupCoordinator {
    /// A coordinator for groups with these settings. `topic_id` looks up a topic in the newest
    /// metadata of this node: offsets of topics that it does not find are deleted.
    pub fn of_groups(
        local: BrokerId,
        config: impl Fn() -> GroupConfig + Send + Sync + 'static,
        environment: Arc<GroupEnvironment>,
        topic_id: impl Fn(&str) -> Option<Uuid> + Send + Sync + 'static,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let threads = environment.config.current().get(keys::GROUP_COORDINATOR_BACKGROUND_THREADS);
        let threads = Arc::new(JobThreads::new(usize::try_from(threads).unwrap_or(1)));
        let observed = environment.clone();
        let carry_out: Box<CarryOut<GroupMachine>> =
            Box::new(move |effect, _, shard| match effect {
                Effect::RunJob(job) => Box::pin(run_job(job, threads.clone(), shard)),
                Effect::Report(group, change) => {
                    (observed.observer)(group, change);
                    Box::pin(async {})
                }
                // Offsets are only accepted for topics that exist, and these were accepted before this
                // lookup. So a topic that is missing was deleted, and is not just too new.
                Effect::CheckTopics(CheckTopics(mut topics)) => {
                    topics.retain(|(name, id)| {
                        topic_id(name).is_none_or(|now| !id.is_nil() && now != *id)
                    });
                    Box::pin(async move {
                        if !topics.is_empty() {
                            // After a failure, the next check finds them again.
                            let _ = shard.submit(TopicsMissing(topics)).await;
                        }
                    })
                }
            });
        let shared = environment.clone();
        let machine = move || GroupMachine::new(config(), shared.clone());
        Self { shards: Coordinator::new(local, Box::new(machine), carry_out, clock), environment }
    }

    /// The groups of the shards that work, for monitoring. Clients get all groups or an error: see
    /// [`Coordinator::submit_to_all`].
    ///
    /// # Errors
    /// [`ErrorCode::CoordinatorLoadInProgress`] while one of its shards is loading.
    pub async fn list(&self) -> Result<Vec<Listing>, ErrorCode> {
        let mut groups = Vec::new();
        for shard in self.active()? {
            // A shard whose leader epoch has ended has no groups on this broker.
            if let Ok(listed) = shard.submit(List).await {
                groups.extend(listed);
            }
        }
        Ok(groups)
    }

    /// The rebalances of classic, consumer, share and streams groups since the start of this broker.
    pub fn rebalances(&self) -> [u64; 4] {
        self.environment.rebalances.each_ref().map(|count| count.load(Ordering::Relaxed))
    }

    /// Removes the committed offsets of deleted topics, and what share groups know of them.
    pub async fn topics_deleted(&self, topics: Vec<(Arc<str>, Uuid)>) {
        for shard in self.once_loaded().await {
            // After a failure, the next `CheckTopics` of this shard or its successor removes them.
            let _ = shard.submit(TopicsDeleted(topics.clone())).await;
        }
    }
}

/// Runs a job when one of the threads is free, and passes its result to its group.
async fn run_job(job: RunJob, threads: Arc<JobThreads>, shard: ShardHandle<GroupMachine>) {
    let RunJob { group, incarnation, job } = job;
    let _ = shard.submit(JobDone { group, incarnation, result: threads.run(job).await }).await;
}
