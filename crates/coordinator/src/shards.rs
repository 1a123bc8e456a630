//! The shards of one state machine on this broker: one for each partition of its topic that the
//! broker leads.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use ottla_logging::ROUTINE;
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::replicated::{
    Handle, Machine, NoAnswer, Notice, Now, Observer, RunError, Runtime, TypedCommand,
};
use ottla_partition::table::PartitionTable;
use ottla_partition::{LeaderOffset, Partition, PartitionError};
use ottla_protocol::ErrorCode;
use ottla_system::sys::clock::{Clock, sleep, within};
use ottla_system::sys::hash::HashMap;
use ottla_system::sys::watch;
use ottla_types::{BrokerId, LeaderEpoch, Offset};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tracing::{error, info, warn};

use super::journal::{JournalError, ShardJournal};
use super::load::{self, LoadError};
use super::machine::ShardMachine;

/// Pause before a shard is loaded again, when descriptors or memory were exhausted.
const PAUSE: Duration = Duration::from_secs(1);

/// How long a new leader waits for its followers before it loads a shard. Until they have fetched,
/// its high watermark can be below records that the previous leader has acknowledged, and reads
/// would miss these.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends commands to one shard.
pub struct ShardHandle<M: Machine>(Handle<M::Command, M::Answer>, Arc<Partition>);

impl<M: Machine> Clone for ShardHandle<M> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), self.1.clone())
    }
}

impl<M: Machine> ShardHandle<M> {
    /// The partition with the shard's records.
    pub(super) fn partition(&self) -> &Arc<Partition> {
        &self.1
    }

    /// Submits a command and returns its answer when what it depends on is committed.
    ///
    /// # Errors
    /// [`ErrorCode::CoordinatorNotAvailable`] when that takes too long,
    /// [`ErrorCode::NotCoordinator`] when the shard has ended.
    pub async fn submit<C: TypedCommand<M>>(&self, command: C) -> Result<C::Answer, ErrorCode> {
        match self.0.submit(command.into()).await {
            Ok(answer) => C::answer(answer).ok_or(ErrorCode::UnknownServerError),
            Err(NoAnswer::Stopped) => Err(ErrorCode::NotCoordinator),
            Err(NoAnswer::NotCommitted) => Err(ErrorCode::CoordinatorNotAvailable),
        }
    }
}

/// Creates a machine for an empty log.
pub type NewMachine<M> = dyn Fn() -> M + Send + Sync;

/// Executes an effect of a shard in its leader epoch, and sends the result to the same shard.
/// Dropped when the leadership ends.
pub type CarryOut<M> = dyn Fn(
        <M as Machine>::Effect,
        LeaderEpoch,
        ShardHandle<M>,
    ) -> Pin<Box<dyn Future<Output = ()> + Send>>
    + Send
    + Sync;

/// Runs the shards that this broker leads. Cheap to clone.
pub struct Coordinator<M: ShardMachine> {
    shared: Arc<Shared<M>>,
}

struct Shared<M: ShardMachine> {
    local: BrokerId,
    new_machine: Box<NewMachine<M>>,
    carry_out: Box<CarryOut<M>>,
    clock: Arc<dyn Clock>,
    shards: Mutex<HashMap<i32, Shard<M>>>,
    /// Offset of the image that was last applied.
    applied: watch::Sender<Offset>,
}

/// The machine of a partition during one leader epoch. Dropping it ends its task. Later appends of
/// the task fail, because the partition has another epoch or was deleted.
struct Shard<M: ShardMachine> {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    state: watch::Receiver<ShardState<M>>,
    task: AbortHandle,
}

pub(super) enum ShardState<M: ShardMachine> {
    Loading,
    Active(ShardHandle<M>),
    Failed,
}

impl<M: ShardMachine> Clone for ShardState<M> {
    fn clone(&self) -> Self {
        match self {
            Self::Loading => Self::Loading,
            Self::Active(handle) => Self::Active(handle.clone()),
            Self::Failed => Self::Failed,
        }
    }
}

