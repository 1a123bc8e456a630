//! What a log does otherwise on Windows, where an open file is in the way: see `sys/windows_disk`.

use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_system::sys::disk::{DiskFile, Open};
use ottla_system::sys::file_rules::FileRules;
use ottla_types::Offset;

use super::file_names::{FileKind, Phase, SegmentFile};
use super::files::Folder;
use super::loading::segment_files;

impl Folder {
    /// Opens a file without records for a later sync. `None` on Windows, where nothing is promised about
    /// power failures: the log could not replace the file until the sync has ended, which needs its lock.
    pub(super) fn open_to_sync(&self, path: &Path) -> io::Result<Option<Arc<dyn DiskFile>>> {
        let disk = self.files.disk();
        (disk.rules() == FileRules::Unix).then(|| disk.open(path, Open::Read)).transpose()
    }

    /// Fails if another program holds a file of these segments. A job asks before its first rename, since
    /// it can give up then, while an error between two renames takes the directory offline.
    pub(super) fn check_not_held(
        &self,
        bases: impl Iterator<Item = Offset>,
        phases: &[Phase],
    ) -> io::Result<()> {
        let disk = self.files.disk();
        if disk.rules() == FileRules::Unix {
            return Ok(());
        }
        for offset in bases {
            for &phase in phases {
                for kind in FileKind::ALL {
                    let name = SegmentFile { offset, kind, phase }.name();
                    match disk.check_not_held(&self.path.join(name)) {
                        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                        checked => checked?,
                    }
                }
            }
        }
        Ok(())
    }

    /// Removes the `.cleaned` files that an earlier job had to leave, before the segments at `bases` are
    /// swapped in. After a kill, such a file would make the start discard all `.swap` files behind it,
    /// whose originals may be gone.
    pub(super) fn remove_abandoned(&self, bases: &[Offset]) -> io::Result<()> {
        if !self.has_abandoned_file() {
            return Ok(());
        }
        for file in segment_files(&self.files.disk().list(&self.path)?).into_keys() {
            if file.phase == Phase::Cleaned && !bases.contains(&file.offset) {
                self.delete_derived(&file.name())?;
            }
        }
        Ok(())
    }
}
