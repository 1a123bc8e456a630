//! Runs the node of the quorum: passes events to it and carries out what it returns.
//!
//! All of this happens on one thread, in order, because the protocol requires that a vote or a
//! record is durable before a message confirms it. [`Raft`](super::Raft) appends beside it: an append
//! writes a batch to the page cache, and this thread syncs everything that was appended since its
//! last sync. So many commands share a sync, and followers fetch meanwhile.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::ErrorCode;
use ottla_records::append_plan::AppendOrigin;
use ottla_records::batch::batches;
use ottla_storage::log::{AppendError, LogError};
use ottla_system::sys::clock::{sleep, within};
use ottla_system::sys::random::Random;
use ottla_system::sys::removal::Order;
use ottla_system::sys::watch;
use ottla_types::{BrokerId, HostPort, LeaderEpoch, Offset, SortedMap, SortedSet, Timestamp};
use tokio::sync::{mpsc, oneshot};
use tracing::{error, info, warn};

use super::control::{Control, control_batch};
use super::damage::{begin_repair, end_repair, sound_prefix};
use super::metadata_log::learn_control;
use super::node::{
    Body, CallId, ElectionState, Event, Fault, Found, Moment, Output, Position, Request, Response,
    Role, Ticket,
};
use super::peers::Peers;
use super::replica::{Leading, Shared, Standing, State};
use super::snapshot_file::{SnapshotCopy, SnapshotError, read_snapshot};
use super::snapshots::{SnapshotFacts, SnapshotId};
use super::wire::{Address, Answer};
use super::{OpenError, RaftError, VoterSet, vote_file};

/// Maximum time for which a leader that stops waits until the others know it.
const RESIGN_TIMEOUT: Duration = Duration::from_millis(200);

/// What reaches the node from outside.
#[derive(Debug)]
pub enum Input {
    /// Another node has sent a request. The response has at most that many bytes of data, unless a
    /// batch is larger.
    Request(Request, usize, oneshot::Sender<Answer>),
    /// The address of an epoch's leader, from the request that follows.
    LeaderAddress(LeaderEpoch, Address),
    /// Another node has responded.
    Response(BrokerId, CallId, Answer),
    /// There will be no response. `true` if the error suggests that the node's process has ended.
    Lost(BrokerId, CallId, bool),
    /// There will be no response, because TLS or the login has failed for this reason.
    Unauthenticated(BrokerId, CallId, String),
    /// The response does not count, because its sender leads another quorum.
    Rival(BrokerId, CallId),
}

