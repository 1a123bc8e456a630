//! DescribeConfigs: the settings of topics, brokers, groups and client metrics.

use indexmap::IndexMap;
use indexmap::map::Entry;
use ottla_broker::error_code::INVALID_REQUEST_TEXT;
use ottla_config::Config;
use ottla_logging::loggers::loggers;
use ottla_metadata::cluster::{ClusterImage, ConfigResource, ResourceType};
use ottla_metadata::controller::invalid_name;
use ottla_protocol::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use ottla_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResponse, DescribeConfigsResult,
    DescribeConfigsSynonym,
};
use ottla_protocol::{ApiError, ErrorCode, ErrorResponse as _, Str};
use ottla_security::acl::Operation;
use ottla_types::BrokerId;

use super::rights::authorize;
use super::view::{
    ConfigSource, Entry as ConfigEntry, Settings, broker_entries, client_metrics_entries,
    default_broker_entries, group_entries, logger_entries, topic_entries,
};
use crate::RequestContext;
use crate::answer_limit::AnswerLimit;

/// Answers from the image and this broker's configuration.
pub async fn handle(
    context: &RequestContext<'_>,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    if request.resources.iter().any(|named| ResourceType::from_code(named.resource_type).is_none())
    {
        // One resource of an unknown type makes the whole request fail.
        let error = ApiError::new(ErrorCode::InvalidRequest, INVALID_REQUEST_TEXT);
        return request.error_response(context.api_version, &error);
    }
    let (image, config) = (context.image(), context.broker.config.current());
    let here = Here { image: &image, config: &config, id: context.broker.node_id };
    let (with_synonyms, with_docs) = (request.include_synonyms, request.include_documentation);
    let mut limit = AnswerLimit::new();
    let results = each_once(request.resources).map(|resource| {
        let named = (resource.resource_type, &*resource.resource_name);
        let allowed = authorize(context, Operation::DescribeConfigs, named);
        let entries = allowed.and_then(|()| here.entries(&resource));
        let result = result(&resource, entries, with_synonyms, with_docs);
        match limit.take(about_len(&result)) {
            Ok(()) => result,
            Err(error) => self::result(&resource, Err(error), false, false),
        }
    });
    DescribeConfigsResponse { results: results.collect(), ..Default::default() }
}

/// The resources, each once and with all keys that were requested: a broker has hundreds of keys,
/// and its name can be written with leading zeros.
fn each_once(
    resources: Vec<DescribeConfigsResource>,
) -> impl Iterator<Item = DescribeConfigsResource> {
    let mut each: IndexMap<(i8, Str), DescribeConfigsResource> = IndexMap::new();
    for resource in resources {
        let name = match resource.resource_name.parse::<i32>() {
            Ok(id) if resource.resource_type == ResourceType::Broker as i8 => id.to_string().into(),
            _ => resource.resource_name.clone(),
        };
        match each.entry((resource.resource_type, name)) {
            Entry::Vacant(entry) => drop(entry.insert(resource)),
            Entry::Occupied(mut entry) => {
                let known = &mut entry.get_mut().configuration_keys;
                let more = resource.configuration_keys;
                // Neither null nor an empty list restricts the keys.
                *known = known.take().zip(more).and_then(|(mut keys, more)| {
                    let all = keys.is_empty() || more.is_empty();
                    keys.extend(more);
                    (!all).then_some(keys)
                });
            }
        }
    }
    each.into_values()
}

/// Approximate size of a result in memory.
fn about_len(result: &DescribeConfigsResult) -> usize {
    let text = |text: &Option<Str>| text.as_ref().map_or(0, |text| text.len());
    let entries = result.configs.iter().map(|entry| {
        let synonyms = entry.synonyms.iter().map(|synonym| {
            size_of::<DescribeConfigsSynonym>() + synonym.name.len() + text(&synonym.value)
        });
        let texts = entry.name.len() + text(&entry.value) + text(&entry.documentation);
        size_of::<DescribeConfigsResourceResult>() + texts + synonyms.sum::<usize>()
    });
    entries.sum()
}

/// The configuration and metadata of this broker.
struct Here<'a> {
    image: &'a ClusterImage,
    config: &'a Config,
    id: BrokerId,
}

impl Here<'_> {
    fn entries(&self, resource: &DescribeConfigsResource) -> Result<Vec<ConfigEntry>, ApiError> {
        let name = &*resource.resource_name;
        match ResourceType::from_code(resource.resource_type) {
            Some(ResourceType::Topic) => self.topic(name),
            Some(ResourceType::Broker) if name.is_empty() => {
                Ok(default_broker_entries(&self.settings(ResourceType::Broker, ""), self.config))
            }
            Some(ResourceType::Broker) => {
                self.check_broker(name, " or empty string,")?;
                let own = self.settings(ResourceType::Broker, name);
                Ok(broker_entries(self.config, &own, &self.settings(ResourceType::Broker, "")))
            }
            Some(ResourceType::BrokerLogger) if name.is_empty() => {
                refuse("Broker id must not be empty")
            }
            Some(ResourceType::BrokerLogger) => {
                self.check_broker(name, "")?;
                Ok(logger_entries(&loggers().all()))
            }
            Some(ResourceType::ClientMetrics) if name.is_empty() => {
                refuse("Client metrics subscription name must not be empty")
            }
            Some(ResourceType::ClientMetrics) => {
                Ok(client_metrics_entries(&self.settings(ResourceType::ClientMetrics, name)))
            }
            Some(ResourceType::Group) if name.is_empty() => refuse("Group name must not be empty"),
            Some(ResourceType::Group) => {
                Ok(group_entries(&self.settings(ResourceType::Group, name), self.config))
            }
            None => refuse(INVALID_REQUEST_TEXT),
        }
    }

    fn topic(&self, name: &str) -> Result<Vec<ConfigEntry>, ApiError> {
        if let Some(reason) = invalid_name(name) {
            let text = format!("Topic name is invalid: {reason}");
            return Err(ApiError::new(ErrorCode::InvalidTopicException, text));
        }
        if self.image.topic(name).is_none() {
            // An empty message, as in Kafka, since some user interfaces print it.
            return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, ""));
        }
        Ok(topic_entries(&self.settings(ResourceType::Topic, name), self.config))
    }

    fn check_broker(&self, name: &str, or: &str) -> Result<(), ApiError> {
        match name.parse::<i32>() {
            Ok(id) if id == self.id.0 => Ok(()),
            Ok(_) => refuse(format!(
                "Unexpected broker id, expected {}{or} but received {name}",
                self.id
            )),
            Err(_) => refuse(format!("Broker id must be an integer, but it is: {name}")),
        }
    }

    fn settings(&self, kind: ResourceType, name: &str) -> Settings {
        let settings = self.image.settings(&ConfigResource::new(kind, name));
        settings.map_or_default(|settings| (**settings).clone())
    }
}

