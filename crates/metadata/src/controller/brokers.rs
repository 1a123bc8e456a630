//! Brokers: registration, heartbeats, fencing, shutdown. `[P]`
//!
//! ```text
//!              caught up            wants to stop, leads
//!   FENCED ───────────────▶ UNFENCED ─────────────────▶ CONTROLLED SHUTDOWN
//!     ▲ ▲      silent or       │ leads nothing                 │ leads nothing
//!     │ └────── wants it ──────┘        │                      │ and all know it
//!     └─────────────────────────────────┴── SHUTDOWN NOW ◀─────┘
//! ```

use ottla_protocol::messages::broker_registration_change_record::BrokerRegistrationChangeRecord;
use ottla_protocol::messages::unregister_broker_record::UnregisterBrokerRecord;
use ottla_protocol::messages::unregister_controller_record::UnregisterControllerRecord;
use ottla_protocol::{ApiError, ErrorCode};
use ottla_types::{BrokerId, DirectoryId, Offset, SortedSet, directory};

use super::command::{Answer, BrokerHeartbeat, HeartbeatReply, RegisterBroker, RegisterController};
use super::machine::{ControllerMachine, Written};
use super::partitions::Cause;
use super::sessions::Successor;
use crate::cluster::records::{MetadataRecord, level};
use crate::cluster::{
    BrokerRegistration, ControllerRegistration, METADATA_VERSION, VersionRange, features,
};
use crate::replicated::Now;

/// `fenced` of a registration change that fences.
const FENCE: i8 = 1;
/// `fenced` of a registration change that unfences.
const UNFENCE: i8 = -1;

/// The state of a broker after a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BrokerControlState {
    Fenced,
    Unfenced,
    ControlledShutdown,
    ShutdownNow,
}

impl ControllerMachine {
    /// Returns an error if the epoch is that of another incarnation of the broker.
    pub(super) fn check_broker_epoch(&self, id: BrokerId, epoch: i64) -> Result<(), ApiError> {
        let Some(broker) = self.image.broker(id) else {
            let text = format!("No broker registration found for broker id {id}");
            return Err(ApiError::new(ErrorCode::StaleBrokerEpoch, text));
        };
        if broker.epoch == epoch {
            return Ok(());
        }
        let text = format!("Expected broker epoch {}, but got broker epoch {epoch}", broker.epoch);
        Err(ApiError::new(ErrorCode::StaleBrokerEpoch, text))
    }

    /// Registers a new incarnation of a broker as fenced, or updates the registration of the
    /// present one.
    pub(super) fn register_broker(
        &mut self,
        now: Now,
        request: RegisterBroker,
    ) -> Result<Written, ApiError> {
        self.check_registration(now, &request)?;
        let existing = self.image.broker(request.id).cloned();
        let same = existing.filter(|known| known.incarnation_id == request.incarnation_id);
        let mut records = Vec::new();
        if same.is_none() {
            records = self.earlier_incarnation(&request);
        }
        let has_directories = self.image.metadata_version() >= level::DIRECTORY_ASSIGNMENT;
        let epoch = same.as_ref().map_or(now.next_offset.0, |known| known.epoch);
        let broker = BrokerRegistration {
            id: request.id,
            epoch,
            incarnation_id: request.incarnation_id,
            endpoints: request.endpoints,
            features: request.features,
            rack: request.rack,
            fenced: same.as_ref().is_none_or(|known| known.fenced),
            in_controlled_shutdown: same.as_ref().is_some_and(|known| known.in_controlled_shutdown),
            directories: if has_directories { request.directories } else { Vec::new() },
            cordoned_directories: None,
        };
        records.push(broker.to_record(self.image.metadata_version()).into());
        if same.is_none() {
            self.sessions.remove(broker.id);
        }
        self.sessions.touch(broker.id, epoch, Offset::NONE, now.monotonic);
        // The registration comes last. If the controller fails before, the next one repeats all of
        // it.
        Ok(Written { records, atomic: false, answer: Answer::BrokerEpoch(epoch) })
    }

    fn check_registration(&mut self, now: Now, request: &RegisterBroker) -> Result<(), ApiError> {
        if self.image.cluster_id != request.cluster_id {
            let text = format!(
                "Expected cluster ID {}, but got cluster ID {}",
                self.image.cluster_id, request.cluster_id
            );
            return Err(ApiError::new(ErrorCode::InconsistentClusterId, text));
        }
        self.check_id_is_free(now, request)?;
        self.check_directories(request)?;
        self.check_features(request)
    }

