//! Examples of deliveries, with the ranges and errors that Kafka returns.

pub mod model;

use std::sync::Arc;

use ottla_protocol::ErrorCode;

use super::AcquireMode::{BatchOptimized, RecordLimit};
use super::*;
use crate::share::state::{PartitionState, StateBatch};

const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

pub(super) const RULES: DeliveryRules = DeliveryRules {
    lock_duration: Duration::from_secs(30),
    delivery_limit: 5,
    max_in_flight: 200,
    allows_renewal: true,
    has_dead_letters: false,
};

pub(super) fn acknowledgement(batches: &[(i64, i64, &[i8])]) -> Option<Acknowledgement> {
    let batches = batches.iter().map(|&(first_offset, last_offset, types)| AcknowledgementBatch {
        first_offset,
        last_offset,
        types,
    });
    Acknowledgement::parse(batches, true)
}

/// The batches that the broker would list.
pub(super) fn read(
    state: &mut SharePartition,
    demand: &Demand<'_>,
    log: &[LogBatch],
) -> Vec<LogBatch> {
    let Some((mut next, through)) = state.wanted(demand).map(|it| it.into_inner()) else {
        return Vec::new();
    };
    let later = &log[log.partition_point(|batch| batch.last_offset < next)..];
    let is_wanted =
        |batch: &&LogBatch| std::mem::replace(&mut next, batch.last_offset + 1) <= through;
    later.iter().take_while(is_wanted).copied().collect()
}

fn stored_batch((first, last, delivery_state, delivery_count): (i64, i64, i8, i16)) -> StateBatch {
    StateBatch {
        first_offset: Offset(first),
        last_offset: Offset(last),
        delivery_state,
        delivery_count,
    }
}

struct Bench {
    state: SharePartition,
    log: Vec<LogBatch>,
    now: Duration,
}

impl Bench {
    fn new(log: &[(i64, i64)]) -> Self {
        Self::recover(log, 0, &[])
    }

    fn recover(log: &[(i64, i64)], start: i64, stored: &[(i64, i64, i8, i16)]) -> Self {
        let batches = stored.iter().copied().map(stored_batch).collect();
        let stored = PartitionState { state_epoch: 1, start_offset: Offset(start), batches };
        let log = log.iter().map(|&(first, last)| LogBatch {
            first_offset: Offset(first),
            last_offset: Offset(last),
            is_aborted: false,
            is_empty: false,
        });
        let state = SharePartition::recover(&stored, LeaderEpoch(0), RULES);
        Self { state, log: log.collect(), now: Duration::ZERO }
    }

    fn fetch_as(
        &mut self,
        member: &str,
        mode: AcquireMode,
        (max_records, batch_size): (i64, i64),
    ) -> Vec<(i64, i64, i16)> {
        let demand = Demand { member: &Arc::from(member), mode, max_records, batch_size };
        let batches = read(&mut self.state, &demand, &self.log);
        let acquired = self.state.acquire(&demand, &batches, self.now);
        acquired.iter().map(|it| (it.first_offset.0, it.last_offset.0, it.delivery_count)).collect()
    }

    fn fetch(&mut self) -> Vec<(i64, i64, i16)> {
        self.fetch_as("a", BatchOptimized, (500, 500))
    }

    fn begin(&mut self, batches: &[(i64, i64, &[i8])]) -> Result<Acknowledged, ErrorCode> {
        let acknowledgement = acknowledgement(batches).unwrap();
        self.state.acknowledge("a", &acknowledgement, self.now).map_err(|error| error.code)
    }

    fn store(&mut self) -> Vec<StateBatch> {
        let write = self.state.take_write().unwrap();
        self.state.finish_write(true);
        write.batches
    }

    fn acknowledge(&mut self, first: i64, last: i64, kind: i8) {
        assert_eq!(self.begin(&[(first, last, &[kind])]), Ok(Acknowledged::AfterWrite));
        self.store();
    }

    fn wait(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
        self.state.expire(self.now);
    }
}

