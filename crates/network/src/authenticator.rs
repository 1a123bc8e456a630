//! What the logins of one SASL listener share: its mechanisms, the users and keys, and counters.
//!
//! Passwords are hashed and signatures checked on other threads, a few at a time, so that logins
//! do not delay the requests of other connections.

use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use ottla_security::Principal;
use ottla_security::sasl::{
    Credentials, DelegationToken, Identity, Jwks, Mechanism, Now, Rejection, ScramCredential,
    ScramHash, Server, Session, Step,
};
use ottla_system::sys::clock::{Clock, sleep};
use ottla_system::sys::tasks::blocking;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tracing::warn;

use super::jwks::SigningKeys;

/// Maximum number of expensive checks at a time. They share the threads that wait for disks.
const CHECKS: usize = 4;

/// Maximum number of connections that receive a large frame before their login.
const LARGE_FRAMES: usize = 16;

/// The users and tokens in the cluster's metadata.
pub trait StoredUsers: Send + Sync {
    /// See [`Credentials::scram_user`].
    fn scram_user(&self, hash: ScramHash, name: &str) -> Option<ScramCredential>;

    /// See [`Credentials::delegation_token`].
    fn delegation_token(&self, hash: ScramHash, id: &str) -> Option<DelegationToken>;
}

/// The limits of a listener's logins.
#[derive(Clone, Copy, Debug)]
pub struct LoginSettings {
    /// `sasl.server.max.receive.size`
    pub max_frame: usize,
    /// `connection.failed.authentication.delay.ms`
    pub failure_delay: Duration,
}

/// The logins of a listener since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoginCounts {
    /// First logins of a connection.
    pub successful: u64,
    /// First logins that have failed.
    pub failed: u64,
    /// Later logins of a connection.
    pub reauthenticated: u64,
    /// Later logins that have failed.
    pub failed_reauthentications: u64,
    /// Connections that were closed because they did not log in again in time.
    pub expired: u64,
}

/// The SASL side of a listener.
pub struct Authenticator {
    listener: String,
    server: Server,
    pub(super) settings: LoginSettings,
    pub(super) clock: Arc<dyn Clock>,
    /// Nobody is known until the metadata log is open.
    users: OnceLock<Arc<dyn StoredUsers>>,
    keys: Option<Arc<SigningKeys>>,
    checks: Arc<Semaphore>,
    large_frames: Semaphore,
    counts: Mutex<LoginCounts>,
}

impl Authenticator {
    /// It knows neither stored users nor signing keys yet, and refuses the logins that need them.
    pub fn new(
        listener: &str,
        server: Server,
        settings: LoginSettings,
        clock: Arc<dyn Clock>,
    ) -> Arc<Self> {
        Arc::new(Self {
            listener: listener.to_owned(),
            keys: server.jwks_source().cloned().map(SigningKeys::new),
            server,
            settings,
            clock,
            users: OnceLock::new(),
            checks: Arc::new(Semaphore::new(CHECKS)),
            large_frames: Semaphore::new(LARGE_FRAMES),
            counts: Mutex::default(),
        })
    }

    /// Lets the users of the cluster log in. Only the first call counts.
    pub fn set_users(&self, users: Arc<dyn StoredUsers>) {
        self.users.get_or_init(|| users);
    }

    /// The keys of signed tokens, if the listener takes those.
    pub fn signing_keys(&self) -> Option<&Arc<SigningKeys>> {
        self.keys.as_ref()
    }

    /// The name of its listener.
    pub fn listener(&self) -> &str {
        &self.listener
    }

    /// The mechanisms that are enabled.
    pub fn mechanisms(&self) -> &[Mechanism] {
        self.server.mechanisms()
    }

    /// Its logins so far.
    pub fn counts(&self) -> LoginCounts {
        *self.counts.lock()
    }

    /// Checks a password outside of SASL, against the users of PLAIN and SCRAM. A failure is counted,
    /// logged and delayed as that of a connection is.
    pub async fn check_password(
        self: &Arc<Self>,
        user: &str,
        password: &str,
        peer: SocketAddr,
    ) -> Option<Principal> {
        let (user, password) = (user.to_owned(), password.to_owned());
        let result = self.offload(move |own| own.server.check_password(&user, &password, own));
        self.conclude(result.await?, peer).await.map(|identity| identity.principal)
    }

    /// Checks a bearer token in the same way. Also returns its expiry, in ms since the epoch.
    pub async fn check_token(
        self: &Arc<Self>,
        token: &str,
        peer: SocketAddr,
    ) -> Option<(Principal, i64)> {
        let token = token.to_owned();
        let result =
            self.offload(move |own| own.server.check_token(&token, own, own.clock.wall().0));
        let identity = self.conclude(result.await?, peer).await?;
        Some((identity.principal, identity.expires_ms?))
    }

    async fn conclude(
        &self,
        result: Result<Identity, Rejection>,
        peer: SocketAddr,
    ) -> Option<Identity> {
        match &result {
            Ok(_) => self.count(|counts| &mut counts.successful),
            Err(Rejection { reason, .. }) => {
                let listener = &self.listener;
                warn!(
                    "Failed authentication with {peer} as a user of listener {listener}: {reason}"
                );
                self.count(|counts| &mut counts.failed);
                sleep(self.settings.failure_delay).await;
            }
        }
        result.ok()
    }

    /// Passes a frame to a session. The session is lost if this is cancelled.
    pub(super) async fn receive(self: &Arc<Self>, session: &mut Session, frame: Bytes) -> Step {
        if !session.is_expensive(&frame) {
            return session.receive(frame, &self.server, &**self, self.now());
        }
        let mut moved = std::mem::take(session);
        let work = move |own: &Self| (moved.receive(frame, &own.server, own, own.now()), moved);
        let Some((step, moved)) = self.offload(work).await else {
            return Step::Failed("the check was interrupted".to_owned().into());
        };
        *session = moved;
        step
    }

    /// Waits until a connection may buffer more than every connection can.
    pub(super) async fn permit_large_frame(&self) -> Option<SemaphorePermit<'_>> {
        self.large_frames.acquire().await.ok()
    }

    pub(super) fn count(&self, counter: fn(&mut LoginCounts) -> &mut u64) {
        *counter(&mut self.counts.lock()) += 1;
    }

    fn now(&self) -> Now {
        Now { wall_ms: self.clock.wall().0, monotonic: self.clock.monotonic() }
    }

    async fn offload<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Option<T> {
        let permit = Arc::clone(&self.checks).acquire_owned().await.ok()?;
        let own = Arc::clone(self);
        let work = move || {
            let _permit = permit;
            work(&own)
        };
        blocking(work).await.ok()
    }
}

impl Credentials for Authenticator {
    fn scram_user(&self, hash: ScramHash, name: &str) -> Option<ScramCredential> {
        self.users.get()?.scram_user(hash, name)
    }

    fn delegation_token(&self, hash: ScramHash, id: &str) -> Option<DelegationToken> {
        self.users.get()?.delegation_token(hash, id)
    }

    fn jwks(&self) -> Arc<Jwks> {
        self.keys.as_ref().map_or_default(|keys| keys.current())
    }

    fn key_is_missing(&self) {
        if let Some(keys) = &self.keys {
            keys.refresh_soon();
        }
    }
}

impl fmt::Debug for Authenticator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Authenticator").field(&self.listener).field(&self.server).finish()
    }
}