impl<M: ShardMachine> Shard<M> {
    /// Whether this shard belongs to that leader epoch of that replica. A topic that is deleted and
    /// created again has other replicas, which may have the same epoch.
    fn belongs_to(&self, partition: &Arc<Partition>, epoch: LeaderEpoch) -> bool {
        Arc::ptr_eq(&self.partition, partition) && self.epoch == epoch
    }
}

impl<M: ShardMachine> Drop for Shard<M> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl<M: ShardMachine> Clone for Coordinator<M> {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone() }
    }
}

impl<M: ShardMachine> fmt::Debug for Coordinator<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shards = self.shared.shards.lock().len();
        f.debug_struct("Coordinator").field("topic", &M::TOPIC).field("shards", &shards).finish()
    }
}

impl<M: ShardMachine> Coordinator<M> {
    /// A coordinator without shards; [`Self::apply`] starts them.
    pub fn new(
        local: BrokerId,
        new_machine: Box<NewMachine<M>>,
        carry_out: Box<CarryOut<M>>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let shards = Mutex::new(HashMap::default());
        let (applied, _) = watch::channel(Offset::NONE);
        Self { shared: Arc::new(Shared { local, new_machine, carry_out, clock, shards, applied }) }
    }

    /// Starts a shard for each partition that this broker leads according to the image, and ends
    /// those of former leader epochs. Call it after the partitions have applied the image.
    pub fn apply(&self, image: &ClusterImage, table: &PartitionTable) {
        let partitions = image.topic(M::TOPIC).map_or_default(|topic| topic.partitions.as_slice());
        let mut shards = self.shared.shards.lock();
        let mut before = std::mem::take(&mut *shards);
        for (index, registration) in (0..).zip(partitions) {
            if registration.leader != Some(self.shared.local) {
                continue;
            }
            let Ok(partition) = table.get(M::TOPIC, index) else { continue };
            let epoch = registration.leader_epoch;
            let shard = match before.remove(&index) {
                Some(shard) if shard.belongs_to(&partition, epoch) => shard,
                _ => self.start_shard(partition, epoch),
            };
            shards.insert(index, shard);
        }
        drop(shards);
        self.shared.applied.send_replace(image.offset);
    }

    fn start_shard(&self, partition: Arc<Partition>, epoch: LeaderEpoch) -> Shard<M> {
        let (sender, state) = watch::channel(ShardState::Loading);
        let task = tokio::spawn({
            let (shared, partition) = (self.shared.clone(), partition.clone());
            async move {
                let name = partition.name().clone();
                if let Err(reason) = shared.serve(partition, epoch, &sender).await
                    && !reason.is_end_of_leadership()
                {
                    error!("Coordinator of {name} failed: {reason}");
                }
                sender.send_replace(ShardState::Failed);
            }
        });
        Shard { partition, epoch, state, task: task.abort_handle() }
    }

    /// Submits a command to the shard of `key`.
    ///
    /// # Errors
    /// [`ErrorCode::CoordinatorNotAvailable`] when the records of the command are not committed in
    /// time,
    /// [`ErrorCode::NotCoordinator`] when another broker leads the shard, or its topic is missing,
    /// [`ErrorCode::CoordinatorLoadInProgress`] until it has been replayed.
    pub async fn submit<C: TypedCommand<M>>(
        &self,
        image: &ClusterImage,
        key: &str,
        command: C,
    ) -> Result<C::Answer, ErrorCode> {
        self.handle_for_key(image, key)?.submit(command).await
    }

    /// Submits a command to the shard of a partition. Errors are those of [`Self::submit`].
    pub async fn submit_to<C: TypedCommand<M>>(
        &self,
        image: &ClusterImage,
        shard: i32,
        command: C,
    ) -> Result<C::Answer, ErrorCode> {
        self.handle(image, shard)?.submit(command).await
    }

    // Outside of the generic functions, so that it is not compiled again for each command.
    fn handle_for_key(&self, image: &ClusterImage, key: &str) -> Result<ShardHandle<M>, ErrorCode> {
        let count = image.topic(M::TOPIC).map_or(0, |topic| topic.partitions.len());
        let shard = shard_of(key, count).ok_or(ErrorCode::NotCoordinator)?;
        self.handle(image, shard)
    }

