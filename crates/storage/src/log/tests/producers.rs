//! Producers of one partition: sequences, epochs, transactions and markers.

use std::assert_matches;

use ottla_records::batch::{Attributes, BatchHeader, MAGIC_V2, TimestampType};
use ottla_records::compression::Codec;
use ottla_records::control::EndTransactionMarker;
use ottla_types::LeaderEpoch;

use super::*;

const PID: ProducerId = ProducerId(1);
const OTHER: ProducerId = ProducerId(2);
const DAY: i64 = 86_400_000;
/// The ports of a producer's connection, and of one that it has given up.
const LIVE: u16 = 50_001;
const ABANDONED: u16 = 50_000;

fn header(producer_id: ProducerId, epoch: i16, sequence: i32, at: i64, count: i32) -> BatchHeader {
    BatchHeader {
        base_offset: Offset(at),
        total_len: 100,
        leader_epoch: LeaderEpoch(0),
        magic: MAGIC_V2,
        crc: 0,
        attributes: Attributes::default(),
        last_offset_delta: count - 1,
        base_timestamp: Timestamp(at),
        max_timestamp: Timestamp(at),
        producer_id,
        producer_epoch: ProducerEpoch(epoch),
        base_sequence: sequence,
        record_count: count,
    }
}

/// An idempotent batch.
fn data(producer_id: ProducerId, epoch: i16, sequence: i32, at: i64, count: i32) -> BatchFacts {
    BatchFacts { header: header(producer_id, epoch, sequence, at, count), marker: None }
}

#[test]
fn new_producers_evict_the_least_recent_one() {
    let mut producers = Producers::default();
    for id in 0..=MOST_PRODUCERS as i64 {
        producers.replay(&data(ProducerId(id), 0, 0, id, 1)).unwrap();
    }
    assert_eq!(producers.entries.len(), MOST_PRODUCERS - MOST_PRODUCERS / 10 + 1);
    assert!(producers.get(ProducerId(0)).is_none());
    assert!(producers.get(ProducerId(MOST_PRODUCERS as i64 - 1)).is_some());
}

#[test]
fn new_transactions_evict_the_oldest_verifications() {
    let mut producers = Producers::default();
    let mut begin = |id| {
        let guard = asks(&mut producers, id, 0, 0, true);
        (id, guard, producers.verifications.len())
    };
    let (first, first_guard, _) = begin(ProducerId(0));
    for id in 1..MOST_VERIFICATIONS as i64 {
        begin(ProducerId(id));
    }
    let (last, last_guard, kept) = begin(ProducerId(MOST_VERIFICATIONS as i64));
    assert_eq!(kept, MOST_VERIFICATIONS / 2 + 1);
    assert!(!producers.verifies(first, first_guard));
    assert!(producers.verifies(last, last_guard));
}

/// A batch of one record in a transaction.
fn txn(producer_id: ProducerId, epoch: i16, sequence: i32, at: i64) -> BatchFacts {
    let mut facts = data(producer_id, epoch, sequence, at, 1);
    facts.header.attributes = Attributes::new(Codec::None, TimestampType::CreateTime, true, false);
    facts
}

fn marker(producer_id: ProducerId, epoch: i16, at: i64, coordinator_epoch: i32) -> BatchFacts {
    let mut facts = data(producer_id, epoch, -1, at, 1);
    facts.header.attributes = Attributes::new(Codec::None, TimestampType::CreateTime, true, true);
    let marker = EndTransactionMarker { committed: false, coordinator_epoch };
    facts.marker = Some((marker, Timestamp(at)));
    facts
}

fn by(origin: AppendOrigin) -> ProducerContext {
    ProducerContext { verification_required: false, ..ProducerContext::of(origin) }
}

/// A short name of the result of an append.
fn append(producers: &mut Producers, facts: &BatchFacts, context: &ProducerContext) -> String {
    match producers.prepare([facts], context) {
        Ok(Prepared::Duplicate(batch)) => {
            format!("duplicate {}-{}", batch.first_offset(), batch.last_offset)
        }
        Ok(Prepared::Update(update)) => {
            producers.apply(update, facts.header.next_offset());
            "ok".to_owned()
        }
        Err(ProducerError::InvalidProducerEpoch { .. }) => "fenced".to_owned(),
        Err(ProducerError::OutOfOrderSequence { .. }) => "out of order".to_owned(),
        Err(ProducerError::ReusedSequence { .. }) => "reused".to_owned(),
        Err(ProducerError::InvalidTxnState { .. }) => "transaction state".to_owned(),
        Err(ProducerError::TransactionCoordinatorFenced { .. }) => "coordinator".to_owned(),
    }
}

