//! Chooses the log of a partition that has several folders at the start, or only the copy of a move.
//!
//! A crash during a move leaves such folders, but so does an operator who moves files or brings back
//! an old disk. The two cannot be told apart, so nothing is deleted here.

use std::path::Path;
use std::sync::Arc;

use ottla_system::sys::disk::{Disk, is_busy, read_small_file};
use ottla_system::sys::predecessor::retry_while;
use ottla_system::sys::removal::Finding;
use ottla_types::directory::{LOST, UNASSIGNED, is_reserved};
use ottla_types::{DirectoryId, Offset, SortedMap, TopicId, TopicPartition};

use super::LogStore;
use super::directory::LogDirectory;
use super::loading::{DirectoryContents, DirectoryOf, TopicOf};
use crate::log::checkpoint_text::decode_partition_metadata;
use crate::log::file_names::{FileKind, PARTITION_METADATA, Phase, SegmentFile};

/// `partition.metadata` has two short lines.
const MAX_METADATA_BYTES: usize = 1024;

type Listing<'d> = (&'d Arc<LogDirectory>, DirectoryContents);

/// A folder of a partition.
struct Folder {
    /// Index of its log directory among those that were listed.
    at: usize,
    directory: DirectoryId,
    name: String,
    is_future: bool,
    /// It belongs to an earlier topic of the same name.
    is_stray: bool,
    has_topic_id: bool,
    /// Size of its segments; `None` if it has never had a record.
    bytes: Option<u64>,
}

