//! Rules of failures on demand in a cluster.

use std::time::Duration;

use ottla_broker::metrics::Fetcher;
use ottla_system::testing::attempts;

use crate::faults::{Effect, Faults, Rule};
use crate::testing::secured::SecuredCluster;

#[test]
fn requests_of_nodes_are_exempt_and_a_forwarded_one_counts_once() {
    let cluster = SecuredCluster::start(&[("ottla.faults.enable", "true")]);
    let nodes = [1, 2].map(|id| cluster.node(id).faults().unwrap());
    for faults in &nodes {
        let rule = Rule::new("CreateTopics", Effect::error("POLICY_VIOLATION")).topic("refused");
        faults.add_rule(rule).unwrap();
        faults
            .add_rule(Rule::new("CreateTopics", Effect::Delay(Duration::from_millis(1))))
            .unwrap();
        for api in ["Fetch", "ListOffsets", "OffsetForLeaderEpoch"] {
            faults.add_rule(Rule::new(api, Effect::Disconnect)).unwrap();
        }
    }
    assert_eq!(cluster.tool("admin", &[], "topics --create --topic refused").0, 1);
    cluster.administer("topics --create --topic copied --replica-assignment 1:2");
    let fetches = || cluster.node(1).parts().requests.fetches();
    assert!(attempts().any(|()| fetches().contains_key(&Fetcher::Follower)));
    let hits = |at: usize| nodes.iter().map(|faults| faults.rules()[at].hits).sum::<u64>();
    assert_eq!([0, 1, 2, 3, 4].map(hits), [1, 1, 0, 0, 0]);
    let requests = Vec::from_iter(nodes.iter().flat_map(Faults::requests));
    assert!(requests.iter().all(|it| it.client_id == requests[0].client_id), "{requests:?}");
}
