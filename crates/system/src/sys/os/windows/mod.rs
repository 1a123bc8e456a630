//! Windows 10 and later. `unix/` documents the items; comments here say what differs.

pub mod children;
pub mod descriptors;
pub mod directory;
pub mod files;
pub mod foreground;
pub mod lock_holder;
pub mod process;
pub mod resolver;
pub mod signals;
pub mod sockets;
pub mod terminal;
