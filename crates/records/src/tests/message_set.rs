//! Tests of the message formats 0 and 1, and of the conversions from and to them.

use std::assert_matches;

use bytes::Bytes;
use ottla_types::{Offset, Timestamp};
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;

use super::super::append_plan::{AppendOrigin, ErrorKind};
use super::super::batch::{BatchView, TimestampType, batches};
use super::super::batch_builder::{BatchBuilder, BatchOptions};
use super::super::compression::{
    Codec, Compression, CompressionType, compress, decompress, stored_records,
};
use super::super::down_conversion::{Converted, DownConversionError, DownConverter};
use super::super::message_set::{MAX_DECOMPRESSED_BYTES, WrapperLimits, for_each_message};
use super::super::record::Records;
use super::super::validate::{AppendRules, MAX_UNPACKED_BYTES, ProducedBatch};

const NOW: i64 = 1_000_000;
const OLD_CODECS: [Codec; 4] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4];
const APPEND_TIME: u8 = 1 << 3;
const RULES: AppendRules = AppendRules {
    max_message_bytes: 1 << 20,
    compression_type: CompressionType::Producer,
    compacted: false,
    timestamp_type: TimestampType::CreateTime,
    timestamp_before_max_ms: i64::MAX,
    timestamp_after_max_ms: 3_600_000,
    check_compressed_records: true,
    max_decompressed_message_bytes: usize::MAX,
    max_unpacked_bytes: MAX_UNPACKED_BYTES,
};

/// Offset, timestamp, key and value.
type Entry = (i64, i64, Option<Vec<u8>>, Option<Vec<u8>>);

fn entries() -> Vec<Entry> {
    vec![
        (0, 500, Some(b"key".to_vec()), Some(b"value".to_vec())),
        (1, 700, None, Some(Vec::new())),
        (2, 600, Some(Vec::new()), None),
    ]
}

/// What is left of the entries in this format.
fn in_format(magic: i8, entries: &[Entry]) -> Vec<Entry> {
    let time = |timestamp| if magic == 0 { -1 } else { timestamp };
    entries.iter().cloned().map(|(at, timestamp, k, v)| (at, time(timestamp), k, v)).collect()
}

/// Offset, length and checksum, followed by these bytes.
fn framed(offset: i64, body: &[u8]) -> Vec<u8> {
    let mut crc = flate2::Crc::new();
    crc.update(body);
    let length = body.len() as i32 + 4;
    [&offset.to_be_bytes()[..], &length.to_be_bytes(), &crc.sum().to_be_bytes(), body].concat()
}

/// An encoder that shares no code with the tested one.
fn message(magic: i8, attributes: u8, (offset, timestamp, key, value): &Entry) -> Vec<u8> {
    let mut body = vec![magic as u8, attributes];
    if magic == 1 {
        body.extend(timestamp.to_be_bytes());
    }
    for field in [key, value] {
        body.extend(field.as_ref().map_or(-1, |bytes| bytes.len() as i32).to_be_bytes());
        body.extend(field.iter().flatten());
    }
    framed(*offset, &body)
}

fn plain_set(magic: i8, entries: &[Entry]) -> Vec<u8> {
    entries.iter().flat_map(|entry| message(magic, 0, entry)).collect()
}

fn wrap(magic: i8, codec: Codec, offset: i64, inner: &[u8]) -> Vec<u8> {
    if codec == Codec::None {
        return inner.to_vec();
    }
    let value = compress(Compression::of(codec), inner).unwrap();
    message(magic, codec.id() as u8, &(offset, 700, None, Some(value)))
}

fn produce(set: &[u8], rules: &AppendRules) -> Result<Bytes, ErrorKind> {
    let batch = ProducedBatch::parse(&Bytes::copy_from_slice(set), 2).map_err(|it| it.kind())?;
    let plan = batch.validate(AppendOrigin::Client, rules, Timestamp(NOW));
    Ok(plan.map_err(|error| error.kind())?.batches[0].to_bytes())
}

