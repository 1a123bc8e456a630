//! What users and client ids have used of their quotas. `[P]`

use std::time::Duration;

use super::bucket::TokenBucket;
use super::limits::{Client, ClientLimits, EntityName};
use super::samples::{Samples, Window};
use ottla_types::{Sort as _, SortedMap};

/// Maximum number of sensors of one kind, besides those of entities that are named in a quota.
pub(super) const MAX_SENSORS: usize = 10_000;
/// Maximum size of their names together. A client id can have 32 KiB.
const MAX_NAME_BYTES: usize = 2 << 20;
/// Sensors stay in the metrics for this time after their last use, as in Kafka.
const EXPIRY: Duration = Duration::from_secs(3600);
/// Minimum time between searches for expired sensors, and for idle ones while there is no room.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum debt in bytes. A client that gives up on its muted connection and sends its request
/// again must not be locked out for ever.
const MAX_BYTE_DEBT: Duration = Duration::from_secs(300);
/// Producers that disconnect instead of waiting leave their debt to those that stay. Beyond this time,
/// which is below the default timeouts of clients, they owe only the bytes of the window, as in Kafka.
const MAX_OLD_DEBT: Duration = Duration::from_secs(20);

/// What a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuotaKind {
    /// Bytes of Produce requests.
    Produce,
    /// Bytes of records that consumers fetch.
    Fetch,
    /// Time for processing requests, in hundredths of a second.
    Request,
    /// Partitions that are created or deleted.
    ControllerMutation,
}

impl QuotaKind {
    /// All kinds, by their discriminants.
    pub const ALL: [Self; 4] =
        [Self::Produce, Self::Fetch, Self::Request, Self::ControllerMutation];

    /// Its key in AlterClientQuotas.
    pub fn key(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
            Self::Request => "request_percentage",
            Self::ControllerMutation => "controller_mutation_rate",
        }
    }

    fn burst(self, window: Window) -> Duration {
        match self {
            Self::Produce | Self::Fetch | Self::Request => window.sample,
            Self::ControllerMutation => window.total(),
        }
    }

    fn max_debt(self, window: Window) -> Duration {
        match self {
            Self::Produce | Self::Fetch => MAX_BYTE_DEBT.max(window.total()),
            Self::Request => window.total(),
            Self::ControllerMutation => Duration::MAX,
        }
    }

    /// As in Kafka, one slow request does not cause a long pause.
    fn max_throttle(self, window: Window) -> Duration {
        if self == Self::Request { window.sample } else { Duration::MAX }
    }
}

/// The metrics of the clients that share a quota.
#[derive(Clone, Debug, PartialEq)]
pub struct Usage {
    /// Empty if the quota is that of all users.
    pub user: String,
    /// Empty if the quota is that of all client ids.
    pub client_id: String,
    /// Recent use per second.
    pub rate: f64,
    /// The average of recent throttle times.
    pub throttle_time: Duration,
    /// What may be used at once; negative in debt.
    pub tokens: f64,
}

/// Who shares a sensor. A part is empty if the quota does not distinguish by it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct SensorKey {
    user: String,
    client_id: String,
}

impl SensorKey {
    fn len(&self) -> usize {
        self.user.len() + self.client_id.len()
    }
}

#[derive(Debug)]
struct Sensor {
    bucket: TokenBucket,
    samples: Samples,
}

/// The quotas of one kind, and a sensor for each group of clients that share one.
#[derive(Debug)]
pub struct ClientQuota {
    kind: QuotaKind,
    window: Window,
    limits: ClientLimits,
    sensors: SortedMap<SensorKey, Sensor>,
    name_bytes: usize,
    /// Clients that find no room share one sensor for each rate. A sensor in use is never dropped
    /// for them, because its debt would be lost.
    overflow: SortedMap<u64, Sensor>,
    next_sweep: Duration,
    /// Reused, so that a lookup does not allocate.
    key: SensorKey,
}

impl ClientQuota {
    /// No client has a quota.
    pub fn new(kind: QuotaKind, window: Window) -> Self {
        Self {
            kind,
            window,
            limits: ClientLimits::default(),
            sensors: SortedMap::new(),
            name_bytes: 0,
            overflow: SortedMap::new(),
            next_sweep: Duration::ZERO,
            key: SensorKey::default(),
        }
    }

    /// Replaces the quotas. Clients whose rate changes start without debt.
    pub fn set_limits(&mut self, limits: ClientLimits) {
        if limits.is_empty() {
            *self = Self::new(self.kind, self.window);
        }
        self.overflow.clear();
        self.limits = limits;
    }

    /// The most that a client can use at once without debt; `None` if it has no quota.
    pub fn burst(&self, client: Client<'_>) -> Option<f64> {
        Some(self.limits.rule(client)?.rate * self.kind.burst(self.window).as_secs_f64())
    }

    /// Counts what a client has used, and returns how long it must wait.
    pub fn record(&mut self, client: Client<'_>, amount: f64, now: Duration) -> Duration {
        let (kind, window) = (self.kind, self.window);
        let Some(sensor) = self.sensor(client, now) else { return Duration::ZERO };
        sensor.take(kind, window, amount, now);
        sensor.throttle(kind, window, now)
    }

