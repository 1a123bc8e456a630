//! Which fetches are those of a group. `[P]`
//!
//! A fetch names only a client id, and many clients have the same by default. But a member without a
//! commit is assigned, asks for its group's offset, looks up an offset and fetches, in this order. So a
//! connection that has fetched too soon is another's, and so is one for each other group that has asked.
//!
//! | a member without a commit knows where it begins if | after | case |
//! |---|---|---|
//! | all these steps were seen since its assignment | | the usual one |
//! | a fetch has begun since then, and Java has made the client id of the group's name | | nobody else has that id |
//! | it has asked since its join, and a read has begun since its first assignment | 1 s | it is paused, or keeps the partition over a rebalance |
//! | it has not asked, and a fetch has begun since its first assignment | 1 s | it seeks by itself, or its coordinator has restarted |
//! | one of the last two, but the read can be another group's | 8 s | that has asked and does not read |

use ottla_broker::faults::recent::cut;
use ottla_types::{Sort as _, SortedMap, SortedSet};

use super::state::{Group, Member, OffsetFetch, PartitionName, Read, State};

/// Time for a consumer that polls to look up its offsets.
const LOOKUP_MS: i64 = 1000;
/// The same if all reads so far can be those of others.
const AMBIGUOUS_MS: i64 = 8000;
/// librdkafka pauses so long before it applies `auto.offset.reset`, so an earlier lookup is another's.
const LIBRDKAFKA_PAUSE_MS: i64 = 100;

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
    pub fn has_position(&self, group: &Group, member: &Member) -> bool {
        let contact = member.contact.unwrap_or_default();
        let first_assigned = contact.first_assigned.unwrap_or(contact.first_request);
        let has_passed = |time: i64, delay| group.now - time.max(contact.assigned) >= delay;
        let fetches_since =
            |time| self.has_fetches_of(group) && self.fetching().any(|it| it.positioned >= time);
        if has_generated_id(group, member) && fetches_since(contact.assigned) {
            return true;
        }
        let Some(asked) = self.told(group, contact.first_request).map(|it| it.0).min() else {
            // A connection that it has used before shows the seek only by a lookup.
            let mut begins =
                self.fetching().flat_map(|it| it.first_fetch.into_iter().chain([it.positioned]));
            return self.has_fetches_of(group)
                && begins.any(|time| time >= first_assigned && has_passed(time, LOOKUP_MS))
                || fetches_since(first_assigned) && has_passed(0, AMBIGUOUS_MS);
        };
        let others = self.other_groups(group);
        let of_groups = self.not_before(self.offset_fetches.iter().map(|it| it.time).min());
        let own = self.not_before(self.asked(group).map(|it| it.time).min());
        let has_all_steps = self.told(group, contact.assigned).any(|(time, request)| {
            let pause = if request.is_librdkafka { LIBRDKAFKA_PAUSE_MS } else { 0 };
            let due = time.saturating_add(pause);
            // Some clients look up and fetch on different connections.
            let mut later = own.clone().filter(|it| it.positioned >= due);
            later.clone().any(|it| has_lookup_after(it, request))
                && later.any(|it| it.fetched.is_some())
        });
        // Its own connection is older than its request after a lost coordinator or a seek.
        let delay = if self.reads.len() > others { LOOKUP_MS } else { AMBIGUOUS_MS };
        let has_read =
            fetches_since(first_assigned) || self.reads.iter().any(|it| it.positioned >= asked);
        has_all_steps && of_groups.filter(|it| it.fetched.is_some()).count() > others
            || has_read && has_passed(asked, delay)
    }

    /// Without the connections that have fetched before this time.
    fn not_before(&self, time: Option<i64>) -> impl Iterator<Item = &'a Read> + Clone {
        self.reads.iter().copied().filter(move |it| it.fetched.is_none() || it.first_fetch >= time)
    }

    /// Without the connections that have closed.
    fn open(&self) -> Self {
        Self {
            reads: self.reads.iter().copied().filter(|it| it.is_open).collect(),
            offset_fetches: self
                .offset_fetches
                .iter()
                .copied()
                .filter(|it| !it.is_closed)
                .collect(),
        }
    }

    /// Where a consumer began that has asked at this time, or a lower offset if that may be another's.
    fn start(&self, asked: i64) -> Option<i64> {
        let later = self.reads.iter().filter(|it| it.positioned >= asked);
        later.clone().find(|it| it.began_with_lookup)?;
        later.filter_map(|it| Some(it.fetched?.0)).min()
    }

    /// Where the consumer that has asked at this time began, if it was sent records and has run `since`.
    fn start_with_records(&self, asked: i64, since: i64) -> Option<i64> {
        let own =
            self.fetching().filter(|it| it.positioned >= asked).min_by_key(|it| it.positioned)?;
        own.fetched.filter(|(from, to)| from < to && own.last_fetch >= since).map(|it| it.0)
    }

    fn asked(&self, group: &Group) -> impl Iterator<Item = &'a OffsetFetch> {
        self.offset_fetches.iter().copied().filter(|it| it.group == cut(&group.name))
    }

    /// When connections were told the group's offset since a time.
    fn told(&self, group: &Group, since: i64) -> impl Iterator<Item = (i64, &'a OffsetFetch)> {
        self.asked(group).filter_map(move |it| {
            let time = [it.time, it.last_time].into_iter().find(|time| *time >= since)?;
            Some((time, it))
        })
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

/// Java numbers its requests over all connections, so a lower number is that of another client.
fn has_lookup_after(read: &Read, request: &OffsetFetch) -> bool {
    (read.began_with_lookup || read.first_fetch < Some(read.positioned))
        && read.lookup_number.zip(request.number).is_none_or(|(lookup, asked)| lookup > asked)
}

/// Without a `client.id`, Java's consumer is called `consumer-GROUP-NUMBER`.
fn has_generated_id(group: &Group, member: &Member) -> bool {
    let parts = member.client_id.strip_prefix("consumer-").and_then(|it| it.rsplit_once('-'));
    parts.is_some_and(|(name, number)| name == group.name && number.parse::<u32>().is_ok())
}

/// Where the group began in partitions without a commit: the lowest start of its latest consumer there,
/// and of earlier ones that are still connected, since these can be at work on a record. A record that
/// one has fetched `since` the test began is not skipped either, but lost.
pub fn starts(group: &Group, all: &AllReaders<'_>, since: i64) -> Vec<(PartitionName, i64)> {
    let mut by_partition = SortedMap::<&PartitionName, Vec<_>>::new();
    for ((_, partition), readers) in all.iter().filter(|it| group.commit(it.0.1).is_none()) {
        let asked = readers.asked(group).map(|it| (it, readers));
        by_partition.entry(partition).or_default().extend(asked);
    }
    // An owner that has yet to begin may do so lower than all others.
    for member in group.members.iter().filter(|it| it.closed().is_none()) {
        for partition in member.assigned.iter().filter(|it| group.commit(it).is_none()) {
            let readers = all.get(&(&*member.client_id, partition));
            let joined = member.contact.unwrap_or_default().first_request;
            let has_begun = |it: &Readers<'_>| {
                it.told(group, joined).any(|(time, _)| it.start(time).is_some())
                    || it.open().has_position(group, member)
            };
            if !readers.is_some_and(has_begun) {
                by_partition.remove(partition);
            }
        }
    }
    let starts = by_partition.into_iter().filter_map(|(partition, mut asked)| {
        asked.order_by_key(|it| it.0.time);
        let latest = asked.iter().rev().find_map(|(it, readers)| readers.start(it.time))?;
        // The owner may have lost the connection on which it has asked.
        let joined = group
            .owner(partition)
            .and_then(|it| it.contact)
            .map_or(i64::MAX, |it| it.first_request);
        let earlier =
            asked.iter().filter_map(|(it, readers)| match it.is_closed && it.time < joined {
                true => readers.start_with_records(it.time, since),
                false => readers.start(it.time),
            });
        Some((partition.clone(), earlier.fold(latest, i64::min)))
    });
    starts.collect()
}

/// The offsets that the group's consumer has fetched. Without an owner, that of its last clients.
pub fn fetched(
    group: &Group,
    partition: &PartitionName,
    readers: &AllReaders<'_>,
) -> Option<(i64, i64)> {
    let of = |id: &str, is_open| readers.get(&(id, partition))?.fetched(group, is_open);
    match group.owner(partition) {
        _ if group.kind == "share" => None,
        Some(owner) => of(&owner.client_id, Some(owner.closed().is_none())),
        None => group.client_ids.iter().filter_map(|id| of(id, None)).max(),
    }
}
