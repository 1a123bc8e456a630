//! The offsets of the groups that this broker coordinates, and the ends of their partitions.
//!
//! Only a partition's leader knows its end: a follower may be behind by any amount. So other leaders
//! are asked, all at the same time and with a short timeout.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::ends::ends;
use ottla_broker::share::persister::offsets::{initialized_partitions, summaries_of};
use ottla_broker::{Broadcast, BrokerParts};
use ottla_client::offsets::LATEST;
use ottla_coordinator::group::command::{FetchOffsets, List, ListOne, Listing};
use ottla_coordinator::{GROUP_TOPIC, shard_of};
use ottla_groups::Kind;
use ottla_groups::share::state::StateSummary;
use ottla_metadata::cluster::ClusterImage;
use ottla_system::sys::clock::within;
use ottla_types::{Offset, SortedSet, TopicPartition};

use crate::report::groups::is_valid_commit;

/// Maximum total length of the names in a metric, because clients choose the number of groups and
/// their names. Further groups are omitted.
const MAX_NAME_BYTES: usize = 16 << 20;
/// Time to read the offsets of all groups. Prometheus gives up on a scrape after twice as long.
const GROUPS_TIMEOUT: Duration = Duration::from_secs(5);

/// The position of a group in a partition.
#[derive(Debug)]
pub struct GroupOffset {
    /// The group's id.
    pub group: Arc<str>,
    /// The partition.
    pub partition: TopicPartition,
    /// The next offset that the group reads.
    pub committed: Offset,
    /// The end of what it can read; `None` if no leader has told it.
    pub end: Option<Offset>,
}

/// The position of a share group in a partition from which it has fetched.
#[derive(Debug)]
pub struct ShareOffset {
    /// The group's id.
    pub group: Arc<str>,
    /// The partition.
    pub partition: TopicPartition,
    /// What the share coordinator has stored.
    pub state: StateSummary,
    /// The end of the partition; `None` if no leader has told it.
    pub end: Option<Offset>,
}

/// The groups that this broker coordinates.
#[derive(Debug, Default)]
pub struct Groups {
    /// Their types, states and members.
    pub listed: Vec<Listing>,
    /// Their offsets in partitions that exist.
    pub offsets: Vec<GroupOffset>,
    /// False if groups are missing, or the end of a partition is.
    pub is_complete: bool,
    /// The start offsets of share groups.
    pub shares: Vec<ShareOffset>,
    /// Like `is_complete`, for `shares`.
    pub are_shares_complete: bool,
}

/// Groups whose offsets are to be read.
#[derive(Debug, Default)]
pub struct Listed {
    /// Each with its shard.
    groups: Vec<(i32, Listing)>,
    is_complete: bool,
    deadline: Duration,
}

impl Listed {
    pub async fn all(parts: &BrokerParts, image: &ClusterImage) -> Self {
        let (mut groups, deadline) = (Vec::new(), parts.clock.monotonic() + GROUPS_TIMEOUT);
        let is_complete =
            within(GROUPS_TIMEOUT, list(parts, image, &mut groups)).await == Some(true);
        Self { groups, is_complete, deadline }
    }

    /// Those of them that this broker coordinates. The number of other groups costs nothing.
    pub async fn named(
        parts: &BrokerParts,
        image: &ClusterImage,
        names: &SortedSet<Arc<str>>,
    ) -> Self {
        let (mut groups, deadline) = (Vec::new(), parts.clock.monotonic() + GROUPS_TIMEOUT);
        let shards = image.topic(GROUP_TOPIC).map_or(0, |it| it.partitions.len());
        let leads = |shard: &i32| {
            image.partition(GROUP_TOPIC, *shard).is_some_and(|it| it.leader == Some(parts.node_id))
        };
        let list = async {
            let mut has_all = true;
            for name in names {
                let Some(shard) = shard_of(name, shards).filter(leads) else { continue };
                let listed = parts.groups.submit_to(image, shard, ListOne(Arc::clone(name))).await;
                has_all &= listed.is_ok();
                groups.extend(listed.into_iter().flatten().map(|it| (shard, it)));
            }
            has_all
        };
        let is_complete = within(GROUPS_TIMEOUT, list).await == Some(true);
        Self { groups, is_complete, deadline }
    }

    pub fn len(&self) -> usize {
        self.groups.len()
    }
}

impl Groups {
    pub async fn collect(parts: &BrokerParts, image: &ClusterImage, leaders: &Broadcast) -> Self {
        Self::of(parts, image, leaders, Listed::all(parts, image).await).await
    }

