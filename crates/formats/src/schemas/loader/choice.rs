//! Which type is meant, and which file of a folder or descriptor set has it.

use std::path::Path;
use std::rc::Rc;

use ottla_schemas::Format;
use ottla_schemas::project::{is_builtin_import, is_name_of};
use ottla_types::SortedSet;

use super::source::{Source, short_name};
use super::{Loader, listed};

/// A file, and the full name of a type in it if one was asked for.
pub type Choice = (Rc<Source>, Option<String>);

impl Loader {
    /// `None` if no file has a type of this full or short name, and none has it as its path.
    pub(super) fn choose(
        &mut self,
        files: &[Rc<Source>],
        name: &str,
    ) -> Result<Option<Choice>, String> {
        let mut found = SortedSet::new();
        for file in files.iter().filter(|it| it.text.contains(short_name(name))) {
            for it in file.types().iter().filter(|it| it.can_be_record) {
                if is_name_of(name, &it.name) || is_local_name(file, name, &it.name) {
                    let rank = (it.name != name, !is_local_name(file, name, &it.name));
                    found.insert((rank, it.name.as_str()));
                }
            }
        }
        let best = found.first().map(|(rank, _)| *rank);
        let mut names: Vec<_> =
            found.iter().filter(|it| Some(it.0) == best).map(|it| it.1).collect();
        if let [full_name] = names[..] {
            let file = self.definer(files, full_name, None)?;
            return Ok(file.map(|file| (file, Some(full_name.to_owned()))));
        }
        if names.is_empty() {
            let by_path: Vec<_> = files.iter().filter(|it| it.path.ends_with(name)).collect();
            if by_path.len() < 2 {
                return Ok(by_path.first().map(|file| (Rc::clone(file), None)));
            }
            names = by_path.iter().map(|it| it.name.as_str()).collect();
        }
        Err(format!("{name:.200} is ambiguous: it can be {}", listed(names)))
    }

    /// The only file that no other one uses.
    pub(super) fn outermost(&mut self, files: &[Rc<Source>]) -> Result<Rc<Source>, String> {
        let mut imports = SortedSet::new();
        for file in files {
            // A broken file may be the one that is meant.
            for import in &file.outline()?.imports {
                imports.insert(import.as_str());
            }
        }
        let mut used = SortedSet::new();
        for import in &imports {
            self.store.spend(files.len() / 4)?;
            used.extend(imported_files(import, files));
        }
        // Avro also takes a name for one without a namespace.
        imports.extend(Vec::from_iter(imports.iter().map(|it| short_name(it))));
        let mut outer = files.to_vec();
        outer.retain(|file| {
            !used.contains(&*file.path)
                && !file.types().iter().any(|it| imports.contains(&*it.name))
        });
        if let [only] = &outer[..] {
            return Ok(Rc::clone(only));
        }
        let names = choices(if outer.is_empty() { files } else { &outer }, false);
        Err(format!("name the message, one of {}", listed(names)))
    }
}

/// Whether `name` is all of a Protobuf name after the package.
fn is_local_name(file: &Source, name: &str, full_name: &str) -> bool {
    let package = file.outline().map_or("", |it| &it.namespace);
    let local = full_name.strip_prefix(package).map(|it| it.trim_start_matches('.'));
    file.format == Format::Protobuf && local == Some(name.trim_start_matches('.'))
}

/// The base name is enough unless a file has the whole path.
fn imported_files<'f>(import: &str, files: &'f [Rc<Source>]) -> Vec<&'f Path> {
    let name = Path::new(import).file_name();
    let mut paths: Vec<_> =
        files.iter().map(|it| &*it.path).filter(|it| it.file_name() == name).collect();
    if is_builtin_import(import) || paths.iter().any(|it| it.ends_with(import)) {
        paths.retain(|it| it.ends_with(import));
        // Imports count from the root, so the others are namesakes in deeper folders.
        let depth = paths.iter().map(|it| it.iter().count()).min();
        paths.retain(|it| Some(it.iter().count()) == depth);
    }
    paths
}

/// The names of the types, and of the files that have none.
pub fn choices(files: &[Rc<Source>], with_nested: bool) -> Vec<&str> {
    let mut names = Vec::new();
    for file in files {
        let before = names.len();
        let types = file.types().iter().filter(|it| it.can_be_record);
        names.extend(types.filter(|it| with_nested || !it.is_nested).map(|it| it.name.as_str()));
        if names.len() == before && file.format != Format::Protobuf && file.outline().is_ok() {
            names.push(&file.name);
        }
    }
    names
}
