//! A simulated computer with a disk in memory and at most one process: a whole node.
//!
//! Each process has a runtime and a clock of its own, which [`Timeline`] keeps in step. So a process
//! can stand still, and ends with all of its tasks.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker::BrokerParts;
use ottla_broker::tiering::RemoteStore;
use ottla_config::Config;
use ottla_metadata::cluster::ClusterImage;
use ottla_network::{Admissions, ConnectionInfo, ConnectionLimits};
use ottla_node::core::{Core, Membership};
use ottla_node::storage::Platform;
use ottla_node::threads::CoreRuntimes;
use ottla_node::{StartError, open_storage};
use ottla_protocol::apis::{Api, ListenerKind};
use ottla_system::sys::clock::{Clock as _, TimerClock, sleep};
use ottla_system::sys::disk::Disk;
use ottla_system::sys::memory_disk::{Fault, MemoryDisk, Snapshot, WindowsRules};
use ottla_system::sys::random::Random;
use ottla_system::sys::tasks::simulated::running_task;
use ottla_tools::format_storage;
use ottla_types::{DirectoryId, Offset, Timestamp};
use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinSet;

use super::alarms::Alarms;
use super::deployment::CLUSTER_ID;
use super::network::{
    Answer, BROKER_PORT, CONTROLLER_PORT, Envelope, Message, Network, address, unanswered,
};
use super::planted::{EpochFiles, Planted, lead_unregistered};
use super::tiering::MemoryStore;
use crate::connection::{answer, info, info_of};
use crate::excuses::Excuse;
use crate::host::{End, START, platform, terminate};

/// The usual number of brokers, and that of controllers.
pub const NODES: i32 = 3;
/// How far the processes run before they exchange messages.
pub const QUANTUM: Duration = Duration::from_millis(5);

/// A thread of events with its own clock.
#[derive(Debug)]
pub struct Timeline {
    pub runtime: Runtime,
    pub clock: Arc<TimerClock>,
    began: Duration,
}

impl Timeline {
    /// Begins `now`, with a wall clock that was set forward by `ahead`.
    pub fn new(now: Duration, ahead: Duration) -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.unwrap();
        let wall = Timestamp(START.0 + (now + ahead).as_millis() as i64);
        let clock = runtime.block_on(async { TimerClock::starting_at(wall) });
        Self { runtime, clock, began: now }
    }

    /// Runs all tasks until `now`.
    pub fn run_until(&self, now: Duration) {
        self.runtime.block_on(async { sleep(self.left(now)).await });
    }

    /// It is `now` at once.
    fn jump_to(&self, now: Duration) {
        self.runtime.block_on(async { tokio::time::advance(self.left(now)).await });
    }

    fn left(&self, now: Duration) -> Duration {
        (now - self.began).saturating_sub(self.clock.monotonic())
    }
}

/// What a process has reached.
#[derive(Debug)]
enum Standing {
    Starting,
    Running(Box<(Core, Membership)>),
    /// See [`Planted::LeadsUnregistered`].
    Unregistered,
    Stopping,
    Stopped,
    /// The broker did not join in `initial.broker.registration.timeout.ms`.
    TimedOut(String),
    Failed(String),
}

#[derive(Debug)]
pub struct Process {
    pub parts: Arc<BrokerParts>,
    standing: Arc<Mutex<Standing>>,
    /// Requests in progress.
    requests: Arc<Mutex<JoinSet<()>>>,
    /// Connections whose end the node notices: those with share sessions, heartbeats of brokers or
    /// fetches of the metadata log. Others need no identity.
    connections: Mutex<BTreeMap<u64, Arc<ConnectionInfo>>>,
    paused_until: Option<Duration>,
    planted: Planted,
    pub timeline: Timeline,
}

impl Process {
    fn is_open(&self, port: u16) -> bool {
        let registration = self.parts.controller.image();
        let registration = registration.broker(self.parts.node_id);
        let is_registered =
            registration.is_some_and(|it| it.incarnation_id == self.parts.incarnation_id);
        port == CONTROLLER_PORT
            || is_registered
            || matches!(*self.standing.lock(), Standing::Unregistered)
    }

    pub fn serves(&self, port: u16) -> bool {
        let is_serving = match *self.standing.lock() {
            Standing::Running(_) | Standing::Unregistered | Standing::Stopping => true,
            Standing::Starting
            | Standing::Stopped
            | Standing::TimedOut(_)
            | Standing::Failed(_) => port == CONTROLLER_PORT,
        };
        is_serving && self.paused_until.is_none()
    }

