//! The core of a node with these handlers, and a client.

pub use ottla_network::test_client as client;
pub use ottla_system::testing::{attempts, fuzz};

pub mod node {
    use std::sync::Arc;

    use bytes::Bytes;
    use ottla_node::testing::{self, Bare, Handlers};

    use crate::broker::BrokerParts;
    use crate::network::{ConnectionInfo, PendingReply};

    pub type Node = testing::Node<Bare<All>>;

    pub struct All;

    impl Handlers for All {
        fn handle(
            parts: &Arc<BrokerParts>,
            from: Arc<ConnectionInfo>,
            frame: Bytes,
        ) -> PendingReply {
            crate::handle(parts, from, frame)
        }
    }
}
