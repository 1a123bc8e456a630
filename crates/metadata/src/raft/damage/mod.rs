//! Damage in `__cluster_metadata-0`: finds it, and decides what it costs.
//!
//! | what is damaged | result |
//! |---|---|
//! | the end of the log, as a power failure tears it, after the [`SyncMark`] | no damage: it was never confirmed, and is cut |
//! | indexes, `leader-epoch-checkpoint` | they are rebuilt whenever the log is opened |
//! | the log before a sound snapshot, or a snapshot that the log replaces | it is set aside; nothing is lost |
//! | `quorum-state` | it is set aside; see `node/recovery.rs` |
//! | any other record | a [`Loss`]: the rest of the log is set aside and fetched again; see `node/repair.rs` |
//!
//! [`Examination`] only reads. `set_aside.rs` changes the files, and `running.rs` does both when a
//! running node meets damage.

mod running;
mod segments;
mod set_aside;
mod tear;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};

use ottla_storage::log::checkpoint_text::decode_partition_metadata;
use ottla_storage::log::file_names::{
    METADATA_LOG, MetadataSnapshot, PARTITION_METADATA, QUORUM_STATE, SnapshotPhase,
};
use ottla_system::sys::disk::{Disk, Entry, read_small_file};
use ottla_types::{LeaderEpoch, Offset, Sort as _};

pub(super) use self::running::{Suspicion, sound_prefix};
use self::segments::{Gap, Place, Survey};
pub(super) use self::set_aside::{begin_repair, end_repair, repair_in_progress};
use super::metadata_log::{MetadataLogOptions, OpenError, newest_snapshot};
use super::node::{ElectionState, Position};
use super::snapshot_file::{SnapshotError, read_snapshot};
use super::snapshots::{SnapshotFacts, SnapshotId, Snapshots};
use super::sync_mark::SyncMark;
use super::{METADATA_TOPIC_ID, VoterSet, vote_file};

/// The former position of a log whose end is lost. No candidate reaches it.
const UNKNOWN: Position = (LeaderEpoch(i32::MAX), Offset(i64::MAX));

/// Maximum size of the text files that are compared with the log.
const MAX_TEXT_BYTES: usize = 64 << 20;

/// What an operator can do if a damaged voter finds no leader.
pub(super) const WITHOUT_LEADER: &str = "If the other controllers cannot elect a leader, stop all \
    nodes and replace __cluster_metadata-0 with that of the node with the newest sound log, which \
    can be a broker. Removing the *.repair files there instead gives up what only this node had";

/// Checks the metadata log and its snapshots in a log directory of a stopped node, and changes
/// nothing. Returns a line for each damage, with file and offsets.
pub fn verify(disk: &dyn Disk, directory: &Path) -> io::Result<Vec<String>> {
    let dir = directory.join(METADATA_LOG);
    if !disk.exists(&dir) {
        return Ok(Vec::new());
    }
    Ok(Examination::of(disk, &dir, Offset::ZERO)?.findings)
}

/// The state of the files.
#[derive(Debug, Default)]
pub(super) struct Examination {
    dir: PathBuf,
    /// A line for each damage.
    pub(super) findings: Vec<String>,
    /// The sound snapshots.
    pub(super) snapshots: Snapshots,
    /// The newest voters in any sound batch or snapshot.
    voters: Option<VoterSet>,
    /// The names of damaged files that are no segments.
    files: Vec<String>,
    /// The snapshots among them.
    damaged_snapshots: Vec<SnapshotId>,
    /// Present if the log has gaps that the newest snapshot covers.
    new_start: Option<NewStart>,
    loss: Option<Loss>,
}

/// Where the log continues its newest snapshot.
#[derive(Clone, Copy, Debug)]
enum NewStart {
    /// With the batch that has this place and base offset.
    At(Place, Offset),
    /// It has no later records.
    Nowhere,
}

