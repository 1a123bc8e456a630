//! Sends a member's heartbeats while the consumer's own thread is blocked, for example on a full pipe.
//!
//! The thread only keeps the session alive. It never joins, commits or gives up partitions, because the
//! blocked thread is in the middle of some records. A rebalance waits until the consumer is called again,
//! or until the coordinator's rebalance timeout has passed. The thread connects when it is first needed.

use std::io;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ottla_system::sys::thread::{Priority, spawn};

use super::GroupSettings;
use super::member::{Member, Request};
use crate::{Client, ClientError, check};

/// The thread takes over after this time at the latest. In the consumer protocol the broker sets the
/// session timeout, so `heartbeat.interval.ms` may be too long.
const MAX_INTERVAL: Duration = Duration::from_secs(1);

/// A `HeartbeatThread` is the consumer's handle to the thread, which ends when the handle is dropped.
pub struct HeartbeatThread {
    shared: Arc<Mutex<Shared>>,
    interval: Duration,
    _stop_on_drop: Sender<()>,
}

#[derive(Default)]
struct Shared {
    /// The thread repeats this request. There is none while the member joins or leaves.
    heartbeat: Option<Request>,
    /// The consumer last talked to the brokers at this monotonic time.
    last_update: Duration,
    /// The thread has received this member epoch, and the member does not know it yet.
    new_epoch: Option<i32>,
}

fn lock(shared: &Mutex<Shared>) -> MutexGuard<'_, Shared> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

impl HeartbeatThread {
    /// Starts the thread, which gets a client of its own with the settings of `client`.
    pub fn start(client: &Client, group: &GroupSettings) -> io::Result<Self> {
        let mut settings = (*client.settings).clone();
        // If the coordinator hangs, another one must be found before the session ends.
        settings.request_timeout = settings.request_timeout.min(group.session_timeout / 2);
        let interval = group.heartbeat_interval.clamp(crate::BACKOFF, MAX_INTERVAL);
        let shared = Arc::new(Mutex::new(Shared::default()));
        let (stop_on_drop, stopped) = channel();
        let (state, clock, group) =
            (Arc::clone(&shared), Arc::clone(client.clock()), group.id.clone());
        spawn("heartbeats", Priority::Normal, move || {
            let client = Client::new(settings, clock, Box::new(|_| {}));
            let mut worker = Worker { client, group, coordinator: None };
            while stopped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                // The next heartbeat is the retry. The consumer gets lasting errors by itself.
                if worker.send_if_due(&state, interval).is_err() {
                    worker.coordinator = None;
                }
            }
        })?;
        Ok(Self { shared, interval, _stop_on_drop: stop_on_drop })
    }

    /// Returns true if the consumer has been away for so long that the thread sends heartbeats.
    pub fn has_taken_over(&self, now: Duration) -> bool {
        now >= lock(&self.shared).last_update + self.interval
    }

    /// Tells the thread that the consumer is running, and exchanges the member's state with it.
    pub fn update(&self, member: &mut Member, now: Duration) {
        let mut shared = lock(&self.shared);
        // The response to a request in flight could overwrite the new epoch with an older one.
        if member.is_idle()
            && let Some(epoch) = shared.new_epoch.take()
        {
            member.adopt_epoch(epoch);
        }
        shared.heartbeat = member.heartbeat();
        shared.last_update = now;
    }
}

struct Worker {
    client: Client,
    group: String,
    coordinator: Option<i32>,
}

impl Worker {
    fn send_if_due(
        &mut self,
        shared: &Mutex<Shared>,
        interval: Duration,
    ) -> Result<(), ClientError> {
        let state = lock(shared);
        if self.client.clock().monotonic() < state.last_update + interval {
            return Ok(());
        }
        // The lock is released before each request, so that the consumer never waits for the network here.
        match &state.heartbeat {
            Some(Request::Heartbeat(request)) => {
                let request = request.clone();
                drop(state);
                let coordinator = self.coordinator()?;
                check(self.client.call_broker(coordinator, &request)?.error_code, None)
            }
            Some(Request::GroupHeartbeat(request)) => {
                let mut request = request.clone();
                request.member_epoch = request.member_epoch.max(state.new_epoch.unwrap_or(0));
                drop(state);
                let coordinator = self.coordinator()?;
                let response = self.client.call_broker(coordinator, &request)?;
                check(response.error_code, None)?;
                lock(shared).new_epoch = Some(response.member_epoch);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn coordinator(&mut self) -> Result<i32, ClientError> {
        let id = match self.coordinator {
            Some(id) => id,
            None => self.client.coordinator(&self.group)?,
        };
        self.coordinator = Some(id);
        Ok(id)
    }
}
