//! `ottla consume --key`, `--header` and `--where`.

use crate::schemas::{AVRO, Registry, ZOE};
use crate::tools::{Tools, finish};

const ORDERS: &str = r#"
{"key":"alice","value":{"city":"Oslo","total":120},"headers":{"source":"shop","retry":"4"}}
{"key":"bob","value":{"city":"Lima","total":9.5},"headers":{"source":"app"}}
{"key":"alice","value":{"city":"Lima","items":[{"sku":"B-1"}]}}
{"key":{"base64":"AAAAAAAAACo="},"value":"not JSON","headers":{"source":"shop"}}
{"key":null,"value":null}
"#;

#[test]
fn only_records_that_pass_all_filters_are_printed_and_counted() {
    let tools = Tools::start(&[]);
    tools.run("produce t --json", ORDERS).ok();
    for (filters, offsets) in [
        ("--key alice", "02"),
        ("--key ali", ""),
        ("-k 42", "3"),
        ("--header source=shop", "03"),
        ("-H source -H retry>3", "0"),
        ("--where city=Lima", "12"),
        ("--where city=Oslo||items.sku=B-1", "02"),
        ("--where city=Lima --where total<100", "1"),
        ("--key alice --where city=Lima", "2"),
        ("--where city=Lima -n 1", "1"),
        ("--key alice --last 3", "2"),
    ] {
        let done = tools.run(&format!("consume t -e -f %o {filters}"), "");
        assert_eq!((done.code, &*done.out, &*done.err), (Some(0), offsets, ""), "{filters}");
    }
    let typo = tools.run("consume t -e --where citi=Oslo --where total>1", "");
    typo.fails(1, "None of the searched records has a JSON field named 'citi'.");
    tools.run("consume t -e --where city=Oslo,total=120", "").fails(2, "Join conditions");
    tools.run("consume t -e --where =Oslo", "").fails(2, "The name of a field is missing");
    for group in ["--group g", "-X group.id=g"] {
        tools.run(&format!("consume t -e --key bob {group}"), "").fails(2, "would skip");
    }
}

#[test]
fn times_and_numbers_are_compared_as_such_and_malformed_filters_are_refused() {
    let tools = Tools::start(&[]);
    let records = r#"{"at":"2026-01-31T12:00:12Z","total":"100.0"}
{"at":"2026-01-31T12:00:12.231Z","total":9}
{"at":"2026-01-31T13:00:00+02:00","total":1e2}"#;
    tools.run("produce t", records).ok();
    let run = |filter: &str| finish(tools.command("consume t -e -f %o --where").arg(filter), "");
    for (filter, offsets) in [
        ("at>2026-01-31T12:00:12Z", "1"),
        ("at<'2026-01-31T12:00Z'", "2"),
        ("at=2026-01-31T07:00:12.000-05:00", "0"),
        ("total=100", "02"),
    ] {
        assert_eq!(run(filter).ok(), offsets, "{filter}");
    }
    for filter in ["total>", "total=>100", "not x", "total>1k", &["total>1"; 17].join(" and ")] {
        run(filter).fails(2, "invalid --where");
    }
    run("at>1769860812000").fails(1, "has another type");
    run("total>2026-01-31").fails(1, "unit is unknown");
}

#[test]
fn records_with_a_schema_are_searched_when_decoded_and_never_skipped_silently() {
    let registry = Registry::start();
    let order = r#"syntax = "proto3"; message O { int64 order_id = 1; bool paid = 2; }"#;
    registry.run("schemas register orders-value - -t protobuf", order).ok();
    let orders = "{\"orderId\":1,\"paid\":true}\n{\"orderId\":2}\n";
    registry.run("produce orders --subject orders-value", orders).ok();
    for condition in ["paid=false", "order_id=2"] {
        let found = registry.out(&format!("consume orders -e --decode --where {condition}"));
        assert_eq!(found, "{\"orderId\":\"2\",\"paid\":false}\n");
    }
    // The printed defaults are encoded as nothing again.
    let printed = registry.out("consume orders -e --decode");
    assert_eq!(registry.out("consume orders -e --decode --avro-json"), printed);
    registry.run("produce again --subject orders-value", &printed).ok();
    assert_eq!(registry.out("consume again -e"), registry.out("consume orders -e"));
    let undecoded = registry.run("consume orders -e --where paid=true", "");
    undecoded.fails(1, "Add --decode");
    undecoded.fails(1, "2 records were not searched");

    registry.run("schemas register people-value - -t avro", AVRO).ok();
    registry.run("schemas register people-key - -t avro", r#""string""#).ok();
    let produce = "produce people --subject people-value --key-subject people-key -K |";
    registry.run(produce, &format!("\"first\"|{ZOE}\"second\"|{{\"name\":\"Al\"}}\n")).ok();
    assert_eq!(registry.out("consume people -e --decode --key first"), ZOE);
    assert_eq!(registry.out("consume people -e --decode --where name=Zoë"), ZOE);
    registry.run("consume people -e --key first", "").fails(1, "Add --decode");
}
