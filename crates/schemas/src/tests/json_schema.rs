//! Examples of JSON Schema's rules. `V4` and `V2020` stand for `$schema` with that draft.

use super::*;
use crate::Format::Json;

fn drafts(text: &str) -> String {
    text.replace("V4", "'$schema':'http://json-schema.org/draft-04/schema#'")
        .replace("V2020", "'$schema':'https://json-schema.org/draft/2020-12/schema'")
}

#[test]
fn texts_keep_their_digits_and_sort_as_in_java() {
    let schema = valid(Json, r"{'～': [1.50, 12e3, -0.0, 0.00000010], '\ud83d\ude00': '\u001f'}");
    assert_eq!(schema.text(), quoted(r"{'～':[1.50,1.2E+4,0.0,1.0E-7],'😀':'\u001F'}"));
    assert!(schema.normalized().starts_with("{\"😀"));
}

#[test]
fn references_are_found_by_name_id_and_anchor() {
    let part = "{'$id':'urn:part','type':'null','definitions':{'a b':{'$id':'#x','type':'null'}}}";
    for target in
        ["p.json", "./p.json#x", "../a/p.json#/definitions/a%20b", "x://h/a/p.json", "urn:part"]
    {
        let text = format!("{{'$id':'x://h/a/root.json','items':{{'$ref':'{target}'}}}}");
        let schema = with_references(Json, &text, &[("p.json", part)]).unwrap();
        assert_fails(schema.encode("[null,1]", None), "/1: expected null");

        let stored = Schema::parse(Json, &quoted(&text), &[]).unwrap();
        assert_fails(stored.validate(), "is not in this schema or in its references");
        assert_eq!(stored.decode(b"[ 1 ]").unwrap(), "[1]");
    }
}

#[test]
fn a_name_that_defs_lacks_is_found_in_the_definitions_of_a_document() {
    let part = "{'definitions':{'a':{'type':'null'}}}";
    let resolved = "
        {'items':{'$ref':'#/$defs/a'},'definitions':{'a':{'type':'null'}}}
        {V2020,'items':{'$ref':'#/$defs/a'},'$defs':{'b':{}},'definitions':{'a':{'type':'null'}}}
        {V4,'items':{'$ref':'#/$defs/a~1b/items'},'definitions':{'a/b':{'items':{'type':'null'}}}}
        {'items':{'$ref':'#/$defs/a'},'$defs':{'a':{'type':'null'}},'definitions':{'a':{}}}
        {'items':{'$ref':'p.json#/$defs/a'}}";
    for [text] in rows(&drafts(resolved)) {
        let schema = with_references(Json, text, &[("p.json", part)]).unwrap();
        assert_fails(schema.encode("[null,1]", None), "/1: expected null");
    }
    let refused = "
        {'items':{'$ref':'#/definitions/a'},'$defs':{'a':{}}}
        {'items':{'$ref':'#/$defs/a'},'$defs':1,'definitions':{'a':{}}}
        {'items':{'$ref':'#/$defs/a/items'},'$defs':{'a':{}},'definitions':{'a':{'items':{}}}}
        {'items':{'$ref':'#/not/$defs/a'},'not':{'definitions':{'a':{}}}}
        {'items':{'$id':'urn:inner','items':{'$ref':'#/$defs/a'},'definitions':{'a':{}}}}";
    for [text] in rows(refused) {
        assert_fails(with_references(Json, text, &[]), "is not in this schema");
    }
}

#[test]
fn wider_schemas_read_narrower_ones() {
    let table = "
        {'exclusiveMaximum':9.5} | {'exclusiveMaximum':1e2} | exclusiveMaximum 9.5 is narrower
        {V4,'minimum':0,'exclusiveMinimum':true} | {V4,'minimum':0} | minimum 0 is narrower
        {'multipleOf':3} | {'multipleOf':1.5} | multipleOf 3
        {'enum':[1.0]} | {'enum':[1,20]} | enum lacks 20
        {'type':'object','properties':{'a':{'type':'null'}}} | {'type':'object'} | restricts 'a'
        {'additionalProperties':false} | {'properties':{'a':{}},'additionalProperties':false} | lacks 'a'
        {'properties':{'xa':{'type':'integer'}}} | {'patternProperties':{'^x':{'type':'number'}}} | /xa:
        {'properties':{'a':{}},'required':['a']} | {'properties':{'a':{}}} | requires 'a'
        {'additionalItems':false} | {'additionalItems':true} | forbids additionalItems
        {'dependencies':{'a':['b','c']}} | {V2020,'dependentRequired':{'a':['b']}} | 'c' together with 'a'
        {'dependencies':{'a':{'maxProperties':1}}} | {'dependencies':{'a':{'maxProperties':2}}} | maxProperties
        {'propertyNames':{'maxLength':1}} | {'propertyNames':{'maxLength':2}} | /propertyNames:
        {V2020,'type':'object','unevaluatedProperties':false} | {'type':'object'} | forbids
        {'items':[{'type':'integer'}],'additionalItems':false} | {V2020,'items':{'type':'number'}} | /0:
        {V2020,'contains':{},'minContains':2} | {'contains':{}} | minContains 2
        {'not':{'type':'number'}} | {'not':{'type':'integer'}} | excludes more
        {'if':{'minimum':1},'then':{'maximum':5}} | {'if':{'minimum':2},'then':{'maximum':6}} | 'if'
        {'anyOf':[{'maximum':1},{'maximum':5}]} | {'anyOf':[{'maximum':6},{'maximum':2}]} | no subschema
        {'allOf':[{'maximum':1},{'minimum':0}]} | {'allOf':[{'minimum':0},{'minimum':0},{'minimum':0}]} | more conditions
        {'items':{'$ref':'#'},'maxItems':1} | {'items':{'$ref':'#'}} | maxItems";
    assert_widenings(Json, &drafts(table));
}

