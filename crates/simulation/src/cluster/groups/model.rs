//! What members believe they own and have committed, and what must hold because of it.
//!
//! A member that was cut off does not know that it has lost its partitions. So its belief counts only
//! for a lease: the time in which no coordinator may remove it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::MEMBERS_PER_GROUP;
use crate::excuses::Excuse;
use ottla_metadata::cluster::ClusterImage;

/// A partition of a topic. Each subtopology has the name of its source, so it is also a task.
pub type Partition = (&'static str, i32);
pub type Partitions = BTreeSet<Partition>;

/// An error says which rule is broken, or what is missing.
pub type Check = Result<(), String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Group {
    Consumer,
    /// Its members change between the classic and the consumer protocol.
    Migrating,
    Share,
    Streams,
}

impl Group {
    pub const ALL: [Self; 4] = [Self::Consumer, Self::Migrating, Self::Share, Self::Streams];

    pub fn id(self) -> &'static str {
        match self {
            Self::Consumer => "consumers",
            Self::Migrating => "migrating",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }
}

/// What a member believes.
#[derive(Clone, Debug, Default)]
pub struct Belief {
    pub topics: &'static [&'static str],
    pub owned: Partitions,
    /// When it sent the last heartbeat whose response left nothing to revoke.
    pub confirmed_at: Duration,
    pub lease_end: Duration,
}

/// Each commit has a higher offset than all that were requested before it.
#[derive(Debug, Default)]
struct Commits {
    /// Those that were not refused.
    requested: BTreeSet<i64>,
    acknowledged: Option<i64>,
}

#[derive(Debug, Default)]
pub struct Model {
    /// Members no longer misbehave, and topics stay as they are.
    pub is_calm: bool,
    /// The generations in which a classic leader waits for the static member to revoke partitions.
    pub static_revocations: BTreeSet<i32>,
    members: BTreeMap<Group, BTreeMap<usize, Belief>>,
    commits: BTreeMap<(Group, Partition), Commits>,
    last_offset: i64,
    committed_at: BTreeMap<Group, Duration>,
}

impl Model {
    pub fn believe(&mut self, group: Group, slot: usize, belief: &Belief, now: Duration) -> Check {
        let members = self.members.entry(group).or_default();
        members.insert(slot, belief.clone());
        for (other, it) in members.iter().filter(|(at, _)| **at != slot && group != Group::Share) {
            if let Some(partition) = it.owned.intersection(&belief.owned).next()
                && !Excuse::LeaseExpired.applies_if(belief.lease_end.min(it.lease_end) <= now)
            {
                return Err(format!("{partition:?} has two owners in {group:?}: {slot}, {other}"));
            }
        }
        Ok(())
    }

    pub fn forget(&mut self, group: Group, slot: usize) {
        self.members.entry(group).or_default().remove(&slot);
    }

    /// Returns the offset to commit.
    pub fn begin_commit(&mut self, group: Group, partition: Partition) -> i64 {
        self.last_offset += 1;
        self.commits.entry((group, partition)).or_default().requested.insert(self.last_offset);
        self.last_offset
    }

    pub fn commit_refused(&mut self, group: Group, partition: Partition, offset: i64) {
        self.commits.entry((group, partition)).or_default().requested.remove(&offset);
    }

    pub fn committed(&mut self, group: Group, partition: Partition, offset: i64, now: Duration) {
        let commits = self.commits.entry((group, partition)).or_default();
        commits.acknowledged = commits.acknowledged.max(Some(offset));
        self.committed_at.insert(group, now);
    }

    pub fn last_commit(&self, group: Group, partition: Partition) -> Option<i64> {
        self.commits.get(&(group, partition))?.acknowledged
    }

    /// `before` was the last commit when the offset was requested.
    pub fn check_offset(
        &self,
        group: Group,
        partition: Partition,
        before: Option<i64>,
        found: Option<i64>,
    ) -> Check {
        let commits = self.commits.get(&(group, partition));
        if found < before {
            Err(format!("{partition:?} of {group:?} went back from {before:?} to {found:?}"))
        } else if found.is_some_and(|at| commits.is_none_or(|it| !it.requested.contains(&at))) {
            Err(format!("{partition:?} of {group:?} has {found:?}, which was refused"))
        } else {
            Ok(())
        }
    }

    /// Since then, all members were confirmed and each group has committed. They own what they subscribe to.
    pub fn check_progress(&self, image: &ClusterImage, since: Duration) -> Check {
        for group in Group::ALL {
            let members = || self.members.get(&group).into_iter().flat_map(BTreeMap::values);
            let wanted: Partitions =
                members().flat_map(|it| partitions(image, it.topics)).collect();
            let owned = || members().flat_map(|it| it.owned.iter().copied());
            let is_served = |it: &&Belief| {
                it.confirmed_at >= since
                    && it.owned.iter().all(|(name, _)| it.topics.contains(name))
            };
            let has_committed = self.committed_at.get(&group).is_some_and(|at| *at >= since);
            if members().filter(is_served).count() < MEMBERS_PER_GROUP
                || owned().collect::<Partitions>() != wanted
                || group != Group::Share && (owned().count() > wanted.len() || !has_committed)
            {
                let members: Vec<_> = members().collect();
                return Err(format!(
                    "{group:?} is stuck since {since:?}: {members:?} of {wanted:?}"
                ));
            }
        }
        Ok(())
    }
}

/// All partitions of those topics that exist.
pub fn partitions(image: &ClusterImage, topics: &[&'static str]) -> Partitions {
    let count = |name| image.topic(name).map_or(0, |topic| topic.partitions.len() as i32);
    topics.iter().flat_map(|name| (0..count(name)).map(|number| (*name, number))).collect()
}

/// The numbers of the partitions, by topic.
pub fn by_topic(partitions: &Partitions) -> impl Iterator<Item = (&'static str, Vec<i32>)> {
    let mut topics: BTreeMap<_, Vec<_>> = BTreeMap::new();
    partitions.iter().for_each(|(name, number)| topics.entry(*name).or_default().push(*number));
    topics.into_iter()
}
