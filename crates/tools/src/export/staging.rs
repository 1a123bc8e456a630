//! Replaces the files of the previous export with those of a new one, all or none.
//!
//! The folder itself cannot be replaced: it can be a mount point or a repository, and has files that
//! people wrote. So `.exported` lists the export's own files, and new ones wait in `.export/new`. Renaming
//! that to `.export/ready` commits them. They are then moved into place, by the next export if this one is
//! killed. Meanwhile `topics.txt` is missing, so that no mixture can be loaded.
//!
//! The commit syncs all files, because some are rewritten before it.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read as _, Seek as _, SeekFrom, Write as _};
use std::ops::Range;
use std::path::{Component, Path, PathBuf};

use ottla_formats::folder::{ENTRIES, TOPICS, in_file};
use ottla_system::sys::os::files;
use ottla_types::{SortedMap, SortedSet};

use super::early_syncs::EarlySyncs;
use super::edits::{self, Edits};
use crate::Failure;

const MANIFEST: &str = ".exported";
const WORK: &str = ".export";
const NEW: &str = ".export/new";
const UNORDERED: &str = ".export/new/.unordered";
/// The extension of a file while it is being rewritten.
const BEFORE_REWRITE: &str = "old";
const READY: &str = ".export/ready";
/// It also hides from git what a killed export has left.
const LOCK: &str = ".export/.gitignore";
/// A file that grows is synced in the background after each so many bytes.
const EARLY_SYNC_BYTES: u64 = 16 << 20;

/// Dropping it removes what is not committed.
pub struct Staging {
    folder: PathBuf,
    is_new_folder: bool,
    previous: SortedSet<String>,
    written: SortedSet<String>,
    lock: Option<File>,
    early_syncs: Option<EarlySyncs>,
}

pub struct StagedFile {
    path: PathBuf,
    file: BufWriter<File>,
}

fn at<T>(path: &Path, result: io::Result<T>) -> Result<T, Failure> {
    result.map_err(|error| Failure::Message(in_file(path, error)))
}

fn unless_missing<T: Default>(path: &Path, result: io::Result<T>) -> Result<T, Failure> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        result => at(path, result),
    }
}

impl Staging {
    pub fn begin(folder: &Path) -> Result<Self, Failure> {
        let is_new_folder = !folder.exists();
        at(folder, fs::create_dir_all(folder.join(WORK)))?;
        let path = &folder.join(LOCK);
        let mut lock =
            at(path, File::options().create(true).write(true).truncate(false).open(path))?;
        // Some shared file systems have no locks.
        if let Err(fs::TryLockError::WouldBlock) = lock.try_lock() {
            return Err(Failure::Message(in_file(folder, "another export is writing to it.")));
        }
        at(path, lock.write_all(b"*\n"))?;
        move_into_place(folder)?;
        let new = &folder.join(NEW);
        unless_missing(new, fs::remove_dir_all(new))?;
        let previous = manifest(folder)?;
        Ok(Self {
            folder: folder.to_owned(),
            is_new_folder,
            previous,
            written: SortedSet::new(),
            lock: Some(lock),
            early_syncs: None,
        })
    }

    /// `name` is a path within the folder, with slashes.
    pub fn create(&mut self, name: &str) -> Result<StagedFile, Failure> {
        let last = &self.folder.join(name);
        // On macOS and Windows, it can be the file of a topic that was renamed to another case.
        let is_own = || {
            self.previous.contains(name)
                || self.previous.iter().any(|it| it.eq_ignore_ascii_case(name))
        };
        let exists = unless_missing(last, last.symlink_metadata().map(|_| true))?;
        if exists && !is_own() {
            let reason = "no export has written it, so it is not replaced. Remove it, or choose another folder.";
            return Err(Failure::Message(in_file(last, reason)));
        }
        self.written.insert(name.to_owned());
        StagedFile::create(self.folder.join(NEW).join(name))
    }

    /// Counts an existing file among those of the previous export.
    pub fn adopt(&mut self, name: &str) {
        self.previous.insert(name.to_owned());
    }

