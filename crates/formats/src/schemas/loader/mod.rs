//! Loads a schema from a file, a folder or a descriptor set, with the files that it uses.
//!
//! ```text
//! store ─> source ─> choice of the main file ─> search for what it uses ─> project
//! ```
//!
//! A [`Project`] becomes a `SchemaFile` to read and write records, or a `Registration`.

mod choice;
mod disk;
mod project;
mod search;
mod source;
mod store;

use std::path::{Path, PathBuf};
use std::rc::Rc;

use ottla_schemas::Format;
use ottla_schemas::limits::{MAX_DEPTH, MAX_REFERENCES};
use ottla_types::SortedSet;

use self::choice::{Choice, choices};
pub use self::disk::{Disk, Observations};
use self::project::Member;
pub use self::project::Project;
pub(super) use self::project::subject_of_path;
use self::source::{Source, ending, format_of, is_descriptor_set, short_name};
pub use self::source::{declares_json_schema, text_of, text_to_register};
use self::store::Store;

/// Names in one message.
const MAX_LISTED: usize = 20;
const AVRO_IDL: &str = "Avro's IDL and protocols are not supported; make .avsc files of them, as \
                        `avro-tools idl2schemata` does";

#[derive(Default)]
pub struct Loader {
    store: Store,
    /// For files whose names do not tell it.
    format: Option<Format>,
    /// What the user has named first.
    name: String,
    /// That file, or the files of that folder or descriptor set.
    candidates: Vec<Rc<Source>>,
    is_single_file: bool,
    /// The other files that the user has named. They are loaded even if nothing uses them.
    named: Vec<Rc<Source>>,
    /// Searched first, in this order.
    import_paths: Vec<PathBuf>,
    /// All folders and descriptor sets that the user has named.
    folders: Vec<PathBuf>,
    /// What the user can do about a file that is not found.
    advice: &'static str,
    /// The folders from which imports have counted so far.
    roots: Vec<PathBuf>,
    /// The files that are loaded, or whose imports are being loaded.
    entered: Vec<Rc<Source>>,
    /// The files that were found where the user may not expect them.
    distant: Vec<Rc<Source>>,
    warnings: SortedSet<String>,
}

impl Loader {
    /// The first of `paths` has the schema. The others, and `import_paths`, have what it uses.
    pub fn on_disk(
        paths: &[PathBuf],
        import_paths: &[PathBuf],
        format: Option<Format>,
    ) -> Result<Self, String> {
        Self::on_shared_disk(&Rc::default(), paths, import_paths, format)
    }

    /// Does the same, but reads no file again that another loader has read from `disk`.
    pub fn on_shared_disk(
        disk: &Rc<Disk>,
        paths: &[PathBuf],
        import_paths: &[PathBuf],
        format: Option<Format>,
    ) -> Result<Self, String> {
        let advice = "name the right file, or its folder with -I";
        let mut this = Self { store: Store::on_disk(disk), format, advice, ..Self::default() };
        let (first, others) = paths.split_first().ok_or("there is no schema file")?;
        let import_paths: Vec<_> = import_paths.iter().flat_map(std::env::split_paths).collect();
        // As in protoc, its name can count from one of those folders.
        let moved = import_paths.iter().map(|it| it.join(first)).find(|it| it.exists());
        this.open_first(moved.as_ref().filter(|_| !first.exists()).unwrap_or(first))?;
        others.iter().chain(&import_paths).try_for_each(|path| this.open_other(path))?;
        Ok(this)
    }

    /// For files with their paths, which are never opened. Unless they are taken as a folder, the
    /// first has the schema.
    pub fn in_memory(
        files: Vec<(String, Vec<u8>)>,
        is_folder: bool,
        format: Option<Format>,
    ) -> Result<Self, String> {
        let advice = "choose the files that are needed, or their folder";
        let mut this = Self { format, advice, ..Self::default() };
        let mut paths = Vec::new();
        for (name, bytes) in files {
            // A browser sends only the base names of single files, which can be equal.
            let is_taken = this.store.file_at(Path::new(&name)).is_some();
            let name = if is_taken { format!("{}/{name}", paths.len()) } else { name };
            paths.push(this.store.add(Path::new(&name), bytes));
        }
        let (first, others) = paths.split_first().ok_or("there is no schema file")?;
        if is_folder && !others.is_empty() {
            this.open_first(Path::new(""))?;
        } else {
            this.open_first(first)?;
            others.iter().try_for_each(|path| this.open_other(path))?;
        }
        Ok(this)
    }

