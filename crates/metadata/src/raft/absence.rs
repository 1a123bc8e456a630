//! Which failed requests suggest that the process of another node has ended.
//!
//! A refused connection does. A failed name lookup may be an outage of DNS, so it counts only right
//! after the leader has dropped the connection that this node was fetching on, which is never idle:
//! that is how a container ends. Pre-votes then keep a leader from which a majority still fetches.
//! A failed handshake or login never counts: something has accepted that connection.

use std::io::ErrorKind;

use ottla_network::client::CallError;
use ottla_types::LeaderEpoch;

/// How many failed lookups count after a lost connection. Later ones say nothing new.
const MAX_LOOKUPS: u8 = 6;

/// The recent requests to one node.
#[derive(Debug, Default)]
pub struct Absence {
    /// The epoch of the last request if it was a fetch with a response.
    fetched: Option<LeaderEpoch>,
    lookups_left: u8,
}

impl Absence {
    /// Records the end of a request; true if it suggests that the node has ended. `fetch` is its
    /// epoch if it is a fetch.
    pub fn record(&mut self, fetch: Option<LeaderEpoch>, error: Option<&CallError>) -> bool {
        let was_fetching = self.fetched.take().is_some_and(|epoch| Some(epoch) == fetch);
        match error {
            None => *self = Self { fetched: fetch, lookups_left: 0 },
            Some(CallError::Lost(_)) if was_fetching => self.lookups_left = MAX_LOOKUPS,
            Some(CallError::Unreachable(error)) => {
                let is_gone = error.kind() == ErrorKind::NotFound && self.lookups_left > 0;
                self.lookups_left = self.lookups_left.saturating_sub(1);
                return is_gone || error.kind() == ErrorKind::ConnectionRefused;
            }
            Some(_) => {}
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use ottla_network::client::HandshakeFailure;

    use super::*;

    /// How many of 100 failures to connect count after a fetch in epoch 1, and a failed request.
    fn counted(fetch: Option<i32>, error: &CallError, then: ErrorKind) -> usize {
        let (mut absence, fetch) = (Absence::default(), fetch.map(LeaderEpoch));
        assert!(!absence.record(Some(LeaderEpoch(1)), None));
        assert!(!absence.record(fetch, Some(error)));
        let then = CallError::Unreachable(then.into());
        (0..100).filter(|_| absence.record(fetch, Some(&then))).count()
    }

    #[test]
    fn failed_lookups_count_only_right_after_the_leader_has_dropped_a_fetch() {
        let lost = CallError::Lost(ErrorKind::ConnectionReset.into());
        assert_eq!(counted(Some(1), &lost, ErrorKind::NotFound), 6);
        assert_eq!(counted(Some(1), &CallError::TimedOut, ErrorKind::NotFound), 0);
        // These connections may have been idle.
        assert_eq!(counted(Some(3), &lost, ErrorKind::NotFound), 0);
        assert_eq!(counted(None, &lost, ErrorKind::NotFound), 0);
        assert_eq!(counted(None, &lost, ErrorKind::ConnectionRefused), 100);
    }

    #[test]
    fn a_failed_login_is_no_sign_of_an_end() {
        let refused = CallError::Handshake(HandshakeFailure("wrong password".to_owned()));
        assert_eq!(counted(Some(1), &refused, ErrorKind::NotFound), 0);
    }
}
