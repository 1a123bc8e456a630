//! A broker holds a client's change while no controller is active.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, IncrementalAlterConfigsRequest,
};
use ottla_protocol::messages::incremental_alter_configs_response::IncrementalAlterConfigsResponse;

use super::*;

impl World {
    /// Runs a task on a node whose two peers have ended. After 20 s, one of them starts again.
    fn without_quorum<T: Send + 'static>(
        &mut self,
        id: i32,
        task: impl Future<Output = T> + Send + 'static,
    ) -> T {
        (1..=NODES).filter(|other| *other != id).for_each(|other| self.end(other));
        let task = self.host(id).process.as_ref().unwrap().timeline.runtime.spawn(task);
        self.run(Duration::from_secs(20));
        self.start(id % NODES + 1);
        self.expect_within(10_000, |_| task.is_finished());
        self.clients.runtime.block_on(task).unwrap()
    }
}

#[test]
fn a_change_waits_until_a_lost_quorum_is_back() {
    let mut world = World::idle();
    let id = world.standby();
    let connection = Connection::new(&world.parts(id), 1);
    let deletion = async move { brokers::delete(&connection, "kept").await };
    assert!(world.without_quorum(id, deletion).unwrap().is_ok());
}

#[test]
fn a_change_of_settings_is_made_by_its_own_node_if_that_is_elected() {
    const TOPIC: i8 = 2;
    let is_elected = |seed| {
        let mut world = World::new(seed, Planted::Nothing);
        world.start_nodes();
        world.run(Duration::from_secs(1));
        let id = world.standby();
        let connection = Connection::new(&world.parts(id), 1);
        let resources = vec![AlterConfigsResource {
            resource_type: TOPIC,
            resource_name: "kept".into(),
            ..Default::default()
        }];
        let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
        let response: Option<IncrementalAlterConfigsResponse> =
            world.without_quorum(id, async move { connection.call(1, &request).await });
        assert_eq!(response.unwrap().responses[0].error_code, 0, "seed {seed}");
        world.parts(id).controller.is_active()
    };
    assert!((0..20).any(is_elected));
}

#[test]
fn a_change_outlasts_attempts_that_time_out() {
    let (broker, controller, pause) = (1, 2, Duration::from_secs(8));
    let settings = [("controller.socket.timeout.ms", "2000")];
    let mut world =
        World::deploy(0, Deployment::with_one_controller(2, Planted::Nothing, &settings));
    world.start_nodes();
    let until = world.now + pause;
    world.host(controller).pause(until);
    let connection = Connection::new(&world.parts(broker), 1);
    let answer = world.on(broker, async move { brokers::delete(&connection, "absent").await });
    assert_eq!(answer, Some(ErrorCode::UnknownTopicOrPartition));
}
