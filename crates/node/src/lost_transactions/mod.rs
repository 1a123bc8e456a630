//! Aborts transactions whose state a single node has lost in a power failure.
//!
//! A partition can keep the records of a transaction that the transaction log no longer has. No
//! coordinator would end it, so it would block `read_committed` consumers for ever. In a cluster the
//! other replicas have the state, and a broker cannot see all logs, so nothing is done there.
//!
//! This runs between the loading of the logs and the start of the partitions. So no client is served
//! yet, and no coordinator has changed the evidence. `decision.rs` has the rules.

mod decision;
mod logs;

use bytes::Bytes;
use ottla_coordinator::ShardRecord as _;
use ottla_coordinator::transaction::TRANSACTION_TOPIC;
use ottla_coordinator::transaction::records::TransactionRecord;
use ottla_coordinator::transaction::state::{FENCING_EPOCH, TransactionState};
use ottla_metadata::cluster::ClusterImage;
use ottla_records::append_plan::AppendOrigin;
use ottla_records::batch_builder::BatchBuilder;
use ottla_records::control::EndTransactionMarker;
use ottla_records::validate::AppendRules;
use ottla_storage::log::Log;
use ottla_storage::log_manager::LogStore;
use ottla_types::{
    BrokerId, LeaderEpoch, Offset, ProducerEpoch, ProducerId, SortedMap, Timestamp, TopicPartition,
};
use tracing::{error, warn};

use self::decision::{Action, Doubt, OpenTransaction, Producer};
use self::logs::{Outcome, Producers, StateKey, read_markers, read_states};

/// Call it after an unclean stop, when the logs are loaded and before any partition takes its log.
pub fn end(store: &LogStore, node: BrokerId, image: &ClusterImage, now: Timestamp) {
    let mut partitions = image.topics.values().flat_map(|topic| &topic.partitions);
    if image.brokers.len() > 1 || partitions.any(|it| it.replicas != [node]) {
        return;
    }
    let names: Vec<_> = store.online().flat_map(|it| it.logs()).map(|(name, _)| name).collect();
    let mut producers = open_transactions(store, &names);
    if producers.is_empty() {
        return;
    }
    let mut are_readable = store.all_logs_are_readable();
    let mut read = |name: &TopicPartition, reader: &mut dyn FnMut(&mut Log) -> Outcome| {
        if let Err(error) = with_log(store, name, reader) {
            warn!("Cannot read all of {name} to look for the state of open transactions: {error}");
            are_readable = false;
        }
    };
    let mut keys = SortedMap::new();
    for name in names.iter().filter(|name| *name.topic == *TRANSACTION_TOPIC) {
        read(name, &mut |log| read_states((name, log), &**store.disk(), &mut producers, &mut keys));
    }
    producers.retain(|_, producer| !producer.are_all_known());
    for name in &names {
        read(name, &mut |log| read_markers(name, log, &mut producers));
    }
    for (id, producer) in &producers {
        match producer.decide(are_readable) {
            Action::Nothing => {}
            Action::Warn(doubt) => warn_about(*id, producer, &doubt),
            Action::Abort => {
                if let Err(error) = abort(store, *id, producer, keys.get(id), now) {
                    error!("Cannot abort the lost transaction of producer {id}: {error}");
                }
            }
        }
    }
}

fn open_transactions(store: &LogStore, names: &[TopicPartition]) -> Producers {
    let mut producers = Producers::new();
    for name in names {
        store.with_log(name, |log| {
            for (id, entry) in log.producers().iter() {
                if let Some(start) = entry.transaction_start {
                    let open = OpenTransaction::new(name.clone(), start, entry.epoch);
                    producers.entry(id).or_default().open.push(open);
                }
            }
        });
    }
    producers
}

/// Each step is synced before the next. The lost transactions end last, so that the next start repeats
/// the work after another crash.
fn abort(
    store: &LogStore,
    id: ProducerId,
    producer: &Producer,
    key: Option<&StateKey>,
    now: Timestamp,
) -> Outcome {
    let write_marker = |open: &OpenTransaction, epoch: ProducerEpoch, committed| {
        with_log(store, &open.partition, &mut |log| {
            let coordinator_epoch =
                log.producers().get(id).map_or(0, |it| it.coordinator_epoch.max(0));
            let marker = EndTransactionMarker { committed, coordinator_epoch };
            append(log, marker.batch(Offset::ZERO, LeaderEpoch::NONE, now, (id, epoch))?)
        })
    };
    if let Some((state, key)) = producer.state.as_ref().zip(key) {
        // After the fencing, the coordinator no longer knows these.
        for open in producer.open.iter().filter(|open| producer.is_known(open)) {
            write_marker(open, state.epoch, state.state == TransactionState::PrepareCommit)?;
        }
        let record = TransactionRecord::Transaction {
            transactional_id: key.transactional_id.clone(),
            value: Some(state.fenced_in_all_epochs(now)),
            version: key.version,
        };
        let mut batch = BatchBuilder::new(record.batch_options());
        let (record_key, value) = record.encode()?.ok_or("its state cannot be encoded")?;
        batch.append(now, Some(&record_key), value.as_deref());
        let batch = batch.build()?;
        with_log(store, &key.partition, &mut |log| append(log, batch.clone()))?;
    }
    for open in producer.open.iter().filter(|open| !producer.is_known(open)) {
        write_marker(open, FENCING_EPOCH, false)?;
        let OpenTransaction { partition, start, .. } = open;
        warn!(
            "Aborted the transaction of producer {id} that began at offset {start} of {partition}, \
             and fenced the producer: a crash has taken the state of that transaction"
        );
    }
    Ok(())
}

/// Appends in the log's last leader epoch, which is safe because there is no other replica.
fn append(log: &mut Log, batch: Bytes) -> Outcome {
    let epoch = log.epochs().latest().map_or(LeaderEpoch(0), |it| it.epoch);
    let rules = AppendRules::from(&**log.config());
    log.append_as_leader(batch, epoch, AppendOrigin::Coordinator, &rules)?;
    Ok(log.flush(log.log_end_offset())?)
}

fn with_log(
    store: &LogStore,
    name: &TopicPartition,
    act: &mut dyn FnMut(&mut Log) -> Outcome,
) -> Outcome {
    let mut outcome = None;
    store.with_log(name, |log| outcome = Some(act(log)));
    outcome.ok_or("its log is not available")?
}

fn warn_about(id: ProducerId, producer: &Producer, doubt: &Doubt) {
    let reason = match doubt {
        Doubt::UnreadableLog => "a log could not be read in full".to_owned(),
        Doubt::LoggedCommit => format!("{TRANSACTION_TOPIC} has a commit of that producer"),
        Doubt::CommitMarker(partition) => {
            format!("{partition} has a commit marker of that producer")
        }
    };
    for open in producer.open.iter().filter(|open| !producer.is_known(open)) {
        let OpenTransaction { partition: name, start, .. } = open;
        let TopicPartition { topic, partition } = name;
        warn!(
            "The transaction of producer {id} hangs in {name}, and blocks read_committed consumers. \
             It may have been committed, because {reason}. To give up its records, run \
             `ottla transactions abort --topic {topic} --partition {partition} --start-offset {start}`"
        );
    }
}
