//! The group epoch, and when the targets of the members are computed for it. `[P]`

use std::sync::Arc;

use indexmap::IndexMap;
use ottla_protocol::Str;
use ottla_protocol::messages::streams_group_metadata_value::{
    LastAssignmentConfig, StreamsGroupMetadataValue,
};
use ottla_types::Sort as _;

use super::StreamsGroup;
use super::assignor::{self, Candidate};
use super::configuration::Configuration;
use super::member::Member;
use super::tasks::Tasks;
use crate::target::INITIAL_EPOCH;
use crate::{Context, Entry, Outcome, Quoted, StreamsSettings};

/// An assignment with more members, replicas and reported offsets than this is computed in a job.
const MAX_INLINE_WORK: usize = 2000;

const STANDBY_REPLICAS: &str = "num.standby.replicas";
const RACK_AWARE_TAGS: &str = "rack.aware.assignment.tags";

/// The group epoch, and the inputs of the assignment whose change begins a new one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct GroupMetadata {
    pub epoch: i32,
    topics_hash: i64,
    /// The topology's epoch if its topics are in order, else -1.
    pub validated_topology_epoch: i32,
    standby_replicas: Option<i32>,
    rack_aware_tags: Vec<String>,
    /// What Kafka's plugin for topology descriptions has stored and has failed to store.
    description_epochs: (i32, i32),
}

impl Default for GroupMetadata {
    fn default() -> Self {
        Self {
            epoch: INITIAL_EPOCH,
            topics_hash: 0,
            validated_topology_epoch: -1,
            standby_replicas: None,
            rack_aware_tags: Vec::new(),
            description_epochs: (-1, -1),
        }
    }
}

impl GroupMetadata {
    pub fn from_record(value: &StreamsGroupMetadataValue) -> Self {
        let setting = |key: &str| {
            let mut settings = value.last_assignment_configs.iter().flatten();
            settings.find(|it| it.key == key).map(|it| it.value.as_str())
        };
        let tags = setting(RACK_AWARE_TAGS).into_iter().flat_map(|tags| tags.split(','));
        Self {
            epoch: value.epoch,
            topics_hash: value.metadata_hash,
            validated_topology_epoch: value.validated_topology_epoch,
            standby_replicas: setting(STANDBY_REPLICAS).and_then(|count| count.parse().ok()),
            rack_aware_tags: tags.map(str::to_owned).collect(),
            description_epochs: (
                value.stored_description_topology_epoch,
                value.failed_description_topology_epoch,
            ),
        }
    }

    pub fn record(&self) -> Entry {
        let setting = |key, value: String| LastAssignmentConfig {
            key: Str::from_static(key),
            value: value.into(),
            ..Default::default()
        };
        let replicas = self.standby_replicas.map(|it| setting(STANDBY_REPLICAS, it.to_string()));
        let tags = Some(&self.rack_aware_tags).filter(|tags| !tags.is_empty());
        let tags = tags.map(|tags| setting(RACK_AWARE_TAGS, tags.join(",")));
        Entry::StreamsGroup(Some(StreamsGroupMetadataValue {
            epoch: self.epoch,
            metadata_hash: self.topics_hash,
            validated_topology_epoch: self.validated_topology_epoch,
            last_assignment_configs: Some(replicas.into_iter().chain(tags).collect()),
            stored_description_topology_epoch: self.description_epochs.0,
            failed_description_topology_epoch: self.description_epochs.1,
            ..Default::default()
        }))
    }

    /// Whether this epoch began with these inputs.
    pub fn is_for(&self, configuration: &Configuration, settings: &StreamsSettings) -> bool {
        self.topics_hash == configuration.hash
            && self.validated_topology_epoch == configuration.validated_epoch()
            && self.standby_replicas == Some(settings.num_standby_replicas)
            && self.rack_aware_tags == settings.rack_aware_assignment_tags
    }

    /// The next epoch, with these inputs.
    pub fn next(&self, configuration: &Configuration, settings: &StreamsSettings) -> Self {
        Self {
            epoch: self.epoch.saturating_add(1),
            topics_hash: configuration.hash,
            validated_topology_epoch: configuration.validated_epoch(),
            standby_replicas: Some(settings.num_standby_replicas),
            rack_aware_tags: settings.rack_aware_assignment_tags.clone(),
            description_epochs: self.description_epochs,
        }
    }
}

/// The sender of a heartbeat as it will be when the records of the decision are replayed.
#[derive(Clone, Copy)]
pub(super) struct Sender<'a> {
    pub member: &'a Member,
    /// Its id until then, which differs if it replaces a static member.
    pub known_as: &'a str,
}

