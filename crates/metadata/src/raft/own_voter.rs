//! A follower's own entry among the voters: it asks the leader to change what differs, and can
//! become a voter by itself (KIP-853, KIP-1186).

use std::sync::Arc;
use std::time::Duration;

use ottla_network::client::{CallError, NodeClient};
use ottla_protocol::messages::add_raft_voter_response::AddRaftVoterResponse;
use ottla_protocol::messages::remove_raft_voter_response::RemoveRaftVoterResponse;
use ottla_protocol::messages::update_raft_voter_response::UpdateRaftVoterResponse;
use ottla_protocol::{EncodeError, ErrorCode};
use ottla_system::sys::clock::within;
use ottla_system::sys::watch;
use ottla_types::LeaderEpoch;
use tracing::{debug, info, warn};

use super::membership::Membership;
use super::peers::PeerSettings;
use super::replica::{Shared, Standing};
use super::voters::{ReplicaKey, Voter};
use super::wire::{self, Address};

/// Controllers that start together are added one at a time, and until then the quorum depends on the
/// first one. So a controller that wants to join tries this often at a short interval.
const QUICK_JOINS: usize = 40;
const QUICK_JOIN_INTERVAL: Duration = Duration::from_millis(100);

/// What a follower requests from the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wish {
    /// Its entry differs from what it is, or the leader does not know its details.
    Update,
    /// It wants to be a voter.
    Join,
    /// A replica with its id and another directory is a voter, which it replaces.
    Remove(ReplicaKey),
}

/// While this controller follows a leader, keeps its entry among the voters up to date. With
/// `auto_join`, it becomes a voter if it is none. Looks every `period`, until the replica stops.
pub(super) async fn keep_voter(
    shared: Arc<Shared>,
    mut standing: watch::Receiver<Standing>,
    period: Duration,
    auto_join: bool,
) {
    let me = shared.myself();
    // The last epoch whose leader knows this voter.
    let mut known_in = None;
    let mut quick_joins = 0..if auto_join { QUICK_JOINS } else { 0 };
    loop {
        let follows = |now: &Standing| now.leader.is_some_and(|leader| leader != me.key.id);
        let Ok(now) = standing.wait_for(follows).await.map(|now| *now) else { return };
        let changed =
            standing.wait_for(|later| (later.epoch, later.leader) != (now.epoch, now.leader));
        let is_quick = !shared.is_voter() && quick_joins.next().is_some();
        let period = if is_quick { period.min(QUICK_JOIN_INTERVAL) } else { period };
        // By then it has read what the leader's log says.
        match within(period, changed).await.map(|changed| changed.is_ok()) {
            Some(true) => continue,
            Some(false) => return,
            None => {}
        }
        let is_known = known_in == Some(now.epoch);
        let wish = wish(&me, &shared.state.lock().membership, is_known, auto_join);
        let address = now.leader.and_then(|leader| shared.address(leader));
        let (Some(wish), Some(address)) = (wish, address) else { continue };
        match send(&shared, &me, now.epoch, wish, address).await {
            Ok(ErrorCode::None | ErrorCode::UnsupportedVersion) => known_in = Some(now.epoch),
            Ok(_) if is_quick => {}
            Ok(error) => {
                info!("The leader of the metadata quorum refuses {wish:?}: {}", error.name());
            }
            Err(error @ CallError::Request(_)) => warn!(?wish, "{error}"),
            Err(error) => debug!(%error, "no answer to {wish:?} from the metadata quorum's leader"),
        }
    }
}

fn wish(me: &Voter, membership: &Membership, is_known: bool, auto_join: bool) -> Option<Wish> {
    let voters = membership.voters();
    let is_voter = voters.contains(me.key);
    match voters.get(me.key.id) {
        _ if membership.kraft_version() == 0 => (is_voter && !is_known).then_some(Wish::Update),
        Some(known) if is_voter => (known != me).then_some(Wish::Update),
        _ if !auto_join => None,
        Some(old) => Some(Wish::Remove(old.key)),
        None => Some(Wish::Join),
    }
}

/// Sends a request to the leader, and returns the error of its response.
async fn send(
    shared: &Shared,
    me: &Voter,
    epoch: LeaderEpoch,
    wish: Wish,
    (host, port): Address,
) -> Result<ErrorCode, CallError> {
    let PeerSettings { transport, cluster_id, timeout, .. } = &*shared.peers;
    let (transport, name) = (Arc::clone(transport), shared.client_name());
    let mut client = NodeClient::new(transport, name, host, port, *timeout);
    let code = match wish {
        Wish::Update => {
            let request = wire::update_voter_request(cluster_id, epoch, me);
            client.call::<_, UpdateRaftVoterResponse>(None, &request).await?.error_code
        }
        Wish::Join => {
            let mut request = wire::add_voter_request(cluster_id, me, *timeout);
            let response: AddRaftVoterResponse = match client.call(None, &request).await {
                // Up to Kafka 4.1, a leader always waits for the commit.
                Err(CallError::Request(EncodeError::NotInVersion { .. })) => {
                    request.ack_when_committed = true;
                    client.call(None, &request).await?
                }
                response => response?,
            };
            response.error_code
        }
        Wish::Remove(old) => {
            let request = wire::remove_voter_request(cluster_id, old);
            client.call::<_, RemoveRaftVoterResponse>(None, &request).await?.error_code
        }
    };
    Ok(ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError))
}

#[cfg(test)]
mod tests {
    use ottla_types::{BrokerId, DirectoryId, Offset};

    use super::*;
    use crate::raft::{KRAFT_VERSIONS, VoterSet};

    fn voter(id: i32, directory: u128) -> Voter {
        let directory = Some(DirectoryId::from_u128(directory)).filter(|id| !id.is_nil());
        let key = ReplicaKey { id: BrokerId(id), directory };
        Voter { key, endpoints: Vec::new(), kraft_versions: KRAFT_VERSIONS }
    }

    #[test]
    fn a_controller_asks_for_what_differs() {
        let me = voter(2, 500);
        let wish = |level, others: &[Voter], is_known, auto_join| {
            let mut membership = Membership::new(VoterSet::EMPTY);
            membership.learn(Offset(0), Some(level), Some(VoterSet::new(others.to_vec())));
            wish(&me, &membership, is_known, auto_join)
        };
        let other = voter(1, 400);
        let alone = std::slice::from_ref(&other);
        // Voters of the configuration tell each leader once what they are.
        assert_eq!(wish(0, &[other.clone(), voter(2, 0)], false, true), Some(Wish::Update));
        assert_eq!(wish(0, &[other.clone(), voter(2, 0)], true, true), None);
        assert_eq!(wish(0, alone, false, true), None);
        let elsewhere = Voter { kraft_versions: (0, 0), ..me.clone() };
        assert_eq!(wish(1, &[other.clone(), elsewhere], true, false), Some(Wish::Update));
        assert_eq!(wish(1, &[other.clone(), me.clone()], false, true), None);
        assert_eq!(wish(1, alone, false, false), None);
        assert_eq!(wish(1, alone, false, true), Some(Wish::Join));
        // The disk was replaced.
        let old = voter(2, 499);
        assert_eq!(wish(1, &[other, old.clone()], false, true), Some(Wish::Remove(old.key)));
    }
}