/// Begins to verify a transaction; returns the guard for its first batch.
fn asks(
    producers: &mut Producers,
    producer: ProducerId,
    epoch: i16,
    sequence: i32,
    supports_epoch_bump: bool,
) -> VerificationGuard {
    let (epoch, now) = (ProducerEpoch(epoch), Timestamp(0));
    producers.begin_verification(producer, epoch, sequence, LIVE, supports_epoch_bump, now).unwrap()
}

fn run(steps: &[(BatchFacts, &str)]) -> Producers {
    let mut producers = Producers::default();
    for (at, (facts, expected)) in steps.iter().enumerate() {
        let got = append(&mut producers, facts, &by(AppendOrigin::Client));
        assert_eq!(got, *expected, "step {at}");
    }
    producers
}

#[test]
fn sequences_and_epochs_of_one_producer() {
    run(&[
        (data(PID, 0, 7, 0, 2), "ok"), // nothing known: any sequence
        (data(PID, 0, 9, 2, 1), "ok"),
        (data(PID, 0, 11, 3, 1), "out of order"),
        (data(PID, 0, 8, 3, 1), "out of order"),
        (data(PID, 0, 10, 3, 5), "ok"),
        (data(PID, 1, 15, 8, 1), "out of order"), // a new epoch begins at 0
        (data(PID, 1, 0, 8, 1), "ok"),
        (data(PID, 0, 15, 9, 1), "fenced"),
        (data(PID, 0, 10, 9, 5), "fenced"), // batches of the old epoch are forgotten
        (data(OTHER, 5, 3, 9, 1), "ok"),
        (data(PID, 1, 1, 10, 1), "ok"),
        (data(PID, 1, i32::MAX, 11, 1), "out of order"),
    ]);
}

#[test]
fn sequences_of_an_ended_transaction_are_refused() {
    let mut larger = txn(PID, 0, 0, 3);
    larger.header.last_offset_delta = 4;
    run(&[
        (txn(PID, 0, i32::MAX, 0), "ok"),
        (txn(PID, 0, 0, 1), "ok"),
        (txn(PID, 0, i32::MAX, 2), "duplicate 0-0"),
        (marker(PID, 0, 2, 0), "ok"),
        (txn(PID, 0, i32::MAX, 3), "reused"),
        (txn(PID, 0, 0, 3), "reused"),
        (larger, "reused"),
        (txn(PID, 0, 2, 3), "out of order"),
        (txn(PID, 0, 1, 3), "ok"),
        (txn(PID, 0, 0, 4), "reused"), // a late duplicate does not disturb the next transaction
        (txn(PID, 0, 1, 4), "duplicate 3-3"),
        (txn(PID, 0, 2, 4), "ok"),
        (marker(PID, 0, 5, 0), "ok"),
        (txn(PID, 1, 0, 6), "ok"),
    ]);
}

/// The state after a transaction with the sequence numbers 0 to 2, without and with a restart.
fn after_a_transaction() -> [Producers; 2] {
    let batches = [txn(PID, 0, 0, 0), txn(PID, 0, 1, 1), txn(PID, 0, 2, 2), marker(PID, 0, 3, 0)];
    let running = run(&batches.map(|batch| (batch, "ok")));
    let mut restarted = Producers::default();
    restarted.load(&running.to_snapshot(), Offset(4), Timestamp(4), DAY);
    [running, restarted]
}

/// Begins to verify a batch from this port. The returned function appends it.
fn arrives(
    producers: &mut Producers,
    epoch: i16,
    sequence: i32,
    port: u16,
) -> impl FnOnce(&mut Producers) -> String + use<> {
    let guard = producers
        .begin_verification(PID, ProducerEpoch(epoch), sequence, port, false, Timestamp(0))
        .unwrap();
    let context = ProducerContext { guard, ..ProducerContext::of(AppendOrigin::Client) };
    move |producers| append(producers, &txn(PID, epoch, sequence, 4), &context)
}

