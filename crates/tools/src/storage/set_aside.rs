//! `ottla storage set-aside`: what a node has kept because it saw no order to delete it.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use ottla_config::Config;
use ottla_storage::log_manager::set_aside::{SetAside, list};
use ottla_system::sys::disk::Disk;
use ottla_system::sys::random::Random;

use super::format::directories;
use crate::Failure;

#[derive(Debug, Args)]
pub struct Arguments {
    /// Properties file of the node.
    #[arg(short, long)]
    pub config: Option<PathBuf>,
    /// Make a copy of this folder its partition's log again, or put remote segments back. The node must be stopped.
    #[arg(long, value_name = "PATH", conflicts_with = "discard")]
    restore: Option<PathBuf>,
    /// Delete these folders, files or remote segments for good.
    #[arg(long, value_name = "PATH", num_args = 1..)]
    discard: Vec<PathBuf>,
}

pub fn run(
    arguments: &Arguments,
    config: &Config,
    disk: &dyn Disk,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let dirs: Vec<_> = directories(config).into_iter().collect();
    let mut all = Vec::new();
    for dir in &dirs {
        all.extend(list(disk, dir).map_err(|error| cannot("read", dir, &error))?);
    }
    if let Some(path) = &arguments.restore {
        let found = find(&all, path)?;
        let restored = found.restore(disk, &dirs, &Random::from_system());
        let restored = restored.map_err(|error| cannot("restore", path, &error))?;
        if found.is_remote() {
            let rest =
                "if its topic is tiered. Do the same for its other replicas before you start one";
            return Ok(writeln!(
                out,
                "{} begins with its remote records, {rest}.",
                restored.display()
            )?);
        }
        return Ok(writeln!(
            out,
            "Restored {}. {} stays until you discard it.",
            restored.display(),
            path.display()
        )?);
    }
    let named: Result<Vec<_>, _> = arguments.discard.iter().map(|path| find(&all, path)).collect();
    for it in named? {
        it.discard(disk).map_err(|error| cannot("discard", &it.path, &error))?;
        let rest = if it.is_remote() { ". The running broker deletes the objects." } else { "" };
        writeln!(out, "Discarded {}{rest}", it.path.display())?;
    }
    if !arguments.discard.is_empty() {
        return Ok(());
    }
    if all.is_empty() {
        writeln!(out, "Nothing is set aside in the log directories.")?;
    }
    Ok(all
        .iter()
        .try_for_each(|it| writeln!(out, "{:>12} bytes  {}", it.bytes, it.path.display()))?)
}

/// Only what the list shows can be named, so that a slip deletes no log.
fn find<'a>(all: &'a [SetAside], path: &Path) -> Result<&'a SetAside, Failure> {
    let mut found = all.iter().filter(|it| it.path.ends_with(path));
    match (found.next(), found.next()) {
        (Some(only), None) if path.file_name().is_some() => Ok(only),
        _ => Err(Failure::Message(format!(
            "{} is not a path that `ottla storage set-aside` lists.",
            path.display()
        ))),
    }
}

fn cannot(verb: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::Message(match error.kind() {
        io::ErrorKind::WouldBlock => "A log directory is in use: stop the node first.".to_owned(),
        _ => format!("Cannot {verb} {}: {error}.", path.display()),
    })
}
