//! Finds out whether other nodes accept this one's login, without waiting for a request to need it.

use std::time::Duration;

use ottla_system::sys::clock::within;
use ottla_types::HostPort;

use super::{HandshakeFailure, Transport};

/// Time for one attempt, with the pause that follows an earlier failure.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The search ends after so many refusals.
const MAX_REFUSALS: usize = 3;

/// What other nodes make of this one's credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginStatus {
    /// One has accepted them. Another that refuses them is probably at fault itself.
    Accepted,
    /// Those that answer refuse them; the text has an address and the cause.
    Refused(String),
    /// None has answered.
    Unknown,
}

/// Logs in at one address after another, until that succeeds.
pub async fn try_login(transport: &dyn Transport, addresses: Vec<(String, u16)>) -> LoginStatus {
    let mut refusals = Vec::new();
    for (host, port) in addresses {
        match within(TIMEOUT, transport.connect(host.clone(), port)).await {
            Some(Ok(_)) => return LoginStatus::Accepted,
            Some(Err(error)) => {
                let failure = error.downcast::<HandshakeFailure>().ok();
                let refusal = failure.filter(HandshakeFailure::is_refusal);
                refusals.extend(refusal.map(|cause| format!("{}: {cause}", HostPort(&host, port))));
            }
            None => {}
        }
        if refusals.len() == MAX_REFUSALS {
            break;
        }
    }
    refusals.into_iter().next().map_or(LoginStatus::Unknown, LoginStatus::Refused)
}
