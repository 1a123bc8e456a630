//! Tools that work on the files of a node, without a connection.

pub mod directories;
pub mod dump_log;
pub mod format;
mod set_aside;
