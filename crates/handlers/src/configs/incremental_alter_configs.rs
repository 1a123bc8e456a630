//! IncrementalAlterConfigs: sets and deletes single settings, appends to lists and subtracts from
//! them (KIP-339).

use ottla_broker::events::{Event, RefusedSettings};
use ottla_config::Scope;
use ottla_logging::loggers::loggers;
use ottla_metadata::cluster::{ConfigResource, ResourceType};
use ottla_metadata::controller::{AlterSettings, IncrementalAlterConfigs, Results, SettingChange};
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_protocol::messages::incremental_alter_configs_response::{
    AlterConfigsResourceResponse, IncrementalAlterConfigsResponse,
};
use ottla_protocol::{ApiError, ErrorCode};
use ottla_security::acl::Operation;

use super::alter_loggers::alter_loggers;
use super::alteration::{
    after_changes, check_broker_name, check_cordoned_at_controller, check_dynamic, check_keys,
    controller_resource,
};
use super::each_resource::{each_resource, in_order};
use super::rights::authorize;
use super::{dynamic_sasl, seed_keys};
use crate::controller_call::code_and_text;
use crate::{RequestContext, forwarding};

/// The operation that deletes a setting and needs no value.
const DELETE: i8 = 1;

/// Changes settings, or only validates the request.
pub async fn handle(
    context: &RequestContext<'_>,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let results = each_resource(
        context,
        &request.resources,
        |resource| (resource.resource_type, resource.resource_name.clone()),
        |resource| command(context, resource, request.validate_only),
        |wanted| ask(context, wanted, request.validate_only),
    )
    .await;
    let responses = request.resources.into_iter().zip(results).map(|(resource, result)| {
        if let Err(error) = &result {
            let settings = resource.configs.iter().map(|it| {
                (&*it.name, it.value.as_deref().filter(|_| it.config_operation != DELETE))
            });
            context.emit(|| {
                Event::SettingsRefused(RefusedSettings {
                    kind: resource.resource_type,
                    name: &resource.resource_name,
                    settings: settings.collect(),
                    error: error.code,
                })
            });
        }
        let (error_code, error_message) = code_and_text(&result);
        AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name,
            ..Default::default()
        }
    });
    IncrementalAlterConfigsResponse { responses: responses.collect(), ..Default::default() }
}

/// Passes changes to the active controller, here or on another node.
async fn ask(
    context: &RequestContext<'_>,
    wanted: Vec<(AlterSettings, AlterConfigsResource)>,
    validate_only: bool,
) -> Result<Results<()>, ApiError> {
    let controller = &context.broker.controller;
    let (commands, resources): (Vec<_>, Vec<_>) = wanted.into_iter().unzip();
    let request = IncrementalAlterConfigsRequest { resources, validate_only, ..Default::default() };
    let Some(response) = forwarding::ask(context, &request).await? else {
        return controller
            .submit(IncrementalAlterConfigs { resources: commands, validate_only })
            .await;
    };
    let named = request.resources.into_iter().map(|one| (one.resource_type, one.resource_name));
    let answers = response.responses.into_iter();
    let answers = answers
        .map(|one| ((one.resource_type, one.resource_name), one.error_code, one.error_message));
    Ok(in_order(named, answers))
}

fn command(
    context: &RequestContext<'_>,
    resource: &AlterConfigsResource,
    validate_only: bool,
) -> Result<Option<(AlterSettings, AlterConfigsResource)>, ApiError> {
    let keys = resource.configs.iter();
    check_keys(keys.map(|c| (&*c.name, c.config_operation == DELETE || c.value.is_some())))?;
    let name = &*resource.resource_name;
    if resource.resource_type == ResourceType::BrokerLogger.code() {
        let operation = match context.is_for_controller() {
            true => Operation::ClusterAction,
            false => Operation::AlterConfigs,
        };
        authorize(context, operation, (resource.resource_type, name))?;
        alter_loggers(loggers(), resource, context.broker.node_id, validate_only)?;
        return Ok(None);
    }
    let kind = controller_resource(resource.resource_type)?;
    authorize(context, Operation::AlterConfigs, (resource.resource_type, name))?;
    seed_keys::check(context, resource.configs.iter().map(|c| &*c.name))?;
    let changes = resource.configs.iter().map(change).collect::<Result<Vec<_>, _>>()?;
    let target = ConfigResource::new(kind, name);
    if kind == ResourceType::Broker && !context.is_for_controller() {
        check_broker_name(name, context.broker.node_id)?;
        let image = context.image();
        let mut before = image.settings(&target).map_or_default(|it| (**it).clone());
        // What Kafka 3 has left is ignored, and must not block the change of another key.
        let behavior = context.broker.config.current().behavior();
        before.retain(|key, value| !behavior.needs_kafka3(Scope::Broker, key, value));
        let after = after_changes(&before, &changes)?;
        check_dynamic(&after, name.is_empty(), context.broker)?;
    } else if kind == ResourceType::Broker && !context.is_forwarded {
        let image = context.broker.controller.image();
        for (key, change) in &changes {
            if let SettingChange::Set(value) | SettingChange::Append(value) = change {
                check_cordoned_at_controller(image.settings(&target), key, value)?;
            }
        }
        dynamic_sasl::check_changes(&changes, &target, context.broker)?;
    }
    Ok(Some((AlterSettings { resource: target, changes }, resource.clone())))
}

fn change(config: &AlterableConfig) -> Result<(String, SettingChange), ApiError> {
    let value = config.value.as_deref().unwrap_or_default().to_owned();
    let change = match config.config_operation {
        0 => SettingChange::Set(value),
        DELETE => SettingChange::Delete,
        2 => SettingChange::Append(value),
        3 => SettingChange::Subtract(value),
        other => {
            let text = format!("Unknown operations type {other}");
            return Err(ApiError::new(ErrorCode::InvalidRequest, text));
        }
    };
    Ok((config.name.to_string(), change))
}
