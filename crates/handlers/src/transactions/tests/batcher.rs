//! Markers and verifications on their way to another broker.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::batcher::{Batcher, Entry};
use ottla_broker::entries::{MarkerEntry, VerificationEntry};
use ottla_broker::markers::Marker;
use ottla_metadata::cluster::{Endpoint, SecurityProtocol};
use ottla_network::client::NodeClients;
use ottla_network::client::mock::MockNode;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnRequest;
use ottla_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnResponse, AddPartitionsToTxnResult,
};
use ottla_protocol::messages::write_txn_markers_request::WriteTxnMarkersRequest;
use ottla_records::control::EndTransactionMarker;
use ottla_system::sys::clock::{sleep, within};
use ottla_types::TopicPartition;
use tokio::task::{JoinHandle, JoinSet};

use super::super::gather::{MAX_STALL, gather};
use super::super::{add_partitions_to_txn, producer, write_txn_markers};

const TIMEOUT: Duration = Duration::from_secs(30);
const REPLICATION: Duration = Duration::from_millis(10);
const WRITTEN: Option<ErrorCode> = Some(ErrorCode::None);

fn batcher<E: Entry>(node: &Arc<MockNode>) -> Arc<Batcher<E>> {
    Batcher::new(NodeClients::new(node.clone(), "me".to_owned(), TIMEOUT), TIMEOUT)
}

fn send<E: Entry>(
    batcher: &Arc<Batcher<E>>,
    entries: Vec<E>,
) -> JoinHandle<Vec<Option<E::Outcome>>> {
    let (batcher, security_protocol) = (Arc::clone(batcher), SecurityProtocol::Plaintext);
    let to = Endpoint { listener: "L".into(), host: "host".into(), port: 1, security_protocol };
    tokio::spawn(async move { batcher.send(&to, entries).await })
}

/// Differs between producers, so that a result for the wrong one shows.
fn result_for(id: i64) -> ErrorCode {
    if id % 7 == 6 { ErrorCode::InvalidProducerEpoch } else { ErrorCode::None }
}

/// A leader on which the topic "stuck" is not replicated. As in Kafka, results have no order.
fn leader() -> Arc<MockNode> {
    MockNode::new(|request: WriteTxnMarkersRequest| async move {
        let entries = write_txn_markers::entries(&request);
        assert!(entries.len() <= 500);
        let errors = gather(entries, |MarkerEntry { marker, partition }| async move {
            sleep(if &*partition.topic == "stuck" { TIMEOUT * 2 } else { REPLICATION }).await;
            result_for(marker.producer.id.0)
        });
        let mut response = write_txn_markers::response(&request, errors.await);
        response.markers.reverse();
        Some(response)
    })
}

fn marker(id: i32, topic: &str, partition: i32) -> MarkerEntry {
    let end = EndTransactionMarker { committed: true, coordinator_epoch: 0 };
    let producer = producer(&"".into(), id.into(), 0).producer;
    let marker = Marker { producer, end, transaction_version: 2 };
    MarkerEntry { marker, partition: TopicPartition::new(topic, partition) }
}

#[tokio::test(start_paused = true)]
async fn markers_of_many_transactions_share_requests_and_connections() {
    let node = leader();
    let batcher = batcher(&node);
    let markers = |id| vec![marker(id, "a", id % 20), marker(id, "b", id % 30)];
    let sent: Vec<_> = (0..1500).map(|id| send(&batcher, markers(id))).collect();
    for (id, sent) in (0..).zip(sent) {
        assert_eq!(sent.await.unwrap(), [Some(result_for(id)); 2]);
    }
    assert!(node.connections() <= 4 && node.requests() <= 15, "{node:?}");
}