fn send(producers: &mut Producers, epoch: i16, sequence: i32, port: u16) -> String {
    arrives(producers, epoch, sequence, port)(producers)
}

#[test]
fn no_batch_overtakes_a_reused_sequence_on_its_connection() {
    for mut producers in after_a_transaction() {
        assert_eq!(send(&mut producers, 0, 1, ABANDONED), "reused");
        assert_eq!(send(&mut producers, 0, 1, LIVE), "reused");
        assert_eq!(send(&mut producers, 0, 2, LIVE), "reused");
        assert_eq!(send(&mut producers, 0, 3, LIVE), "reused");
        assert_eq!(send(&mut producers, 1, 0, LIVE), "ok");
    }
}

#[test]
fn a_late_duplicate_does_not_hold_back_the_next_transaction() {
    for late in 0..3 {
        for mut producers in after_a_transaction() {
            // Before, during and after the verification of the next batch.
            assert_eq!(send(&mut producers, 0, late, ABANDONED), "reused");
            let append_next = arrives(&mut producers, 0, 3, LIVE);
            assert_eq!(send(&mut producers, 0, late, ABANDONED), "reused");
            assert_eq!(append_next(&mut producers), "ok");
            assert_eq!(send(&mut producers, 0, late, ABANDONED), "reused");
            assert_eq!(send(&mut producers, 0, 3, LIVE), "duplicate 4-4");
        }
    }
}

#[test]
fn a_sequence_wraps_to_zero() {
    run(&[
        (data(PID, 0, i32::MAX - 1, 0, 2), "ok"),
        (data(PID, 0, 0, 2, 1), "ok"),
        (data(PID, 0, i32::MAX - 1, 3, 2), "duplicate 0-1"),
    ]);
    run(&[
        (data(PID, 0, i32::MAX, 0, 3), "ok"), // MAX, 0, 1
        (data(PID, 0, i32::MAX, 3, 3), "duplicate 0-2"),
        (data(PID, 0, 2, 3, 1), "ok"),
    ]);
}

#[test]
fn the_last_five_batches_are_recognized_as_duplicates() {
    let mut producers = Producers::default();
    for i in 0..7 {
        let batch = data(PID, 0, i * 10, i64::from(i) * 10, 10);
        assert_eq!(append(&mut producers, &batch, &by(AppendOrigin::Client)), "ok");
    }
    let expected = [
        "out of order",
        "out of order",
        "duplicate 20-29",
        "duplicate 30-39",
        "duplicate 40-49",
        "duplicate 50-59",
        "duplicate 60-69",
    ];
    for (i, expected) in (0..).zip(expected) {
        let batch = data(PID, 0, i * 10, 70, 10);
        assert_eq!(append(&mut producers, &batch, &by(AppendOrigin::Client)), expected);
    }
    let other_end = data(PID, 0, 60, 70, 9);
    assert_eq!(append(&mut producers, &other_end, &by(AppendOrigin::Client)), "out of order");
    let entry = producers.get(PID).unwrap();
    let cached = entry.duplicate_of(&header(PID, 0, 60, 99, 10)).unwrap();
    assert_eq!(cached.timestamp, Timestamp(60), "answered with what it got then");
}

#[test]
fn transactions_open_and_close() {
    let mut producers = run(&[
        (data(OTHER, 0, 0, 0, 1), "ok"),
        (txn(PID, 0, 0, 1), "ok"),
        (txn(OTHER, 0, 1, 2), "ok"),
        (data(PID, 0, 1, 3, 1), "transaction state"),
        (txn(PID, 0, 1, 3), "ok"),
    ]);
    assert_eq!(producers.first_unstable_offset(), Some(Offset(1)));

    let end = marker(PID, 0, 4, 7);
    let Ok(Prepared::Update(update)) = producers.prepare([&end], &by(AppendOrigin::Coordinator))
    else {
        panic!("marker refused");
    };
    let decided = producers.apply(update, Offset(5));
    let transaction = CompletedTransaction {
        producer_id: PID,
        first_offset: Offset(1),
        last_offset: Offset(4),
        aborted: true,
    };
    assert_eq!(decided, [DecidedTransaction { transaction, last_stable_offset: Offset(2) }]);

    // Its marker is not replicated yet.
    assert_eq!(producers.first_unstable_offset(), Some(Offset(1)));
    assert_eq!(producers.first_undecided_offset(), Some(Offset(2)));
    producers.on_high_watermark(Offset(4));
    assert_eq!(producers.first_unstable_offset(), Some(Offset(1)));
    producers.on_high_watermark(Offset(5));
    assert_eq!(producers.first_unstable_offset(), Some(Offset(2)));

    let decided = producers.replay(&marker(OTHER, 0, 5, 7)).unwrap();
    assert_eq!(decided[0].last_stable_offset, Offset(6));
    producers.on_high_watermark(Offset(6));
    assert_eq!(producers.first_unstable_offset(), None);
    let again = data(PID, 0, 2, 6, 1);
    assert_eq!(append(&mut producers, &again, &by(AppendOrigin::Client)), "ok");
}

