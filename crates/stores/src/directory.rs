//! A directory as a store. The library writes `NAME#NUMBER`, syncs and renames it, and syncs the folders.

use std::path::{Path, PathBuf};
use std::{fs, io};

use object_store::local::LocalFileSystem;
use object_store::path::Path as Key;
use ottla_system::sys::os::files;
use ottla_system::sys::page_cache::run_blocking;
use ottla_system::sys::real_disk::RealDisk;
use tokio::sync::Mutex;

use crate::backend::unless_missing;

pub struct Directory {
    pub files: LocalFileSystem,
    /// Held while folders can be created or removed, so that an upload neither loses its new folder
    /// nor uses one that is not synced yet. Another process can only remove a folder that is empty.
    pub folders: Mutex<()>,
    root: PathBuf,
    /// Unlike the number of the device, it is the same when a volume is mounted again.
    mount_point: PathBuf,
}

fn mount_point(root: &Path) -> io::Result<PathBuf> {
    let device = files::id_at(root)?.device;
    let is_on_device = |path: &&Path| files::id_at(path).is_ok_and(|it| it.device == device);
    Ok(root.ancestors().take_while(is_on_device).last().unwrap_or(root).to_owned())
}

fn sync_parent(path: &Path) -> io::Result<()> {
    files::sync_dir(path.parent().unwrap_or(path))
}

fn remove_staged(file: &Path) -> io::Result<()> {
    let staged = format!("{}#", file.display());
    for entry in fs::read_dir(file.parent().unwrap_or(file))? {
        let path = entry?.path();
        if path.to_string_lossy().strip_prefix(&staged).is_some_and(|it| it.parse::<u64>().is_ok())
        {
            unless_missing(fs::remove_file(path))?;
        }
    }
    Ok(())
}

impl Directory {
    pub fn open(root: &Path, may_create: bool, is_private: bool) -> io::Result<Self> {
        if may_create {
            let missing = root.ancestors().take_while(|it| !it.exists()).count();
            RealDisk::shared().create_data_dir(root, is_private)?;
            root.ancestors().take(missing).try_for_each(sync_parent)?;
        }
        let root = root.canonicalize()?;
        if !root.is_dir() {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        let files = LocalFileSystem::new_with_prefix(&root)?.with_fsync(true);
        Ok(Self { files, folders: Mutex::new(()), mount_point: mount_point(&root)?, root })
    }

    /// Fails if the directory or its volume is gone. Uploads would go to another disk, and deletions
    /// would succeed.
    pub async fn check_root(&self) -> io::Result<()> {
        let root = self.root.clone();
        let reason = match run_blocking(move || mount_point(&root)).await {
            Ok(found) if found == self.mount_point => return Ok(()),
            Ok(_) => format!("it is no longer on the volume at {}", self.mount_point.display()),
            Err(error) => error.to_string(),
        };
        Err(io::Error::other(format!("{}: {reason}", self.root.display())))
    }

    pub async fn delete(&self, key: &Key) -> io::Result<()> {
        self.remove(key, |file| fs::remove_file(file)).await
    }

    pub async fn abort_uploads(&self, key: &Key) -> io::Result<()> {
        self.remove(key, remove_staged).await
    }

    /// Also removes the key's empty folders, even if there was no file.
    async fn remove(&self, key: &Key, remove: fn(&Path) -> io::Result<()>) -> io::Result<()> {
        let file = self.files.path_to_filesystem(key)?;
        let depth = key.parts().count();
        let _folders = self.folders.lock().await;
        run_blocking(move || {
            unless_missing(remove(&file))?;
            unless_missing(sync_parent(&file))?;
            let mut folders = file.ancestors().take(depth).skip(1);
            drop(folders.try_for_each(|folder| unless_missing(fs::remove_dir(folder))));
            Ok(())
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_empty_folder_below_a_volume_is_not_the_store() {
        let dir = tempfile::tempdir().unwrap();
        let mut directory = Directory::open(dir.path(), false, true).unwrap();
        directory.check_root().await.unwrap();
        directory.mount_point.clone_from(&directory.root);
        assert!(directory.check_root().await.unwrap_err().to_string().contains("no longer"));
    }
}
