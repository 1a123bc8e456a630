//! Automatic creation of topics that clients request by name.

use std::sync::Arc;

use ottla_broker::BrokerParts;
use ottla_broker::events::Event;
use ottla_broker::share::persister;
use ottla_broker::tiering::metadata_topic;
use ottla_config::{Config, Key, keys};
use ottla_metadata::controller::{CreateTopic, CreateTopics, Results};
use ottla_network::ConnectionInfo;
use ottla_protocol::messages::create_topics_request::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use ottla_protocol::{ApiError, ErrorCode};
use ottla_system::sys::hash::HashMap;
use ottla_tiering::record::METADATA_TOPIC;
use ottla_types::Sort as _;
use tokio::task::JoinHandle;
use tracing::{info, warn};

use crate::quotas::mutations;
use crate::{RequestContext, forwarding};

/// The version of CreateTopics that is forwarded; every controller has it.
const VERSION: i16 = 7;

/// Maximum number of topics of a request with events of their own. An observer compares each with all others.
const MAX_EXPLAINED: usize = 10;

/// The topics that the controller has not created, with its errors.
pub type Failures = HashMap<String, ErrorCode>;

/// Asks the controller to create the topics, and does not wait: the client gets an error and tries
/// again. The names must be valid, and the client must have the right to create them.
pub fn start(context: &RequestContext<'_>, mut names: Vec<String>) -> Option<JoinHandle<Failures>> {
    let config = context.broker.config.current();
    let partitions = config.get(keys::NUM_PARTITIONS);
    let throttled = names.extract_if(.., |_| !mutations::admit_automatic(context, partitions));
    let mut failures: Failures =
        throttled.map(|name| (name, ErrorCode::ThrottlingQuotaExceeded)).collect();
    if names.is_empty() {
        return None;
    }
    let image = context.image();
    let brokers = image.unfenced_brokers().count();
    let topics = names.iter().map(|name| match name.as_str() {
        // Brokers that are down count, as when tiering creates it.
        METADATA_TOPIC => metadata_topic::definition(&config, image.brokers.len()),
        _ => topic(name, &config, brokers),
    });
    let topics: Vec<_> = topics.collect();
    let replicas: Vec<_> =
        topics.iter().take(MAX_EXPLAINED).map(|it| it.replication_factor).collect();
    let (creation, emitter) = (create(context, topics), context.detach());
    info!("Sent auto-creation request for {names:?} to the active controller.");
    // In a task of its own, because this request is dropped when its client disconnects.
    let task = tokio::spawn(async move {
        match creation.await {
            Ok(results) => {
                let created = names.iter().zip(&results).filter(|(_, result)| result.is_ok());
                emitter
                    .emit(|| Event::TopicsAutoCreated(created.map(|(name, _)| &**name).collect()));
                for ((name, result), replicas) in names.iter().zip(&results).zip(replicas) {
                    emitter.emit(|| match result {
                        Ok(()) => Event::TopicAutoCreated(name),
                        Err(error) => Event::TopicRefused {
                            topic: name,
                            error: error.code,
                            replicas,
                            setting: replicas_key(name),
                        },
                    });
                }
                for (name, result) in names.iter().zip(results) {
                    if let Err(error) = result {
                        // The clients of one application often ask at the same time.
                        if error.code != ErrorCode::TopicAlreadyExists {
                            warn!("Auto topic creation failed for {name} with error '{error}'.");
                        }
                        failures.insert(name.clone(), error.code);
                    }
                }
            }
            Err(error) => {
                warn!("Auto topic creation failed for {names:?} with error '{error}'.");
                // That is no verdict on any one of them.
                failures.extend(names.into_iter().map(|it| (it, ErrorCode::LeaderNotAvailable)));
            }
        }
        failures
    });
    Some(task)
}

/// Creates topics that the client has the right to create. The future can outlive its request.
pub fn create(
    context: &RequestContext<'_>,
    topics: Vec<CreateTopic>,
) -> impl Future<Output = Result<Results<()>, ApiError>> + use<> {
    let broker = Arc::clone(context.broker);
    // A broker need not have the right to create topics itself.
    let is_forwarded = context.has_authorizer() && !broker.controller.is_active();
    let client = is_forwarded.then(|| (context.connection.clone(), context.client_id.to_owned()));
    async move {
        match client {
            Some((client, id)) => forward(&broker, (&client, &id), topics).await,
            None => {
                let results =
                    broker.controller.submit(CreateTopics { topics, validate_only: false }).await;
                results.map(|results| results.into_iter().map(|one| one.map(drop)).collect())
            }
        }
    }
}

