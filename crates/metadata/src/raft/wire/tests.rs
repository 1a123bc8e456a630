//! What one node encodes, another one reads.

use std::time::Duration;

use ottla_types::Offset;

use super::*;
use crate::raft::node::{FetchRequest, Found, Request, VoteRequest};
use crate::raft::{ReplicaKey, SnapshotId, VoterEndpoint};

const CLUSTER: &str = "4L6g3nShT-eMCtK--X86sw";

fn key(id: i32) -> ReplicaKey {
    ReplicaKey { id: BrokerId(id), directory: Some(DirectoryId::from_u128(7 << id)) }
}

fn answer(error: ErrorCode, body: Body) -> Answer {
    let response = Response { error, epoch: LeaderEpoch(6), leader: Some(BrokerId(2)), body };
    Answer { response, data: Bytes::new(), leader_address: Some(("host".to_owned(), 9093)) }
}

#[test]
fn requests_round_trip() {
    let vote = VoteRequest {
        candidate: key(1),
        epoch: LeaderEpoch(6),
        last_epoch: LeaderEpoch(5),
        log_end: Offset(77),
        pre_vote: true,
        voter: key(2),
    };
    let read = read_vote_request(&vote_request(CLUSTER, &vote), CLUSTER, key(2));
    assert_eq!(read, Ok(Request::Vote(vote)));

    let endpoint =
        VoterEndpoint { name: "CONTROLLER".to_owned(), host: "host".to_owned(), port: 9093 };
    let leader = (BrokerId(1), LeaderEpoch(6));
    let other = VoterEndpoint { name: "OTHER".to_owned(), port: 1, ..endpoint.clone() };
    let request = begin_request(CLUSTER, leader, key(2), &[other, endpoint]);
    let expected = Request::BeginEpoch { leader: leader.0, epoch: leader.1, voter: key(2) };
    let address = Some(("host".to_owned(), 9093));
    assert_eq!(
        read_begin_request(&request, CLUSTER, key(2), "CONTROLLER"),
        Ok((expected, address))
    );

    let successors = vec![key(3), key(2)];
    let request = end_request(CLUSTER, leader, &successors);
    let expected = Request::EndEpoch { leader: leader.0, epoch: leader.1, successors };
    assert_eq!(read_end_request(&request, CLUSTER), Ok(expected));

    let fetch = FetchRequest {
        replica: key(3),
        epoch: LeaderEpoch(6),
        offset: Offset(77),
        last_epoch: LeaderEpoch(5),
        high_watermark: Offset(70),
        max_wait: Duration::from_millis(500),
    };
    let request = fetch_request(CLUSTER, &fetch, 1000);
    let read = read_fetch_request(&request, CLUSTER, Duration::MAX);
    assert_eq!(read, Ok(Request::Fetch(fetch)));

    let id = SnapshotId { end_offset: Offset(50), epoch: LeaderEpoch(4) };
    let request = snapshot_request(CLUSTER, key(3), LeaderEpoch(6), (id, 9), 1000);
    let (replica, epoch) = (key(3), LeaderEpoch(6));
    let expected = Request::FetchSnapshot { replica, epoch, id, position: 9 };
    assert_eq!(read_snapshot_request(&request, CLUSTER), Ok(expected));
}

#[test]
fn responses_round_trip() {
    for vote in [true, false] {
        let given = answer(ErrorCode::None, Body::Vote(vote));
        assert_eq!(read_vote_response(&vote_response(&given)), given);
    }
    let id = SnapshotId { end_offset: Offset(50), epoch: LeaderEpoch(4) };
    let diverging = Found::Diverging { epoch: LeaderEpoch(3), end: Offset(40) };
    for found in [Found::Nothing, Found::Records(Offset(77)), diverging, Found::Snapshot(id)] {
        let mut given = answer(ErrorCode::None, Body::Fetch { high_watermark: Offset(70), found });
        if matches!(found, Found::Records(_)) {
            given.data = Bytes::from_static(b"records");
        }
        let response = fetch_response(&given, Offset(50));
        assert_eq!(read_fetch_response(response, Offset(77)), given);
    }
    let mut given = answer(ErrorCode::None, Body::Snapshot { id, position: 9, len: 4, size: 99 });
    given.data = Bytes::from_static(b"part");
    assert_eq!(read_snapshot_response(snapshot_response(&given)), given);
}

#[test]
fn a_request_of_another_cluster_is_refused() {
    let request = end_request("other", (BrokerId(1), LeaderEpoch(6)), &[]);
    let error = read_end_request(&request, CLUSTER).unwrap_err();
    assert_eq!(error, ErrorCode::InconsistentClusterId);
    let response = end_response(&Answer::refused(error));
    assert_eq!(read_end_response(&response), Answer::refused(error));
}
