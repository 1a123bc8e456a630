//! Examples of Avro's rules.

use super::*;
use crate::Format::Avro;
use crate::{Patterns, Style};

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn texts_are_printed_as_java_prints_them() {
    let table = "
        {'type':'int', /* c */ 'doc':'d'} | 'int' | 'int'
        {'type':'record','name':'R','fields':[{'name':'f','type':'float','doc':'','default':1}]} | {'type':'record','name':'R','fields':[{'name':'f','type':'float','doc':'','default':1}]} | {'type':'record','name':'R','fields':[{'name':'f','type':'float','doc':'','default':1.0}]}
        {'z':1e7,'a':0.0010,'type':'int'} | {'type':'int','z':1.0E7,'a':0.001} | {'type':'int','a':0.001,'z':1.0E7}
        {'type':'bytes','a':1,'precision':3,'logicalType':'decimal'} | {'type':'bytes','a':1,'precision':3,'logicalType':'decimal'} | {'type':'bytes','logicalType':'decimal','precision':3,'a':1}
        ['F',{'type':'map','values':{'size':1,'doc':'','name':'F','type':'fixed'}}] | [{'type':'fixed','name':'F','doc':'','size':1},{'type':'map','values':'F'}] | [{'type':'fixed','name':'F','size':1},{'type':'map','values':'F'}]";
    for [text, stored, normalized] in rows(table) {
        assert_eq!(valid(Avro, text).text(), quoted(stored));
        assert_eq!(valid(Avro, text).normalized(), quoted(normalized));
    }
}

#[test]
fn a_stored_schema_needs_no_valid_names_or_defaults() {
    for text in [record("a-b", "'int'"), record("R", "'int','default':null")] {
        let schema = Schema::parse(Avro, &quoted(&text), &[]).unwrap();
        assert!(schema.validate().is_err());
        assert_eq!(schema.decode(&[2]).unwrap(), quoted("{'f':1}"));
    }
}

#[test]
fn references_are_named_and_may_only_be_repeated_unchanged() {
    let part = record("P", "'int'");
    let parse = |inner: &str| with_references(Avro, &record("R", inner), &[("P", &part)]);
    assert_eq!(parse(&part).unwrap().text(), quoted(&record("R", "'P'")));
    assert_eq!(parse("'P'").unwrap().formatted("resolved"), quoted(&record("R", &part)));
    assert_fails(parse(&record("P", "'long'")), "defined twice");
    assert_fails(parse(&record("P", "'int','default':1")), "defined twice");
    assert_fails(parse("'Q'"), "'Q' is not defined");
}

#[test]
fn wider_schemas_read_narrower_ones() {
    let table = "
        'float' | 'double' | float cannot read the writer
        ['int'] | ['null','long'] | no branch
        {'type':'enum','name':'E','symbols':['A']} | {'type':'enum','name':'E','symbols':['B'],'default':'B'} | lacks the symbol B
        {'type':'fixed','name':'a.F','size':1} | {'type':'fixed','name':'G','size':1,'aliases':['a.F']} | fixed G
        {'type':'record','name':'R','fields':[{'name':'a','type':'int'}]} | {'type':'record','name':'R','fields':[{'name':'b','aliases':['a'],'type':'int'}]} | field a has no default
        {'type':'record','name':'R','fields':[{'name':'a','type':['R','int']}]} | {'type':'record','name':'R','fields':[{'name':'a','type':['R','long']}]} | /a: ";
    assert_widenings(Avro, table);
}

#[test]
fn records_are_translated_in_both_directions() {
    let table = r"
        'long' | -9223372036854775808 | ffffffffffffffffff01
        'float' | 0.1 | cdcccc3d
        'double' | '-Infinity' | 000000000000f0ff
        'string' | 'Zoë' | 085a6fc3ab
        'bytes' | 'ÿ\u0000' | ff00
        ['null','bytes'] | 'ÿ' | 0202ff
        ['int','long'] | {'long':1} | 0202
        ['int',{'type':'map','values':'int'}] | {'map':{'int':1}} | 020206696e740200
        {'type':'int','logicalType':'date'} | '1969-12-31' | 01
        {'type':'int','logicalType':'time-millis'} | '00:00:00.001' | 02
        {'type':'int','logicalType':'time-millis'} | -1 | 01
        {'type':'long','logicalType':'timestamp-micros'} | '1969-12-31T23:59:59.999999Z' | 01
        {'type':'long','logicalType':'local-timestamp-nanos'} | '1970-01-01T00:00:00.000000001' | 02
        {'type':'bytes','logicalType':'decimal','precision':3,'scale':2} | 1.28 | 0080
        {'type':'fixed','name':'F','size':3,'logicalType':'decimal','precision':3,'scale':3} | -0.010 | fffff6
        {'type':'fixed','name':'F','size':16,'logicalType':'uuid'} | '00112233-4455-6677-8899-aabbccddeeff' | 00112233445566778899aabbccddeeff
        {'type':'fixed','name':'F','size':12,'logicalType':'duration'} | {'months':1,'days':2,'milliseconds':3} | 010000000200000003000000";
    for [text, json, bytes] in rows(table) {
        let schema = valid(Avro, text);
        let encoded = schema.encode(&quoted(json), None).unwrap();
        assert_eq!(hex(&encoded), bytes, "{json}");
        assert_eq!(schema.decode(&encoded).unwrap(), quoted(json));
    }
    let sized_blocks = [3, 4, 2, 4, 2, 6, 0];
    assert_eq!(
        valid(Avro, "{'type':'array','items':'int'}").decode(&sized_blocks).unwrap(),
        "[1,2,3]"
    );
}