#[test]
fn markers_by_transaction_version() {
    // (open transaction, current epoch, marker's epoch, version) → outcome
    let cases = [
        (true, 3, 3, 0, "ok"),
        (true, 3, 2, 0, "fenced"),
        (true, 3, 4, 1, "ok"),
        (true, 3, 3, 2, "fenced"),
        (true, 3, 4, 2, "ok"),
        (true, 3, 2, 2, "fenced"),
        (false, 3, 3, 2, "ok"), // said twice
        (false, 3, 2, 2, "fenced"),
        (true, i16::MAX, i16::MAX, 2, "ok"), // the epoch cannot grow
    ];
    for (open, current, epoch, transaction_version, expected) in cases {
        let first = if open { txn(PID, current, 0, 0) } else { data(PID, current, 0, 0, 1) };
        let mut producers = run(&[(first, "ok")]);
        let context = ProducerContext { transaction_version, ..by(AppendOrigin::Coordinator) };
        let got = append(&mut producers, &marker(PID, epoch, 1, 7), &context);
        assert_eq!(got, expected, "{open} {current} {epoch} version {transaction_version}");
        let followed =
            append(&mut producers, &marker(PID, epoch, 1, 7), &by(AppendOrigin::Replication));
        assert_eq!(followed, "ok", "followers take what the leader wrote");
    }
}

#[test]
fn an_old_coordinator_is_fenced() {
    let mut producers = run(&[(txn(PID, 0, 0, 0), "ok")]);
    let coordinator = by(AppendOrigin::Coordinator);
    assert_eq!(append(&mut producers, &marker(PID, 0, 1, 7), &coordinator), "ok");
    assert_eq!(append(&mut producers, &marker(PID, 0, 2, 6), &coordinator), "coordinator");
    assert_eq!(append(&mut producers, &marker(PID, 0, 2, 7), &coordinator), "ok");
}

#[test]
fn a_marker_with_a_new_epoch_resets_sequences() {
    let mut producers = run(&[(txn(PID, 0, 0, 0), "ok")]);
    let v2 = ProducerContext { transaction_version: 2, ..by(AppendOrigin::Coordinator) };
    assert_eq!(append(&mut producers, &marker(PID, 1, 1, 7), &v2), "ok");
    assert_eq!(producers.get(PID).unwrap().last_sequence(), -1);
    assert_eq!(
        append(&mut producers, &txn(PID, 1, 5, 2), &by(AppendOrigin::Client)),
        "out of order"
    );
    assert_eq!(append(&mut producers, &txn(PID, 1, 0, 2), &by(AppendOrigin::Client)), "ok");
}

#[test]
fn the_first_batch_of_a_transaction_is_verified_with_the_coordinator() {
    let mut producers = Producers::default();
    let client = ProducerContext::of(AppendOrigin::Client);
    let first = txn(PID, 0, 0, 0);
    assert_eq!(append(&mut producers, &first, &client), "transaction state");
    let guard = asks(&mut producers, PID, 0, 0, false);
    assert_ne!(guard, VerificationGuard::NONE);
    assert_eq!(append(&mut producers, &first, &client), "transaction state");
    let wrong = ProducerContext { guard: VerificationGuard(guard.0 + 1), ..client };
    assert_eq!(append(&mut producers, &first, &wrong), "transaction state");
    let with_guard = ProducerContext { guard, ..client };
    assert_eq!(append(&mut producers, &first, &with_guard), "ok");

    // A transaction is open, so no verification is needed until its marker.
    let none = asks(&mut producers, PID, 0, 1, false);
    assert_eq!(none, VerificationGuard::NONE);
    assert_eq!(append(&mut producers, &txn(PID, 0, 1, 1), &client), "ok");
    producers.replay(&marker(PID, 0, 2, 0)).unwrap();
    assert_eq!(append(&mut producers, &txn(PID, 0, 2, 3), &with_guard), "transaction state");
    let old = ProducerContext { guard, ..client };
    assert_eq!(append(&mut producers, &txn(PID, -1, 2, 3), &old), "fenced");
}

