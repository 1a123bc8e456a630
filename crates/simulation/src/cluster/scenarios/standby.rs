//! Requests that arrive at a controller which is not the active one.

use ottla_protocol::apis::ListenerKind;
use ottla_protocol::messages::allocate_producer_ids_request::AllocateProducerIdsRequest;
use ottla_protocol::messages::alter_configs_request::{AlterConfigsRequest, AlterConfigsResource};
use ottla_protocol::messages::alter_partition_request::AlterPartitionRequest;
use ottla_protocol::messages::assign_replicas_to_dirs_request::AssignReplicasToDirsRequest;
use ottla_protocol::messages::broker_heartbeat_request::BrokerHeartbeatRequest;
use ottla_protocol::messages::broker_registration_request::BrokerRegistrationRequest;
use ottla_protocol::messages::controller_registration_request::ControllerRegistrationRequest;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use ottla_protocol::messages::incremental_alter_configs_request as incremental;
use ottla_protocol::{ErrorCode, Request};

use super::*;

impl World {
    pub(super) fn ask_standby<Q>(&mut self, version: i16, request: Q) -> Q::Response
    where
        Q: Request + Send + Sync + 'static,
        Q::Response: Send + 'static,
    {
        let id = self.standby();
        let connection = Connection::to(ListenerKind::Controller, &self.parts(id), 1);
        self.on(id, async move { connection.call(version, &request).await }).unwrap()
    }
}

#[test]
fn a_standby_passes_no_request_on() {
    let mut world = World::idle();
    let topic = CreatableTopic { name: "new".into(), ..Default::default() };
    let creation = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let errors = [
        world.ask_standby(0, AllocateProducerIdsRequest::default()).error_code,
        world.ask_standby(3, AlterPartitionRequest::default()).error_code,
        world.ask_standby(0, AssignReplicasToDirsRequest::default()).error_code,
        world.ask_standby(1, BrokerHeartbeatRequest::default()).error_code,
        world.ask_standby(3, BrokerRegistrationRequest::default()).error_code,
        world.ask_standby(0, ControllerRegistrationRequest::default()).error_code,
        world.ask_standby(7, creation).topics[0].error_code,
    ];
    assert_eq!(errors, [ErrorCode::NotController.code(); 7]);
}

#[test]
fn a_standby_passes_no_change_of_settings_on() {
    const TOPIC: i8 = 2;
    let mut world = World::idle();
    let (resource_type, name) = (TOPIC, || "kept".into());
    let resources =
        vec![AlterConfigsResource { resource_type, resource_name: name(), ..Default::default() }];
    let whole = AlterConfigsRequest { resources, ..Default::default() };
    let resources = vec![incremental::AlterConfigsResource {
        resource_type,
        resource_name: name(),
        ..Default::default()
    }];
    let part = incremental::IncrementalAlterConfigsRequest { resources, ..Default::default() };
    let errors = [
        world.ask_standby(2, whole).responses[0].error_code,
        world.ask_standby(1, part).responses[0].error_code,
    ];
    assert_eq!(errors, [ErrorCode::NotController.code(); 2]);
}