    fn open_first(&mut self, given: &Path) -> Result<(), String> {
        self.name = self.store.shown(given);
        let path = self.open(given, self.format)?;
        self.is_single_file = !self.store.is_folder(&path);
        if self.is_single_file {
            let format = self.format.or_else(|| format_of(given)).unwrap_or_default();
            self.candidates = vec![self.store.source(&path, format)];
            return Ok(());
        }
        let mut paths = self.store.files_within(&path)?;
        let is_schema = |path: &PathBuf| matches!(&*ending(path), "proto" | "avsc");
        // Beside other schemas, such a file is made of them, or is data.
        if !paths.iter().any(is_schema) {
            for set in paths.iter().filter(|it| is_descriptor_set(it)) {
                self.open(set, None)?;
            }
            paths = self.store.files_within(&path)?;
        }
        let has_only_json = !paths.iter().any(is_schema);
        for path in &paths {
            let format = match (ending(path) == "json", self.format) {
                (true, Some(Format::Json)) => self.format,
                (true, None) if has_only_json && is_json_schema(path) => Some(Format::Json),
                (true, _) if !has_only_json => None,
                _ => format_of(path).filter(|it| self.format.is_none_or(|wanted| wanted == *it)),
            };
            self.candidates.extend(format.map(|format| self.store.source(path, format)));
        }
        if self.candidates.is_empty() {
            let has_idl = paths.iter().any(|it| ending(it) == "avdl");
            let reason =
                if has_idl { AVRO_IDL } else { "it has no schema files of a fitting format" };
            return Err(format!("{}: {reason}", self.name));
        }
        self.roots.push(path.clone());
        self.folders.push(path);
        Ok(())
    }

    fn open_other(&mut self, given: &Path) -> Result<(), String> {
        let format = self.candidates[0].format;
        let path = self.open(given, Some(format))?;
        if self.store.is_folder(&path) {
            self.folders.push(path.clone());
            self.import_paths.push(path);
        } else {
            self.named.push(self.store.source(&path, format));
        }
        Ok(())
    }

    /// Returns the path of a file or folder. A descriptor set becomes a folder.
    fn open(&mut self, given: &Path, format: Option<Format>) -> Result<PathBuf, String> {
        let path = self.store.locate(given)?;
        if self.store.is_folder(&path) || format_of(given).is_some() {
            return Ok(path);
        }
        let is_container = self.store.open_container(&path);
        if is_container.map_err(|reason| format!("{}: {reason}", self.store.shown(given)))? {
            return Ok(path);
        }
        let unpacked = self.store.unpack(&path);
        let reason = match (unpacked, &*ending(given)) {
            (Ok(()), _) => {
                self.import_paths.push(path.clone());
                return Ok(path);
            }
            (_, "avdl" | "avpr") => AVRO_IDL.into(),
            _ if format.is_some() => return Ok(path),
            (Err(reason), _) if is_descriptor_set(given) => {
                format!("it is no descriptor set, as protoc -o writes it: {reason}")
            }
            _ => "the name of a schema file must end in .proto or .avsc, unless it is an Avro \
                  container, or a binary descriptor set without compression"
                .into(),
        };
        Err(format!("{}: {reason}", self.store.shown(given)))
    }

    /// What [`load`](Self::load) can be asked for.
    pub fn type_names(&self) -> Vec<&str> {
        choices(&self.candidates, true)
    }

    /// False if it was only assumed that a `.json` file is Avro.
    pub fn knows_format(&self) -> bool {
        !self.candidates.iter().any(|it| it.format == Format::Avro && ending(&it.path) == "json")
    }

    pub fn declares_json_schema(&self) -> bool {
        self.candidates.iter().any(|file| declares_json_schema(&file.text))
    }

    /// The file of the schema, unless it is to be chosen from several files.
    pub fn single_file(&self) -> Option<&Source> {
        self.candidates
            .first()
            .map(Rc::as_ref)
            .filter(|it| self.is_single_file && !it.text.is_empty())
    }

    /// `type_name` is the full or short name of a type, or the path of one of the files.
    pub fn load(mut self, type_name: Option<&str>) -> Result<Project, String> {
        let candidates = self.candidates.clone();
        let mut project = Project { is_on_disk: self.store.uses_disk, ..Project::default() };
        let (main, type_name) = match type_name {
            Some(name) => self.choose_anywhere(name, &mut project)?,
            None if self.is_single_file => (Rc::clone(&candidates[0]), None),
            None => (self.outermost(&candidates)?, None),
        };
        project.main = self.add(&main, &mut project, 0)?.unwrap_or_default();
        self.add_named(&mut project)?;
        project.name = if self.is_single_file { self.name.clone() } else { main.name.clone() };
        project.type_name = type_name;
        if !self.distant.is_empty() {
            let names = listed(self.distant.iter().map(|it| it.name.as_str()).collect());
            let note = format!("it is read with {names}; -I chooses other files");
            project.warnings.push(main.error(&note));
        }
        project.warnings.extend(self.warnings.iter().take(MAX_LISTED).cloned());
        project.ambiguity = self.warnings.iter().next().cloned();
        project.unused = self.unused(&main);
        Ok(project)
    }

