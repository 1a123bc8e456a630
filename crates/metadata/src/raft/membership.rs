//! The voters over time, from configuration, snapshots and log. `[P]`

use ottla_types::{BrokerId, Offset, SortedMap};

use super::voters::{Voter, VoterSet};
use super::wire::Address;

/// The voters at each offset of the log. An uncommitted change ends when the log is truncated.
#[derive(Clone, Debug, PartialEq)]
pub struct Membership {
    /// Where each set begins, with the level of `kraft.version`. The first one comes from the
    /// configuration or a snapshot.
    sets: SortedMap<Offset, (i16, VoterSet)>,
    /// Their ids are unknown, so they have negative ones, as in Kafka.
    bootstrap_servers: SortedMap<BrokerId, Address>,
    /// The listener of the voters to which this node connects.
    listener: String,
}

impl Membership {
    /// The voters of `controller.quorum.voters`; empty if log and snapshots contain them.
    pub fn new(configured: VoterSet) -> Self {
        let sets = SortedMap::from([(Offset::NONE, (0, configured))]);
        Self { sets, bootstrap_servers: SortedMap::new(), listener: String::new() }
    }

    /// Chooses among the listeners of a voter, which can have different security protocols.
    pub fn with_listener(self, listener: &str) -> Self {
        Self { listener: listener.to_owned(), ..self }
    }

    /// Adds the controllers of the settings, which still lead to the quorum when the voters in the
    /// log have moved or gone.
    pub fn with_bootstrap_servers(self, servers: &[Address]) -> Self {
        let ids = (2..).map(|number: i32| BrokerId(-number));
        Self { bootstrap_servers: ids.zip(servers.iter().cloned()).collect(), ..self }
    }

    /// Number of all bootstrap servers.
    pub fn bootstrap_count(&self) -> usize {
        self.bootstrap_servers.len()
    }

    /// The bootstrap servers that are not at the address of a voter.
    pub fn bootstrap_ids(&self) -> impl Iterator<Item = BrokerId> {
        let is_voter = |address: &Address| {
            self.voters().iter().any(|voter| self.address_of(voter).as_ref() == Some(address))
        };
        self.bootstrap_servers.iter().rev().filter(move |(_, it)| !is_voter(it)).map(|(id, _)| *id)
    }

    /// The address of a voter or a bootstrap server.
    pub fn address(&self, node: BrokerId) -> Option<Address> {
        match self.voters().get(node) {
            Some(voter) => self.address_of(voter),
            None => self.bootstrap_servers.get(&node).cloned(),
        }
    }

    /// A voter whose listeners have other names is tried at its first one.
    fn address_of(&self, voter: &Voter) -> Option<Address> {
        voter.address(&self.listener).or_else(|| voter.address(&voter.endpoints.first()?.name))
    }

    /// The newest level of `kraft.version`, committed or not: 1 if log and snapshots contain the
    /// voters.
    pub fn kraft_version(&self) -> i16 {
        self.before(Offset(i64::MAX)).0
    }

    /// The newest voters, committed or not.
    pub fn voters(&self) -> &VoterSet {
        self.voters_before(Offset(i64::MAX))
    }

    /// Offset of the record with the newest voters; -1 if they are not from the log.
    pub fn changed_at(&self) -> Offset {
        self.sets.keys().next_back().copied().unwrap_or(Offset::NONE)
    }

    /// The voters according to the records before `offset`.
    pub fn voters_before(&self, offset: Offset) -> &VoterSet {
        &self.before(offset).1
    }

    /// Level and voters according to the records before `offset`.
    pub fn before(&self, offset: Offset) -> &(i16, VoterSet) {
        static NOBODY: (i16, VoterSet) = (0, VoterSet::EMPTY);
        let before = self.sets.range(..offset).next_back();
        before.or_else(|| self.sets.iter().next()).map_or(&NOBODY, |(_, set)| set)
    }

    /// Adds what a control record or a snapshot at this offset contains.
    pub fn learn(&mut self, at: Offset, kraft_version: Option<i16>, voters: Option<VoterSet>) {
        if kraft_version.is_some() || voters.is_some() {
            let (level, known) = self.before(Offset(i64::MAX));
            let voters = voters.unwrap_or_else(|| known.clone());
            self.sets.insert(at, (kraft_version.unwrap_or(*level), voters));
        }
    }

    /// Forgets the records from `end` on.
    pub fn truncate(&mut self, end: Offset) {
        let oldest = self.sets.keys().next().copied();
        self.sets.retain(|at, _| *at < end || Some(*at) == oldest);
    }

    /// Forgets sets that ended before `committed`.
    pub fn forget_before(&mut self, committed: Offset) {
        if let Some(current) = self.sets.range(..committed).next_back().map(|(at, _)| *at) {
            self.sets.retain(|at, _| *at >= current);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::{ReplicaKey, VoterEndpoint};

    fn voters(ids: &[i32]) -> VoterSet {
        VoterSet::new(ids.iter().map(|id| Voter {
            key: ReplicaKey { id: BrokerId(*id), directory: None },
            endpoints: Vec::new(),
            kraft_versions: (0, 1),
        }))
    }

    #[test]
    fn a_voter_is_reached_at_the_listener_that_this_node_uses() {
        let endpoint =
            |(name, port): (&str, u16)| VoterEndpoint { name: name.into(), host: "h".into(), port };
        let voter = Voter {
            key: ReplicaKey { id: BrokerId(1), directory: None },
            endpoints: [("OLD", 1), ("NEW", 2)].map(endpoint).into(),
            kraft_versions: (0, 1),
        };
        let membership = Membership::new(VoterSet::new([voter]));
        let port =
            |listener| membership.clone().with_listener(listener).address(BrokerId(1)).unwrap().1;
        assert_eq!(["OLD", "NEW", "OTHER"].map(port), [1, 2, 1]);
    }

    #[test]
    fn a_truncated_change_of_the_voters_is_undone() {
        let mut membership = Membership::new(voters(&[1]));
        assert_eq!(membership.changed_at(), Offset::NONE);
        membership.learn(Offset(5), Some(1), Some(voters(&[1, 2])));
        membership.learn(Offset(9), None, Some(voters(&[1, 2, 3])));
        assert_eq!(
            (membership.voters(), membership.changed_at()),
            (&voters(&[1, 2, 3]), Offset(9))
        );
        assert_eq!(membership.before(Offset(9)), &(1, voters(&[1, 2])));
        assert_eq!(membership.voters_before(Offset(5)), &voters(&[1]));
        let mut early = membership.clone();
        early.truncate(Offset(5));
        assert_eq!((early.kraft_version(), early.voters()), (0, &voters(&[1])));
        membership.forget_before(Offset(7));
        membership.truncate(Offset(9));
        assert_eq!((membership.voters(), membership.changed_at()), (&voters(&[1, 2]), Offset(5)));
        membership.truncate(Offset(0));
        assert_eq!(membership.voters(), &voters(&[1, 2]), "what is committed stays");
    }
}
