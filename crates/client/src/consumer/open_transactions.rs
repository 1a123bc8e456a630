//! Deals with open transactions, for a command that reads committed records up to the end of a topic.
//!
//! The broker returns nothing from the first record of an open transaction on, not even what other
//! producers have committed since. So the command first waits for the transactions that were open at its
//! start. If one stays open, the command looks whether any committed record lies behind it.

use std::ops::Range;
use std::time::Duration;

use ottla_records::batch::batches;
use ottla_records::control::EndTransactionMarker;
use ottla_types::{SortedMap, SortedSet, Timestamp, TopicPartition};

use super::{FetchSettings, RangeReader, Reset};
use crate::fetch::Fetched;
use crate::leaders::{Results, by_topic};
use crate::offsets::{LogOffsets, log_offsets};
use crate::{Client, ClientError};

/// The transactions get this long to end.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// The pause between two looks at the offsets doubles from the first length to the last one.
const PAUSES: Range<Duration> = Duration::from_millis(25)..Duration::from_millis(400);

/// `OpenTransactions` knows the partitions in which a transaction has not ended in time.
#[derive(Default)]
pub struct OpenTransactions {
    /// The records before these offsets were written when the command began.
    needed_ends: SortedMap<TopicPartition, i64>,
}

impl OpenTransactions {
    /// Waits for the open transactions that begin before the offset `limit`. If there are any, the ends in
    /// `logs` move forward, those of all partitions together, because a transaction can span several.
    pub fn wait(
        client: &mut Client,
        logs: &mut Results<LogOffsets>,
        limit: i64,
    ) -> Result<Self, ClientError> {
        let mut needed_ends = SortedMap::new();
        for (name, log) in &*logs {
            if let Ok(log) = log
                && log.end < log.high_watermark.min(limit)
            {
                needed_ends.insert(name.clone(), log.high_watermark.min(limit));
            }
        }
        let deadline = client.clock().monotonic() + MAX_WAIT;
        let mut pause = PAUSES.start;
        while !needed_ends.is_empty() && client.clock().monotonic() < deadline {
            client.pause(pause.min(deadline.saturating_sub(client.clock().monotonic())));
            pause = PAUSES.end.min(pause * 2);
            if client.is_stopping() {
                return Err(ClientError::Stopped);
            }
            let readable = logs.iter().filter(|(_, log)| log.is_ok());
            let names = readable.map(|(name, _)| name.clone()).collect();
            for (name, new) in log_offsets(client, &names, true)? {
                let (Some(Ok(log)), Ok(new)) = (logs.get_mut(&name), new) else { continue };
                // The start stays, so that records which are deleted meanwhile count as lost.
                *log = LogOffsets { start: log.start, ..new };
                if needed_ends.get(&name).is_some_and(|needed| new.end >= *needed) {
                    needed_ends.remove(&name);
                }
            }
        }
        Ok(Self { needed_ends })
    }

    /// Returns a sentence for each partition in which a wanted record is committed, but hidden. Each
    /// of `readings` has a partition, the offsets by which it is read, and the first offset that is wanted.
    pub fn gaps(
        &self,
        client: &mut Client,
        readings: Vec<(TopicPartition, LogOffsets, i64)>,
        is_wanted: &dyn Fn(Timestamp) -> bool,
    ) -> Result<SortedMap<TopicPartition, String>, ClientError> {
        let mut searches = SortedMap::new();
        for (name, log, first) in readings {
            let offsets = log.end.max(first)..self.needed_ends.get(&name).copied().unwrap_or(0);
            if !offsets.is_empty() {
                searches.insert(name, HiddenSearch { log, offsets, undecided: SortedSet::new() });
            }
        }
        let mut gaps = SortedMap::new();
        if searches.is_empty() {
            return Ok(gaps);
        }
        let topics = by_topic(searches.keys()).into_keys().map(str::to_owned).collect();
        let settings = FetchSettings { reset: Reset::Earliest, ..FetchSettings::default() };
        let mut reader = RangeReader::new(client, topics, settings)?;
        for (name, search) in &searches {
            // A marker can commit a record long after it.
            reader.add(name.clone(), search.offsets.start..search.log.high_watermark);
        }
        while let Some((name, fetched)) = reader.next()? {
            let Some(search) = searches.get_mut(&name) else { continue };
            let effect = match fetched.and_then(|it| search.finds_record(it, is_wanted)) {
                Ok(false) => continue,
                Ok(true) => "hides committed records. Try again when it has ended.".to_owned(),
                Err(error) => format!("may hide committed records. {error}"),
            };
            let text =
                format!("An open transaction at offset {} of {name} {effect}", search.log.end);
            reader.cancel(&name);
            gaps.insert(name, text);
        }
        reader.close(client);
        Ok(gaps)
    }
}

/// A `HiddenSearch` looks for a committed record behind the last stable offset of one partition.
struct HiddenSearch {
    log: LogOffsets,
    /// The search looks only at records with these offsets.
    offsets: Range<i64>,
    /// These producers have written such a record in a transaction whose marker has not been seen yet.
    undecided: SortedSet<i64>,
}

impl HiddenSearch {
    /// Takes the next response. Returns true if it shows that a wanted record is committed.
    fn finds_record(
        &mut self,
        mut fetched: Fetched,
        is_wanted: &dyn Fn(Timestamp) -> bool,
    ) -> Result<bool, ClientError> {
        let mut wanted_batches = SortedSet::new();
        let mut is_found = false;
        fetched.read(|record, batch| {
            if self.offsets.contains(&record.offset.0) && is_wanted(record.timestamp) {
                is_found = !batch.header().attributes.is_transactional();
                wanted_batches.insert(batch.header().base_offset.0);
            }
            Ok::<_, ClientError>(!is_found)
        })?;
        for batch in batches(&fetched.bytes).map_while(Result::ok) {
            let header = batch.header();
            if wanted_batches.contains(&header.base_offset.0) {
                self.undecided.insert(header.producer_id.0);
            } else if header.attributes.is_control()
                && let Some((marker, _)) = EndTransactionMarker::from_batch(&batch)
            {
                is_found |= self.undecided.remove(&header.producer_id.0) && marker.committed;
            }
        }
        Ok(is_found)
    }
}
