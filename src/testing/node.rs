//! A whole node in this process, with a temporary directory and free ports.

use std::net::SocketAddr;
use std::sync::Arc;

use ottla_broker::BrokerParts;
use ottla_config::Config;
use ottla_node::testing::Process;
use ottla_protocol::apis::ListenerKind;

use crate::node::Broker;

pub type Node = ottla_node::testing::Node<Broker>;

impl Process for Broker {
    async fn start(config: Config) -> Self {
        Self::start(config).await.unwrap()
    }

    async fn stop(self) {
        self.stop().await;
    }

    fn parts(&self) -> &Arc<BrokerParts> {
        self.parts()
    }

    fn address(&self, kind: ListenerKind) -> SocketAddr {
        match kind {
            ListenerKind::Broker => self.addresses()[0],
            ListenerKind::Controller => self.controller_addresses()[0],
        }
    }

    fn http_address(&self) -> Option<SocketAddr> {
        self.http_address()
    }
}
