//! `ottla schemas delete`: deletes a subject or one of its versions.

use clap::Args;
use ottla_formats::escape::visible;
use ottla_formats::schemas::client::malformed;
use ottla_formats::schemas::{RegistryClient, RegistryError};

use super::options::{Version, version};
use crate::records::topic_options::SettingOptions;
use crate::{Console, Failure};

#[derive(Debug, Args)]
pub struct Deletion {
    /// The subject, such as orders-value.
    subject: String,
    /// Delete only this version, a number or latest, instead of all versions.
    #[arg(long, value_name = "N", value_parser = version)]
    version: Option<Version>,
    /// Delete permanently (a hard delete), so that the schemas can no longer be found by id. This
    /// cannot be undone.
    #[arg(long)]
    permanent: bool,
    /// Succeed even if the subject or version does not exist.
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    pub settings: SettingOptions,
}

impl Deletion {
    pub fn run(
        &self,
        registry: &RegistryClient<'_>,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let subject = visible(&self.subject);
        // Both steps of a hard delete must mean the same version.
        let version = match self.version {
            Some(Version(None)) => match registry.version(&self.subject, None) {
                Err(error) if self.if_exists && error.is_missing() => return Ok(()),
                latest => Some(latest?.version.ok_or_else(malformed)?),
            },
            given => given.and_then(|it| it.0),
        };
        let name = match version {
            Some(version) => format!("version {version} of subject {subject}"),
            None => format!("subject {subject}"),
        };
        // A registry accepts a hard delete only after a soft delete.
        let mut result = registry.delete(&self.subject, version);
        if self.permanent && result.as_ref().err().is_none_or(RegistryError::is_missing) {
            let was_soft_deleted_now = result.is_ok();
            result = registry.delete_permanently(&self.subject, version);
            if was_soft_deleted_now && result.is_err() {
                console.gap(&format!("Deleted {name}, but not permanently."));
            }
        }
        match result {
            Ok(()) if self.permanent => Ok(writeln!(console.out, "Permanently deleted {name}.")?),
            Ok(()) => Ok(writeln!(console.out, "Deleted {name}.")?),
            Err(error) if self.if_exists && error.is_missing() => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}
