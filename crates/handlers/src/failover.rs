//! Responses that name leaders wait for a failover that has begun.
//!
//! When a broker dies, its clients ask another one at once who leads now, before the controller has
//! decided that. With an old answer, some clients (librdkafka) ask again only after a second. But the
//! other brokers have lost their connections, too, so they know that an answer is worth waiting for.

use std::sync::Arc;

use ottla_metadata::cluster::ClusterImage;
use ottla_system::sys::clock::within;
use ottla_system::sys::watch;
use ottla_types::BrokerId;

use super::RequestContext;

/// The metadata for a client that asks for leaders.
pub async fn image(context: &RequestContext<'_>) -> Arc<ClusterImage> {
    if let Some((leader, remaining)) = context.broker.replica_fetchers.lost_leader() {
        let images = context.broker.image.subscribe();
        let _ = within(remaining, replaced(images, leader)).await;
    }
    context.image()
}

/// Waits until the broker leads nothing any more.
async fn replaced(mut images: watch::Receiver<Arc<ClusterImage>>, leader: BrokerId) {
    let is_replaced = |image: &Arc<ClusterImage>| {
        let broker = image.broker(leader);
        broker.is_none_or(|broker| broker.fenced || broker.in_controlled_shutdown)
    };
    // The sender lives as long as the broker.
    let _ = images.wait_for(is_replaced).await;
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::topics::view::tests::image;

    #[tokio::test(start_paused = true)]
    async fn an_answer_waits_until_the_lost_leader_is_fenced() {
        let mut image = image();
        let mut leader = Arc::unwrap_or_clone(image.broker(BrokerId(1)).unwrap().clone());
        let (sender, images) = watch::channel(Arc::new(image.clone()));
        let mut waiting = std::pin::pin!(replaced(images, leader.id));
        assert_eq!(within(Duration::from_millis(20), waiting.as_mut()).await, None);
        leader.fenced = true;
        image.brokers.insert(leader.id, Arc::new(leader));
        sender.send_replace(Arc::new(image));
        assert_eq!(within(Duration::from_millis(20), waiting).await, Some(()));
    }
}
