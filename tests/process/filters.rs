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
    typo.fails(1, "has a JSON field named 'citi'. Did you mean 'city'?");
    tools.run("consume t -e --where sku=B-1", "").fails(1, "Did you mean 'items.sku'?");
    for filter in ["error=timeout", "error&&error=timeout", "citi --where citi=Oslo"] {
        tools.run(&format!("consume t -e --where {filter}"), "").fails(0, "None of the searched");
    }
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
    tools.run("produce t", r#"{"msg":"not found"}"#).ok();
    assert_eq!(run("msg=not found").ok(), "3");
    run("at>1769860812000").fails(1, "has another type");
    run("total>2026-01-31").fails(1, "unit is unknown");
}

#[test]
fn filters_decode_records_and_a_pipe_gets_the_stored_bytes() {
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
    assert_eq!(
        registry.out("consume orders -e --where paid=true"),
        "\0\0\0\0\x01\0\x08\x01\x10\x01\n"
    );

    registry.run("schemas register people-value - -t avro", AVRO).ok();
    registry.run("schemas register people-key - -t avro", r#""string""#).ok();
    let produce = "produce people --subject people-value --key-subject people-key -K |";
    registry.run(produce, &format!("\"first\"|{ZOE}\"second\"|{{\"name\":\"Al\"}}\n")).ok();
    assert_eq!(registry.out("consume people -e --decode --key first"), ZOE);
    assert_eq!(registry.out("consume people -e --decode --where name=Zoë"), ZOE);
    assert_eq!(registry.out("consume people -e --key second -f %o"), "1");
}

#[test]
fn the_schema_decides_whether_a_field_is_mistyped() {
    let registry = Registry::start();
    let schema = |more| format!(r#"syntax = "proto3"; message P {{ string name = 1; {more} }}"#);
    let register =
        |more| registry.run("schemas register t-value - -t protobuf", &schema(more)).ok();
    let run = |filter| registry.run(&format!("consume t -e --where {filter}"), "");
    register("");
    registry.out("topics create t");
    run("name=Ada").fails(0, "");
    run("error=x").fails(1, "The topic's schema has no field named 'error'.");
    registry.run("produce t", ZOE).ok();
    run("nmae=x").fails(1, "no field named 'nmae'. Did you mean 'name'?");
    // No record has the newer version yet.
    register("optional string error = 2; optional string names = 3;");
    for filter in ["error=x", "names=x"] {
        run(filter).fails(0, "None of the searched records");
    }
}

#[test]
fn a_poison_record_is_searched_as_bytes_unless_the_registry_is_at_fault() {
    let registry = Registry::start();
    registry.run("schemas register t-value - -t avro", AVRO).ok();
    let (valid, unknown, cut) = ("\0\0\0\0\x01\x08Zoë", "\0\0\0\0\x63lost", "\0\0\0\0\x01\x7ecut");
    let records = format!("a:{unknown}\nb:{valid}\nc:{cut}\nd:plain\n");
    registry.run("produce t --lines -K : --raw value", &records).ok();
    for (filter, offsets) in [("--where name=Zoë", "1"), ("--search LOST", "0")] {
        let done = registry.run(&format!("consume t -e -f %o {filter}"), "");
        assert!(done.err.starts_with("3 records could not be decoded"), "{done:?}");
        assert_eq!(done.ok(), offsets);
    }
    registry.run("consume t -e --key a --where name=Zoë", "").fails(0, "1 record could not");
    assert_eq!(registry.out("consume t -e --decode --where name=Zoë"), ZOE);
    registry.run("consume t -e --decode --search lost", "").fails(1, "--partial");
    assert_eq!(registry.json("copy t u --where name=Zoë")["records"], 1);

    let only_poison = registry.run("consume t --until-offset 1 --where name=Zoë", "");
    only_poison.fails(1, "No record with a schema id could be decoded");
    let (closed, _reserved) = crate::closed_port();
    let without_registry = |line| {
        let mut command = registry.tools.command(line);
        finish(command.env("OTTLA_SCHEMA_REGISTRY", format!("http://{closed}")), "")
    };
    without_registry("consume t -e --where name=Zoë").fails(1, "cannot search all records");
    assert_eq!(without_registry("consume t -e --key b -f %o").ok(), "1");
}

#[test]
fn keys_that_are_large_numbers_need_no_registry() {
    let tools = Tools::start(&[]);
    tools.run("produce t -K : --key-type long", "1790000000:a\n1790000000123:b\n").ok();
    let done = tools.run("consume t -e --key 1790000000123", "");
    assert_eq!((done.code, &*done.out, &*done.err), (Some(0), "b\n", ""));
}

#[test]
fn what_one_topic_or_key_decodes_says_nothing_about_other_values() {
    let registry = Registry::start();
    registry.run("schemas register t-value - -t avro", AVRO).ok();
    let (valid, unknown) = ("\0\0\0\0\x01\x08Zoë", "\0\0\0\0\x63lost");
    registry.run("produce t --lines --raw value", valid).ok();
    registry.run("produce u --lines -K : --raw key,value", &format!("{valid}:{unknown}")).ok();
    for line in ["consume t u -e --where name=Ada", r#"consume u -e --search Zoë --where name=Ada"#]
    {
        registry.run(line, "").fails(1, "could be decoded in u.");
    }
}

#[test]
fn the_numbers_of_one_topic_do_not_hide_the_short_keys_of_another() {
    let registry = Registry::start();
    let longs = String::from_iter((0..150).map(|it| format!("{}:a\n", 1_790_000_000_000_i64 + it)));
    registry.run("produce a -K : --key-type long", &longs).ok();
    registry.run("schemas register b-key - -t avro", r#""string""#).ok();
    // With its schema id, this key has eight bytes.
    registry.run("produce b --lines -K : --raw key", "\0\0\0\0\x01\x04no:found").ok();
    assert_eq!(registry.out("consume a b -e --key no"), "found\n");
    registry.run("produce c --lines -K : --raw key", "\0\0\0\0\x63\x04no:hidden").ok();
    registry.run("consume c -e --key no --decode", "").fails(1, "could be decoded in c.");
}

#[test]
fn a_field_cannot_be_searched_if_no_value_can_be_read() {
    let tools = Tools::start(&[]);
    tools.run("produce t --lines", "\x12\x07timeout").ok();
    tools.run("consume t -e --where error=timeout", "").fails(1, "cannot be searched");
    tools.run("consume t -e --where error&&error=timeout", "").fails(0, "None of the searched");
    tools.run("produce t", "{}").ok();
    tools.run("consume t -e --where error=timeout", "").fails(0, "None of the searched");
}
