//! Requests to other brokers of the cluster.
//!
//! Markers, verifications and the state of share partitions wait for replication, so each kind has
//! connections of its own, and other requests never wait behind them.

use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::cluster::{ClusterImage, Endpoint};
use ottla_network::client::{NodeClients, Transport};
use ottla_protocol::Request;
use ottla_system::sys::watch;
use ottla_types::BrokerId;
use tracing::debug;

use super::batcher::Batcher;
use super::entries::{MarkerEntry, VerificationEntry};
use super::share::persister::StateEntry;

/// Sends requests to other brokers on the listener that they have for each other.
#[derive(Debug)]
pub struct OtherBrokers {
    local: BrokerId,
    listener: String,
    transport: Arc<dyn Transport>,
    clients: NodeClients,
    /// For the batches that this broker produces.
    pub(super) producers: NodeClients,
    pub markers: Arc<Batcher<MarkerEntry>>,
    pub verifications: Arc<Batcher<VerificationEntry>>,
    pub share_state: Arc<Batcher<StateEntry>>,
}

impl OtherBrokers {
    /// No connections yet. `listener` is `inter.broker.listener.name`.
    pub fn new(
        local: BrokerId,
        listener: String,
        transport: Arc<dyn Transport>,
        timeout: Duration,
    ) -> Self {
        let pool = || NodeClients::new(Arc::clone(&transport), format!("broker-{local}"), timeout);
        let (markers, verifications) =
            (Batcher::new(pool(), timeout), Batcher::new(pool(), timeout));
        let (share_state, clients) = (Batcher::new(pool(), timeout), pool());
        let producers = pool();
        Self { local, listener, transport, clients, producers, markers, verifications, share_state }
    }

    /// Opens connections to other brokers, with this node's credentials.
    pub fn transport(&self) -> &Arc<dyn Transport> {
        &self.transport
    }

    /// The address of a broker for other brokers.
    pub fn endpoint<'a>(&self, image: &'a ClusterImage, broker: BrokerId) -> Option<&'a Endpoint> {
        image.broker(broker)?.endpoint(&self.listener)
    }

    /// The leader of a partition if it is another broker.
    pub fn other_leader(
        &self,
        image: &ClusterImage,
        topic: &str,
        partition: i32,
    ) -> Option<BrokerId> {
        let leader = image.partition(topic, partition)?.leader?;
        (leader != self.local).then_some(leader)
    }

    /// Sends a request that a broker answers at once; `None` if there is no response.
    pub async fn call<Q: Request>(
        &self,
        image: &ClusterImage,
        broker: BrokerId,
        request: &Q,
    ) -> Option<Q::Response> {
        let endpoint = self.endpoint(image, broker)?;
        let response = self.clients.call((&endpoint.host, endpoint.port), request).await;
        response
            .inspect_err(|error| debug!(node = broker.0, %error, "no response of a broker"))
            .ok()
    }
}

/// Awaits a request to the leader of a partition; `None` as soon as that does not lead any more. A
/// broker that has lost power or hangs closes no connection, so the request would have to time out.
/// Only for requests that may be repeated while the first is still on its way.
pub(super) async fn while_leading<T>(
    mut images: watch::Receiver<Arc<ClusterImage>>,
    (topic, partition): (&str, i32),
    leader: BrokerId,
    request: impl Future<Output = Option<T>>,
) -> Option<T> {
    let has_moved = |image: &Arc<ClusterImage>| {
        image.partition(topic, partition).and_then(|it| it.leader) != Some(leader)
    };
    tokio::select! {
        biased;
        response = request => response,
        () = async { drop(images.wait_for(has_moved).await) } => None,
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use ottla_protocol::messages::partition_record::PartitionRecord;
    use ottla_protocol::messages::topic_record::TopicRecord;
    use ottla_types::{Offset, TopicId};

    use super::*;

    #[test]
    fn a_request_without_a_response_ends_with_the_leadership() {
        let mut led = ClusterImage::empty("c");
        let without_leader = Arc::new(led.clone());
        let topic_id = TopicId::from_u128(7);
        let topic = TopicRecord { name: "t".into(), topic_id, ..Default::default() };
        let partition = PartitionRecord {
            topic_id,
            partition_id: 0,
            replicas: vec![1],
            isr: vec![1],
            leader: 1,
            ..Default::default()
        };
        led.replay(Offset::ZERO, &topic.into()).unwrap();
        led.replay(Offset::ZERO, &partition.into()).unwrap();
        let image = || Arc::new(led.clone());
        let (sender, images) = watch::channel(image());
        let silence = std::future::pending::<Option<()>>();
        let mut request = pin!(while_leading(images, ("t", 0), BrokerId(1), silence));
        let mut poll = || request.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        assert_eq!(poll(), Poll::Pending);
        sender.send_replace(image());
        assert_eq!(poll(), Poll::Pending);
        sender.send_replace(without_leader);
        assert_eq!(poll(), Poll::Ready(None));
    }
}
