//! Finds the file for an import, for the name of an Avro type, or for a `$ref`.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use ottla_schemas::Format;
use ottla_schemas::project::{is_builtin_import, is_name_of, join_uri, without_docs};
use percent_encoding::percent_decode_str;

use super::source::{Source, short_name};
use super::{Loader, listed};

/// `None` if no file is needed.
type Found = Result<Option<Rc<Source>>, String>;

const NOT_AVRO: &str = "it is read as Avro, but seems to be a JSON Schema. Register it with the \
                        format JSON, and use its subject";
/// Their copies of schemas can be out of date.
const BUILD_FOLDERS: [&str; 4] = ["build", "target", "bin", "out"];

impl Loader {
    pub(super) fn find(&mut self, from: &Source, import: &str) -> Found {
        match from.format {
            Format::Protobuf => self.find_import(from, import),
            Format::Avro => self.find_avro_type(from, import).map(Some),
            Format::Json => self.find_ref(from, import).map(Some),
        }
    }

    fn find_import(&mut self, from: &Source, import: &str) -> Found {
        let is_other = |path: &PathBuf| *path != from.path;
        let folders = self.import_paths.len() + self.roots.len() + from.path.ancestors().count();
        self.store.spend(self.named.len() + folders * (10 + import.len() / 16))?;
        let within = |folder: &Path| self.store.file_at(&folder.join(import)).filter(is_other);
        // As in protoc, the first of the user's folders that has it decides.
        if let Some(path) = self.import_paths.iter().find_map(|folder| within(folder)) {
            return Ok(Some(self.store.source(&path, from.format)));
        }
        // Otherwise the project's root is one that has served before, or some folder above.
        let named = self.named.iter().map(|it| &it.path).filter(|it| it.ends_with(import));
        let mut paths: Vec<_> = named.filter(|it| is_other(it)).cloned().collect();
        let roots = self.roots.iter().map(PathBuf::as_path);
        paths.extend(roots.chain(from.folder().ancestors()).filter_map(within));
        paths.dedup();
        let mut files: Vec<_> = paths.iter().map(|it| self.store.source(it, from.format)).collect();
        if files.len() > 1 {
            // With imports of both `a/b.proto` and `b.proto`, the second is not the file in `a`.
            let imports = &from.outline()?.imports;
            self.store.spend(files.len() * imports.len())?;
            let longer = || imports.iter().filter(|it| it.len() > import.len());
            keep_best(&mut files, &|file| longer().all(|it| !file.path.ends_with(it)).into());
            files = self.with_used_types(from, files)?.0;
            self.note_rivals(&files[0], &files, import)?;
        }
        let file = match files.into_iter().next() {
            Some(file) => file,
            None if is_builtin_import(import) => return Ok(None),
            None => self.find_in_project(from, import)?,
        };
        if let Some(root) = file.path.ancestors().nth(Path::new(import).components().count())
            && file.path.ends_with(import)
            && !self.roots.iter().any(|it| it == root)
        {
            self.roots.push(root.into());
        }
        Ok(Some(file))
    }

    /// For a project with several roots, such as `third_party`, or one that has lost its folders.
    fn find_in_project(&mut self, from: &Source, import: &str) -> Result<Rc<Source>, String> {
        let wanted = Path::new(import);
        let mut paths: Vec<_> = self.named.iter().map(|it| it.path.clone()).collect();
        let project = self.store.project_folders(&from.path, &from.outline()?.namespace).pop();
        for folder in self.folders.clone().iter().chain(&project) {
            paths.append(&mut self.store.files_within(folder)?);
        }
        paths.retain(|it| it.file_name() == wanted.file_name() && *it != from.path);
        let common_end = |path: &Path| {
            path.iter().rev().zip(wanted.iter().rev()).take_while(|(a, b)| a == b).count()
        };
        let mut files: Vec<_> = paths.iter().map(|it| self.store.source(it, from.format)).collect();
        keep_best(&mut files, &|it| it.path.ends_with(wanted).into());
        let fits_package = |file: &Source| {
            let package = file.outline().map_or("", |it| &it.namespace).replace('.', "/");
            !package.is_empty() && wanted.parent().is_some_and(|it| it.ends_with(&package))
        };
        keep_best(&mut files, &|it| fits_package(it).into());
        let (mut files, is_used) = self.with_used_types(from, files)?;
        // An equal base name alone says too little.
        files.retain(|it| {
            is_used || fits_package(it) || it.path.ends_with(wanted) || common_end(&it.path) > 1
        });
        keep_best(&mut files, &|it| common_end(&it.path));
        let rivals = files.clone();
        keep_best(&mut files, &|it| (!is_build_output(from, it)).into());
        keep_best(&mut files, &|it| {
            it.path.iter().zip(&from.path).take_while(|(a, b)| a == b).count()
        });
        let file = self.only(files, import)?.ok_or_else(|| self.not_found("import", import))?;
        self.note_rivals(&file, &rivals, import)?;
        self.note_if_distant(from, &file);
        Ok(file)
    }