    /// Whether clients are served.
    pub fn is_running(&self) -> bool {
        matches!(*self.standing.lock(), Standing::Running(_)) && self.paused_until.is_none()
    }

    fn forget_closed_connections(&self, network: &Network) {
        let _runtime = self.timeline.runtime.enter();
        self.connections.lock().retain(|link, _| network.is_open(*link));
    }

    fn serve(&self, envelope: &Envelope, port: u16, link: u64, frame: Bytes, network: Network) {
        let kind =
            if port == BROKER_PORT { ListenerKind::Broker } else { ListenerKind::Controller };
        let api = Api::from_key(i16::from_be_bytes([frame[0], frame[1]]));
        let is_metadata_fetch = port == CONTROLLER_PORT && api == Some(Api::Fetch);
        let info = if is_metadata_fetch
            || matches!(api, Some(Api::ShareFetch | Api::ShareAcknowledge | Api::BrokerHeartbeat))
        {
            self.connections.lock().entry(link).or_insert_with(|| info(kind, link as u16)).clone()
        } else if api == Some(Api::BrokerRegistration) {
            info_of(kind, (address(envelope.from.0), 1).into())
        } else {
            info(kind, 1)
        };
        let parts = self.parts.clone();
        let (id, call) = (parts.node_id.0, envelope.call);
        let is_fetch = port == BROKER_PORT && api == Some(Api::Fetch);
        let planted =
            if is_fetch && envelope.from.0 != 0 { self.planted } else { Planted::Nothing };
        let frame = planted.alter_fetch(frame);
        self.spawn(async move {
            let answer = tokio::select! {
                biased;
                answer = answer(parts, info, frame.clone()) => answer,
                // A server gives up a waiting request when its connection ends.
                () = network.closed(link), if is_metadata_fetch => None,
            };
            if let (Some(Api::ShareFetch), Some(response)) = (api, &answer) {
                network.note_share_fetch(response.clone());
            }
            let answer = answer.map(|it| Answer::Frame(planted.alter_fetched(&frame, it)));
            network.answer(id, call, answer.ok_or_else(|| ErrorKind::ConnectionReset.into()));
        });
    }

    /// Runs a request in the process. It is given up when the process closes its logs.
    pub fn spawn(&self, request: impl Future<Output = ()> + Send + 'static) {
        let _runtime = self.timeline.runtime.enter();
        let mut requests = self.requests.lock();
        requests.spawn(request);
        while let Some(ended) = requests.try_join_next() {
            if let Err(error) = ended
                && error.is_panic()
            {
                std::panic::resume_unwind(error.into_panic());
            }
        }
    }
}

#[derive(Debug)]
pub struct Host {
    pub id: i32,
    pub disk: MemoryDisk,
    /// The rules under which processes use the disk, if the computer runs Windows.
    pub windows: Option<WindowsRules>,
    life: u64,
    /// Counts the power failures.
    boots: u128,
    has_power: bool,
    /// The disk's refusals before a fault was set in this process's life.
    refusals_before_fault: Option<u64>,
    pub alarms: Alarms,
    /// Why processes have failed whose disk had not.
    pub unexplained_failures: Vec<String>,
    /// The metadata of a process that has ended within a step, before anybody has seen them.
    pub last_image: Option<Arc<ClusterImage>>,
    /// Log start and high watermark of the replicas of processes that have ended.
    last_offsets: Vec<(String, Range<Offset>)>,
    /// By how many milliseconds the wall clock is ahead of the others.
    skew: i64,
    planted: Planted,
    old_epochs: EpochFiles,
    pub backup: Option<Snapshot>,
    pub store: Option<Arc<MemoryStore>>,
    pub process: Option<Process>,
}

impl Host {
    /// A computer with an empty disk.
    pub fn new(id: i32, planted: Planted) -> Self {
        let disk = MemoryDisk::new();
        planted.alter_disk(&disk);
        Self {
            id,
            disk,
            windows: None,
            life: 0,
            boots: 0,
            has_power: true,
            refusals_before_fault: None,
            alarms: Alarms::default(),
            unexplained_failures: Vec::new(),
            last_image: None,
            last_offsets: Vec::new(),
            skew: 0,
            planted,
            old_epochs: EpochFiles::default(),
            backup: None,
            store: None,
            process: None,
        }
    }

    /// Runs `ottla storage format` with these flags.
    pub fn format(&self, config: &Config, flags: &str, random: Random) {
        let flags = format!("--cluster-id {CLUSTER_ID} {flags}");
        format_storage(&flags, config, self.disk.shared(), random, START).unwrap();
    }

