//! Hints: the broker explains the usual mistakes of clients, with `ottla.hints.enable`.
//!
//! ```text
//! evidence.rs, for events ─────────────┐
//!                                      ├─ Observation ─▶ rules.rs ─▶ Finding ─▶ the recorder, the log
//! watch.rs, for what takes time to show┘                    ▲
//!                                              earlier observations
//! ```
//!
//! A wrong hint is worse than none. So a rule needs evidence for all that it says, and an error code
//! is none: a test may have injected it. A node knows only its own events.

mod addresses;
mod breakpoint;
mod crash_loop;
mod dead_member;
pub(crate) mod evidence;
mod http_port;
mod kafka3;
mod members;
mod names;
mod rules;
#[cfg(test)]
mod tests;
mod watch;

use std::sync::Arc;

use ottla_broker::faults::recent::cut;
use ottla_broker::log_limit::LogLimit;
use ottla_broker::members::MemberStatus;
use ottla_config::RuntimeConfig;
use ottla_groups::MemberChange;
use ottla_network::RefusedPeer;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::info;

pub use self::http_port::{HttpPortMistake, WrongProtocol};
pub use self::watch::run;
use crate::recorder::observations::Observation;
use crate::recorder::{Finding, Recorder};

/// Ends a hint about something that the switch mends.
const DEV_ADVICE: &str =
    " For development, the broker's --dev (ottla.dev.enable=true) avoids this.";

#[derive(Debug)]
pub struct Hints {
    recorder: Arc<Recorder>,
    config: RuntimeConfig,
    log_limit: Mutex<LogLimit>,
    /// Wakes [`run`].
    has_watches: Notify,
}

impl Hints {
    pub(crate) fn new(recorder: Arc<Recorder>, config: RuntimeConfig) -> Self {
        Self { recorder, config, log_limit: Mutex::default(), has_watches: Notify::new() }
    }

    /// Applies the rules.
    fn report(&self, observation: Observation) {
        if let Some(hint) = self.recorder.observe(observation, rules::apply) {
            self.add(hint);
        }
    }

    /// Keeps a hint, and logs it if it is new.
    fn add(&self, hint: Finding) {
        let (line, is_logged) = (hint.text.clone(), !hint.is_only_on_request);
        if self.recorder.add_hint(hint) && is_logged {
            let admitted = self.log_limit.lock().admit(&line, self.recorder.clock.monotonic());
            if let Some(omitted) = admitted {
                info!(target: "ottla::hints", "Hint: {line}{omitted}");
            }
        }
        self.recorder.make_room();
    }

    /// Reports that an HTTP port has closed the connection of a client with another protocol.
    pub fn explain_http_port(&self, mistake: HttpPortMistake) {
        self.add(mistake.hint());
    }

    /// Reports that a private listener has refused another host. The listener has logged that already.
    pub(crate) fn explain_refused_peer(&self, peer: RefusedPeer) {
        self.recorder.add_hint(Finding::new("other-host", None, peer.to_string()));
        self.recorder.make_room();
    }

    /// Reports that a member has come or gone.
    pub(crate) fn member_changed(
        &self,
        group: &str,
        change: MemberChange,
        contact: Option<&MemberStatus>,
    ) {
        // No rule needs the member id, so it is not kept.
        let change = MemberChange {
            member: Arc::default(),
            client_id: cut(&change.client_id).into(),
            ..change
        };
        if let Some(ending) = crash_loop::ending(&change, contact) {
            let (group, client_id) = (cut(group).into(), Arc::clone(&change.client_id));
            self.report(Observation::Ended { group, client_id, ending });
        }
        let is_closed = contact.is_some_and(|it| it.closed.is_some());
        self.report(Observation::MemberChanged { group: cut(group).into(), change, is_closed });
        self.watch_group(group);
    }

    pub(crate) fn suggest_breakpoints(
        &self,
        group: &str,
        change: &MemberChange,
        contact: &MemberStatus,
    ) {
        if let Some(hint) = breakpoint::hint(group, change, contact, self.recorder.clock.wall()) {
            self.add(hint);
        }
    }

    /// Call it when the group's assignment may have changed.
    pub(crate) fn watch_group(&self, group: &str) {
        self.recorder.mark_changed(group);
        self.has_watches.notify_one();
    }
}