    /// Keeps the files that define most of the types that `from` uses, and tells if there are any.
    fn with_used_types(
        &mut self,
        from: &Source,
        mut files: Vec<Rc<Source>>,
    ) -> Result<(Vec<Rc<Source>>, bool), String> {
        let outline = from.outline()?;
        let types: usize = files.iter().map(|it| it.types().len()).sum();
        self.store.spend(types * outline.used_names.len() / 16)?;
        // A name is looked up in the file's package and in those around it.
        let is_meant = |name: &str, full: &str| {
            let scope = || full.strip_suffix(name).unwrap_or_default().trim_end_matches('.');
            is_name_of(name, full) && outline.namespace.starts_with(scope())
        };
        let uses = |file: &Source| {
            let is_used = |full| outline.used_names.iter().any(|name| is_meant(name, full));
            file.types().iter().filter(|it| is_used(&it.name)).count()
        };
        let is_used = keep_best(&mut files, &uses) > 0;
        Ok((files, is_used))
    }

    fn find_avro_type(&mut self, from: &Source, name: &str) -> Result<Rc<Source>, String> {
        // Avro also takes a name for one without a namespace.
        let found = self.find_definition(from, &[name, short_name(name)], "type");
        found.map_err(|reason| if name == "object" { NOT_AVRO.into() } else { reason })
    }

    fn find_ref(&mut self, from: &Source, uri: &str) -> Result<Rc<Source>, String> {
        let relative = percent_decode_str(uri).decode_utf8_lossy();
        let relative = Path::new(relative.trim_start_matches('/'));
        let mut folders = vec![from.folder().to_owned()];
        folders.extend(self.import_paths.iter().cloned());
        let own_id = from.types().first().map_or("", |it| &it.name);
        if let Some(path) = folders.iter().find_map(|it| self.store.file_at(&it.join(relative))) {
            return Ok(self.store.source(&path, from.format));
        }
        self.find_definition(from, &[uri, &join_uri(own_id, uri)], "$ref")
    }

    /// Searches ever wider circles of files for one of the `names`.
    fn find_definition(
        &mut self,
        from: &Source,
        names: &[&str],
        noun: &str,
    ) -> Result<Rc<Source>, String> {
        let mut known = self.named.iter().chain(&self.entered);
        self.store.spend(known.clone().map(|it| 1 + it.types().len() / 8).sum())?;
        if let Some(file) = known.find(|it| it.definition(names[0]).is_some()) {
            return Ok(Rc::clone(file));
        }
        let mut substitutes = Vec::new();
        let file = match self.search_folders(from, names, noun, &mut substitutes) {
            Ok(file) => file,
            Err(reason) => {
                keep_best(&mut substitutes, &|it| it.definition(names[0]).is_some().into());
                Rc::clone(substitutes.first().ok_or(reason)?)
            }
        };
        self.note_rivals(&file, &substitutes, names[0])?;
        self.note_if_distant(from, &file);
        Ok(file)
    }

