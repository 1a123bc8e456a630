//! Settings of topics, brokers and other resources. `[P]`

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use indexmap::IndexSet;
use ottla_config::kafka3::NewValue;
use ottla_config::lists;
use ottla_config::seed::{LOADING, is_loader_key};
use ottla_protocol::messages::clear_elr_record::ClearElrRecord;
use ottla_protocol::{ApiError, ErrorCode};
use ottla_types::BrokerId;

use super::command::{AlterSettings, Answer, ReplaceSettings, SettingChange};
use super::machine::{ControllerMachine, MIN_INSYNC_REPLICAS, Written, check_size, config_record};
use super::stored_minimum::mark_as_automatic;
use super::topics::invalid_name;
use crate::cluster::records::{MetadataRecord, level};
use crate::cluster::{ConfigResource, ResourceType, Settings, SharedMap};

/// Maximum length of a value in bytes.
const MAX_VALUE_LENGTH: usize = 32_767;

const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";

/// Keys and values of one resource.
type Map = BTreeMap<Arc<str>, Arc<str>>;

/// Knowledge about keys and their values.
pub trait ConfigRules: Debug + Send + Sync + 'static {
    /// True if the key holds a list, to which values can be appended.
    fn is_list(&self, kind: ResourceType, key: &str) -> bool;

    /// The default of the key as text, to which values can be appended.
    fn default_value(&self, kind: ResourceType, key: &str) -> Option<String>;

    /// The changes that are stored for those that a client asks for.
    fn to_stored(&self, _kind: ResourceType, changes: Vec<NewValue>) -> Vec<NewValue> {
        changes
    }

    /// What the cluster's `min.insync.replicas` becomes if a client removes it while it is needed.
    /// `None` if that is refused.
    fn min_isr_after_removal(&self) -> Option<String> {
        None
    }

    /// True for a setting that was valid when it was stored, and is ignored now.
    fn is_obsolete(&self, _kind: ResourceType, _key: &str, _value: &str) -> bool {
        false
    }

    /// Checks all settings that a resource has after a change: the keys must be known, the values
    /// valid, and their combination allowed. Errors have Kafka's code and message (mostly
    /// `INVALID_CONFIG`).
    fn validate(
        &self,
        resource: &ConfigResource,
        settings: &BTreeMap<Arc<str>, Arc<str>>,
    ) -> Result<(), ApiError>;

    /// Checks the step from a resource's settings to others, which are valid by themselves.
    fn validate_change(
        &self,
        _kind: ResourceType,
        _before: &Map,
        _after: &Map,
    ) -> Result<(), ApiError> {
        Ok(())
    }

    /// Checks a resource's new settings together with `all` others: topics inherit those of brokers.
    fn validate_effective(
        &self,
        _resource: &ConfigResource,
        _settings: &Map,
        _all: &SharedMap<ConfigResource, Settings>,
    ) -> Result<(), ApiError> {
        Ok(())
    }
}

impl ControllerMachine {
    /// Changes settings, independently for each resource.
    pub(super) fn alter_settings(
        &mut self,
        changes: &[AlterSettings],
        validate_only: bool,
    ) -> Result<Written, ApiError> {
        let each = changes
            .iter()
            .map(|change| (&change.resource, self.altered(&change.resource, &change.changes)));
        self.write_settings(each.collect(), validate_only)
    }

    /// Replaces settings, independently for each resource.
    pub(super) fn replace_settings(
        &mut self,
        settings: &[ReplaceSettings],
        validate_only: bool,
    ) -> Result<Written, ApiError> {
        let each = settings.iter().map(|wanted| {
            let current = self.current(&wanted.resource);
            let mut new: Vec<_> = wanted
                .settings
                .iter()
                .map(|(key, value)| (key.clone(), Some(value.clone())))
                .collect();
            let given = |key: &str| wanted.settings.iter().any(|(name, _)| name == key);
            // A client cannot send back what it has never seen.
            let gone = current.keys().filter(|key| !given(key) && !is_loader_key(key));
            new.extend(gone.map(|key| (key.to_string(), None)));
            (&wanted.resource, Ok(new))
        });
        self.write_settings(each.collect(), validate_only)
    }

    /// The new values; `None` removes a setting.
    fn altered(
        &self,
        resource: &ConfigResource,
        changes: &[(String, SettingChange)],
    ) -> Result<Vec<NewValue>, ApiError> {
        let current = self.current(resource);
        let mut values = Vec::with_capacity(changes.len());
        for (key, change) in changes {
            let before = current.get(key.as_str()).map(|value| &**value);
            let value = match change {
                SettingChange::Set(value) => Some(value.clone()),
                SettingChange::Delete => None,
                SettingChange::Append(added) => {
                    let list = self.list(resource, key, before, "APPEND")?;
                    let once: IndexSet<_> = added.split(',').collect();
                    Some(lists::append(&list, once))
                }
                SettingChange::Subtract(removed) => {
                    Some(lists::subtract(&self.list(resource, key, before, "SUBTRACT")?, removed))
                }
            };
            values.push((key.clone(), value));
        }
        Ok(values)
    }