/// The bytes were written by `avro.Marshal` of github.com/hamba/avro/v2 2.31.0.
#[test]
fn the_blocks_of_go_are_editable_and_give_their_bytes_back() {
    let schema = valid(
        Avro,
        "{'type':'record','name':'User','fields':[
            {'name':'emails','type':{'type':'array','items':'string'}},
            {'name':'scores','type':{'type':'map','values':{'type':'array','items':'int'}}},
            {'name':'tags','type':['null',{'type':'array','items':'string'}]}]}",
    );
    let zeros = |count| {
        let items = vec!["0"; count].join(",");
        format!("{{'emails':[],'scores':{{'a':[{items}]}},'tags':null}}")
    };
    let full_block = format!("c701c801{}", "00".repeat(100));
    let patterns = &mut Patterns::default();
    for (json, written) in [
        (
            "{'emails':['zoe@corp.example','z@b.c'],'scores':{'a':[1,-2]},'tags':['new']}".into(),
            "032e207a6f6540636f72702e6578616d706c650a7a40622e6300010e0261030402030000020108066e657700"
                .into(),
        ),
        (zeros(100), format!("0001d6010261{full_block}000000")),
        (zeros(205), format!("0001b4030261{full_block}{full_block}090a0000000000000000")),
    ] {
        let byte = |at| u8::from_str_radix(&written[at..at + 2], 16).unwrap();
        let bytes = Vec::from_iter((0..written.len()).step_by(2).map(byte));
        let (decoded, details) = schema.decode_editable(&bytes, patterns).unwrap();
        assert_eq!((&decoded, details.style), (&quoted(&json), Style::Go));
        let encoded = schema.encode_editable(&decoded, &details, patterns).unwrap();
        assert_eq!(hex(&encoded.bytes), written);
    }
}

#[test]
fn fields_may_come_in_any_order_and_the_last_of_two_counts() {
    let fields = "{'name':'a','type':'int'},{'name':'b','type':'int'}";
    let schema = valid(Avro, &format!("{{'type':'record','name':'R','fields':[{fields}]}}"));
    for json in ["{'a':1,'b':2}", "{'b':2,'a':1}", "{'a':9,'b':2,'a':1}"] {
        assert_eq!(schema.encode(&quoted(json), None).unwrap(), [2, 4], "{json}");
    }
}

#[test]
fn other_notations_are_encoded_and_losses_refused() {
    let table = "
        ['null','int'] | {'f':{'int':1}} | 0202
        {'type':'long','logicalType':'timestamp-millis'} | {'f':'1970-01-01T01:00:00+01:00'} | 00
        {'type':'bytes','logicalType':'decimal','precision':2},'default':'1' | {} | 0231
        {'type':'bytes','logicalType':'decimal','precision':2} | {'f':'1'} | 0201
        {'type':'bytes','logicalType':'decimal','precision':2} | {'f':1.5} | /f: 1.5 does not fit a decimal of precision 2 and scale 0
        {'type':'int','logicalType':'date'} | {'f':'2020-01-01T10:00'} | /f: expected date, found '2020-01-01T10:00'
        ['null','int'] | {'f':2147483648} | /f: expected int, found 2147483648
        {'type':'array','items':'float'} | {'f':[1,1e39]} | /f/1: expected float, found 1e39
        'int' | {'f':1,'g':1} | /g: the schema has no such field
        'int' | {} | /f: the field is missing and has no default";
    for [field, json, expected] in rows(table) {
        let result = valid(Avro, &record("R", field)).encode(&quoted(json), None);
        assert_eq!(
            result.map_or_else(|error| error.to_string(), |bytes| hex(&bytes)),
            quoted(expected)
        );
    }
}

#[test]
fn a_logical_type_must_keep_the_meaning_of_values() {
    let parsed = |text: &str| {
        let kind = match text.split_once(' ') {
            Some((kind, "decimal")) => {
                format!("{{'type':'{kind}','logicalType':'decimal','precision':9}}")
            }
            Some((kind, name)) => format!("{{'type':'{kind}','logicalType':'{name}'}}"),
            None => text.to_owned(),
        };
        let items = format!("['null',{{'type':'array','items':{kind}}}]");
        valid(Avro, &record("R", &items))
    };
    for [old, new, verdict] in rows(
        "long timestamp-millis | long timestamp-micros | changes
         long timestamp-micros | long timestamp-nanos | changes
         long timestamp-millis | long local-timestamp-millis | changes
         int time-millis | long time-micros | changes
         int date | long timestamp-millis | changes
         bytes decimal | {'type':'bytes','logicalType':'decimal','precision':9,'scale':2} | changes
         bytes decimal | bytes big-decimal | changes
         bytes decimal | 'string' | changes
         string uuid | bytes decimal | changes
         long timestamp-millis | ['double',{'type':'long','logicalType':'timestamp-micros'}] | changes
         int time-millis | [{'type':'long','logicalType':'time-micros'},'double'] | changes
         bytes decimal | {'type':'bytes','logicalType':'decimal','precision':12,'scale':0} | keeps
         'long' | long timestamp-millis | keeps
         int date | 'long' | keeps
         'string' | string uuid | keeps
         'string' | 'bytes' | keeps",
    ) {
        let (writer, reader) = (parsed(old), parsed(new));
        assert_eq!(reasons(&reader, &writer), "", "{new} reads {old}");
        let found = reader.changed_meanings(&writer, &mut Budget::default()).unwrap();
        assert_eq!(found.len(), usize::from(verdict == "changes"), "{old} to {new}: {found:?}");
    }
}
