//! The log directories, before and after an import.
//!
//! ```text
//! LOG_DIR/meta.properties, orders-0/, ...   the old broker's; only read
//!         __ottla-0/                        it takes this for a partition, and ignores what is inside
//!                   staging/                the copy, until it is complete and formatted
//!                   data/                   the copy after that: Ottla's log directory
//!                   imported                where the old logs ended
//! ```
//!
//! Only `staging` is ever deleted. An empty log directory is used as it is.

mod old;
mod staging;

use std::io;
use std::path::{Path, PathBuf};

use ottla_config::Config;
use ottla_config::zookeeper::{IMPORT_PREFIX, IMPORTED_DATA, STANDING_FILE, is_import_folder};
use ottla_storage::log::file_names::{
    LOCK, META_PROPERTIES, METADATA_LOG, PartitionDirectory, QUORUM_STATE,
};
use ottla_storage::log_manager::unused::is_log;
use ottla_system::properties;
use ottla_system::sys::disk::{Disk, DiskLock, read_small_file, replace_file};
use ottla_system::sys::removal::Order;
use ottla_types::SortedMap;

pub use self::old::{OldData, UsedLog};
pub use self::staging::Staging;
use crate::metadata::Provisional;
use crate::roster::Standing;
use crate::settings;

/// Limits the text files that are read whole.
const MAX_TEXT_BYTES: usize = 64 << 20;

const PROVISIONAL: &str = "ottla-provisional.json";

/// Of several directories, the last of these counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Contents {
    Nothing,
    /// The data of a broker with ZooKeeper.
    Old,
    /// Anything else, which the node judges when it opens the directory.
    Formatted,
    Imported,
}

pub fn contents(disk: &dyn Disk, dirs: &[PathBuf], names_zookeeper: bool) -> Contents {
    let of = |dir: &PathBuf| match read_identity(disk, dir) {
        Ok(Some(all)) if all.get("version").is_some_and(|it| it != "0") => Contents::Formatted,
        _ if disk.exists(&imported_dir(disk, dir)) => Contents::Imported,
        Ok(Some(all)) if all.contains_key("broker.id") => Contents::Old,
        _ if disk.exists(&dir.join(METADATA_LOG).join(QUORUM_STATE)) => Contents::Formatted,
        // Users delete the file when Kafka complains of another cluster id.
        Ok(None) if !names_zookeeper || !has_partitions(disk, dir) => Contents::Nothing,
        _ if names_zookeeper => Contents::Old,
        _ => Contents::Formatted,
    };
    dirs.iter().map(of).max().unwrap_or(Contents::Nothing)
}

/// The name of Ottla's folder in an old log directory.
fn find_import_folder(disk: &dyn Disk, dir: &Path) -> Option<String> {
    disk.list(dir).ok()?.into_iter().map(|it| it.name).filter(|it| is_import_folder(it)).min()
}

/// Its path; if there is none, one that does not exist.
fn import_folder(disk: &dyn Disk, dir: &Path) -> PathBuf {
    dir.join(find_import_folder(disk, dir).unwrap_or_else(|| format!("{IMPORT_PREFIX}0")))
}

fn imported_dir(disk: &dyn Disk, dir: &Path) -> PathBuf {
    import_folder(disk, dir).join(IMPORTED_DATA)
}

fn has_partitions(disk: &dyn Disk, dir: &Path) -> bool {
    let entries = disk.list(dir).unwrap_or_default();
    entries.iter().any(|it| {
        it.is_dir && old_partition(&it.name).is_some() && is_log(disk, &dir.join(&it.name))
    })
}

fn old_partition(folder: &str) -> Option<PartitionDirectory> {
    PartitionDirectory::parse(folder)
        .filter(|_| !is_import_folder(folder) && folder != METADATA_LOG)
}

/// Takes the locks that the old broker holds while it runs.
pub fn lock(disk: &dyn Disk, dirs: &[PathBuf]) -> Result<Vec<Box<dyn DiskLock>>, String> {
    let is_used = |dir: &&PathBuf| {
        matches!(
            contents(disk, std::slice::from_ref(dir), true),
            Contents::Old | Contents::Imported
        )
    };
    let lock = |dir: &PathBuf| {
        disk.lock(&dir.join(LOCK)).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => {
                format!("{} is in use by another process. Stop that broker first", dir.display())
            }
            _ => format!("cannot lock {}: {error}", dir.display()),
        })
    };
    dirs.iter().filter(is_used).map(lock).collect()
}

