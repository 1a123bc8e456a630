//! Which fetches are those of a group. `[P]`
//!
//! A fetch names only a client id, and many clients have the same by default. But a consumer first asks
//! for its group's offset, so those requests tell how many of the fetching connections belong to others.
//!
//! | a member without a commit knows where it begins if | case |
//! |---|---|
//! | more connections fetch than other groups have asked, and one began after the assignment | the usual one |
//! | its group has asked since its join, a read has begun since, and a second has passed | it is paused, or keeps the partition over a rebalance |
//! | the same after eight seconds, if no more connections read than other groups have asked | another has asked and does not read |
//! | more connections fetch than other groups have asked, one began after its join, and a second has passed | it seeks by itself, and keeps the partition |

use super::state::{Contact, Group, OffsetFetch, PartitionName, Read, State};
use crate::broker::faults::recent::cut;
use crate::types::{SortedMap, SortedSet};

/// Time for a consumer that polls to look up its offsets.
const LOOKUP_MS: i64 = 1000;
/// The same if all reads so far can be those of other groups.
const AMBIGUOUS_MS: i64 = 8000;

/// What the connections with one client id have asked of one partition.
#[derive(Default)]
pub struct Readers<'a> {
    reads: Vec<&'a Read>,
    offset_fetches: Vec<&'a OffsetFetch>,
}

pub type AllReaders<'a> = SortedMap<(&'a str, &'a PartitionName), Readers<'a>>;

impl<'a> Readers<'a> {
    pub fn all(state: &'a State) -> AllReaders<'a> {
        let mut all = AllReaders::new();
        for it in &state.reads {
            all.entry((&it.client_id, &it.partition)).or_default().reads.push(it);
        }
        for it in &state.offset_fetches {
            all.entry((&it.client_id, &it.partition)).or_default().offset_fetches.push(it);
        }
        all
    }

    /// The table of this module.
    pub fn has_position(&self, group: &Group, member: Contact) -> bool {
        let fetches_since =
            |time| self.has_fetches_of(group) && self.fetching().any(|it| it.positioned >= time);
        let is_ambiguous = self.reads.len() <= self.other_groups(group);
        let delay = if is_ambiguous { AMBIGUOUS_MS } else { LOOKUP_MS };
        let has_passed = |time: i64| group.now - time.max(member.assigned) >= delay;
        let asked = self.asked(group).filter(|time| *time >= member.first_request).min();
        fetches_since(member.assigned)
            || asked.is_some_and(|time| {
                has_passed(time) && self.reads.iter().any(|it| it.positioned >= time)
            })
            || has_passed(member.assigned) && fetches_since(member.first_request)
    }

    /// Where the group's first consumer began, or a lower offset if that may be another's.
    pub fn start(&self, group: &Group) -> Option<i64> {
        let asked = self.asked(group).min()?;
        let has_lookup = self.reads.iter().any(|it| it.began_with_lookup && it.positioned >= asked);
        let later = self.reads.iter().filter(|it| has_lookup && it.positioned >= asked);
        later.filter_map(|it| Some(it.fetched?.0)).min()
    }

    /// When connections were told the group's offset.
    fn asked(&self, group: &Group) -> impl Iterator<Item = i64> {
        self.offset_fetches.iter().filter(|it| it.group == cut(&group.name)).map(|it| it.time)
    }

    /// The offsets that the group's consumer has fetched, unless they can be those of another.
    /// `is_open` tells whether it is still connected, if that is known.
    pub fn fetched(&self, group: &Group, is_open: Option<bool>) -> Option<(i64, i64)> {
        let own = self.fetching().filter(|it| is_open.is_none_or(|is_open| it.is_open == is_open));
        let mut fetched = own.filter_map(|it| it.fetched);
        let first = fetched.next()?;
        (self.has_fetches_of(group) && fetched.all(|it| it == first)).then_some(first)
    }

    fn fetching(&self) -> impl Iterator<Item = &&'a Read> {
        self.reads.iter().filter(|it| it.fetched.is_some())
    }

    fn has_fetches_of(&self, group: &Group) -> bool {
        self.fetching().count() > self.other_groups(group)
    }

    fn other_groups(&self, group: &Group) -> usize {
        let names = self.offset_fetches.iter().map(|it| &*it.group);
        let others: SortedSet<_> = names.filter(|it| *it != cut(&group.name)).collect();
        others.len()
    }
}

/// The offsets that the group's consumer has fetched. Without an owner, that of its last clients.
pub fn fetched(
    group: &Group,
    partition: &PartitionName,
    readers: &AllReaders<'_>,
) -> Option<(i64, i64)> {
    let of = |id: &str, is_open| readers.get(&(id, partition))?.fetched(group, is_open);
    match group.members.iter().find(|it| it.assigned.contains(partition)) {
        _ if group.kind == "share" => None,
        Some(owner) => of(&owner.client_id, Some(owner.closed().is_none())),
        None => group.client_ids.iter().filter_map(|id| of(id, None)).max(),
    }
}