    fn handle(&self, image: &ClusterImage, shard: i32) -> Result<ShardHandle<M>, ErrorCode> {
        let state = self.shared.shards.lock().get(&shard).map(|shard| shard.state.borrow().clone());
        let registration = image.partition(M::TOPIC, shard);
        let leads = registration.is_some_and(|it| it.leader == Some(self.shared.local));
        handle_of(state, leads)
    }

    /// Submits a command to each shard that this broker leads according to the image.
    ///
    /// # Errors
    /// One that clients retry, if any shard gives no answer: a part of a list looks like all of it.
    pub async fn submit_to_all<C: TypedCommand<M>>(
        &self,
        image: &ClusterImage,
        command: impl Fn() -> C,
    ) -> Result<Vec<C::Answer>, ErrorCode> {
        let partitions = image.topic(M::TOPIC).map_or_default(|topic| topic.partitions.as_slice());
        let mut answers = Vec::new();
        for (shard, registration) in (0..).zip(partitions) {
            if registration.leader == Some(self.shared.local) {
                match self.submit_to(image, shard, command()).await {
                    Err(ErrorCode::NotCoordinator) => {
                        return Err(ErrorCode::CoordinatorNotAvailable);
                    }
                    answer => answers.push(answer?),
                }
            }
        }
        Ok(answers)
    }

    /// The shards that are active.
    ///
    /// # Errors
    /// [`ErrorCode::CoordinatorLoadInProgress`] while one is loading.
    pub fn active(&self) -> Result<Vec<ShardHandle<M>>, ErrorCode> {
        let mut handles = Vec::new();
        for shard in self.shared.shards.lock().values() {
            match &*shard.state.borrow() {
                ShardState::Active(handle) => handles.push(handle.clone()),
                ShardState::Loading => return Err(ErrorCode::CoordinatorLoadInProgress),
                ShardState::Failed => {}
            }
        }
        Ok(handles)
    }

    /// All shards, as soon as each is loaded.
    pub async fn once_loaded(&self) -> Vec<ShardHandle<M>> {
        let states: Vec<_> =
            self.shared.shards.lock().values().map(|shard| shard.state.clone()).collect();
        let mut handles = Vec::new();
        for mut state in states {
            let loaded = state.wait_for(|state| !matches!(state, ShardState::Loading)).await;
            if let Ok(ShardState::Active(handle)) = loaded.as_deref() {
                handles.push(handle.clone());
            }
        }
        handles
    }

    /// Waits until the image is applied and the shard of `key` is loaded or has failed. Returns at
    /// once if another broker leads it.
    pub async fn loaded(&self, image: &ClusterImage, key: &str) {
        let _ = self.shared.applied.subscribe().wait_for(|applied| *applied >= image.offset).await;
        let count = image.topic(M::TOPIC).map_or(0, |topic| topic.partitions.len());
        let Some(shard) = shard_of(key, count) else { return };
        let state = self.shared.shards.lock().get(&shard).map(|shard| shard.state.clone());
        if let Some(mut state) = state {
            let _ = state.wait_for(|state| !matches!(state, ShardState::Loading)).await;
        }
    }
}

/// The handle of a shard in this state; `None` if it has not started yet. `leads` tells whether
/// this broker leads the partition.
pub(super) fn handle_of<M: ShardMachine>(
    state: Option<ShardState<M>>,
    leads: bool,
) -> Result<ShardHandle<M>, ErrorCode> {
    match state {
        Some(ShardState::Active(handle)) => Ok(handle),
        Some(ShardState::Loading) => Err(ErrorCode::CoordinatorLoadInProgress),
        None if leads => Err(ErrorCode::CoordinatorLoadInProgress),
        Some(ShardState::Failed) | None => Err(ErrorCode::NotCoordinator),
    }
}

