//! Sends the steps for topics to the cluster, many in each request. The brokers first only validate them.

use std::mem::discriminant;

use ottla_client::{Client, ClientError, check};
use ottla_formats::apply::{Action, NewTopic, Step};
use ottla_protocol::Str;
use ottla_protocol::messages::create_partitions_request::{
    CreatePartitionsRequest, CreatePartitionsTopic,
};
use ottla_protocol::messages::create_partitions_response::CreatePartitionsResponse;
use ottla_protocol::messages::create_topics_request::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use ottla_protocol::messages::create_topics_response::CreateTopicsResponse;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_protocol::messages::incremental_alter_configs_response::IncrementalAlterConfigsResponse;
use ottla_types::{Sort as _, SortedMap};

use crate::cluster::configs::{Resource, wait_for_changes};
use crate::topics::visibility::wait_for_topics;

pub const LOAD_MARK: (&str, &str) = ottla_config::seed::LOAD_MARKS[0];
/// How long a broker may take for a change. It is below the request timeout of Ottla's commands.
const TIMEOUT_MS: i32 = 9_000;
/// Kafka creates at most 10,000 partitions in one request.
const TOPICS_PER_REQUEST: usize = 100;
/// The resource type of a topic in IncrementalAlterConfigs.
const TOPIC_RESOURCE: i8 = 2;
/// The operation that removes a config in that request.
const DELETE: i8 = 1;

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

/// The error code and message for each topic of a request.
type Results = Vec<(Str, i16, Option<Str>)>;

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
        for some in by_topic.chunks(TOPICS_PER_REQUEST) {
            let mut left = SortedMap::from_iter(
                some.iter().map(|it| (it[0].action.topic().unwrap_or_default(), *it)),
            );
            // A request that is repeated names only the topics that are left.
            client.retry(|client| {
                let mut temporary = None;
                let mut accepted = Vec::new();
                let mut results = request(client, &left, mode, &mut answers)?;
                results.order_by(|a, b| a.0.cmp(&b.0));
                for (name, code, message) in results {
                    match (check(code, message.as_ref()), left.get(&*name).copied()) {
                        (Err(error), _) if error.may_pass() => {
                            temporary = Some(error);
                            continue;
                        }
                        (Err(error), Some(steps)) => {
                            let reason = error.to_string();
                            let text = format!(
                                "Cannot {} topic {name}: {}",
                                verb(&steps[0].action),
                                reason.trim_end_matches('.')
                            );
                            answers.refusals.push((name.to_string(), text));
                        }
                        (_, steps) => accepted.extend(steps.into_iter().flatten().copied()),
                    }
                    left.remove(&*name);
                }
                if mode == Mode::Change {
                    wait_until_visible(client, &accepted);
                }
                accepted.into_iter().for_each(&mut *done);
                if left.is_empty() {
                    Ok(())
                } else {
                    Err(temporary.unwrap_or(ClientError::MissingResult))
                }
            })?;
        }
    }
    Ok(answers)
}

/// Removes the mark of a load from a topic.
pub fn remove_mark(client: &mut Client, topic: &str) -> Result<(), ClientError> {
    let name = LOAD_MARK.0.into();
    let change =
        AlterableConfig { name, config_operation: DELETE, value: None, ..Default::default() };
    let resources = vec![AlterConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: topic.into(),
        configs: vec![change.clone()],
        ..Default::default()
    }];
    let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
    client.retry(|client| {
        let response: IncrementalAlterConfigsResponse = client.call(&request)?;
        response.responses.iter().try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
    })?;
    wait_for_changes(client, &Resource::Topic(topic.to_owned()), &[change]);
    Ok(())
}

fn verb(action: &Action) -> &'static str {
    if matches!(action, Action::CreateTopic(_)) { "create" } else { "change" }
}

