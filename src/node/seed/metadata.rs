//! The topics of a seed, and the changes that a load makes to the cluster's metadata.
//!
//! The loading broker need not be the active controller. Each change is therefore either submitted
//! as a local command, or sent to the controller as a request.

use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_broker::reset::topics::TOPICS_PER_DELETION;
use ottla_broker::seed::{is_internal, is_loading};
use ottla_broker::steps::{StepError, StepResult};
use ottla_config::seed::{SUSPENDED_RETENTION, retention_to_suspend};
use ottla_config::topics_at_start::TopicAtStart;
use ottla_config::{Config, keys};
use ottla_coordinator::GROUP_TOPIC;
use ottla_formats::folder::{Fingerprint, Folder};
use ottla_handlers::automatic_topic;
use ottla_metadata::cluster::{ClusterImage, ConfigResource, ResourceType};
use ottla_metadata::controller::seed::{data_topics, stored_setting};
use ottla_metadata::controller::{
    AlterSettings, Controller, DeleteTopics, IncrementalAlterConfigs, RehearseSeed, SettingChange,
    TopicRef,
};
use ottla_node::topics_at_start;
use ottla_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use ottla_protocol::messages::delete_topics_response::DeleteTopicsResponse;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_protocol::messages::incremental_alter_configs_response::IncrementalAlterConfigsResponse;
use ottla_protocol::{ApiError, ErrorCode};
use ottla_registry::TOPIC_CONFIGS;
use ottla_system::sys::clock::within;

use super::marks::{self, Changes};
use crate::node::StartError;

/// How long this node waits to see a change before it sends the change again.
const RESEND_DELAY: Duration = Duration::from_millis(500);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
/// The codes of the operations in IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// Refuses a folder with topics that only the broker or its registry may write.
pub fn check_names(folder: &Folder, config: &Config) -> Result<(), String> {
    match folder.topics.keys().find(|name| is_internal(config, name)) {
        Some(name) => Err(folder.topic_error(name, format!("{name} is internal"))),
        None => Ok(()),
    }
}

/// Returns the definitions of the folder's topics. Retention by age is suspended for each topic
/// that has records.
pub fn topics(folder: &Folder, config: &Config) -> Vec<TopicAtStart> {
    let all = folder.topics.values().map(|topic| {
        let mut new = topic.definition.clone();
        if topic.has_records() {
            let configured = new.settings.iter().find(|(key, _)| key == "retention.ms");
            let retention = retention_to_suspend(configured.map(|(_, it)| it.as_str()), config);
            new.settings.push((SUSPENDED_RETENTION.to_owned(), retention));
        }
        new
    });
    all.collect()
}

/// Returns the definition of the registry's topic, if the node runs a registry or the folder has
/// schemas. The load creates it because a registry warns if other topics exist and its own does
/// not.
pub fn schemas_topic(folder: &Folder, config: &Config) -> Option<TopicAtStart> {
    let is_needed = crate::node::registry::address(config).is_some()
        || folder.subjects.registry.records().next().is_some();
    is_needed.then(|| TopicAtStart {
        name: config.get(keys::OTTLA_SCHEMA_REGISTRY_TOPIC),
        partitions: 1,
        replication_factor: config.get(keys::OFFSETS_TOPIC_REPLICATION_FACTOR),
        settings: TOPIC_CONFIGS.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
    })
}

/// Returns the definition of `__consumer_offsets` as the first group would create it, if the folder
/// has committed offsets.
pub fn offsets_topic(folder: &Folder, parts: &BrokerParts) -> Option<TopicAtStart> {
    if !folder.topics.values().any(|topic| topic.has_offsets()) {
        return None;
    }
    let brokers = parts.controller.image().unfenced_brokers().count();
    let topic = automatic_topic(GROUP_TOPIC, &parts.config.current(), brokers);
    Some(TopicAtStart {
        name: topic.name,
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        settings: topic
            .settings
            .into_iter()
            .filter_map(|(key, value)| Some((key, value?)))
            .collect(),
    })
}

/// Creates the topics that do not exist yet.
pub async fn create(parts: &BrokerParts, folder: &Folder, topics: &[TopicAtStart]) -> StepResult {
    let config = parts.config.current();
    for topics in topics.chunks(RehearseSeed::TOPICS_PER_CREATION) {
        topics_at_start::create_now(&parts.controller, &config, topics).await.map_err(|error| {
            let name = if let StartError::Topic { name, .. } = &error { &**name } else { "" };
            StepError::Failed(folder.topic_error(name, error.to_string()))
        })?;
    }
    // `create_now` only logs a warning for some refusals, so check that every topic exists.
    let image = parts.controller.image();
    match topics.iter().find(|it| image.topic(&it.name).is_none()) {
        Some(it) => Err(StepError::Failed(
            folder.topic_error(&it.name, format!("topic {} cannot be created", it.name)),
        )),
        None => Ok(()),
    }
}

/// A function that tells whether an image shows a change.
type IsMade<'a> = &'a (dyn Fn(&ClusterImage) -> bool + Sync);

#[derive(Clone, Copy)]
enum Change<'a> {
    Settings(&'a Changes, IsMade<'a>),
    DeleteUnfinished,
}

