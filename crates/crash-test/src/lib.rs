//! `ottla crash-test` finds out whether a service loses or duplicates records when something fails.
//!
//! ```text
//! session ─▶ run (twice without faults, then for each row of `faults`) ─▶ judge, checks ─▶ report
//!             ├─▶ control: feeds the input, and places fault rules over HTTP
//!             ├─▶ sender: runs `--send`, which is the input of a producer
//!             ├─▶ proxy: sees the statements to databases and APIs, from which `steps` learns where to strike
//!             ├─▶ watch: follows the service's requests, commits and records, and fills the timeline
//!             └─▶ processes: the user's shell commands, and each instance of the service below its keeper
//! ```
//!
//! Each run has a new broker, which does not know that a crash test is running. The judge is pure, and a
//! profile of the service decides all waiting times. The rule throughout is that a doubt never ends in a pass.

mod checks;
mod control;
mod faults;
mod input;
mod judge;
mod keeper;
mod logs;
mod options;
mod processes;
mod profile;
mod proxy;
mod report;
mod run;
mod secrets;
mod session;
mod steps;
mod timeline;
mod watch;

use std::io;
use std::path::Path;

use ottla_client::ClientError;

pub use self::control::Broker;
pub use self::options::Options;
pub use self::session::run;

/// The host is the program around a crash test.
pub trait Host {
    /// Starts a broker that keeps its data in this directory.
    fn start_broker(&self, data: &Path) -> Result<Broker, Error>;

    /// Returns the seed folder that the broker loads.
    fn seed_folder(&self) -> Option<&Path>;

    /// Shows what the test is doing, if somebody is watching.
    fn show_progress(&self, text: &str);
}

/// An error ends a run.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The options or the input are not valid. The text follows `error: `.
    #[error("{0}")]
    Usage(String),
    /// The service or a command of the user has done something that allows no verdict.
    #[error("{0}")]
    Unjudged(String),
    /// The service cannot run twice, so no fault with two instances can be judged.
    #[error("{0}")]
    NotTwice(String),
    /// The broker or this computer has failed.
    #[error("{0}")]
    Failed(String),
    /// A signal has arrived.
    #[error("The test was interrupted.")]
    Interrupted,
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        Self::Failed(format!("A file or process cannot be used: {error}."))
    }
}

impl From<ClientError> for Error {
    fn from(error: ClientError) -> Self {
        Self::Failed(format!("A request to the broker has failed: {error}"))
    }
}
