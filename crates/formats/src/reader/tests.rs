//! The reader's rules. The check `record-files` gives it the files of real programs.

use ottla_system::testing::fuzz::fuzz;

use super::*;

const MAX_LEN: usize = 16;
/// Written by fastavro: the strings "a", "b" and "lämp" in two blocks, with deflate.
const CONTAINER: &[u8] = include_bytes!("strings.avro");
const TEXTS: [(Layout, &str, &str); 13] = [
    (Layout::Lines, "\u{feff}a\r\n\nthis is much too long\nlä😀", "1:a|2:|3:21|4:lä😀"),
    (Layout::Lines, "Obj", "1:Obj"),
    (Layout::CrLines, "a\r\rb\r\nc", "1:a|2:|3:b|4:c"),
    (Layout::Documents, "{\n}[[]] \r\n1 \"a b\"null", "1:{\n}|2:[[]]|3:1|3:\"a b\"|3:null"),
    (Layout::Documents, r#"["\"]\\"]["much too long"]{"#, r#"1:["\"]\\"]|1:17|document 3"#),
    (Layout::Array, "[\n {\"a\": \"b ,\"},\r\n [ ], 1]\n[]", "2:{\"a\":\"b ,\"}|3:[]|3:1"),
    (Layout::Array, "[1,\n2 3]", "1:1|record 2 (line 2)"),
    (Layout::Array, "[1,23", "1:1|record 2 (line 1)"),
    (Layout::Array, "[1]\n{}", "1:1|line 2"),
    (Layout::Records, "{} x\n\n{\n}\r{}", "1:{} x|3:{\n}|5:{}"),
    (Layout::Records, "{\"a\":1\n{}\n{}", "1:{\"a\":1\n{|line 1"),
    (Layout::Records, "{\"a\n{}\n{}", "1:{\"a\n|line 1"),
    (Layout::RecordDocuments, "[{},\n{}]{}{}", "1:{}|2:{}|2:{}|2:{}"),
];

/// The items with their lines, and the place of an error. `None` if it cannot be suspended.
fn read(input: &[u8], layout: Layout, size: usize, suspends: bool) -> Option<String> {
    let mut all = Vec::new();
    let mut take = |Item { place, text, .. }: Item<'_>| {
        let text = text.map_or_else(|len| len.to_string().into(), String::from_utf8_lossy);
        all.push(format!("{}:{text}", place.line));
        Ok::<_, ReadError>(())
    };
    let mut reader = Reader::new(layout, MAX_LEN);
    let mut result = Ok(());
    for piece in input.chunks(size) {
        result = result.and_then(|()| reader.push(piece, &mut take));
        if suspends && result.is_ok() {
            let (counts, unread) = reader.suspend()?;
            reader = Reader::after(counts, layout, MAX_LEN);
            result = reader.push(&unread, &mut take);
        }
    }
    let error = result.and_then(|()| reader.finish(&mut take)).err();
    all.extend(error.map(|error| error.place.to_string()));
    Some(all.join("|"))
}

fn whole(input: &[u8], layout: Layout) -> String {
    read(input, layout, usize::MAX, false).unwrap()
}

/// In UTF-8, and in both kinds of UTF-16.
fn encodings(text: &str) -> [Vec<u8>; 3] {
    let units = || [0xfeff].into_iter().chain(text.trim_start_matches('\u{feff}').encode_utf16());
    let big = units().flat_map(u16::to_be_bytes).collect();
    [text.into(), big, units().map(u16::swap_bytes).flat_map(u16::to_be_bytes).collect()]
}

#[test]
fn the_id_of_a_decoded_record_is_not_trusted_outside_its_folder() {
    let line = br#"{"key": "a", "key_schema": {"id": 1}, "value": null}"#;
    assert!(JsonRecord::is_likely(line) && JsonRecord::parse_in_folder(line, 1).is_ok());
    assert!(JsonRecord::parse(line, 1).unwrap_err().contains("--seed"));
}