    /// Creates the file, or continues it. [`Self::rearrange`] finishes it.
    pub fn append_to(&mut self, name: &str) -> Result<StagedFile, Failure> {
        if !self.written.contains(name) {
            return self.create(name);
        }
        StagedFile::open(self.folder.join(NEW).join(name), File::options().append(true))
    }

    /// Takes note that these bytes of a file have been appended.
    pub fn note_growth(&mut self, name: &str, bytes: &Range<u64>) -> Result<(), Failure> {
        if bytes.start / EARLY_SYNC_BYTES < bytes.end / EARLY_SYNC_BYTES {
            let syncs = self.early_syncs.take().map_or_else(EarlySyncs::start, Ok)?;
            self.early_syncs.insert(syncs).add(self.folder.join(NEW).join(name));
        }
        Ok(())
    }

    /// Makes a file consist of these parts of it. Without any, it is removed.
    pub fn rearrange(&mut self, name: &str, parts: &[Range<u64>]) -> Result<(), Failure> {
        self.early_syncs.take().map_or(Ok(()), EarlySyncs::finish)?;
        let path = &self.folder.join(NEW).join(name);
        if parts.is_empty() {
            self.written.remove(name);
            return at(path, fs::remove_file(path));
        }
        let ordered_len = parts.iter().try_fold(0, |end, it| (it.start == end).then_some(it.end));
        if ordered_len == Some(at(path, path.metadata())?.len()) {
            return Ok(());
        }
        let unordered = &self.folder.join(UNORDERED);
        at(path, fs::rename(path, unordered))?;
        let mut source = at(path, File::open(unordered))?;
        let mut target = StagedFile::create(path.clone())?;
        for part in parts {
            at(path, source.seek(SeekFrom::Start(part.start)))?;
            let len = part.end - part.start;
            let copied = at(path, io::copy(&mut (&source).take(len), &mut target.file))?;
            debug_assert_eq!(copied, len);
        }
        drop(source);
        at(unordered, fs::remove_file(unordered))?;
        target.close()
    }

    /// Returns the contents of a finished file, and an empty file in its place for
    /// [`Self::finish_rewrite`]. Different files can be rewritten at the same time.
    pub fn begin_rewrite(&self, name: &str) -> Result<(BufReader<File>, StagedFile), Failure> {
        let path = self.directory().join(name);
        let old = path.with_extension(BEFORE_REWRITE);
        at(&path, fs::rename(&path, &old))?;
        Ok((
            BufReader::with_capacity(256 << 10, at(&path, File::open(old))?),
            StagedFile::create(path)?,
        ))
    }

    pub fn finish_rewrite(&self, file: StagedFile) -> Result<(), Failure> {
        let old = &file.path.with_extension(BEFORE_REWRITE);
        at(old, fs::remove_file(old))?;
        file.close()
    }

