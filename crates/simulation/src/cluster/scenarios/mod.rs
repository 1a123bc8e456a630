//! Single events in a simulated cluster that is otherwise undisturbed.

mod absent_replicas;
mod crashes;
mod damage;
mod damaged_metadata;
mod empty_epochs;
mod held_changes;
mod lost_replicas;
mod older_nodes;
mod proxies;
mod replicas;
mod standby;
mod throttles;
mod tombstones;
mod waits;
mod warnings;

use ottla_coordinator::GROUP_TOPIC;
use ottla_coordinator::transaction::Cluster as _;
use ottla_metadata::cluster::ConfigResource;
use ottla_metadata::controller::{
    AlterReassignments, AlterSettings, Controller, CreatePartitions, CreateTopic, CreateTopics,
    DeleteTopics, ElectLeaders, ElectionKind, FenceBroker, IncrementalAlterConfigs, NewPartitions,
    PartitionRef, Reassignment, RegisterBroker, SettingChange, TopicRef,
};
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_protocol::messages::remove_raft_voter_request::RemoveRaftVoterRequest;

use super::host::{NODES, QUANTUM};
use super::*;
use crate::clients::{Batch, Member, consume, fetch_offset};
use crate::model::{Kind, Record};

impl World {
    /// Three nodes with topics and without clients.
    fn idle() -> Self {
        let mut world = Self::new(0, Planted::Nothing);
        world.start_nodes();
        world.run(Duration::from_secs(1));
        world
    }

    /// Runs until something holds, which it must within so many milliseconds.
    #[track_caller]
    fn expect_within(&mut self, millis: u64, holds: impl Fn(&Self) -> bool) {
        let end = self.now + Duration::from_millis(millis);
        while !holds(self) {
            assert!(self.now < end, "not within {millis} ms");
            self.step();
        }
    }

    /// A node that is not the active controller.
    fn standby(&self) -> i32 {
        self.controller() % NODES + 1
    }

    fn is_fenced(&self, id: i32) -> bool {
        self.brokers.image().broker(BrokerId(id)).unwrap().fenced
    }

    /// Runs a task in the process of a node, and returns its result.
    fn on<T: Send + 'static>(
        &mut self,
        id: i32,
        task: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let task = self.host(id).process.as_ref().unwrap().timeline.runtime.spawn(task);
        self.expect_within(10_000, |_| task.is_finished());
        self.clients.runtime.block_on(task).unwrap()
    }

    fn parts(&self, id: i32) -> Arc<BrokerParts> {
        self.hosts[id as usize - 1].process.as_ref().unwrap().parts.clone()
    }
}

#[test]
fn a_coordinator_gets_producer_ids_without_a_request() {
    World::idle().expect_within(200, |it| it.parts(1).producer_ids.new_producer_id().is_some());
}

#[test]
fn a_controlled_shutdown_does_not_wait_for_periodic_heartbeats() {
    let mut world = World::idle();
    let id = world.standby();
    world.host(id).stop();
    world.expect_within(300, |world| world.hosts[id as usize - 1].process.is_none());
    assert!(world.is_fenced(id));
}

#[test]
fn a_broker_that_was_fenced_by_a_false_alarm_returns_at_once() {
    let mut world = World::idle();
    let (active, id) = (world.controller(), world.standby());
    let controller = world.parts(active).controller.clone();
    let epoch = controller.image().broker(BrokerId(id)).unwrap().epoch;
    world
        .on(
            active,
            async move { controller.submit(FenceBroker { broker: BrokerId(id), epoch }).await },
        )
        .unwrap();
    assert!(world.is_fenced(id));
    world.expect_within(150, |world| !world.is_fenced(id));
}

#[test]
fn a_request_for_the_controller_waits_for_its_successor() {
    let mut world = World::idle();
    let (active, id, begun) = (world.controller(), world.standby(), world.now);
    world.end(active);
    let connection = Connection::new(&world.parts(id), 1);
    let answer = world.on(id, async move { brokers::delete(&connection, "kept").await });
    assert!(answer.unwrap().is_ok());
    assert!(world.now < begun + Duration::from_millis(500));
}

#[test]
fn a_process_that_was_replaced_while_it_stood_still_ends() {
    let mut world = World::idle();
    let (active, id) = (world.controller(), world.standby());
    let until = world.now + Duration::from_secs(11);
    world.host(id).pause(until);
    world.expect_within(10_000, |world| world.is_fenced(id));
    let known = world.brokers.image().broker(BrokerId(id)).unwrap().clone();
    let other = RegisterBroker {
        id: known.id,
        cluster_id: "cluster".into(),
        incarnation_id: world.random.uuid(),
        endpoints: known.endpoints.clone(),
        features: known.features.clone(),
        rack: None,
        directories: vec![world.random.uuid()],
        previous_epoch: -1,
    };
    let controller = world.parts(active).controller.clone();
    world.on(active, async move { controller.submit(other).await }).unwrap();
    world.expect_within(6000, |world| world.hosts[id as usize - 1].process.is_none());
}

#[test]
fn a_second_batch_does_not_overtake_the_first_one_at_a_new_leader() {
    let mut world = World::idle();
    let replicas = world.brokers.image().partition("kept", 0).unwrap().replicas.clone();
    let (old, new) = (replicas[0].0, replicas[1].0);
    let is_stored = |world: &mut World, sequence| {
        let records = vec![Record::default()];
        let batch = Batch { place: (Kind::Kept, 0), sequence, records, transactional_id: None };
        let connection = Connection::new(&world.parts(new), 1);
        let call = async move { connection.call(9, &batch.request((7, 0))).await };
        let response: ProduceResponse = world.on(new, call).unwrap();
        response.responses[0].partition_responses[0].error_code == 0
    };
    assert!(!is_stored(&mut world, 0));
    world.end(old);
    world.expect_within(500, |it| it.parts(new).partitions.get("kept", 0).unwrap().is_leader());
    assert_eq!([1, 0, 1].map(|sequence| is_stored(&mut world, sequence)), [false, true, true]);
}

