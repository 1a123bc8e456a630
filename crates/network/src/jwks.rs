//! Keeps the keys of a token issuer (JWKS) up to date.
//!
//! They are read at the start, periodically, and when a token names an unknown key. While the issuer
//! cannot be reached, the last keys stay in force.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_security::sasl::{Jwks, JwksSource};
use ottla_system::sys::clock::{sleep, within};
use ottla_system::sys::tasks::blocking;
use tokio::sync::Notify;
use tracing::{info, warn};

use super::oauth;

/// Minimum time between two requests for unknown keys, which any client can cause.
const UNKNOWN_KEY_PAUSE: Duration = Duration::from_secs(10);

/// A file is read at least this often, because that costs little.
const FILE_INTERVAL: Duration = Duration::from_secs(5);

/// Minimum of the pauses in the settings.
const SHORTEST_PAUSE: Duration = Duration::from_millis(10);

/// The keys with which a listener checks tokens.
#[derive(Debug)]
pub struct SigningKeys {
    source: JwksSource,
    current: ArcSwap<Jwks>,
    wanted: Notify,
}

impl SigningKeys {
    pub(super) fn new(source: JwksSource) -> Arc<Self> {
        Arc::new(Self { source, current: ArcSwap::default(), wanted: Notify::new() })
    }

    pub(super) fn current(&self) -> Arc<Jwks> {
        self.current.load_full()
    }

    pub(super) fn refresh_soon(&self) {
        self.wanted.notify_one();
    }

    /// Reads the first keys. A URL is tried again until the pauses add up to the longest one.
    pub async fn load(&self) -> Result<(), String> {
        let JwksSource { endpoint, backoff, max_backoff, .. } = &self.source;
        let (mut pause, mut left) = (SHORTEST_PAUSE.max(*backoff), *max_backoff);
        let reason = loop {
            match self.refresh().await {
                Ok(()) if self.current().is_empty() => {
                    break "it has no key for signatures".to_owned();
                }
                Ok(()) => return Ok(()),
                Err(reason) if endpoint.is_file() || left.is_zero() => break reason,
                Err(_) => sleep(pause.min(left)).await,
            }
            (left, pause) = (left.saturating_sub(pause), pause.saturating_mul(2));
        };
        Err(format!("cannot read the JWKS at {endpoint}: {reason}"))
    }

    /// Reads the keys again and again.
    pub async fn keep_fresh(self: Arc<Self>) {
        let JwksSource { endpoint, refresh, backoff, max_backoff, .. } = &self.source;
        let longest = if endpoint.is_file() { FILE_INTERVAL } else { Duration::MAX };
        let interval = (*refresh).clamp(SHORTEST_PAUSE, longest);
        loop {
            let is_for_client = within(interval, self.wanted.notified()).await.is_some();
            if let Err(reason) = self.refresh().await {
                warn!("Cannot read the JWKS at {endpoint}, so its last keys are used: {reason}");
                let mut pause = *backoff;
                loop {
                    pause = pause.min(*max_backoff).max(SHORTEST_PAUSE);
                    sleep(pause).await;
                    if self.refresh().await.is_ok() {
                        break info!("The JWKS at {endpoint} can be read again");
                    }
                    pause = pause.saturating_mul(2);
                }
            }
            if is_for_client {
                sleep(UNKNOWN_KEY_PAUSE.min(interval)).await;
            }
        }
    }

    async fn refresh(&self) -> Result<(), String> {
        let endpoint = self.source.endpoint.clone();
        let parsed = if endpoint.is_file() {
            blocking(move || Jwks::parse(&endpoint.read_file()?))
        } else {
            match oauth::get(&endpoint, self.source.timeout).await? {
                (200, body) => blocking(move || Jwks::parse(&body)),
                (status, _) => return Err(format!("the response has status {status}")),
            }
        };
        self.current.store(Arc::new(parsed.await.map_err(|error| error.to_string())??));
        Ok(())
    }
}
