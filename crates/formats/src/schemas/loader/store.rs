//! The files that the loader can see: those on disk, or only those that a browser has sent.

use std::fs::File;
use std::io::Read as _;
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;

use ottla_schemas::project::descriptor_set;
use ottla_schemas::{Budget, Format};
use ottla_types::{Sort as _, SortedMap};

use super::disk::{Disk, FileSet, MAX_READ_BYTES};
use super::source::{Source, ending, format_of};
use crate::reader::{MAX_CONTAINER_HEADER_BYTES, container_schema};

/// A folder with one of these is a project.
const PROJECT_FILES: &str = "buf.yaml buf.work.yaml pom.xml build.gradle build.gradle.kts \
                             build.sbt go.mod package.json pyproject.toml Cargo.toml \
                             third_party vendor include";
const SCHEMA_FOLDERS: &str = "avro avsc proto protos protobuf schema schemas resources";

#[derive(Default)]
pub struct Store {
    pub uses_disk: bool,
    /// What was sent, and the texts of a descriptor set, which counts as their folder.
    memory: SortedMap<PathBuf, Vec<u8>>,
    sources_in_memory: SortedMap<(PathBuf, &'static str), Rc<Source>>,
    disk: Rc<Disk>,
    working_folder: Option<PathBuf>,
    read_bytes: u64,
    entries: usize,
    budget: Budget,
}

impl Store {
    pub fn on_disk(disk: &Rc<Disk>) -> Self {
        disk.make_room();
        let working_folder = disk.place(Path::new(".")).ok().map(|it| it.path);
        Self { uses_disk: true, disk: Rc::clone(disk), working_folder, ..Self::default() }
    }

    /// Returns the path that the file has here.
    pub fn add(&mut self, path: &Path, bytes: Vec<u8>) -> PathBuf {
        let path = simplified(path);
        self.memory.insert(path.clone(), bytes);
        path
    }

    pub fn spend(&mut self, steps: usize) -> Result<(), String> {
        self.budget.spend(steps).map_err(|error| format!("the search for files is {error}"))
    }

    /// The one path by which a file or folder is known, if it exists.
    pub fn locate(&self, path: &Path) -> Result<PathBuf, String> {
        let simple = simplified(path);
        // On disk, the paths in memory are absolute, and "." is not their root.
        let may_be_in_memory = !self.uses_disk || simple.is_absolute();
        if may_be_in_memory && self.memory_within(&simple).next().is_some() {
            return Ok(simple);
        }
        if !self.uses_disk {
            return Err(format!("{:.200}: it is not among the files", path.display()));
        }
        self.disk.place(path).map(|it| it.path)
    }

    pub fn file_at(&self, path: &Path) -> Option<PathBuf> {
        let path = self.locate(path).ok()?;
        let is_file = || self.disk.place(&path).is_ok_and(|it| it.is_file);
        (self.memory.contains_key(&path) || self.uses_disk && is_file()).then_some(path)
    }

    pub fn is_folder(&self, path: &Path) -> bool {
        self.memory_within(path).any(|it| it != path)
            || self.uses_disk && self.disk.place(path).is_ok_and(|it| it.is_folder)
    }

    fn memory_within<'a>(&'a self, folder: &'a Path) -> impl Iterator<Item = &'a PathBuf> {
        let paths = self.memory.range(folder.to_owned()..).map(|(path, _)| path);
        paths.take_while(move |path| path.starts_with(folder))
    }

    /// A path for messages.
    pub fn shown(&self, path: &Path) -> String {
        let short = self.working_folder.as_ref().and_then(|it| path.strip_prefix(it).ok());
        match short.unwrap_or(path).to_string_lossy() {
            name if name.is_empty() => "the folder".into(),
            name => name.into(),
        }
    }

    fn read(&mut self, path: &Path) -> Result<Vec<u8>, String> {
        if let Some(bytes) = self.memory.get(path) {
            return Ok(bytes.clone());
        }
        if !self.uses_disk {
            return Err("it is not among the files".into());
        }
        let left = MAX_READ_BYTES.saturating_sub(self.read_bytes);
        let bytes = self.disk.read(path, left)?;
        self.read_bytes += bytes.len() as u64;
        Ok(bytes)
    }

    /// Reads a file once. What is wrong with it counts only when it is used.
    pub fn source(&mut self, path: &Path, format: Format) -> Rc<Source> {
        let disk = Rc::clone(&self.disk);
        let key = (path.to_owned(), format.name());
        let is_shared = !self.memory.contains_key(path);
        let known = match is_shared {
            true => disk.sources.borrow().get(&key).cloned(),
            false => self.sources_in_memory.get(&key).cloned(),
        };
        known.unwrap_or_else(|| {
            let source = Rc::new(Source::new(path, self.shown(path), format, self.read(path)));
            match is_shared {
                true => disk.sources.borrow_mut().insert(key, Rc::clone(&source)),
                false => self.sources_in_memory.insert(key, Rc::clone(&source)),
            };
            source
        })
    }