/// Sets or removes one mark, and waits until this node sees the change.
pub async fn set_mark(parts: &BrokerParts, key: &'static str, is_set: bool) -> Result<(), String> {
    store(parts, &Changes::from_iter([(key.to_owned(), is_set.then(|| "true".to_owned()))])).await
}

/// Ends a load: removes its mark and stores the folder's fingerprint, in one atomic change.
pub async fn finish_load(parts: &BrokerParts, fingerprint: &Fingerprint) -> Result<(), String> {
    store(parts, &marks::finish_load(&parts.controller.image(), fingerprint)).await
}

/// Changes the loader's settings atomically, and waits until this node sees the new values.
pub async fn store(parts: &BrokerParts, changes: &Changes) -> Result<(), String> {
    let is_made = |image: &ClusterImage| {
        changes.iter().all(|(key, value)| stored_setting(image, key) == value.as_deref())
    };
    store_until(parts, changes, &is_made).await
}

/// Changes the settings like [`store`], but waits until `is_made` is true. Use it for a change that
/// another broker may undo before this node has seen it.
pub async fn store_until(
    parts: &BrokerParts,
    changes: &Changes,
    is_made: IsMade<'_>,
) -> Result<(), String> {
    Change::Settings(changes, is_made).make(&parts.controller).await
}

/// Deletes all topics if the cluster has the mark of an unfinished load.
pub async fn delete_unfinished(parts: &BrokerParts) -> Result<(), String> {
    Change::DeleteUnfinished.make(&parts.controller).await
}

impl Change<'_> {
    /// Sends the change repeatedly until this node sees its effect.
    async fn make(self, controller: &Controller) -> Result<(), String> {
        let mut images = controller.watch();
        let repeated = async {
            while let image = controller.image()
                && !self.is_made(&image)
            {
                let sent = match self {
                    Self::Settings(changes, _) => send_settings(controller, changes).await,
                    Self::DeleteUnfinished => send_deletion(controller, &image).await,
                };
                if let Err(error) = sent
                    && !matches!(
                        error.code,
                        ErrorCode::NotController
                            | ErrorCode::RequestTimedOut
                            | ErrorCode::UnknownTopicId
                    )
                {
                    return Err(format!("the controller refuses it: {error}"));
                }
                let arrives = async { images.wait_for(|it| self.is_made(it)).await.is_ok() };
                if within(RESEND_DELAY, arrives).await == Some(false) {
                    return Err("the metadata log is closed".to_owned());
                }
            }
            Ok(())
        };
        within(CHANGE_TIMEOUT, repeated)
            .await
            .unwrap_or_else(|| Err("there is no active controller".into()))
    }

    fn is_made(self, image: &ClusterImage) -> bool {
        match self {
            Self::Settings(_, is_made) => is_made(image),
            Self::DeleteUnfinished => !is_loading(image) || data_topics(image).next().is_none(),
        }
    }
}

/// Sends changes of settings to the controller once, without retrying.
pub async fn send_settings(controller: &Controller, changes: &Changes) -> Result<(), ApiError> {
    if controller.is_active() {
        let changes = changes.iter().map(|(key, value)| {
            (key.clone(), value.clone().map_or(SettingChange::Delete, SettingChange::Set))
        });
        let resources = vec![AlterSettings {
            resource: ConfigResource::all_brokers(),
            changes: changes.collect(),
        }];
        let results =
            controller.submit(IncrementalAlterConfigs { resources, validate_only: false }).await?;
        return results.into_iter().collect();
    }
    let configs = changes.iter().map(|(key, value)| AlterableConfig {
        name: key.as_str().into(),
        config_operation: if value.is_some() { SET } else { DELETE },
        value: value.as_deref().map(Into::into),
        ..Default::default()
    });
    let resources = vec![AlterConfigsResource {
        resource_type: ResourceType::Broker as i8,
        configs: configs.collect(),
        ..Default::default()
    }];
    let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
    let response: IncrementalAlterConfigsResponse = controller.call_remote(&request).await?;
    response
        .responses
        .iter()
        .try_for_each(|it| ApiError::check(it.error_code, it.error_message.as_deref()))
}

/// Deletes topics by id, so that a delayed request cannot delete the topics of the next attempt.
async fn send_deletion(controller: &Controller, image: &ClusterImage) -> Result<(), ApiError> {
    debug_assert!(is_loading(image), "only the mark allows it");
    let ids = Vec::from_iter(data_topics(image).map(|it| it.id).take(TOPICS_PER_DELETION));
    if controller.is_active() {
        return controller
            .submit(DeleteTopics(ids.into_iter().map(TopicRef::Id).collect()))
            .await
            .map(drop);
    }
    let topics = ids.into_iter().map(|topic_id| DeleteTopicState {
        name: None,
        topic_id,
        ..Default::default()
    });
    let request = DeleteTopicsRequest {
        topics: topics.collect(),
        timeout_ms: CHANGE_TIMEOUT.as_millis() as i32,
        ..Default::default()
    };
    let response: DeleteTopicsResponse = controller.call_remote(&request).await?;
    response
        .responses
        .iter()
        .try_for_each(|it| ApiError::check(it.error_code, it.error_message.as_deref()))
}
