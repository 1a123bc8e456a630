//! The files that belong to a schema, as one parsed schema or as the schemas for a registry.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use ottla_schemas::project::{Unit, is_builtin_import, join_uri, outline};
use ottla_schemas::{Format, Reference, Schema};
use ottla_types::SortedMap;

use super::source::Source;
use super::store::simplified;

/// A longer `$id` is not copied into the name of each reference.
const MAX_URI_BYTES: usize = 1000;

pub(super) struct Member {
    pub file: Rc<Source>,
    /// Its imports, with the positions of their files. One that closes a cycle has none.
    pub uses: Vec<(String, Option<usize>)>,
}

#[derive(Default)]
pub struct Project {
    /// Of the main file.
    pub name: String,
    /// The full name of the type that was asked for.
    pub type_name: Option<String>,
    pub warnings: Vec<String>,
    /// This is the first of the warnings about files that compete for an import.
    pub ambiguity: Option<String>,
    /// Why imports have no file.
    pub gaps: Vec<String>,
    /// Each after those that it uses.
    pub(super) members: Vec<Member>,
    pub(super) main: usize,
    /// Files whose types a record may have in an `Any` or as extensions.
    pub(super) unused: Vec<Rc<Source>>,
    pub(super) is_on_disk: bool,
}

impl Project {
    fn main(&self) -> &Source {
        &self.members[self.main].file
    }

    pub fn format(&self) -> Format {
        self.main().format
    }

    /// An error, with the missing files that may be its cause.
    pub fn error(&self, reason: &dyn std::fmt::Display) -> String {
        self.gaps.iter().fold(format!("{}: {reason}", self.name), |all, gap| all + ". " + gap)
    }

    pub fn schema(&self) -> Result<Schema, String> {
        // A large folder can exceed the limits of one schema.
        self.parse(&self.unused).or_else(|error| match self.unused.is_empty() {
            true => Err(error),
            false => self.parse(&[]),
        })
    }

    fn parse(&self, more: &[Rc<Source>]) -> Result<Schema, String> {
        // Avro's schema for one type of a file is the name of that type.
        let chosen = self.type_name.as_ref().filter(|_| self.format() == Format::Avro);
        let chosen = chosen.map(|name| serde_json::Value::from(name.as_str()).to_string());
        let mut references: Vec<_> = more.iter().map(|it| reference(&it.name, it)).collect();
        for (at, Member { file, uses }) in self.members.iter().enumerate() {
            if file.format == Format::Json {
                let known = uses.iter().filter_map(|(name, at)| Some((name, (*at)?)));
                references.extend(known.map(|(name, at)| reference(name, &self.members[at].file)));
            } else if at != self.main || chosen.is_some() {
                references.push(reference(&file.name, file));
            }
        }
        let text = chosen.as_ref().unwrap_or_else(|| &self.main().text);
        Schema::parse(self.format(), text, &references).map_err(|error| self.error(&error))
    }

    /// Names the first file whose `doc` strings have invalid bytes.
    pub fn damage(&self) -> Option<String> {
        self.members.iter().find_map(|it| it.file.damage())
    }

    /// The references, each after those that it uses, and then the schema itself.
    pub fn units(&self) -> Result<Vec<Unit>, String> {
        if self.format() == Format::Avro {
            let others = self.members.iter().filter(|it| it.file.path != self.main().path);
            let outer = others.flat_map(|it| it.file.types()).filter(|it| !it.is_nested);
            let names: Vec<_> = outer.map(|it| it.name.as_str()).collect();
            return self.schema()?.avro_units(&names).map_err(|error| self.error(&error));
        }
        let mut units = Units {
            project: self,
            json_subjects: self.json_subjects(),
            all: Vec::new(),
            by_name: SortedMap::new(),
        };
        units.add(self.name.clone(), self.main)?;
        if self.format() == Format::Json {
            add_resolved_names(&mut units.all)?;
        }
        Ok(units.all)
    }

    /// The subject and the path of each JSON Schema. None for uploads, whose paths must not be opened.
    pub fn json_files_on_disk(&self) -> Vec<(String, PathBuf)> {
        let paths = self.members.iter().map(|member| member.file.path.clone());
        self.json_subjects().into_iter().zip(paths).filter(|_| self.is_on_disk).collect()
    }

    /// For each member, its path from the folder that it shares with the main file. Where that is the
    /// same for different files, the path counts from the folder that all members share.
    fn json_subjects(&self) -> Vec<String> {
        if self.format() != Format::Json {
            return Vec::new();
        }
        let files = || self.members.iter().map(|member| &*member.file);
        let folders = || self.main().path.ancestors();
        let name =
            |file: &Source, folder: &Path| file.path.strip_prefix(folder).ok().map(subject_of_path);
        let short =
            Vec::from_iter(files().map(|file| folders().find_map(|folder| name(file, folder))));
        let root = folders().find(|folder| files().all(|file| file.path.starts_with(folder)));
        let subjects = files().zip(&short).map(|(file, own)| {
            let clashes =
                files().zip(&short).any(|(other, name)| name == own && other.text != file.text);
            let subject =
                if clashes { root.and_then(|root| name(file, root)) } else { own.clone() };
            // On Windows, the file can be on another drive.
            subject.unwrap_or_default()
        });
        subjects.collect()
    }
}