    /// Lets an Avro container stand for the schema in its header. False for any other file.
    pub fn open_container(&mut self, path: &Path) -> Result<bool, String> {
        let mut start = self.memory.get(path).cloned().unwrap_or_default();
        if self.uses_disk && start.is_empty() && path.is_file() {
            self.disk.note_gap();
            let limit = MAX_CONTAINER_HEADER_BYTES as u64;
            let read = File::open(path).and_then(|file| file.take(limit).read_to_end(&mut start));
            read.map_err(|error| error.to_string())?;
        }
        let Some(schema) = container_schema(&start).transpose()? else { return Ok(false) };
        self.memory.insert(path.into(), schema.into());
        Ok(true)
    }

    /// Makes a folder of a descriptor set.
    pub fn unpack(&mut self, path: &Path) -> Result<(), String> {
        let bytes = self.read(path)?;
        let files = descriptor_set(&bytes).map_err(|error| error.to_string())?;
        self.memory.remove(path);
        for (name, text) in files {
            // Its names lead nowhere else.
            let parts =
                Path::new(&name).components().filter(|it| matches!(it, Component::Normal(_)));
            self.add(&path.join(parts.collect::<PathBuf>()), text.into());
        }
        Ok(())
    }

    /// The files that may be schemas, at any depth.
    pub fn files_within(&mut self, folder: &Path) -> Result<Vec<PathBuf>, String> {
        let mut files: Vec<_> = self.memory_within(folder).cloned().collect();
        let mut folders = Vec::from_iter(self.uses_disk.then(|| folder.to_owned()));
        while let Some(folder) = folders.pop() {
            for (path, is_folder) in self.disk.listing(&folder, &mut self.entries)?.iter() {
                if *is_folder { &mut folders } else { &mut files }.push(path.clone());
            }
        }
        self.spend(files.iter().map(|it| 1 + it.as_os_str().len() / 64).sum())?;
        files.order();
        files.dedup();
        Ok(files)
    }

    /// Returns the files in a folder that may define what `from` uses. Unless the folder `is_near`, most
    /// `.json` files in it are data.
    pub fn files_to_search(
        &mut self,
        folder: &Path,
        from: &Source,
        is_near: bool,
    ) -> Result<Rc<FileSet>, String> {
        let own_ending = ending(&from.path);
        let key = (folder.to_owned(), format!("{own_ending} {} {is_near}", from.format.name()));
        // What one loader has in memory is hidden from the others.
        let is_shared = self.memory.is_empty();
        if is_shared && let Some(known) = self.disk.file_sets.borrow().get(&key) {
            return Ok(Rc::clone(known));
        }
        let mut paths = self.files_within(folder)?;
        paths.retain(|it| {
            is_near && format_of(it) == Some(Format::Avro)
                || [&own_ending, "avsc"].contains(&&*ending(it))
        });
        // If there is too much to read, that should hit the data.
        paths.order_by_key(|it| ending(it) == "json");
        let files = paths.iter().map(|it| self.source(it, from.format));
        let files = Rc::new(FileSet::new(files.collect()));
        if is_shared {
            self.disk.file_sets.borrow_mut().insert(key, Rc::clone(&files));
        }
        Ok(files)
    }

    /// Spends the steps for searching these files.
    pub fn spend_on(&mut self, files: &[Rc<Source>]) -> Result<(), String> {
        #[cfg(test)]
        self.disk.file_visits.update(|count| count + files.len());
        self.spend(files.iter().map(|it| 1 + it.text.len() / 256).sum())
    }

    /// The folders around a file that belong to its project, the innermost first.
    pub fn project_folders(&self, file: &Path, namespace: &str) -> Vec<PathBuf> {
        let home = std::env::home_dir();
        let is_shared = |it: &Path| it.parent().is_none() || Some(it) == home.as_deref();
        let mut folders: Vec<PathBuf> = file.ancestors().skip(1).map(Into::into).collect();
        if !self.uses_disk {
            return folders;
        }
        folders.truncate(folders.iter().take_while(|it| !is_shared(it)).count().max(1));
        let is_named = |folder: &Path, names: &str| {
            let name = folder.file_name().unwrap_or_default();
            names.split([' ', '.']).any(|it| name.eq_ignore_ascii_case(it))
        };
        let has = |folder: &Path, name: &str| self.disk.place(&folder.join(name)).is_ok();
        let is_project = |folder: &PathBuf| {
            Some(folder) == self.working_folder.as_ref()
                || is_named(folder, SCHEMA_FOLDERS)
                || PROJECT_FILES.split(' ').any(|name| has(folder, name))
        };
        let by_namespace = folders.iter().take_while(|it| is_named(it, namespace)).count();
        let repository = folders.iter().position(|it| has(it, ".git"));
        let root = folders.iter().rposition(is_project).unwrap_or(0).max(by_namespace);
        folders.truncate(repository.unwrap_or(root) + 1);
        folders
    }
}

/// Without `.` and `..`.
pub fn simplified(path: &Path) -> PathBuf {
    let mut simple = PathBuf::new();
    for part in path.components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir => _ = simple.pop(),
            part => simple.push(part),
        }
    }
    simple
}
