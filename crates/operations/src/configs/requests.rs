//! The requests that describe and change configs.

use ottla_client::{Client, ClientError, check};
use ottla_protocol::Request;
use ottla_protocol::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_types::SortedMap;

use super::{Entry, Resource, is_same_value};
use crate::batches::{Response, send_all};
use crate::plan::Mode;

const SET: i8 = 0;
const DELETE: i8 = 1;
const ALTERED_PER_REQUEST: usize = 100;

/// A resource, and the configs to change there. A config without a value is removed.
pub type Alteration = (Resource, Vec<(String, Option<String>)>);

/// Sends a request for a resource to the right broker.
fn ask<Q: Request>(
    client: &mut Client,
    broker: Option<i32>,
    request: &Q,
) -> Result<Q::Response, ClientError> {
    match broker {
        Some(broker) => client.call_broker(broker, request),
        None => client.call(request),
    }
}

fn described(resource: &Resource) -> DescribeConfigsResource {
    let (resource_type, name, _) = resource.parts();
    DescribeConfigsResource {
        resource_type,
        resource_name: name.into(),
        configuration_keys: None,
        ..Default::default()
    }
}

/// Returns the configs of each resource.
pub fn describe(
    client: &mut Client,
    resources: &[Resource],
    include_synonyms: bool,
) -> Result<Vec<Vec<Entry>>, ClientError> {
    describe_each(client, resources, include_synonyms)?.into_iter().collect()
}

/// Returns a result for each resource, of which the cluster may refuse some.
pub fn describe_each(
    client: &mut Client,
    resources: &[Resource],
    include_synonyms: bool,
) -> Result<Vec<Result<Vec<Entry>, ClientError>>, ClientError> {
    let options = DescribeConfigsRequest { include_synonyms, ..Default::default() };
    describe_with(client, resources, &options)
}

/// Returns the configs of one resource with their documentation.
pub fn documented(client: &mut Client, resource: Resource) -> Result<Vec<Entry>, ClientError> {
    let options = DescribeConfigsRequest { include_documentation: true, ..Default::default() };
    describe_with(client, &[resource], &options)?.pop().unwrap_or(Err(ClientError::MissingResult))
}

fn describe_with(
    client: &mut Client,
    resources: &[Resource],
    options: &DescribeConfigsRequest,
) -> Result<Vec<Result<Vec<Entry>, ClientError>>, ClientError> {
    let mut by_broker = SortedMap::<Option<i32>, Vec<usize>>::new();
    for (index, resource) in resources.iter().enumerate() {
        by_broker.entry(resource.broker()).or_default().push(index);
    }
    let mut found = vec![Err(ClientError::MissingResult); resources.len()];
    for (broker, indexes) in by_broker {
        let asked = indexes.iter().map(|index| described(&resources[*index]));
        let request = DescribeConfigsRequest { resources: asked.collect(), ..options.clone() };
        let response = client.retry(|client| {
            let response = ask(client, broker, &request)?;
            for result in &response.results {
                if let Err(error) = check(result.error_code, result.error_message.as_ref())
                    && error.may_pass()
                {
                    return Err(error);
                }
            }
            Ok(response)
        })?;
        let results = response.results.iter();
        let results =
            SortedMap::from_iter(results.map(|it| ((it.resource_type, &*it.resource_name), it)));
        for index in indexes {
            let (kind, name, _) = resources[index].parts();
            if let Some(result) = results.get(&(kind, name)) {
                found[index] = check(result.error_code, result.error_message.as_ref())
                    .map(|()| result.configs.clone());
            }
        }
    }
    Ok(found)
}

