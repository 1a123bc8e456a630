//! Small inputs that ask for much work. A test's thread has a stack of 2 MiB.

use super::*;
use crate::Format::{Avro, Json};
use crate::limits::{MAX_DEPTH, MAX_REASONS, MAX_SCHEMA_BYTES};

fn nested(before: &str, inner: &str, after: &str, levels: usize) -> String {
    [&before.repeat(levels), inner, &after.repeat(levels)].concat()
}

fn list(count: usize, item: impl Fn(usize) -> String) -> String {
    Vec::from_iter((0..count).map(item)).join(",")
}

/// `NEXT` in each link refers to the following one.
fn chain(link: &str, length: usize) -> Schema {
    let links = list(length, |at| link.replace("NEXT", &format!("{{'$ref':'#/d/{}'}}", at + 1)));
    valid(Json, &format!("{{'$ref':'#/d/0','d':[{links},{{'type':'null'}}]}}"))
}

#[test]
fn the_deepest_schemas_and_records_fit_on_the_stack() {
    let table = "
        AVRO | {'type':'map','values': | 'int' | {'a': | }
        JSON | {'additionalProperties': | {} | {'a': | }
        JSON | {'contains': | {} | [ | ]";
    for [format, level, inner, open, close] in rows(table) {
        let format = Format::from_name(format).unwrap();
        let schema = valid(format, &nested(level, inner, "}", MAX_DEPTH - 1));
        let json = quoted(&nested(open, "1", close, MAX_DEPTH - 1));
        assert_eq!(schema.normalized(), schema.text());
        assert_eq!(reasons(&schema, &schema), "");
        assert_eq!(schema.decode(&schema.encode(&json, None).unwrap()).unwrap(), json);
        assert_fails(with_references(format, &nested(level, inner, "}", 9999), &[]), "too deeply");
    }
    assert_fails(Schema::parse(Avro, &" ".repeat(MAX_SCHEMA_BYTES + 1), &[]), "too large");
}

#[test]
fn chains_and_cycles_of_names_end() {
    let links = list(3000, |at| record(&format!("R{at}"), &format!("['R{}']", (at + 1) % 3000)));
    let schema = Schema::parse(Avro, &quoted(&format!("[{links}]")), &[]).unwrap();
    assert_fails(schema.validate(), "too deeply");
    assert_fails(
        schema.incompatibilities(&schema, Policy::Strict, &mut Budget::default()),
        "too deeply",
    );
    assert_fails(schema.decode(&[0; 9999]), "too deeply");

    let endless = Schema::parse(Avro, &quoted(&record("R", "['R'],'default':{}")), &[]).unwrap();
    assert_fails(endless.validate(), "too deeply");
    assert_fails(endless.encode("{}", None), "too deeply");
}

#[test]
fn chains_and_cycles_of_references_end() {
    assert_fails(chain("NEXT", 3000).encode("1", None), "expected null");
    for link in ["{'not':NEXT}", "{'oneOf':[NEXT]}", "{'dependencies':{'a':NEXT}}"] {
        let schema = chain(link, 1000);
        assert_fails(
            schema.incompatibilities(&schema, Policy::Strict, &mut Budget::default()),
            "too deeply",
        );
        assert_fails(schema.encode(&quoted("{'a':1}"), None), "too deeply");
    }
    assert!(valid(Json, "{'$ref':'#'}").encode("1", None).is_ok());
}

#[test]
fn shared_subschemas_are_compared_once() {
    let schema = chain("{'items':[NEXT,NEXT]}", 50);
    assert_eq!(
        schema.incompatibilities(&schema, Policy::Strict, &mut Budget::new(2000)),
        Ok(vec![])
    );
    assert_fails(
        schema.incompatibilities(&schema, Policy::Strict, &mut Budget::new(100)),
        "100 steps",
    );
}

#[test]
fn shifted_alternatives_take_linear_time() {
    let [old, new] = [500, 1000].map(|count| {
        valid(
            Json,
            &format!("{{'oneOf':[{}]}}", list(count, |at| format!("{{'const':{}}}", count - at))),
        )
    });
    assert_eq!(new.incompatibilities(&old, Policy::Strict, &mut Budget::new(10_000)), Ok(vec![]));
}

#[test]
fn work_and_output_are_bounded() {
    assert_fails(chain("{'allOf':[NEXT,NEXT]}", 50).encode("null", None), "too complex");
    let backtracking = valid(Json, r"{'pattern':'^(a+)+\\1b'}");
    assert_fails(backtracking.encode(&format!("\"{}cb\"", "a".repeat(60)), None), "too complex");
    let repetitions = valid(Json, "{'pattern':'(?:(?:(?=a)a{0}){60000}){0,60000}'}");
    assert_fails(repetitions.encode("\"a\"", None), "too complex");
    let nulls = valid(Avro, "{'type':'array','items':'null'}");
    assert_fails(nulls.decode(&[0xfe, 0xff, 0xff, 0xff, 0x7f, 0]), "too large");
    let many = valid(Json, &format!("{{'enum':[{}]}}", list(999, |at| at.to_string())));
    assert_eq!(reasons(&valid(Json, "{'enum':[]}"), &many).lines().count(), MAX_REASONS);
}
