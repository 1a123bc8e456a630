//! Converts the message set of a producer to one batch of format 2. `[P]`
//!
//! The rules are those of Kafka 3.9: a set has one wrapper, or any number of uncompressed messages
//! of one format. Its offsets are ignored, because clients have filled them in many ways.

use ottla_types::Timestamp;

use super::append_plan::{BatchFacts, BatchProblem, PlannedBatch, ValidateError};
use super::batch::{BatchHeader, BatchView, TimestampType};
use super::batch_builder::{BatchBuilder, BatchOptions};
use super::compression::Codec;
use super::message_set::{MAX_DECOMPRESSED_BYTES, WrapperLimits, for_each_message};
use super::record::RecordOutline;
use super::validate::{AppendRules, RecordCheck, check_size, whole_batches};

/// Checks a message set that begins with the header `first`, and returns the batch to write.
#[cold]
pub(super) fn up_convert(
    first: &BatchHeader,
    set: &[u8],
    rules: &AppendRules,
    now: Timestamp,
) -> Result<PlannedBatch, ValidateError> {
    let source = first.codec().ok_or(ValidateError::UnknownCodec)?;
    let limits = WrapperLimits {
        max_set_bytes: rules.max_unpacked_bytes.min(MAX_DECOMPRESSED_BYTES),
        max_message_bytes: rules.max_decompressed_message_bytes,
    };
    let mut builder = BatchBuilder::new(BatchOptions {
        compression: rules.compression_type.target(source),
        log_append_time: (rules.timestamp_type == TimestampType::LogAppendTime).then_some(now),
        ..BatchOptions::default()
    });
    let mut check = RecordCheck::with_rules(rules, now, TimestampType::CreateTime);
    for (index, outer) in whole_batches(set).enumerate() {
        let outer = outer?;
        let header = outer.header();
        check_size(header.total_len, rules.max_message_bytes)?;
        if header.magic != first.magic {
            return Err(BatchProblem::Magic(header.magic).into());
        }
        if index > 0 && (source != Codec::None || header.codec() != Some(Codec::None)) {
            return Err(BatchProblem::TooMany.into());
        }
        for_each_message(&outer, limits, |message| {
            check.batch_has_append_time = message.timestamp_type == TimestampType::LogAppendTime;
            check.record(RecordOutline {
                offset_delta: builder.count(),
                timestamp: message.timestamp,
                key_len: field_len(message.key),
                value_len: field_len(message.value),
            });
            builder.append(message.timestamp, message.key, message.value);
            Ok(())
        })?;
    }
    check.finish()?;
    let batch = builder.build()?;
    check_size(batch.len(), rules.max_message_bytes)?;
    Ok(PlannedBatch::kept(BatchFacts::of(&BatchView::parse(&batch)?), &batch))
}

fn field_len(field: Option<&[u8]>) -> i32 {
    field.map_or(-1, |bytes| i32::try_from(bytes.len()).unwrap_or(i32::MAX))
}
