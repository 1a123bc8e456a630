//! The clients that take part in telemetry, and Kafka's rules for their requests. `[P]`

use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_types::{SortedMap, SortedSet};
use uuid::Uuid;

use super::series::{Push, Series};
use super::subscriptions::{Assignment, Subscription};

/// Maximum number of clients, as in Kafka. The least recently used one makes room.
pub const MAX_INSTANCES: usize = 16_384;
/// Maximum number of series of all clients.
pub const MAX_SERIES: usize = 20_000;
/// Users and client ids are cut off after so many bytes.
const MAX_NAME_BYTES: usize = 255;
/// A client is forgotten after three of its intervals, but not before this time.
const MIN_EXPIRY: Duration = Duration::from_secs(60);
/// Minimum time between searches for expired clients.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The sender of a request.
pub struct Sender<'a> {
    pub instance: Uuid,
    pub user: &'a str,
    pub client_id: &'a str,
    /// The value of one of the attributes that subscriptions select by.
    pub attribute: &'a dyn Fn(&str) -> Option<String>,
}

/// The fields of a PushTelemetry that decide whether it is accepted.
pub struct PushHeader {
    pub subscription_id: i32,
    pub is_terminating: bool,
    /// The error for its codec or size.
    pub payload_error: Option<ErrorCode>,
}

/// The values of one client, for a scrape.
#[derive(Clone, Debug)]
pub struct ClientSeries {
    pub instance: Uuid,
    pub user: Arc<str>,
    pub client_id: Arc<str>,
    pub series: Arc<Series>,
}

#[derive(Debug)]
struct Instance {
    values: ClientSeries,
    progress: Progress,
    last_used: Duration,
}

/// It starts over whenever the subscriptions change.
#[derive(Debug)]
struct Progress {
    generation: u64,
    assignment: Assignment,
    /// When the last request was accepted.
    last_request: Option<Duration>,
    /// Clients shorten their first interval at random, so that push can come at any time.
    may_push_early: bool,
    /// An error has told the client to get its subscription again.
    must_resubscribe: bool,
    has_terminated: bool,
}

impl Progress {
    fn interval(&self) -> Duration {
        Duration::from_millis(self.assignment.interval_ms.unsigned_abs().into())
    }

    fn is_due(&self, now: Duration) -> bool {
        self.last_request.is_none_or(|last| now.saturating_sub(last) >= self.interval())
    }

    fn accept_push(&mut self, push: &PushHeader, now: Duration) -> Result<(), ErrorCode> {
        if self.has_terminated {
            return Err(ErrorCode::InvalidRequest);
        }
        self.has_terminated = push.is_terminating;
        if !(self.may_push_early || self.is_due(now) || push.is_terminating) {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        (self.last_request, self.may_push_early) = (Some(now), false);
        if push.subscription_id != self.assignment.id {
            return Err(ErrorCode::UnknownSubscriptionId);
        }
        push.payload_error.map_or(Ok(()), Err)
    }
}

/// The subscriptions, the clients and their latest values.
#[derive(Debug, Default)]
pub struct Instances {
    subscriptions: Vec<Subscription>,
    /// Counts the changes of the subscriptions.
    generation: u64,
    by_id: SortedMap<Uuid, Instance>,
    by_use: SortedSet<(Duration, Uuid)>,
    series: usize,
    dropped: u64,
    next_sweep: Duration,
}

impl Instances {
    /// Replaces the subscriptions. Clients learn of it from the response to their next push.
    pub fn set_subscriptions(&mut self, subscriptions: Vec<Subscription>) {
        self.subscriptions = subscriptions;
        self.generation += 1;
    }

