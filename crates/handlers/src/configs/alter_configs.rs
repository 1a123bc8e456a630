//! AlterConfigs: replaces all settings of a resource. Older clients use it instead of
//! IncrementalAlterConfigs.

use ottla_broker::events::{Event, RefusedSettings};
use ottla_metadata::cluster::{ConfigResource, ResourceType};
use ottla_metadata::controller::{AlterConfigs, ReplaceSettings, Results};
use ottla_protocol::ApiError;
use ottla_protocol::messages::alter_configs_request::{AlterConfigsRequest, AlterConfigsResource};
use ottla_protocol::messages::alter_configs_response::{
    AlterConfigsResourceResponse, AlterConfigsResponse,
};
use ottla_security::acl::Operation;

use super::alteration::{
    check_broker_name, check_cordoned_at_controller, check_dynamic, check_keys, controller_resource,
};
use super::each_resource::{each_resource, in_order};
use super::rights::authorize;
use super::{dynamic_sasl, seed_keys};
use crate::controller_call::code_and_text;
use crate::{RequestContext, forwarding};

/// Replaces settings, or only validates the request.
pub async fn handle(
    context: &RequestContext<'_>,
    request: AlterConfigsRequest,
) -> AlterConfigsResponse {
    let results = each_resource(
        context,
        &request.resources,
        |resource| (resource.resource_type, resource.resource_name.clone()),
        |resource| command(context, resource).map(Some),
        |wanted| ask(context, wanted, request.validate_only),
    )
    .await;
    let responses = request.resources.into_iter().zip(results).map(|(resource, result)| {
        if let Err(error) = &result {
            let settings = resource.configs.iter().map(|it| (&*it.name, it.value.as_deref()));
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
    AlterConfigsResponse { responses: responses.collect(), ..Default::default() }
}

/// Passes changes to the active controller, here or on another node.
async fn ask(
    context: &RequestContext<'_>,
    wanted: Vec<(ReplaceSettings, AlterConfigsResource)>,
    validate_only: bool,
) -> Result<Results<()>, ApiError> {
    let controller = &context.broker.controller;
    let (commands, resources): (Vec<_>, Vec<_>) = wanted.into_iter().unzip();
    let request = AlterConfigsRequest { resources, validate_only, ..Default::default() };
    let Some(response) = forwarding::ask(context, &request).await? else {
        return controller.submit(AlterConfigs { resources: commands, validate_only }).await;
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
) -> Result<(ReplaceSettings, AlterConfigsResource), ApiError> {
    check_keys(resource.configs.iter().map(|c| (&*c.name, c.value.is_some())))?;
    let kind = controller_resource(resource.resource_type)?;
    let name = &*resource.resource_name;
    authorize(context, Operation::AlterConfigs, (resource.resource_type, name))?;
    seed_keys::check(context, resource.configs.iter().map(|c| &*c.name))?;
    let target = ConfigResource::new(kind, name);
    let pairs = resource.configs.iter();
    let settings: Vec<(String, String)> =
        pairs.filter_map(|c| Some((c.name.to_string(), c.value.as_ref()?.to_string()))).collect();
    let after = settings.iter().map(|(key, value)| (key.as_str().into(), value.as_str().into()));
    if kind == ResourceType::Broker && !context.is_for_controller() {
        check_broker_name(name, context.broker.node_id)?;
        check_dynamic(&after.collect(), name.is_empty(), context.broker)?;
    } else if kind == ResourceType::Broker && !context.is_forwarded {
        let image = context.broker.controller.image();
        for (key, value) in &settings {
            check_cordoned_at_controller(image.settings(&target), key, value)?;
        }
        dynamic_sasl::check(&after.collect(), &target, context.broker)?;
    }
    let wanted = ReplaceSettings { resource: target, settings };
    Ok((wanted, resource.clone()))
}