    /// Counts what a client has used after it was told its throttle time.
    pub fn record_late(&mut self, client: Client<'_>, amount: f64, now: Duration) {
        let (kind, window) = (self.kind, self.window);
        if let Some(sensor) = self.sensor(client, now) {
            sensor.take(kind, window, amount, now);
        }
    }

    /// Counts what a client wants to use, which may put it into debt.
    ///
    /// # Errors
    /// The time to wait, if the client is in debt already. Nothing is counted then.
    pub fn try_record(
        &mut self,
        client: Client<'_>,
        amount: f64,
        now: Duration,
    ) -> Result<(), Duration> {
        let (kind, window) = (self.kind, self.window);
        let Some(sensor) = self.sensor(client, now) else { return Ok(()) };
        let throttle = sensor.throttle(kind, window, now);
        if !throttle.is_zero() {
            return Err(throttle);
        }
        sensor.take(kind, window, amount, now);
        Ok(())
    }

    /// The metrics of at most `count` sensors with the highest rates, whose names have at most
    /// `max_name_bytes` together.
    pub fn usage(&self, count: usize, max_name_bytes: usize, now: Duration) -> Vec<Usage> {
        let shown = self
            .sensors
            .iter()
            .filter(|(key, sensor)| key.len() <= max_name_bytes && !sensor.is_idle(EXPIRY, now));
        let mut shown: Vec<_> = shown
            .map(|(key, sensor)| (sensor.samples.rate(self.window, now), key, sensor))
            .collect();
        shown.order_by(|one, other| other.0.total_cmp(&one.0));
        let usage = shown.into_iter().take(count).map(|(rate, key, sensor)| Usage {
            user: key.user.clone(),
            client_id: key.client_id.clone(),
            rate,
            throttle_time: sensor.samples.throttle_time(self.window, now),
            tokens: sensor.bucket.tokens(now),
        });
        usage.collect()
    }

    fn sensor(&mut self, client: Client<'_>, now: Duration) -> Option<&mut Sensor> {
        let rule = self.limits.rule(client)?;
        for (part, name, entity) in [
            (&mut self.key.user, client.user, rule.user),
            (&mut self.key.client_id, client.client_id, rule.client_id),
        ] {
            part.clear();
            part.push_str(if entity == EntityName::Absent { "" } else { name });
        }
        // Only defaults let clients multiply sensors.
        let is_named = rule.user != EntityName::Default && rule.client_id != EntityName::Default;
        let rate = rule.rate;
        let bucket = TokenBucket::new(rate, self.kind.burst(self.window), now);
        let new = || Sensor { bucket: bucket.clone(), samples: Samples::default() };
        if !self.sensors.contains_key(&self.key) {
            self.sweep(now);
            if !is_named && !self.has_room() {
                return Some(self.overflow.entry(rate.to_bits()).or_insert_with(new));
            }
            self.name_bytes += self.key.len();
            self.sensors.insert(self.key.clone(), new());
        }
        let sensor = self.sensors.get_mut(&self.key)?;
        if sensor.bucket.rate().to_bits() != rate.to_bits() {
            sensor.bucket = bucket;
        }
        Some(sensor)
    }

    fn has_room(&self) -> bool {
        self.sensors.len() < MAX_SENSORS && self.name_bytes + self.key.len() <= MAX_NAME_BYTES
    }

    fn sweep(&mut self, now: Duration) {
        if now < self.next_sweep {
            return;
        }
        self.next_sweep = now + SWEEP_INTERVAL;
        let idle = if self.has_room() { EXPIRY } else { self.window.total() };
        self.sensors.retain(|_, sensor| !sensor.is_idle(idle, now));
        self.name_bytes = self.sensors.keys().map(SensorKey::len).sum();
    }
}

impl Sensor {
    fn take(&mut self, kind: QuotaKind, window: Window, amount: f64, now: Duration) {
        self.bucket.take(amount, now);
        self.samples.update(window, now, |sample| sample.amount += amount);
        self.bucket.limit_debt(kind.max_debt(window));
        if kind == QuotaKind::Produce && self.bucket.delay(now) > MAX_OLD_DEBT {
            let recent = self.samples.amount(window, now) / self.bucket.rate();
            let recent = Duration::try_from_secs_f64(recent).unwrap_or(Duration::MAX);
            self.bucket.limit_debt(recent.max(MAX_OLD_DEBT));
        }
    }

    fn throttle(&mut self, kind: QuotaKind, window: Window, now: Duration) -> Duration {
        let throttle = self.bucket.delay(now).min(kind.max_throttle(window));
        if !throttle.is_zero() {
            self.samples.update(window, now, |sample| {
                sample.throttled = sample.throttled.saturating_add(throttle);
                sample.throttles = sample.throttles.saturating_add(1);
            });
        }
        throttle
    }

    fn is_idle(&self, time: Duration, now: Duration) -> bool {
        now.saturating_sub(self.samples.last_used()) >= time && self.bucket.is_full(now)
    }
}