    /// The value of a list setting, or its default.
    fn list(
        &self,
        resource: &ConfigResource,
        key: &str,
        current: Option<&str>,
        operation: &str,
    ) -> Result<String, ApiError> {
        if !self.rules.is_list(resource.kind, key) {
            let text = format!("Can't {operation} to key {key} because its type is not LIST.");
            return Err(ApiError::new(ErrorCode::InvalidConfig, text));
        }
        let value = match current {
            Some(value) => Some(value.to_owned()),
            None => self.rules.default_value(resource.kind, key),
        };
        Ok(value.unwrap_or_default())
    }

    fn stored_values(&self, resource: &ConfigResource, mut values: Vec<NewValue>) -> Vec<NewValue> {
        if self.elr_enabled()
            && *resource == ConfigResource::all_brokers()
            && let Some((_, value @ None)) =
                values.iter_mut().find(|it| it.0 == MIN_INSYNC_REPLICAS)
        {
            *value = self.rules.min_isr_after_removal();
        }
        self.rules.to_stored(resource.kind, values)
    }

    fn write_settings(
        &self,
        each: Vec<(&ConfigResource, Result<Vec<NewValue>, ApiError>)>,
        validate_only: bool,
    ) -> Result<Written, ApiError> {
        let mut records = Vec::new();
        let mut results = Vec::with_capacity(each.len());
        // Two changes of one request can conflict, too.
        let mut all = self.image.configs.clone();
        for (resource, values) in each {
            let written = values.and_then(|values| {
                // A minimum that is stored although the client has removed it is not the user's choice.
                let removes_minimum =
                    values.iter().any(|(key, value)| key == MIN_INSYNC_REPLICAS && value.is_none());
                let values = self.stored_values(resource, values);
                let mut written = self.setting_records(resource, &values, &mut all)?;
                if removes_minimum && self.elr_enabled() {
                    written.iter_mut().for_each(mark_as_automatic);
                }
                Ok(written)
            });
            results.push(written.map(|written| records.extend(written)));
        }
        self.clear_elr_where_needed(&mut records);
        check_size(&records)?;
        if validate_only {
            records.clear();
        }
        Ok(Written::atomic(records, Answer::Each(results)))
    }

    /// Checks the settings that a resource would have, and returns the records for the change. A
    /// broker's setting is written even if the value is the same, which makes the broker load it
    /// again (KAFKA-14136).
    fn setting_records(
        &self,
        resource: &ConfigResource,
        values: &[NewValue],
        all: &mut SharedMap<ConfigResource, Settings>,
    ) -> Result<Vec<MetadataRecord>, ApiError> {
        let before = self.current(resource);
        let mut after = before.clone();
        let mut records = Vec::new();
        for (key, value) in values {
            let same = before.get(key.as_str()).map(|value| &**value) == value.as_deref();
            if same && resource.kind != ResourceType::Broker {
                continue;
            }
            self.check_special(resource, key, value.as_deref())?;
            match value {
                Some(value) => {
                    after.insert(Arc::from(key.as_str()), Arc::from(value.as_str()));
                }
                None => {
                    after.remove(key.as_str());
                }
            }
            records.push(config_record(resource, key, value.as_deref()));
        }
        // What Kafka 3 has left must not block the change of another key.
        let mut checked = after.clone();
        checked.retain(|key, value| {
            before.get(key) != Some(value) || !self.rules.is_obsolete(resource.kind, key, value)
        });
        self.check_settings(resource, &checked, &before, all)?;
        self.check_exists(resource)?;
        all.insert(resource.clone(), Arc::new(after));
        Ok(records)
    }

    /// Checks the settings that a resource would have.
    pub(super) fn check_settings(
        &self,
        resource: &ConfigResource,
        settings: &Map,
        before: &Map,
        all: &SharedMap<ConfigResource, Settings>,
    ) -> Result<(), ApiError> {
        check_resource_name(resource)?;
        if let Some(key) = settings.iter().find(|(_, value)| value.len() > MAX_VALUE_LENGTH) {
            let known = before.get(key.0) == Some(key.1);
            if !known {
                return Err(value_too_long());
            }
        }
        self.rules.validate(resource, settings)?;
        self.rules.validate_change(resource.kind, before, settings)?;
        self.rules.validate_effective(resource, settings, all)
    }

