//! Reads the states and markers of producers from logs that no partition has taken yet.

use std::error::Error;
use std::ops::Range;
use std::sync::Arc;

use ottla_coordinator::ShardRecord as _;
use ottla_coordinator::transaction::records::TransactionRecord;
use ottla_records::batch::{BatchView, batches};
use ottla_records::compression::decompress;
use ottla_records::control::EndTransactionMarker;
use ottla_records::record::Records;
use ottla_storage::log::Log;
use ottla_system::sys::disk::Disk;
use ottla_system::sys::removal::DAMAGED_SUFFIX;
use ottla_types::{Offset, ProducerId, SortedMap, SortedSet, TopicPartition};

use super::decision::Producer;

/// The number of bytes in one read.
const READ_BYTES: usize = 1 << 20;

/// The result of work on a log. Its error is only shown.
pub type Outcome = Result<(), Box<dyn Error>>;

/// The producers that have open transactions.
pub type Producers = SortedMap<ProducerId, Producer>;

/// Where the transaction log has the state of a producer.
pub struct StateKey {
    pub partition: TopicPartition,
    pub transactional_id: Arc<str>,
    /// The version of the record's value.
    pub version: i16,
}

/// Shows the producers their states in a partition of the transaction log, and notes their `keys`.
/// It fails unless it has understood all that the partition has stored.
pub fn read_states(
    (name, log): (&TopicPartition, &Log),
    disk: &dyn Disk,
    producers: &mut Producers,
    keys: &mut SortedMap<ProducerId, StateKey>,
) -> Outcome {
    let mut owners = SortedMap::new();
    let mut see = |record| -> Outcome {
        let TransactionRecord::Transaction { transactional_id, value, version } = record else {
            return Err("a record has an unknown type".into());
        };
        // The transactional id has expired, or has got another producer id.
        if let Some(owner) = owners.remove(&transactional_id)
            && value.as_ref().is_none_or(|it| it.producer_id != owner)
            && let Some(former) = producers.get_mut(&owner)
        {
            former.state = None;
        }
        if let Some(state) = value
            && let Some(producer) = producers.get_mut(&state.producer_id)
        {
            owners.insert(Arc::clone(&transactional_id), state.producer_id);
            let key = StateKey { partition: name.clone(), transactional_id, version };
            keys.insert(state.producer_id, key);
            producer.see_state(state);
        }
        Ok(())
    };
    let limit = log.config().max_decompressed_message_bytes;
    each_batch(log, log.log_start_offset()..log.log_end_offset(), &mut |batch| {
        let plain = decompress(batch.header().codec().unwrap_or_default(), batch.payload(), limit)?;
        for record in Records::new(batch.header(), &plain) {
            let record = record?;
            see(TransactionRecord::decode(record.key.unwrap_or_default(), record.value, None)?)?;
        }
        Ok(())
    })?;
    if disk.list(log.dir())?.iter().any(|file| file.name.ends_with(DAMAGED_SUFFIX)) {
        return Err("a part of it was set aside".into());
    }
    Ok(())
}

/// Shows the producers their markers in a partition, from the newest segment back as far as they need.
pub fn read_markers(name: &TopicPartition, log: &Log, producers: &mut Producers) -> Outcome {
    let mut wanted = SortedSet::new();
    for (id, producer) in producers.iter() {
        // Only a marker gives the entry a coordinator epoch.
        let entry = log.producers().get(*id).filter(|entry| entry.coordinator_epoch >= 0);
        if entry.is_some_and(|entry| producer.needs_markers(entry.epoch)) {
            wanted.insert(*id);
        }
    }
    let mut starts: Vec<_> =
        log.segments().map(|it| it.base().max(log.local_start_offset())).collect();
    let mut end = log.log_end_offset();
    while let Some(start) = starts.pop().filter(|_| !wanted.is_empty()) {
        each_batch(log, start..end, &mut |batch| {
            let (id, epoch) = (batch.header().producer_id, batch.header().producer_epoch);
            if let Some((marker, time)) = EndTransactionMarker::from_batch(batch)
                && let Some(producer) = producers.get_mut(&id)
                && !producer.see_marker(name, epoch, time, marker.committed)
            {
                wanted.remove(&id);
            }
            Ok(())
        })?;
        end = start;
    }
    Ok(())
}

fn each_batch(
    log: &Log,
    offsets: Range<Offset>,
    visit: &mut dyn FnMut(&BatchView<'_>) -> Outcome,
) -> Outcome {
    let mut next = offsets.start;
    while next < offsets.end {
        let bytes = log.read(next, offsets.end, READ_BYTES, true)?.read()?;
        if bytes.is_empty() {
            // Compaction has removed the rest.
            break;
        }
        for batch in batches(&bytes) {
            let batch = batch?;
            batch.check_crc()?;
            if batch.header().next_offset() <= next {
                return Err(format!("the batch at offset {next} is out of order").into());
            }
            next = batch.header().next_offset();
            visit(&batch)?;
        }
    }
    Ok(())
}
