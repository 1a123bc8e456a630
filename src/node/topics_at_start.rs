//! Creates the topics of the configuration before clients are served.

use std::time::Duration;

use tracing::{info, warn};

use super::StartError;
use crate::config::topics_at_start::TopicAtStart;
use crate::config::{Config, keys};
use crate::controller::{Controller, CreateTopic, CreateTopics, Results};
use crate::protocol::{ApiError, ErrorCode};
use crate::sys::clock::{sleep, within};

/// Pause before the controller is asked again.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// Maximum wait for topics to reach this node's metadata. They may have been deleted again.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Creates the topics that do not exist. Existing ones are not changed.
///
/// # Errors
///
/// If the controller refuses one of them. The others are created.
pub async fn create(controller: &Controller, config: &Config) -> Result<(), StartError> {
    let topics = config.topics_at_start();
    let image = controller.image();
    let missing: Vec<_> =
        topics.iter().filter(|topic| image.topic(&topic.name).is_none()).collect();
    if missing.is_empty() {
        return Ok(());
    }
    if config.has_quorum_settings() || config.shares_listener() {
        wait_for_brokers(controller, config, &missing).await;
    }
    let refused = |name: &str, reason| StartError::Topic { name: name.to_owned(), reason };
    let commands: Vec<_> = missing.iter().map(|topic| CreateTopic::from(*topic)).collect();
    let timeout = config.millis(keys::INITIAL_BROKER_REGISTRATION_TIMEOUT_MS);
    let attempt =
        || controller.submit(CreateTopics { topics: commands.clone(), validate_only: false });
    // A node that is alone has no other controller to wait for.
    let decided = match config.has_quorum_settings() {
        true => until_decided(timeout, attempt).await,
        false => attempt().await,
    };
    let results = match decided {
        Ok(results) => results,
        Err(error) => return Err(refused(&missing[0].name, error)),
    };
    let (mut outcome, mut existing) = (Ok(()), Vec::new());
    for (topic, result) in missing.iter().zip(results) {
        match result {
            Ok(created) => {
                info!("Created topic {} ({} partitions)", topic.name, created.partitions);
                existing.push(&topic.name);
            }
            // Another node with the same configuration has created it.
            Err(error) if error.code == ErrorCode::TopicAlreadyExists => existing.push(&topic.name),
            Err(error) if error.code == ErrorCode::InvalidReplicationFactor && goes_on(config) => {
                warn!("{}", refused(&topic.name, error));
            }
            // A full cluster must be able to restart.
            Err(error) if error.code == ErrorCode::PolicyViolation => {
                warn!("{}", refused(&topic.name, error));
            }
            Err(error) => outcome = Err(refused(&topic.name, error)),
        }
    }
    // The controller's response can overtake its records, and the first client expects the topics.
    let mut images = controller.watch();
    let arrived = async {
        let _ = images.wait_for(|it| existing.iter().all(|name| it.topic(name).is_some())).await;
    };
    within(ARRIVAL_TIMEOUT, arrived).await;
    outcome
}

/// Repeats a creation while there is no active controller, as after an election during the start.
async fn until_decided<T, F: Future<Output = Result<Results<T>, ApiError>>>(
    timeout: Duration,
    mut attempt: impl FnMut() -> F,
) -> Result<Results<T>, ApiError> {
    let is_undecided = |error: &ApiError| {
        matches!(error.code, ErrorCode::NotController | ErrorCode::RequestTimedOut)
    };
    let repeated = async {
        loop {
            match attempt().await {
                Err(error) if is_undecided(&error) => {}
                Ok(results) if results.iter().any(|it| it.as_ref().is_err_and(is_undecided)) => {}
                decided => return decided,
            }
            sleep(RETRY_DELAY).await;
        }
    };
    let late = || Err(ApiError::new(ErrorCode::RequestTimedOut, "there is no active controller"));
    within(timeout, repeated).await.unwrap_or_else(late)
}

/// Variables for other images often ask a single broker for more replicas, and those images start
/// without the topic.
fn goes_on(config: &Config) -> bool {
    let origin = config.origin(keys::OTTLA_CREATE_TOPICS.name);
    matches!(origin, Some("environment KAFKA_CREATE_TOPICS" | "environment CREATE_TOPICS"))
        && config.container().is_some()
        && (!config.has_quorum_settings() || config.shares_listener())
}