fn entries_of_batch(bytes: &[u8]) -> Vec<Entry> {
    let batch = BatchView::parse(bytes).unwrap();
    batch.check_crc().unwrap();
    let plain = stored_records(&batch).unwrap();
    let owned = |field: Option<&[u8]>| field.map(<[u8]>::to_vec);
    let records = Records::new(batch.header(), &plain).map(Result::unwrap);
    records.map(|it| (it.offset.0, it.timestamp.0, owned(it.key), owned(it.value))).collect()
}

/// The messages as a consumer sees them.
fn entries_of_set(magic: i8, set: &[u8]) -> Vec<Entry> {
    let limits = WrapperLimits { max_set_bytes: usize::MAX, max_message_bytes: usize::MAX };
    let owned = |field: Option<&[u8]>| field.map(<[u8]>::to_vec);
    let mut all = Vec::new();
    for outer in batches(set).map(Result::unwrap) {
        assert_eq!(outer.header().magic, magic);
        let mut inner: Vec<Entry> = Vec::new();
        let read = for_each_message(&outer, limits, |it| {
            inner.push((it.offset.0, it.timestamp.0, owned(it.key), owned(it.value)));
            Ok(())
        });
        read.unwrap();
        let shift = outer.header().base_offset.0 - inner.last().unwrap().0;
        assert!(magic == 1 || shift == 0);
        all.extend(inner.into_iter().map(|(at, time, key, value)| (at + shift, time, key, value)));
    }
    all
}

/// A batch whose records have a header.
fn batch(options: BatchOptions, codec: Codec, entries: &[Entry]) -> Bytes {
    let compression = Compression::of(codec);
    let mut builder = BatchBuilder::new(BatchOptions { compression, ..options });
    for (offset, timestamp, key, value) in entries {
        let delta = (offset - options.base_offset.0) as i32;
        let headers = std::iter::once((&b"header"[..], None));
        builder.append_at(delta, Timestamp(*timestamp), key.as_deref(), value.as_deref(), headers);
    }
    builder.build().unwrap()
}

fn at(offset: i64) -> BatchOptions {
    BatchOptions { base_offset: Offset(offset), ..BatchOptions::default() }
}

fn fetch(magic: i8, stored: &[u8], from: i64, max: usize) -> Result<Vec<u8>, DownConversionError> {
    let mut converter = DownConverter::new(magic, usize::MAX, true);
    converter.convert(stored, Offset(from), max)?;
    Ok(converter.into_bytes())
}

#[test]
fn message_sets_become_batches_with_their_codec() {
    for (magic, codec) in [0, 1].into_iter().flat_map(|magic| OLD_CODECS.map(|it| (magic, it))) {
        // Some clients leave all offsets 0.
        let zeros: Vec<_> = entries().into_iter().map(|(_, time, k, v)| (0, time, k, v)).collect();
        let stored = produce(&wrap(magic, codec, 0, &plain_set(magic, &zeros)), &RULES).unwrap();
        assert_eq!(entries_of_batch(&stored), in_format(magic, &entries()), "{magic} {codec:?}");
        let header = *BatchView::parse(&stored).unwrap().header();
        assert_eq!((header.magic, header.codec()), (2, Some(codec)));
        assert_eq!(header.max_timestamp.0, if magic == 0 { -1 } else { 700 });
    }
}

#[test]
fn the_topic_decides_codec_and_timestamps() {
    let rules = AppendRules {
        compression_type: CompressionType::Fixed(Compression::of(Codec::Zstd)),
        timestamp_type: TimestampType::LogAppendTime,
        ..RULES
    };
    let stored = produce(&wrap(0, Codec::Gzip, 2, &plain_set(0, &entries())), &rules).unwrap();
    assert_eq!(BatchView::parse(&stored).unwrap().header().codec(), Some(Codec::Zstd));
    assert!(entries_of_batch(&stored).iter().all(|entry| entry.1 == NOW));
}