/// The targets of the members that a group had in one epoch.
#[derive(Debug)]
pub(super) struct Assignment {
    pub epoch: i32,
    pub targets: IndexMap<Arc<str>, Arc<Tasks>>,
    /// The member that had each instance id.
    static_members: IndexMap<Arc<str>, Arc<str>>,
}

impl Assignment {
    fn new(
        epoch: i32,
        mut members: Vec<Candidate>,
        configuration: &Configuration,
        standby_replicas: usize,
    ) -> Self {
        // The order of the group's members depends on compaction, which the result must not.
        members.order_by(|(a, _), (b, _)| a.id.cmp(&b.id));
        let targets = assignor::assign(&members, &configuration.tasks, standby_replicas);
        let instances = members.iter().filter_map(|(member, _)| {
            member.metadata.instance.clone().map(|instance| (instance, member.id.clone()))
        });
        let ids = members.iter().map(|(member, _)| member.id.clone());
        let targets = ids.zip(targets.into_iter().map(Arc::new)).collect();
        Self { epoch, targets, static_members: instances.collect() }
    }

    /// The target of a member, or of the static member that it has replaced since.
    fn target_of(&self, member: &Member) -> Option<&Arc<Tasks>> {
        let predecessor = || self.static_members.get(member.metadata.instance.as_ref()?);
        self.targets.get(&member.id).or_else(|| self.targets.get(predecessor()?))
    }
}

impl StreamsGroup {
    /// Why the targets for a group epoch cannot be computed yet.
    pub(super) fn assignment_delay(&self, context: &Context<'_>, epoch: i32) -> Option<&str> {
        if self.initial_delay_ends.is_some() {
            return Some("initial rebalance delay");
        }
        let is_early = epoch > self.target.epoch && self.target.is_too_early(context);
        is_early.then_some("assignment interval")
    }

    /// Computes the targets for a group epoch, unless they exist. Returns `None` then, and also
    /// if a job computes them.
    pub(super) fn assign(
        &mut self,
        context: &Context<'_>,
        (epoch, configuration): (i32, &Arc<Configuration>),
        sender: Option<Sender<'_>>,
        out: &mut Outcome,
    ) -> Option<Assignment> {
        if !self.target.is_needed(epoch) {
            return None;
        }
        let candidate = |member: &Member| {
            (member.clone(), self.reports.get(&member.id).and_then(|it| it.offsets.clone()))
        };
        let members: Vec<Candidate> = self.members_with(sender).map(candidate).collect();
        let settings = &context.settings.streams;
        let replicas = usize::try_from(settings.num_standby_replicas).unwrap_or_default();
        let tasks = configuration.tasks.values().map(|it| it.count.unsigned_abs() as usize);
        let offsets = members.iter().map(|(_, offsets)| offsets.as_ref().map_or(0, |it| it.len()));
        let work = tasks.sum::<usize>().saturating_mul(replicas + 1).saturating_add(members.len());
        let is_large = work.saturating_add(offsets.sum()) > MAX_INLINE_WORK;
        let configuration = configuration.clone();
        let assign = move || Assignment::new(epoch, members, &configuration, replicas);
        let assignment = self.target.compute(context, epoch, is_large, assign, out)?;
        self.write_targets(context, &assignment, sender, out);
        Some(assignment)
    }

    pub(super) fn assign_after_initial_delay(&mut self, context: &Context<'_>, out: &mut Outcome) {
        let Some(topology) = self.topology.as_ref().filter(|_| !self.members.is_empty()) else {
            return;
        };
        // If the topics have changed meanwhile, the next heartbeat begins an epoch and assigns.
        if let Ok(configuration) = self.configuration.get(topology, context.topics)
            && self.metadata.is_for(&configuration, &context.settings.streams)
        {
            self.assign(context, (self.metadata.epoch, &configuration), None, out);
        }
    }

    pub(super) fn members_with<'a>(
        &'a self,
        sender: Option<Sender<'a>>,
    ) -> impl Iterator<Item = &'a Member> {
        let others = self.members.values();
        let others = others.filter(move |it| sender.is_none_or(|own| *it.id != *own.known_as));
        others.chain(sender.map(|sender| sender.member))
    }

    pub(super) fn write_targets(
        &self,
        context: &Context<'_>,
        assignment: &Assignment,
        sender: Option<Sender<'_>>,
        out: &mut Outcome,
    ) {
        let none = Arc::default();
        let members = self.members_with(sender);
        let mut targets = members.map(|it| (&it.id, assignment.target_of(it).unwrap_or(&none)));
        let sender = sender.map(|sender| (&*sender.member.id, Some(sender.known_as)));
        self.target.write(context, assignment.epoch, &mut targets, sender, out);
        out.notices.push(format!(
            "Streams group {} has a new target assignment for epoch {}; members: {}",
            Quoted(&self.id),
            assignment.epoch,
            assignment.targets.len()
        ));
    }
}
