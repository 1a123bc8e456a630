//! What Linux and macOS have in common.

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
#[cfg(test)]
mod tests;