#[test]
fn only_format_0_has_the_wrong_lz4_checksum() {
    for (magic, checksum) in [(0, 0x1a), (1, 0x82)] {
        let set = fetch(magic, &batch(at(0), Codec::Lz4, &entries()), 0, 1000).unwrap();
        let frame = &set[26 + 8 * magic as usize..];
        assert_eq!(frame[..7], [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, checksum]);
        let mut value =
            compress(Compression::of(Codec::Lz4), &plain_set(magic, &entries())).unwrap();
        value[6] = 0x1a;
        let produced = produce(&message(magic, 3, &(2, 700, None, Some(value))), &RULES);
        assert_eq!(produced.is_ok(), magic == 0);
    }
}

#[test]
fn invalid_message_sets_are_refused() {
    use ErrorKind::{CorruptMessage, InvalidRecord, InvalidTimestamp, Unexpected};
    let (plain, entry) = (plain_set(1, &entries()), &entries()[0]);
    let gzip = |inner: &[u8]| wrap(1, Codec::Gzip, 2, inner);
    let mut damaged = plain.clone();
    *damaged.last_mut().unwrap() ^= 1;
    let cases = [
        ("checksum", damaged.clone(), CorruptMessage),
        ("inner checksum", gzip(&damaged), CorruptMessage),
        ("incomplete", plain[..30].to_vec(), InvalidRecord),
        ("incomplete inner message", gzip(&plain[..plain.len() - 1]), CorruptMessage),
        ("long key", framed(0, &[0, 0, 0, 0, 0, 9, 0, 0, 0, 0]), InvalidRecord),
        ("two formats", [plain.clone(), message(0, 0, entry)].concat(), InvalidRecord),
        ("inner format", gzip(&message(0, 0, entry)), InvalidRecord),
        ("two wrappers", gzip(&plain).repeat(2), InvalidRecord),
        ("wrapper after a message", [plain.clone(), gzip(&plain)].concat(), InvalidRecord),
        ("wrapper in a wrapper", gzip(&gzip(&plain)), InvalidRecord),
        ("empty wrapper", gzip(&[]), InvalidRecord),
        ("null wrapper", message(1, 1, &(0, 0, None, None)), InvalidRecord),
        ("zstd", wrap(1, Codec::Zstd, 2, &plain), InvalidRecord),
        ("codec 5", message(1, 5, entry), Unexpected),
        ("not gzip", message(1, 1, entry), Unexpected),
        ("far future", gzip(&message(1, 0, &(0, i64::MAX, None, None))), InvalidTimestamp),
        ("append time", message(1, APPEND_TIME, &(0, -1, None, None)), InvalidTimestamp),
    ];
    for (name, set, kind) in cases {
        assert_eq!(produce(&set, &RULES), Err(kind), "{name}");
    }
    assert_eq!(produce(&plain, &AppendRules { compacted: true, ..RULES }), Err(InvalidRecord));
}

#[test]
fn sizes_are_limited_before_and_after_the_conversion() {
    let large = message(1, 0, &(0, 0, None, Some(vec![0; 1000])));
    let packed = wrap(1, Codec::Gzip, 0, &large);
    let too_large = Err(ErrorKind::MessageTooLarge);
    let rules = AppendRules { max_message_bytes: 1500, ..RULES };
    assert!(produce(&large, &rules).is_ok());
    assert_eq!(produce(&large.repeat(2), &rules), too_large);
    assert_eq!(produce(&packed, &AppendRules { max_message_bytes: 50, ..RULES }), too_large);
    assert_eq!(produce(&packed, &AppendRules { max_unpacked_bytes: 1000, ..RULES }), too_large);
    let rules = AppendRules { max_decompressed_message_bytes: 1000, ..RULES };
    assert_eq!(produce(&packed, &rules), Err(ErrorKind::InvalidRecord));
}

#[test]
fn decompression_bombs_end_at_the_limit_in_both_directions() {
    let zeros = vec![0; MAX_DECOMPRESSED_BYTES];
    let head = [&[0; 8][..], &i32::MAX.to_be_bytes()].concat();
    let bomb = wrap(1, Codec::Lz4, 0, &[&head[..], &zeros].concat());
    assert_eq!(produce(&bomb, &RULES), Err(ErrorKind::MessageTooLarge));

    let small = |offset| (offset, 5, None, Some(b"small".to_vec()));
    let stored = batch(at(0), Codec::Lz4, &[small(0), (1, 5, None, Some(zeros)), small(2)]);
    assert_eq!(entries_of_set(1, &fetch(1, &stored, 0, 1000).unwrap()), [small(0)]);
    assert_matches!(fetch(1, &stored, 1, 1000), Err(DownConversionError::TooLarge(_)));
    assert_eq!(entries_of_set(1, &fetch(1, &stored, 2, 1000).unwrap()), [small(2)]);
}

