//! Nodes that take each other for older releases of Kafka, as during an upgrade.

use ottla_protocol::apis::Api;
use ottla_protocol::messages::api_versions_request::ApiVersionsRequest;
use ottla_protocol::messages::api_versions_response::ApiVersionsResponse;
use ottla_protocol::messages::describe_quorum_request::DescribeQuorumRequest;
use ottla_protocol::messages::describe_quorum_response::DescribeQuorumResponse;
use ottla_protocol::messages::elect_leaders_request::ElectLeadersRequest;
use ottla_protocol::messages::elect_leaders_response::ElectLeadersResponse;
use ottla_protocol::{ErrorCode, Message};

use super::super::deployment::Quorum;
use super::super::releases::{KAFKA_3_3, KAFKA_3_9, Release};
use super::warnings::warnings_of;
use super::*;

impl World {
    /// Three nodes with topics, and the features of a release. Each has two log directories.
    fn formatted_by(version: &str) -> Self {
        let mut deployment = Deployment::small(Planted::Nothing);
        deployment.quorum = Quorum::Static;
        deployment.release = Some(version.to_owned());
        // These releases have no eligible leader replicas, without which no higher minimum is kept.
        deployment.settings.insert("min.insync.replicas".into(), "1".into());
        deployment.nodes.iter_mut().for_each(|node| node.log_dirs.push("/second".to_owned()));
        let mut world = Self::deploy(0, deployment);
        world.start_nodes();
        world
    }

    fn restart_all_as(&mut self, release: Option<Release>) {
        self.network.pose_as(release);
        for id in 1..=NODES {
            self.host(id).stop();
            self.expect_within(15_000, |world| world.process(id).is_none());
            self.start(id);
            self.wait_until(Self::check_health);
        }
    }

    fn ask<Q, R>(&mut self, id: i32, version: i16, request: Q) -> Option<R>
    where
        Q: Message + Send + Sync + 'static,
        R: Message + Send + 'static,
    {
        let connection = Connection::new(&self.parts(id), 1);
        self.on(id, async move { connection.call(version, &request).await })
    }

    fn newest_offered(&mut self, id: i32, api: Api) -> Option<i16> {
        let offer: ApiVersionsResponse = self.ask(id, 0, ApiVersionsRequest::default()).unwrap();
        offer.api_keys.iter().find(|it| it.api_key == api.key()).map(|it| it.max_version)
    }
}

#[test]
fn clients_are_served_among_older_nodes() {
    for (version, release) in [("3.3", KAFKA_3_3), ("3.9", KAFKA_3_9)] {
        let mut world = World::formatted_by(version);
        // The second one needs `transaction.version` 2.
        world.applications.transactional.truncate(1);
        let mut warnings = warnings_of(|| {
            world.restart_all_as(Some(release));
            world.spawn_clients();
            world.expect_progress();
            world.restart_all_as(Some(release));
            world.expect_progress();
            world.settle();
            world.compare();
        });
        warnings.retain(|line| line.contains("Cannot encode"));
        assert_eq!(warnings, [""; 0], "{version}");
    }
}

#[test]
fn a_broker_offers_only_what_its_controller_supports() {
    let mut world = World::formatted_by("3.3");
    world.restart_all_as(Some(KAFKA_3_3));
    let id = world.standby();
    let mut describe = |version| -> Option<DescribeQuorumResponse> {
        world.ask(id, version, DescribeQuorumRequest::default())
    };
    assert_eq!([2, 1].map(|version| describe(version).is_some()), [false, true]);
    let apis = [Api::DescribeQuorum, Api::AddRaftVoter, Api::Fetch];
    let newest = apis.map(|api| Some(*api.advertised().end()));
    assert_eq!(apis.map(|api| world.newest_offered(id, api)), [Some(1), None, newest[2]]);

    world.network.pose_as(None);
    let active = world.controller();
    world.end(active);
    world.run(Duration::from_secs(10));
    assert_eq!(apis.map(|api| world.newest_offered(id, api)), newest);
}

#[test]
fn a_broker_stops_if_the_controller_cannot_learn_of_a_failed_directory() {
    for (version, stops) in [("3.6", true), ("3.7", false)] {
        let mut world = World::formatted_by(version);
        let parts = world.parts(1);
        let second = &parts.log_store.directories()[1];
        second.health().fail(second.path(), &std::io::Error::other("it burns"));
        drop(parts);
        world.run(Duration::from_secs(10));
        assert_eq!(world.process(1).is_none(), stops, "{version}");
    }
}

#[test]
fn the_first_version_of_an_election_has_its_error_in_each_partition() {
    let mut world = World::idle();
    let request = ElectLeadersRequest { topic_partitions: None, ..Default::default() };
    let response: ElectLeadersResponse = world.ask_standby(0, request);
    let first = &response.replica_election_results[0].partition_result[0];
    assert_eq!(first.error_code, ErrorCode::NotController.code());
    let nothing = ElectLeadersRequest { topic_partitions: Some(Vec::new()), ..Default::default() };
    let response: ElectLeadersResponse = world.ask_standby(0, nothing);
    assert!(response.replica_election_results.is_empty());
}