    /// GetTelemetrySubscriptions.
    pub fn subscribe(
        &mut self,
        sender: &Sender<'_>,
        now: Duration,
    ) -> Result<Assignment, ErrorCode> {
        let progress = self.progress(sender, now)?;
        if !progress.is_due(now) && !progress.must_resubscribe {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        progress.last_request = Some(now);
        (progress.may_push_early, progress.must_resubscribe) = (true, false);
        Ok(progress.assignment.clone())
    }

    /// Decides about a PushTelemetry before its metrics are read. A client need not have subscribed
    /// at this broker.
    pub fn accept_push(
        &mut self,
        sender: &Sender<'_>,
        push: &PushHeader,
        now: Duration,
    ) -> Result<Assignment, ErrorCode> {
        let progress = self.progress(sender, now)?;
        let accepted = progress.accept_push(push, now);
        progress.must_resubscribe = matches!(
            accepted,
            Err(ErrorCode::UnknownSubscriptionId | ErrorCode::UnsupportedCompressionType)
        );
        accepted.map(|()| progress.assignment.clone())
    }

    /// Replaces the values of a client. Series that it had before are the last to be dropped.
    pub fn store(&mut self, instance: Uuid, push: Push) {
        let Some(Instance { values, .. }) = self.by_id.get_mut(&instance) else { return };
        let (mut series, before) = (push.series, &values.series);
        let (pushed, others) = (series.len(), self.series - before.len());
        let kept = series.keys().filter(|key| before.contains_key(key)).count();
        let mut room = MAX_SERIES.saturating_sub(others + kept);
        series.retain(|key, reading| match before.get(key) {
            Some(previous) => {
                reading.value += if reading.is_delta { previous.value } else { 0.0 };
                true
            }
            None => room.checked_sub(1).map(|left| room = left).is_some(),
        });
        self.dropped += push.dropped + (pushed - series.len()) as u64;
        self.series = others + series.len();
        values.series = Arc::new(series);
    }

    /// The clients that have values.
    pub fn values(&mut self, now: Duration) -> Vec<ClientSeries> {
        self.sweep(now);
        let all = self.by_id.values().map(|instance| &instance.values);
        all.filter(|values| !values.series.is_empty()).cloned().collect()
    }

    /// Number of clients.
    pub fn count(&self) -> usize {
        self.by_id.len()
    }

    /// Number of points that have exceeded a limit since the start.
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    fn progress(&mut self, sender: &Sender<'_>, now: Duration) -> Result<&mut Progress, ErrorCode> {
        self.sweep(now);
        let (id, generation) = (sender.instance, self.generation);
        if self.by_id.len() >= MAX_INSTANCES
            && !self.by_id.contains_key(&id)
            && let Some(&(_, oldest)) = self.by_use.first()
        {
            self.remove(oldest);
        }
        let start = || Progress {
            generation,
            assignment: Assignment::new(&self.subscriptions, id, sender.attribute),
            last_request: None,
            may_push_early: false,
            must_resubscribe: false,
            has_terminated: false,
        };
        let instance = self.by_id.entry(id).or_insert_with(|| {
            let (user, client_id) = (cut(sender.user).into(), cut(sender.client_id).into());
            let values = ClientSeries { instance: id, user, client_id, series: Arc::default() };
            Instance { values, progress: start(), last_used: now }
        });
        // The metrics show the ids, and nobody may push values in another user's name.
        if *instance.values.user != *cut(sender.user) {
            return Err(ErrorCode::InvalidRequest);
        }
        if instance.progress.generation != generation {
            instance.progress = start();
        }
        self.by_use.remove(&(instance.last_used, id));
        self.by_use.insert((now, id));
        instance.last_used = now;
        Ok(&mut instance.progress)
    }

    fn sweep(&mut self, now: Duration) {
        if now < self.next_sweep {
            return;
        }
        self.next_sweep = now + SWEEP_INTERVAL;
        let expired = self.by_id.iter().filter(|(_, Instance { progress, last_used, .. })| {
            let intervals = if progress.has_terminated { 0 } else { 3 };
            now.saturating_sub(*last_used) >= MIN_EXPIRY.max(progress.interval() * intervals)
        });
        let expired: Vec<_> = expired.map(|(id, _)| *id).collect();
        for id in expired {
            self.remove(id);
        }
    }

    fn remove(&mut self, id: Uuid) {
        if let Some(instance) = self.by_id.remove(&id) {
            self.by_use.remove(&(instance.last_used, id));
            self.series -= instance.values.series.len();
        }
    }
}

fn cut(name: &str) -> &str {
    &name[..name.floor_char_boundary(MAX_NAME_BYTES)]
}