#[test]
fn sequences_seen_during_verification_delay_later_ones() {
    let mut producers = Producers::default();
    let context = |guard| ProducerContext { guard, ..ProducerContext::of(AppendOrigin::Client) };
    let guard = asks(&mut producers, PID, 0, 5, false);
    let same = asks(&mut producers, PID, 0, 0, false);
    assert_eq!(guard, same);
    assert_eq!(append(&mut producers, &txn(PID, 0, 5, 0), &context(guard)), "out of order");
    assert_eq!(append(&mut producers, &txn(PID, 0, 0, 0), &context(guard)), "ok");

    let guard = asks(&mut producers, OTHER, 0, 4, true);
    assert_eq!(append(&mut producers, &txn(OTHER, 0, 4, 1), &context(guard)), "out of order");
}

#[test]
fn a_fenced_producer_does_not_delay_the_next_one() {
    let mut producers = run(&[(txn(PID, 1, 0, 0), "ok")]);
    let (old, now) = (ProducerEpoch(0), Timestamp(0));
    let refused = producers.begin_verification(PID, old, 0, LIVE, false, now);
    assert_matches!(refused, Err(ProducerError::InvalidProducerEpoch { .. }));
    let client = ProducerContext::of(AppendOrigin::Client);
    assert_eq!(append(&mut producers, &txn(PID, 1, 1, 1), &client), "ok");
}

#[test]
fn a_late_marker_does_not_end_the_next_verification() {
    let mut producers = run(&[(txn(PID, 0, 0, 0), "ok")]);
    let guard = asks(&mut producers, PID, 1, 0, true);
    let v2 = ProducerContext { transaction_version: 2, ..by(AppendOrigin::Coordinator) };
    assert_eq!(append(&mut producers, &marker(PID, 1, 1, 0), &v2), "ok");
    let client = ProducerContext { guard, ..ProducerContext::of(AppendOrigin::Client) };
    assert_eq!(append(&mut producers, &txn(PID, 1, 0, 2), &client), "ok");
}

#[test]
fn batches_of_coordinators_have_no_sequences() {
    let mut producers = Producers::default();
    let coordinator = by(AppendOrigin::Coordinator);
    for at in 0..3 {
        let batch = data(PID, 1, -1, at, 1);
        assert_eq!(append(&mut producers, &batch, &coordinator), "ok");
    }
    assert_eq!(append(&mut producers, &data(PID, 0, -1, 3, 1), &coordinator), "fenced");
}

#[test]
fn sequences_continue_within_one_append() {
    let producers = Producers::default();
    let client = by(AppendOrigin::Client);
    let good = [data(PID, 0, 0, 0, 2), data(OTHER, 0, 0, 2, 1), data(PID, 0, 2, 3, 1)];
    assert_matches!(producers.prepare(&good, &client), Ok(Prepared::Update(_)));
    let marked = [txn(PID, 0, 0, 0), marker(PID, 0, 1, 0), txn(PID, 0, 1, 2)];
    let Ok(Prepared::Update(update)) = producers.prepare(&marked, &by(AppendOrigin::Replication))
    else {
        panic!("refused");
    };
    let mut producers = producers;
    assert_eq!(producers.apply(update, Offset(3)).len(), 1);
    assert_eq!(producers.first_unstable_offset(), Some(Offset(0)));
    assert_eq!(producers.first_undecided_offset(), Some(Offset(2)));
}