#[test]
fn a_response_ends_after_much_decompression() {
    let stored = batch(at(0), Codec::Lz4, &[(0, 5, None, Some(vec![0; 8 << 20]))]);
    let mut converter = DownConverter::new(1, 1 << 20, true);
    for _ in 0..4 {
        assert!(!converter.is_full());
        converter.convert(&stored, Offset(0), 1 << 20).unwrap();
    }
    assert!(converter.is_full());
}

#[test]
fn inner_offsets_are_absolute_in_format_0_and_relative_in_format_1() {
    let compacted = [(103, 700, None, None), (107, 600, None, None)];
    let stored = batch(at(100), Codec::Gzip, &compacted);
    let relative = [(0, 700, None, None), (4, 600, None, None)];
    for (magic, inner) in [(0, &compacted), (1, &relative)] {
        let set = fetch(magic, &stored, 100, 1000).unwrap();
        let value = set[26 + 8 * magic as usize..].to_vec();
        assert_eq!(decompress(Codec::Gzip, &value, 1000).unwrap(), plain_set(magic, inner));
        assert_eq!(set, message(magic, 1, &(107, 700, None, Some(value))));
    }
}

#[test]
fn append_time_is_kept_in_format_1() {
    let options = BatchOptions { log_append_time: Some(Timestamp(NOW)), ..at(0) };
    let stored = batch(options, Codec::None, &[(0, 5, None, None)]);
    assert_eq!(fetch(1, &stored, 0, 99).unwrap(), message(1, APPEND_TIME, &(0, NOW, None, None)));
    assert_eq!(fetch(0, &stored, 0, 99).unwrap(), message(0, 0, &(0, -1, None, None)));
    let set = fetch(1, &batch(options, Codec::Snappy, &entries()), 0, 1000).unwrap();
    assert_eq!((set[17], &set[18..26]), (APPEND_TIME | 2, &NOW.to_be_bytes()[..]));
}

#[test]
fn batches_without_messages_are_skipped() {
    let marker = batch(BatchOptions { control: true, ..at(3) }, Codec::None, &[(3, 5, None, None)]);
    let emptied = batch(at(4), Codec::None, &[]);
    let stored = [batch(at(0), Codec::Gzip, &entries()), marker, emptied].concat();
    assert_eq!(entries_of_set(1, &fetch(1, &stored, 0, 1000).unwrap()), entries());
    let skipped = DownConverter::new(1, 1000, true).convert(&stored, Offset(3), 1000);
    assert_eq!(skipped.unwrap(), Converted::NothingBefore(Offset(5)));
}

#[test]
fn records_before_an_unconvertible_batch_are_delivered() {
    let good = batch(at(0), Codec::None, &entries());
    let zstd = batch(at(3), Codec::Zstd, &[(3, 5, None, None)]);
    let mut damaged = batch(at(3), Codec::None, &[(3, 5, None, None)]).to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    for bad in [&zstd[..], &damaged] {
        let set = fetch(1, &[&good[..], bad].concat(), 0, 1000).unwrap();
        assert_eq!(set, plain_set(1, &entries()));
    }
    assert_matches!(fetch(1, &zstd, 3, 1000), Err(DownConversionError::Zstd));
    assert_matches!(fetch(1, &damaged, 3, 1000), Err(DownConversionError::Corrupt(_)));
}

#[test]
fn only_the_first_message_of_a_response_can_exceed_the_limits() {
    let stored = batch(at(0), Codec::None, &entries());
    let first = Converted::Messages(0..message(1, 0, &entries()[0]).len());
    let mut converter = DownConverter::new(1, 1000, true);
    assert_eq!(converter.convert(&stored, Offset(0), 1).unwrap(), first);
    let nothing = Converted::NothingBefore(Offset(0));
    assert_eq!(converter.convert(&stored, Offset(0), 1).unwrap(), nothing);
    assert_eq!(DownConverter::new(1, 1, false).convert(&stored, Offset(0), 1000).unwrap(), nothing);
}

