//! `ottla schemas delete`: deletes a subject or one of its versions.

use clap::Args;
use ottla_formats::escape::visible;
use ottla_formats::schemas::{RegistryClient, RegistryError};
use ottla_operations::schemas::delete::{self, Outcome, Plan, Versions};
use ottla_operations::schemas::require_writable;

use super::options::{Version, version};
use crate::changes::ChangeOptions;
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
    change: ChangeOptions,
    #[command(flatten)]
    pub settings: SettingOptions,
}

impl Deletion {
    pub fn run(
        &self,
        registry: &RegistryClient<'_>,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let Self { subject, permanent: is_permanent, if_exists, change, .. } = self;
        let versions =
            self.version.map_or(Versions::All, |it| it.0.map_or(Versions::Latest, Versions::One));
        let deletion = delete::Deletion {
            subject,
            versions,
            is_permanent: *is_permanent,
            if_exists: *if_exists,
        };
        let plan = Plan::new(registry, deletion)?;
        note_unchecked(plan.unchecked.as_ref(), *change, console);
        let steps = plan.steps();
        if change.dry_run && !steps.is_empty() {
            require_writable(registry, subject)?;
        }
        let fields =
            vec![("subject", subject.as_str().into()), ("versions", plan.versions.clone().into())];
        let name = match plan.version {
            Some(version) => format!("version {version} of subject {}", visible(subject)),
            None => format!("subject {}", visible(subject)),
        };
        match (!change.dry_run).then(|| plan.run(registry)).transpose()? {
            Some(Outcome::NotPermanently(error)) => {
                console.gap(&format!("Deleted {name}, but not permanently."));
                Err(error.into())
            }
            _ if !change.is_plain() => change.print(&steps, fields, console),
            Some(Outcome::Deleted) => {
                let verb = if *is_permanent { "Permanently deleted" } else { "Deleted" };
                Ok(writeln!(console.out, "{verb} {name}.")?)
            }
            Some(Outcome::Missing) | None => Ok(()),
        }
    }
}

/// Reports what a plan could not check. That matters only to a dry run, because a registry checks a change.
pub fn note_unchecked(
    error: Option<&RegistryError>,
    change: ChangeOptions,
    console: &mut Console<'_>,
) {
    if let Some(error) = error.filter(|_| change.dry_run) {
        let reason = visible(&error.to_string());
        console.gap(&format!("It is not certain that the registry would accept this: {reason}"));
    }
}
