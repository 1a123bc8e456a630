//! Lists and changes the settings of topics and brokers.

use hyper::StatusCode;
use ottla_client::{ClientError, check};
use ottla_config::ignored::of_stored;
use ottla_config::{Scope, Type};
use ottla_formats::units::setting_value;
use ottla_metadata::cluster::ResourceType;
use ottla_protocol::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResponse;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_protocol::messages::incremental_alter_configs_response::IncrementalAlterConfigsResponse;
use ottla_types::Sort as _;
use serde::{Deserialize, Serialize};

use super::names::trimmed;
use super::{Refusal, Source};

/// Operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

#[derive(Serialize)]
pub struct Setting {
    name: String,
    /// `None` if there is none, or if it is a secret.
    value: Option<String>,
    secret: bool,
    /// Where the value was set.
    origin: &'static str,
    description: Option<String>,
    /// True if the value is set dynamically for this very topic or broker, so it can be removed.
    own: bool,
    /// True if a change would have an effect, or if there is a value to remove.
    editable: bool,
    /// The largest value, for an integer of less than 64 bits.
    largest: Option<i32>,
}

/// The settings of a topic or broker, those that were changed first. Only a broker itself knows its
/// own.
pub fn list(
    source: &mut Source<'_>,
    kind: ResourceType,
    name: &str,
) -> Result<Vec<Setting>, ClientError> {
    let (client, node) = (&mut source.client, source.broker.parts.config.current());
    let resource = DescribeConfigsResource {
        resource_type: kind.code(),
        resource_name: name.into(),
        configuration_keys: None,
        ..Default::default()
    };
    let request = DescribeConfigsRequest {
        resources: vec![resource],
        include_documentation: true,
        ..Default::default()
    };
    let response: DescribeConfigsResponse = match name.parse() {
        Ok(broker) if kind == ResourceType::Broker => client.call_broker(broker, &request)?,
        _ => client.call(&request)?,
    };
    let mut settings = Vec::new();
    for result in response.results {
        check(result.error_code, result.error_message.as_ref())?;
        settings.extend(result.configs.into_iter().map(|config| {
            let own = matches!(origin(config.config_source), "topic" | "dynamic");
            let text = config.value.as_deref().unwrap_or_default();
            Setting {
                own,
                editable: own || of_stored(&node, scope(kind), &config.name, text).is_none(),
                largest: largest(config.config_type),
                name: config.name.to_string(),
                value: config.value.map(|value| value.to_string()),
                secret: config.is_sensitive,
                origin: origin(config.config_source),
                description: config.documentation.map(|text| text.to_string()),
            }
        }));
    }
    settings.order_by_key(|setting| setting.origin == DEFAULT);
    Ok(settings)
}

const DEFAULT: &str = "default";

/// Where a value comes from, by Kafka's number.
fn origin(source: i8) -> &'static str {
    match source {
        1 => "topic",
        2 => "dynamic",
        3 => "dynamic, all brokers",
        4 => "static",
        _ => DEFAULT,
    }
}

fn scope(kind: ResourceType) -> Scope {
    if kind == ResourceType::Broker { Scope::Broker } else { Scope::Topic }
}

/// Takes the number of a type in DescribeConfigs.
fn largest(kind: i8) -> Option<i32> {
    let narrow = [(Type::Int, i32::MAX), (Type::Short, i16::MAX.into())];
    narrow.into_iter().find(|it| it.0.wire() == kind).map(|it| it.1)
}

#[derive(Deserialize)]
pub struct Form {
    /// The topic or broker.
    name: String,
    key: String,
    value: Option<String>,
    /// The value that the user has seen.
    old: Option<String>,
}

/// Returns Kafka's number for a value with units, and any other value as it is.
pub fn plain_value(key: &str, text: &str) -> Result<String, Refusal> {
    setting_value(key, text).map_err(|it| Refusal::new(StatusCode::BAD_REQUEST, format!("{it}.")))
}

/// Sets a setting, or removes it if there is no value. Like Kafka, the broker also accepts changes
/// that have no effect, so those are refused here.
pub fn set(source: &mut Source<'_>, kind: ResourceType, mut form: Form) -> Result<(), Refusal> {
    let key = trimmed(&form.key);
    form.value = form.value.map(|text| plain_value(key, &text)).transpose()?;
    if let Some(old) = &form.old {
        let now = list(source, kind, &form.name)?.into_iter().find(|it| it.name == key);
        Refusal::unless_current(key, old, &now.and_then(|it| it.value).unwrap_or_default())?;
    }
    let problem = match &form.value {
        Some(value) => of_stored(&source.broker.parts.config.current(), scope(kind), key, value),
        None if list(source, kind, &form.name)?.iter().any(|it| it.name == key && it.own) => None,
        None => Some(format!("{key} has no dynamic value here that could be removed")),
    };
    if let Some(problem) = problem {
        let reason = format!("Nothing was changed: {}.", problem.trim_end_matches('.'));
        return Err(Refusal::new(StatusCode::BAD_REQUEST, reason));
    }
    let broker = form.name.parse().ok().filter(|_| kind == ResourceType::Broker);
    let config = AlterableConfig {
        name: key.into(),
        config_operation: if form.value.is_some() { SET } else { DELETE },
        value: form.value.map(Into::into),
        ..Default::default()
    };
    let resources = vec![AlterConfigsResource {
        resource_type: kind.code(),
        resource_name: form.name.into(),
        configs: vec![config],
        ..Default::default()
    }];
    let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
    let response: IncrementalAlterConfigsResponse = match broker {
        Some(broker) => source.client.call_broker(broker, &request)?,
        None => source.client.call(&request)?,
    };
    let mut results = response.responses.iter();
    Ok(results.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))?)
}
