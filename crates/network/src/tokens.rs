//! Keeps the OAuth token of a login fresh, on a thread of its own.
//!
//! Requests between nodes time out sooner than an issuer may take, so a connection never asks for a
//! token itself. It waits only if there is no valid one.

use std::io;
use std::ops::RangeInclusive;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_security::sasl::{ClientLogin, LoginError, TokenRequest};
use ottla_system::sys::clock::{SystemClock, sleep, wall_now, within};
use ottla_system::sys::thread::{Priority, spawn};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tracing::{info, warn};

use super::oauth::fetch_token;

/// The pause when all retries have failed, as in Kafka.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(10);
/// Pauses after a success. A token can be due at once, and the wall clock can jump.
const PAUSE: RangeInclusive<Duration> = Duration::from_millis(250)..=Duration::from_secs(10);
/// An issuer that takes longer gets a warning.
const SLOW: Duration = Duration::from_secs(1);

/// The result of the last request and its retries; `None` during these, unless the last have failed.
type Status = Option<Result<(), LoginError>>;

/// The thread for one login. It begins with its first use, and ends with the last clone.
#[derive(Clone, Debug, Default)]
pub struct TokenRefresher(Arc<OnceLock<Result<watch::Receiver<Status>, LoginError>>>);

impl TokenRefresher {
    /// Gets a token before a connection needs it, when the issuer may be down.
    pub fn start(&self, login: &ClientLogin) {
        // Each connection reports an error.
        let _ = self.pending(login);
    }

    /// Waits until `login` has a token, if it gets them from an endpoint.
    pub async fn ready(&self, login: &ClientLogin) -> Result<(), LoginError> {
        let Some(mut status) = self.pending(login)? else { return Ok(()) };
        let result = status.wait_for(Option::is_some).await.map_err(io::Error::other);
        result.map_err(cannot_run)?.clone().unwrap_or(Ok(()))
    }

    /// `None` if there is nothing to wait for.
    fn pending(&self, login: &ClientLogin) -> Result<Option<watch::Receiver<Status>>, LoginError> {
        if login.token_due_ms().is_none() {
            return Ok(None);
        }
        let status = self.0.get_or_init(|| start(login.clone()).map_err(cannot_run)).clone()?;
        Ok((!login.has_fetched_token(wall_now().0)).then_some(status))
    }
}

fn cannot_run(error: io::Error) -> LoginError {
    LoginError(format!("cannot get a token: {error}"))
}

fn start(login: ClientLogin) -> io::Result<watch::Receiver<Status>> {
    let (status, receiver) = watch::channel(None);
    let run = move |runtime: Runtime| {
        runtime.block_on(async {
            tokio::select! {
                biased;
                () = status.closed() => {}
                _ = keep_fresh(&login, &status) => {}
            }
        });
        // A name lookup that hangs must not keep the thread.
        runtime.shutdown_background();
    };
    // If this fails, the sender is dropped, which is reported.
    spawn("oauth-token", Priority::Normal, move || {
        drop(Builder::new_current_thread().enable_all().build().map(run));
    })?;
    Ok(receiver)
}

async fn keep_fresh(login: &ClientLogin, status: &watch::Sender<Status>) -> ! {
    let mut failure = None;
    loop {
        let Some(request) = login.token_request(wall_now().0) else {
            let left = login.token_due_ms().map_or(0, |due| due.saturating_sub(wall_now().0));
            sleep(Duration::from_millis(left.try_into().unwrap_or(0)).min(*PAUSE.end())).await;
            continue;
        };
        status.send_replace(failure.clone().map(Err));
        let (clock, mut backoff) = (SystemClock::shared(), request.backoff);
        let deadline = clock.monotonic().saturating_add(request.max_backoff);
        loop {
            failure = attempt(login, request.clone(), failure.as_ref()).await.err();
            let pause = backoff.min(deadline.saturating_sub(clock.monotonic()));
            if login.take_token_refusal() || failure.is_none() || pause.is_zero() {
                break;
            }
            sleep(pause).await;
            backoff = backoff.saturating_mul(2);
        }
        status.send_replace(Some(failure.clone().map_or(Ok(()), Err)));
        sleep(if failure.is_none() { *PAUSE.start() } else { PAUSE_AFTER_FAILURE }).await;
    }
}

/// Sends the request once. Logs what has changed since the `failure` of the attempt before.
async fn attempt(
    login: &ClientLogin,
    request: TokenRequest,
    failure: Option<&LoginError>,
) -> Result<(), LoginError> {
    let endpoint = request.endpoint.clone();
    let mut fetch = pin!(fetch_token(login, request));
    let result = match within(SLOW, &mut fetch).await {
        Some(result) => result,
        None => {
            if failure.is_none() {
                warn!(
                    "{endpoint} is slow to return an OAuth token. Nodes cannot log in without a valid one"
                );
            }
            fetch.await
        }
    };
    match &result {
        Ok(()) if failure.is_some() => info!("Got a token from {endpoint} again"),
        Err(error) if failure != Some(error) => {
            let has_token = login.has_fetched_token(wall_now().0);
            let effect = if has_token {
                "The last one is used until it expires"
            } else {
                "Nodes cannot log in"
            };
            warn!("No new OAuth token: {error}. {effect}");
        }
        _ => {}
    }
    result
}
