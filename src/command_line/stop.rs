//! `ottla stop`: ends the broker that has locked a data directory.

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use ottla_formats::units::duration_or_seconds;
use ottla_storage::log::file_names::LOCK;
use ottla_system::sys::clock::{sleep, within};
use ottla_system::sys::os::lock_holder::LockHolder;

use super::{CommandError, Settings};

const POLL: Duration = Duration::from_millis(5);

#[derive(Debug, Args)]
pub struct StopArguments {
    /// The broker's properties file, which names its data directory.
    #[arg(conflicts_with = "data_dir")]
    file: Option<PathBuf>,
    /// Stop the broker that uses this directory instead of ./ottla-data.
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
    /// Give up waiting after this time. A bare number counts seconds.
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = duration_or_seconds)]
    timeout: Duration,
}

/// Stops the broker that has locked the data directory, and waits until it has ended.
pub fn stop(arguments: StopArguments, out: &mut dyn Write) -> Result<u8, CommandError> {
    let StopArguments { file, data_dir, timeout } = arguments;
    let directory = match data_dir {
        Some(directory) => directory,
        None => Settings { file, ..Settings::default() }.load()?.node().metadata_log_dir.clone(),
    };
    let directory = std::path::absolute(directory)?;
    let (lock, shown) = (directory.join(LOCK), directory.display());
    let holder = LockHolder::find(&lock).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound if directory.join("node-1.properties").exists() => {
            CommandError::Refused(format!(
                "{shown} is the directory of an `ottla cluster`, which `ottla stop` does not stop. \
                 Press Ctrl-C where the cluster runs, or send SIGTERM to the `ottla cluster` process."
            ))
        }
        // The broker that is meant may well be running, in another directory.
        io::ErrorKind::NotFound => CommandError::Refused(format!(
            "{shown} is not a broker's data directory. Run `ottla stop` where you started the \
             broker, or add --data-dir DIRECTORY."
        )),
        _ => CommandError::Refused(format!("{}: {error}", lock.display())),
    })?;
    let Some(holder) = holder else {
        writeln!(out, "No broker is running in {shown}.")?;
        return Ok(0);
    };
    holder.ask_to_stop().map_err(|error| {
        CommandError::Refused(format!("The process that uses {shown} was not stopped: {error}."))
    })?;
    let ended = async {
        while !holder.has_ended()? {
            sleep(POLL).await;
        }
        Ok::<_, io::Error>(())
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    runtime.block_on(async { within(timeout, ended).await }).ok_or_else(|| {
        CommandError::Refused(format!("The broker in {shown} is still stopping after {timeout:?}."))
    })??;
    writeln!(out, "Stopped the broker in {shown}.")?;
    Ok(0)
}