#[test]
fn the_mode_decides_whether_a_batch_is_finished() {
    let mut bench = Bench::new(&[(0, 9), (10, 19), (20, 29), (30, 39), (40, 49), (50, 59)]);
    assert_eq!(bench.fetch_as("a", BatchOptimized, (1, 500)), [(0, 9, 1)]);
    assert_eq!(bench.fetch_as("b", RecordLimit, (13, 1)), [(10, 22, 1)]);
    assert_eq!(bench.fetch_as("c", BatchOptimized, (30, 15)), [(23, 39, 1), (40, 59, 1)]);
    bench.acknowledge(0, 9, RELEASE);
    assert_eq!(bench.fetch_as("b", RecordLimit, (3, 500)), [(0, 2, 2)]);
    assert_eq!(bench.fetch_as("b", BatchOptimized, (3, 500)), [(3, 9, 2)]);
}

#[test]
fn a_huge_batch_is_acquired_in_parts_whose_states_can_be_stored() {
    let mut bench = Bench::new(&[(0, 44_999)]);
    assert_eq!(bench.fetch(), [(0, 10_199, 1)]);
    bench.begin(&[(0, 10_199, &[ACCEPT, REJECT].repeat(5100))]).unwrap();
    assert_eq!(bench.store().len(), 10_200);
    assert_eq!(bench.fetch(), [(10_200, 20_399, 1)]);
}

#[test]
fn the_oldest_record_holds_up_new_ones_at_the_limit() {
    let mut bench = Bench::new(&[(0, 99), (100, 249), (250, 259)]);
    assert_eq!(bench.fetch(), [(0, 249, 1)]);
    bench.acknowledge(1, 249, ACCEPT);
    assert_eq!(bench.state.next_offset(), None);
    bench.acknowledge(0, 0, RELEASE);
    assert_eq!(bench.fetch(), [(0, 0, 2)]);
    assert_eq!(bench.begin(&[(0, 0, &[ACCEPT])]), Ok(Acknowledged::AfterWrite));
    assert_eq!(bench.state.next_offset(), None);
    let write = bench.state.take_write().unwrap();
    assert_eq!((write.start_offset.0, write.delivery_complete_count), (0, 250));
    bench.state.finish_write(true);
    assert_eq!(bench.fetch(), [(250, 259, 1)]);
}

#[test]
fn failing_records_are_delivered_in_halves_and_at_last_alone() {
    let mut bench = Bench::new(&[(0, 7)]);
    let mut deliveries = Vec::new();
    while let [(first, last, count)] = bench.fetch()[..] {
        deliveries.push(format!("{first}-{last}:{count}"));
        bench.acknowledge(first, last, RELEASE);
    }
    assert_eq!(
        deliveries.join(" "),
        "0-7:1 0-7:2 0-7:3 0-3:4 0-0:5 1-1:5 2-2:5 3-3:5 4-7:4 4-4:5 5-5:5 6-6:5 7-7:5"
    );
    assert_eq!((bench.state.start_offset().0, bench.state.take_counts().exhausted), (8, 8));
}

#[test]
fn an_acknowledgement_is_refused_as_a_whole() {
    let mut bench = Bench::new(&[(0, 9), (10, 19)]);
    assert_eq!(bench.begin(&[(0, 0, &[ACCEPT])]), Err(ErrorCode::InvalidRecordState));
    bench.fetch_as("a", BatchOptimized, (10, 10));
    bench.fetch_as("b", BatchOptimized, (10, 10));
    bench.acknowledge(5, 5, ACCEPT);
    for (first, last, error) in [
        (5, 5, ErrorCode::InvalidRecordState),
        (9, 10, ErrorCode::InvalidRecordState),
        (1, 2, ErrorCode::InvalidRecordState),
        (19, 20, ErrorCode::InvalidRequest),
        (20, i64::MAX, ErrorCode::InvalidRequest),
    ] {
        assert_eq!(bench.begin(&[(0, 1, &[ACCEPT]), (first, last, &[ACCEPT])]), Err(error));
    }
    assert!(!bench.state.needs_write());
    bench.begin(&[(0, 4, &[ACCEPT, ACCEPT, GAP, REJECT, RELEASE])]).unwrap();
    assert_eq!(bench.store(), [(0, 1, 2, 1), (2, 3, 4, 1), (4, 4, 0, 1)].map(stored_batch));
    assert_eq!(bench.begin(&[(0, 3, &[ACCEPT])]), Ok(Acknowledged::Done));
}

