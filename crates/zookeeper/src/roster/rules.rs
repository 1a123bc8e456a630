//! Who founds the cluster of a ZooKeeper, and who joins it. `[P]`
//!
//! A broker without a metadata log enters itself as waiting, whether it is new or has lost its
//! volume. It is *admitted* before it formats anything: by a running member, or by
//! founding. A broker founds only if nobody is admitted, that is, if each broker that ever had a part
//! of the last cluster has come back without it.
//!
//! Members keep a copy of the roster, and restore it if ZooKeeper has lost its data.

use serde::{Deserialize, Serialize};

use crate::Address;

/// Where Kafka's generated ids begin.
const FIRST_GENERATED_ID: i32 = 1001;
/// How many earlier addresses of a member are remembered.
const FORMER_ADDRESSES: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roster {
    pub cluster: Option<Cluster>,
    pub members: Vec<Member>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    pub id: String,
    /// The founder's `attempt`. Two clusters can have one id, but not this.
    pub founder: String,
    /// Identifies the state of the old cluster whose metadata was imported.
    pub imported: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: i32,
    /// Random for each start without a metadata log.
    pub attempt: String,
    /// That of its inter-broker listener.
    pub address: Address,
    /// Addresses that metadata logs may still have for it, the newest first.
    pub former_addresses: Vec<Address>,
    pub is_admitted: bool,
}

/// What a broker stores about its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    pub cluster: Cluster,
    pub me: Member,
    /// The other admitted members.
    pub others: Vec<Member>,
}

impl Member {
    pub fn move_to(&mut self, address: Address) {
        if address != self.address {
            self.former_addresses.retain(|former| *former != address);
            self.former_addresses.insert(0, std::mem::replace(&mut self.address, address));
            self.former_addresses.truncate(FORMER_ADDRESSES);
        }
    }
}

impl Standing {
    pub fn is_founder(&self) -> bool {
        self.cluster.founder == self.me.attempt
    }

    /// Where the member that once had this address is now.
    pub fn current_address(&self, address: Address) -> Address {
        let present = self.others.iter().find(|it| it.address == address);
        let moved = || self.others.iter().find(|it| it.former_addresses.contains(&address));
        present.or_else(moved).map(|it| it.address.clone()).unwrap_or(address)
    }
}

impl Roster {
    pub fn admitted(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.is_admitted)
    }

    /// The id for a broker that has none. `old_ids` are those in the old cluster's assignments.
    pub fn generate_id(&self, address: &Address, old_ids: &[i32]) -> i32 {
        if let Some(earlier) = self.members.iter().find(|member| member.address == *address) {
            return earlier.id;
        }
        match old_ids {
            [] if self.members.is_empty() => 1,
            [only] if self.members.is_empty() => *only,
            _ => {
                let taken = self.members.iter().map(|it| it.id).chain(old_ids.iter().copied());
                taken.map(|id| id.saturating_add(1)).fold(FIRST_GENERATED_ID, i32::max)
            }
        }
    }

    /// The id of the only other member, if this attempt still waits.
    pub fn predecessor(&self, attempt: &str) -> Option<i32> {
        match &self.members[..] {
            [other, me] if me.attempt == attempt && !me.is_admitted => Some(other.id),
            _ => None,
        }
    }

    /// Enters a broker as waiting, unless this attempt is known. It founds `proposal` if it may.
    pub fn apply(&mut self, me: &Member, proposal: Option<&Cluster>) {
        self.members.retain(|it| it.attempt != me.attempt || it.id == me.id || it.is_admitted);
        if !self.members.iter().any(|member| member.attempt == me.attempt) {
            self.put(me.clone());
        }
        if proposal.is_some() && self.admitted().next().is_none() {
            self.cluster = proposal.cloned();
            self.put(Member { is_admitted: true, ..me.clone() });
        }
    }

    /// `None` unless this attempt is admitted.
    pub fn standing(&self, attempt: &str) -> Option<Standing> {
        let me = self.admitted().find(|member| member.attempt == attempt)?.clone();
        let others = self.admitted().filter(|member| member.id != me.id).cloned().collect();
        Some(Standing { cluster: self.cluster.clone()?, me, others })
    }

    /// Enters a member of a cluster, unless the roster is that of another cluster, which stays.
    ///
    /// That happens only if ZooKeeper was away or has lost its data. The larger cluster stays, and of
    /// equal ones the first. A broker that `is_starting` also replaces a cluster that had only its id:
    /// it ran on another volume in between.
    pub fn attend(&mut self, own: &Standing, is_starting: bool) {
        if self.cluster.as_ref() != Some(&own.cluster) {
            let is_only_me = is_starting && self.admitted().all(|member| member.id == own.me.id);
            if self.admitted().count() > own.others.len() && !is_only_me {
                return;
            }
            self.cluster = Some(own.cluster.clone());
            // Those who wait apply again, and generate ids that are free in this cluster.
            self.members.clear();
        }
        self.put(own.me.clone());
        for other in &own.others {
            if !self.members.iter().any(|member| member.id == other.id) {
                self.members.push(other.clone());
            }
        }
    }

    /// Lets all who wait join this cluster.
    pub fn admit_all(&mut self, cluster: &Cluster) {
        if self.cluster.as_ref() == Some(cluster) {
            self.members.iter_mut().for_each(|member| member.is_admitted = true);
        }
    }

    fn put(&mut self, member: Member) {
        match self.members.iter_mut().find(|old| old.id == member.id) {
            Some(old) => *old = member,
            None => self.members.push(member),
        }
    }
}
