//! Reads stored messages of the formats 0 and 1, which logs of Kafka before 4.0 can have. `[P]`

use bytes::Bytes;

use super::append_plan::{BatchProblem, ValidateError};
use super::batch::{BatchView, MAGIC_V2, TimestampType};
use super::batch_builder::{BatchBuilder, BatchOptions};
use super::message_set::{MAX_DECOMPRESSED_BYTES, WrapperLimits, for_each_message};

const LIMITS: WrapperLimits = WrapperLimits {
    max_set_bytes: MAX_DECOMPRESSED_BYTES,
    max_message_bytes: MAX_DECOMPRESSED_BYTES,
};

/// The batch itself, or for an old message one in `buffer` with the same records and offsets.
pub fn in_format_2<'b>(
    batch: BatchView<'b>,
    buffer: &'b mut Bytes,
) -> Result<BatchView<'b>, ValidateError> {
    if batch.header().magic == MAGIC_V2 {
        return Ok(batch);
    }
    *buffer = convert(&batch)?;
    Ok(BatchView::parse(buffer)?)
}

#[cold]
fn convert(outer: &BatchView<'_>) -> Result<Bytes, ValidateError> {
    let mut first = None;
    let mut deltas = Vec::new();
    for_each_message(outer, LIMITS, |message| {
        let delta = message.offset.0.checked_sub(*first.get_or_insert(message.offset.0));
        let delta =
            delta.and_then(|it| i32::try_from(it).ok()).filter(|it| Some(it) > deltas.last());
        deltas.push(delta.ok_or(BatchProblem::Wrapper("its offsets are out of order"))?);
        Ok(())
    })?;
    let header = outer.header();
    let has_append_time = header.attributes.timestamp_type() == TimestampType::LogAppendTime;
    let mut builder = BatchBuilder::new(BatchOptions {
        // A wrapper has the offset of its last message.
        base_offset: header.last_offset() + -i64::from(deltas.last().copied().unwrap_or(0)),
        leader_epoch: header.leader_epoch,
        log_append_time: has_append_time.then_some(header.max_timestamp),
        ..BatchOptions::default()
    });
    let mut deltas = deltas.into_iter();
    for_each_message(outer, LIMITS, |message| {
        let delta = deltas.next().unwrap_or(0);
        builder.append_at(delta, message.timestamp, message.key, message.value, std::iter::empty());
        Ok(())
    })?;
    Ok(builder.build()?)
}

#[cfg(test)]
mod tests {
    use ottla_types::{Offset, Timestamp};

    use super::*;
    use crate::batch::batches;
    use crate::compression::{Codec, Compression};
    use crate::down_conversion::DownConverter;

    #[test]
    fn offsets_keep_the_gaps_of_compaction() {
        for (magic, codec) in
            [(0, Codec::None), (0, Codec::Gzip), (1, Codec::None), (1, Codec::Gzip)]
        {
            let options = BatchOptions {
                base_offset: Offset(40),
                compression: Compression::of(codec),
                ..BatchOptions::default()
            };
            let mut builder = BatchBuilder::new(options);
            for key in [1, 2, 7] {
                builder.append_at(key.into(), Timestamp(5), Some(&[key]), None, std::iter::empty());
            }
            let mut old = DownConverter::new(magic, 1000, true);
            old.convert(&builder.build().unwrap(), Offset::ZERO, 1000).unwrap();
            let mut found = Vec::new();
            for batch in batches(&old.into_bytes()) {
                let mut buffer = Bytes::new();
                let batch = in_format_2(batch.unwrap(), &mut buffer).unwrap();
                let records = batch.records().unwrap().map(Result::unwrap);
                found.extend(records.map(|it| (it.offset.0, it.key.unwrap()[0])));
            }
            assert_eq!(found, [(41, 1), (42, 2), (47, 7)], "{magic} {codec:?}");
        }
    }
}
