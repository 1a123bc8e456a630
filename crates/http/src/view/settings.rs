//! Lists and changes the settings of topics and brokers.

use hyper::StatusCode;
use ottla_config::ignored::of_stored;
use ottla_config::{Scope, keys};
use ottla_handlers::is_store;
use ottla_metadata::cluster::features::ELR_VERSION;
use ottla_metadata::cluster::{ConfigResource, Topic};
use ottla_operations::configs::{self, ConfigPlan, Resource};
use ottla_operations::topics::AlterPlan;
use ottla_operations::typed::trimmed;
use ottla_types::{Sort as _, SortedSet};
use serde::{Deserialize, Serialize};

use super::brokers::require_running;
use super::changes::is_internal;
use super::{Refusal, Source};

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
    /// True if a change would be accepted and have an effect, or if there is a value to remove.
    editable: bool,
}

/// The settings of a topic or broker, those that were changed first. Only a broker itself knows its
/// own.
pub fn list(source: &mut Source<'_>, resource: &Resource) -> Result<Vec<Setting>, Refusal> {
    let node = source.broker.parts.config.current();
    let configs = configs::documented(&mut source.client, resource.clone())?;
    let is_locked = matches!(resource, Resource::Topic(name) if is_internal(source, name));
    let mut settings = Vec::from_iter(configs.into_iter().map(|config| {
        let (own, text) = (resource.owns(&config), config.value.as_deref().unwrap_or_default());
        let has_effect = of_stored(&node, scope(resource), &config.name, text).is_none();
        Setting {
            own,
            editable: !is_locked
                && (own || !is_refused(source, resource, &config.name) && has_effect),
            name: config.name.to_string(),
            value: config.value.map(|value| value.to_string()),
            secret: config.is_sensitive,
            origin: origin(config.config_source),
            description: config.documentation.map(|text| text.to_string()),
        }
    }));
    settings.order_by_key(|setting| setting.origin == DEFAULT);
    Ok(settings)
}

/// Returns the brokers' own dynamic settings that stand in for a setting of this topic, each with its broker. A list
/// of the topic's settings has the defaults of this broker, which need not have a replica.
pub fn broker_defaults(source: &Source<'_>, topic: &Topic) -> Vec<(i32, &'static str)> {
    let has = |resource: ConfigResource, key: &str| {
        source.image.configs.get(&resource).is_some_and(|it| it.contains_key(key))
    };
    let replicas = topic.partitions.iter().flat_map(|it| &it.replicas);
    let brokers = SortedSet::from_iter(replicas.chain([&source.broker.parts.node_id]));
    let node = source.broker.parts.config.current();
    let inherited = node
        .table()
        .of(Scope::Topic)
        .filter(|key| !has(ConfigResource::topic(&*topic.name), key.name));
    let pairs = inherited
        .flat_map(|key| &key.synonyms)
        .flat_map(|key| brokers.iter().map(|id| (**id, *key)));
    pairs
        .filter(|(id, key)| has(ConfigResource::broker(*id), key))
        .map(|(id, key)| (id.0, key))
        .collect()
}

/// Returns true if a single broker takes no value at all under this name.
fn is_refused(source: &Source<'_>, resource: &Resource, key: &str) -> bool {
    let is_of_cluster =
        key == keys::MIN_INSYNC_REPLICAS.name && source.image.feature_level(ELR_VERSION) > 0;
    matches!(resource, Resource::Broker(_)) && (is_of_cluster || is_store(key))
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

fn scope(resource: &Resource) -> Scope {
    if matches!(resource, Resource::Broker(_)) { Scope::Broker } else { Scope::Topic }
}

#[derive(Deserialize)]
pub struct Form {
    key: String,
    /// Without a value, the setting is removed.
    value: Option<String>,
    /// The value that the user has seen. It is empty if the setting had none.
    old: Option<String>,
}

impl Form {
    /// Refuses a stale dialog. Like Kafka, the broker also accepts changes that have no effect on it, so those
    /// are refused too.
    fn check(&self, source: &mut Source<'_>, resource: &Resource) -> Result<(), Refusal> {
        let key = trimmed(&self.key);
        if let Some(old) = &self.old {
            let now = list(source, resource)?.into_iter().find(|it| it.name == key);
            Refusal::unless_current(key, old, &now.and_then(|it| it.value).unwrap_or_default())?;
        }
        let node = source.broker.parts.config.current();
        match self.value.as_ref().and_then(|it| of_stored(&node, scope(resource), key, it)) {
            Some(problem) => {
                let reason = format!("Nothing was changed: {}.", problem.trim_end_matches('.'));
                Err(Refusal::new(StatusCode::BAD_REQUEST, reason))
            }
            None => Ok(()),
        }
    }

    pub fn of_broker(&self, source: &mut Source<'_>, id: &str) -> Result<ConfigPlan, Refusal> {
        if let Ok(id) = id.parse() {
            require_running(source, id)?;
        }
        let broker = Resource::Broker(id.to_owned());
        self.check(source, &broker)?;
        let change = [(&*self.key, self.value.as_deref())];
        Ok(ConfigPlan::new(&mut source.client, vec![broker], &change)?)
    }

    pub fn of_topic(&self, source: &mut Source<'_>, name: &str) -> Result<AlterPlan, Refusal> {
        self.check(source, &Resource::Topic(name.to_owned()))?;
        let topics = source.client.describe_topics(&[name])?;
        let change = [(&*self.key, self.value.as_deref())];
        Ok(AlterPlan::new(&mut source.client, &topics, &change, None)?)
    }
}