/// While `a` is tried and fails, `b` seems to fit, because it only leads back to `a`.
#[test]
fn conclusions_from_a_failed_assumption_are_forgotten() {
    let schema = |first: &str, most: u8| {
        let text = format!(
            "{{'items':[{first},{{'$ref':'#/b'}}],'b':{{'items':{{'$ref':'#/a'}}}},
              'a':{{'items':{{'$ref':'#/b'}},'maxItems':{most}}}}}"
        );
        valid(Json, &text)
    };
    let found = reasons(&schema("{'anyOf':[{'$ref':'#/a'},{}]}", 1), &schema("{'$ref':'#/a'}", 2));
    assert!(found.starts_with("/1/items: the reader's maxItems"), "{found}");
}

#[test]
fn records_are_checked() {
    let table = r"
        {'type':'integer'} | 1.0 | 1.5 | expected integer
        {'multipleOf':0.01} | 19.99 | 0.001 | not a multiple
        {'maximum':9007199254740992} | 'a' | 9007199254740993 | maximum
        {'maxLength':1} | '😀' | 'ab' | maxLength is 1, found 2
        {'pattern':'^(?!x)\\w+$'} | 'ax' | 'xa' | does not match
        {'pattern':'^\\<[\\w-.]+\\>$'} | '<a-b>' | 'a' | does not match
        {'uniqueItems':true} | [1,'1'] | [{'a':1,'b':2},{'b':2.0,'a':1}] | not unique
        {'oneOf':[{'minimum':1},{'maximum':2}]} | 3 | 2 | 2 alternatives
        {'items':{'required':['a']}} | [{'a':1}] | [{}] | /0/a: the property is required
        {'if':{'const':1},'else':{'not':{'type':'number'}}} | 1 | 2 | excluded
        {V2020,'anyOf':[{'properties':{'a':{'const':1}}},{}],'unevaluatedProperties':false} | {'a':1} | {'a':2} | /a:
        {V2020,'contains':{'const':1},'unevaluatedItems':false} | [1,1] | [1,2] | /1:";
    for [text, good, bad, error] in rows(&drafts(table)) {
        let schema = valid(Json, text);
        assert_eq!(schema.encode(&quoted(good), None).unwrap(), quoted(good).as_bytes());
        assert_fails(schema.encode(&quoted(bad), None), error);
    }
}

#[test]
fn the_lenient_policy_overlooks_only_unlisted_properties() {
    let table = "
        {'type':'object'} | {'properties':{'a':{'type':'null'}}} | true
        {'type':'object'} | {'properties':{'a':{'type':'null','default':null}},'required':['a']} | true
        {'type':'object'} | {'properties':{'a':{'type':'null'}},'required':['a']} | false
        {'type':'object'} | {'additionalProperties':{'type':'null'}} | true
        {'properties':{'a':{}}} | {'additionalProperties':false} | true
        {V2020,'allOf':[{}],'unevaluatedProperties':{}} | {V2020,'allOf':[{}],'unevaluatedProperties':false} | true
        {'properties':{'a':{'type':'string'}}} | {'properties':{'a':{'type':'null'}}} | false
        {'additionalProperties':{'type':'string'}} | {'properties':{'a':{'type':'null'}}} | false
        {'type':'array'} | {'items':[{'type':'null'}]} | false";
    for [old, new, is_accepted] in rows(&drafts(table)) {
        let [writer, reader] = [old, new].map(|text| valid(Json, text));
        assert_ne!(reasons(&reader, &writer), "", "{new}");
        let found = reader.incompatibilities(&writer, Policy::Lenient, &mut Budget::default());
        assert_eq!(found.unwrap().is_empty().to_string(), is_accepted, "{new}");
    }
}

#[test]
fn some_changes_pass_as_in_confluents_registry() {
    let table = "
        {'type':'object'} | {'required':['unlisted']}
        {'type':'string','connect.type':'bytes'} | {'type':'number','connect.type':'bytes'}";
    for [old, new] in rows(table) {
        assert_eq!(reasons(&valid(Json, new), &valid(Json, old)), "", "{new}");
    }
}