/// Records that may be committed are missing.
#[derive(Clone, Copy, Debug)]
struct Loss {
    /// The first of them.
    offset: Offset,
    /// Where the sound part of the log ends, if anything follows it.
    place: Option<Place>,
    /// Where the log ended before; [`UNKNOWN`] if its end is damaged.
    former: Position,
}

impl Examination {
    /// Reads all files of the folder. The caller may know that the log was synced up to `synced`.
    pub(super) fn of(disk: &dyn Disk, dir: &Path, synced: Offset) -> io::Result<Self> {
        let entries = disk.list(dir)?;
        let mut this = Self { dir: dir.to_owned(), ..Self::default() };
        this.check_snapshots(disk, &entries)?;
        let synced = synced.max(SyncMark::find(&entries).offset());
        let mut survey = Survey::of(disk, dir, &entries, this.snapshot_end(), synced)?;
        this.voters = survey.voters.take().or(this.voters);
        this.judge(&survey, synced);
        this.check_vote(disk, &survey)?;
        let topic = read_text(disk, &dir.join(PARTITION_METADATA))?;
        let topic = topic.and_then(|text| decode_partition_metadata(&text).ok());
        if topic.is_some_and(|topic| topic != METADATA_TOPIC_ID) {
            this.damaged_file(PARTITION_METADATA, "has the id of another topic");
        }
        Ok(this)
    }

    /// Fails if records are lost that no other node can have.
    pub(super) fn check_repairable(&self, options: &MetadataLogOptions) -> Result<(), OpenError> {
        let Some(loss) = self.loss else { return Ok(()) };
        let voters = self.voters.as_ref().unwrap_or(&options.static_voters);
        let has_others = match voters.len() {
            0 => !options.bootstrap_servers.is_empty(),
            _ => voters.iter().any(|voter| voter.key.id != options.node_id),
        };
        if has_others {
            return Ok(());
        }
        Err(OpenError::Damaged { findings: self.findings.join("; "), way_on: self.way_on(loss) })
    }

    /// What the operator of a sole voter can do.
    fn way_on(&self, loss: Loss) -> String {
        let restore = format!(
            "Replace {} with that of a broker or with a backup (docs/operate/disks.md)",
            self.dir.display()
        );
        if loss.offset == Offset::ZERO || !self.damaged_snapshots.is_empty() {
            return restore;
        }
        let cut = loss.place.map_or_default(|Place { segment, position }| {
            let file = segments::name(segment);
            format!("run `truncate -s {position} {file}` there, and remove later *.log files and ")
        });
        let cut = if cut.is_empty() { "remove ".to_owned() } else { cut };
        format!(
            "{restore}. Or give up all changes from offset {} on, which sets the logs of newer \
             topics aside: keep a copy of the folder, {cut}*.snapshot",
            loss.offset
        )
    }

    fn snapshot_end(&self) -> Offset {
        newest_snapshot(&self.snapshots).map_or(Offset::ZERO, |id| id.end_offset)
    }

    fn damaged_file(&mut self, name: &str, problem: &str) {
        self.findings.push(format!("{}: {problem}", self.dir.join(name).display()));
        self.files.push(name.to_owned());
    }

    fn check_snapshots(&mut self, disk: &dyn Disk, entries: &[Entry]) -> io::Result<()> {
        let named = |entry: &Entry| Some((MetadataSnapshot::parse(&entry.name)?, entry.len));
        let mut found: Vec<_> = entries.iter().filter_map(named).collect();
        found.retain(|(name, _)| name.phase == SnapshotPhase::Live);
        found.order();
        for (name, size) in found {
            let id = SnapshotId { end_offset: name.end_offset, epoch: name.epoch };
            let path = self.dir.join(id.file_name());
            let read = read_snapshot(disk, &path, |_| Ok(())).and_then(|control| {
                let timestamp = control.timestamp.ok_or(SnapshotError::NoHeader { path })?;
                Ok((timestamp, control.voters))
            });
            match read {
                Ok((timestamp, voters)) => {
                    self.snapshots.insert(id, SnapshotFacts { size, timestamp });
                    self.voters = voters.or_else(|| self.voters.take());
                }
                Err(SnapshotError::Disk { source, .. }) => return Err(source),
                Err(error) => {
                    let end = id.end_offset;
                    self.findings.push(format!("{error} (snapshot of the offsets before {end})"));
                    self.files.push(id.file_name());
                    self.damaged_snapshots.push(id);
                }
            }
        }
        Ok(())
    }

