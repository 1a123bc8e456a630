//! The topics that the members of a group subscribe to, by name or by regular expression. `[P]`

use std::sync::Arc;

use indexmap::IndexMap;
use ottla_protocol::Str;
use ottla_types::SortedSet;

use super::member::{ELEMENT_BYTES, Metadata};
use crate::Topics;
use crate::counts::Counts;

/// A set of names. A group stores equal sets once.
pub type TopicNames = Arc<SortedSet<Arc<str>>>;

pub fn topic_names(names: &[Str]) -> TopicNames {
    Arc::new(names.iter().map(Arc::from).collect())
}

pub fn estimated_size(names: &TopicNames) -> usize {
    names.iter().map(|name| ELEMENT_BYTES + name.len()).sum()
}

#[derive(Debug, Default)]
pub struct Subscriptions {
    /// The names of each member, and the matches of each expression.
    sets: Counts<TopicNames>,
    /// The names in the distinct `sets`.
    names: Counts<Arc<str>>,
    /// The expression of each member that has one.
    regexes: Counts<Arc<str>>,
    matches: IndexMap<Arc<str>, TopicNames>,
    bytes: usize,
}

impl Subscriptions {
    pub fn add(&mut self, member: &Metadata) {
        self.add_set(&member.topics);
        if !member.regex.is_empty() {
            self.regexes.add(member.regex.clone());
        }
    }

    pub fn remove(&mut self, member: &Metadata) {
        self.remove_set(&member.topics);
        self.regexes.remove(&member.regex);
    }

    /// Sets or removes the topics that match an expression.
    pub fn resolve(&mut self, regex: &Arc<str>, topics: Option<TopicNames>) {
        if let Some(old) = self.matches.swap_remove(regex) {
            self.remove_set(&old);
        }
        if let Some(topics) = topics.map(|topics| self.shared(&topics)) {
            self.add_set(&topics);
            self.matches.insert(regex.clone(), topics);
        }
    }

    fn add_set(&mut self, set: &TopicNames) {
        if self.sets.add(set.clone()) == 1 {
            self.bytes += estimated_size(set);
            for name in set.iter() {
                self.names.add(name.clone());
            }
        }
    }

    fn remove_set(&mut self, set: &TopicNames) {
        if self.sets.remove(set) {
            self.bytes -= estimated_size(set);
            for name in set.iter() {
                self.names.remove(name);
            }
        }
    }

    /// The group's copy of this set, if it has one.
    pub fn shared(&self, set: &TopicNames) -> TopicNames {
        self.sets.key(set).unwrap_or(set).clone()
    }

    pub fn has_set(&self, set: &TopicNames) -> bool {
        self.sets.get(set) > 0
    }

    /// Approximate memory if this set is added.
    pub fn estimated_size_with(&self, set: &TopicNames) -> usize {
        self.bytes + if self.has_set(set) { 0 } else { estimated_size(set) }
    }

    pub fn contains(&self, topic: &str) -> bool {
        self.names.get(topic) > 0
    }

    /// The number of members with this expression.
    pub fn subscribers(&self, regex: &str) -> usize {
        self.regexes.get(regex)
    }

    /// The topics that match an expression; `None` until it is resolved.
    pub fn matches(&self, regex: &str) -> Option<&TopicNames> {
        self.matches.get(regex)
    }

    /// Whether this member subscribes to the topic.
    pub fn includes(&self, member: &Metadata, topic: &str) -> bool {
        member.topics.contains(topic)
            || self.matches(&member.regex).is_some_and(|matches| matches.contains(topic))
    }

    /// The metadata hash of the group after a change.
    pub fn hash(
        &self,
        topics: &Topics,
        removed: &[&TopicNames],
        added: Option<&TopicNames>,
    ) -> i64 {
        let (mut sets, mut names) = (Counts::default(), Counts::default());
        for set in removed {
            if sets.add(*set) == self.sets.get(*set) {
                for name in set.iter() {
                    names.add(&**name);
                }
            }
        }
        let kept = self.names.iter().filter(|(name, count)| names.get(&&***name) < *count);
        let all = kept.map(|(name, _)| name).chain(added.into_iter().flat_map(|set| set.iter()));
        topics.group_hash(all.map(|name| &**name))
    }
}
