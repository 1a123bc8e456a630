//! What holds for all schemas, tried with seeded random ones.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::Format::{Avro, Json};
use crate::{EncodingDetails, Notation, Patterns, SchemaError, Style};

// Grammars with one alternative in each word. `@` is any alternative, and `%` a digit.
const AVRO: &str = "'null' 'boolean' 'int' 'long' 'float' 'double' 'bytes' 'string' 'R%'
    {'type':'int','logicalType':'date','a':%.%e%} {'type':'long','logicalType':'timestamp-millis'}
    {'type':'bytes','logicalType':'decimal','precision':99,'scale':%}
    {'type':'fixed','name':'n%.F','size':%} {'type':'enum','name':'n.E%','symbols':['A','B%']}
    [@,@] [@,@,@] {'type':'array','items':@} {'type':'map','values':@}
    {'type':'record','name':'R%','fields':[{'name':'a','type':@},{'name':'int','type':@}]}
    {'type':'record','name':'n.R%','aliases':['Z','A'],'fields':[{'name':'int','type':@}]}";
/// Without the keywords whose comparison is known to be lenient.
const JSON_SCHEMA: &str = "{} false {'type':'integer','minimum':%} {'type':'number','maximum':%.5}
    {'type':['string','null'],'maxLength':%} {'enum':[%,%]} {'const':%} {'not':@} {'anyOf':[@,@]}
    {'allOf':[@,@]} {'if':@,'then':@,'else':@} {'type':'array','items':@} {'type':'array','contains':@}
    {'type':'array','items':[@],'additionalItems':@} {'type':'array','items':{'$ref':'#'}}
    {'type':'object','properties':{'p%':@},'additionalProperties':@}
    {'type':'object','properties':{'p0':{},'p1':{},'p2':{}},'required':['p%']}";
const VALUE: &str = r"null true % -%.%e% 'é\n' '\ud83d\ude0%' [] {} [@] [@,@] {'p%':@,'p%':@}";

fn generate(rng: &mut StdRng, grammar: &str, depth: usize) -> String {
    let words = grammar.split_whitespace().filter(|word| depth > 0 || !word.contains('@'));
    let word = *Vec::from_iter(words).choose(rng).unwrap();
    let expand = |c| match c {
        '@' => generate(rng, grammar, depth - 1),
        '%' => rng.random_range(0..3).to_string(),
        _ => c.to_string(),
    };
    quoted(&word.chars().map(expand).collect::<String>())
}

fn schemas(rng: &mut StdRng, format: Format, count: usize) -> Vec<Schema> {
    let grammar = if format == Avro { AVRO } else { JSON_SCHEMA };
    let texts = std::iter::repeat_with(|| generate(rng, grammar, 3));
    texts.filter_map(|text| with_references(format, &text, &[]).ok()).take(count).collect()
}

#[test]
fn printed_texts_are_fixed_points_with_the_same_meaning() {
    let rng = &mut StdRng::seed_from_u64(1);
    for format in [Avro, Json] {
        for schema in schemas(rng, format, 1000) {
            for print in [Schema::text, Schema::normalized] {
                let again = valid(format, &print(&schema));
                assert_eq!(print(&again), print(&schema));
                assert_eq!(reasons(&again, &schema) + &reasons(&schema, &again), "");
            }
        }
    }
}

