//! Finds the schemas that a schema refers to. `[P]`

use std::sync::Arc;

use ottla_schemas::limits::MAX_REFERENCES;
use ottla_types::SortedSet;

use super::Call;
use crate::content::{Content, Reference};
use crate::error::{Code, Error};
use crate::request::Right;
use crate::state::Version;
use crate::subject::qualify;
use crate::tasks::Source;

/// Maximum length of a chain of references.
const MAX_DEPTH: usize = 100;

impl<'a> Call<'a> {
    /// Checks the references of a request, and replaces version -1 by the latest one.
    pub(super) fn pin(
        &self,
        context: &str,
        references: &mut [Reference],
        with_deleted: bool,
    ) -> Result<(), Error> {
        check_limits(references.len(), 0)?;
        for reference in references {
            if reference.name.len() > crate::subject::MAX_SUBJECT_BYTES {
                return Err(
                    Code::InvalidSchema.because("Invalid schema: a reference's name is too long")
                );
            }
            let target = self.target(context, reference)?;
            if target.is_deleted && !with_deleted {
                return Err(missing(reference));
            }
            reference.version = target.number;
        }
        Ok(())
    }

    /// Results and errors can quote all of it, so the sender must have the right to read each part.
    pub(super) fn source(&self, context: &str, content: &Content) -> Result<Source, Error> {
        let mut dependencies = Vec::new();
        self.collect(context, content, 0, &mut SortedSet::new(), &mut dependencies)?;
        Ok(Source { format: content.format, text: content.text.clone(), dependencies })
    }

    fn collect(
        &self,
        context: &str,
        content: &Content,
        depth: usize,
        names: &mut SortedSet<String>,
        found: &mut Vec<(String, Arc<str>)>,
    ) -> Result<(), Error> {
        check_limits(names.len(), depth)?;
        for reference in &content.references {
            // The first use of a name decides, which also ends cycles.
            if !names.contains(&reference.name) {
                names.insert(reference.name.clone());
                let target = self.target(context, reference)?;
                self.collect(target.context(), &target.content, depth + 1, names, found)?;
                found.push((reference.name.clone(), target.content.text.clone()));
            }
        }
        Ok(())
    }

    fn target(&self, context: &str, reference: &Reference) -> Result<&'a Version, Error> {
        let subject = qualify(context, &reference.subject);
        self.require(Right::Read(&subject))?;
        let version = match reference.version {
            -1 => self.state.latest(&subject),
            number => self.state.version(&subject, number),
        };
        version.ok_or_else(|| missing(reference))
    }
}

fn check_limits(count: usize, depth: usize) -> Result<(), Error> {
    if count > MAX_REFERENCES || depth > MAX_DEPTH {
        return Err(Code::InvalidSchema.because(format!(
            "Invalid schema: the limits are {MAX_REFERENCES} references, in chains of {MAX_DEPTH}"
        )));
    }
    Ok(())
}

fn missing(Reference { name, subject, version }: &Reference) -> Error {
    Code::InvalidSchema.because(format!(
        "Invalid schema: the reference {name} needs version {version} of subject '{subject}', which \
         does not exist"
    ))
}