/// The nodes of a new cluster start together, so the first one finds too few brokers for replicas.
async fn wait_for_brokers(controller: &Controller, config: &Config, topics: &[&TopicAtStart]) {
    let replicas = |topic: &&TopicAtStart| match topic.replication_factor {
        -1 => config.get(keys::DEFAULT_REPLICATION_FACTOR),
        given => given.into(),
    };
    let wanted = usize::try_from(topics.iter().map(replicas).max().unwrap_or(1)).unwrap_or(1);
    if controller.image().unfenced_brokers().count() < wanted {
        info!("Waiting for {wanted} brokers, which the topics to create at start need");
    }
    let mut images = controller.watch();
    let joined = async {
        // If they do not come, the controller's refusal says so.
        let _ = images.wait_for(|image| image.unfenced_brokers().count() >= wanted).await;
    };
    let timeout = match config.shares_listener() {
        true => super::zookeeper::GATHERING_TIMEOUT,
        false => config.millis(keys::INITIAL_BROKER_REGISTRATION_TIMEOUT_MS),
    };
    within(timeout, joined).await;
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::{ApiError, Duration, ErrorCode, until_decided};
    use crate::config::{Config, Sources};
    use crate::node::Broker;
    use crate::protocol::messages::describe_configs_request::{
        DescribeConfigsRequest, DescribeConfigsResource,
    };
    use crate::protocol::messages::describe_configs_response::DescribeConfigsResponse;
    use crate::protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
    use crate::protocol::messages::metadata_response::MetadataResponse;
    use crate::testing::node::Node;

    /// The leader of each partition.
    fn leaders(node: &Node, topic: &str) -> Vec<i32> {
        let named = MetadataRequestTopic { name: Some(topic.into()), ..Default::default() };
        let request = MetadataRequest { topics: Some(vec![named]), ..Default::default() };
        let metadata: MetadataResponse = node.client().call(9, &request);
        metadata.topics[0].partitions.iter().map(|partition| partition.leader_id).collect()
    }

    fn cleanup_policy(node: &Node, topic: &str) -> Option<String> {
        let resource = DescribeConfigsResource {
            resource_type: 2,
            resource_name: topic.into(),
            configuration_keys: Some(vec!["cleanup.policy".into()]),
            ..Default::default()
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let described: DescribeConfigsResponse = node.client().call(4, &request);
        described.results[0].configs[0].value.as_deref().map(str::to_owned)
    }

    #[test]
    fn topics_are_created_before_clients_are_served_and_then_unchanged() {
        let node = Node::start(&[("ottla.create.topics", "orders:3:1:compact,plain")]);
        assert_eq!(leaders(&node, "orders"), [1, 1, 1]);
        assert_eq!(leaders(&node, "plain"), [1]);
        let node = node.restart(&[("ottla.create.topics", "orders:5:1:delete,more:2")]);
        assert_eq!(leaders(&node, "orders"), [1, 1, 1]);
        assert_eq!(leaders(&node, "more"), [1, 1]);
        assert_eq!(cleanup_policy(&node, "orders").as_deref(), Some("compact"));
    }

    #[test]
    fn a_full_cluster_starts_without_a_topic_that_does_not_fit() {
        let settings = [("ottla.create.topics", "large:9,small:2"), ("ottla.max.partitions", "3")];
        assert_eq!(leaders(&Node::start(&settings), "small"), [1, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_creation_outlasts_a_change_of_the_controller() {
        let (second, moved) = (Duration::from_secs(1), ApiError::from(ErrorCode::NotController));
        let decided = Ok(vec![Err(ErrorCode::TopicAlreadyExists.into()), Ok(())]);
        let mut answers = vec![decided.clone(), Ok(vec![Err(moved.clone())]), Err(moved.clone())];
        assert_eq!(until_decided(second, || ready(answers.pop().unwrap())).await, decided);
        let never = until_decided::<(), _>(second, || ready(Err(moved.clone()))).await;
        assert_eq!(never.unwrap_err().code, ErrorCode::RequestTimedOut);
    }

    #[test]
    fn an_invalid_topic_stops_the_start() {
        let directory = tempfile::tempdir().unwrap();
        let config = Config::from_overrides(&[
            ("log.dirs", directory.path().to_str().unwrap()),
            ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
            ("ottla.create.topics", "orders:1:3"),
        ]);
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let error = runtime.block_on(Broker::start(config.unwrap())).unwrap_err().to_string();
        assert!(error.contains("topic orders cannot be created"), "{error}");
        assert!(error.contains("eplication factor"), "{error}");
    }

    #[test]
    #[cfg_attr(windows, ignore = "the image has the paths of Linux")]
    fn in_the_image_a_single_broker_starts_without_a_topic_that_needs_more() {
        let directory = tempfile::tempdir().unwrap();
        let env = [
            ("OTTLA_IMAGE", "true"),
            ("KAFKA_OTTLA_HTTP_LISTENER", "127.0.0.1:0"),
            ("KAFKA_LOG_DIRS", directory.path().to_str().unwrap()),
            ("KAFKA_LISTENERS", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
            ("KAFKA_CREATE_TOPICS", "orders:1:3,plain:1:1"),
        ];
        let env = env.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let config = Config::load(Sources { env, ..Sources::default() }).unwrap();
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let broker = runtime.block_on(Broker::start(config)).unwrap();
        let exists = |name: &str| directory.path().join(name).exists();
        assert!(exists("plain-0") && !exists("orders-0"));
        runtime.block_on(broker.stop());
    }
}
