//! Creates the topics of the configuration before clients are served.

use std::time::Duration;

use ottla_config::topics_at_start::TopicAtStart;
use ottla_config::{Config, keys};
use ottla_metadata::controller::{Controller, CreateTopic, CreateTopics, Results};
use ottla_protocol::{ApiError, ErrorCode};
use ottla_system::sys::clock::{sleep, within};
use tracing::{info, warn};

use super::StartError;

/// Pause before the controller is asked again.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// Maximum wait for topics to reach this node's metadata. They may have been deleted again.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Creates the topics that do not exist. Existing ones are not changed.
///
/// # Errors
///
/// If the controller refuses one of them. The others are created.
pub async fn create(
    controller: &Controller,
    config: &Config,
    topics: &[TopicAtStart],
) -> Result<(), StartError> {
    wait_for_brokers(controller, config, topics).await;
    create_now(controller, config, topics).await
}

fn missing<'t>(controller: &Controller, topics: &'t [TopicAtStart]) -> Vec<&'t TopicAtStart> {
    let image = controller.image();
    topics.iter().filter(|topic| image.topic(&topic.name).is_none()).collect()
}

/// As [`create`], with the brokers that the cluster has.
pub async fn create_now(
    controller: &Controller,
    config: &Config,
    topics: &[TopicAtStart],
) -> Result<(), StartError> {
    let missing = missing(controller, topics);
    if missing.is_empty() {
        return Ok(());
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
pub async fn until_decided<T, F: Future<Output = Result<Results<T>, ApiError>>>(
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
pub async fn wait_for_brokers(controller: &Controller, config: &Config, topics: &[TopicAtStart]) {
    let topics = missing(controller, topics);
    if topics.is_empty() || !(config.has_quorum_settings() || config.shares_listener()) {
        return;
    }
    let replicas = |topic: &&TopicAtStart| match topic.replication_factor {
        -1 => config.get(keys::DEFAULT_REPLICATION_FACTOR),
        given => given.into(),
    };
    let wanted = usize::try_from(topics.iter().map(replicas).max().unwrap_or(1)).unwrap_or(1);
    let accepts_fewer = config.get(keys::OTTLA_FEWER_REPLICAS_ENABLE);
    let announced = config.announced_brokers().filter(|_| accepts_fewer);
    let wanted = announced.map_or(wanted, |all| wanted.min(all));
    if controller.image().unfenced_brokers().count() < wanted {
        info!("Waiting for {wanted} brokers, which the topics to create at start need");
    }
    let mut images = controller.watch();
    let joined = async {
        // If they do not come, the controller's refusal says so.
        let _ = images.wait_for(|image| image.unfenced_brokers().count() >= wanted).await;
    };
    // In these cases nothing says that more will come.
    let timeout = match config.shares_listener() || (accepts_fewer && announced.is_none()) {
        true => super::core::GATHERING_TIMEOUT,
        false => config.millis(keys::INITIAL_BROKER_REGISTRATION_TIMEOUT_MS),
    };
    within(timeout, joined).await;
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::{ApiError, Duration, ErrorCode, until_decided};

    #[tokio::test(start_paused = true)]
    async fn the_creation_outlasts_a_change_of_the_controller() {
        let (second, moved) = (Duration::from_secs(1), ApiError::from(ErrorCode::NotController));
        let decided = Ok(vec![Err(ErrorCode::TopicAlreadyExists.into()), Ok(())]);
        let mut answers = vec![decided.clone(), Ok(vec![Err(moved.clone())]), Err(moved.clone())];
        assert_eq!(until_decided(second, || ready(answers.pop().unwrap())).await, decided);
        let never = until_decided::<(), _>(second, || ready(Err(moved.clone()))).await;
        assert_eq!(never.unwrap_err().code, ErrorCode::RequestTimedOut);
    }
}