    /// Reads the offsets, and then the ends: in the other order, a lag could come out too small.
    pub async fn of(
        parts: &BrokerParts,
        image: &ClusterImage,
        leaders: &Broadcast,
        listed: Listed,
    ) -> Self {
        let Listed { groups: listed, is_complete: has_groups, deadline } = listed;
        let (mut offsets, mut shares) = (Vec::new(), Vec::new());
        let left = deadline.saturating_sub(parts.clock.monotonic());
        // A share coordinator on another broker can be slow, which must not hide other groups.
        let (has_offsets, has_shares) = tokio::join!(
            within(left, read_offsets(parts, image, &listed, &mut offsets)),
            within(left, read_shares(parts, image, &listed, &mut shares)),
        );
        let wanted = offsets.iter().map(|it| &it.partition);
        let wanted = wanted.chain(shares.iter().map(|it| &it.partition)).collect();
        let ends = ends(leaders, parts, image, wanted, LATEST).await;
        offsets.iter_mut().for_each(|it| it.end = ends.get(&it.partition).copied());
        shares.iter_mut().for_each(|it| it.end = ends.get(&it.partition).copied());
        Self {
            listed: listed.into_iter().map(|(_, listing)| listing).collect(),
            is_complete: has_groups
                && has_offsets == Some(true)
                && offsets.iter().all(|it| it.end.is_some()),
            are_shares_complete: has_groups
                && has_shares == Some(true)
                && shares.iter().all(|it| it.lag().is_some()),
            offsets,
            shares,
        }
    }
}

impl ShareOffset {
    /// The records that the group is not done with, if that is known.
    pub fn lag(&self) -> Option<i64> {
        self.state.lag(self.end?).map(|lag| lag.max(0))
    }
}

/// Adds the groups with their shards to `into`; false if groups are missing. A shard that is loading
/// does not hide the others.
async fn list(parts: &BrokerParts, image: &ClusterImage, into: &mut Vec<(i32, Listing)>) -> bool {
    let shards = image.topic(GROUP_TOPIC).map(|topic| topic.partitions.as_slice());
    let (mut has_all, mut room) = (true, MAX_NAME_BYTES);
    for (shard, registration) in (0..).zip(shards.unwrap_or_default()) {
        if registration.leader != Some(parts.node_id) {
            // No broker reports the groups of a shard without a leader.
            has_all &= registration.leader.is_some();
            continue;
        }
        let listed = parts.groups.submit_to(image, shard, List).await;
        has_all &= listed.is_ok();
        for listing in listed.unwrap_or_default() {
            let Some(left) = room.checked_sub(listing.group.len()) else { return false };
            room = left;
            into.push((shard, listing));
        }
    }
    has_all
}

/// Adds the committed offsets to `into`; false if groups are missing.
async fn read_offsets(
    parts: &BrokerParts,
    image: &ClusterImage,
    listed: &[(i32, Listing)],
    into: &mut Vec<GroupOffset>,
) -> bool {
    let (mut has_all, mut room) = (true, MAX_NAME_BYTES);
    for (shard, Listing { group, .. }) in listed.iter().filter(|(_, it)| it.kind != Kind::Share) {
        let command = FetchOffsets { group: Arc::clone(group), partitions: None };
        let Ok(Ok(offsets)) = parts.groups.submit_to(image, *shard, command).await else {
            has_all = false;
            continue;
        };
        let names = offsets.iter().map(|offset| group.len() + offset.topic.len()).sum();
        let Some(left) = room.checked_sub(names) else { return false };
        room = left;
        let valid = offsets.into_iter().filter(|offset| is_valid_commit(offset, image));
        into.extend(valid.map(|offset| GroupOffset {
            group: Arc::clone(group),
            partition: TopicPartition::new(offset.topic, offset.partition),
            committed: offset.offset,
            end: None,
        }));
    }
    has_all
}

/// Adds the start offsets of share groups to `into`; false if some are missing.
async fn read_shares(
    parts: &BrokerParts,
    image: &ClusterImage,
    listed: &[(i32, Listing)],
    into: &mut Vec<ShareOffset>,
) -> bool {
    let (mut has_all, mut room) = (true, MAX_NAME_BYTES);
    for (_, Listing { group, .. }) in listed.iter().filter(|(_, it)| it.kind == Kind::Share) {
        let Ok(partitions) = initialized_partitions(parts, image, group).await else {
            has_all = false;
            continue;
        };
        let names = partitions.iter().map(|name| group.len() + name.topic.len()).sum();
        let Some(left) = room.checked_sub(names) else { return false };
        room = left;
        let states =
            within(Broadcast::TIMEOUT, summaries_of(parts, image, group, &partitions)).await;
        let states = states.unwrap_or_default();
        has_all &= states.len() == partitions.len();
        let begun = states.into_iter().filter(|(_, state)| state.start_offset >= Offset::ZERO);
        into.extend(begun.map(|(partition, state)| ShareOffset {
            group: Arc::clone(group),
            partition,
            state,
            end: None,
        }));
    }
    has_all
}
