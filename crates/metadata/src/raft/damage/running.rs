//! Damage that a running node meets: it checks all that it serves, replays or fetches. A bad read is
//! a suspicion, which the driver settles by examining the files as a start does.

use std::fmt::Display;
use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use ottla_records::batch::MAGIC_V2;
use ottla_storage::log::damage::check;
use ottla_storage::log::damage::check::are_sound;
use ottla_storage::log::{Log, LogError, ReadError};
use ottla_types::Offset;
use tracing::{error, warn};

use super::Examination;
use super::segments::{begins_with_data, controls, late_leader_change, may_follow};
use crate::raft::metadata_log::{OpenError, newest_snapshot, open_log};
use crate::raft::node::{LogView as _, Position};
use crate::raft::replica::{Raft, Shared, State};
use crate::raft::sync_mark::SyncMark;
use crate::raft::{SnapshotError, SnapshotId};

/// Minimum time between examinations, which read all files.
const PAUSE: Duration = Duration::from_secs(1);

/// Bad reads of this node's own files.
#[derive(Debug, Default)]
pub(in crate::raft) struct Suspicion {
    /// What the last one since the last examination has found.
    pending: Option<String>,
    /// This node cannot apply the metadata until that is settled.
    stops_replay: bool,
    not_before: Duration,
    /// The damage that a sole voter has reported and could not set aside.
    reported: Vec<String>,
}

impl Raft {
    /// How many damaged files and ranges of the metadata log this process has found.
    pub fn damage_found(&self) -> u64 {
        self.shared.damage_found.load(Ordering::Relaxed)
    }
}

impl Shared {
    /// Lets the driver examine the files.
    pub(in crate::raft) fn suspect(&self, problem: &dyn Display) {
        self.raise(&mut self.state.lock(), problem, false);
    }

    fn raise(&self, state: &mut State, problem: &dyn Display, stops_replay: bool) {
        state.suspicion.pending = Some(problem.to_string());
        state.suspicion.stops_replay |= stops_replay;
        self.work.notify_one();
    }

    /// A replay has stopped at `offset`.
    pub(in crate::raft) fn suspect_at_replay(&self, offset: Offset) {
        let mut state = self.state.lock();
        // Otherwise the damage is known, and was cut off.
        if offset < state.log.log_end_offset() {
            self.raise(&mut state, &format_args!("offset {offset} cannot be replayed"), true);
        }
    }

    /// A replay has failed in a snapshot. False if the cause is no damage.
    pub(in crate::raft) fn suspect_snapshot(&self, id: SnapshotId, error: &SnapshotError) -> bool {
        let mut state = self.state.lock();
        if !state.snapshots.contains_key(&id) {
            // It was set aside meanwhile, unless a newer one has replaced it.
            return newest_snapshot(&state.snapshots).is_none_or(|newest| newest < id);
        }
        if matches!(error, SnapshotError::Disk { .. }) {
            return false;
        }
        self.raise(&mut state, error, true);
        true
    }

    /// Reads at least the batch with the offset `from`, which must be before `end`. `None` if the
    /// batches are damaged, or were cut off because they are.
    pub(in crate::raft) fn read_sound(
        &self,
        from: Offset,
        end: Offset,
        max_bytes: usize,
    ) -> Result<Option<Bytes>, OpenError> {
        let state = self.state.lock();
        if from >= state.log.log_end_offset() {
            return Ok(None);
        }
        let slice = state.log.read(from, end, max_bytes, true);
        let epochs = state.log.epochs().clone();
        drop(state);
        let bytes = match slice.map(|slice| slice.read()) {
            Ok(Ok(bytes)) => Some(bytes),
            Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => None,
            Ok(Err(source)) => return Err(OpenError::Disk { path: self.dir.clone(), source }),
            Err(ReadError::Log(LogError::Corrupt { .. })) => None,
            Err(error) => return Err(error.into()),
        };
        Ok(bytes.filter(|bytes| are_sound(bytes, from, &epochs)))
    }

    /// True if a suspicion should be settled now.
    pub(in crate::raft) fn is_examination_due(&self) -> bool {
        let suspicion = &self.state.lock().suspicion;
        suspicion.pending.is_some() && self.options.clock.monotonic() >= suspicion.not_before
    }

    /// Sets damage aside and opens the log again, which also rebuilds its indexes. If that cuts the
    /// log, returns where it ended.
    pub(in crate::raft) fn examine(
        &self,
        state: &mut State,
    ) -> Result<Option<Position>, OpenError> {
        let disk = &**self.options.files.disk();
        let failed = |source| OpenError::Disk { path: self.dir.clone(), source };
        let problem = state.suspicion.pending.take().unwrap_or_default();
        let stops_replay = std::mem::take(&mut state.suspicion.stops_replay);
        state.suspicion.not_before = self.options.clock.monotonic() + PAUSE;
        let former = (state.view().last_epoch(), state.log.log_end_offset());
        state.log.flush(former.1)?;
        let mut found = Examination::of(disk, &self.dir, former.1).map_err(failed)?;
        let reported = std::mem::take(&mut state.suspicion.reported);
        let new = found.findings.iter().filter(|it| !reported.contains(it)).count();
        self.damage_found.fetch_add(new as u64, Ordering::Relaxed);
        if let Err(error) = found.check_repairable(&self.options) {
            if stops_replay {
                return Err(error);
            }
            if new > 0 {
                error!(
                    "The metadata log is damaged: {}. Do not stop this node before it has replaced \
                     these records with a snapshot of the metadata in its memory",
                    found.findings.join("; ")
                );
            }
            state.suspicion.reported = found.findings;
            self.request_snapshot();
            return Ok(None);
        }
        if found.findings.is_empty() {
            warn!("The indexes of the metadata log are rebuilt, because {problem}");
        }
        if let Some(loss) = &mut found.loss {
            loss.former = former;
        }
        state.log.retire();
        found.set_aside(disk).map_err(failed)?;
        state.log = open_log(&self.options, &self.dir, &found.snapshots)?;
        state.mark = SyncMark::find(&disk.list(&self.dir).map_err(failed)?);
        state.membership.truncate(state.log.log_end_offset());
        state.snapshots = found.snapshots;
        Ok(found.loss.map(|loss| loss.former))
    }
}

/// The length of the first batches in a leader's response that are sound and continue the log.
pub(in crate::raft) fn sound_prefix(log: &Log, bytes: &[u8]) -> usize {
    let mut next = log.log_end_offset();
    let mut epoch = log.epochs().latest().map(|entry| entry.epoch);
    let (mut rest, mut late) = (bytes, None);
    check::sound_prefix(bytes, |batch| {
        let (header, own) = (batch.header(), batch.header().leader_epoch);
        if begins_with_data(epoch, header) {
            late = late_leader_change(rest);
        }
        rest = &rest[batch.bytes().len()..];
        header.magic == MAGIC_V2
            && header.base_offset == std::mem::replace(&mut next, header.next_offset())
            && epoch.replace(own).is_none_or(|it| may_follow(it, header, &controls(batch), late))
    })
}