    fn check_special(
        &self,
        resource: &ConfigResource,
        key: &str,
        value: Option<&str>,
    ) -> Result<(), ApiError> {
        let refused = |text: String| Err(ApiError::new(ErrorCode::InvalidConfig, text));
        if resource.kind != ResourceType::Broker {
            return Ok(());
        }
        if let (LOADING, Some(digest)) = (key, value) {
            self.check_load(digest)?;
        }
        if key == MIN_INSYNC_REPLICAS && self.elr_enabled() {
            if !resource.name.is_empty() {
                return refused(format!(
                    "Broker-level {key} cannot be altered while ELR is enabled."
                ));
            }
            if value.is_none() {
                return refused(format!(
                    "Cluster-level {key} cannot be removed while ELR is enabled."
                ));
            }
        }
        if key == CORDONED_LOG_DIRS && self.image.metadata_version() < level::CORDONED_DIRECTORIES {
            return refused(format!(
                "The {key} configuration value cannot be set because it requires \
                 metadata.version >= 4.3-IV0"
            ));
        }
        Ok(())
    }

    fn check_exists(&self, resource: &ConfigResource) -> Result<(), ApiError> {
        match resource.kind {
            ResourceType::Topic if self.image.topic(&resource.name).is_none() => {
                let text = format!("The topic '{}' does not exist.", resource.name);
                Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, text))
            }
            ResourceType::Broker if !resource.name.is_empty() => {
                let id = resource.name.parse().map(BrokerId).map_err(|_| {
                    let text = format!("Invalid broker name {}", resource.name);
                    ApiError::new(ErrorCode::InvalidRequest, text)
                })?;
                let known = id == self.options.node_id
                    || self.image.brokers.contains_key(&id)
                    || self.image.controllers.contains_key(&id);
                if known {
                    return Ok(());
                }
                let text = format!("No node with id {id} found.");
                Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, text))
            }
            _ => Ok(()),
        }
    }

    /// A change of `min.insync.replicas` clears the eligible leader replicas, which depend on it
    /// (KIP-966).
    fn clear_elr_where_needed(&self, records: &mut Vec<MetadataRecord>) {
        if !self.elr_enabled() {
            return;
        }
        let cleared = |record: &MetadataRecord| match record {
            MetadataRecord::Config(record) if record.name == *MIN_INSYNC_REPLICAS => {
                let of_topic = record.resource_type == ResourceType::Topic.code();
                let topic_name =
                    if of_topic { record.resource_name.clone() } else { Default::default() };
                Some(ClearElrRecord { topic_name, ..Default::default() }.into())
            }
            _ => None,
        };
        let clear: Vec<_> = records.iter().filter_map(cleared).collect();
        records.extend(clear);
    }

    fn current(&self, resource: &ConfigResource) -> Map {
        self.image.settings(resource).map_or_default(|settings| (**settings).clone())
    }
}

fn value_too_long() -> ApiError {
    let text = format!(
        "The configuration value cannot be added because it exceeds the maximum value size of \
         {MAX_VALUE_LENGTH} bytes."
    );
    ApiError::new(ErrorCode::InvalidConfig, text)
}

fn check_resource_name(resource: &ConfigResource) -> Result<(), ApiError> {
    let refused = |text: &str| Err(ApiError::new(ErrorCode::InvalidRequest, text));
    let name = &*resource.name;
    match resource.kind {
        ResourceType::Topic if name.is_empty() => {
            refused("Default topic resources are not allowed.")
        }
        ResourceType::Topic => match invalid_name(name) {
            Some(reason) => {
                let text = format!("Topic name is invalid: {reason}");
                Err(ApiError::new(ErrorCode::InvalidTopicException, text))
            }
            None => Ok(()),
        },
        ResourceType::Broker if !name.is_empty() => match name.parse::<i32>() {
            Err(_) => refused("Unable to parse broker name as a base 10 number."),
            Ok(id) if id < 0 => refused("Invalid negative broker ID."),
            Ok(_) => Ok(()),
        },
        ResourceType::Group if name.is_empty() => {
            refused("Default group resources are not allowed.")
        }
        ResourceType::ClientMetrics if name.is_empty() => {
            refused("Subscription name can't be empty")
        }
        ResourceType::BrokerLogger => refused("Unknown resource type BROKER_LOGGER"),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_resources() {
        let refused = |kind, name: &str| {
            let resource = ConfigResource::new(kind, name);
            check_resource_name(&resource).err().map(|error| error.code)
        };
        let invalid = Some(ErrorCode::InvalidRequest);
        for (kind, name, expected) in [
            (ResourceType::Topic, "t", None),
            (ResourceType::Topic, "", invalid),
            (ResourceType::Topic, "a/b", Some(ErrorCode::InvalidTopicException)),
            (ResourceType::Broker, "", None),
            (ResourceType::Broker, "1", None),
            (ResourceType::Broker, "-1", invalid),
            (ResourceType::Broker, "one", invalid),
            (ResourceType::Group, "", invalid),
            (ResourceType::ClientMetrics, "", invalid),
            (ResourceType::BrokerLogger, "1", invalid),
        ] {
            assert_eq!(refused(kind, name), expected, "{kind:?} {name:?}");
        }
    }
}