    /// Decides which part of the log stays.
    fn judge(&mut self, survey: &Survey, synced: Offset) {
        let snapshot_end = self.snapshot_end();
        let is_covered = |gap: &Gap| gap.to.is_some_and(|to| to <= snapshot_end);
        let covered = survey.gaps.iter().rposition(is_covered).map_or(0, |last| last + 1);
        let (covered, open) = survey.gaps.split_at(covered);
        let first = open.first();
        if !covered.is_empty() {
            let start = survey.after_snapshot;
            let start = start.filter(|(place, _)| first.is_none_or(|gap| *place < gap.place));
            self.new_start =
                Some(start.map_or(NewStart::Nowhere, |(at, base)| NewStart::At(at, base)));
        }
        // Nothing after a tear was synced.
        let before_tear = open.iter().take_while(|gap| !gap.is_tear);
        let damage = covered.iter().filter(|gap| !gap.is_tear).chain(before_tear);
        self.findings.extend(damage.map(|gap| gap.describe(&self.dir)));

        let end = first.map_or(survey.end, |gap| gap.from).max(snapshot_end);
        let required = self.damaged_snapshots.iter().map(|id| id.end_offset).fold(synced, Ord::max);
        let is_damaged = first.is_some_and(|gap| !gap.is_tear);
        if !is_damaged && end < required {
            let (dir, last) = (self.dir.display(), required + -1);
            self.findings.push(format!("{dir}: offsets {end} to {last} are missing at the end"));
        }
        // Only the first leader needs the bootstrap records.
        let is_new = snapshot_end == Offset::ZERO && !survey.has_metadata;
        let lacks_bootstrap = is_new && self.damaged_snapshots.contains(&SnapshotId::BOOTSTRAP);
        if is_damaged || end < required || lacks_bootstrap {
            let former = survey.last_epoch().map(|epoch| (epoch, survey.end));
            let former = former.filter(|_| survey.end >= required.max(snapshot_end));
            let place = first.map(|gap| gap.place);
            self.loss = Some(Loss { offset: end, place, former: former.unwrap_or(UNKNOWN) });
        }
    }

    /// The file has no checksum, but a node stores a leader and its epoch before its records.
    fn check_vote(&mut self, disk: &dyn Disk, survey: &Survey) -> io::Result<()> {
        let contradicts = |stored: &ElectionState| {
            let Some((epoch, leader)) = survey.last_leader else { return false };
            let has_other_leader = stored.leader.is_some_and(|stored| stored != leader);
            stored.epoch < epoch || (stored.epoch == epoch && has_other_leader)
        };
        match vote_file::read(disk, &self.dir) {
            Ok(stored) if stored == ElectionState::NONE || !survey.gaps.is_empty() => {}
            Ok(stored) if contradicts(&stored) => {
                self.damaged_file(QUORUM_STATE, "its epoch or leader contradicts the log");
            }
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                self.findings.push(error.to_string());
                self.files.push(QUORUM_STATE.to_owned());
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// The contents of a text file; `None` if there is none, or it is no text.
fn read_text(disk: &dyn Disk, path: &Path) -> io::Result<Option<String>> {
    let bytes = read_small_file(disk, path, MAX_TEXT_BYTES)?;
    Ok(bytes.and_then(|bytes| String::from_utf8(bytes).ok()))
}