    /// Finds the type's own file. Nearer ones that have it within another type, or without its
    /// namespace, are added to `substitutes`: they can be old copies, or namesakes.
    fn search_folders(
        &mut self,
        from: &Source,
        names: &[&str],
        noun: &str,
        substitutes: &mut Vec<Rc<Source>>,
    ) -> Result<Rc<Source>, String> {
        let mut folders = self.import_paths.clone();
        let near = folders.len();
        folders.extend(self.store.project_folders(&from.path, &from.outline()?.namespace));
        folders.extend(self.folders.iter().cloned());
        let mut searched = Vec::new();
        for (at, folder) in folders.iter().enumerate() {
            let files = self.store.files_to_search(folder, from, at <= near)?;
            for name in names {
                if let Some(file) = self.named.iter().find(|it| it.definition(name).is_some()) {
                    return Ok(Rc::clone(file));
                }
                let candidates = files.candidates(name);
                self.store.spend_on(candidates)?;
                if let Some(file) = self.definer(candidates, name, Some(from.folder()))? {
                    let is_own = file.definition(names[0]).is_some_and(|it| !it.is_nested);
                    if is_own || at < near || from.format != Format::Avro {
                        return Ok(file);
                    }
                    substitutes.push(file);
                    break;
                }
            }
            searched.push(files);
        }
        let mut suspects = searched.iter().flat_map(|files| &files.all).filter(|it| {
            it.text.contains(short_name(names[0])) || it.name.contains(short_name(names[0]))
        });
        let broken = suspects.find_map(|it| it.outline().err());
        let broken = broken.map_or_default(|it| format!(". It may be in {it}"));
        Err(self.not_found(noun, names[0]) + &broken)
    }

    /// The file with the definition of a type. Those in the folder `near` come first.
    pub(super) fn definer(
        &mut self,
        files: &[Rc<Source>],
        name: &str,
        near: Option<&Path>,
    ) -> Found {
        let mut files: Vec<_> =
            files.iter().filter(|it| it.definition(name).is_some()).cloned().collect();
        // Generated files repeat the types that they use.
        keep_best(&mut files, &|it| it.definition(name).is_some_and(|it| !it.is_nested).into());
        keep_best(&mut files, &|it| (Some(it.folder()) == near).into());
        self.only(files, name)
    }

    /// Copies are no ambiguity.
    fn only(&mut self, files: Vec<Rc<Source>>, name: &str) -> Found {
        let meaning = |it: &Source| without_docs(it.format, &it.text, Some(name));
        for pair in files.windows(2).filter(|pair| pair[0].text != pair[1].text) {
            self.store.spend((pair[0].text.len() + pair[1].text.len()) / 8)?;
            if meaning(&pair[0]) != meaning(&pair[1]) {
                let names = listed(pair.iter().map(|it| it.name.as_str()).collect());
                return Err(format!(
                    "{name:.200} is ambiguous, since these files differ: {names}; {}",
                    self.advice
                ));
            }
        }
        // The smallest needs the fewest other files.
        Ok(files.into_iter().min_by_key(|it| it.types().len()))
    }

    fn not_found(&self, noun: &str, name: &str) -> String {
        format!("the {noun} {name:.200} is not found; {}", self.advice)
    }

    /// Warns if the place of a file has decided against another with different contents.
    fn note_rivals(
        &mut self,
        chosen: &Source,
        rivals: &[Rc<Source>],
        name: &str,
    ) -> Result<(), String> {
        let meaning = |it: &Source| without_docs(it.format, &it.text, Some(name));
        let is_named = self.named.iter().any(|it| it.path == chosen.path)
            || self.import_paths.iter().any(|it| chosen.path.starts_with(it));
        for rival in rivals.iter().filter(|it| !is_named && it.text != chosen.text) {
            self.store.spend((chosen.text.len() + rival.text.len()) / 8)?;
            if meaning(chosen) != meaning(rival) {
                self.warnings.insert(format!(
                    "{name:.200} is taken from {}, and differs in {}; if that is wrong, {}",
                    chosen.name, rival.name, self.advice
                ));
                break;
            }
        }
        Ok(())
    }

    fn note_if_distant(&mut self, from: &Source, file: &Rc<Source>) {
        let named = self.named.iter().map(|it| &it.path).chain(&self.folders);
        let mut expected = named.map(PathBuf::as_path).chain([from.folder()]);
        if !expected.any(|it| file.path.starts_with(it)) {
            self.distant.push(Rc::clone(file));
        }
    }
}

fn is_build_output(from: &Source, file: &Source) -> bool {
    let own_folders = file.folder().ancestors().take_while(|it| !from.path.starts_with(it));
    own_folders.filter_map(Path::file_name).any(|name| BUILD_FOLDERS.iter().any(|it| name == *it))
}

/// Keeps the files of the highest rank, and returns that.
fn keep_best(files: &mut Vec<Rc<Source>>, rank: &dyn Fn(&Source) -> usize) -> usize {
    let best = files.iter().map(|it| rank(it)).max().unwrap_or(0);
    files.retain(|it| rank(it) == best);
    best
}