/// Creates the topics in the name of a client, with its client id.
async fn forward(
    broker: &BrokerParts,
    client: (&ConnectionInfo, &str),
    topics: Vec<CreateTopic>,
) -> Result<Results<()>, ApiError> {
    let topics = topics.into_iter().map(|topic| {
        let configs = topic.settings.into_iter().map(|(name, value)| CreatableTopicConfig {
            name: name.into(),
            value: value.map(Into::into),
            ..Default::default()
        });
        CreatableTopic {
            name: topic.name.into(),
            num_partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            configs: configs.collect(),
            ..Default::default()
        }
    });
    let request = CreateTopicsRequest { topics: topics.collect(), ..Default::default() };
    let mut results = forwarding::ask_for(broker, client, VERSION, &request).await?.topics;
    results.order_by(|a, b| a.name.cmp(&b.name));
    let result = |topic: &CreatableTopic| {
        let at = results.binary_search_by(|result| result.name.cmp(&topic.name));
        let result = &results[at.map_err(|_| ErrorCode::UnknownServerError)?];
        ApiError::check(result.error_code, result.error_message.as_deref())
    };
    Ok(request.topics.iter().map(result).collect())
}

/// The settings of a topic that is created automatically. Kafka's internal topics have their own.
pub fn topic(name: &str, config: &Config, brokers: usize) -> CreateTopic {
    let state_replicas =
        config.internal_replicas(keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR, brokers);
    match name {
        "__consumer_offsets" => internal(
            name,
            config.get(keys::OFFSETS_TOPIC_NUM_PARTITIONS),
            config.internal_replicas(keys::OFFSETS_TOPIC_REPLICATION_FACTOR, brokers),
            vec![
                ("cleanup.policy", "compact".into()),
                ("compression.type", "producer".into()),
                ("segment.bytes", config.get(keys::OFFSETS_TOPIC_SEGMENT_BYTES).to_string()),
            ],
        ),
        "__transaction_state" => internal(
            name,
            config.get(keys::TRANSACTION_STATE_LOG_NUM_PARTITIONS),
            state_replicas,
            vec![
                ("unclean.leader.election.enable", "false".into()),
                ("compression.type", "uncompressed".into()),
                ("cleanup.policy", "compact".into()),
                (
                    "min.insync.replicas",
                    config
                        .internal_min_isr(keys::TRANSACTION_STATE_LOG_MIN_ISR, state_replicas)
                        .to_string(),
                ),
                (
                    "segment.bytes",
                    config.get(keys::TRANSACTION_STATE_LOG_SEGMENT_BYTES).to_string(),
                ),
            ],
        ),
        "__share_group_state" => persister::state_topic(config, brokers),
        _ => CreateTopic {
            name: name.to_owned(),
            partitions: set(config, keys::NUM_PARTITIONS).unwrap_or(-1),
            replication_factor: set(config, keys::DEFAULT_REPLICATION_FACTOR)
                .and_then(|factor| i16::try_from(factor).ok())
                .unwrap_or(-1),
            ..CreateTopic::default()
        },
    }
}

/// The setting that has the replication factor of [`topic`].
pub fn replicas_key(name: &str) -> Option<&'static str> {
    Some(match name {
        "__consumer_offsets" => keys::OFFSETS_TOPIC_REPLICATION_FACTOR.name,
        "__transaction_state" => keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR.name,
        "__share_group_state" => keys::SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR.name,
        METADATA_TOPIC => return None,
        _ => keys::DEFAULT_REPLICATION_FACTOR.name,
    })
}

/// The value in this broker's configuration; if unset, the controller uses its own.
fn set(config: &Config, key: Key<i32>) -> Option<i32> {
    config.is_set(key.name).then(|| config.get(key))
}

fn internal(
    name: &str,
    partitions: i32,
    replication_factor: i16,
    settings: Vec<(&str, String)>,
) -> CreateTopic {
    let settings = settings.into_iter().map(|(key, value)| (key.to_owned(), Some(value)));
    CreateTopic {
        name: name.to_owned(),
        partitions,
        replication_factor,
        assignments: Vec::new(),
        settings: settings.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn explicit_broker_defaults_apply_to_created_topics() {
        let of = |given: &[(&str, &str)]| topic("t", &Config::from_overrides(given).unwrap(), 1);
        let (none, three) = (of(&[]), of(&[("num.partitions", "3")]));
        assert_eq!((none.partitions, none.replication_factor), (-1, -1));
        assert_eq!((three.partitions, three.replication_factor), (3, -1));
    }

    #[test]
    fn internal_topics_have_their_own_settings() {
        let config = Config::from_overrides(&[("offsets.topic.num.partitions", "5")]).unwrap();
        let offsets = topic("__consumer_offsets", &config, 1);
        assert_eq!((offsets.partitions, offsets.replication_factor), (5, 1));
        assert!(offsets.settings.contains(&("cleanup.policy".into(), Some("compact".into()))));
        assert_eq!(topic("__transaction_state", &config, 1).partitions, 50);
    }
}