#[tokio::test(start_paused = true)]
async fn a_stuck_partition_delays_only_the_first_markers_of_others() {
    let batcher = batcher(&leader());
    let first = send(&batcher, vec![marker(0, "stuck", 0), marker(0, "a", 0)]);
    let first = within(MAX_STALL + REPLICATION * 2, first).await.unwrap().unwrap();
    assert_eq!(first, [Some(ErrorCode::RequestTimedOut), WRITTEN]);
    send(&batcher, vec![marker(0, "stuck", 0)]);
    let mut both = JoinSet::new();
    for id in (1..100).map(|number| number * 7) {
        both.spawn(send(&batcher, vec![marker(id, "stuck", 0), marker(id, "a", 0)]));
        let other = send(&batcher, vec![marker(id + 1, "a", 0)]);
        assert_eq!(within(REPLICATION * 3, other).await.unwrap().unwrap(), [WRITTEN]);
    }
    for outcomes in both.join_all().await {
        assert_eq!(outcomes.unwrap(), [None, WRITTEN]);
    }
}

#[tokio::test(start_paused = true)]
async fn partitions_that_are_known_to_stall_share_one_connection() {
    let batcher = batcher(&leader());
    let all = (0..10).map(|partition| marker(0, "stuck", partition)).chain([marker(0, "a", 0)]);
    let first = send(&batcher, all.collect());
    send(&batcher, vec![marker(1, "stuck", 0)]);
    first.await.unwrap();
    for partition in 0..10 {
        send(&batcher, vec![marker(0, "stuck", partition)]);
    }
    let other = send(&batcher, vec![marker(2, "a", 0)]);
    assert_eq!(within(REPLICATION * 2, other).await.unwrap().unwrap(), [WRITTEN]);
}

#[tokio::test(start_paused = true)]
async fn the_marker_of_a_coordinator_that_has_ended_is_not_sent() {
    let node = leader();
    let batcher = batcher(&node);
    let sent = [0, 1].map(|id| send(&batcher, vec![marker(id, "a", 0)]));
    sleep(REPLICATION / 2).await;
    sent.iter().for_each(JoinHandle::abort);
    sleep(TIMEOUT).await;
    assert_eq!(node.requests(), 1);
    assert_eq!(send(&batcher, vec![marker(2, "a", 0)]).await.unwrap(), [WRITTEN]);
}

#[tokio::test(start_paused = true)]
async fn the_queue_of_a_partition_is_limited() {
    let markers = (0..10_001).map(|id| marker(id, "a", 0)).chain([marker(0, "b", 0)]);
    let outcomes = send(&batcher(&leader()), markers.collect()).await.unwrap();
    assert_eq!(outcomes[9999..], [WRITTEN, None, WRITTEN]);
}

#[tokio::test(start_paused = true)]
async fn verifications_share_requests_unless_their_transactional_id_is_the_same() {
    let node = MockNode::new(|request: AddPartitionsToTxnRequest| async move {
        sleep(REPLICATION).await;
        let results = request.transactions.iter().rev().map(|it| {
            let errors = vec![result_for(it.producer_id)];
            AddPartitionsToTxnResult {
                transactional_id: it.transactional_id.clone(),
                topic_results: add_partitions_to_txn::results(&it.topics, errors),
                ..Default::default()
            }
        });
        let results_by_transaction = results.collect();
        Some(AddPartitionsToTxnResponse { results_by_transaction, ..Default::default() })
    });
    let batcher = batcher(&node);
    let entry = |id: i64| VerificationEntry {
        shard: TopicPartition::new("shards", 0),
        who: producer(&format!("t{}", id % 50).into(), id, 0),
        verify_only: true,
        partitions: vec![TopicPartition::new("a", 0)],
    };
    let sent: Vec<_> = (0..100).map(|id| send(&batcher, vec![entry(id)])).collect();
    for (id, sent) in (0..).zip(sent) {
        assert_eq!(sent.await.unwrap(), [Some(vec![result_for(id)])]);
    }
    assert_eq!((node.connections(), node.requests()), (1, 3));
}