    /// The types of what the user has named first come before those that it uses.
    fn choose_anywhere(&mut self, name: &str, project: &mut Project) -> Result<Choice, String> {
        let mut files = self.candidates.clone();
        if let Some(choice) = self.choose(&files, name)? {
            return Ok(choice);
        }
        if self.is_single_file {
            self.add(&files[0], project, 0)?;
            files.clear();
        }
        self.add_named(project)?;
        files.extend(self.entered.iter().cloned());
        self.choose(&files, name)?.ok_or_else(|| {
            let mut suspects = files.iter().filter(|it| it.text.contains(short_name(name)));
            suspects.find_map(|it| it.outline().err()).unwrap_or_else(|| {
                let all = listed(choices(&files, false));
                format!("{}: the schema has no message '{name:.100}', but [{all}]", self.name)
            })
        })
    }

    fn add_named(&mut self, project: &mut Project) -> Result<(), String> {
        self.named.clone().iter().try_for_each(|file| self.add(file, project, 0).map(drop))
    }

    /// Adds a file after those that it uses. Returns its position, or `None` within a cycle.
    fn add(
        &mut self,
        file: &Rc<Source>,
        project: &mut Project,
        depth: usize,
    ) -> Result<Option<usize>, String> {
        if self.entered.iter().any(|it| Rc::ptr_eq(it, file)) {
            return Ok(project.members.iter().position(|it| Rc::ptr_eq(&it.file, file)));
        }
        if depth > MAX_DEPTH || self.entered.len() > MAX_REFERENCES {
            let limits = format!("the limits are {MAX_REFERENCES} files, in chains of {MAX_DEPTH}");
            return Err(file.error(&limits));
        }
        let imports = &file.outline()?.imports;
        self.entered.push(Rc::clone(file));
        let mut uses = Vec::new();
        for import in imports {
            let found = self.find(file, import).map_err(|reason| file.error(&reason));
            let found =
                found.and_then(|it| it.map(|it| it.outline().map(|_| Rc::clone(&it))).transpose());
            match found {
                Ok(Some(other)) if !Rc::ptr_eq(&other, file) => {
                    uses.push((import.clone(), self.add(&other, project, depth + 1)?));
                }
                Ok(_) => {}
                // Many imports only serve options, so this is no error before a type is missed.
                Err(reason) if project.gaps.len() < MAX_LISTED => project.gaps.push(reason),
                Err(_) if file.format == Format::Avro => break,
                Err(_) => {}
            }
            self.store.spend(1)?;
        }
        project.members.push(Member { file: Rc::clone(file), uses });
        Ok(Some(project.members.len() - 1))
    }

    /// The other files of the folder, if records can hold their types.
    fn unused(&self, main: &Source) -> Vec<Rc<Source>> {
        let outlines = || self.entered.iter().filter_map(|it| it.outline().ok());
        if !outlines().any(|it| it.is_open) {
            return Vec::new();
        }
        // A file sees the types of all others, so none may hide one that is used.
        let used = outlines().flat_map(|it| &it.used_names).filter_map(|it| it.split('.').next());
        let used: SortedSet<_> = used.collect();
        let is_harmless = |file: &&Rc<Source>| {
            file.format == main.format
                && file.outline().is_ok()
                && !self.entered.iter().any(|it| Rc::ptr_eq(it, file))
                && file
                    .types()
                    .iter()
                    .all(|it| it.is_nested || !used.contains(short_name(&it.name)))
        };
        self.candidates.iter().filter(is_harmless).cloned().collect()
    }
}

fn is_json_schema(path: &Path) -> bool {
    path.to_string_lossy().to_ascii_lowercase().ends_with(".schema.json")
}

fn listed(mut names: Vec<&str>) -> String {
    let more = names.len().saturating_sub(MAX_LISTED);
    names.truncate(MAX_LISTED);
    let names = format!("{:.4000}", names.join(", "));
    if more == 0 { names } else { format!("{names} and {more} more") }
}