#[test]
fn refused_batches_change_nothing() {
    let mut producers = run(&[(data(PID, 1, 0, 0, 1), "ok"), (txn(OTHER, 0, 0, 1), "ok")]);
    let before = producers.to_snapshot();
    let client = by(AppendOrigin::Client);
    for bad in [data(PID, 0, 1, 2, 1), data(PID, 1, 5, 2, 1), data(OTHER, 0, 1, 2, 1)] {
        assert_ne!(append(&mut producers, &bad, &client), "ok");
    }
    assert_eq!(producers.to_snapshot(), before);
    assert_eq!(producers.end_offset(), Offset(2));
}

#[test]
fn idle_producers_expire_unless_they_have_a_transaction() {
    let mut producers = run(&[(data(PID, 0, 0, 1000, 1), "ok"), (txn(OTHER, 0, 0, 1001), "ok")]);
    producers.remove_expired(Timestamp(1000 + DAY - 1), DAY);
    assert_eq!(producers.len(), 2);
    producers.remove_expired(Timestamp(1001 + DAY), DAY);
    assert!(producers.get(PID).is_none());
    assert!(producers.get(OTHER).is_some());
}

#[test]
fn a_snapshot_keeps_the_last_batch_of_each_producer() {
    let mut producers = run(&[
        (data(PID, 3, 0, 0, 10), "ok"),
        (data(PID, 3, 10, 10, 5), "ok"),
        (txn(OTHER, 0, 0, 15), "ok"),
    ]);
    producers.replay(&marker(ProducerId(9), 4, 16, 2)).unwrap();
    assert!(producers.needs_snapshot());
    let snapshot = producers.to_snapshot();
    producers.snapshot_written(producers.end_offset());
    assert!(!producers.needs_snapshot());

    let mut loaded = Producers::default();
    loaded.load(&snapshot, Offset(17), Timestamp(20), DAY);
    assert_eq!(loaded.to_snapshot(), snapshot);
    assert_eq!((loaded.end_offset(), loaded.needs_snapshot()), (Offset(17), false));
    assert_eq!(loaded.first_unstable_offset(), Some(Offset(15)));
    let client = by(AppendOrigin::Client);
    assert_eq!(append(&mut loaded, &data(PID, 3, 10, 17, 5), &client), "duplicate 10-14");
    assert_eq!(append(&mut loaded, &data(PID, 3, 0, 17, 10), &client), "out of order");
    assert_eq!(append(&mut loaded, &data(PID, 3, 15, 17, 1), &client), "ok");
    assert_eq!(append(&mut loaded, &data(ProducerId(9), 3, 0, 18, 1), &client), "fenced");

    loaded.load(&snapshot, Offset(17), Timestamp(20 + DAY), DAY);
    assert_eq!(loaded.len(), 1, "only the open transaction has not expired");
    loaded.reset(Offset(50));
    assert!(loaded.is_empty());
    assert_eq!((loaded.end_offset(), loaded.first_unstable_offset()), (Offset(50), None));
}

/// Otherwise READ_COMMITTED consumers would not be told of the second transaction.
#[test]
fn a_follower_can_append_several_transactions_of_a_producer_at_once() {
    let mut producers = Producers::default();
    let batches = [
        txn(PID, 0, 0, 0),
        marker(PID, 0, 1, 0),
        txn(PID, 0, 1, 2),
        marker(PID, 0, 3, 0),
        txn(OTHER, 0, 0, 4),
    ];
    let context = ProducerContext::of(AppendOrigin::Replication);
    let Ok(Prepared::Update(update)) = producers.prepare(&batches, &context) else { panic!() };
    let decided = producers.apply(update, Offset(5)).into_iter();
    let stable: Vec<_> = decided.map(|decided| decided.last_stable_offset).collect();
    assert_eq!(stable, [Offset(2), Offset(4)]);
}

#[test]
fn a_new_log_start_updates_producers() {
    let mut producers = run(&[(txn(PID, 0, 0, 5), "ok")]);
    producers.replay(&marker(PID, 0, 6, 0)).unwrap();
    producers.on_log_start_incremented(Offset(7), None);
    assert_eq!(producers.first_unstable_offset(), None);
    assert!(producers.needs_snapshot());
    producers.on_log_start_incremented(Offset(20), Some(Offset(8)));
    assert_eq!(producers.end_offset(), Offset(20));
    assert!(producers.needs_snapshot());
}
