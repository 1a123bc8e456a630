//! Tools for tests: brokers in this process, a client, and checks of the source code.

pub mod node;
mod reference;
pub mod secured;
mod tidy;

pub use ottla_network::test_client as client;
pub use ottla_system::testing::{attempts, certificates};