#[test]
fn malformed_acknowledgements_are_recognized() {
    let malformed: [&[(i64, i64, &[i8])]; 7] = [
        &[(1, 0, &[ACCEPT])],
        &[(-2, 0, &[ACCEPT])],
        &[(0, 0, &[])],
        &[(0, 2, &[ACCEPT, ACCEPT])],
        &[(-1, i64::MAX, &[ACCEPT, ACCEPT])],
        &[(0, 1, &[ACCEPT, 5])],
        &[(3, 5, &[ACCEPT]), (4, 6, &[ACCEPT])],
    ];
    assert!(malformed.iter().all(|batches| acknowledgement(batches).is_none()));
    let renewal = AcknowledgementBatch { first_offset: 0, last_offset: 0, types: &[RENEW] };
    assert!(Acknowledgement::parse([renewal].into_iter(), false).is_none());
}

#[test]
fn locks_expire_unless_they_are_renewed() {
    let mut bench = Bench::new(&[(0, 9)]);
    bench.fetch();
    bench.wait(20);
    assert_eq!(bench.begin(&[(0, 3, &[RENEW])]), Ok(Acknowledged::Done));
    bench.wait(10);
    assert_eq!(bench.state.deadline(), Some(Duration::from_secs(50)));
    assert_eq!(bench.begin(&[(4, 9, &[ACCEPT])]), Err(ErrorCode::InvalidRecordState));
    assert_eq!(bench.fetch_as("b", BatchOptimized, (1, 1)), [(4, 9, 2)]);
    assert_eq!(bench.store(), [stored_batch((4, 9, 0, 1))]);
    bench.state.set_rules(DeliveryRules { allows_renewal: false, ..RULES });
    assert_eq!(bench.begin(&[(0, 3, &[RENEW])]), Err(ErrorCode::InvalidRecordState));
    bench.state.release_member("a");
    assert_eq!(bench.fetch(), [(0, 3, 2)]);
}

#[test]
fn a_failed_write_returns_the_lock_with_its_time() {
    let mut bench = Bench::new(&[(0, 9)]);
    bench.fetch();
    bench.begin(&[(0, 9, &[ACCEPT])]).unwrap();
    bench.state.take_write().unwrap();
    bench.wait(40);
    assert_eq!(bench.fetch(), []);
    bench.state.finish_write(false);
    assert_eq!(bench.state.deadline(), Some(Duration::from_secs(30)));
    bench.wait(0);
    assert_eq!(bench.fetch(), [(0, 9, 2)]);
}

#[test]
fn recovery_delivers_what_the_stored_state_leaves_out() {
    let stored = [(0, 3, 2, 1), (8, 11, 2, 1), (12, 13, 0, 2), (16, 16, 3, 1), (17, 17, 3, 5)];
    let mut bench = Bench::recover(&[(0, 9), (10, 19)], 2, &stored);
    assert_eq!(bench.state.start_offset().0, 4);
    assert_eq!(bench.fetch(), [(4, 7, 1), (12, 13, 3), (14, 15, 1), (18, 19, 1)]);
    let causes: Vec<_> = bench.state.dead_letters().iter().map(|it| it.cause).collect();
    assert_eq!(causes, [DeadLetterCause::Rejected, DeadLetterCause::DeliveryLimit]);
}

#[test]
fn aborted_compacted_and_deleted_records_are_skipped() {
    let mut bench = Bench::new(&[(1000, 1004), (1005, 1009), (1010, 1010), (1020, 1029)]);
    bench.log[1].is_aborted = true;
    assert_eq!(bench.fetch(), [(1000, 1004, 1)]);
    assert_eq!(bench.fetch(), [(1010, 1029, 1)]);
    bench.state.release_member("a");
    bench.log.remove(2);
    bench.state.follow_log_start(Offset(1003));
    assert_eq!(bench.fetch(), [(1003, 1004, 2), (1020, 1029, 2)]);
    bench.acknowledge(1003, 1004, ACCEPT);
    assert_eq!(bench.state.start_offset().0, 1020);
}

