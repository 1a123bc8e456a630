//! Tools for tests: brokers in this process, a client, and checks of the source code.

pub mod node;
mod reference;
pub mod secured;
mod tidy;
