//! Sends the changes of in-sync replicas that this broker's partitions want to the controller.
//!
//! One request with all of them is in flight at a time. Replicas join at once: a fetch shows that they
//! have caught up, or new metadata that they are allowed to. Those that lag are found by a periodic
//! check.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use ottla_system::sys::clock::{Clock, within};
use ottla_types::TopicId;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::Partition;
use crate::isr::{IsrAnswer, IsrChange};
use crate::table::PartitionTable;

/// Time before a request that failed as a whole is sent again.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The change that one partition requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrRequest {
    /// The topic.
    pub topic_id: TopicId,
    /// The partition's number.
    pub partition: i32,
    /// The change.
    pub change: IsrChange,
}

/// The answers to requests, in their order. `None` means that the request must be sent again.
pub type IsrAnswers = Pin<Box<dyn Future<Output = Vec<Option<IsrAnswer>>> + Send>>;

/// Sends requests to the controller.
pub type SendIsrRequests = dyn Fn(Vec<IsrRequest>) -> IsrAnswers + Send + Sync;

/// The partitions that may want another ISR.
#[derive(Debug, Default)]
pub struct IsrRequests {
    partitions: Mutex<Vec<Arc<Partition>>>,
    added: Notify,
}

impl IsrRequests {
    /// Notes that followers of these partitions may be able to join the ISR.
    pub fn add(&self, partitions: impl IntoIterator<Item = Arc<Partition>>) {
        self.partitions.lock().extend(partitions);
        self.added.notify_one();
    }

    /// Sends the changes that partitions want, and gives them the answers, until it is dropped. All
    /// partitions of `table` are checked for lagging replicas every half of `max_lag`, which is
    /// `replica.lag.time.max.ms`.
    pub async fn serve(
        &self,
        table: &PartitionTable,
        max_lag: Duration,
        clock: &dyn Clock,
        send: &SendIsrRequests,
    ) {
        let mut unanswered: Vec<(Arc<Partition>, IsrRequest)> = Vec::new();
        let mut next_check = clock.monotonic() + max_lag / 2;
        loop {
            let pause = match unanswered.is_empty() {
                true => next_check.saturating_sub(clock.monotonic()),
                false => RETRY_INTERVAL,
            };
            within(pause, self.added.notified()).await;
            let mut partitions = std::mem::take(&mut *self.partitions.lock());
            if clock.monotonic() >= next_check {
                next_check = clock.monotonic() + max_lag / 2;
                partitions.extend(table.online());
            }
            // Newer metadata can make an answer superfluous.
            unanswered.retain(|(partition, request)| partition.awaits_isr(&request.change));
            unanswered.extend(partitions.into_iter().filter_map(request));
            if unanswered.is_empty() {
                continue;
            }
            let requests = unanswered.iter().map(|(_, request)| request.clone()).collect();
            let mut answers = send(requests).await.into_iter();
            unanswered.retain(|(partition, request)| match answers.next().flatten() {
                Some(answer) => {
                    tracing::info!(
                        partition = %partition.name(), requested = ?request.change, ?answer,
                        "requested another ISR"
                    );
                    partition.isr_answered(&request.change, answer);
                    false
                }
                None => true,
            });
        }
    }
}

fn request(partition: Arc<Partition>) -> Option<(Arc<Partition>, IsrRequest)> {
    let topic_id = partition.topic_id_if_usable()?;
    let change = partition.request_isr()?;
    let request = IsrRequest { topic_id, partition: partition.name().partition, change };
    Some((partition, request))
}