/// Sends one request with the steps of these topics, which are all of one kind.
fn request(
    client: &mut Client,
    steps: &SortedMap<&str, &[&Step]>,
    mode: Mode,
    answers: &mut Answers,
) -> Result<Results, ClientError> {
    let validate_only = mode == Mode::Validate;
    let (mut new, mut topics, mut resources) = (SortedMap::new(), Vec::new(), Vec::new());
    for (name, steps) in steps {
        match &steps[0].action {
            Action::CreateTopic(topic) => _ = new.insert(*name, topic),
            Action::AddPartitions { to, .. } => topics.push(CreatePartitionsTopic {
                name: (*name).into(),
                count: *to,
                assignments: None,
                ..Default::default()
            }),
            _ => resources.push(AlterConfigsResource {
                resource_type: TOPIC_RESOURCE,
                resource_name: (*name).into(),
                configs: steps.iter().filter_map(|it| config_change(it)).collect(),
                ..Default::default()
            }),
        }
    }
    if !new.is_empty() {
        create(client, &new, validate_only, answers)
    } else if !topics.is_empty() {
        let request = CreatePartitionsRequest {
            topics,
            timeout_ms: TIMEOUT_MS,
            validate_only,
            ..Default::default()
        };
        let response: CreatePartitionsResponse = client.call_controller(&request)?;
        Ok(response
            .results
            .into_iter()
            .map(|it| (it.name, it.error_code, it.error_message))
            .collect())
    } else {
        let request =
            IncrementalAlterConfigsRequest { resources, validate_only, ..Default::default() };
        let response: IncrementalAlterConfigsResponse = client.call(&request)?;
        Ok(response
            .responses
            .into_iter()
            .map(|it| (it.resource_name, it.error_code, it.error_message))
            .collect())
    }
}

fn config_change(step: &Step) -> Option<AlterableConfig> {
    let Action::SetConfig { config, to, .. } = &step.action else { return None };
    Some(AlterableConfig {
        name: config.as_str().into(),
        value: Some(to.as_str().into()),
        ..Default::default()
    })
}

fn create(
    client: &mut Client,
    new: &SortedMap<&str, &NewTopic>,
    validate_only: bool,
    answers: &mut Answers,
) -> Result<Results, ClientError> {
    let config = |(name, value): (&String, &String)| CreatableTopicConfig {
        name: name.as_str().into(),
        value: Some(value.as_str().into()),
        ..Default::default()
    };
    let topics = new.values().map(|it| CreatableTopic {
        name: it.topic.as_str().into(),
        num_partitions: it.partitions,
        replication_factor: it.replication_factor,
        configs: it.configs.iter().map(config).collect(),
        ..Default::default()
    });
    let request = CreateTopicsRequest {
        topics: topics.collect(),
        timeout_ms: TIMEOUT_MS,
        validate_only,
        ..Default::default()
    };
    let response: CreateTopicsResponse = client.call_controller(&request)?;
    for result in response.topics.iter().filter(|it| it.error_code == 0) {
        let Some(wanted) = new.get(&*result.name) else { continue };
        let told = result.configs.iter().flatten();
        let told =
            told.filter_map(|it| Some((it.name.to_string(), it.value.as_deref()?.to_owned())));
        let mut configs = SortedMap::from_iter(told);
        configs.extend(wanted.configs.clone());
        let partitions = result.num_partitions.max(wanted.partitions);
        answers.topics.insert(wanted.topic.clone(), CreatedTopic { partitions, configs });
    }
    Ok(response.topics.into_iter().map(|it| (it.name, it.error_code, it.error_message)).collect())
}

/// Waits until the brokers show these steps, so that a second run finds nothing to do.
fn wait_until_visible(client: &mut Client, steps: &[&Step]) {
    let partitions = SortedMap::from_iter(steps.iter().filter_map(|step| match &step.action {
        Action::CreateTopic(new) => Some((new.topic.as_str(), 1)),
        Action::AddPartitions { topic, to, .. } => Some((topic.as_str(), *to as usize)),
        _ => None,
    }));
    wait_for_topics(client, &Vec::from_iter(partitions.keys().copied()), &|topic| {
        partitions
            .get(topic.name.as_deref().unwrap_or_default())
            .is_none_or(|it| topic.partitions.len() >= *it)
    });
    // One request's changes are committed together, so its last one stands for all.
    if let Some(last) = steps.last()
        && let (Some(topic), Some(change)) = (last.action.topic(), config_change(last))
    {
        wait_for_changes(client, &Resource::Topic(topic.to_owned()), &[change]);
    }
}