    /// The disk fails, which is a reason for the process to end.
    pub fn break_disk(&mut self, fault: Fault) {
        self.refusals_before_fault.get_or_insert_with(|| self.disk.refusals());
        self.disk.break_with(fault);
    }

    /// True if a fault of [`Self::break_disk`] has struck the present process.
    pub fn has_disk_fault(&self) -> bool {
        self.refusals_before_fault.is_some_and(|before| self.disk.refusals() > before)
    }

    fn disk_for_process(&self) -> Arc<dyn Disk> {
        let Some(rules) = &self.windows else { return self.disk.shared() };
        if self.planted == Planted::ExpectsUnix {
            Arc::new(rules.clone())
        } else {
            rules.for_process()
        }
    }

    /// Starts a process.
    pub fn start(
        &mut self,
        config: Config,
        now: Duration,
        ahead: Duration,
        network: &Network,
        random: &Random,
    ) {
        network.disconnect(self.id, self.life);
        (self.has_power, self.life) = (true, self.life + 1);
        self.refusals_before_fault = None;
        self.alarms.start();
        let timeline = Timeline::new(now, ahead);
        timeline.clock.shift(self.skew);
        let platform = Platform {
            transport: network.of((self.id, self.life)),
            remote_store: self
                .store
                .clone()
                .map(|objects| RemoteStore { objects, chunk_size: 256 }),
            disk: self.disk_for_process(),
            boot_id: Some(DirectoryId::from_u128(self.boots)),
            ..platform(&self.disk, timeline.clock.clone(), random)
        };
        let planted = self.planted;
        if planted == Planted::OldEpochFile {
            self.old_epochs = EpochFiles::of(&self.disk);
        }
        let standing = Arc::new(Mutex::new(Standing::Starting));
        let starting = async { start(config, platform, planted, standing.clone()) };
        let parts = timeline.runtime.block_on(starting).unwrap();
        let (requests, connections) = Default::default();
        self.process = Some(Process {
            parts,
            standing,
            requests,
            connections,
            paused_until: None,
            planted,
            timeline,
        });
    }

    /// Runs the process until `now`. Returns why it has ended, if it has: nothing after a clean stop.
    pub fn run_until(&mut self, now: Duration, network: &Network) -> Option<Option<String>> {
        let process = self.process.as_mut()?;
        if let Some(end) = process.paused_until {
            if now < end {
                return None;
            }
            process.paused_until = None;
            process.timeline.jump_to(now);
        }
        process.forget_closed_connections(network);
        process.timeline.run_until(now);
        assert_eq!(running_task(), None, "a task of {} has panicked", self.id);
        let process = self.process.as_ref()?;
        let reason = match &*process.standing.lock() {
            Standing::Stopped => None,
            Standing::Failed(reason) if !Excuse::DiskFault.applies_if(self.has_disk_fault()) => {
                self.unexplained_failures.push(reason.clone());
                Some(reason.clone())
            }
            Standing::Failed(reason) => Some(reason.clone()),
            Standing::TimedOut(reason) => {
                Excuse::RegistrationTimedOut.applies();
                Some(reason.clone())
            }
            Standing::Starting
            | Standing::Running(_)
            | Standing::Unregistered
            | Standing::Stopping => return None,
        };
        self.last_image = Some(process.parts.controller.image());
        self.end(if reason.is_some() { End::Killed } else { End::Stopped }, network, None);
        Some(reason)
    }

    /// The wall clock is set forward.
    pub fn set_clock_forward(&self, by: Duration) {
        if let Some(process) = &self.process {
            process.timeline.clock.jump(by);
        }
    }

    /// The wall clock is wrong by so many milliseconds from now on.
    pub fn set_skew(&mut self, millis: i64) {
        let before = std::mem::replace(&mut self.skew, millis);
        if let Some(process) = &self.process {
            process.timeline.clock.shift(millis - before);
        }
    }

    /// Log start and high watermark of each replica: now, and when processes have ended since the last
    /// call.
    pub fn take_offsets(&mut self) -> Vec<(String, Range<Offset>)> {
        self.note_offsets();
        std::mem::take(&mut self.last_offsets)
    }

    fn note_offsets(&mut self) {
        for replica in self.process.iter().flat_map(|it| it.parts.partitions.online()) {
            let it = replica.offsets();
            self.last_offsets.push((replica.name().to_string(), it.log_start..it.high_watermark));
        }
    }

