//! Records on disk: [`log`] is one log, [`log_manager`] all logs of a broker in their directories.

pub mod log;
pub mod log_manager;
