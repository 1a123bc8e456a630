//! `ottla.fewer.replicas.enable`: a new topic gets at most as many replicas as there are brokers. `[P]`
//!
//! Its `min.insync.replicas` stays as it is given. As in Kafka 4, a partition never needs more replicas in
//! sync than it has, and the setting is right again if replicas are added.

use super::command::{Answer, Command};
use super::machine::ControllerMachine;
use crate::replicated::Notice;

/// The topics of a command that get fewer replicas: the index of each, and what it has asked for.
#[derive(Default)]
pub(super) struct Lowered(Vec<(usize, i16)>);

impl ControllerMachine {
    pub(super) fn lower_replicas(&self, command: &mut Command) -> Lowered {
        let mut lowered = Lowered::default();
        let Command::CreateTopics(creation) = command else { return lowered };
        // Fenced brokers count, and so do those that have yet to start: an absence must not weaken a
        // topic for good.
        let brokers = self.image.brokers.len().max(self.options.announced_brokers);
        let brokers = i16::try_from(brokers).unwrap_or(i16::MAX);
        if !self.options.allows_fewer_replicas || brokers == 0 {
            return lowered;
        }
        for (index, topic) in creation.topics.iter_mut().enumerate() {
            let wanted = self.replication_factor(topic);
            if topic.assignments.is_empty() && wanted > brokers {
                topic.replication_factor = brokers;
                lowered.0.extend((!creation.validate_only).then_some((index, wanted)));
            }
        }
        lowered
    }
}

impl Lowered {
    /// One line for all that were created.
    pub(super) fn notices(&self, answer: &Answer) -> Vec<Notice> {
        let Answer::CreatedTopics(results) = answer else { return Vec::new() };
        let mut created = (self.0.iter())
            .filter_map(|(index, wanted)| Some((results.get(*index)?.as_ref().ok()?, wanted)));
        let Some((first, wanted)) = created.next() else { return Vec::new() };
        let others = match created.count() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        vec![Notice::News(format!(
            "Lowered the replication factor of topic {:?}{others} from {wanted} to {}, the number of \
             brokers. If a tool such as OpenTofu or Ansible expects {wanted} replicas, start more \
             brokers with `ottla cluster --dev`",
            first.name, first.replication_factor
        ))]
    }
}
