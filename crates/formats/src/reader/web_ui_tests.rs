//! Tests of the formats of other web UIs. The samples follow the code with which each UI saves records.

use ottla_system::testing::fuzz::fuzz;

use super::{JsonRecord, OrderCheck};

const SAVED: [&str; 7] = [
    r#"{"Value":"v","Offset":3,"Key":"k","Partition":2,"Headers":{"a":"1"},"Timestamp":"2026-01-31T12:00:00.123Z"}"#,
    r#"{"Content":"v","Offset":3,"Key":"k","Partition":2,"Headers":{"a":"1"},"Timestamp":"2026-01-31T12:00:00.123Z"}"#,
    r#"{"partition":2,"offset":3,"timestamp":1769860800.123000000,"keySchemaId":null,"valueSchemaId":null,
        "headers":[{"key":"a","value":"1"}],"key":"k","value":"v"}"#,
    r#"{"partition":2,"offset":3,"message":"v","key":"k","headers":{"a":"1"},
        "timestamp":"2026-01-31T12:00:00.123+0000","headersFormatted":"a: 1"}"#,
    r#"{"partitionID":2,"offset":3,"timestamp":1769860800123,"compression":"gzip","isTransactional":false,
        "headers":[{"key":"a","value":{"payload":"1","encoding":"text","schemaId":0}}],
        "key":{"payload":"aw==","encoding":"binary","schemaId":0},"value":{"payload":"v","encoding":"text","schemaId":0}}"#,
    r#"{"partitionID":2,"offset":3,"timestamp":1769860800123,"headers":[{"key":"a","value":{"payload":"\"1\"","encoding":"text"}}],
        "key":{"payload":107,"rawPayload":"aw==","encoding":"uint"},"value":{"payload":"v","encoding":"text"}}"#,
    r#"{"partitionID":2,"offset":3,"timestamp":1769860800123,
        "headers":[{"key":"a","value":{"payload":"\"1\"","encoding":"text","isPayloadNull":false,"schemaId":0,"size":1}}],
        "key":{"payload":"k","encoding":"text","schemaId":0,"size":1},"value":{"payload":"v","encoding":"text","size":1}}"#,
];

fn parse(text: &str) -> Result<JsonRecord, String> {
    JsonRecord::parse(text.as_bytes(), 1)
}

