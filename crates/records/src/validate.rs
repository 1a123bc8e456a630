//! Decides which batches a leader accepts, and prepares them for the log. `[P]`
//!
//! [`validate`] checks all bytes without a lock. [`AppendPlan::stamp`] assigns offsets later, with
//! the log's lock held.
//!
//! All records are checked as in Kafka, also those of compressed batches. Without
//! [`AppendRules::check_compressed_records`] the header of a compressed batch is trusted, which
//! saves most of the processor time of a produce request. Its records are checked even so if the
//! header is implausible, if the topic is compacted (records need keys) or limits their age, and if
//! the batch is recompressed.
//!
//! In two cases this is stricter than Kafka, which stores batches that no consumer can read: a
//! record in a compressed batch must have the length that it declares, and gzip data can only be
//! followed by another gzip member.

use std::borrow::Cow;

use bytes::Bytes;
use ottla_types::{LeaderEpoch, ProducerId, Timestamp};

use super::append_plan::{
    AppendOrigin, AppendPlan, BatchFacts, BatchProblem, GivenBatches, PlannedBatch, RecordProblem,
    RecordProblemKind, RefusedRecords, ValidateError,
};
use super::batch::{
    BatchError, BatchHeader, BatchView, HEADER_LEN, MAGIC_V2, TimestampType, batches,
};
use super::batch_builder::{BatchBuilder, BatchOptions};
use super::compression::{Codec, Compression, CompressionType, decompress};
use super::decoder::Decoder;
use super::record::{RecordError, RecordOutline, Records};
use super::record_stream::{RecordStream, StreamError};
use super::up_conversion::up_convert;

/// Default limit for the size of a decompressed batch. Kafka has none. Real batches of 1 MiB are
/// much smaller.
pub const MAX_UNPACKED_BYTES: usize = 256 << 20;
/// First version of Produce that requires format 2.
pub const FORMAT_2_FROM: i16 = 3;
/// Maximum number of invalid records in an error; others are only counted. A few bytes of a
/// compressed batch can contain thousands.
const MAX_RECORD_PROBLEMS: usize = 1000;

