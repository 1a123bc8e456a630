//! Which directories a node may format by itself.

use std::path::Path;

use ottla_system::sys::disk::{Disk, Entry};

use crate::log::file_names::{
    METADATA_LOG, PartitionDirectory, REMOTE_LOG_INDEX_CACHE, SegmentFile,
};

/// Refuses to format a directory with the folders of others: the broker would take `photos-2024` for a
/// stray partition, and rename it. Logs may stay if the node knows their cluster.
pub fn check_unused(disk: &dyn Disk, dir: &Path, is_of_cluster: bool) -> Result<(), String> {
    let folders = folders(disk, dir);
    let names = folders.iter().map(|folder| &folder.name);
    let Some(name) = names.filter(|name| !(is_of_cluster && is_log(disk, &dir.join(name)))).min()
    else {
        return Ok(());
    };
    let reason = match disk.exists(&dir.join("node-1.properties")) {
        true => "has the data of a local cluster. Start it with `ottla cluster`".to_owned(),
        false => format!(
            "has folders such as {name:?}, and no meta.properties of a broker. Name a new or empty directory"
        ),
    };
    Err(format!("{} {reason}", dir.display()))
}

/// Returns true if the directory has only what `rm -r` leaves when a broker creates partitions meanwhile:
/// folders of logs, of which the newest may be empty. A new cluster sets those logs aside.
pub fn has_only_leftovers(disk: &dyn Disk, dir: &Path) -> bool {
    let folders = folders(disk, dir);
    let is_log = |folder: &Entry| is_log(disk, &dir.join(&folder.name));
    let is_empty =
        |folder: &Entry| disk.list(&dir.join(&folder.name)).is_ok_and(|it| it.is_empty());
    let is_leftover = |folder: &Entry| {
        PartitionDirectory::parse(&folder.name).is_some() && (is_log(folder) || is_empty(folder))
    };
    folders.iter().any(is_log) && folders.iter().all(is_leftover)
}

fn folders(disk: &dyn Disk, dir: &Path) -> Vec<Entry> {
    // The second is left by a first start that was killed.
    const HARMLESS: [&str; 3] = ["lost+found", METADATA_LOG, REMOTE_LOG_INDEX_CACHE];
    let mut folders = disk.list(dir).unwrap_or_default();
    folders.retain(|it| it.is_dir && !HARMLESS.contains(&&*it.name));
    folders
}

/// True for a folder with a file of a segment.
pub fn is_log(disk: &dyn Disk, folder: &Path) -> bool {
    disk.list(folder)
        .unwrap_or_default()
        .iter()
        .any(|file| SegmentFile::parse(&file.name).is_some())
}
