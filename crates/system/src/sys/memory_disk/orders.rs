//! Checks that records never go as [`Order::Derived`], the one order that needs no evidence.

use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{Contents, Volume};
use crate::sys::removal::{DAMAGED_SUFFIX, Order};

/// The files that can have the only copy of a record: segments, metadata snapshots, and what is set
/// aside. Temporary names such as `.log.cleaned` are missing, because no start loads them.
const RECORD_SUFFIXES: [&str; 4] = [".log", ".log.swap", ".checkpoint", DAMAGED_SUFFIX];

impl Volume {
    /// Before a file or a directory is deleted.
    pub(super) fn check_deletion(&self, path: &Path, why: Order) {
        if why != Order::Derived {
            return;
        }
        if let Ok(contents) = self.file(path) {
            return assert_no_records(path, &contents);
        }
        if !self.directories.contains_key(path) {
            return;
        }
        for (at, directory) in self.directories.iter().filter(|(at, _)| at.starts_with(path)) {
            for (name, contents) in &directory.files {
                assert_no_records(&at.join(name), contents);
            }
        }
    }

    /// Before an open file gets the length `len`.
    pub(super) fn check_cut(&self, file: &Arc<Mutex<Contents>>, len: u64, why: Order) {
        if why != Order::Derived || len >= file.lock().now.len() as u64 {
            return;
        }
        // It may have been renamed since it was opened.
        for (at, directory) in &self.directories {
            for (name, _) in directory.files.iter().filter(|(_, it)| Arc::ptr_eq(it, file)) {
                assert_no_records(&at.join(name), file);
            }
        }
    }
}

fn assert_no_records(path: &Path, contents: &Mutex<Contents>) {
    let path = path.to_string_lossy();
    let is_for_records = RECORD_SUFFIXES.iter().any(|suffix| path.ends_with(suffix));
    assert!(
        !is_for_records || contents.lock().now.is_empty(),
        "{path} has records, and must not be removed as `Order::Derived`"
    );
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;
    use crate::sys::disk::{Disk as _, DiskFile, Open};
    use crate::sys::memory_disk::MemoryDisk;

    type Removal = fn(&MemoryDisk, &Path, &dyn DiskFile, Order);

    #[test]
    fn records_never_go_as_derived() {
        let removals: [Removal; 4] = [
            |disk, path, _, why| disk.delete_file(path, why).unwrap(),
            |disk, _, _, why| disk.delete_dir(Path::new("/d"), why).unwrap(),
            |disk, path, _, why| disk.check_order(path, why),
            |_, _, file, why| file.resize(0, why).unwrap(),
        ];
        let cases = [
            ("0.log", "x", Order::Derived, false),
            ("0.log.swap", "x", Order::Derived, false),
            ("0.log.7.damaged", "x", Order::Derived, false),
            ("0-0.checkpoint", "x", Order::Derived, false),
            ("0.log", "x", Order::Retention, true),
            ("0.log", "", Order::Derived, true),
            ("0.log.cleaned", "x", Order::Derived, true),
            ("0.index", "x", Order::Derived, true),
        ];
        for (name, text, why, is_allowed) in cases {
            for remove in removals {
                let disk = MemoryDisk::new();
                let folder = Path::new("/d/t-0");
                disk.create_dir_all(folder).unwrap();
                let file = disk.open(&folder.join("new"), Open::Create).unwrap();
                file.write_at(text.as_bytes(), 0).unwrap();
                let path = folder.join(name);
                disk.rename(&folder.join("new"), &path).unwrap();
                let removed = catch_unwind(AssertUnwindSafe(|| remove(&disk, &path, &*file, why)));
                assert_eq!(removed.is_ok(), is_allowed, "{name} as {why:?}");
            }
        }
    }
}