    /// The process stands still until then.
    pub fn pause(&mut self, until: Duration) {
        if let Some(process) = &mut self.process {
            process.paused_until = Some(until);
        }
    }

    /// Asks the process to stop.
    pub fn stop(&mut self) {
        let Some(process) = self.process.as_ref().filter(|process| process.is_running()) else {
            return;
        };
        let before = std::mem::replace(&mut *process.standing.lock(), Standing::Stopping);
        let Standing::Running(running) = before else { unreachable!() };
        let (standing, requests) = (process.standing.clone(), process.requests.clone());
        process.timeline.runtime.spawn(async move {
            let (core, membership) = *running;
            membership.leave(&core.parts).await;
            requests.lock().abort_all();
            core.close_logs(membership);
            core.close_controller();
            *standing.lock() = Standing::Stopped;
        });
    }

    /// The process ends at once. A power failure loses what was not synced, at random.
    pub fn end(&mut self, how: End, network: &Network, random: Option<&Random>) {
        self.note_offsets();
        terminate(self.process.take(), &self.disk, random);
        self.windows.iter().for_each(WindowsRules::close_files);
        self.has_power = how != End::PowerLost;
        if self.has_power {
            network.disconnect(self.id, self.life);
        } else {
            self.boots += 1;
            self.old_epochs.restore(&self.disk);
        }
    }

    /// A message arrives.
    pub fn receive(&self, envelope: Envelope, network: &Network) {
        if !self.has_power {
            return unanswered(network, envelope);
        }
        let me = (self.id, self.life);
        match &envelope.message {
            Message::Answer(_) => {
                if let Message::Answer(answer) = envelope.message {
                    network.finish(envelope.call, answer);
                }
            }
            Message::Connect(port) => {
                let is_open = self.process.as_ref().is_some_and(|process| process.is_open(*port));
                let answer = match is_open {
                    true => Ok(Answer::Connected(me)),
                    false => Err(ErrorKind::ConnectionRefused.into()),
                };
                network.answer(self.id, envelope.call, answer);
            }
            Message::Request { to, port, link, frame } => {
                // A client that has closed its connection takes back what has not arrived.
                if envelope.from.0 == 0 && !network.is_awaited(envelope.call) {
                    return;
                }
                match self.process.as_ref().filter(|_| *to == me) {
                    Some(process) if process.serves(*port) => {
                        process.serve(&envelope, *port, *link, frame.clone(), network.clone());
                    }
                    Some(_) => network.postpone(envelope, QUANTUM),
                    None => {
                        let reset = Err(ErrorKind::ConnectionReset.into());
                        network.answer(self.id, envelope.call, reset);
                    }
                }
            }
        }
    }
}

/// Starts a node. When it serves clients or has failed, `standing` tells it.
fn start(
    config: Config,
    platform: Platform,
    planted: Planted,
    standing: Arc<Mutex<Standing>>,
) -> Result<Arc<BrokerParts>, StartError> {
    let store = open_storage(&config, &platform).map_err(|it| it.error)?;
    let node = config.node().clone();
    let controllers = &node.advertised_controller_listeners;
    let runtimes = CoreRuntimes { control: Handle::current(), quorum: Handle::current() };
    let core = Core::open(config, store, controllers, &platform, runtimes)?;
    let (parts, failure) = (core.parts.clone(), core.failure.clone());
    let of_failure = standing.clone();
    tokio::spawn(async move {
        let reason = failure.happens().await;
        *of_failure.lock() = Standing::Failed(reason);
    });
    tokio::spawn(async move {
        if planted == Planted::LeadsUnregistered
            && let Some(fenced) = lead_unregistered(&core.parts).await
        {
            *standing.lock() = Standing::Unregistered;
            fenced.await;
            return *standing.lock() = Standing::TimedOut("its predecessor is fenced".to_owned());
        }
        let admissions = Admissions::new(ConnectionLimits::default());
        let joined = core.join(&[], &node.advertised_listeners, &admissions, &platform).await;
        *standing.lock() = match joined {
            Ok(membership) => Standing::Running(Box::new((core, membership))),
            Err(error @ (StartError::Unregistered(_) | StartError::StaysFenced)) => {
                Standing::TimedOut(error.to_string())
            }
            Err(error) => Standing::Failed(error.to_string()),
        };
    });
    Ok(parts)
}

pub fn directory(id: i32) -> DirectoryId {
    DirectoryId::from_u128(0xd0_0000 + id as u128)
}
