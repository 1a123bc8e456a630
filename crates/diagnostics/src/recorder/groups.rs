//! When groups were in use, by which clients, and what has happened to them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::faults::recent::cut;
use ottla_broker::members::MemberStatus;
use ottla_groups::{ChangeCause, MemberChange};
use ottla_types::{Sort as _, SortedSet, Timestamp};

use super::budget::{Keep, OVERHEAD, Weigh};
use super::samples::{STEP, WINDOW};
use super::table::Table;
use super::{Recorder, Session};

/// Readers get so many notices of a group.
const NOTICES: usize = 100;

#[derive(Debug, Default)]
pub(super) struct Groups {
    groups: Table<Arc<str>, Group>,
    /// By group and client id.
    clients: Table<(Arc<str>, Arc<str>), LastRequest>,
}

#[derive(Debug, Default)]
struct Group {
    first_use: Duration,
    /// The last request of a client for it.
    last_request: Option<Timestamp>,
    /// When its assignment may have changed, until the hints have found nothing in it.
    changed: Option<Duration>,
    /// Lines of the log, the newest first.
    notices: VecDeque<(Timestamp, String)>,
    notice_bytes: usize,
    departure: Option<Box<Departure>>,
}

/// The last member that has gone from a group.
#[derive(Clone, Debug)]
pub struct Departure {
    pub client_id: Arc<str>,
    pub cause: ChangeCause,
    pub time: Timestamp,
    pub member: Arc<str>,
    /// As of that time.
    pub contact: Option<MemberStatus>,
}

#[derive(Debug)]
struct LastRequest(Timestamp);

impl Weigh for Group {
    fn weigh(&self) -> usize {
        let departure = |it: &Departure| {
            size_of::<Departure>() + OVERHEAD + it.client_id.weigh() + it.member.weigh()
        };
        self.notices.capacity() * size_of::<(Timestamp, String)>()
            + self.notice_bytes
            + self.departure.as_deref().map_or(0, departure)
    }
}

impl Weigh for LastRequest {
    fn weigh(&self) -> usize {
        0
    }
}

impl Groups {
    pub fn retain(&mut self, keep: Keep<'_>) {
        self.groups.retain(keep);
        self.clients.retain(keep);
    }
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

    pub fn member_changed(&self, name: &str, change: &MemberChange, contact: Option<MemberStatus>) {
        if change.cause == ChangeCause::Joined {
            return;
        }
        self.update_group(name, &mut |group, _| {
            let client_id = Arc::from(cut(&change.client_id));
            let member = Arc::clone(&change.member);
            let (cause, time) = (change.cause, self.clock.wall());
            group.departure = Some(Box::new(Departure { client_id, cause, time, member, contact }));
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

    /// The group and the id of each client that has sent a request for it at that time or later.
    pub fn members_since(&self, since: Timestamp) -> Vec<(Arc<str>, Arc<str>)> {
        let clients = &self.groups.lock().clients;
        clients.iter().filter(|(.., last)| last.0 >= since).map(|(key, ..)| key.clone()).collect()
    }
}

impl Session {
    /// Notes a request of a member, or a commit.
    pub fn use_group(&self, group: &str) {
        let Recorder { groups, budget, clock, .. } = &*self.recorder;
        let now = clock.monotonic();
        let key = (Arc::from(cut(group)), Arc::clone(&self.connection.client_id));
        self.connection.traffic.lock().membership = Some((Arc::clone(&key.0), now));
        let clients = &mut groups.lock().clients;
        let index =
            clients.find_or_add(&key, budget, || (key.clone(), LastRequest(Timestamp::NONE)));
        clients.update(index, now, budget, |last| last.0 = clock.wall());
    }
}
