//! The one door through which data leaves a node, on its disks and in an object store.
//!
//! Each call that deletes or cuts a file needs an [`Order`], which the code that has seen the order
//! makes and passes down. What a node concludes by itself is a [`Finding`]. That can be wrong, so no
//! such call accepts it: the data is only set aside, until an operator decides.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::disk::{Disk, Open};

/// Ends the name of a file that is set aside. Kafka ignores such files.
pub const DAMAGED_SUFFIX: &str = ".damaged";
/// Number of bytes per read of a copy.
const COPY_BYTES: usize = 1 << 20;

/// Why data may be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// A committed record, newer than this process's registration, deletes the topic.
    TopicDeleted,
    /// Such a record assigns the replica to other brokers.
    ReplicaMoved,
    /// Such a record switches the topic's tiering off, and consents to the deletion of remote records.
    TieringOff,
    /// The records are past the topic's retention, or past local retention and have a remote copy.
    Retention,
    /// The records are before a log start that a request, retention or the leader has set.
    LogStart,
    /// The leader reports that its log has other records there, or none.
    LeaderDiverges,
    /// The records are not committed, and have no leader epoch to compare with the leader's.
    Uncommitted,
    /// A replacement is complete and synced: a compacted segment, a moved log or a snapshot.
    Replaced,
    /// The bytes are the rest of a write that failed, or that a crash has interrupted.
    InterruptedWrite,
    /// The operator has named the data.
    Operator,
    /// An earlier order has given the file its name, such as `*.deleted`, or has started the deletion of
    /// the remote segment.
    Earlier,
    /// The records were set aside first.
    SetAside,
    /// The records are a copy that was never put in use, such as a future log. Their original stays, or
    /// has an order of its own.
    UnusedCopy,
    /// The file can be made again from what stays: an index, a checkpoint or a temporary file. The disk
    /// of tests panics if it is a segment with records, a metadata snapshot, or set aside.
    Derived,
}

/// What a node has concluded by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Finding {
    #[error("the cluster metadata do not have it")]
    NotInMetadata,
    #[error("the partition has another folder")]
    Duplicate,
    #[error("it is damaged")]
    Damage,
    #[error("records before it are missing")]
    AfterHole,
    #[error("the leader lacks these records, which may have been acknowledged")]
    LeaderLacks,
}

/// Gives a file or folder a name that nothing loads or deletes. The caller syncs the directory.
pub fn set_aside(disk: &dyn Disk, from: &Path, to: &Path, why: Finding) -> io::Result<()> {
    disk.rename(from, to)?;
    warn(from, to, why);
    Ok(())
}

/// Keeps a synced copy of some bytes of a file, before they are cut out.
pub fn copy_aside(
    disk: &dyn Disk,
    from: &Path,
    bytes: Range<u64>,
    to: &Path,
    why: Finding,
) -> io::Result<()> {
    copy(disk, from, bytes, to)?;
    warn(from, to, why);
    Ok(())
}

fn warn(from: &Path, to: &Path, why: Finding) {
    tracing::warn!(
        "Set aside data of {} as {}, because {why}. See `ottla storage set-aside`",
        from.display(),
        to.display()
    );
}

/// `PATH.damaged`, with a number in between if that exists.
pub fn damaged_name(disk: &dyn Disk, path: &Path) -> PathBuf {
    let numbers = std::iter::once(String::new()).chain((2_u64..).map(|it| format!(".{it}")));
    let mut names = numbers.map(|number| {
        let mut name = path.as_os_str().to_owned();
        name.push(number + DAMAGED_SUFFIX);
        PathBuf::from(name)
    });
    names.find(|name| !disk.exists(name)).unwrap_or_default()
}

/// Copies bytes of a file, as far as it has them, and syncs the copy. After an error there is none.
pub fn copy(disk: &dyn Disk, from: &Path, bytes: Range<u64>, to: &Path) -> io::Result<()> {
    let source = disk.open(from, Open::Read)?;
    let end = bytes.end.min(source.len()?);
    let target = disk.open(to, Open::Create)?;
    let write = || {
        target.clear()?;
        for position in (bytes.start..end).step_by(COPY_BYTES) {
            let len = usize::try_from(end - position).unwrap_or(COPY_BYTES).min(COPY_BYTES);
            target.write_at(&source.read_to_end_at(position, len)?, position - bytes.start)?;
        }
        target.sync()
    };
    write().inspect_err(|_| drop(disk.delete_file(to, Order::UnusedCopy)))
}