/// Why a shard has ended.
#[derive(Debug, thiserror::Error)]
enum ShardError {
    #[error("cannot load the partition: {0}")]
    Load(#[from] LoadError),
    #[error(transparent)]
    Run(#[from] RunError<!, JournalError>),
}

impl ShardError {
    /// True if the leader epoch has ended, which is normal.
    fn is_end_of_leadership(&self) -> bool {
        use PartitionError::{FencedLeaderEpoch, Gone, NotLeaderOrFollower};
        let (Self::Load(LoadError::Partition(error))
        | Self::Run(RunError::Journal(JournalError::Partition(error)))) = self
        else {
            return false;
        };
        matches!(error, FencedLeaderEpoch | Gone | NotLeaderOrFollower)
    }
}

impl<M: ShardMachine> Shared<M> {
    /// Loads a shard and runs it until its leader epoch ends.
    async fn serve(
        &self,
        partition: Arc<Partition>,
        epoch: LeaderEpoch,
        state: &watch::Sender<ShardState<M>>,
    ) -> Result<(), ShardError> {
        let inherited = LeaderOffset { epoch, offset: partition.offsets().log_end };
        let _ = within(CATCH_UP_TIMEOUT, partition.committed(inherited)).await;
        let (mut machine, end) = loop {
            match load::replay(partition.clone(), epoch, (self.new_machine)()).await {
                Err(LoadError::Partition(error)) if error.is_temporary() => {
                    let name = partition.name();
                    warn!(
                        "Loading of the coordinator of {name} failed and will be retried: {error}"
                    );
                    sleep(PAUSE).await;
                }
                loaded => break loaded?,
            }
        };
        if end > Offset::ZERO {
            info!(name: ROUTINE, "Loaded {} up to offset {end}", partition.name());
        }
        let (wall, monotonic) = (self.clock.wall(), self.clock.monotonic());
        let unfinished = machine.activate(Now { wall, monotonic, next_offset: end });
        let end = LeaderOffset { epoch, offset: end };
        let journal = ShardJournal::new(partition.clone(), end, self.clock.clone());
        let (outbox, mut effects) = mpsc::unbounded_channel();
        let outbox = Outbox::<M>(outbox);
        let (mut runtime, handle) = Runtime::new(machine, journal, outbox, self.clock.clone());
        let handle = ShardHandle(handle, partition);
        runtime.start_once_committed(unfinished);
        state.send_replace(ShardState::Active(handle.clone()));
        let running = runtime.run();
        tokio::pin!(running);
        // The effects in progress, which are dropped with the shard.
        let mut under_way = JoinSet::new();
        loop {
            tokio::select! {
                biased;
                Some(effect) = effects.recv() => {
                    under_way.spawn((self.carry_out)(effect, epoch, handle.clone()));
                }
                Some(_) = under_way.join_next() => {}
                // The last, because it may always have another command.
                ended = &mut running => return Ok(ended?),
            }
        }
    }
}

/// Passes the effects of a machine to the task of the shard.
struct Outbox<M: Machine>(mpsc::UnboundedSender<M::Effect>);

impl<M: ShardMachine> Observer<M> for Outbox<M> {
    fn replayed(&mut self, _machine: &M, _next_offset: Offset) {}

    fn committed(&mut self, _high_watermark: Offset) {}

    fn notice(&mut self, notice: &Notice) {
        match notice {
            Notice::News(line) => info!("{line}"),
            Notice::Step(line) => info!(name: ROUTINE, "{line}"),
        }
    }

    fn start(&mut self, effect: M::Effect) {
        // The receiver lives as long as the runtime.
        let _ = self.0.send(effect);
    }
}

/// The partition of an internal topic for a key: Java's hash of the key in UTF-16, made positive.
/// `None` without partitions.
pub fn shard_of(key: &str, count: usize) -> Option<i32> {
    let count = i32::try_from(count).ok().filter(|count| *count > 0)?;
    Some(java_hash(key).checked_abs().unwrap_or(0) % count)
}

/// Java's `String.hashCode`.
pub fn java_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0, |hash: i32, unit| hash.wrapping_mul(31).wrapping_add(unit.into()))
}
