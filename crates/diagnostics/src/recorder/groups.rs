//! When groups and their members were in use, and what has happened to them.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_groups::{ChangeCause, MemberChange};

use super::budget::{IN_USE, Keep, OVERHEAD, Weigh};
use super::samples::{STEP, WINDOW};
use super::table::Table;
use super::{Recorder, Session};
use crate::broker::events::MemberRequest;
use crate::broker::faults::recent::cut;
use crate::types::{Sort as _, SortedSet, Timestamp};

/// Readers get so many notices of a group.
const NOTICES: usize = 100;
/// The default session timeout of members that do not name their own.
const USUAL_SESSION: Duration = Duration::from_secs(45);

#[derive(Debug, Default)]
pub(super) struct Groups {
    groups: Table<Arc<str>, Group>,
    /// By group and member id.
    members: Table<(Arc<str>, Arc<str>), Membership>,
}

#[derive(Debug, Default)]
struct Group {
    first_use: Duration,
    /// The last request of a client for it.
    last_request: Option<Timestamp>,
    /// When its assignment may have changed, until the hints have found nothing in it.
    changed: Option<Duration>,
    /// When a member has last joined, until all others are known to be alive.
    joined: Option<Timestamp>,
    /// Lines of the log, the newest first.
    notices: VecDeque<(Timestamp, String)>,
    notice_bytes: usize,
    /// The member that has asked to leave, until the coordinator has removed it.
    leaver: Option<Box<Membership>>,
    departure: Option<Box<Departure>>,
}

/// The last member that has gone from a group.
#[derive(Clone, Debug)]
pub struct Departure {
    pub client_id: Arc<str>,
    pub cause: ChangeCause,
    pub time: Timestamp,
    /// Known if it has left by itself.
    pub membership: Option<Membership>,
}

/// What the coordinator has heard from a member. A consumer that only commits has an empty member id.
#[derive(Clone, Debug)]
pub struct Membership {
    pub client_id: Arc<str>,
    pub first_request: Timestamp,
    pub last_request: Timestamp,
    /// The times without a request before its last two heartbeats.
    pub pauses_ms: [i64; 2],
    /// Its first request since it has last lost its connection.
    pub connected: Timestamp,
    pub first_assigned: Option<Timestamp>,
    /// When it was last sent its partitions.
    pub assigned: Timestamp,
    /// Only a classic member names its own.
    pub session_timeout: Option<Duration>,
    pub rebalance_timeout: Option<Duration>,
    /// It waits for the response to its JoinGroup.
    pub is_joining: bool,
    /// A rule has closed its connection, or the broker has sent it away. That says nothing about its process.
    pub was_cut_off: bool,
    /// Of the connection of its last request.
    pub closed: Arc<OnceLock<Timestamp>>,
}

impl Weigh for Group {
    fn weigh(&self) -> usize {
        self.notices.capacity() * size_of::<(Timestamp, String)>()
            + self.notice_bytes
            + self.leaver.as_ref().map_or(0, |it| size_of::<Membership>() + it.weigh())
            + self
                .departure
                .as_ref()
                .map_or(0, |it| size_of::<Departure>() + 2 * (it.client_id.weigh() + OVERHEAD))
    }
}

impl Weigh for Membership {
    fn weigh(&self) -> usize {
        self.client_id.weigh() + OVERHEAD
    }
}

impl Groups {
    pub fn retain(&mut self, keep: Keep<'_>) {
        self.groups.retain(keep);
        // Its group can wait for it until its session ends.
        self.members.retain_lasting(keep, |(_, id), it| match id.is_empty() {
            true => Duration::ZERO,
            false => it.session_timeout.unwrap_or(USUAL_SESSION).min(IN_USE),
        });
    }
}

/// A member id begins with the client id, so it is its end that differs from others.
fn member_key(group: &str, member: &str) -> (Arc<str>, Arc<str>) {
    const ID_BYTES: usize = 64;
    let end = &member[member.floor_char_boundary(member.len().saturating_sub(ID_BYTES))..];
    (cut(group).into(), end.into())
}