/// Why the node has stopped.
#[derive(Debug, thiserror::Error)]
pub enum DriveError {
    /// The log, the vote or a snapshot cannot be written or read.
    #[error(transparent)]
    Raft(#[from] RaftError),
    /// A file cannot be read.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The node would lose committed records.
    #[error(transparent)]
    Fault(#[from] Fault),
}

struct Owed {
    reply: oneshot::Sender<Answer>,
    max_bytes: usize,
}

/// Runs the node; see the module.
pub struct Driver {
    shared: Arc<Shared>,
    inputs: mpsc::Receiver<Input>,
    peers: Peers,
    random: Random,
    standing: watch::Sender<Standing>,
    committed: watch::Sender<Offset>,
    /// The log is durable up to here.
    synced: Offset,
    owed: SortedMap<Ticket, Owed>,
    next_ticket: Ticket,
    copy: Option<SnapshotCopy>,
    /// The node that refused the last connection.
    refused: Option<BrokerId>,
    /// The nodes that have responded to this process.
    seen: SortedSet<BrokerId>,
}

impl Driver {
    /// A driver for a node with a loaded log, whose end may not be durable: the previous process may
    /// have been killed before it was synced.
    pub fn new(
        shared: Arc<Shared>,
        inputs: mpsc::Receiver<Input>,
        peers: Peers,
        random: Random,
        standing: watch::Sender<Standing>,
        committed: watch::Sender<Offset>,
    ) -> Self {
        Self {
            shared,
            inputs,
            peers,
            random,
            standing,
            committed,
            synced: Offset::ZERO,
            owed: SortedMap::new(),
            next_ticket: 0,
            copy: None,
            refused: None,
            seen: SortedSet::new(),
        }
    }

    /// Runs the node until the log is closed or fails. The channels close at the end. `repair` is
    /// where the log ended before damage, if it has not caught up since.
    pub async fn run(mut self, repair: Option<Position>) {
        if let Err(error) = self.run_until_closed(repair).await {
            error!(%error, "the metadata log has failed; this node leaves the quorum");
            self.shared.state.lock().failure = Some(error.to_string());
        }
        self.shared.state.lock().failed = true;
    }

    async fn run_until_closed(&mut self, repair: Option<Position>) -> Result<(), DriveError> {
        if let Some(former) = repair {
            self.step(Event::Damaged(former), &Bytes::new())?;
        }
        let first = if self.shared.options.detects_failures { Event::Started } else { Event::Tick };
        self.step(first, &Bytes::new())?;
        loop {
            if self.shared.is_examination_due() {
                self.examine()?;
            }
            self.sync_appended()?;
            if self.shared.state.lock().closing {
                return self.leave().await;
            }
            let due = self.shared.state.lock().node.next_tick();
            let pause = due.saturating_sub(self.shared.options.clock.monotonic());
            tokio::select! {
                biased;
                Some(input) = self.inputs.recv() => self.handle(input)?,
                () = self.shared.work.notified() => {}
                () = sleep(pause) => self.step(Event::Tick, &Bytes::new())?,
            }
        }
    }

    /// Lets another voter lead before this node stops.
    async fn leave(&mut self) -> Result<(), DriveError> {
        {
            let state = self.shared.state.lock();
            if !matches!(state.node.role(), Role::Leader(_)) || state.membership.voters().len() < 2
            {
                return Ok(());
            }
        }
        self.step(Event::Resign, &Bytes::new())?;
        let deadline = self.shared.options.clock.monotonic() + RESIGN_TIMEOUT;
        while self.shared.state.lock().node.is_calling() {
            let left = deadline.saturating_sub(self.shared.options.clock.monotonic());
            match within(left, self.inputs.recv()).await {
                Some(Some(input)) => self.handle(input)?,
                _ => return Ok(()),
            }
        }
        Ok(())
    }

    fn handle(&mut self, input: Input) -> Result<(), DriveError> {
        match input {
            Input::Request(request, max_bytes, reply) => {
                self.next_ticket += 1;
                self.owed.insert(self.next_ticket, Owed { reply, max_bytes });
                self.step(Event::Request(self.next_ticket, request), &Bytes::new())
            }
            Input::LeaderAddress(epoch, address) => {
                self.shared.state.lock().found_leader(epoch, address);
                Ok(())
            }
            Input::Response(from, call, answer) => {
                if let (Some(_), Some(address)) = (answer.response.leader, answer.leader_address) {
                    self.shared.state.lock().found_leader(answer.response.epoch, address);
                }
                {
                    let mut state = self.shared.state.lock();
                    state.ended = state.ended.filter(|ended| *ended != from);
                }
                self.seen.insert(from);
                self.report(from, &answer.response);
                self.step(Event::Response(from, call, answer.response), &answer.data)
            }
            Input::Rival(from, call) => {
                let problem = "leads another quorum with this cluster's id and is ignored. If it has \
                               a new disk, move its data away and format it with \
                               --no-initial-controllers";
                self.report_problem(from, problem);
                self.step(Event::Lost(from, call), &Bytes::new())?;
                self.step(Event::Ended(from), &Bytes::new())
            }
            Input::Unauthenticated(from, call, cause) => {
                {
                    // The transport has logged it.
                    let mut state = self.shared.state.lock();
                    let (host, port) = state.address(from).unwrap_or_default();
                    let problem =
                        format!("authentication with {} failed: {cause}", HostPort(&host, port));
                    state.problems.insert(from, problem);
                }
                self.handle(Input::Lost(from, call, false))
            }
            Input::Lost(from, call, is_refused) => {
                let before = self.refused.filter(|_| is_refused);
                self.refused = is_refused.then_some(from);
                self.step(Event::Lost(from, call), &Bytes::new())?;
                if before == Some(from) && self.shared.options.detects_failures {
                    // Its process has ended, so there is no need to wait for a timeout.
                    if self.seen.contains(&from) {
                        // Any other may have ended with all nodes, and its broker must wait for its turn.
                        self.shared.state.lock().ended = Some(from);
                    }
                    return self.step(Event::Ended(from), &Bytes::new());
                }
                Ok(())
            }
        }
    }

    /// Logs an error that only an operator can resolve, such as a node of another cluster.
    fn report(&self, from: BrokerId, response: &Response) {
        let (me, error) = (self.shared.me.id, response.error);
        let is_expected = matches!(
            error,
            ErrorCode::None
                | ErrorCode::NotLeaderOrFollower
                | ErrorCode::FencedLeaderEpoch
                | ErrorCode::UnknownLeaderEpoch
                | ErrorCode::BrokerNotAvailable
                | ErrorCode::SnapshotNotFound
        );
        let state = self.shared.state.lock();
        let is_twin = response.leader == Some(me)
            && response.epoch >= state.node.epoch()
            && state.node.leader() != Some(me);
        drop(state);
        let problem = match (is_expected, is_twin) {
            (false, _) if error == ErrorCode::InvalidVoterKey => format!(
                "is not voter {from} (INVALID_VOTER_KEY). If it has a new disk, replace the voter \
                 with `ottla metadata-quorum`: remove-controller, then add-controller"
            ),
            (false, _) => format!("refuses requests with {}", error.name()),
            (true, true) => format!("knows a leader that has the same node.id={me}"),
            (true, false) => return,
        };
        self.report_problem(from, &problem);
    }

    fn report_problem(&self, from: BrokerId, problem: &str) {
        let mut state = self.shared.state.lock();
        let (host, port) = state.address(from).unwrap_or_default();
        let problem = format!("the controller at {} {problem}", HostPort(&host, port));
        if state.problems.insert(from, problem.clone()).as_ref() != Some(&problem) {
            error!("Problem in the metadata quorum: {problem}");
        }
    }

    /// Passes an event with its data to the node and carries out the results.
    fn step(&mut self, event: Event, data: &Bytes) -> Result<(), DriveError> {
        let moment = self.moment();
        let mut state = self.shared.state.lock();
        let was_repairing = state.node.is_repairing();
        let outputs = state.step(moment, event);
        let is_repaired = was_repairing && !state.node.is_repairing();
        drop(state);
        self.carry_out_all(outputs, data)?;
        if is_repaired {
            self.repaired()?;
        }
        Ok(())
    }

    fn moment(&self) -> Moment {
        Moment { now: self.shared.options.clock.monotonic(), random: self.random.next_u64() }
    }

    fn carry_out_all(&mut self, outputs: Vec<Output>, data: &Bytes) -> Result<(), DriveError> {
        for output in outputs {
            self.carry_out(output, data)?;
        }
        let standing = self.shared.state.lock().standing();
        self.standing.send_if_modified(|known| {
            let is_new = *known != standing;
            *known = standing;
            is_new
        });
        Ok(())
    }

    fn carry_out(&mut self, output: Output, data: &Bytes) -> Result<(), DriveError> {
        match output {
            Output::Persist(election) => Ok(self.persist(&election)?),
            Output::BeginRepair(former) => {
                let Shared { options, dir, .. } = &*self.shared;
                let noted = begin_repair(&**options.files.disk(), dir, former);
                Ok(noted.map_err(|source| self.sync_error(source))?)
            }
            Output::Send(to, call, request) => {
                if let Request::Fetch(fetch) = &request
                    && fetch.offset > self.synced
                {
                    // It confirms all earlier records, also those that this node has appended as
                    // leader just before another was elected.
                    self.sync(fetch.offset)?;
                }
                let state = self.shared.state.lock();
                let (address, voters) = (state.address(to), state.membership.voters().keys());
                drop(state);
                match address {
                    Some(address) => self.peers.send(to, call, request, address, voters),
                    None => return self.step(Event::Lost(to, call), &Bytes::new()),
                }
                Ok(())
            }
            Output::Respond(ticket, response) => {
                if let Some(Owed { reply, max_bytes }) = self.owed.remove(&ticket) {
                    // The other node may have disconnected.
                    let _ = reply.send(self.complete(response, max_bytes));
                }
                Ok(())
            }
            Output::BeginEpoch => Ok(self.begin_epoch()?),
            Output::Append => {
                self.append(data)?;
                self.changed()
            }
            Output::Truncate(end) => {
                self.truncate(end)?;
                self.changed()
            }
            Output::AppendSnapshot(id, position) => Ok(self.append_snapshot(id, position, data)?),
            Output::InstallSnapshot(id) => self.install_snapshot(id),
            Output::Committed(high_watermark) => {
                let mut state = self.shared.state.lock();
                state.membership.forget_before(high_watermark);
                if state.standing().leads_from.is_some() {
                    state.activity.committed(high_watermark, self.shared.options.clock.monotonic());
                }
                drop(state);
                self.committed.send_replace(high_watermark);
                Ok(())
            }
            Output::Fail(fault) => Err(fault.into()),
        }
    }

    fn persist(&self, election: &ElectionState) -> Result<(), RaftError> {
        let Shared { options, dir, state, .. } = &*self.shared;
        let membership = state.lock().membership.clone();
        let disk = &**options.files.disk();
        vote_file::write(disk, dir, election, membership.kraft_version(), membership.voters())
            .map_err(|source| RaftError::Vote { path: dir.clone(), source })
    }

    // ── damage ──────────────────────────────────────────────────────────────

    /// Settles a suspicion. The node hears of a cut before anything else can be appended.
    fn examine(&mut self) -> Result<(), DriveError> {
        let moment = self.moment();
        let mut state = self.shared.state.lock();
        let former = self.shared.examine(&mut state)?;
        let outputs = former.map(|former| state.step(moment, Event::Damaged(former)));
        self.synced = self.synced.min(state.log.log_end_offset());
        drop(state);
        self.carry_out_all(outputs.unwrap_or_default(), &Bytes::new())?;
        self.resume_replay();
        Ok(())
    }

    fn repaired(&self) -> Result<(), RaftError> {
        let Shared { options, dir, .. } = &*self.shared;
        end_repair(&**options.files.disk(), dir).map_err(|source| self.sync_error(source))?;
        info!("The metadata log is repaired: this node has caught up with the leader");
        self.resume_replay();
        Ok(())
    }

    /// A replay that has stopped at damage waits for a change of the high watermark.
    fn resume_replay(&self) {
        self.committed.send_if_modified(|_| true);
    }

    /// Must return before records from `end` on are removed.
    fn lower_mark(&self, end: Offset) -> Result<(), RaftError> {
        let Shared { options, dir, state, .. } = &*self.shared;
        let lowered = state.lock().mark.lower(&**options.files.disk(), dir, end);
        lowered.map_err(|source| self.sync_error(source))
    }

    fn sync_error(&self, source: io::Error) -> RaftError {
        RaftError::Sync { path: self.shared.dir.clone(), source }
    }

    /// Logs once that the leader serves damaged data. Kafka does not notice that itself.
    fn refuse(&self, what: &str) {
        let leader = self.shared.state.lock().node.leader();
        if let Some(leader) = leader {
            let problem = format!("sends {what}. If that goes on, stop it, so that another leads");
            self.report_problem(leader, &problem);
        }
    }

    // ── the leader's log ────────────────────────────────────────────────────

    /// Starts an epoch with a control batch. It contains the voters if they are not in the log yet,
    /// or if this node's listeners have changed.
    fn begin_epoch(&self) -> Result<(), RaftError> {
        let Shared { me, options, rules, .. } = &*self.shared;
        let myself = self.shared.myself();
        let mut state = self.shared.state.lock();
        let State { node, log, membership, activity, .. } = &mut *state;
        let voters: Vec<BrokerId> = membership.voters().iter().map(|voter| voter.key.id).collect();
        let mut records = vec![Control::LeaderChange(me.id, voters)];
        let (offset, epoch) = (log.log_end_offset(), node.epoch());
        let level = membership.kraft_version();
        if level > 0 && membership.voters().contains(*me) {
            let never_written = membership.changed_at() == Offset::NONE;
            if never_written || membership.voters().get(me.id) != Some(&myself) {
                let voters = membership.voters().updated(myself.clone());
                records.push(Control::KRaftVersion(level));
                records.push(Control::Voters(voters.clone()));
                membership.learn(offset + 2, None, Some(voters));
            }
        }
        let batch = control_batch(offset, epoch, options.clock.wall(), &records)?;
        log.append_as_leader(batch, epoch, AppendOrigin::RaftLeader, rules)?;
        activity.began_epoch(offset..log.log_end_offset());
        state.described = VoterSet::new([myself]);
        state.leading = Some(Leading { epoch, start: offset });
        Ok(())
    }

    /// Syncs what the leader has appended.
    fn sync_appended(&mut self) -> Result<(), DriveError> {
        let end = self.shared.state.lock().log.log_end_offset();
        if self.shared.state.lock().failed {
            return Err(RaftError::Closed.into());
        }
        if end > self.synced {
            // Followers fetch the records while they are synced here.
            self.step(Event::Appended, &Bytes::new())?;
            self.sync(end)?;
            self.step(Event::Synced(end), &Bytes::new())?;
        }
        Ok(())
    }

    fn sync(&mut self, end: Offset) -> Result<(), RaftError> {
        let mut next = self.shared.state.lock().log.begin_flush(end)?;
        while let Some(flush) = next {
            flush.run().map_err(|source| self.sync_error(source))?;
            let Shared { options, state, .. } = &*self.shared;
            let State { log, mark, .. } = &mut *state.lock();
            log.finish_flush(&flush);
            mark.raise_when_due(&**options.files.disk(), log, options.clock.monotonic());
            next = log.continue_flush(flush)?;
        }
        self.synced = end;
        Ok(())
    }

    // ── the follower's log ──────────────────────────────────────────────────

    /// Appends records of the leader.
    fn append(&self, records: &Bytes) -> Result<(), DriveError> {
        let mut state = self.shared.state.lock();
        let State { node, log, membership, activity, .. } = &mut *state;
        let before = log.log_end_offset();
        let records = &records.slice(..sound_prefix(log, records));
        if records.is_empty() {
            drop(state);
            self.refuse(&format!("a damaged batch at offset {before}"));
            return Ok(());
        }
        if let Err(error) = log.append_as_follower(records.clone(), node.epoch()) {
            log.check_online().map_err(RaftError::Log)?;
            drop(state);
            if let AppendError::Log(LogError::Corrupt { .. }) = error {
                self.shared.suspect(&error);
            }
            // The next fetch requests them again.
            warn!(%error, "records of the metadata quorum's leader are invalid");
            return Ok(());
        }
        activity.fetched(before..log.log_end_offset());
        for batch in batches(records) {
            let batch = batch.map_err(|error| OpenError::Batch { offset: before, error })?;
            if batch.header().last_offset() < log.log_end_offset() {
                learn_control(membership, &batch)?;
            }
        }
        drop(state);
        self.shared.grew(records.len());
        Ok(())
    }

    fn truncate(&mut self, end: Offset) -> Result<(), RaftError> {
        self.lower_mark(end)?;
        let mut state = self.shared.state.lock();
        match state.log.truncate_to(end, Order::LeaderDiverges) {
            Ok(_) => info!("The metadata log is truncated to offset {end}"),
            // Nothing has changed, and the leader will ask again.
            Err(error @ LogError::Corrupt { .. }) if state.log.check_online().is_ok() => {
                drop(state);
                self.shared.suspect(&error);
                return Ok(());
            }
            Err(error) => return Err(error.into()),
        }
        state.membership.truncate(end);
        self.synced = self.synced.min(end);
        Ok(())
    }

    /// The follower's log has changed: makes the change durable before the node confirms it.
    fn changed(&mut self) -> Result<(), DriveError> {
        let end = self.shared.state.lock().log.log_end_offset();
        self.sync(end)?;
        self.step(Event::Synced(end), &Bytes::new())
    }

    fn append_snapshot(
        &mut self,
        id: SnapshotId,
        position: u64,
        part: &Bytes,
    ) -> Result<(), RaftError> {
        if position == 0 {
            // The previous copy deletes its file, which can have the same name.
            self.copy = None;
            let Shared { options, dir, .. } = &*self.shared;
            self.copy = Some(SnapshotCopy::create(options.files.disk(), dir, id)?);
        }
        self.copy.iter_mut().try_for_each(|copy| copy.append(part))?;
        Ok(())
    }

    fn install_snapshot(&mut self, id: SnapshotId) -> Result<(), DriveError> {
        let Some(copy) = self.copy.take() else { return Err(RaftError::Closed.into()) };
        self.lower_mark(id.end_offset)?;
        let (size, control) = match copy.finish() {
            Ok(copied) => copied,
            Err(error @ SnapshotError::Disk { .. }) => return Err(RaftError::from(error).into()),
            Err(_) => {
                self.refuse(&format!("a damaged snapshot {}", id.file_name()));
                return self.step(Event::SnapshotRefused, &Bytes::new());
            }
        };
        let timestamp = control.timestamp.unwrap_or(Timestamp::NONE);
        info!("Copied the metadata snapshot {}", id.file_name());
        let mut state = self.shared.state.lock();
        state
            .log
            .truncate_fully_and_start_at(id.end_offset, Order::Replaced)
            .map_err(RaftError::Log)?;
        state.snapshots.insert(id, SnapshotFacts { size, timestamp });
        state.membership.truncate(Offset::ZERO);
        state.membership.learn(id.end_offset + -1, control.kraft_version, control.voters);
        drop(state);
        self.synced = id.end_offset;
        self.changed()
    }

    // ── responses ───────────────────────────────────────────────────────────

    /// Adds data and the leader's address to a response.
    fn complete(&self, mut response: Response, max_bytes: usize) -> Answer {
        let data = match &mut response.body {
            Body::Fetch { found: Found::Records(from), .. } => self.records(*from, max_bytes),
            Body::Snapshot { id, position, len, size } => {
                let part = self.snapshot_part(*id, *position, max_bytes);
                part.map(|(part, total)| {
                    (*len, *size) = (part.len() as u64, total);
                    part
                })
            }
            _ => Ok(Bytes::new()),
        };
        let data = data.unwrap_or_else(|error| {
            response.error = self.unreadable(&response.body, &error);
            response.body = Body::Empty;
            Bytes::new()
        });
        if let Body::Snapshot { position, size, .. } = response.body
            && position >= size
        {
            (response.error, response.body) = (ErrorCode::PositionOutOfRange, Body::Empty);
        }
        let leader_address = response.leader.and_then(|leader| self.shared.address(leader));
        Answer { response, data, leader_address }
    }

    /// The error for a node whose data cannot be read.
    fn unreadable(&self, wanted: &Body, error: &io::Error) -> ErrorCode {
        let (code, is_unexplained) = match (wanted, error.kind()) {
            // Damage is logged when it has been examined, and the other node need only try again.
            (_, io::ErrorKind::InvalidData) => (ErrorCode::BrokerNotAvailable, false),
            // A newer snapshot may just have replaced it.
            (Body::Snapshot { id, .. }, io::ErrorKind::NotFound) => {
                (ErrorCode::SnapshotNotFound, self.shared.state.lock().snapshots.contains_key(id))
            }
            _ => (ErrorCode::UnknownServerError, true),
        };
        if is_unexplained {
            warn!(%error, "cannot read the metadata log for another node");
        }
        code
    }

    fn records(&self, from: Offset, max_bytes: usize) -> io::Result<Bytes> {
        let read = self.shared.read_sound(from, Offset(i64::MAX), max_bytes);
        let bytes = read.map_err(io::Error::other)?;
        // Replicas end with whole batches.
        let first = bytes.as_ref().and_then(|bytes| batches(bytes).flatten().next());
        if first.is_none_or(|batch| batch.header().base_offset != from) {
            self.shared.suspect(&format_args!("no sound batch begins at offset {from}"));
        }
        Ok(bytes.ok_or(io::ErrorKind::InvalidData)?)
    }

    fn snapshot_part(
        &self,
        id: SnapshotId,
        position: u64,
        max_bytes: usize,
    ) -> io::Result<(Bytes, u64)> {
        let Shared { options, dir, .. } = &*self.shared;
        let path = dir.join(id.file_name());
        if position == 0 {
            // Later damage makes the other node refuse its copy and begin again.
            match read_snapshot(&**options.files.disk(), &path, |_| Ok(())) {
                Ok(_) => {}
                Err(SnapshotError::Disk { source, .. }) => return Err(source),
                Err(error) => {
                    self.shared.suspect(&error);
                    return Err(io::ErrorKind::InvalidData.into());
                }
            }
        }
        let file = options.files.disk().open(&path, ottla_system::sys::disk::Open::Read)?;
        let size = file.len()?;
        let left = usize::try_from(size.saturating_sub(position)).unwrap_or(usize::MAX);
        let mut part = vec![0; left.min(max_bytes)];
        file.read_exact_at(&mut part, position)?;
        Ok((part.into(), size))
    }
}
