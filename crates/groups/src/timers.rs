//! Deadlines of members. `[P]`

use std::borrow::Borrow;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use indexmap::IndexMap;
use ottla_types::SortedSet;

/// A timer that has fired and was not cancelled fires again after this time, because the records
/// about it may not have been appended.
pub const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A deadline for each key. Postponing one, as each heartbeat does, takes one lookup.
#[derive(Clone, Debug)]
pub struct Timers<K = Arc<str>> {
    timers: IndexMap<K, Timer>,
    /// Each key by the time at which it is looked at next.
    queue: SortedSet<(Duration, K)>,
}

#[derive(Clone, Copy, Debug)]
struct Timer {
    deadline: Duration,
    /// Its time in the queue, which is never after the deadline.
    queued: Duration,
}

impl<K> Default for Timers<K> {
    fn default() -> Self {
        Self { timers: IndexMap::new(), queue: SortedSet::new() }
    }
}

impl<K: Clone + Hash + Ord> Timers<K> {
    /// Starts a timer, or moves its deadline.
    pub fn set(&mut self, key: &K, deadline: Duration) {
        match self.timers.get_mut(key) {
            Some(timer) if timer.queued <= deadline => timer.deadline = deadline,
            _ => {
                self.cancel(key);
                self.timers.insert(key.clone(), Timer { deadline, queued: deadline });
                self.queue.insert((deadline, key.clone()));
            }
        }
    }

    /// Stops a timer, if it runs.
    pub fn cancel<Q: Hash + Eq + ?Sized>(&mut self, key: &Q)
    where
        K: Borrow<Q>,
    {
        if let Some((key, timer)) = self.timers.swap_remove_entry(key) {
            self.queue.remove(&(timer.queued, key));
        }
    }

    /// Whether the timer runs.
    pub fn contains<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.timers.contains_key(key)
    }

    /// When [`Self::due`] must be called next. Nothing may be due then.
    pub fn deadline(&self) -> Option<Duration> {
        self.queue.first().map(|(queued, _)| *queued)
    }

    /// The keys whose deadline has passed. They are due again each second until they are cancelled
    /// or set.
    pub fn due(&mut self, now: Duration) -> Vec<K> {
        let mut due = Vec::new();
        while self.deadline().is_some_and(|queued| queued <= now) {
            let Some((_, key)) = self.queue.pop_first() else { break };
            let Some(timer) = self.timers.get_mut(&key) else { continue };
            if timer.deadline <= now {
                timer.deadline = now + RETRY_DELAY;
                due.push(key.clone());
            }
            timer.queued = timer.deadline;
            self.queue.insert((timer.queued, key));
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_fires_at_its_last_deadline_and_again_until_it_is_cancelled() {
        let at = Duration::from_secs;
        let mut timers = Timers::default();
        timers.set(&'a', at(10));
        timers.set(&'b', at(30));
        timers.set(&'a', at(20));
        timers.set(&'b', at(15));
        assert_eq!(timers.due(at(14)), []);
        assert_eq!(timers.due(at(15)), ['b']);
        assert_eq!(timers.due(at(16)), ['b']);
        timers.cancel(&'b');
        assert_eq!(timers.deadline(), Some(at(20)));
        assert_eq!(timers.due(at(20)), ['a']);
    }
}
