//! Combines markers, verifications or operations on share partitions for another broker into few
//! requests.
//!
//! An entry is sent at once if a connection is free, and otherwise with all that have arrived until
//! one is. A response waits for the replication of every partition in the request, and occupies its
//! connection meanwhile. Two rules keep a partition whose replication has stalled from delaying
//! others: a partition is in one request at a time, and those that are known to stall share a request
//! of their own. The other broker makes them known in `handlers/transactions/gather.rs`.
//!
//! A request is never given up early to send its entries again: a marker that arrives after its
//! copy could end the producer's next transaction.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::cluster::Endpoint;
use ottla_network::client::{CallError, NodeClients};
use ottla_system::sys::clock::within;
use ottla_types::{Sort as _, SortedMap, SortedSet, TopicPartition};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tracing::{debug, warn};

/// Maximum number of entries in a request.
const MAX_ENTRIES: usize = 500;
/// A request takes no more entries when it has about this size.
const MAX_REQUEST_BYTES: usize = 32 * 1024;
/// Maximum number of entries that wait for one partition. Further ones fail, and are retried.
const MAX_QUEUED: usize = 10_000;

/// A part of a request, with a result of its own.
pub trait Entry: Debug + Send + Sync + Sized + 'static {
    type Outcome: Debug + Send;
    type Key: Ord;

    /// The partition for whose replication the result may wait.
    fn partition(&self) -> &TopicPartition;
    /// What tells the results of one partition's entries apart. It is unique in a request.
    fn key(&self) -> Self::Key;
    /// Its bytes in a request.
    fn estimated_size(&self) -> usize;
    /// Whether one request can have both entries.
    fn fits(&self, _other: &Self) -> bool {
        true
    }
    /// Sends the request with these entries, and returns the result of each, in order.
    fn exchange(
        clients: &NodeClients,
        to: (&str, u16),
        entries: &[Self],
    ) -> impl Future<Output = Result<Vec<Self::Outcome>, CallError>> + Send;
    /// True if the broker has stopped waiting for the partition.
    fn has_stalled(outcome: &Self::Outcome) -> bool;
}

type Address = (Arc<str>, u16);

/// Sends entries of one kind to any brokers.
#[derive(Debug)]
pub struct Batcher<E: Entry> {
    clients: NodeClients,
    timeout: Duration,
    /// Only those with entries that wait or are being sent.
    queues: Mutex<SortedMap<Address, Queue<E>>>,
}

impl<E: Entry> Batcher<E> {
    /// `timeout` limits the wait for results, including the time in the queue.
    pub fn new(clients: NodeClients, timeout: Duration) -> Arc<Self> {
        Arc::new(Self { clients, timeout, queues: Mutex::default() })
    }

    /// Returns the result of each entry, in order; `None` where there is no response. Entries that
    /// still wait when this ends or is dropped are never sent.
    pub async fn send(self: &Arc<Self>, to: &Endpoint, entries: Vec<E>) -> Vec<Option<E::Outcome>> {
        let receivers: Vec<_> = self.update(&(Arc::clone(&to.host), to.port), |queue| {
            entries.into_iter().map(|entry| queue.push(entry)).collect()
        });
        let mut receivers = receivers.into_iter();
        let mut outcomes = Vec::with_capacity(receivers.len());
        let all = async {
            for receiver in &mut receivers {
                outcomes.push(receiver.await.ok());
            }
        };
        if within(self.timeout, all).await.is_none() {
            outcomes.push(None);
            outcomes.extend(receivers.map(|mut receiver| receiver.try_recv().ok()));
        }
        outcomes
    }

    /// Changes a queue, and starts the requests that are possible then.
    fn update<T>(self: &Arc<Self>, to: &Address, change: impl FnOnce(&mut Queue<E>) -> T) -> T {
        let mut queues = self.queues.lock();
        let queue = queues.entry(to.clone()).or_insert_with(Queue::new);
        let result = change(queue);
        while let Some(batch) = queue.next_batch() {
            // A task, because the sender of any entry can be dropped.
            tokio::spawn(Arc::clone(self).exchange(to.clone(), batch));
        }
        if queue.requests == 0 {
            queues.remove(to);
        }
        result
    }

