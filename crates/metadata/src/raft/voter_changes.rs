//! Changes of the voters while the quorum runs (KIP-853).
//!
//! The leader appends the new voters to the log. They count from then on, and the next change can
//! begin when they are committed.

use std::sync::Arc;
use std::time::Duration;

use ottla_network::client::NodeClient;
use ottla_protocol::messages::add_raft_voter_request::AddRaftVoterRequest;
use ottla_protocol::messages::add_raft_voter_response::AddRaftVoterResponse;
use ottla_protocol::messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use ottla_protocol::messages::remove_raft_voter_response::RemoveRaftVoterResponse;
use ottla_protocol::messages::update_raft_voter_request::UpdateRaftVoterRequest;
use ottla_protocol::messages::update_raft_voter_response::UpdateRaftVoterResponse;
use ottla_protocol::{ApiError, ErrorCode, Str};
use ottla_system::sys::clock::within;
use ottla_types::{LeaderEpoch, Offset, uuid_text};
use tracing::info;

use super::control::{Control, control_batch};
use super::log_view::MetadataLogView;
use super::node::{Role, VotersFixed};
use super::replica::{Raft, Standing, State};
use super::voters::{ReplicaKey, Voter, VoterEndpoint, VoterSet};
use super::wire::{self, Address};

/// Name of the feature for the voters' protocol.
const FEATURE: &str = "kraft.version";

/// A new voter must have fetched the whole log within this time.
const RECENTLY: Duration = Duration::from_secs(3600);

impl From<VotersFixed> for ApiError {
    fn from(fixed: VotersFixed) -> Self {
        match fixed {
            VotersFixed::NotLeader => ErrorCode::NotLeaderOrFollower.into(),
            _ => Self::new(ErrorCode::RequestTimedOut, fixed.to_string()),
        }
    }
}

/// A change in the log that may not be committed yet.
#[derive(Clone, Copy, Debug)]
struct Appended {
    epoch: LeaderEpoch,
    offset: Offset,
}

impl Raft {
    /// Answers AddRaftVoter: makes an observer a voter.
    pub async fn add_raft_voter(&self, request: &AddRaftVoterRequest) -> AddRaftVoterResponse {
        let result = self.add_voter(request).await;
        result.map_or_else(AddRaftVoterResponse::from, |()| ErrorCode::None.into())
    }

    /// Answers RemoveRaftVoter. A leader that is removed leads until that is committed.
    pub async fn remove_raft_voter(
        &self,
        request: &RemoveRaftVoterRequest,
    ) -> RemoveRaftVoterResponse {
        let result = self.remove_voter(request).await;
        result.map_or_else(RemoveRaftVoterResponse::from, |()| ErrorCode::None.into())
    }

    /// Answers UpdateRaftVoter: a voter has other listeners, or supports other versions.
    pub fn update_raft_voter(
        &self,
        request: &UpdateRaftVoterRequest,
        listener: &str,
    ) -> UpdateRaftVoterResponse {
        let updated = self.update_voter(request);
        let error = updated.err().map_or(ErrorCode::None, |error| error.code);
        let Standing { epoch, leader, .. } = *self.standing().borrow();
        let address = leader.and_then(|leader| self.shared.address_on(leader, listener));
        wire::update_voter_response(error, (epoch, leader), address)
    }

    async fn add_voter(&self, request: &AddRaftVoterRequest) -> Result<(), ApiError> {
        self.check_cluster(request.cluster_id.as_ref())?;
        let (key, endpoints) = wire::read_add_voter(request).ok_or_else(|| {
            let text = "Add voter request didn't include a valid voter";
            ApiError::new(ErrorCode::InvalidRequest, text)
        })?;
        let address = self.default_address(&endpoints).ok_or_else(|| {
            let text = "Add voter request didn't include the endpoint for the default listener";
            ApiError::new(ErrorCode::InvalidRequest, text)
        })?;
        let _turn = self.changing.try_lock().map_err(|_| busy())?;
        voters_without(&self.shared.state.lock(), &key)?;
        let kraft_versions = self.ask_versions(address).await?;
        let appended = self.change(|state| {
            let voters = voters_without(state, &key)?;
            check_versions(&key, kraft_versions, state.membership.kraft_version())?;
            self.check_caught_up(state, &key)?;
            Ok(voters.updated(Voter { key, endpoints, kraft_versions }))
        })?;
        if request.ack_when_committed { self.wait_for(appended).await } else { Ok(()) }
    }

    async fn remove_voter(&self, request: &RemoveRaftVoterRequest) -> Result<(), ApiError> {
        self.check_cluster(request.cluster_id.as_ref())?;
        let key = wire::read_remove_voter(request).ok_or_else(|| {
            let text = "Remove voter request didn't include a valid voter";
            ApiError::new(ErrorCode::InvalidRequest, text)
        })?;
        let _turn = self.changing.try_lock().map_err(|_| busy())?;
        let appended = self.change(|state| {
            let voters = changeable(state, "removing")?;
            let rest = voters.without(key).filter(|rest| rest.len() > 0);
            rest.ok_or_else(|| {
                let (key, known) = (describe(&key), describe_all(voters));
                let text = format!("Cannot remove voter {key} from the set of voters {known}");
                ApiError::new(ErrorCode::VoterNotFound, text)
            })
        })?;
        self.wait_for(appended).await
    }