impl Recorder {
    fn update_group(&self, name: &str, change: &mut dyn FnMut(&mut Group, Duration)) {
        let now = self.clock.monotonic();
        let groups = &mut self.groups.lock().groups;
        let new = || (name.into(), Group { first_use: now, ..Group::default() });
        let index = groups.find_or_add(name, &self.budget, new);
        groups.update(index, now, &self.budget, |group| change(group, now));
    }

    /// For a request of a client.
    pub fn use_group(&self, name: &str) {
        self.update_group(name, &mut |group, _| group.last_request = Some(self.clock.wall()));
    }

    pub fn last_request_of(&self, group: &str) -> Option<Timestamp> {
        self.groups.lock().groups.get(group)?.last_request
    }

    /// The groups in use. One that has ended counts for as long again as it was in use, so that a chart
    /// shows the lag of a service that has stopped, and the group of a test is soon left alone.
    pub fn active_groups(&self) -> SortedSet<Arc<str>> {
        let now = self.clock.monotonic();
        let groups = &self.groups.lock().groups;
        let active = groups.iter().filter(|(_, used, group)| {
            now <= *used + used.saturating_sub(group.first_use).clamp(2 * STEP, WINDOW)
        });
        active.map(|it| Arc::clone(it.0)).collect()
    }

    pub fn add_notice(&self, name: &str, text: String) {
        self.update_group(name, &mut |group, _| {
            // A copy has no spare capacity.
            group.notices.push_front((self.clock.wall(), text.clone()));
            group.notices.truncate(NOTICES);
            group.notice_bytes = group.notices.iter().map(|it| it.1.weigh()).sum();
        });
    }

    /// The notices of a group, the newest first. To look at it counts as a use.
    pub fn look_at_group(&self, name: &str) -> Vec<(i64, String)> {
        let mut notices = Vec::new();
        self.update_group(name, &mut |group, _| {
            notices.extend(group.notices.iter().map(|(time, text)| (time.0, text.clone())));
        });
        self.make_room();
        notices
    }

    pub fn member_changed(&self, name: &str, change: &MemberChange) {
        if change.cause == ChangeCause::Joined {
            return;
        }
        self.update_group(name, &mut |group, _| {
            let client_id = Arc::from(cut(&change.client_id));
            let membership =
                group.leaver.take().map(|it| *it).filter(|it| it.client_id == client_id);
            let (cause, time) = (change.cause, self.clock.wall());
            group.departure = Some(Box::new(Departure { client_id, cause, time, membership }));
        });
    }

    pub fn departure(&self, group: &str) -> Option<Departure> {
        self.groups.lock().groups.get(group)?.departure.as_deref().cloned()
    }

    pub fn mark_changed(&self, name: &str) {
        self.update_group(name, &mut |group, now| group.changed = Some(now));
    }

    /// The groups with a mark and its time, the newest first.
    pub fn changed_groups(&self) -> Vec<(Arc<str>, Duration)> {
        let groups = &self.groups.lock().groups;
        let changed =
            groups.iter().filter_map(|(name, _, it)| it.changed.map(|at| (Arc::clone(name), at)));
        let mut changed = Vec::from_iter(changed);
        changed.order_by(|a, b| b.1.cmp(&a.1));
        changed
    }

    /// Removes the marks that are older than this time, `except` of some groups.
    pub fn settle_groups(&self, before: Duration, except: &SortedSet<Arc<str>>) {
        for (name, _, group) in self.groups.lock().groups.iter_mut() {
            group.changed.take_if(|changed| *changed < before && !except.contains(name));
        }
    }

    pub fn mark_joined(&self, name: &str) {
        self.update_group(name, &mut |group, _| group.joined = Some(self.clock.wall()));
    }

    pub fn has_join_mark(&self, name: &str) -> bool {
        self.groups.lock().groups.get(name).is_some_and(|it| it.joined.is_some())
    }