impl LogStore {
    /// Leaves one log for each partition in `lists`, except where [`choose`] finds none.
    pub(super) fn settle_duplicates(
        &self,
        lists: &mut [Listing<'_>],
        topic_of: &TopicOf<'_>,
        directory_of: &DirectoryOf<'_>,
    ) {
        for (name, mut folders) in unsettled(lists) {
            // A directory that cannot be read is offline from now on.
            folders.retain_mut(|folder| self.measure(lists[folder.at].0, folder).is_ok());
            for folder in &mut folders {
                let found =
                    topic_id_in(&*self.options.disk, &lists[folder.at].0.path().join(&folder.name));
                folder.has_topic_id = found.is_some();
                folder.is_stray = found.is_some() && topic_of(&name, found).is_none();
            }
            let assigned = directory_of(&name);
            let Some(kept) = choose(&folders, assigned, self.all_online()) else { continue };
            for other in folders.iter().filter(|it| !it.is_future && !std::ptr::eq(*it, kept)) {
                let (directory, found) = &mut lists[other.at];
                found.current.retain(|current| *current != name);
                let path = directory.path().join(&other.name);
                let why = if other.is_stray { Finding::NotInMetadata } else { Finding::Duplicate };
                // An error takes the directory offline, which is reported.
                let _ = self.set_aside(directory, &name, &path, why);
                if other.bytes > kept.bytes && !other.is_stray {
                    self.incomplete.lock().insert(name.clone());
                }
            }
            if kept.is_future {
                self.adopt_future(&mut lists[kept.at], name, &kept.name);
            } else if let Some(copy) = folders.iter().find(|it| it.is_future && it.at == kept.at) {
                self.set_aside_overtaken_future(&mut lists[kept.at], &name, &copy.name);
                if copy.bytes > kept.bytes && !copy.is_stray {
                    self.incomplete.lock().insert(name.clone());
                }
            }
        }
    }

    fn measure(&self, directory: &LogDirectory, folder: &mut Folder) -> std::io::Result<()> {
        let path = directory.path().join(&folder.name);
        folder.bytes = directory.attempt(|| size_of_records(&*self.options.disk, &path))?;
        Ok(())
    }

    /// Sets aside a copy in the directory of its own log, which was moved there by hand. A directory
    /// has one entry for each partition in its checkpoints, and that is the copy's.
    fn set_aside_overtaken_future(
        &self,
        listing: &mut Listing<'_>,
        name: &TopicPartition,
        folder: &str,
    ) {
        let (directory, found) = listing;
        found.futures.retain(|(_, known)| known != folder);
        found.moved_here.push(name.clone());
        // An error takes the directory offline, which is reported.
        let _ = self.set_aside(directory, name, &directory.path().join(folder), Finding::Duplicate);
    }

    /// Notes the logs whose directory, according to the metadata, is gone. They were moved by hand:
    /// a broker creates no log in place of a lost one before the metadata say that it is lost.
    pub(super) fn note_rescued_logs(
        &self,
        lists: &mut [Listing<'_>],
        directory_of: &DirectoryOf<'_>,
    ) {
        let is_gone = |id: DirectoryId| !is_reserved(id) && self.online().all(|it| it.id() != id);
        for (_, found) in lists {
            let rescued =
                found.current.iter().filter(|name| directory_of(name).is_some_and(is_gone));
            found.moved_here.extend(rescued.cloned());
        }
    }

    /// Makes a copy the log. Nothing shows that it was complete.
    fn adopt_future(&self, listing: &mut Listing<'_>, name: TopicPartition, folder: &str) {
        let (directory, found) = listing;
        let (from, to) = (directory.path().join(folder), directory.path().join(name.to_string()));
        tracing::warn!("Recovering abandoned future log for {name} at {}", from.display());
        found.futures.retain(|(_, known)| known != folder);
        let renamed = directory.attempt(|| {
            retry_while(is_busy, || self.options.disk.rename(&from, &to))?;
            self.options.disk.sync_dir(directory.path())
        });
        if renamed.is_ok() {
            self.incomplete.lock().insert(name.clone());
            found.current.push(name);
        }
    }
}

/// Size of the segments in a folder; `None` if it has never had a record.
pub(super) fn size_of_records(disk: &dyn Disk, folder: &Path) -> std::io::Result<Option<u64>> {
    let entries = disk.list(folder)?;
    let sizes = entries.iter().filter_map(|entry| {
        let file = SegmentFile::parse(&entry.name)?;
        let is_segment = file.kind == FileKind::Log && file.phase != Phase::Deleted;
        (is_segment && (entry.len > 0 || file.offset > Offset::ZERO)).then_some(entry.len)
    });
    Ok(sizes.reduce(u64::saturating_add))
}

pub(super) fn topic_id_in(disk: &dyn Disk, folder: &Path) -> Option<TopicId> {
    let path = folder.join(PARTITION_METADATA);
    let bytes = read_small_file(disk, &path, MAX_METADATA_BYTES).ok()??;
    decode_partition_metadata(str::from_utf8(&bytes).ok()?).ok()
}

/// The folders of partitions that have anything else than exactly one log.
fn unsettled(lists: &[Listing<'_>]) -> SortedMap<TopicPartition, Vec<Folder>> {
    let mut all = SortedMap::<_, Vec<_>>::new();
    for (at, (directory, found)) in lists.iter().enumerate() {
        let current = found.current.iter().map(|name| (name, name.to_string(), false));
        let futures = found.futures.iter().map(|(name, folder)| (name, folder.clone(), true));
        for (partition, name, is_future) in current.chain(futures) {
            let folder = Folder {
                at,
                directory: directory.id(),
                name,
                is_future,
                is_stray: false,
                has_topic_id: false,
                bytes: None,
            };
            all.entry(partition.clone()).or_default().push(folder);
        }
    }
    all.retain(|_, folders| !matches!(folders[..], [Folder { is_future: false, .. }]));
    all
}

/// The folder that is the log. One of another topic never wins over one of this topic, nor one without
/// records over one with records. Of several with
/// records, that in the `assigned` directory counts, since a move informs the controller before it
/// renames anything. A copy replaces a log that is missing or empty, unless a directory is offline,
/// which may contain the log.
fn choose(folders: &[Folder], assigned: Option<DirectoryId>, all_online: bool) -> Option<&Folder> {
    let rank = |folder: &Folder| (!folder.is_stray, folder.bytes.is_some(), !folder.is_future);
    let usable = || folders.iter().filter(|folder| all_online || !folder.is_future);
    let highest = usable().map(rank).max()?;
    let mut best = usable().filter(|folder| rank(folder) == highest);
    // A lost replica is compared with the others before it leads, and the logs of a replica that was
    // removed are all stray. A directory that fills up leaves an empty folder of a new replica.
    let is_new = assigned == Some(UNASSIGNED) && best.clone().all(|folder| folder.bytes.is_none());
    if best.clone().count() == 1 || assigned.is_none_or(|it| it == LOST) || is_new {
        return best.max_by_key(|folder| (folder.bytes, folder.has_topic_id));
    }
    best.find(|folder| Some(folder.directory) == assigned)
}
