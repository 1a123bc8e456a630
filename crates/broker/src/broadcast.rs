//! Asks several brokers at the same time, with a short timeout.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_metadata::cluster::ClusterImage;
use ottla_network::client::NodeClients;
use ottla_protocol::Message;
use ottla_types::BrokerId;
use tokio::task::JoinSet;

use super::BrokerParts;

/// Connections for scrapes, the web UI or reports only, so that these never delay other requests
/// between brokers.
#[derive(Debug, Default)]
pub struct Broadcast(OnceLock<Arc<NodeClients>>);

impl Broadcast {
    /// Time for another broker to respond, including the time to connect.
    pub const TIMEOUT: Duration = Duration::from_secs(1);

    fn clients(&self, parts: &BrokerParts) -> &Arc<NodeClients> {
        self.0.get_or_init(|| {
            let transport = Arc::clone(parts.other_brokers.transport());
            Arc::new(NodeClients::new(transport, "ottla-metrics".to_owned(), Self::TIMEOUT))
        })
    }

    /// Sends each request to its broker, and returns the responses that come in time.
    pub async fn call<Q: Message + Send + Sync + 'static, R: Message + Send + 'static>(
        &self,
        parts: &BrokerParts,
        image: &ClusterImage,
        requests: Vec<(BrokerId, Q)>,
    ) -> Vec<(BrokerId, R)> {
        let mut calls = JoinSet::new();
        for (id, request) in requests {
            let Some(endpoint) = parts.other_brokers.endpoint(image, id) else { continue };
            let clients = Arc::clone(self.clients(parts));
            let endpoint = endpoint.clone();
            calls.spawn(async move {
                Some((id, clients.call((&endpoint.host, endpoint.port), &request).await.ok()?))
            });
        }
        let mut responses = Vec::new();
        while let Some(called) = calls.join_next().await {
            responses.extend(called.ok().flatten());
        }
        responses
    }
}
