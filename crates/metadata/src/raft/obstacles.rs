//! What keeps a node from taking part in its quorum, in words for an operator.

use std::sync::Arc;
use std::time::Duration;

use ottla_network::client::NodeClient;
use ottla_protocol::ErrorCode;
use ottla_types::{BrokerId, HostPort, LeaderEpoch, Offset};

use super::damage::WITHOUT_LEADER;
use super::node::{Fault, FetchRequest};
use super::peers::PeerSettings;
use super::replica::{Raft, State};
use super::voters::ReplicaKey;
use super::wire::{self, Address};

/// Maximum time for which a bootstrap server that does not answer delays the start of a sole voter.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

impl Raft {
    /// Why this node has left the quorum, if it had to.
    pub fn failure(&self) -> Option<String> {
        self.shared.state.lock().failure.clone()
    }

    /// True if this node is among the newest voters of its log.
    pub fn is_voter(&self) -> bool {
        self.shared.is_voter()
    }

    /// Why this node has not heard from a leader.
    pub fn obstacle(&self) -> String {
        let state = self.shared.state.lock();
        let State { node, membership, problems, .. } = &*state;
        if node.is_repairing() {
            return format!(
                "this node has lost metadata, and must fetch them from a leader. \
                 {WITHOUT_LEADER}"
            );
        }
        if node.withholds_vote(&state.view()) {
            return "this controller has started without its metadata log or quorum-state, so its \
                    vote could elect a leader that lacks committed records; start all other \
                    controllers of controller.quorum.bootstrap.servers, and name only existing \
                    ones there. If one is lost for good, stop the rest and copy \
                    __cluster_metadata-0 to this one from the one with the newest log"
                .to_owned();
        }
        if let Some(problem) = problems.values().next() {
            return problem.clone();
        }
        let voters = membership.voters().iter().map(|voter| voter.key.id);
        let all = voters.chain(membership.bootstrap_ids()).filter_map(|id| state.address(id));
        let all: Vec<_> = all.map(|(host, port)| HostPort(&host, port).to_string()).collect();
        let places = if all.is_empty() { String::new() } else { format!(" at {}", all.join(", ")) };
        let mut text =
            format!("no leader was found{places}; a majority of the controllers must run");
        if membership.voters().len() == 0 && !self.shared.peers.endpoints.is_empty() {
            text += ". This controller knows no voters and can only join a quorum. To form a new \
                     cluster, set controller.quorum.voters on all nodes, or format empty directories \
                     with `ottla storage format` and --initial-controllers (all controllers) or \
                     --standalone (the first one only)";
        }
        text
    }

    /// Fails if this node is the only voter of its log, while one of its bootstrap servers leads the
    /// same cluster with several others.
    pub async fn check_sole_voter(&self) -> Result<(), Fault> {
        let me = self.shared.me;
        let servers: Vec<_> = {
            let state = self.shared.state.lock();
            if state.membership.voters().keys() != [me] || state.node.is_repairing() {
                return Ok(());
            }
            state.membership.bootstrap_ids().filter_map(|id| state.address(id)).collect()
        };
        for server in servers {
            if let Some((leader, voters)) = self.quorum_led_by(server).await
                && voters.len() > 1
                && !voters.contains(&me)
            {
                return Err(Fault::Rival { leader });
            }
        }
        Ok(())
    }

    /// The id and the voters of the node at this address, if it leads and has this cluster id.
    async fn quorum_led_by(&self, (host, port): Address) -> Option<(BrokerId, Vec<ReplicaKey>)> {
        let PeerSettings { transport, cluster_id, .. } = &*self.shared.peers;
        let (transport, name) = (Arc::clone(transport), self.shared.client_name());
        let mut client = NodeClient::new(transport, name, host, port, PROBE_TIMEOUT);
        // DescribeQuorum has no cluster id. Every leader fences this fetch after it has checked that.
        let fetch = FetchRequest {
            replica: self.shared.me,
            epoch: LeaderEpoch(0),
            offset: Offset::ZERO,
            last_epoch: LeaderEpoch(0),
            high_watermark: Offset::NONE,
            max_wait: Duration::ZERO,
        };
        let request = wire::fetch_request(cluster_id, &fetch, 1);
        let response = super::peers::fetch_from(&mut client, request).await.ok()?;
        let response = wire::read_fetch_response(response, fetch.offset).response;
        let leader = response.leader.filter(|_| response.error == ErrorCode::FencedLeaderEpoch)?;
        let described = client.call(None, &wire::describe_request()).await.ok()?;
        Some((leader, wire::read_voters(&described).ok()?))
    }
}