    /// Fails if the id still belongs to another process. Kafka always waits for the end of its session.
    fn check_id_is_free(&mut self, now: Now, request: &RegisterBroker) -> Result<(), ApiError> {
        let known = self.image.broker(request.id);
        let Some(known) = known.filter(|known| known.incarnation_id != request.incarnation_id)
        else {
            return Ok(());
        };
        let is_local = self.options.local_broker == Some(request.incarnation_id);
        // Only the registered process can have written this epoch, after it has closed its logs.
        let is_clean = request.previous_epoch == known.epoch;
        let successor = if is_clean { Successor::AfterCleanStop } else { Successor::AfterCrash };
        self.sessions.note_successor(request.id, successor);
        let text = if self.sessions.waits_for_others(request.id) {
            "The controller first waits for brokers that it has not heard from since its election."
        } else if is_local
            || is_clean
            || !self.sessions.is_valid(known.id, known.epoch, now.monotonic)
        {
            return Ok(());
        } else {
            "Another broker is registered with that broker id. If the broker was recently restarted \
             this should self-resolve once the heartbeat manager expires the broker's session."
        };
        Err(ApiError::new(ErrorCode::DuplicateBrokerRegistration, text))
    }

    fn check_directories(&self, request: &RegisterBroker) -> Result<(), ApiError> {
        if self.image.metadata_version() < level::DIRECTORY_ASSIGNMENT {
            return Ok(());
        }
        let refused = |text: String| Err(ApiError::new(ErrorCode::InvalidRegistration, text));
        let directories = &request.directories;
        if directories.is_empty() {
            return refused("No directories specified in request".into());
        }
        if directories.iter().any(|id| directory::is_reserved(*id)) {
            return refused("Reserved directory ID in request".into());
        }
        if directories.iter().collect::<SortedSet<_>>().len() != directories.len() {
            return refused("Duplicate directory ID in request".into());
        }
        for broker in self.image.brokers.values().filter(|broker| broker.id != request.id) {
            let taken = directories.iter().find(|id| broker.directories.contains(id));
            if let Some(taken) = taken {
                let taken = ottla_types::uuid_text(*taken);
                let id = broker.id;
                return refused(format!(
                    "Broker {id} is already registered with directory {taken}"
                ));
            }
        }
        Ok(())
    }

    /// The broker must support all finalized levels.
    fn check_features(&self, request: &RegisterBroker) -> Result<(), ApiError> {
        let supports = |name: &str, range: VersionRange, level: i16| {
            if range.contains(level) {
                return Ok(());
            }
            let text = format!(
                "Unable to register because the broker does not support finalized version {level} \
                 of {name}. The broker wants a version between {} and {}, inclusive.",
                range.min, range.max
            );
            Err(ApiError::new(ErrorCode::UnsupportedVersion, text))
        };
        let finalized = |name: &str| match name {
            features::KRAFT_VERSION => self.image.kraft_version,
            name => self.image.feature_level(name),
        };
        for (name, range) in &request.features {
            supports(name, *range, finalized(name))?;
        }
        if !request.features.contains_key(METADATA_VERSION) {
            let text = format!("Request features do not contain '{METADATA_VERSION}'");
            return Err(ApiError::new(ErrorCode::InvalidRegistration, text));
        }
        let unsaid = VersionRange { min: 0, max: 0 };
        let known = self.image.features.keys().map(|name| &**name);
        for name in known.chain([features::KRAFT_VERSION]) {
            if !request.features.contains_key(name) {
                supports(name, unsaid, finalized(name))?;
            }
        }
        Ok(())
    }

    /// The changes of partitions that follow from the end of the broker's previous incarnation.
    fn earlier_incarnation(&self, request: &RegisterBroker) -> Vec<MetadataRecord> {
        let stored = self.image.broker(request.id).map(|broker| broker.epoch);
        let clean = stored == Some(request.previous_epoch);
        let cause = if self.elr_enabled() && !clean {
            Cause { unclean_shutdown: Some(request.id), ..Cause::default() }
        } else {
            Cause { remove: Some(request.id), ..Cause::default() }
        };
        self.partition_changes(cause)
    }

