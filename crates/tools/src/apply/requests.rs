//! Sends the steps for topics to the cluster, many in each request. The brokers first only validate them.

use std::mem::discriminant;

use ottla_client::{Client, ClientError};
use ottla_formats::apply::{Action, Step};
use ottla_operations::configs::{self, Resource};
use ottla_operations::plan;
use ottla_operations::topics::NewTopic;
use ottla_operations::topics::requests::{self, NewPartitions};
use ottla_types::SortedMap;

pub const LOAD_MARK: (&str, &str) = ottla_config::seed::LOAD_MARKS[0];

/// Whether the brokers only validate the steps.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Validate,
    Change,
}

/// What the cluster makes of a new topic, with its defaults.
pub struct CreatedTopic {
    pub partitions: i32,
    /// The values that are in effect, as far as the user may read them.
    pub configs: SortedMap<String, String>,
}

/// What the brokers have answered.
#[derive(Default)]
pub struct Answers {
    /// The new topics that they have accepted.
    pub topics: SortedMap<String, CreatedTopic>,
    /// The topic of each refused step, and a sentence with the reason.
    pub refusals: Vec<(String, String)>,
}

/// Sends the steps for topics among `steps`, and calls `done` for each that succeeds.
pub fn send(
    client: &mut Client,
    steps: &[Step],
    mode: Mode,
    done: &mut dyn FnMut(&Step),
) -> Result<Answers, ClientError> {
    let mut answers = Answers::default();
    let steps = Vec::from_iter(steps.iter().filter(|it| it.action.topic().is_some()));
    for own in steps.chunk_by(|a, b| discriminant(&a.action) == discriminant(&b.action)) {
        let by_topic = Vec::from_iter(own.chunk_by(|a, b| a.action.topic() == b.action.topic()));
        for (steps, result) in by_topic.iter().zip(request(client, &by_topic, mode, &mut answers)) {
            let (action, topic) = (&steps[0].action, steps[0].action.topic().unwrap_or_default());
            match result {
                Ok(()) => steps.iter().for_each(|step| done(step)),
                Err(error @ ClientError::Refused(_)) => {
                    let verb =
                        if matches!(action, Action::CreateTopic(_)) { "create" } else { "change" };
                    let text = format!("Cannot {verb} topic {topic}: {error}");
                    answers.refusals.push((topic.into(), text.trim_end_matches('.').into()));
                }
                Err(error) => return Err(error),
            }
        }
    }
    Ok(answers)
}

/// Removes the mark of a load from a topic.
pub fn remove_mark(client: &mut Client, topic: &str) -> Result<(), ClientError> {
    configs::alter(client, &Resource::Topic(topic.into()), &SortedMap::new(), &[LOAD_MARK.0.into()])
}

/// Sends the steps of these topics, which are all of one kind, and returns a result for each topic.
fn request(
    client: &mut Client,
    by_topic: &[&[&Step]],
    mode: Mode,
    answers: &mut Answers,
) -> Vec<Result<(), ClientError>> {
    let mode = if mode == Mode::Validate { plan::Mode::Preview } else { plan::Mode::Run };
    let (mut new, mut growing, mut altered) = (Vec::new(), Vec::new(), Vec::new());
    for steps in by_topic {
        let topic = steps[0].action.topic().unwrap_or_default();
        match &steps[0].action {
            Action::CreateTopic(it) => new.push(NewTopic {
                partitions: Some(it.partitions).filter(|count| *count != -1),
                replication_factor: Some(it.replication_factor).filter(|count| *count != -1),
                configs: it.configs.clone().into_iter().collect(),
                ..NewTopic::named(topic)
            }),
            Action::AddPartitions { to, .. } => {
                growing.push(NewPartitions { topic, count: *to, assignments: None });
            }
            _ => {
                let changes = steps.iter().filter_map(|step| match &step.action {
                    Action::SetConfig { config, to, .. } => {
                        Some((config.clone(), Some(to.clone())))
                    }
                    _ => None,
                });
                altered.push((Resource::Topic(topic.into()), changes.collect()));
            }
        }
    }
    let mut results = requests::add_partitions(client, &growing, mode);
    results.extend(configs::alter_each(client, &altered, mode));
    for (topic, result) in new.iter().zip(requests::create(client, &new, mode)) {
        results.push(result.map(|created| {
            let (partitions, configs) = (created.partitions.unwrap_or(-1), created.configs);
            answers.topics.insert(topic.name.clone(), CreatedTopic { partitions, configs });
        }));
    }
    results
}
