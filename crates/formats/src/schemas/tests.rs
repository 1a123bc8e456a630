//! The client and the decoder's cache, with registries that misbehave.

use std::cell::Cell;

use ottla_records::record::{Headers, Record};
use ottla_system::sys::clock::ManualClock;
use ottla_system::testing::fuzz::fuzz;
use ottla_types::{Offset, Timestamp};
use serde_json::{Value, json};

use super::decoder::{MAX_CACHED_IDS, RETRY_AFTER};
use super::*;

/// Counts its requests.
fn registry<'t>(
    requests: &'t Cell<usize>,
    respond: impl Fn(&str) -> (u16, Value) + 't,
) -> RegistryClient<'t> {
    RegistryClient::new(Box::new(move |_, path, _| {
        requests.set(requests.get() + 1);
        let (status, body) = respond(path);
        Ok((status, body.to_string().into()))
    }))
}

fn decoder(registry: RegistryClient<'_>) -> Decoder<'_> {
    Decoder::new(registry, "t", ManualClock::starting_at(Timestamp(0)))
}

/// Decodes Avro's number 1.
fn decode(decoder: &mut Decoder<'_>, id: usize) -> Result<String, RegistryError> {
    let value = [&[0][..], &(id as i32).to_be_bytes(), &[2]].concat();
    let record = Record {
        offset: Offset(0),
        offset_delta: 0,
        timestamp: Timestamp(0),
        key: None,
        value: Some(&value),
        headers: Headers::default(),
        body_len: 0,
    };
    decoder.decode(&record, Part::Value).unwrap().json
}

#[test]
fn the_cache_forgets_its_oldest_schemas() {
    let requests = Cell::new(0);
    let mut decoder = decoder(registry(&requests, |_| (200, json!({"schema": "\"int\""}))));
    for id in (1..=MAX_CACHED_IDS + 1).chain(2..=MAX_CACHED_IDS) {
        assert_eq!(decode(&mut decoder, id).unwrap(), "1");
    }
    assert_eq!(requests.take(), MAX_CACHED_IDS + 1);
    decode(&mut decoder, 1).unwrap();
    assert_eq!(requests.get(), 1);
}

#[test]
fn failed_lookups_are_repeated_later_and_an_outage_pauses_all() {
    for (failure, expected_requests) in [(404, 2), (401, 1), (503, 1)] {
        let requests = Cell::new(0);
        let status = Cell::new(failure);
        let respond = |_: &str| (status.get(), json!({"schema": "\"int\"", "message": "No"}));
        let clock = ManualClock::starting_at(Timestamp(0));
        let mut decoder = Decoder::new(registry(&requests, respond), "t", clock.clone())
            .with_time_limit(RETRY_AFTER * 2);
        assert!([1, 2, 1, 2].iter().all(|id| decode(&mut decoder, *id).is_err()));
        assert_eq!(requests.get(), expected_requests);
        status.set(200);
        clock.advance(RETRY_AFTER);
        assert_eq!(decode(&mut decoder, 1).unwrap(), "1");
        clock.advance(RETRY_AFTER);
        assert!(decode(&mut decoder, 1).unwrap_err().to_string().contains("time for decoding"));
    }
}

#[test]
fn references_stay_in_their_context_and_come_to_an_end() {
    let requests = Cell::new(0);
    let mut decoder = decoder(registry(&requests, |path| {
        let expected =
            ["/schemas/ids/1?subject=t-value", "/subjects/%3A.c%3Aa%2Fb/versions/1?deleted=true"];
        assert!(expected.contains(&path), "{path}");
        let next = json!({"name": requests.get().to_string(), "subject": "a/b", "version": 1});
        (200, json!({"subject": ":.c:s", "schema": "\"int\"", "references": [next]}))
    }));
    assert!(decode(&mut decoder, 1).unwrap_err().to_string().contains("too deep"));
}

#[test]
fn a_subject_cannot_leave_its_place_in_the_path() {
    let requests = Cell::new(0);
    let registry = registry(&requests, |path| {
        assert!(path.split('/').count() == 4 && !path.contains(['?', '#', ' ', '\n']), "{path}");
        (200, json!([]))
    });
    assert!(["", ".", "..", "a/../../b"].iter().all(|name| registry.versions(name).is_err()));
    fuzz(500, &["a/b?c#d e\n%".into()], |bytes| {
        let _ = registry.versions(&String::from_utf8_lossy(bytes));
    });
    assert!(requests.get() > 0);
}

#[test]
fn an_id_in_a_header_wins_and_brings_its_message_indexes() {
    let value = [0, 0, 0, 0, 7, 9];
    assert_eq!(wire::split(&value, None), Some((SchemaId::Number(7), vec![9].into())));
    let header = [&[1][..], &[0xff; 16], &[2, 2]].concat();
    let (id, payload) = wire::split(&value, Some(&header)).unwrap();
    assert_eq!((id, &*payload), (SchemaId::Guid(uuid::Uuid::max()), &[2, 2, 0, 0, 0, 0, 7, 9][..]));
    for plain in [&b"text!"[..], &42_i64.to_be_bytes(), &[0, 0, 0, 1], &header] {
        assert_eq!(wire::split(plain, None), None);
    }
    fuzz(500, &[header, value.into()], |bytes| {
        assert!(wire::split(b"text", Some(bytes)).is_none_or(|(_, it)| it.ends_with(b"text")));
    });
}