#[test]
fn stored_messages_of_old_brokers_are_converted() {
    let absolute: Vec<_> = entries().into_iter().map(|(at, t, k, v)| (at + 10, t, k, v)).collect();
    for (from, to) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        let inner = if from == 0 { absolute.clone() } else { entries() };
        let stored = wrap(from, Codec::Snappy, 12, &plain_set(from, &inner));
        let seen = entries_of_set(to, &fetch(to, &stored, 11, 1000).unwrap());
        assert_eq!(seen, in_format(from.min(to), &absolute[1..]), "{from} to {to}");
    }
}

fn any_entries() -> impl Strategy<Value = Vec<Entry>> {
    let field = || prop::option::of(prop::collection::vec(any::<u8>(), 0..100));
    prop::collection::vec((0..NOW, field(), field()), 1..12).prop_map(|all| {
        all.into_iter().zip(0..).map(|((time, key, value), at)| (at, time, key, value)).collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_consumer_gets_each_message_once_within_its_limit(
        entries in any_entries(),
        (produced, fetched) in (0i8..2, 0i8..2),
        codec in prop::sample::select(&OLD_CODECS[..]),
        max_bytes in 0usize..1500,
    ) {
        let stored = produce(&wrap(produced, codec, 0, &plain_set(produced, &entries)), &RULES);
        let stored = stored.unwrap();
        let mut seen = Vec::new();
        while seen.len() < entries.len() {
            let set = fetch(fetched, &stored, seen.len() as i64, max_bytes).unwrap();
            let more = entries_of_set(fetched, &set);
            prop_assert!(!more.is_empty() && (set.len() <= max_bytes || more.len() == 1));
            seen.extend(more);
        }
        prop_assert_eq!(seen, in_format(produced.min(fetched), &entries));
    }

    /// The damage is below correct checksums, so that it reaches the fields.
    #[test]
    fn damaged_message_sets_are_refused_or_become_valid_batches(
        entries in any_entries(),
        magic in 0i8..2,
        codec in prop::sample::select(&OLD_CODECS[..]),
        layer in 0..4,
        (at, byte, cuts) in any::<(Index, u8, bool)>(),
    ) {
        let damage = |here: bool, mut bytes: Vec<u8>| {
            let at = at.index(bytes.len());
            match (here, cuts) {
                (true, true) => bytes.truncate(at),
                (true, false) => bytes[at] = byte,
                _ => {}
            }
            bytes
        };
        let body = damage(layer == 0, message(magic, 0, &entries[0]).split_off(16));
        let inner = damage(layer == 1, [framed(0, &body), plain_set(magic, &entries)].concat());
        let mut set = wrap(magic, codec, 0, &inner);
        if layer == 2 {
            set = framed(0, &damage(true, set.split_off(16)));
        }
        let set = damage(layer == 3, set);
        if let Ok(stored) = produce(&set, &RULES) {
            prop_assert!((1..=entries.len() + 1).contains(&entries_of_batch(&stored).len()));
        }
        if let Ok(converted) = fetch(magic, &set, 0, 1 << 20) {
            prop_assert!(entries_of_set(magic, &converted).len() <= entries.len() + 1);
        }
    }

    #[test]
    fn damaged_records_become_valid_messages_or_an_error(
        entries in any_entries(),
        (index, byte) in any::<(Index, u8)>(),
    ) {
        let stored = batch(at(0), Codec::None, &entries);
        let view = BatchView::parse(&stored).unwrap();
        let mut payload = view.payload().to_vec();
        *index.get_mut(&mut payload) = byte;
        let stored = [&view.header().write_with_crc(&payload)[..], &payload].concat();
        if let Ok(set) = fetch(1, &stored, 0, 1 << 20) {
            prop_assert!(entries_of_set(1, &set).len() <= entries.len());
        }
    }
}
