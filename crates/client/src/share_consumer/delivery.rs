//! The records that a member has acquired in one partition, and its verdicts on them. `[P]`

use std::collections::VecDeque;

use ottla_protocol::messages::fetch_response;
use ottla_protocol::messages::share_fetch_response::{AcquiredRecords, PartitionData};
use ottla_records::batch::BatchView;
use ottla_records::record::Record;
use ottla_types::{Sort as _, TopicId, TopicPartition};

use crate::ClientError;
use crate::fetch::{Fetched, Position};

/// What is to become of a record. The numbers are those of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledgement {
    /// The offset has no record for consumers: it was compacted, or has a transaction marker.
    Gap = 0,
    /// It has been processed.
    Accept = 1,
    /// It is delivered again.
    Release = 2,
    /// It cannot be processed, and is not delivered again.
    Reject = 3,
}

/// Consecutive offsets with the same acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    pub first: i64,
    pub last: i64,
    pub kind: Acknowledgement,
}

/// Acquired records. The batches can have further ones, which belong to other members.
#[derive(Debug)]
pub struct Delivery {
    pub(super) leader: i32,
    pub(super) topic_id: TopicId,
    fetched: Fetched,
    offsets: Offsets,
}

#[derive(Debug)]
struct Offsets {
    /// The acquired ones without an acknowledgement, in order.
    open: VecDeque<AcquiredRecords>,
    acknowledged: Vec<Run>,
}

impl Delivery {
    /// `None` if the response has no acquired records.
    pub(super) fn new(
        leader: i32,
        topic_id: TopicId,
        name: TopicPartition,
        mut data: PartitionData,
    ) -> Result<Option<Self>, ClientError> {
        data.acquired_records.retain(|range| range.first_offset <= range.last_offset);
        data.acquired_records.order_by_key(|range| range.first_offset);
        let Some(first) = data.acquired_records.first() else { return Ok(None) };
        let records = fetch_response::PartitionData { records: data.records, ..Default::default() };
        let fetched = Fetched::new(name, Position::at(first.first_offset), records)?;
        let offsets = Offsets { open: data.acquired_records.into(), acknowledged: Vec::new() };
        Ok(fetched.map(|fetched| Self { leader, topic_id, fetched, offsets }))
    }

    /// The partition.
    pub fn name(&self) -> &TopicPartition {
        &self.fetched.name
    }

    /// True if [`Self::read`] has passed all records.
    pub fn is_read(&self) -> bool {
        self.fetched.position.offset >= self.fetched.end.offset
    }

    /// Passes the acquired records with their delivery counts to `take`, until it returns `None` or
    /// an error. The next call begins with that record. The verdicts reach the broker only through
    /// [`super::ShareConsumer::acknowledge`].
    pub fn read<E: From<ClientError>>(
        &mut self,
        mut take: impl FnMut(&Record<'_>, &BatchView<'_>, i16) -> Result<Option<Acknowledgement>, E>,
    ) -> Result<(), E> {
        let offsets = &mut self.offsets;
        let read = self.fetched.read(|record, batch| {
            let offset = record.offset.0;
            offsets.settle(offset.saturating_sub(1), Acknowledgement::Gap);
            let Some(range) = offsets.open.front().filter(|it| it.first_offset <= offset) else {
                return Ok(true);
            };
            let kind = take(record, batch, range.delivery_count)?;
            Ok(kind.map(|kind| offsets.settle(offset, kind)).is_some())
        });
        offsets.settle(self.fetched.position.offset.saturating_sub(1), Acknowledgement::Gap);
        read
    }

    pub(super) fn take_acknowledged(&mut self) -> Vec<Run> {
        std::mem::take(&mut self.offsets.acknowledged)
    }
}

impl Offsets {
    /// Acknowledges all open offsets up to and including this one.
    fn settle(&mut self, offset: i64, kind: Acknowledgement) {
        while let Some(range) = self.open.front_mut().filter(|it| it.first_offset <= offset) {
            let (first, last) = (range.first_offset, range.last_offset.min(offset));
            if last == range.last_offset {
                self.open.pop_front();
            } else {
                range.first_offset = last + 1;
            }
            match self.acknowledged.last_mut() {
                Some(run) if run.kind == kind && run.last.checked_add(1) == Some(first) => {
                    run.last = last;
                }
                _ => self.acknowledged.push(Run { first, last, kind }),
            }
        }
    }
}

#[cfg(test)]
pub mod tests {
    use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
    use ottla_types::Timestamp;

    use super::Acknowledgement::{Accept, Gap, Reject};
    use super::*;

    /// A batch with the offsets from 0 to 5, of which these are acquired.
    pub fn acquired(ranges: &[(i64, i64)]) -> PartitionData {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        for _ in 0..6 {
            batch.append(Timestamp(1), None, None);
        }
        let ranges = ranges.iter().map(|&(first_offset, last_offset)| AcquiredRecords {
            first_offset,
            last_offset,
            delivery_count: 1,
            ..Default::default()
        });
        let records = Some(batch.build().unwrap().into());
        PartitionData { records, acquired_records: ranges.collect(), ..Default::default() }
    }

    fn delivery(ranges: &[(i64, i64)]) -> Delivery {
        let name = TopicPartition::new("t", 0);
        Delivery::new(1, TopicId::nil(), name, acquired(ranges)).unwrap().unwrap()
    }

    fn runs(all: &[Run]) -> Vec<(i64, i64, Acknowledgement)> {
        all.iter().map(|run| (run.first, run.last, run.kind)).collect()
    }

    #[test]
    fn only_acquired_records_that_were_taken_are_acknowledged() {
        // The offsets 6 and 7 are not in the response, so nothing is known of them.
        let mut delivery = delivery(&[(1, 2), (4, 7)]);
        let until = |end| {
            move |record: &Record<'_>, _: &BatchView<'_>, _: i16| {
                let kind = if record.offset.0 == 4 { Reject } else { Accept };
                Ok::<_, ClientError>((record.offset.0 < end).then_some(kind))
            }
        };
        delivery.read(until(5)).unwrap();
        assert_eq!(runs(&delivery.take_acknowledged()), [(1, 2, Accept), (4, 4, Reject)]);
        assert!(!delivery.is_read());
        delivery.read(until(9)).unwrap();
        assert_eq!(runs(&delivery.take_acknowledged()), [(5, 5, Accept)]);
        assert!(delivery.is_read());
    }

    #[test]
    fn offsets_without_records_are_gaps() {
        let mut offsets = delivery(&[(0, 1), (2, 3), (5, 5)]).offsets;
        offsets.settle(2, Gap);
        offsets.settle(3, Accept);
        offsets.settle(5, Gap);
        assert_eq!(runs(&offsets.acknowledged), [(0, 2, Gap), (3, 3, Accept), (5, 5, Gap)]);
    }
}
