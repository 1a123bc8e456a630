//! Chooses a subject for a JSON Schema file whose usual subject belongs to another file of the same name.
//!
//! A reference is named relative to the directory of the schema that uses it. So `orders/id.json` and
//! `users/id.json` would both get the subject `id.json`, and the second would count as a new version of
//! the first.

use std::path::{Path, PathBuf};

use ottla_schemas::Format;
use ottla_schemas::limits::MAX_SCHEMA_BYTES;
use ottla_schemas::project::without_docs;

use super::RegistryClient;
use super::loader::{subject_of_path, text_of};

/// The largest number of directories that are put in front of a subject, as in
/// `users/src/main/resources/schemas/id.json`.
const MAX_FOLDERS: usize = 6;
/// The largest number of entries that are examined in one directory.
const MAX_SIBLINGS: usize = 1000;

/// Returns `subject` prefixed with the directories that distinguish `file` from the other file of that name.
/// Returns `None` unless there is evidence that the subject belongs to another file, because an incompatible
/// change to a file must remain an error.
pub(super) fn longer_subject(
    registry: &RegistryClient<'_>,
    context: &str,
    subject: &str,
    file: &Path,
) -> Option<String> {
    let latest = |subject: &str| registry.version(&[context, subject].concat(), None).ok();
    let registered = without_docs(Format::Json, &latest(subject)?.schema, None).ok()?;
    let is_registered = |file: &Path| contents(file).as_ref() == Some(&registered);
    if is_registered(file) {
        return None;
    }
    let folders = file.ancestors().skip(subject.split('/').count()).take(MAX_FOLDERS);
    // Stop at the root of the repository, because its siblings may be other checkouts of it.
    for folder in folders.take_while(|folder| !folder.join(".git").exists()) {
        let (parent, rest) = (folder.parent()?, file.strip_prefix(folder).ok()?);
        let siblings = parent.read_dir().ok()?.flatten().take(MAX_SIBLINGS);
        let paths = siblings.map(|sibling| sibling.path().join(rest));
        let namesakes: Vec<PathBuf> = paths.filter(|path| path != file && path.is_file()).collect();
        let longer = subject_of_path(file.strip_prefix(parent).ok()?);
        // A file that already has the longer subject keeps it, even after the other file was edited.
        if namesakes.iter().any(|path| is_registered(path))
            || !namesakes.is_empty() && latest(&longer).is_some()
        {
            return Some(longer);
        }
    }
    None
}

/// Returns the schema in a file without its documentation, so that it can be compared with a registered one.
fn contents(file: &Path) -> Option<String> {
    file.metadata().ok().filter(|metadata| metadata.len() <= MAX_SCHEMA_BYTES as u64)?;
    let text = text_of(Format::Json, &std::fs::read(file).ok()?).ok()?;
    without_docs(Format::Json, &text, None).ok()
}