/// Sets and removes configs of one resource, and waits until the brokers show that.
pub fn alter(
    client: &mut Client,
    resource: &Resource,
    added: &SortedMap<String, String>,
    deleted: &[String],
) -> Result<(), ClientError> {
    let deleted = deleted.iter().map(|key| (key.clone(), None));
    let added = added.iter().map(|(key, value)| (key.clone(), Some(value.clone())));
    let alteration = (resource.clone(), deleted.chain(added).collect());
    alter_each(client, &[alteration], Mode::Run).pop().unwrap_or(Err(ClientError::MissingResult))
}

/// Changes the configs of several topics, or of one other resource, and returns a result for each. After a
/// change it waits until the brokers show it.
pub fn alter_each(
    client: &mut Client,
    alterations: &[Alteration],
    mode: Mode,
) -> Vec<Result<(), ClientError>> {
    let Some((first, changes)) = alterations.first() else { return Vec::new() };
    debug_assert!(alterations.iter().all(|(it, _)| it.broker() == first.broker()));
    // Among controllers, only the active one changes configs, but each has its own loggers.
    let is_local = !client.uses_controllers() || matches!(first, Resource::BrokerLogger(_));
    let broker = first.broker().filter(|_| is_local);
    let changes_address = changes.iter().any(|(key, _)| key == "advertised.listeners");
    let count = alterations.len();
    let results = send_all(client, count, ALTERED_PER_REQUEST, mode, &mut |client, left| {
        let request = IncrementalAlterConfigsRequest {
            resources: left.iter().map(|index| altered(&alterations[*index])).collect(),
            validate_only: mode == Mode::Preview,
            ..Default::default()
        };
        // A wrong address must not prevent its own repair. Another bootstrap server would refuse.
        let broker = broker.filter(|id| !changes_address || client.broker(*id).is_ok());
        let response = ask(client, broker, &request)?;
        let results = response.responses.into_iter().filter_map(|result| {
            let index = left.iter().find(|it| *alterations[**it].0.name() == *result.resource_name);
            Some((*index?, result.error_code, result.error_message))
        });
        Ok(Response { throttle_time_ms: response.throttle_time_ms, results: results.collect() })
    });
    // Brokers apply changes in their order, so the last one stands for all.
    let last = alterations.iter().zip(&results).rfind(|(_, result)| result.is_ok());
    if let Some((alteration, _)) = last.filter(|_| mode != Mode::Preview) {
        wait_for(client, alteration);
    }
    results
}

fn altered((resource, changes): &Alteration) -> AlterConfigsResource {
    let config = |(key, value): &(String, Option<String>)| AlterableConfig {
        name: key.as_str().into(),
        config_operation: if value.is_some() { SET } else { DELETE },
        value: Some(value.as_deref().unwrap_or_default().into()),
        ..Default::default()
    };
    let (resource_type, name, _) = resource.parts();
    AlterConfigsResource {
        resource_type,
        resource_name: name.into(),
        configs: changes.iter().map(config).collect(),
        ..Default::default()
    }
}

fn wait_for(client: &mut Client, (resource, changes): &Alteration) {
    // A node changes its loggers itself, before it responds.
    if matches!(resource, Resource::BrokerLogger(_)) {
        return;
    }
    let configuration_keys = Some(changes.iter().map(|(key, _)| key.as_str().into()).collect());
    let resources = vec![DescribeConfigsResource { configuration_keys, ..described(resource) }];
    let request = DescribeConfigsRequest { resources, ..Default::default() };
    let shows = |entries: &[Entry], (key, value): &(String, Option<String>)| {
        let entry = entries.iter().find(|it| *it.name == **key && resource.owns(it));
        match (entry, value) {
            // A password is described without its value.
            (Some(entry), Some(value)) => {
                entry.value.as_deref().is_none_or(|described| is_same_value(described, value))
            }
            (entry, value) => entry.is_none() && value.is_none(),
        }
    };
    client.wait_until_visible_on(resource.broker(), &request, &|response| {
        let mut results = response.results.iter().filter(|result| result.error_code == 0);
        results.all(|result| changes.iter().all(|change| shows(&result.configs, change)))
    });
}
