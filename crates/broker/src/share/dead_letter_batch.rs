//! Builds a batch of dead letters. Headers name the original record; key and value are copies of it
//! if the group wants that, the log still has it, and it fits into the topic.

use std::borrow::Cow;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use ottla_groups::share::partition::{DeadLetterCause, DeadLetters};
use ottla_partition::waiters::Isolation;
use ottla_partition::{Limits, Partition, PartitionError, Position, Reader};
use ottla_records::batch::{BatchView, HEADER_LEN, MAGIC_V2, batches};
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_records::compression::{Codec, decompress};
use ottla_records::record::Records;
use ottla_tiering::read::RemoteError;
use ottla_types::{LeaderEpoch, Offset, SortedMap, Timestamp};

/// Number of bytes that are read for one batch, and after which it takes no further letter.
const ROUND_BYTES: usize = 1 << 20;
/// The records of a batch that is larger after decompression are not copied.
const MAX_DECOMPRESSED_BYTES: usize = 32 << 20;
/// Maximum size of the numbers in a record, and in one of its headers.
const RECORD_OVERHEAD: usize = 24;
const HEADER_OVERHEAD: usize = 4;

/// Where the records come from.
pub(super) struct Source {
    pub group_id: Arc<str>,
    pub log: Arc<Partition>,
    pub copies_records: bool,
}

#[derive(Default)]
struct Original {
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
}

impl Original {
    fn len(&self) -> usize {
        self.key.iter().chain(&self.value).map(Vec::len).sum()
    }
}

/// Returns a batch with at least the first of the letters, and the offset before which it has all.
/// Waits for the disk; `WouldBlock` while remote records are not downloaded.
pub(super) fn build(
    source: &Source,
    letters: &[DeadLetters],
    max_bytes: usize,
    now: Timestamp,
) -> io::Result<(Bytes, Offset)> {
    let (mut originals, known_end) = match source.copies_records {
        true => read_originals(&source.log, letters)?,
        false => (SortedMap::new(), Offset(i64::MAX)),
    };
    let each = letters.iter().flat_map(|it| {
        (it.first_offset.0..=it.last_offset.0).map(move |offset| (Offset(offset), it))
    });
    let mut builder = BatchBuilder::new(BatchOptions::default());
    let (mut size, mut end) = (HEADER_LEN, Offset::NONE);
    for (offset, letter) in each {
        let headers = headers(source, offset, letter);
        let sizes = headers.iter().map(|(name, value)| HEADER_OVERHEAD + name.len() + value.len());
        let bare = RECORD_OVERHEAD + sizes.sum::<usize>();
        let original = originals.remove(&offset);
        let original = original.filter(|it| HEADER_LEN + bare + it.len() <= max_bytes);
        let original = original.unwrap_or_default();
        size += bare + original.len();
        if builder.count() > 0 && (offset >= known_end || size > max_bytes.min(ROUND_BYTES)) {
            break;
        }
        let headers = headers.iter().map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())));
        let (key, value) = (original.key.as_deref(), original.value.as_deref());
        builder.append_with_headers(now, key, value, headers);
        end = offset + 1;
    }
    Ok((builder.build().map_err(io::Error::other)?, end))
}

fn headers(source: &Source, offset: Offset, letter: &DeadLetters) -> [(&'static str, String); 6] {
    let message = match letter.cause {
        DeadLetterCause::Rejected => "Offset rejected by client.",
        DeadLetterCause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
    };
    let name = source.log.name();
    [
        ("__dlq.errors.topic", name.topic.to_string()),
        ("__dlq.errors.partition", name.partition.to_string()),
        ("__dlq.errors.offset", offset.to_string()),
        ("__dlq.errors.group", source.group_id.to_string()),
        ("__dlq.errors.delivery.count", letter.delivery_count.to_string()),
        ("__dlq.errors.message", message.to_owned()),
    ]
}

/// The records of the first letters, and the offset before which no others can be read.
fn read_originals(
    log: &Partition,
    letters: &[DeadLetters],
) -> io::Result<(SortedMap<Offset, Original>, Offset)> {
    let (mut originals, mut size) = (SortedMap::new(), 0);
    let Some(first) = letters.first() else { return Ok((originals, Offset::NONE)) };
    let reader = Reader { isolation: Isolation::HighWatermark, leader_only: false, follower: None };
    let position = Position {
        fetch_offset: first.first_offset,
        current_leader_epoch: LeaderEpoch::NONE,
        last_fetched_epoch: LeaderEpoch::NONE,
        log_start: Offset::NONE,
    };
    let read = log.read(&reader, &position, Limits { max_bytes: ROUND_BYTES, at_least_one: true });
    let (bytes, end) = match read.map(|readable| readable.slice) {
        Ok(Some(slice)) => (slice.read().unwrap_or_default(), slice.end_offset),
        Err(PartitionError::OffsetOutOfRange) => (Bytes::new(), log.offsets().log_start),
        Err(PartitionError::Remote(
            RemoteError::Pending(_) | RemoteError::Unavailable(_) | RemoteError::Deleted(_),
        )) => {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        _ => (Bytes::new(), first.last_offset + 1),
    };
    let has_letter = |from: Offset, to: Offset| {
        let next = letters.get(letters.partition_point(|it| it.last_offset < from));
        next.is_some_and(|it| it.first_offset <= to)
    };
    for batch in batches(&bytes).map_while(Result::ok) {
        let header = batch.header();
        if !has_letter(header.base_offset, header.last_offset()) {
            continue;
        }
        let Some(payload) = payload(&batch) else { continue };
        let records = Records::new(header, &payload).map_while(Result::ok);
        for record in records.filter(|record| has_letter(record.offset, record.offset)) {
            if size >= ROUND_BYTES {
                return Ok((originals, record.offset));
            }
            let original =
                Original { key: record.key.map(Vec::from), value: record.value.map(Vec::from) };
            size += RECORD_OVERHEAD + original.len();
            originals.insert(record.offset, original);
        }
    }
    Ok((originals, end))
}

/// The uncompressed records of a batch, if they can be copied.
fn payload<'a>(batch: &BatchView<'a>) -> Option<Cow<'a, [u8]>> {
    let header = batch.header();
    if header.magic < MAGIC_V2 || header.attributes.is_control() {
        return None;
    }
    match header.codec()? {
        Codec::None => Some(Cow::Borrowed(batch.payload())),
        codec => decompress(codec, batch.payload(), MAX_DECOMPRESSED_BYTES).ok().map(Cow::Owned),
    }
}