    /// Where the files are until the commit.
    pub fn directory(&self) -> PathBuf {
        self.folder.join(NEW)
    }

    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.written.iter()
    }

    pub fn write(&mut self, name: &str, bytes: &[u8]) -> Result<(), Failure> {
        let mut file = self.create(name)?;
        file.write(bytes)?;
        file.close()
    }

    /// The files that a commit would remove now.
    pub fn outdated(&self) -> impl Iterator<Item = &String> {
        self.previous.difference(&self.written)
    }

    /// Returns the files whose edits since the previous export a commit would undo now.
    pub fn edits(&self) -> Result<Edits, Failure> {
        let path = &self.folder.join(MANIFEST);
        let manifest = unless_missing(path, fs::read_to_string(path))?;
        let recorded = SortedMap::from_iter(edits::recorded_checksums(&manifest));
        // A file that is absent has no checksum, so a deletion counts as an edit too.
        let checksum = |folder: &Path, name: &str| {
            unless_missing(&folder.join(name), edits::checksum(folder, name).map(Some))
        };
        let mut found = Edits::default();
        let mut has_files = false;
        for name in self.previous.iter().filter(|name| edits::holds_data(name)) {
            let present = checksum(&self.folder, name)?;
            has_files |= present.is_some();
            let exported = recorded.get(name.as_str()).copied();
            let is_untouched = exported.is_some() && present == exported;
            if is_untouched || present == checksum(&self.directory(), name)? {
                continue;
            }
            let list = if exported.is_some() { &mut found.certain } else { &mut found.possible };
            list.push(name.clone());
        }
        // `rm -r FOLDER/*` asks for a new start, and spares the hidden list.
        Ok(if has_files { found } else { Edits::default() })
    }

    pub fn commit(self) -> Result<(), Failure> {
        self.decide()?;
        move_into_place(&self.folder)
    }

    fn decide(&self) -> Result<(), Failure> {
        debug_assert!(self.written.contains(TOPICS));
        debug_assert!(self.early_syncs.is_none(), "each file that has grown is rearranged");
        let new = &self.folder.join(NEW);
        let mut file = StagedFile::create(new.join(MANIFEST))?;
        self.written.iter().try_for_each(|name| file.write(format!("{name}\n").as_bytes()))?;
        for name in self.written.iter() {
            let path = &new.join(name);
            sync(path)?;
            file.write(at(path, edits::manifest_line(new, name))?.as_bytes())?;
        }
        file.close()?;
        sync(&new.join(MANIFEST))?;
        at(new, fs::rename(new, self.folder.join(READY)))
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // What stays is removed by the next export.
        let _ = fs::remove_dir_all(self.folder.join(NEW));
        if !self.folder.join(READY).exists() {
            let _ = fs::remove_file(self.folder.join(LOCK));
        }
        self.lock = None;
        let _ = fs::remove_dir(self.folder.join(WORK));
        if self.is_new_folder {
            let _ = fs::remove_dir(&self.folder);
        }
    }
}

impl StagedFile {
    fn create(path: PathBuf) -> Result<Self, Failure> {
        create_parent(&path)?;
        Self::open(path, File::options().write(true).create_new(true))
    }

    fn open(path: PathBuf, options: &fs::OpenOptions) -> Result<Self, Failure> {
        Ok(Self {
            file: BufWriter::with_capacity(256 << 10, at(&path, options.open(&path))?),
            path,
        })
    }

    pub fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        at(&self.path, self.file.write_all(bytes))
    }

    /// Writes what is still buffered.
    pub fn close(mut self) -> Result<(), Failure> {
        at(&self.path, self.file.flush())
    }
}

pub fn sync(path: &Path) -> Result<(), Failure> {
    // Windows syncs only a file that is open for writing.
    at(path, File::options().write(true).open(path).and_then(|file| files::sync(&file)))
}

fn create_parent(path: &Path) -> Result<(), Failure> {
    path.parent().map_or(Ok(()), |parent| at(parent, fs::create_dir_all(parent)))
}

/// It can come from someone else's commit, so it only names what an export can write.
fn manifest(folder: &Path) -> Result<SortedSet<String>, Failure> {
    let path = &folder.join(MANIFEST);
    let is_possible = |name: &&str| {
        let path = Path::new(name);
        ENTRIES.iter().any(|it| path.starts_with(it))
            && path.components().all(|it| matches!(it, Component::Normal(_)))
    };
    Ok(unless_missing(path, fs::read_to_string(path))?
        .lines()
        .filter(is_possible)
        .map(str::to_owned)
        .collect())
}

