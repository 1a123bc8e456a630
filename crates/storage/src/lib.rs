//! Records on disk: [`log`] is one log, [`log_manager`] all logs of a broker in their directories.

pub mod log;
pub mod log_manager;

use ottla_records as records;
#[cfg(test)]
use ottla_system::testing;
use ottla_system::{properties, sys};
use ottla_types as types;