    async fn exchange(self: Arc<Self>, to: Address, batch: Batch<E>) {
        let outcomes = match E::exchange(&self.clients, (&to.0, to.1), &batch.entries).await {
            Ok(outcomes) => outcomes,
            Err(error @ CallError::Request(_)) => {
                warn!(address = ?to, "{error}");
                Vec::new()
            }
            Err(error) => {
                debug!(address = ?to, %error, "no response of a broker");
                Vec::new()
            }
        };
        self.update(&to, |queue| queue.complete(batch, outcomes));
    }
}

/// The entries for one broker.
#[derive(Debug)]
struct Queue<E: Entry> {
    waiting: SortedMap<TopicPartition, VecDeque<Waiting<E>>>,
    arrivals: u64,
    /// Number of requests in flight, and their partitions.
    requests: usize,
    in_flight: SortedSet<TopicPartition>,
    /// Partitions that have stalled in their last request.
    stalled: SortedSet<TopicPartition>,
}

#[derive(Debug)]
struct Waiting<E: Entry> {
    arrival: u64,
    entry: E,
    sender: oneshot::Sender<E::Outcome>,
}

struct Batch<E: Entry> {
    entries: Vec<E>,
    senders: Vec<oneshot::Sender<E::Outcome>>,
    bytes: usize,
}

impl<E: Entry> Batch<E> {
    fn is_full(&self) -> bool {
        self.entries.len() >= MAX_ENTRIES || self.bytes >= MAX_REQUEST_BYTES
    }

    /// Takes the first entries of one partition; false if it has taken none.
    fn fill(&mut self, waiting: &mut VecDeque<Waiting<E>>) -> bool {
        let mut keys = SortedSet::new();
        while !self.is_full()
            && let Some(next) = waiting.pop_front()
        {
            if next.sender.is_closed() {
                continue;
            }
            let fits = self.entries.first().is_none_or(|first| first.fits(&next.entry));
            if !fits || !keys.insert(next.entry.key()) {
                waiting.push_front(next);
                break;
            }
            self.bytes += next.entry.estimated_size();
            self.entries.push(next.entry);
            self.senders.push(next.sender);
        }
        !keys.is_empty()
    }
}

impl<E: Entry> Queue<E> {
    fn new() -> Self {
        let (waiting, in_flight, stalled) = Default::default();
        Self { waiting, arrivals: 0, requests: 0, in_flight, stalled }
    }

    fn push(&mut self, entry: E) -> oneshot::Receiver<E::Outcome> {
        let (sender, receiver) = oneshot::channel();
        let waiting = self.waiting.entry(entry.partition().clone()).or_default();
        if waiting.len() < MAX_QUEUED {
            self.arrivals += 1;
            waiting.push_back(Waiting { arrival: self.arrivals, entry, sender });
        }
        receiver
    }

    fn next_batch(&mut self) -> Option<Batch<E>> {
        if self.requests == NodeClients::MAX_CONNECTIONS {
            return None;
        }
        let may_send_stalled = self.stalled.is_disjoint(&self.in_flight);
        let stalled = if may_send_stalled { self.take(true) } else { None };
        let batch = stalled.or_else(|| self.take(false))?;
        self.requests += 1;
        Some(batch)
    }

    /// Takes entries of the partitions that have stalled, or of the others, longest wait first.
    fn take(&mut self, stalled: bool) -> Option<Batch<E>> {
        let ready = self.waiting.iter_mut().filter(|(partition, _)| {
            self.stalled.contains(partition) == stalled && !self.in_flight.contains(partition)
        });
        let mut ready: Vec<_> = ready.collect();
        ready.order_by_key(|(_, waiting)| waiting.front().map(|first| first.arrival));
        let mut batch = Batch { entries: Vec::new(), senders: Vec::new(), bytes: 0 };
        for (partition, waiting) in ready {
            if batch.fill(waiting) {
                self.in_flight.insert(partition.clone());
            }
        }
        self.waiting.retain(|_, waiting| !waiting.is_empty());
        (!batch.entries.is_empty()).then_some(batch)
    }

    /// Ends a request. `outcomes` is empty if it has no response.
    fn complete(&mut self, batch: Batch<E>, outcomes: Vec<E::Outcome>) {
        self.requests -= 1;
        for entry in &batch.entries {
            self.in_flight.remove(entry.partition());
        }
        for ((entry, sender), outcome) in batch.entries.iter().zip(batch.senders).zip(outcomes) {
            if E::has_stalled(&outcome) {
                self.stalled.insert(entry.partition().clone());
            } else {
                self.stalled.remove(entry.partition());
            }
            // Its sender may have given up.
            let _ = sender.send(outcome);
        }
    }
}