#[test]
fn json_in_place_is_checked_and_printed_as_its_tree_is() {
    // `_` stands for blanks, which some texts have.
    const SPELLINGS: &str = r"null false -%.%E+% 'a_b' '\\\'\n' '\/\u004%' '\ud83d' {_} [_] [@_,_@]
        {'p%'_:_@,_'p%':@_} {'p%':@,'\u00700':@} {'a_long_name_%_of_a_field':@,'a_long_name_%_of_a_field':@}
        {'\n%':@,'':@,'\n%':@} {'a':{'a':@},'b':[{'a':@},{'b':@}]}";
    let rng = &mut StdRng::seed_from_u64(1);
    for _ in 0..3000 {
        let blanks = *["", "", " ", "\r\n\t"].choose(rng).unwrap();
        let mut text = generate(rng, SPELLINGS, 3).replace('_', blanks);
        if rng.random_bool(0.3) {
            let at = rng.random_range(0..text.len());
            text.replace_range(
                at..=at,
                ["", ",", "]", "}", "\"", "\\", "0", ":"].choose(rng).unwrap(),
            );
        }
        let expected = crate::json::parse(&text).map(|tree| tree.to_string());
        assert_eq!(crate::json::Node::parse(&text).map(|it| it.print()), expected, "{text}");
        assert_eq!(
            crate::json::Node::parse_to_print(&text).map(|it| it.print()),
            expected,
            "{text}"
        );
    }
    let members = Vec::from_iter((0..=600).map(|number| format!(r#""{}":{number}"#, number % 600)));
    let text = format!("{{{}}}", members.join(","));
    assert_eq!(
        crate::json::Node::parse(&text).unwrap().print(),
        crate::json::parse(&text).unwrap().to_string()
    );
}

#[test]
fn damaged_texts_are_refused_or_stay_readable() {
    let rng = &mut StdRng::seed_from_u64(2);
    for (format, grammar) in [(Avro, AVRO), (Json, JSON_SCHEMA), (Json, VALUE)].repeat(3000) {
        let mut chars: Vec<_> = generate(rng, grammar, 2).chars().collect();
        let at = rng.random_range(0..chars.len());
        let noise = ["", "\"", "\\", "\\u", "é", "/*", ".", "%", "e99999999999", "[", "}", "-"];
        chars.splice(at..at + rng.random_range(0..2), noise.choose(rng).unwrap().chars());
        if let Ok(schema) = with_references(format, &String::from_iter(chars), &[]) {
            assert_eq!(reasons(&valid(format, &schema.text()), &schema), "", "{}", schema.text());
        }
    }
}

#[test]
fn decoded_avro_can_be_encoded_again() {
    let rng = &mut StdRng::seed_from_u64(3);
    let mut decoded = 0;
    for schema in schemas(rng, Avro, 500) {
        for length in (0..10).cycle().take(200) {
            let bytes = (0..length).map(|at| {
                if at % 2 == 1 && rng.random() { rng.random() } else { rng.random_range(0..3) * 2 }
            });
            let bytes = Vec::from_iter(bytes);
            let notation = if rng.random() { Notation::Plain } else { Notation::Avro };
            let Ok(json) = schema.decode_as(&bytes, notation) else { continue };
            let again = schema.encode_as(&json, None, notation);
            let again = again.and_then(|encoded| schema.decode_as(&encoded.bytes, notation));
            // Parsed, because random maps can have a key twice.
            assert_eq!(
                again.and_then(|json| crate::json::parse(&json)),
                crate::json::parse(&json),
                "{}",
                schema.text()
            );
            decoded += 1;
        }
    }
    assert!(decoded > 6000, "{decoded}");
}

/// What jq 1.6 makes of JSON.
fn through_doubles(json: &str) -> String {
    let mut value = crate::json::parse(json).unwrap();
    value.rewrite(&|value| {
        if let crate::json::Value::Number(text) = value {
            *text = text.parse::<f64>().unwrap().to_string();
        }
    });
    value.to_string()
}

#[test]
fn editable_avro_gives_its_bytes_back_also_through_doubles() {
    let rng = &mut StdRng::seed_from_u64(6);
    let patterns = &mut Patterns::default();
    let mut texts = 0;
    for schema in schemas(rng, Avro, 400) {
        // A long as the count of items without bytes would use up a whole budget.
        let has = |word| schema.text().contains(word);
        if has("array") && (has("null") || has("\"size\":0")) {
            continue;
        }
        for _ in 0..200 {
            let mut bytes = Vec::new();
            for _ in 0..rng.random_range(0..4) {
                match rng.random_range(0..4) {
                    // A long, or a decimal with its length.
                    0 => bytes.extend([0x81, 0x92, 0xa3, 0xb4, 0xc5, 0xd6, 0xe7, 0xf8, 0x11]),
                    1 => bytes.extend([18].iter().chain(b"900719925")),
                    _ => bytes.push(rng.random_range(0..3) * 2),
                }
            }
            let decoded = schema.decode_editable(&bytes, patterns);
            if let Err(SchemaError::Invalid(reason)) = &decoded {
                assert!(schema.mismatch(&bytes, patterns).is_some(), "{reason}: {}", schema.text());
            }
            // Other bytes are no serializer's, such as a decimal with needless zeros.
            let plain = schema.decode(&bytes).and_then(|json| schema.encode(&json, None));
            let (Ok((json, details)), true) = (decoded, plain.as_ref() == Ok(&bytes)) else {
                continue;
            };
            assert_eq!(schema.mismatch(&bytes, patterns), None);
            let again = schema.encode_editable(&through_doubles(&json), &details, patterns);
            assert_eq!(again.map(|it| it.bytes), plain, "{json} of {}", schema.text());
            texts += usize::from(Ok(json) != schema.decode(&bytes));
        }
    }
    assert!(texts > 200, "{texts}");
}

#[test]
fn an_editable_document_gives_its_bytes_back_in_each_style() {
    let grammar = format!("{VALUE} 900719925474099% 1%000000000000000% 0.1000000000000000%1 1e99%");
    let rng = &mut StdRng::seed_from_u64(7);
    let patterns = &mut Patterns::default();
    let schema = valid(Json, "{}");
    for style in Style::OF_JSON.repeat(300) {
        let details = EncodingDetails { style, ..EncodingDetails::default() };
        let text = generate(rng, &grammar, 3);
        let bytes = schema.encode_editable(&text, &details, patterns).unwrap().bytes;
        let (json, details) = schema.decode_editable(&bytes, patterns).unwrap();
        assert!(!json.contains("\\u"), "{json}");
        assert_eq!(schema.encode_editable(&json, &details, patterns).unwrap().bytes, bytes);
        // Only the spelling of a number can change, as from 1.0 to 1.
        let again = schema.encode_editable(&through_doubles(&json), &details, patterns).unwrap();
        let same = valid(Json, &format!("{{'const':{text}}}"));
        assert_eq!(same.mismatch(&again.bytes, patterns), None, "{text}");
    }
}

#[test]
fn json_in_place_is_read_as_a_tree_is() {
    let rng = &mut StdRng::seed_from_u64(5);
    for _ in 0..3000 {
        let mut text = generate(rng, VALUE, 3).replace(',', " ,\n").replace(']', " ]");
        let noise = ["", " ", "\"", "\\\"", "\\\\", "[", "]", "}", ","];
        let at = text.floor_char_boundary(rng.random_range(0..=text.len()));
        text.insert_str(at, noise.choose(rng).unwrap());
        let tree = crate::json::parse(&text).map(|value| value.to_string());
        assert_eq!(crate::json::Node::parse(&text).map(|node| node.to_string()), tree, "{text}");
    }
}

#[test]
fn a_compatible_json_schema_accepts_the_writers_records() {
    let rng = &mut StdRng::seed_from_u64(4);
    let values: Vec<_> = (0..100).map(|_| generate(rng, VALUE, 2)).collect();
    let schemas = schemas(rng, Json, 200);
    let accepted = |schema: &Schema| {
        values
            .iter()
            .fold(0, |bits, value| bits << 1 | u128::from(schema.encode(value, None).is_ok()))
    };
    let schemas: Vec<_> = schemas.iter().map(|schema| (schema, accepted(schema))).collect();
    for (reader, read) in &schemas {
        for (writer, _) in schemas.iter().filter(|(_, written)| written & !read != 0) {
            assert_ne!(reasons(reader, writer), "", "{} reads {}", reader.text(), writer.text());
        }
    }
}

#[test]
fn samples_of_avro_can_be_encoded() {
    let mut count = 0;
    for schema in schemas(&mut StdRng::seed_from_u64(1), Avro, 300) {
        // A record that must contain itself has no sample.
        let Ok(sample) = schema.sample(None) else { continue };
        assert_eq!(schema.encode(&sample, None).err(), None, "{sample} of {}", schema.text());
        count += 1;
    }
    assert!(count > 270, "{count}");
}
