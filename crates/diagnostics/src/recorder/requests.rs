//! The latest requests of clients, with failures on demand.

use std::collections::VecDeque;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use ottla_broker::events::Origin;
use ottla_broker::faults::recent::{EndedRequest, RecentRequest, RequestList, Summary};
use ottla_types::{Sort as _, Timestamp};
use parking_lot::Mutex;

use super::budget::{Budget, IN_USE, Keep, Weigh as _};
use super::{Recorder, Session};

/// Readers get so many.
pub(super) const LISTED: u64 = 10_000;
/// The latest so many are taken for those of the running test.
const OF_ONE_TEST: u64 = 2000;
/// Those that are not listed are removed after so many requests, because that takes the locks of all lists.
const TRIM_INTERVAL: u64 = 256;
/// Each connection adds to one of so many lists, so that they rarely wait for each other.
const LISTS: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Requests {
    last_id: AtomicU64,
    /// The oldest first.
    lists: [Mutex<VecDeque<Entry>>; LISTS],
}

#[derive(Debug)]
struct Entry {
    request: EndedRequest,
    ended: Duration,
    bytes: usize,
}

impl Requests {
    pub fn retain(&self, keep: Keep<'_>) {
        let older = self.last_id.load(SeqCst).saturating_sub(OF_ONE_TEST);
        for list in &self.lists {
            let list = &mut *list.lock();
            list.retain(|it| {
                keep(if it.request.id > older { it.ended + IN_USE } else { it.ended }, it.bytes)
            });
            list.shrink_to(2 * list.len());
        }
    }

    /// Removes the requests up to this id.
    #[cold]
    fn trim(&self, id: u64, budget: &Budget) {
        for list in &self.lists {
            let list = &mut *list.lock();
            let count = list.partition_point(|it| it.request.id <= id);
            budget.charge(list.drain(..count).map(|it| it.bytes).sum(), 0);
            if list.len() * 3 < list.capacity() {
                list.shrink_to(list.len() * 3 / 2);
            }
        }
    }
}

impl Session {
    #[inline]
    pub fn end_request(&self, origin: &Origin<'_>, summary: Summary, took: Duration) {
        let Recorder { requests, budget, clock, .. } = &*self.recorder;
        let request = EndedRequest {
            id: 0,
            time: Timestamp(clock.wall().0 - took.as_millis() as i64),
            client_id: self.client_id(origin.client_id),
            address: origin.connection.peer,
            api: origin.api,
            version: origin.api_version,
            duration: took,
            summary,
        };
        requests.push(self.id, request, origin.received + took, budget);
    }
}

impl Requests {
    #[inline]
    pub fn push(
        &self,
        connection: u64,
        mut request: EndedRequest,
        ended: Duration,
        budget: &Budget,
    ) {
        let bytes = size_of::<Entry>() + request.client_id.weigh() + request.summary.name_bytes();
        budget.charge(0, bytes);
        let mut list = self.lists[connection as usize % LISTS].lock();
        // Under the lock, so that a reader that sees an id has seen all lower ones.
        let id = self.last_id.fetch_add(1, SeqCst) + 1;
        request.id = id;
        list.push_back(Entry { request, ended, bytes });
        drop(list);
        if id.is_multiple_of(TRIM_INTERVAL) {
            self.trim(id.saturating_sub(LISTED), budget);
        }
    }
}

impl RequestList for Recorder {
    fn after(&self, id: u64) -> Vec<RecentRequest> {
        let last = self.requests.last_id.load(SeqCst);
        let after = id.max(last.saturating_sub(LISTED));
        let mut found = Vec::new();
        for list in &self.requests.lists {
            let list = list.lock();
            let newer = list.iter().rev().map(|it| &it.request).take_while(|it| it.id > after);
            found.extend(newer.filter(|it| it.id <= last).map(EndedRequest::to_recent));
        }
        found.order_by_key(|it| it.id);
        found
    }

    fn clear(&self) {
        self.requests.trim(u64::MAX, &self.budget);
    }
}