    fn update_voter(&self, request: &UpdateRaftVoterRequest) -> Result<(), ApiError> {
        self.check_cluster(request.cluster_id.as_ref())?;
        let epoch = self.standing().borrow().epoch;
        match LeaderEpoch(request.current_leader_epoch) {
            sent if sent < epoch => return Err(ErrorCode::FencedLeaderEpoch.into()),
            sent if sent > epoch => return Err(ErrorCode::UnknownLeaderEpoch.into()),
            _ => {}
        }
        let invalid = || ApiError::from(ErrorCode::InvalidRequest);
        let voter = wire::read_update_voter(request).ok_or_else(invalid)?;
        self.default_address(&voter.endpoints).ok_or_else(invalid)?;
        let (key, (min, max)) = (voter.key, voter.kraft_versions);
        let _turn = self.changing.try_lock().map_err(|_| busy())?;
        let mut state = self.shared.state.lock();
        let level = state.membership.kraft_version();
        if min < 0 || !(min..=max).contains(&level) {
            return Err(invalid());
        }
        state.check_may_change_voters()?;
        if level == 0 {
            // Voters of the configuration are not in the log. A later upgrade needs their details.
            if state.membership.voters().get(key.id).is_none() {
                return Err(ErrorCode::VoterNotFound.into());
            }
            state.described = state.described.updated(voter);
            return Ok(());
        }
        drop(state);
        self.change(|state| {
            let voters = state.membership.voters();
            let is_known = voters.contains(key);
            is_known.then(|| voters.updated(voter)).ok_or_else(|| ErrorCode::VoterNotFound.into())
        })?;
        Ok(())
    }

    /// Raises `kraft.version`, or only checks whether that is possible: the voters of the
    /// configuration are written to the log, so that they can change from then on.
    pub fn upgrade_kraft_version(&self, level: i16, validate_only: bool) -> Result<(), ApiError> {
        let refuse = |text| Err(ApiError::new(ErrorCode::InvalidUpdateVersion, text));
        let mut state = self.shared.state.lock();
        if state.standing().leads_from.is_none() {
            return Err(VotersFixed::NotLeader.into());
        }
        let current = state.membership.kraft_version();
        if level == current {
            return Ok(());
        }
        if level < current {
            return refuse(format!(
                "Invalid upgrade of {FEATURE} from version {current} to {level} because the new \
                 version is a downgrade"
            ));
        }
        let voters = state.membership.voters();
        let described = voters.iter().filter_map(|voter| state.described.get(voter.key.id));
        let able = described
            .filter(|voter| (voter.kraft_versions.0..=voter.kraft_versions.1).contains(&level));
        let described = VoterSet::new(able.cloned());
        if described.len() < voters.len() {
            return refuse(format!(
                "Invalid upgrade of {FEATURE} to {level} because not all of the voters support it"
            ));
        }
        if !validate_only {
            let records = [Control::KRaftVersion(level), Control::Voters(described)];
            self.append_control(&mut state, &records)?;
        }
        Ok(())
    }

    // ── checks ──────────────────────────────────────────────────────────────

    fn check_cluster(&self, sent: Option<&Str>) -> Result<(), ApiError> {
        let own = &self.shared.peers.cluster_id;
        match sent {
            Some(sent) if **sent != **own => {
                let text =
                    format!("The given id \"{sent}\" doesn't match the cluster id \"{own}\"");
                Err(ApiError::new(ErrorCode::InconsistentClusterId, text))
            }
            _ if self.standing().borrow().leads_from.is_none() => {
                Err(VotersFixed::NotLeader.into())
            }
            _ => Ok(()),
        }
    }

    /// The address of the listener that the nodes of the quorum use among themselves.
    fn default_address(&self, endpoints: &[VoterEndpoint]) -> Option<Address> {
        let name = &self.shared.peers.endpoints.first()?.name;
        let endpoint = endpoints.iter().find(|endpoint| endpoint.name == *name)?;
        Some((endpoint.host.clone(), endpoint.port))
    }

    /// The levels of `kraft.version` that the node at this address supports.
    async fn ask_versions(&self, (host, port): Address) -> Result<(i16, i16), ApiError> {
        let peers = &self.shared.peers;
        let (transport, name) = (Arc::clone(&peers.transport), self.shared.client_name());
        let mut client = NodeClient::new(transport, name, host, port, peers.timeout);
        let versions = client.versions().await.map_err(|error| {
            let text = format!(
                "Aborted add voter operation, because the new voter does not answer: {error}"
            );
            ApiError::new(ErrorCode::RequestTimedOut, text)
        })?;
        let mut features = versions.supported_features.iter();
        let found = features.find(|feature| &*feature.name == FEATURE);
        Ok(found.map_or((0, 0), |feature| (feature.min_version, feature.max_version)))
    }