/// The rules for batches that follow from a topic's settings.
#[derive(Clone, Copy, Debug)]
pub struct AppendRules {
    /// `max.message.bytes`
    pub max_message_bytes: usize,
    /// `compression.type` with its level.
    pub compression_type: CompressionType,
    /// `cleanup.policy` contains `compact`, so records need keys.
    pub compacted: bool,
    /// `message.timestamp.type`
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`
    pub timestamp_after_max_ms: i64,
    /// `ottla.compressed.records.check.enable`
    pub check_compressed_records: bool,
    /// `max.decompressed.message.bytes`: maximum size of a record in a compressed batch.
    pub max_decompressed_message_bytes: usize,
    /// Maximum size of a batch after decompression.
    pub max_unpacked_bytes: usize,
}

impl AppendRules {
    /// Whether rules apply that a batch's header cannot answer: about keys, or the smallest
    /// timestamp.
    fn need_each_record(&self) -> bool {
        let bounded = self.timestamp_before_max_ms < i64::MAX;
        let create_time = self.timestamp_type == TimestampType::CreateTime;
        self.check_compressed_records || self.compacted || (bounded && create_time)
    }
}

/// True if the header of a compressed batch has values that no producer sends: a missing largest
/// timestamp, or one below that of the first record, or more records than bytes.
fn is_implausible(header: &BatchHeader) -> bool {
    let payload_len = header.total_len.saturating_sub(HEADER_LEN);
    let max_timestamp = header.max_timestamp;
    max_timestamp < Timestamp(0)
        || max_timestamp < header.base_timestamp
        || usize::try_from(header.record_count).is_ok_and(|count| count > payload_len)
}

/// The batch that a Produce request carries for a partition, with its header.
#[derive(Clone, Debug)]
pub struct ProducedBatch {
    header: BatchHeader,
    bytes: Bytes,
}

impl ProducedBatch {
    /// Reads what a request of this version carries: exactly one batch of magic 2, with zstd only
    /// from version 7 on. Before version 3, it can be a message set instead.
    ///
    /// # Errors
    /// There is no batch or more than one, or its header is invalid.
    pub fn parse(records: &Bytes, version: i16) -> Result<Self, ValidateError> {
        let mut batches = batches(records);
        let first = match batches.next() {
            None | Some(Err(BatchError::Truncated { .. })) => {
                return Err(BatchProblem::Missing.into());
            }
            Some(first) => *first?.header(),
        };
        if first.magic != MAGIC_V2 {
            if version < FORMAT_2_FROM {
                return Ok(Self { header: first, bytes: records.clone() });
            }
            return Err(BatchProblem::Magic(first.magic).into());
        }
        if version < 7 && first.codec() == Some(Codec::Zstd) {
            return Err(ValidateError::UnsupportedCodec);
        }
        match batches.next() {
            None | Some(Err(BatchError::Truncated { .. })) => {
                Ok(Self { header: first, bytes: records.slice(..first.total_len) })
            }
            Some(Err(error)) => Err(error.into()),
            Some(Ok(_)) => Err(BatchProblem::TooMany.into()),
        }
    }

    /// Its header, as the producer sent it.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Checks the batch and returns what the leader writes.
    pub fn validate(
        &self,
        origin: AppendOrigin,
        rules: &AppendRules,
        now: Timestamp,
    ) -> Result<AppendPlan, ValidateError> {
        let mut plan = AppendPlan::new(rules, now);
        let batch = BatchView::of(self.header, &self.bytes);
        plan.add(match self.header.magic {
            MAGIC_V2 => Validation { rules, now, batch, whole: &self.bytes }.check(origin)?,
            _ => up_convert(&self.header, &self.bytes, rules, now)?,
        });
        Ok(plan)
    }
}

/// Checks batches without offsets, and prepares them for the log.
///
/// An incomplete batch at the end is ignored, as in Kafka. Without batches the plan is empty.
pub fn validate(
    records: &Bytes,
    origin: AppendOrigin,
    rules: &AppendRules,
    now: Timestamp,
) -> Result<AppendPlan, ValidateError> {
    let mut plan = AppendPlan::new(rules, now);
    for batch in whole_batches(records) {
        let batch = batch?;
        if !plan.batches.is_empty() && origin == AppendOrigin::Client {
            return Err(BatchProblem::TooMany.into());
        }
        plan.add(Validation { rules, now, batch, whole: records }.check(origin)?);
    }
    Ok(plan)
}

impl AppendPlan {
    fn new(rules: &AppendRules, now: Timestamp) -> Self {
        let append_time = rules.timestamp_type == TimestampType::LogAppendTime;
        Self {
            batches: Vec::with_capacity(1),
            offset_count: 0,
            max_timestamp: Timestamp::NONE,
            log_append_time: append_time.then_some(now),
        }
    }

    fn add(&mut self, batch: PlannedBatch) {
        self.offset_count += i64::from(batch.header().last_offset_delta) + 1;
        self.max_timestamp = self.max_timestamp.max(batch.header().max_timestamp);
        self.batches.push(batch);
    }
}

/// Checks batches with offsets: those that a follower has fetched, or that the leader of the
/// metadata log appends, at `leader_epoch`.
///
/// A follower ignores batches of a later epoch than `leader_epoch`, and all after them. `None` if
/// nothing is left.
pub fn check_given(
    records: &Bytes,
    origin: AppendOrigin,
    leader_epoch: LeaderEpoch,
    max_message_bytes: Option<usize>,
) -> Result<Option<GivenBatches>, ValidateError> {
    let mut facts = Vec::<BatchFacts>::new();
    let mut len = 0;
    let mut max_timestamp = Timestamp::NONE;
    for batch in whole_batches(records) {
        let batch = batch?;
        let header = batch.header();
        if origin == AppendOrigin::RaftLeader && header.leader_epoch != leader_epoch {
            return Err(BatchProblem::LeaderEpoch(header.leader_epoch).into());
        }
        if origin == AppendOrigin::Replication && header.leader_epoch > leader_epoch {
            break;
        }
        if let Some(last) = facts.last().map(|facts| facts.header.last_offset())
            && last >= header.last_offset()
        {
            return Err(ValidateError::OffsetsOutOfOrder { last, next: header.last_offset() });
        }
        check_size(header.total_len, max_message_bytes.unwrap_or(usize::MAX))?;
        batch.check_crc()?;
        max_timestamp = max_timestamp.max(header.max_timestamp);
        len += header.total_len;
        facts.push(BatchFacts::of(&batch));
    }
    let given = GivenBatches { facts, bytes: records.slice(..len), max_timestamp };
    Ok((len > 0).then_some(given))
}

/// Iterates over the batches in a buffer, without an incomplete one at the end.
pub(super) fn whole_batches(
    records: &[u8],
) -> impl Iterator<Item = Result<BatchView<'_>, BatchError>> {
    batches(records).take_while(|batch| !matches!(batch, Err(BatchError::Truncated { .. })))
}

pub(super) fn check_size(size: usize, limit: usize) -> Result<(), ValidateError> {
    if size > limit { Err(ValidateError::TooLarge { size, limit }) } else { Ok(()) }
}

/// Checks size, checksum and fixed fields of a batch.
fn check_envelope(
    batch: &BatchView<'_>,
    origin: AppendOrigin,
    rules: &AppendRules,
) -> Result<(), ValidateError> {
    let header = batch.header();
    if header.magic != MAGIC_V2 {
        return Err(BatchProblem::Magic(header.magic).into());
    }
    if origin == AppendOrigin::Client && header.base_offset.0 != 0 {
        return Err(BatchProblem::BaseOffset(header.base_offset).into());
    }
    check_size(header.total_len, rules.max_message_bytes)?;
    Ok(batch.check_crc()?)
}

fn check_header(header: &BatchHeader, origin: AppendOrigin) -> Result<(), BatchProblem> {
    let BatchHeader { record_count, last_offset_delta, base_sequence, .. } = *header;
    if record_count <= 0 || i64::from(last_offset_delta) + 1 != i64::from(record_count) {
        return Err(BatchProblem::Count { record_count, last_offset_delta });
    }
    if origin != AppendOrigin::Client {
        return Ok(());
    }
    if header.attributes.is_control() {
        return Err(BatchProblem::Control);
    }
    if header.producer_id > ProducerId::NONE && base_sequence < 0 {
        return Err(BatchProblem::Sequence(base_sequence));
    }
    Ok(())
}

/// The check of one batch.
struct Validation<'a> {
    rules: &'a AppendRules,
    now: Timestamp,
    batch: BatchView<'a>,
    whole: &'a Bytes,
}

impl Validation<'_> {
    fn check(&self, origin: AppendOrigin) -> Result<PlannedBatch, ValidateError> {
        check_envelope(&self.batch, origin, self.rules)?;
        check_header(self.batch.header(), origin)?;
        self.plan()
    }

    /// Checks the records of a batch with a valid header, and returns what to write.
    fn plan(&self) -> Result<PlannedBatch, ValidateError> {
        let header = self.batch.header();
        let source = header.codec().ok_or(ValidateError::UnknownCodec)?;
        let target = self.rules.compression_type.target(source);
        let control = header.attributes.is_control() && source == Codec::None;
        if target.codec != source && !control {
            return self.rewrite(source, target);
        }
        let max_timestamp = match source {
            Codec::None => self.walk(Records::new(header, self.batch.payload()))?,
            _ if self.rules.need_each_record() || is_implausible(header) => {
                self.walk_stream(source)?
            }
            _ => self.trust_header()?,
        };
        Ok(self.keep(max_timestamp))
    }

    /// The unchanged batch, with the timestamp type of the topic.
    fn keep(&self, max_timestamp: Timestamp) -> PlannedBatch {
        let header = self.batch.header();
        let wanted = match self.rules.timestamp_type {
            TimestampType::CreateTime => (TimestampType::CreateTime, max_timestamp),
            TimestampType::LogAppendTime => (TimestampType::LogAppendTime, self.now),
        };
        let whole = self.whole.slice_ref(self.batch.bytes());
        if wanted == (header.attributes.timestamp_type(), header.max_timestamp) {
            PlannedBatch::kept(BatchFacts::of(&self.batch), &whole)
        } else {
            PlannedBatch::restamped(&self.batch, &whole, wanted.0, wanted.1)
        }
    }

    fn walk(&self, mut records: Records<'_>) -> Result<Timestamp, ValidateError> {
        let mut check = RecordCheck::new(self);
        while let Some(record) = records.next_outline()? {
            check.record(record);
        }
        check.finish()
    }

    fn walk_stream(&self, codec: Codec) -> Result<Timestamp, ValidateError> {
        let decoder = Decoder::new(codec, self.batch.payload(), self.rules.max_unpacked_bytes)?;
        let max_record_len = self.rules.max_decompressed_message_bytes;
        let mut stream = RecordStream::new(self.batch.header(), decoder, max_record_len);
        let mut check = RecordCheck::new(self);
        loop {
            match stream.next_record() {
                Ok(Some(record)) if record.offset_delta != check.seen => {
                    // This is an error in Kafka, too, which cannot recompress such records.
                    let (batch_index, offset_delta) = (check.seen, record.offset_delta);
                    return Err(BatchProblem::OffsetDelta { batch_index, offset_delta }.into());
                }
                Ok(Some(record)) => check.record(record),
                Ok(None) => return check.finish(),
                Err(StreamError::Record(error)) => return Err(error.into()),
                Err(StreamError::Source(error)) => {
                    return Err(stream.source().explain(&error).into());
                }
            }
        }
    }

    /// Without decompression, the header's largest timestamp represents all records.
    fn trust_header(&self) -> Result<Timestamp, ValidateError> {
        let max_timestamp = self.batch.header().max_timestamp;
        let mut check = RecordCheck::new(self);
        check.record(RecordOutline {
            offset_delta: 0,
            timestamp: max_timestamp,
            key_len: 0,
            value_len: 0,
        });
        check.finish()
    }

    /// Checks the records and compresses them with another codec.
    fn rewrite(&self, source: Codec, target: Compression) -> Result<PlannedBatch, ValidateError> {
        let header = self.batch.header();
        let plain = match source {
            Codec::None => Cow::Borrowed(self.batch.payload()),
            _ => {
                let limit = self.rules.max_unpacked_bytes;
                Cow::Owned(decompress(source, self.batch.payload(), limit)?)
            }
        };
        self.walk(Records::new(header, &plain))?;
        let append_time = self.rules.timestamp_type == TimestampType::LogAppendTime;
        let mut builder = BatchBuilder::new(BatchOptions {
            compression: target,
            log_append_time: append_time.then_some(self.now),
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
            transactional: header.attributes.is_transactional(),
            control: header.attributes.is_control(),
            ..BatchOptions::default()
        });
        let limit = match source {
            Codec::None => usize::MAX,
            _ => self.rules.max_decompressed_message_bytes,
        };
        for record in Records::new(header, &plain) {
            let record = record?;
            let length = record.body_len;
            if length > limit {
                return Err(RecordError::TooLong { length, limit }.into());
            }
            builder.append_record(&record);
        }
        let rebuilt = builder.build()?;
        check_size(rebuilt.len(), self.rules.max_message_bytes)?;
        let view = BatchView::parse(&rebuilt)?;
        Ok(PlannedBatch::kept(BatchFacts::of(&view), &rebuilt))
    }
}

/// Checks records one by one and collects the errors.
pub(super) struct RecordCheck<'a> {
    rules: &'a AppendRules,
    /// The range of valid timestamps.
    earliest: Timestamp,
    latest: Timestamp,
    pub(super) batch_has_append_time: bool,
    seen: i32,
    max_timestamp: Timestamp,
    refused: RefusedRecords,
}

impl<'a> RecordCheck<'a> {
    fn new(validation: &Validation<'a>) -> Self {
        let kind = validation.batch.header().attributes.timestamp_type();
        Self::with_rules(validation.rules, validation.now, kind)
    }

    pub(super) fn with_rules(rules: &'a AppendRules, now: Timestamp, kind: TimestampType) -> Self {
        let now = now.0;
        Self {
            rules,
            earliest: Timestamp(now.saturating_sub(rules.timestamp_before_max_ms)),
            latest: Timestamp(now.saturating_add(rules.timestamp_after_max_ms)),
            batch_has_append_time: kind == TimestampType::LogAppendTime,
            seen: 0,
            max_timestamp: Timestamp::NONE,
            refused: RefusedRecords::default(),
        }
    }

    #[inline]
    pub(super) fn record(&mut self, record: RecordOutline) {
        self.max_timestamp = self.max_timestamp.max(record.timestamp);
        if let Some(kind) = self.problem(record) {
            self.refuse(record, kind);
        }
        self.seen = self.seen.saturating_add(1);
    }

    #[cold]
    fn refuse(&mut self, record: RecordOutline, kind: RecordProblemKind) {
        let refused = &mut self.refused;
        refused.count += 1;
        refused.about_time |= kind.is_about_time();
        if refused.first.len() < MAX_RECORD_PROBLEMS {
            refused.first.push(RecordProblem { batch_index: self.seen, record, kind });
        }
    }

    fn problem(&self, record: RecordOutline) -> Option<RecordProblemKind> {
        if self.rules.compacted && record.key_len < 0 {
            return Some(RecordProblemKind::MissingKey);
        }
        let create_time = self.rules.timestamp_type == TimestampType::CreateTime;
        if create_time && record.timestamp != Timestamp::NONE {
            return self.out_of_range(record.timestamp);
        }
        self.batch_has_append_time.then_some(RecordProblemKind::AppendTimeFromProducer)
    }

    fn out_of_range(&self, timestamp: Timestamp) -> Option<RecordProblemKind> {
        let (earliest, latest) = (self.earliest, self.latest);
        let outside = timestamp < earliest || timestamp > latest;
        outside.then_some(RecordProblemKind::TimestampOutOfRange { earliest, latest })
    }

    pub(super) fn finish(self) -> Result<Timestamp, ValidateError> {
        if self.refused.count == 0 {
            Ok(self.max_timestamp)
        } else {
            Err(ValidateError::Refused(self.refused))
        }
    }
}

#[cfg(test)]
#[path = "tests/validate.rs"]
mod tests;
