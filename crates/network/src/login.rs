//! The SASL login of a connection, before its first request and when its session expires.
//!
//! The dispatcher sees nothing but ApiVersions until a login has succeeded. Frames are small, and
//! do not use the budget of large requests, which clients without credentials could exhaust.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_security::Principal;
use ottla_security::sasl::{Failure, Gate, Session, Step};
use ottla_system::sys::clock::within;
use tracing::{debug, info, warn};

use super::connection::{Connection, End};
use super::frame::{FrameError, Front, SIZE_BYTES, UNCOUNTED_BYTES, take_front, take_raw_front};
use super::{Authenticator, Mismatch, Reply, stopped};

/// Maximum time from the start of a login to its end.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The SASL state of a connection.
pub(super) struct Login {
    authenticator: Arc<Authenticator>,
    session: Session,
}

impl Login {
    pub(super) fn new(authenticator: Arc<Authenticator>) -> Box<Self> {
        Box::new(Self { authenticator, session: Session::default() })
    }

    /// True if the frame is a request of a session that has not expired.
    pub(super) fn admits(&mut self, frame: &[u8]) -> bool {
        self.session.gate(frame, || self.authenticator.clock.monotonic()) == Gate::Open
    }
}

/// Why a login has ended without a principal.
enum Abort {
    Failed(Failure),
    Ended(End),
}

impl From<End> for Abort {
    fn from(end: End) -> Self {
        Self::Ended(end)
    }
}

impl Connection {
    /// Runs the first login, or handles a frame that the session has not admitted.
    pub(super) async fn log_in(&mut self, held_back: Option<Bytes>) -> Result<(), End> {
        let Some(mut login) = self.login.take() else { return Ok(()) };
        let is_again = held_back.is_some();
        if is_again && login.session.is_logged_in() {
            let user = self.info.principal.to_string();
            info!("Closing connection from {}: the session of {user:?} has expired", self.info);
            login.authenticator.count(|counts| &mut counts.expired);
            self.flush().await?;
            return Err(End::Refused);
        }
        let mut has_spoken = false;
        let outcome =
            within(LOGIN_TIMEOUT, self.converse(&mut login, held_back, &mut has_spoken)).await;
        let failure = match (outcome, login.session.pending_failure()) {
            (Some(Ok(principal)), _) => {
                debug!(
                    "Connection from {} has logged in as {:?}",
                    self.info,
                    principal.to_string()
                );
                Arc::make_mut(&mut self.info).principal = principal;
                login.authenticator.count(match is_again {
                    true => |counts| &mut counts.reauthenticated,
                    false => |counts| &mut counts.successful,
                });
                self.login = Some(login);
                return Ok(());
            }
            (Some(Err(Abort::Failed(failure))), _) => failure,
            (_, Some(reason)) => reason.into(),
            (Some(Err(Abort::Ended(end))), None) => return Err(end),
            // A probe of the port is no attempt to log in.
            (None, None) if !has_spoken && self.buffer.is_empty() => {
                return Err(End::Idle(LOGIN_TIMEOUT));
            }
            (None, None) => format!("no login within {LOGIN_TIMEOUT:?}").into(),
        };
        Err(self.refuse(&login.authenticator, failure, is_again).await)
    }

    async fn refuse(
        &mut self,
        authenticator: &Authenticator,
        failure: Failure,
        is_again: bool,
    ) -> End {
        let again = if is_again { "re-" } else { "" };
        warn!("Failed {again}authentication with {}: {}", self.info, failure.reason);
        if failure.is_omitted && !is_again {
            self.report(Mismatch::MissingSasl);
        }
        authenticator.count(match is_again {
            true => |counts| &mut counts.failed_reauthentications,
            false => |counts| &mut counts.failed,
        });
        self.buffer = Default::default();
        // Slows down guessing.
        within(authenticator.settings.failure_delay, stopped(&mut self.stopping)).await;
        self.outgoing.push(failure.reply);
        within(LOGIN_TIMEOUT, self.flush()).await;
        End::Refused
    }

    async fn converse(
        &mut self,
        login: &mut Login,
        mut held_back: Option<Bytes>,
        has_spoken: &mut bool,
    ) -> Result<Principal, Abort> {
        let Login { authenticator, session } = login;
        loop {
            // Kept until the frame has been processed.
            let mut permit = None;
            let frame = match held_back.take() {
                Some(frame) => frame,
                None => loop {
                    match self.take_login_frame(authenticator, session)? {
                        Front::Frame(frame) => break frame,
                        Front::Partial(needed) => {
                            self.flush().await?;
                            if needed > UNCOUNTED_BYTES && permit.is_none() {
                                permit = authenticator.permit_large_frame().await;
                            }
                            self.read(needed).await?;
                        }
                    }
                },
            };
            *has_spoken = true;
            match authenticator.receive(session, frame.clone()).await {
                Step::Dispatch => match self.dispatch(frame).await? {
                    // Quotas are those of a user, and there is none yet.
                    Reply::Answer(reply) | Reply::AnswerThen(reply, _) => self.outgoing.push(reply),
                    Reply::Silence | Reply::Close => return Err(End::Refused.into()),
                },
                Step::Reply(reply) => self.outgoing.push(reply),
                Step::LoggedIn(reply, principal) => {
                    self.outgoing.push(reply);
                    return Ok(principal);
                }
                Step::Failed(failure) => return Err(Abort::Failed(failure)),
            }
        }
    }

    fn take_login_frame(
        &mut self,
        authenticator: &Authenticator,
        session: &Session,
    ) -> Result<Front, Abort> {
        let mut max = authenticator.settings.max_frame;
        if !session.expects_message() {
            max = max.min(UNCOUNTED_BYTES - SIZE_BYTES);
        }
        let take = if session.expects_raw_message() { take_raw_front } else { take_front };
        take(&mut self.buffer, max).map_err(|error| {
            let reason = match error {
                FrameError::TooLarge { size, max } => {
                    format!("a request of {size} bytes exceeds the limit before a login, {max}")
                }
                other => other.to_string(),
            };
            Abort::Failed(reason.into())
        })
    }
}