fn refuse<T>(text: impl Into<String>) -> Result<T, ApiError> {
    Err(ApiError::new(ErrorCode::InvalidRequest, text))
}

fn result(
    resource: &DescribeConfigsResource,
    entries: Result<Vec<ConfigEntry>, ApiError>,
    with_synonyms: bool,
    with_docs: bool,
) -> DescribeConfigsResult {
    let (error_code, error_message) = crate::controller_call::code_and_text(&entries);
    let wanted = resource.configuration_keys.as_deref().unwrap_or_default();
    let is_wanted =
        |entry: &ConfigEntry| wanted.is_empty() || wanted.iter().any(|key| **key == *entry.name);
    let entries = entries.unwrap_or_default().into_iter().filter(is_wanted);
    DescribeConfigsResult {
        error_code,
        // Never null, even without a message.
        error_message: error_message.or_else(|| Some(Str::default())),
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
        configs: entries.map(|entry| show(entry, with_synonyms, with_docs)).collect(),
        ..Default::default()
    }
}

fn show(entry: ConfigEntry, with_synonyms: bool, with_docs: bool) -> DescribeConfigsResourceResult {
    let source = entry.source();
    // For loggers, Kafka returns neither of them; for others an empty string if there is none.
    let is_logger = source == ConfigSource::BrokerLogger;
    let synonyms = entry.synonyms.into_iter().filter(|_| with_synonyms && !is_logger);
    DescribeConfigsResourceResult {
        name: entry.name.into(),
        value: entry.value.map(Into::into),
        read_only: entry.read_only,
        config_source: source.code(),
        is_sensitive: entry.is_sensitive,
        synonyms: synonyms
            .map(|synonym| DescribeConfigsSynonym {
                name: synonym.name.into(),
                value: synonym.value.map(Into::into),
                source: synonym.source.code(),
                ..Default::default()
            })
            .collect(),
        config_type: entry.kind,
        documentation: entry.doc.filter(|_| with_docs || is_logger).map(Str::from_static),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topics::view::tests::{add_topic, image};

    fn describe(kind: i8, name: &str, keys: &[&str]) -> DescribeConfigsResult {
        let mut image = image();
        add_topic(&mut image, "t", &[Some(1)]);
        let config = Config::from_overrides(&[]).unwrap();
        let here = Here { image: &image, config: &config, id: BrokerId(1) };
        let resource = DescribeConfigsResource {
            resource_type: kind,
            resource_name: name.into(),
            configuration_keys: Some(keys.iter().map(|key| (*key).into()).collect()),
            ..Default::default()
        };
        result(&resource, here.entries(&resource), false, true)
    }

    #[test]
    fn only_the_requested_keys_are_returned() {
        let topic = describe(2, "t", &["retention.ms", "no.such.key"]);
        assert_eq!((topic.error_code, topic.configs.len()), (0, 1));
        assert_eq!(topic.configs[0].value.as_deref(), Some("-1"));
        assert_eq!((topic.configs[0].config_type, topic.configs[0].config_source), (5, 5));
        assert!(topic.configs[0].documentation.is_some());
        assert!(describe(4, "1", &[]).configs.len() > 300);
        assert_eq!(describe(4, "", &[]).configs.len(), 0);
    }

    #[test]
    fn loggers_are_shown_with_their_levels() {
        let shown = describe(8, "1", &["root", "network"]);
        let names: Vec<_> = shown.configs.iter().map(|config| &*config.name).collect();
        assert_eq!(names, ["network", "root"]);
        let root = &shown.configs[1];
        assert_eq!((root.value.as_deref(), root.config_source), (Some("INFO"), 6));
        assert!(!root.read_only && root.synonyms.is_empty());
    }

    #[test]
    fn resources_of_other_brokers_are_refused() {
        for (kind, name, code) in [
            (2, "x", 3),
            (2, "a b", 17),
            (4, "2", 42),
            (4, "one", 42),
            (32, "", 42),
            (16, "", 42),
            (3, "", 42),
        ] {
            assert_eq!(describe(kind, name, &[]).error_code, code, "{kind} {name:?}");
        }
        let text = describe(4, "2", &[]).error_message.unwrap();
        assert_eq!(&*text, "Unexpected broker id, expected 1 or empty string, but received 2");
    }
}