#[test]
fn the_active_controller_can_be_removed_from_the_voters() {
    let mut world = World::idle();
    let id = world.controller();
    let raft = world.parts(id).controller.raft().unwrap();
    let request = RemoveRaftVoterRequest {
        cluster_id: None,
        voter_id: id,
        voter_directory_id: host::directory(id),
        ..Default::default()
    };
    assert_eq!(world.on(id, async move { raft.remove_raft_voter(&request).await }).error_code, 0);
    world.run(Duration::from_secs(15));
    let quorum = world.parts(world.controller()).controller.quorum().unwrap();
    assert_eq!((quorum.voters.len(), quorum.observers[0].key.id), (2, BrokerId(id)));
    assert!(!world.is_fenced(id));
}

/// Takes a topic through its life with six commands, and counts those that are acknowledged.
async fn administer(controller: Controller, done: Arc<Mutex<usize>>) {
    let (name, at) = (|| "a".to_owned(), || PartitionRef { topic: "a".into(), partition: 0 });
    let count = |is_done: bool| *done.lock() += usize::from(is_done);
    let assignments = vec![(0, [1, 2, 3].map(BrokerId).to_vec())];
    let topic = CreateTopic {
        name: name(),
        partitions: -1,
        replication_factor: -1,
        assignments,
        ..Default::default()
    };
    count(
        controller.submit(CreateTopics { topics: vec![topic], validate_only: false }).await.is_ok(),
    );
    let more = NewPartitions { topic: name(), count: 3, assignments: None };
    count(
        controller
            .submit(CreatePartitions { topics: vec![more], validate_only: false })
            .await
            .is_ok(),
    );
    let changes = vec![("retention.ms".to_owned(), SettingChange::Set("1".to_owned()))];
    let change = AlterSettings { resource: ConfigResource::topic("a"), changes };
    count(
        controller
            .submit(IncrementalAlterConfigs { resources: vec![change], validate_only: false })
            .await
            .is_ok(),
    );
    let moved = Reassignment { at: at(), replicas: Some([3, 2, 1].map(BrokerId).to_vec()) };
    count(
        controller
            .submit(AlterReassignments { wanted: vec![moved], may_change_factor: false })
            .await
            .is_ok(),
    );
    count(
        controller
            .submit(ElectLeaders { kind: ElectionKind::Preferred, partitions: vec![at()] })
            .await
            .is_ok(),
    );
    count(controller.submit(DeleteTopics(vec![TopicRef::Name(name())])).await.is_ok());
}

/// Each step of the simulation compares the metadata of all nodes, too.
#[test]
fn the_active_controller_dies_at_each_moment_of_its_commands() {
    for moment in 0..100 {
        let mut world = World::idle();
        let (id, done) = (world.controller(), Arc::new(Mutex::new(0)));
        let commands = administer(world.parts(id).controller.clone(), done.clone());
        world.host(id).process.as_ref().unwrap().timeline.runtime.spawn(commands);
        world.run(QUANTUM * moment);
        world.end(id);
        world.expect_within(1000, |world| world.is_fenced(id));
        world.start(id);
        world.expect_within(3000, |world| !world.is_fenced(id));
        let (image, done) = (world.brokers.image(), *done.lock());
        let possible = match image.topic("a") {
            None => &[0, 5, 6][..],
            Some(topic) if topic.partitions.len() == 1 => &[0, 1],
            Some(_) if image.settings(&ConfigResource::topic("a")).is_none() => &[1, 2],
            Some(topic) if topic.partitions[0].replicas[0] == BrokerId(1) => &[2, 3],
            Some(_) => &[3, 4, 5],
        };
        assert!(possible.contains(&done), "{done} were acknowledged at moment {moment}");
        if done == 6 {
            return;
        }
    }
    panic!("the commands do not end");
}

#[test]
fn a_coordinator_that_was_replaced_returns_no_stable_offsets() {
    let mut world = World::idle();
    let member = Arc::new(Mutex::new(Member::new(0)));
    let joins =
        world.clients.runtime.spawn(consume(member, world.connection(), world.around.clone()));
    world.run(Duration::from_secs(3));
    joins.abort();
    let leader = |world: &World| world.brokers.image().partition(GROUP_TOPIC, 0).unwrap().leader;
    let old = leader(&world).unwrap();
    let answers = |world: &mut World| {
        let connection = Connection::new(&world.parts(old.0), 1);
        world.on(old.0, async move { fetch_offset((Kind::Kept, 0), &connection).await.is_some() })
    };
    assert!(answers(&mut world));
    (1..=NODES).for_each(|other| world.network.cut(old.0, other, RECOVERY));
    world.expect_within(20_000, |world| leader(world) != Some(old));
    assert!(!answers(&mut world));
}

#[test]
fn a_restarted_node_whose_name_does_not_resolve_yet_is_not_fenced_again() {
    let mut world = World::idle();
    let id = world.controller();
    world.end(id);
    world.network.fail_lookups([id], RECOVERY);
    world.expect_within(3000, |world| world.is_fenced(id));
    world.start(id);
    world.run(Duration::from_secs(15));
    assert_eq!((world.history.fencings, world.is_fenced(id)), (1, false));
}
