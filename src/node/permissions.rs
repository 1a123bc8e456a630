//! Tells the user who may write to the log directories.
//!
//! Other images run as other users: Bitnami's as 1001, wurstmeister's as root. On a computer, one
//! start with `sudo` leaves files of root.

use std::path::Path;

use ottla_config::{Config, keys};
use ottla_system::sys::os::{OtherOwner, files};

use super::{StartError, StartFailure};

/// Adds the cure to an error of the log directories, if their owner is its cause.
pub fn explain(config: &Config, error: StartError) -> StartError {
    let node = config.node();
    let mut dirs = node.log_dirs.iter().chain([&node.metadata_log_dir]);
    let Some(OtherOwner { user, owner }) = dirs.find_map(|dir| other_owner(dir)) else {
        return error;
    };
    if config.container().is_none() {
        // Programs that embed a broker name its directory, and may match on the error.
        if !config.is_implied(keys::LOG_DIRS.name) {
            return error;
        }
        return StartError::Storage(format!(
            "{error}. User {user} may not write there, and the owner is user {owner}: change that, \
             or use --data-dir DIRECTORY or --temporary"
        ));
    }
    StartError::Storage(format!(
        "{error}. The container runs as user {user}, and the directory belongs to user {owner}: set \
         `user: \"{owner}\"`, give the directory to user {user}, or set KAFKA_LOG_DIRS to another"
    ))
}

/// Does the same as [`explain`], and keeps what else the failure says.
pub fn explain_failure(config: &Config, failure: StartFailure) -> StartFailure {
    StartFailure { error: explain(config, failure.error), ..failure }
}

/// The owner of what this process cannot write: the directory's lock, or else the directory, or the
/// one in which it would be created.
fn other_owner(dir: &Path) -> Option<OtherOwner> {
    let lock = std::path::absolute(dir).ok()?.join(".lock");
    let existing = lock.ancestors().find(|path| path.exists())?;
    files::other_owner(existing)
}
