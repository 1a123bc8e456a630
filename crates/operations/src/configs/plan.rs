//! The plan that changes configs as a user has typed them.

use ottla_client::Client;
use ottla_config::holds_credentials;
use ottla_formats::units::setting_value;
use ottla_protocol::ErrorCode;

use super::{Entry, Resource, alter_each, describe_each};
use crate::change::{Change, NewValue};
use crate::plan::{Mode, Outcome, Plan, PlanError};
use crate::typed::trimmed;

/// Returns the configs as Kafka expects them, without units such as `7d`.
pub(crate) fn typed_values(
    typed: &[(&str, Option<&str>)],
) -> Result<Vec<(String, Option<String>)>, PlanError> {
    let mut values = Vec::<(String, Option<String>)>::new();
    for (key, text) in typed {
        let key = trimmed(key);
        // Only one of the two could apply.
        if values.iter().any(|(earlier, _)| earlier == key) {
            return Err(PlanError::Invalid(format!("the setting {key} is given twice")));
        }
        let value = text.map(|text| setting_value(key, text)).transpose();
        values.push((key.to_owned(), value.map_err(PlanError::Invalid)?));
    }
    Ok(values)
}

/// Sets and removes the same configs on several topics, or on one other resource.
#[derive(Debug)]
pub struct ConfigPlan {
    values: Vec<(String, Option<String>)>,
    /// Each resource has its configs, unless the user may not see them.
    resources: Vec<(Resource, Option<Vec<Entry>>)>,
}

impl ConfigPlan {
    /// Takes configs as a user has typed them. One without a value is removed.
    pub fn new(
        client: &mut Client,
        resources: Vec<Resource>,
        typed: &[(&str, Option<&str>)],
    ) -> Result<Self, PlanError> {
        let mut plan = Self { values: typed_values(typed)?, resources: Vec::new() };
        if typed.is_empty() {
            return Ok(plan);
        }
        let described = describe_each(client, &resources, false)?;
        for (resource, entries) in resources.into_iter().zip(described) {
            let entries = match entries {
                // The broker decides whether this user may change them.
                Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => None,
                entries => Some(entries?),
            };
            // The broker removes any name, so a mistyped one would look like a success.
            for (key, _) in plan.values.iter().filter(|(_, value)| value.is_none()) {
                if entries.as_deref().is_some_and(|all| find(all, key).is_none()) {
                    return Err(PlanError::NotFound(match resource {
                        Resource::Topic(_) => format!("Topics have no setting '{key}'."),
                        _ => format!("There is no setting '{key}' for {resource}."),
                    }));
                }
            }
            plan.resources.push((resource, entries));
        }
        Ok(plan)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    fn changes(&self, resource: &Resource, entries: Option<&[Entry]>) -> Vec<Change> {
        let change = |(key, value): &(String, Option<String>)| {
            let entry = entries.and_then(|all| find(all, key));
            let is_secret = holds_credentials(key) || entry.is_some_and(|it| it.is_sensitive);
            let new = match value {
                None if entry.is_some_and(|it| !resource.owns(it)) => NewValue::Inherited,
                None => NewValue::Default,
                Some(_) if is_secret => NewValue::Secret,
                Some(value) => NewValue::Plain(value.clone()),
            };
            let old = entry.and_then(|it| it.value.as_deref()).filter(|_| !is_secret);
            let (resource, key) = (resource.clone(), key.clone());
            Change::Config { resource, key, old: old.map(str::to_owned), new }
        };
        self.values.iter().map(change).collect()
    }
}

fn find<'e>(entries: &'e [Entry], key: &str) -> Option<&'e Entry> {
    entries.iter().find(|entry| *entry.name == *key)
}

impl Plan for ConfigPlan {
    fn send(&self, client: &mut Client, mode: Mode) -> Result<Outcome, PlanError> {
        let alterations = self.resources.iter().map(|(it, _)| (it.clone(), self.values.clone()));
        let results = alter_each(client, &Vec::from_iter(alterations), mode);
        let mut outcome = Outcome::default();
        for ((resource, entries), result) in self.resources.iter().zip(results) {
            outcome.add(self.changes(resource, entries.as_deref()), result);
        }
        Ok(outcome)
    }
}
