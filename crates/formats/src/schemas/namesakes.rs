//! The subject of a JSON Schema file whose usual subject belongs to another file.
//!
//! A reference is named from the folder of the schema that uses it. So `orders/id.json` and
//! `users/id.json` would both be `id.json`, and the second would count as a new version of the first.

use std::path::{Path, PathBuf};

use ottla_schemas::Format;
use ottla_schemas::limits::MAX_SCHEMA_BYTES;
use ottla_schemas::project::without_docs;

use super::RegistryClient;
use super::loader::{subject_of_path, text_of};

/// Folders that a subject can get in front, as in `users/src/main/resources/schemas/id.json`.
const MAX_FOLDERS: usize = 6;
/// Entries of one folder that are looked at.
const MAX_SIBLINGS: usize = 1000;

/// `subject` with the folders in front that tell `file` from its namesake. `None` without evidence
/// that the subject is a namesake's, since an incompatible change of a file must stay an error.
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
    // Beside a repository there can be other checkouts of it.
    for folder in folders.take_while(|folder| !folder.join(".git").exists()) {
        let (parent, rest) = (folder.parent()?, file.strip_prefix(folder).ok()?);
        let siblings = parent.read_dir().ok()?.flatten().take(MAX_SIBLINGS);
        let paths = siblings.map(|sibling| sibling.path().join(rest));
        let namesakes: Vec<PathBuf> = paths.filter(|path| path != file && path.is_file()).collect();
        let longer = subject_of_path(file.strip_prefix(parent).ok()?);
        // Once a file has the longer subject, an edit of its namesake does not take that away.
        if namesakes.iter().any(|path| is_registered(path))
            || !namesakes.is_empty() && latest(&longer).is_some()
        {
            return Some(longer);
        }
    }
    None
}

fn contents(file: &Path) -> Option<String> {
    file.metadata().ok().filter(|metadata| metadata.len() <= MAX_SCHEMA_BYTES as u64)?;
    let text = text_of(Format::Json, &std::fs::read(file).ok()?).ok()?;
    without_docs(Format::Json, &text, None).ok()
}