    /// Registers a controller.
    pub(super) fn register_controller(
        &mut self,
        request: RegisterController,
    ) -> Result<Written, ApiError> {
        if self.image.metadata_version() < level::CONTROLLER_REGISTRATION {
            let text =
                "The current MetadataVersion is too old to support controller registrations.";
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, text));
        }
        let RegisterController { id, incarnation_id, endpoints, features } = request;
        let controller = ControllerRegistration { id, incarnation_id, endpoints, features };
        Ok(Written::atomic(vec![controller.to_record().into()], Answer::Done(())))
    }

    /// Removes the registration of another controller, whose features then no longer limit upgrades.
    pub(super) fn unregister_controller(&self, id: BrokerId) -> Result<Written, ApiError> {
        if id == self.options.node_id {
            let text = "Controller cannot unregister itself while it is active.";
            return Err(ApiError::new(ErrorCode::InvalidRequest, text));
        }
        if self.image.metadata_version() < level::CONTROLLER_UNREGISTRATION {
            let text =
                "The current MetadataVersion is too old to support controller unregistration.";
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, text));
        }
        if self.image.controllers.get(&id).is_none() {
            let text = format!("Controller ID {id} is not currently registered.");
            return Err(ApiError::new(ErrorCode::ControllerIdNotRegistered, text));
        }
        let record = UnregisterControllerRecord { controller_id: id.0, ..Default::default() };
        Ok(Written::atomic(vec![record.into()], Answer::Done(())))
    }

    /// Removes a broker's registration.
    pub(super) fn unregister_broker(&mut self, id: BrokerId) -> Result<Written, ApiError> {
        let broker = self.image.broker(id).ok_or_else(|| {
            let text = format!("Broker ID {id} is not currently registered");
            ApiError::new(ErrorCode::BrokerIdNotRegistered, text)
        })?;
        let epoch = broker.epoch;
        let mut records = self.partition_changes(Cause { remove: Some(id), ..Cause::default() });
        let record =
            UnregisterBrokerRecord { broker_id: id.0, broker_epoch: epoch, ..Default::default() };
        records.push(record.into());
        Ok(Written { records, atomic: false, answer: Answer::Done(()) })
    }

    /// Processes a heartbeat, and derives the broker's state from what it requests.
    pub(super) fn heartbeat(
        &mut self,
        now: Now,
        request: &BrokerHeartbeat,
    ) -> Result<Written, ApiError> {
        let id = request.id;
        self.check_broker_epoch(id, request.epoch)?;
        let Some(broker) = self.image.broker(id).cloned() else {
            return Err(ErrorCode::BrokerIdNotRegistered.into());
        };
        let registered_at = self.registered_at.get(&id).copied().unwrap_or(Offset::NONE);
        let (current, next) = self.next_state(&broker, request, registered_at);
        let mut records = Vec::new();
        if current != next {
            records = match next {
                BrokerControlState::Fenced => self.fence(id),
                BrokerControlState::ShutdownNow => self.end_shutdown(&broker),
                BrokerControlState::Unfenced => self.unfence(&broker),
                BrokerControlState::ControlledShutdown => self.begin_shutdown(&broker),
            };
        }
        records.extend(self.directory_changes(&broker, request));
        self.sessions.touch(id, request.epoch, request.metadata_offset, now.monotonic);
        if next == BrokerControlState::ControlledShutdown {
            let count = i64::try_from(records.len()).unwrap_or(i64::MAX);
            self.sessions.shut_down_at(id, now.next_offset + (count - 1));
        } else if next == BrokerControlState::ShutdownNow {
            self.sessions.remove(id);
        }
        let reply = HeartbeatReply {
            is_caught_up: request.metadata_offset >= registered_at,
            is_fenced: matches!(next, BrokerControlState::Fenced | BrokerControlState::ShutdownNow),
            should_shut_down: next == BrokerControlState::ShutdownNow,
        };
        Ok(Written { records, atomic: false, answer: Answer::Heartbeat(reply) })
    }

    fn next_state(
        &self,
        broker: &BrokerRegistration,
        request: &BrokerHeartbeat,
        registered_at: Offset,
    ) -> (BrokerControlState, BrokerControlState) {
        let shutting_down = self
            .sessions
            .get(broker.id, broker.epoch)
            .and_then(|session| session.shutting_down_at)
            .filter(|_| !broker.fenced);
        if let Some(at) = shutting_down {
            let is_active = |id| self.image.broker(id).is_some_and(|it| it.is_active());
            let known = self.sessions.lowest_offset(is_active).is_none_or(|lowest| at <= lowest);
            let may_go = known && !self.leads_any(broker.id);
            let next = if may_go {
                BrokerControlState::ShutdownNow
            } else {
                BrokerControlState::ControlledShutdown
            };
            return (BrokerControlState::ControlledShutdown, next);
        }
        if broker.fenced {
            // It stays fenced until its failed directories are known: it must not lead there.
            let failed = |id| request.offline_directories.contains(id);
            let is_ready =
                request.metadata_offset >= registered_at && !broker.directories.iter().any(failed);
            // A process never takes its shutdown back, so such a heartbeat is a late one.
            let next = if request.want_shut_down || broker.in_controlled_shutdown {
                BrokerControlState::ShutdownNow
            } else if !request.want_fence && is_ready {
                BrokerControlState::Unfenced
            } else {
                BrokerControlState::Fenced
            };
            return (BrokerControlState::Fenced, next);
        }
        let next = match (request.want_fence, request.want_shut_down) {
            (true, true) => BrokerControlState::ShutdownNow,
            (true, false) => BrokerControlState::Fenced,
            (false, true) if self.leads_any(broker.id) => BrokerControlState::ControlledShutdown,
            (false, true) => BrokerControlState::ShutdownNow,
            (false, false) => BrokerControlState::Unfenced,
        };
        (BrokerControlState::Unfenced, next)
    }

    fn leads_any(&self, id: BrokerId) -> bool {
        self.image
            .topics
            .values()
            .any(|topic| topic.partitions.iter().any(|partition| partition.leader == Some(id)))
    }

    /// The records that fence a broker and move its leaderships away.
    pub(super) fn fence(&self, id: BrokerId) -> Vec<MetadataRecord> {
        let mut records = self.partition_changes(Cause { remove: Some(id), ..Cause::default() });
        if let Some(broker) = self.image.broker(id) {
            records.push(BrokerRegistrationChangeRecord { fenced: FENCE, ..change(broker) }.into());
        }
        records
    }

    /// Fences a broker whose process has ended, and forgets its session, so that it can register
    /// again at once.
    pub(super) fn fence_broker(&mut self, id: BrokerId, epoch: i64) -> Result<Written, ApiError> {
        self.check_broker_epoch(id, epoch)?;
        let is_fenced = self.image.broker(id).is_none_or(|broker| broker.fenced);
        let records = if is_fenced { Vec::new() } else { self.fence(id) };
        self.sessions.remove(id);
        Ok(Written { records, atomic: false, answer: Answer::Done(()) })
    }

    /// Fences a broker that has not sent this controller a heartbeat, if it is its turn.
    pub(super) fn fence_replaced(&mut self, id: BrokerId, epoch: i64) -> Result<Written, ApiError> {
        let is_unheard = self.sessions.get(id, epoch).is_some_and(|it| it.successor.is_some());
        if !is_unheard || self.sessions.waits_for_others(id) {
            return Err(ErrorCode::DuplicateBrokerRegistration.into());
        }
        self.fence_broker(id, epoch)
    }

    fn unfence(&self, broker: &BrokerRegistration) -> Vec<MetadataRecord> {
        let change = BrokerRegistrationChangeRecord { fenced: UNFENCE, ..change(broker) };
        let mut records = vec![change.into()];
        records.extend(self.partition_changes(Cause { add: Some(broker.id), ..Cause::default() }));
        records
    }

    /// Unlike Kafka, this also marks a broker that may go at once, because it leads nothing. Otherwise
    /// a heartbeat that was delayed would unfence it after its end.
    fn end_shutdown(&self, broker: &BrokerRegistration) -> Vec<MetadataRecord> {
        let mut records =
            self.partition_changes(Cause { remove: Some(broker.id), ..Cause::default() });
        let in_controlled_shutdown = i8::from(!broker.in_controlled_shutdown);
        let change = BrokerRegistrationChangeRecord {
            fenced: FENCE,
            in_controlled_shutdown,
            ..change(broker)
        };
        records.push(change.into());
        records
    }

    fn begin_shutdown(&self, broker: &BrokerRegistration) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        if !broker.in_controlled_shutdown {
            let change =
                BrokerRegistrationChangeRecord { in_controlled_shutdown: 1, ..change(broker) };
            records.push(change.into());
        }
        let cause = Cause { remove: Some(broker.id), ..Cause::default() };
        records.extend(self.partition_changes(cause));
        records
    }

    /// The change for directories that have failed, or accept no new replicas.
    fn directory_changes(
        &self,
        broker: &BrokerRegistration,
        request: &BrokerHeartbeat,
    ) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        let metadata_version = self.image.metadata_version();
        let failed = |id: &&DirectoryId| request.offline_directories.contains(id);
        let newly: Vec<_> = broker.directories.iter().filter(failed).copied().collect();
        if metadata_version >= level::DIRECTORY_ASSIGNMENT && !newly.is_empty() {
            for id in newly {
                let cause =
                    Cause { remove: Some(broker.id), directory: Some(id), ..Cause::default() };
                records.extend(self.partition_changes(cause));
            }
            let online = broker.directories.iter().filter(|id| !failed(id)).copied().collect();
            let change = BrokerRegistrationChangeRecord { log_dirs: online, ..change(broker) };
            records.push(change.into());
        }
        if let Some(cordoned) = &request.cordoned_directories
            && metadata_version >= level::CORDONED_DIRECTORIES
            && broker.cordoned_directories.as_deref().unwrap_or_default() != cordoned.as_slice()
        {
            let cordoned_log_dirs = Some(cordoned.clone());
            let change = BrokerRegistrationChangeRecord { cordoned_log_dirs, ..change(broker) };
            records.push(change.into());
        }
        records
    }
}

/// A registration change that leaves everything as it is.
fn change(broker: &BrokerRegistration) -> BrokerRegistrationChangeRecord {
    BrokerRegistrationChangeRecord {
        broker_id: broker.id.0,
        broker_epoch: broker.epoch,
        ..Default::default()
    }
}