/// The log directories after an import. Completes one that was killed between its renames.
pub fn imported_dirs(disk: &dyn Disk, dirs: &[PathBuf]) -> Result<Vec<PathBuf>, String> {
    let copies: Vec<_> = dirs.iter().map(|dir| imported_dir(disk, dir)).collect();
    let attempt = |dirs: &[PathBuf]| Some(load(disk, dirs).ok()??.me.attempt);
    let choose = |(dir, copy): (&PathBuf, &PathBuf)| {
        let staged = attempt(&[staging::staging_dir(disk, dir)]);
        if !disk.exists(copy) && staged.is_some() && staged == attempt(&copies) {
            staging::rename(disk, dir)?;
        }
        match contents(disk, std::slice::from_ref(dir), true) {
            Contents::Imported => old::check_unchanged(disk, dir).map(|()| copy.clone()),
            Contents::Old => Err(format!(
                "{} has data of a broker with ZooKeeper that was not imported with the other log \
                 directories. Remove it from log.dirs. Or remove {IMPORT_PREFIX}* from the others, \
                 which gives up what was written since, and imports all again",
                dir.display()
            )),
            Contents::Nothing | Contents::Formatted => Ok(dir.clone()),
        }
    };
    dirs.iter().zip(&copies).map(choose).collect()
}

/// Fails if the settings have another broker id than the data.
pub fn check_id(config: &Config, stored: i32) -> Result<(), String> {
    match settings::broker_id(config).filter(|given| *given != stored) {
        None => Ok(()),
        Some(given) => Err(format!(
            "the broker's id is {given}, but its log directories belong to broker {stored}. Set \
             broker.id={stored}, or mount the right volume"
        )),
    }
}

/// The standing in the first directory that has one.
pub fn load(disk: &dyn Disk, dirs: &[PathBuf]) -> Result<Option<Standing>, String> {
    let mut paths = dirs.iter().map(|dir| dir.join(STANDING_FILE));
    let Some(path) = paths.find(|path| disk.exists(path)) else { return Ok(None) };
    let text = read_text(disk, &path).map_err(|error| cannot("read", &path, &error))?;
    let standing = serde_json::from_slice(text.unwrap_or_default().as_bytes());
    standing.map(Some).map_err(|error| cannot("read", &path, &error.into()))
}

/// Notes that the metadata in these directories lack what only ZooKeeper knows.
pub fn store_provisional(
    disk: &dyn Disk,
    dirs: &[PathBuf],
    note: &Provisional,
) -> Result<(), String> {
    let text = serde_json::to_vec(note).map_err(|error| error.to_string())?;
    dirs.first().map_or(Ok(()), |dir| write(disk, &dir.join(PROVISIONAL), &text))
}

/// `None` also if the note cannot be read, since a completion without it could overrule somebody.
pub fn load_provisional(disk: &dyn Disk, dirs: &[PathBuf]) -> Option<Provisional> {
    serde_json::from_str(&read_text(disk, &dirs.first()?.join(PROVISIONAL)).ok()??).ok()
}

pub fn end_provisional(disk: &dyn Disk, dirs: &[PathBuf]) -> Result<(), String> {
    let Some(path) = dirs.first().map(|dir| dir.join(PROVISIONAL)) else { return Ok(()) };
    let removed = disk.delete_file(&path, Order::Derived);
    let synced = removed.and_then(|()| path.parent().map_or(Ok(()), |dir| disk.sync_dir(dir)));
    synced.map_err(|error| cannot("remove", &path, &error))
}

/// Each directory gets the standing, so that it outlasts the loss of one. Only the first must work.
pub fn store(disk: &dyn Disk, dirs: &[PathBuf], standing: &Standing) -> Result<(), String> {
    let text = serde_json::to_vec(standing).map_err(|error| error.to_string())?;
    let write = |dir: &PathBuf| write(disk, &dir.join(STANDING_FILE), &text);
    dirs.iter().map(write).reduce(|first, _| first).unwrap_or(Ok(()))
}

fn write(disk: &dyn Disk, path: &Path, contents: &[u8]) -> Result<(), String> {
    replace_file(disk, path, contents).map_err(|error| cannot("write", path, &error))
}

fn read_text(disk: &dyn Disk, path: &Path) -> io::Result<Option<String>> {
    Ok(read_small_file(disk, path, MAX_TEXT_BYTES)?.map(|bytes| properties::decode(&bytes)))
}

fn read_identity(disk: &dyn Disk, dir: &Path) -> io::Result<Option<SortedMap<String, String>>> {
    let parse = |text: String| {
        properties::parse(&text)
            .into_iter()
            .map(|it| (it.key, it.value.trim().to_owned()))
            .collect()
    };
    Ok(read_text(disk, &dir.join(META_PROPERTIES))?.map(parse))
}

fn cannot(action: &str, path: &Path, error: &io::Error) -> String {
    format!("cannot {action} {}: {error}", path.display())
}