#[test]
fn dead_letters_keep_the_start_offset_until_they_are_written() {
    let mut bench = Bench::new(&[(0, 1)]);
    bench.state.set_rules(DeliveryRules { has_dead_letters: true, ..RULES });
    bench.fetch();
    bench.begin(&[(0, 1, &[REJECT, GAP])]).unwrap();
    assert!(!bench.state.may_have_dead_letters());
    assert_eq!(bench.store(), [(0, 0, 3, 1), (1, 1, 4, 1)].map(stored_batch));
    assert!(bench.state.may_have_dead_letters() && bench.state.start_offset().0 == 0);
    let letters = bench.state.dead_letters();
    bench.state.archive(&letters);
    assert_eq!(bench.state.take_write().unwrap().start_offset.0, 2);
}

#[test]
fn markers_are_never_locked_and_become_no_dead_letters() {
    let mut bench = Bench::new(&[(0, 1), (2, 2), (3, 3), (4, 4), (5, 5)]);
    bench.state.set_rules(DeliveryRules { has_dead_letters: true, ..RULES });
    [1, 3, 4].into_iter().for_each(|at| bench.log[at].is_empty = true);
    assert_eq!(bench.fetch_as("a", RecordLimit, (5, 500)), [(0, 4, 1)]);
    assert!(!bench.state.needs_write());
    bench.begin(&[(0, 4, &[RELEASE, ACCEPT, GAP, RELEASE, REJECT])]).unwrap();
    bench.store();
    assert_eq!(bench.fetch_as("a", RecordLimit, (2, 500)), [(0, 0, 2), (3, 3, 2)]);
    bench.begin(&[(0, 0, &[ACCEPT]), (3, 3, &[ACCEPT])]).unwrap();
    bench.store();
    assert_eq!(bench.fetch(), [(5, 5, 1)]);
    assert_eq!(bench.state.take_write().unwrap().start_offset.0, 6);
    bench.wait(31);
    assert!(bench.fetch().is_empty() && bench.state.dead_letters().is_empty());
}

fn stored(state_epoch: i32, start: i64, batches: &[(i64, i64, i8, i16)]) -> PartitionState {
    let batches = batches.iter().copied().map(stored_batch).collect();
    PartitionState { state_epoch, start_offset: Offset(start), batches }
}

#[test]
fn state_that_was_initialized_again_is_told_from_its_own() {
    let mut bench = Bench::recover(&[(5, 24)], 5, &[]);
    bench.fetch();
    bench.acknowledge(5, 9, ACCEPT);
    for other in [stored(1, -1, &[]), stored(1, 5, &[]), stored(1, 9, &[]), stored(2, 10, &[])] {
        assert!(!bench.state.follow_stored(&other), "{other:?}");
    }
    assert!(bench.state.follow_stored(&stored(1, 5, &[(5, 9, 2, 1)])));
    assert!(bench.state.follow_stored(&stored(1, 20, &[])));
    bench.wait(31);
    assert_eq!(bench.fetch(), [(20, 24, 2)]);
}

#[test]
fn state_beyond_the_end_of_the_log_is_forgotten() {
    let forget = |mut state: PartitionState| {
        state.forget_lost_records(Offset(10), Offset(13)).then_some(state)
    };
    assert_eq!(forget(stored(1, 0, &[(5, 12, 2, 1)])), None);
    assert_eq!(forget(stored(1, 13, &[])), None);
    let partly = stored(1, 0, &[(5, 11, 2, 1), (12, 13, 0, 1)]);
    assert_eq!(forget(partly), Some(stored(1, 0, &[(5, 9, 2, 1)])));
    assert_eq!(forget(stored(1, 40, &[(40, 49, 2, 1)])), Some(stored(1, 10, &[])));
    assert_eq!(forget(stored(1, 26, &[])), Some(stored(1, 10, &[])));
    let done = stored(1, 0, &[(0, 4, 2, 1), (5, 24, 0, 1)]);
    assert_eq!(forget(done), Some(stored(1, 5, &[(5, 9, 0, 1)])));
}