/// Completes a committed export, if there is one. It can be repeated from any point.
fn move_into_place(folder: &Path) -> Result<(), Failure> {
    let ready = &folder.join(READY);
    let remove =
        |name: &str| unless_missing(&folder.join(name), fs::remove_file(folder.join(name)));
    let place = |name: &str| {
        let path = &folder.join(name);
        create_parent(path)?;
        unless_missing(path, fs::rename(ready.join(name), path))
    };
    if ready.join(MANIFEST).exists() {
        remove(TOPICS)?;
        for name in manifest(folder)?.difference(&manifest(ready)?) {
            remove(name)?;
            // This fails for directories that are not empty.
            let parents = Path::new(name).ancestors().skip(1).filter(|it| it.file_name().is_some());
            parents.for_each(|it| drop(fs::remove_dir(folder.join(it))));
        }
        place(MANIFEST)?;
    }
    if ready.join(TOPICS).exists() {
        manifest(folder)?.iter().filter(|name| *name != TOPICS).try_for_each(|name| place(name))?;
        place(TOPICS)?;
    }
    unless_missing(ready, fs::remove_dir_all(ready))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn staged(folder: &Path, text: &str, names: &[&str]) -> Staging {
        let mut staging = Staging::begin(folder).unwrap();
        names.iter().for_each(|name| staging.write(name, text.as_bytes()).unwrap());
        staging
    }

    fn texts<const N: usize>(folder: &Path, names: [&str; N]) -> [String; N] {
        names.map(|name| fs::read_to_string(folder.join(name)).unwrap_or_default())
    }

    #[test]
    fn only_the_files_of_the_previous_export_are_replaced() {
        let root = tempfile::tempdir().unwrap();
        let folder = &root.path().join("kafka");
        staged(folder, "1", &[TOPICS, "records/a.jsonl", "schemas/a/1.avsc"]).commit().unwrap();
        for name in ["records/own.jsonl", "../outside"] {
            fs::write(folder.join(name), "own").unwrap();
        }
        let [listed] = texts(folder, [MANIFEST]);
        fs::write(folder.join(MANIFEST), listed + "records/../../outside\n").unwrap();
        let mut second = staged(folder, "2", &[TOPICS]);
        assert!(second.create("records/own.jsonl").is_err());
        assert!(Staging::begin(folder).is_err());
        second.commit().unwrap();
        let names = [TOPICS, "records/a.jsonl", "records/own.jsonl", "../outside"];
        assert_eq!(texts(folder, names), ["2", "", "own", "own"]);
        assert!(!folder.join("schemas").exists() && !folder.join(WORK).exists());
    }

    #[test]
    fn only_edits_that_the_commit_would_undo_are_named() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path();
        let text = format!("a\n{}\n", super::super::topics::OWN_LINES);
        let names = [TOPICS, "records/a.jsonl", "records/b.jsonl", "records/c.jsonl"];
        let edited = |names: &[&str]| staged(folder, "new", names).edits().unwrap().certain;
        staged(folder, &text, &names).commit().unwrap();
        // Topics below the marker are kept, and git on Windows changes line endings.
        fs::write(folder.join(TOPICS), format!("{text}mine\n")).unwrap();
        fs::write(folder.join(names[1]), text.replace('\n', "\r\n")).unwrap();
        assert_eq!(edited(&names), [""; 0]);

        fs::write(folder.join(TOPICS), format!("b\n{text}")).unwrap();
        fs::write(folder.join(names[1]), "new").unwrap();
        fs::write(folder.join(names[2]), "masked").unwrap();
        fs::remove_file(folder.join(names[3])).unwrap();
        assert_eq!(edited(&names), [names[2], names[3], TOPICS]);
        assert_eq!(edited(&[TOPICS]), [names[1], names[2], TOPICS]);

        // Earlier releases have listed only the names.
        fs::write(folder.join(MANIFEST), names.join("\n")).unwrap();
        let Edits { certain, possible } = staged(folder, "new", &names).edits().unwrap();
        assert!(certain.is_empty());
        assert_eq!(possible, [names[2], names[3], TOPICS]);

        names[..3].iter().for_each(|name| fs::remove_file(folder.join(name)).unwrap());
        assert!(staged(folder, "new", &names).edits().unwrap().possible.is_empty());
    }

    #[test]
    fn an_export_that_ends_among_its_moves_cannot_be_loaded_and_is_completed() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path();
        let names = [TOPICS, "records/a.jsonl", "records/b.jsonl"];
        staged(folder, "1", &names[..2]).commit().unwrap();
        drop(staged(folder, "dropped", &names));
        assert_eq!(texts(folder, names), ["1", "1", ""]);

        let second = staged(folder, "2", &names);
        fs::create_dir(folder.join(names[2])).unwrap();
        assert!(second.commit().is_err());
        assert_eq!(texts(folder, names), ["", "2", ""]);
        fs::remove_dir(folder.join(names[2])).unwrap();
        drop(Staging::begin(folder).unwrap());
        assert_eq!(texts(folder, names), ["2", "2", "2"]);
    }
}