#[test]
fn each_layout_has_its_items_in_each_encoding() {
    for (layout, text, expected) in TEXTS {
        for bytes in encodings(text) {
            assert_eq!(whole(&bytes, layout), expected, "{text:?}");
        }
        assert_eq!(whole(CONTAINER, layout), r#"1:"a"|1:"b"|1:"lämp""#);
    }
    assert_eq!(whole("\u{feff}a".as_bytes(), Layout::RawLines), "1:\u{feff}a");
    for invalid in [&b"\xff\xfea\0\n\0b"[..], b"\xff\xfea\0\n\0\0\xdc\n\0"] {
        assert_eq!(whole(invalid, Layout::Lines), "1:a|line 2");
    }
}

#[test]
fn items_depend_neither_on_pieces_nor_on_suspensions() {
    let corpora = TEXTS.map(|(layout, text, _)| (layout, encodings(text).to_vec()));
    for (layout, corpus) in corpora.into_iter().chain([(Layout::Lines, vec![CONTAINER.into()])]) {
        fuzz(300, &corpus, |bytes| {
            let expected = whole(bytes, layout);
            for suspends in [false, layout != Layout::CrLines] {
                if let Some(found) = read(bytes, layout, 1 + bytes.len() % 5, suspends) {
                    assert_eq!(found, expected, "{layout:?}, {suspends}: {}", bytes.escape_ascii());
                }
            }
        });
    }
}

#[test]
fn no_text_in_a_document_ends_it() {
    fuzz(500, &[br#"\"]} {"#.to_vec()], |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let document = format!("{:#}", serde_json::json!({ &*text: [text] }));
        let too_long = format!("1:{0}|5:{0}", document.len());
        assert_eq!(whole(document.repeat(2).as_bytes(), Layout::Documents), too_long);
    });
}

#[test]
fn other_notations_give_the_same_record() {
    let parse = |text: &str| format!("{:?}", JsonRecord::parse(text.as_bytes(), 1).unwrap());
    let ours = r#"{"value":"v","timestamp":1769860800000,"headers":[{"key":"a","value":"1"}]}"#;
    for other in [
        r#"{"payload":"v","ts":1769860800000,"headers":["a","1"]}"#,
        r#"{"value":"v","timestamp":"1769860800000","headers":[["a","1"]]}"#,
        r#"{"value":"v","timestamp":"2026-01-31T12:00:00Z","headers":{"a":1}}"#,
        r#"{"value":"v","timestamp":"2026-01-31 13:00:00.0009+01:00","headers":{"a":["1"]}}"#,
    ] {
        assert_eq!(parse(other), parse(ours));
    }
}

#[test]
fn records_that_could_be_misread_are_refused() {
    let cases = [
        (r#"{"key":"a"}"#, "missing field `value`"),
        (r#"{"topic":"t","partition":0,"offset":0,"timestamp":0}"#, "missing field `value`"),
        (r#"{"value":"a","value":"b"}"#, "duplicate field"),
        (r#"{"value":"a","payload":"b"}"#, "both"),
        (r#"{"value":"a","kye":1}"#, "unknown field `kye`"),
        (r#"{"payload":null,"payload_error":"x"}"#, "unknown field"),
        (r#"{"value":{"base64":1}}"#, "expected a string"),
        (r#"{"value":{"base64":"?"}}"#, "standard base64"),
        (r#"{"value":"\ud83d"}"#, "surrogate"),
        (r#"{"value":"a"}{"value":"b"}"#, "line 7, column 14"),
        (r#"{"value":"","headers":[{"key":null,"value":""}]}"#, "cannot be null"),
        (r#"{"value":"","headers":[{"name":"a","value":""}]}"#, "each header"),
        (r#"{"value":"","headers":["a=1","b=2"]}"#, "each header"),
        (r#"{"value":"","headers":{"key":"a","value":"1"}}"#, "one header, or two"),
        (r#"{"value":"","timestamp":-2}"#, "before 1970"),
        (r#"{"value":"","timestamp":"2026-01-31T12:00"}"#, "with its zone"),
        (r#"{"value":"","timestamp":"20260131"}"#, "with its zone"),
        (r#"["a","b"]"#, "expected an object"),
    ];
    for (text, reason) in cases {
        let error = JsonRecord::parse(text.as_bytes(), 7).unwrap_err();
        assert!(error.contains(reason), "{text}: {error}");
    }
    assert!(JsonRecord::parse(b"{\"value\":\"l\xe4mp\"}", 1).unwrap_err().contains("not UTF-8"));
    let repeated = serde_json::json!({"value": "", "headers": {"n".repeat(9000): vec![""; 9000]}});
    let error = JsonRecord::parse(repeated.to_string().as_bytes(), 1).unwrap_err();
    assert!(error.contains("too many headers"), "{error}");
    fuzz(1000, &cases.map(|(text, _)| text.as_bytes().to_vec()), |text| {
        if let Err(reason) = JsonRecord::parse(text, 1) {
            let message = crate::escape::visible(&reason);
            assert!(!message.contains(char::is_control), "{message:?}");
        }
    });
}