    /// The groups with the mark of a join, and its time.
    pub fn joined_groups(&self) -> Vec<(Arc<str>, Timestamp)> {
        let groups = &self.groups.lock().groups;
        groups
            .iter()
            .filter_map(|(name, _, it)| it.joined.map(|at| (Arc::clone(name), at)))
            .collect()
    }

    /// Removes the mark, unless another member has joined since.
    pub fn settle_join(&self, name: &str, joined: Timestamp) {
        self.update_group(name, &mut |group, _| _ = group.joined.take_if(|it| *it == joined));
    }

    pub fn member(&self, group: &str, member: &str) -> Option<Membership> {
        self.groups.lock().members.get(&member_key(group, member)).cloned()
    }

    /// The group and the client id of each member that has sent a request at that time or later.
    pub fn members_since(&self, since: Timestamp) -> Vec<(Arc<str>, Arc<str>)> {
        let members = &self.groups.lock().members;
        let recent = members.iter().filter(|(.., member)| member.last_request >= since);
        recent.map(|((group, _), _, it)| (Arc::clone(group), Arc::clone(&it.client_id))).collect()
    }
}

impl Session {
    /// Call it when a rule closes the connection, or an error makes the client do so.
    #[cold]
    pub fn cut_off(&self) {
        for (.., member) in self.recorder.groups.lock().members.iter_mut() {
            member.was_cut_off |= Arc::ptr_eq(&member.closed, &self.connection.closed);
        }
    }

    /// Notes a request of a member. True if it is the first.
    pub fn member(&self, group: &str, member: &str, request: MemberRequest) -> bool {
        if matches!(request, MemberRequest::Leave) {
            let mut leaver = self.recorder.member(group, member).map(Box::new);
            self.recorder.update_group(group, &mut |group, _| group.leaver = leaver.take());
            return false;
        }
        let Recorder { groups, budget, clock, .. } = &*self.recorder;
        let (wall, now, key) = (clock.wall(), clock.monotonic(), member_key(group, member));
        self.connection.traffic.lock().membership = Some((Arc::clone(&key.0), now));
        let members = &mut groups.lock().members;
        let mut is_new = false;
        let index = members.find_or_add(&key, budget, || {
            is_new = true;
            let membership = Membership {
                client_id: Arc::clone(&self.connection.client_id),
                first_request: wall,
                last_request: wall,
                pauses_ms: [0; 2],
                connected: wall,
                assigned: Timestamp::NONE,
                // Without a join, it had its partitions before this coordinator knew it.
                first_assigned: (!matches!(request, MemberRequest::Join { .. }))
                    .then_some(Timestamp::NONE),
                session_timeout: None,
                rebalance_timeout: None,
                is_joining: false,
                was_cut_off: false,
                closed: Arc::clone(&self.connection.closed),
            };
            (key.clone(), membership)
        });
        members.update(index, now, budget, |membership| {
            let pause = wall.0 - membership.last_request.0;
            (membership.last_request, membership.was_cut_off) = (wall, false);
            // Another connection alone is no loss: franz-go has one for joins and one for heartbeats.
            if membership.closed.get().is_some() {
                membership.connected = wall;
            }
            membership.closed = Arc::clone(&self.connection.closed);
            match request {
                MemberRequest::Join { session_timeout, rebalance_timeout, is_waiting } => {
                    membership.session_timeout = session_timeout;
                    membership.rebalance_timeout = Some(rebalance_timeout);
                    membership.is_joining = is_waiting;
                    // The group can be stable before this member has asked for its new partitions.
                    membership.assigned = wall;
                }
                MemberRequest::Assignment => {
                    membership.assigned = wall;
                    membership.first_assigned.get_or_insert(wall);
                }
                MemberRequest::Other => {
                    membership.pauses_ms = [membership.pauses_ms[1], pause];
                }
                MemberRequest::Leave => {}
            }
        });
        is_new
    }
}
