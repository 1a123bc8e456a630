//! The core of a node with these handlers, and a client.

pub mod node {
    use std::sync::Arc;

    use bytes::Bytes;
    use ottla_broker::BrokerParts;
    use ottla_network::{ConnectionInfo, PendingReply};
    use ottla_node::testing::{self, Bare, Handlers};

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