fn console(value: &str) -> String {
    format!(r#"{{"partitionID":0,"value":{{{value}}}}}"#)
}

#[test]
fn each_form_gives_the_same_record() {
    let ours = parse(r#"{"key":"k","value":"v","headers":{"a":"1"}}"#).unwrap();
    for text in SAVED {
        let saved = parse(text).unwrap();
        assert_eq!(saved.record(), ours.record(), "{text}");
        assert_eq!((saved.partition, saved.offset), (Some(2), Some(3)), "{text}");
        assert_eq!(saved.timestamp, Some(1_769_860_800_123), "{text}");
        assert!(JsonRecord::is_likely(text.as_bytes()), "{text}");
    }
    fuzz(1000, &SAVED.map(Vec::from), |text| {
        if JsonRecord::parse(text, 1).is_ok() {
            serde_json::from_slice::<serde::de::IgnoredAny>(text).unwrap();
        }
    });
}

#[test]
fn any_misspelt_field_is_an_error() {
    for text in SAVED {
        for (at, _) in text.match_indices("\":").filter(|(at, _)| !text[..*at].ends_with("\"a")) {
            let misspelt = format!("{}x{}", &text[..at], &text[at..]);
            assert!(parse(&misspelt).is_err(), "{misspelt}");
        }
    }
}

#[test]
fn values_that_resemble_a_saved_record_stay_values() {
    let value = r#"{"payload":"v","encoding":"text"}"#;
    let ours = parse(&format!(r#"{{"partition":0,"value":{value}}}"#)).unwrap();
    assert_eq!(ours.record().value, Some(value.as_bytes()));
    for text in [r#"{"Value":3,"Offset":0.5}"#, r#"{"partitionID":1,"value":3}"#] {
        assert!(!JsonRecord::is_likely(text.as_bytes()), "{text}");
    }
}

#[test]
fn possible_losses_are_told() {
    let akhq = |more: &str| format!(r#"{{"value":"v","keySchemaId":null,{more}}}"#);
    for (text, value, doubt) in [
        (SAVED[0].into(), Some("v"), "text that it shows"),
        (SAVED[0].replace(r#""Value":"v","#, ""), None, "tombstone"),
        (SAVED[0].replace(r#""k""#, r#""\ufffd""#), Some("v"), "U+FFFD"),
        (SAVED[3].replace(r#""v""#, r#""empty""#), None, "becomes null"),
        (SAVED[5].replace(r#"\"1\""#, r#"\"\""#), Some("v"), "null header"),
        (SAVED[6].replace(r#"\"1\""#, r#"\"12\""#), Some("v"), "header differs"),
        (akhq(r#""headers":[{},{}]"#), Some("v"), "without them"),
        (akhq(r#""valueSchemaId":"7""#), Some("v"), "with a schema"),
        (
            console(r#""payload":{"base64": ""},"encoding":"json""#),
            Some(r#"{"base64":""}"#),
            "rewrites",
        ),
        (console(r#""payload":null,"encoding":"text""#), Some("null"), "rewrites"),
        (console(r#""payload":"v","encoding":"text","size":3"#), Some("v"), "rewrites"),
        (
            console(r#""payload":"v","encoding":"avro","schemaId":7"#),
            Some(r#""v""#),
            "with a schema",
        ),
        (console(r#""payload":"","encoding":"text""#), Some(""), "too large"),
        (console(r#""payload":{},"encoding":"none""#), None, "becomes null"),
    ] {
        let saved = parse(&text).unwrap();
        assert_eq!(saved.record().value, value.map(str::as_bytes), "{text}");
        assert!(saved.doubts.concat().contains(doubt), "{text}: {:?}", saved.doubts);
    }
    for exact in [SAVED[4], SAVED[6], &console(r#""payload":"","rawPayload":"","encoding":"null""#)]
    {
        assert!(parse(exact).unwrap().doubts.is_empty(), "{exact}");
    }
}

#[test]
fn lost_content_and_mixed_forms_are_refused() {
    for (text, reason) in [
        (console(r#""payload":"abcd","encoding":"binary""#), "Include raw data"),
        (console(r#""payload":{"a":"1"},"encoding":"xml""#), "Include raw data"),
        (console(r#""payload":"","encoding":"json""#), "too large"),
        (console(r#""payload":"","encoding":"text","size":2000000"#), "too large"),
        (console(r#""rawPayload":"aw==","size":2"#), "has 1 bytes"),
        (SAVED[2].replace(".123000000", "123"), "as seconds"),
        (SAVED[0].replace("Key", "Value"), "duplicate"),
        (SAVED[0].replace("Key", "Content"), "both"),
        (r#"{"Key":"k","Offset":3,"Partition":0}"#.into(), "missing field `Value`"),
        (r#"{"value":"v","Partition":0}"#.into(), "unknown field `Partition`"),
        // Go's clients have the same names, but write bytes in base64.
        (
            r#"{"Topic":"t","Partition":0,"Offset":3,"Value":"dg=="}"#.into(),
            "unknown field `Topic`",
        ),
    ] {
        let error = parse(&text).unwrap_err();
        assert!(error.contains(reason), "{text}: {error}");
    }
}

#[test]
fn offsets_that_go_down_within_a_partition_are_told() {
    let mut order = OrderCheck::default();
    let told = [(0, 5), (1, 3), (33, 2), (0, 6), (0, 4)].map(|(partition, offset)| {
        let text = format!(r#"{{"Value":"v","Partition":{partition},"Offset":{offset}}}"#);
        let mut record = parse(&text).unwrap();
        order.check(&mut record);
        record.doubts.concat().contains("newest")
    });
    assert_eq!(told, [false, false, false, false, true]);
}

#[test]
fn a_value_with_some_fields_of_a_web_ui_is_no_record() {
    for value in [
        r#"{"Sensor":"a","Value":1,"Timestamp":5,"Offset":0.5,"Unit":"C"}"#,
        r#"{"partitionID":3,"timestamp":5,"value":2,"host":"a","metric":"lag"}"#,
    ] {
        assert!(!JsonRecord::is_likely(value.as_bytes()), "{value}");
    }
}