    fn check_caught_up(&self, state: &State, key: &ReplicaKey) -> Result<(), ApiError> {
        let Role::Leader(leader) = state.node.role() else {
            return Err(VotersFixed::NotLeader.into());
        };
        let now = self.shared.options.clock.monotonic();
        let found = leader.replicas().find(|(known, _)| known == key);
        let is_near = found.is_some_and(|(_, progress)| {
            progress.caught_up.is_some() && now < progress.fetched + RECENTLY
        });
        if is_near {
            return Ok(());
        }
        let text =
            format!("Aborted add voter operation for {} since it is lagging behind", describe(key));
        Err(ApiError::new(ErrorCode::RequestTimedOut, text))
    }

    // ── the change ──────────────────────────────────────────────────────────

    /// Appends the voters that `change` returns, if they can change now.
    fn change(
        &self,
        change: impl FnOnce(&State) -> Result<VoterSet, ApiError>,
    ) -> Result<Appended, ApiError> {
        let mut state = self.shared.state.lock();
        state.check_may_change_voters()?;
        let voters = change(&state)?;
        info!("The voters of the metadata quorum change to {}", describe_all(&voters));
        self.append_control(&mut state, &[Control::Voters(voters)])
    }

    fn append_control(&self, state: &mut State, records: &[Control]) -> Result<Appended, ApiError> {
        let failed = |error: &dyn std::fmt::Display| {
            ApiError::new(ErrorCode::UnknownServerError, error.to_string())
        };
        let (epoch, first) = (state.node.epoch(), state.log.log_end_offset());
        let now = self.shared.options.clock.wall();
        let batch = control_batch(first, epoch, now, records).map_err(|error| failed(&error))?;
        self.append_batch(state, epoch, batch).map_err(|error| failed(&error))?;
        let mut offset = first;
        for (at, record) in (0..).zip(records) {
            offset = first + at;
            match record {
                Control::KRaftVersion(level) => state.membership.learn(offset, Some(*level), None),
                Control::Voters(voters) => {
                    state.membership.learn(offset, None, Some(voters.clone()));
                }
                _ => {}
            }
        }
        Ok(Appended { epoch, offset })
    }

    /// Waits until a change is committed.
    async fn wait_for(&self, Appended { epoch, offset }: Appended) -> Result<(), ApiError> {
        let (mut committed, mut standing) = (self.committed(), self.standing());
        let settled = async {
            tokio::select! {
                biased;
                Ok(()) = async { committed.wait_for(|end| *end > offset).await.map(drop) } => Ok(()),
                () = async {
                    let ended = |now: &Standing| now.epoch != epoch || now.leads_from.is_none();
                    let _ = standing.wait_for(ended).await;
                } => Err(VotersFixed::NotLeader.into()),
            }
        };
        let timed_out = || Err(ApiError::new(ErrorCode::RequestTimedOut, "The request timed out."));
        within(self.shared.peers.timeout, settled).await.unwrap_or_else(timed_out)
    }
}

impl State {
    fn check_may_change_voters(&self) -> Result<(), VotersFixed> {
        let Self { node, log, snapshots, membership, .. } = self;
        node.check_may_change_voters(&MetadataLogView { log, snapshots, membership })
    }
}

/// The voters, if they can be changed now by `operation`.
fn changeable<'s>(state: &'s State, operation: &str) -> Result<&'s VoterSet, ApiError> {
    state.check_may_change_voters()?;
    let level = state.membership.kraft_version();
    if level == 0 {
        let text =
            format!("Cluster doesn't support {operation} voter because the {FEATURE} feature is 0");
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, text));
    }
    Ok(state.membership.voters())
}

/// The voters, if they can be changed now and none has the id of this replica.
fn voters_without<'s>(state: &'s State, key: &ReplicaKey) -> Result<&'s VoterSet, ApiError> {
    let voters = changeable(state, "adding")?;
    if voters.get(key.id).is_none() {
        return Ok(voters);
    }
    let (key, known) = (describe(key), describe_all(voters));
    let text = format!("The voter id for {key} is already part of the set of voters {known}.");
    Err(ApiError::new(ErrorCode::DuplicateVoter, text))
}

fn check_versions(key: &ReplicaKey, (min, max): (i16, i16), level: i16) -> Result<(), ApiError> {
    if (min..=max).contains(&level) {
        return Ok(());
    }
    let key = describe(key);
    let text = format!(
        "Aborted add voter operation for {key} since the {FEATURE} range (min: {min}, max: {max}) \
         doesn't support the finalized version {level}"
    );
    Err(ApiError::new(ErrorCode::InvalidRequest, text))
}

fn busy() -> ApiError {
    let text = "Request timed out waiting for leader to handle previous voter change request";
    ApiError::new(ErrorCode::RequestTimedOut, text)
}

fn describe(key: &ReplicaKey) -> String {
    let directory = key.directory.map_or_else(|| "<undefined>".to_owned(), uuid_text);
    format!("ReplicaKey(id={}, directoryId={directory})", key.id)
}

fn describe_all(voters: &VoterSet) -> String {
    let keys: Vec<_> = voters.iter().map(|voter| describe(&voter.key)).collect();
    format!("[{}]", keys.join(", "))
}
