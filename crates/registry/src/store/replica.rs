//! A node's copy of the topic, and the batches that can follow it. `[P]`

use std::time::Duration;

use bytes::Bytes;
use ottla_client::ClientError;
use ottla_client::fetch::Fetched;
use ottla_client::producer::{Batch, NewRecord, Sequence};
use ottla_records::batch::{advance_sequence, batches};
use ottla_records::compression::{Codec, Compression};
use ottla_types::{ProducerEpoch, ProducerId, SortedMap, Timestamp};
use uuid::Uuid;

use crate::record::{Record, claimed_id};
use crate::state::State;

/// That of all nodes. Brokers count theirs from 0, and never get that far.
const PRODUCER_ID: ProducerId = ProducerId(i64::from_be_bytes(*b"OttlaSR\0"));
/// Its value is `OFFSET:TOKEN`: where the batch belongs, and a random number by which its node knows it.
const HEADER: &[u8] = b"ottla.write";

/// What the next batch must have in order to follow all that a node has read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct End {
    pub topic_id: Uuid,
    pub offset: i64,
    pub epoch: i16,
    pub sequence: i32,
}

impl End {
    pub fn batch(self, records: &[Record], token: u64, now: Timestamp) -> Bytes {
        let mut batch = Batch::new(Duration::ZERO);
        let epoch = ProducerEpoch(self.epoch);
        batch.sequence = Some(Sequence { producer_id: PRODUCER_ID, epoch, number: self.sequence });
        let header = format!("{}:{token}", self.offset);
        for record in records {
            let (key, value) = (record.key(), record.value());
            let headers = vec![(HEADER, Some(header.as_bytes()))];
            batch.push(&NewRecord { key: Some(&key), value: value.as_deref(), headers }, now, ());
        }
        // Only compression can fail.
        batch.encode(Compression::of(Codec::None), false).unwrap_or_default()
    }

    /// The end after a batch of so many records.
    pub fn after(self, count: i32) -> Self {
        let sequence = advance_sequence(self.sequence, count);
        Self { offset: self.offset + i64::from(count), sequence, ..self }
    }
}

#[derive(Debug, Default)]
pub struct Replica {
    pub state: State,
    pub end: End,
    /// The token of this node's last batch, until that has been applied.
    pub awaited: Option<u64>,
    /// Void records that are still the last ones of their keys.
    void: SortedMap<Vec<u8>, Record>,
}

impl Replica {
    /// Begins again at the start of a topic.
    pub fn reset(&mut self, topic_id: Uuid) {
        self.state = self.state.emptied();
        self.end = End { topic_id, ..End::default() };
        self.void.clear();
    }

    /// Returns the offsets of the records that it has skipped as malformed or void.
    pub fn apply(&mut self, fetched: &mut Fetched) -> Result<Vec<i64>, ClientError> {
        let mut skipped = Vec::new();
        fetched.read(|stored, batch| {
            // A copy of the topic has the headers at other offsets, but from another producer.
            let is_own = batch.header().producer_id == PRODUCER_ID;
            let header = stored.headers.iter().find(|(name, _)| is_own && *name == HEADER);
            let claim = header.and_then(|(_, value)| parse_header(value?));
            let is_void = claim.is_some_and(|(offset, _)| offset != batch.header().base_offset.0);
            let key = stored.key.unwrap_or_default();
            match Record::decode(key, stored.value) {
                Some(Record::Noop) => {}
                Some(record) if !is_void => {
                    self.void.remove(key);
                    self.state.apply(record, stored.timestamp.0);
                    self.awaited.take_if(|awaited| claim.is_some_and(|it| it.1 == *awaited));
                }
                record => {
                    skipped.push(stored.offset.0);
                    self.void.extend(record.map(|record| (key.to_vec(), record)));
                    if let Some((subject, id)) = stored.value.and_then(claimed_id) {
                        self.state.reserve_id(&subject, id);
                    }
                }
            }
            Ok::<_, ClientError>(true)
        })?;
        // Compaction keeps the header of a producer's last batch, also without records.
        let headers = batches(&fetched.bytes).map_while(Result::ok).map(|batch| *batch.header());
        if let Some(last) = headers.filter(|header| header.producer_id == PRODUCER_ID).last() {
            self.end.epoch = last.producer_epoch.0;
            self.end.sequence = advance_sequence(last.last_sequence(), 1);
        }
        self.end.offset = fetched.position.offset;
        Ok(skipped)
    }

    /// The next records that the topic needs, so that it gives this state after compaction, too.
    pub fn repairs(&self) -> Vec<Record> {
        let mut records = self.state.keep_removed_ids();
        records.extend(self.void.values().take(1).flat_map(|record| self.state.undo(record)));
        records
    }
}

fn parse_header(value: &[u8]) -> Option<(i64, u64)> {
    let (offset, token) = str::from_utf8(value).ok()?.split_once(':')?;
    Some((offset.parse().ok()?, token.parse().ok()?))
}
