//! Records and manifests, also damaged ones.

use ottla_system::sys::random::Random;
use ottla_types::parse_uuid;

use super::*;
use crate::history::{History, recover_epochs};
use crate::objects::{Index, index_range, manifest};
use crate::record::UnreadableRecord;

fn damaged(bytes: &[u8], random: &Random) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for _ in 0..=random.below(3) {
        let at = random.below(bytes.len() as u64) as usize;
        bytes[at] = [0, 0x7f, 0xff, b'9', random.next_u64() as u8][random.below(5) as usize];
    }
    bytes.truncate(random.below(8 * bytes.len() as u64) as usize);
    bytes
}

#[test]
fn the_partitioning_key_is_kafkas() {
    let id = PartitionId { topic_id: parse_uuid("aXitNv55Qve14n3xiDPHgQ").unwrap(), partition: 0 };
    assert_eq!(id.partitioning_key(), 0x5989_5b2e_u32.to_be_bytes());
}

#[test]
fn text_is_skipped_but_no_record_of_a_newer_broker() {
    assert_eq!(Event::decode(b"hello"), Ok(None));
    assert_eq!(Event::decode(&[1, 1, 1, 0]), Err(UnreadableRecord));
    let escaping = RemoteSegment { topic: "../t".into(), ..segment(&[(0, 0)], 5) };
    let value = escaping.encode(SegmentState::CopyStarted, BrokerId(1), Timestamp(0)).unwrap();
    assert_eq!(Event::decode(&value), Err(UnreadableRecord));
}

#[test]
fn any_record_that_is_accepted_gives_an_ordered_history() {
    let (original, random) = (segment(&[(0, 10), (3, 40)], 90), Random::from_seed(1));
    let value = original.encode(SegmentState::CopyStarted, BrokerId(1), Timestamp(0)).unwrap();
    assert_eq!(Event::decode(&value), Ok(Some(Event::Added(original))));
    for _ in 0..5000 {
        let Ok(Some(Event::Added(segment))) = Event::decode(&damaged(&value, &random)) else {
            continue;
        };
        let (table, mut log) = (finished(&[segment]), outline(90, 100, &[(0, 0), (3, 40)]));
        log.epochs = recover_epochs(&table, &log);
        assert_eq!(recover_epochs(&table, &log), log.epochs);
        assert!(History::of(&table, &log).extents.iter().all(|it| !it.offsets.is_empty()));
    }
}

#[test]
fn a_damaged_manifest_never_moves_an_index() {
    let segment = RemoteSegment { may_have_aborts: true, ..segment(&[(0, 0)], 90) };
    let (text, random) = (manifest(&segment, [16, 24, 56, 8, 34], 64), Random::from_seed(2));
    assert_eq!(index_range(text.as_bytes(), &segment, Index::Transaction), Ok(104..138));
    for _ in 0..3000 {
        let found = index_range(&damaged(text.as_bytes(), &random), &segment, Index::Transaction);
        assert!(found.clone().ok().is_none_or(|range| range.start == 104), "{found:?}");
    }
}

#[test]
fn other_forms_are_refused_by_name() {
    let segment = segment(&[(0, 0)], 90);
    let plain = manifest(&segment, [16, 24, 56, 8, 0], 64);
    assert_eq!(index_range(plain.as_bytes(), &segment, Index::Transaction), Ok(0..0));
    for (field, name) in
        [(r#""compression":true"#, "compression"), (r#""encryption":{}"#, "encryption")]
    {
        let text = plain.replace(r#""compression":false"#, field);
        assert!(index_range(text.as_bytes(), &segment, Index::Offset).unwrap_err().contains(name));
    }
}