pub fn subject_of_path(path: &Path) -> String {
    simplified(path).to_string_lossy().replace('\\', "/")
}

fn ambiguous(name: &str, first: &str, second: &str) -> String {
    format!("a registry would know both {first} and {second} as {name:.200}")
}

/// Deserializers resolve a `$ref` within a reference against that one's URI, and look the result up
/// among the names of all references. So the main schema also gets those names.
fn add_resolved_names(units: &mut [Unit]) -> Result<(), String> {
    let id_of = |unit: &Unit| {
        let ids = outline(Format::Json, &unit.text).map_or_default(|it| it.types);
        ids.into_iter()
            .find(|it| !it.is_nested)
            .map(|it| it.name)
            .filter(|it| it.len() <= MAX_URI_BYTES)
    };
    let ids: Vec<_> = units.iter().map(id_of).collect();
    let resolved = |base: &str, uri: &str| join_uri(base, uri).trim_start_matches('/').to_owned();
    let last = units.len() - 1;
    // The units that each name stands for. Files in two folders can both refer to their `id.json`.
    let mut names = SortedMap::<String, Vec<usize>>::new();
    for (name, used) in units.iter().flat_map(|unit| &unit.references) {
        names.entry(name.clone()).or_default().push(*used);
    }
    let has_namesakes =
        names.values().any(|all| all.iter().any(|at| units[*at].text != units[all[0]].text));
    let mut for_python = Vec::new();
    let mut uris = vec![String::new(); units.len()];
    for at in (0..=last).rev() {
        let base = ids[at].as_ref().map_or_else(|| uris[at].clone(), |id| resolved(&uris[at], id));
        for (name, used) in units[at].references.clone() {
            let uri = resolved(&base, &name);
            let is_known = at == last || ids[used].as_ref() == Some(&uri);
            // A registry keeps one schema for each name, so namesakes need URIs that are theirs alone.
            let looked_up = [&uri, if at == last { &name } else { &uri }];
            let mut owners = looked_up.iter().filter_map(|name| names.get(*name)).flatten();
            if has_namesakes
                && let Some(other) = owners.find(|other| units[**other].text != units[used].text)
            {
                return Err(ambiguous(&uri, &units[*other].name, &units[used].name));
            }
            if !is_known {
                if !names.contains_key(&uri) {
                    names.insert(uri.clone(), vec![used]);
                    units[last].references.push((uri.clone(), used));
                }
                // Python drops the steps that lead above a relative base.
                for_python.push((uri.trim_start_matches("../").to_owned(), used));
            }
            uris[used] = uri;
        }
    }
    for (uri, used) in for_python {
        if names.insert(uri.clone(), vec![used]).is_none() {
            units[last].references.push((uri, used));
        }
    }
    Ok(())
}

fn reference<'a>(name: &'a str, file: &'a Source) -> Reference<'a> {
    Reference { name, text: &file.text }
}

struct Units<'a> {
    project: &'a Project,
    /// For each member; empty in other formats.
    json_subjects: Vec<String>,
    all: Vec<Unit>,
    /// The member that each name of a reference or subject stands for.
    by_name: SortedMap<String, usize>,
}

impl Units<'_> {
    fn add(&mut self, subject: String, member: usize) -> Result<usize, String> {
        let members = &self.project.members;
        let Member { file, uses } = &members[member];
        let mut references = Vec::new();
        for (import, used) in uses.iter().filter(|(import, _)| !is_builtin_import(import)) {
            let cycle =
                || format!("{import:.200} uses it in turn, and references cannot form a cycle");
            let used = used.ok_or_else(|| file.error(&cycle()))?;
            debug_assert!(used < member);
            let other = &members[used].file;
            let of_json =
                self.json_subjects.get(used).filter(|subject| !subject.is_empty()).cloned();
            // The name of a `$ref` is checked when it is resolved.
            let import_name = of_json.is_none().then_some(import);
            let subject = of_json.unwrap_or_else(|| subject_of_path(Path::new(import)));
            // A registry keeps one schema for each name, also across the references of references.
            for name in import_name.into_iter().chain([&subject]) {
                let first = &members[*self.by_name.entry(name.clone()).or_insert(used)].file;
                if first.text != other.text {
                    return Err(ambiguous(name, &first.name, &other.name));
                }
            }
            let known = self.all.iter().position(|unit| unit.name == subject);
            references.push((import.clone(), known.map_or_else(|| self.add(subject, used), Ok)?));
        }
        self.all.push(Unit { name: subject, text: file.text.clone(), references });
        Ok(self.all.len() - 1)
    }
}
