//! Finds what a JSON value has at a path such as `items.sku` or `items.0.sku`. `[P]`

use ottla_schemas::json::{Span, outline};

use super::comparison::Field;
use super::condition::take_quoted;

/// Levels of objects and lists in which a field is looked for.
const MAX_DEPTH: usize = 32;
/// Avro's JSON has the value of a union under the name of its type.
const AVRO_TYPES: [&str; 7] = ["string", "int", "long", "float", "double", "boolean", "bytes"];

/// A `Path` has the readings of a path, in the order in which they are tried. A name can have any
/// character, dots included, so the first is the path as it is written.
pub struct Path(Vec<String>);

impl Path {
    pub fn new(written: &str) -> Self {
        let mut readings = vec![written.to_owned(), plain_path(written)];
        readings.dedup();
        Self(readings)
    }

    pub fn as_written(&self) -> &str {
        &self.0[0]
    }

    /// Returns the path with only dots between its names.
    pub fn plain(&self) -> &str {
        &self.0[self.0.len() - 1]
    }
}

/// A `Document` is a value that has been scanned once, for any number of paths.
pub struct Document<'j> {
    json: &'j str,
    /// There are none if the value is not JSON.
    spans: Vec<Span>,
    is_protobuf: bool,
}

impl<'j> Document<'j> {
    pub fn new(json: &'j [u8], is_protobuf: bool) -> Self {
        let json = str::from_utf8(json).unwrap_or_default();
        Self { json, spans: outline(json, MAX_DEPTH).unwrap_or_default(), is_protobuf }
    }

    /// Passes each value at the path to `visit`.
    pub fn each_field(&self, path: &Path, visit: &mut dyn FnMut(Field<'_>)) {
        self.each_index(path, &mut |index| match self.text(index) {
            json if !matches!(json.as_bytes(), [b'"', ..]) => visit(Field::Json(json)),
            json if !self.span(index).has_escapes => visit(Field::Text(&json[1..json.len() - 1])),
            json => visit(unescaped(json).as_deref().map_or(Field::Json(json), Field::Text)),
        });
    }

    /// Returns true if the value is a JSON object or array.
    pub fn is_container(&self) -> bool {
        !self.spans.is_empty() && self.text(0).starts_with(['{', '['])
    }

    /// Passes the names that lead to each field to `visit`, as they are written.
    pub fn each_path(&self, visit: &mut dyn FnMut(&[&str])) {
        if !self.spans.is_empty() {
            self.walk(0, &mut Vec::new(), visit);
        }
    }

    fn walk(&self, index: usize, names: &mut Vec<&'j str>, visit: &mut dyn FnMut(&[&str])) {
        let (mut part, end) = (index + 1, self.next(index));
        let is_object = self.json.as_bytes()[self.span(index).start as usize] == b'{';
        while part < end {
            if is_object {
                let key = self.text(part);
                names.push(&key[1..key.len() - 1]);
                visit(names);
                part += 1;
            }
            self.walk(part, names, visit);
            if is_object {
                names.pop();
            }
            part = self.next(part);
        }
    }

    fn each_index(&self, path: &Path, visit: &mut dyn FnMut(usize)) {
        for reading in &path.0 {
            if self.spans.is_empty() || self.find(0, reading, MAX_DEPTH, visit) {
                return;
            }
        }
    }

    // The crate is optimised for size, so that even the index of a `Vec` would be a call.
    #[inline(always)]
    fn span(&self, index: usize) -> &Span {
        &self.spans.as_slice()[index]
    }

    #[inline(always)]
    fn next(&self, index: usize) -> usize {
        self.span(index).next as usize
    }

    /// Returns a value as it is written. Parsing would round its numbers.
    fn text(&self, index: usize) -> &'j str {
        let span = self.span(index);
        &self.json[span.start as usize..span.end as usize]
    }

    /// Searches the value whose span has this index. Returns true if it has found anything.
    fn find(&self, index: usize, path: &str, depth: usize, visit: &mut dyn FnMut(usize)) -> bool {
        let Some(depth) = depth.checked_sub(1) else { return false };
        let (mut part, end) = (index + 1, self.next(index));
        let mut has_found = false;
        if part < end && self.json.as_bytes()[self.span(index).start as usize] == b'[' {
            let (first, rest) = split_first(path);
            let wanted = first.parse::<usize>().ok();
            let mut position = 0;
            while part < end {
                match wanted {
                    Some(at) if at == position => return self.find(part, rest, depth, visit),
                    Some(_) => position += 1,
                    None => has_found |= self.find(part, path, depth, visit),
                }
                part = self.next(part);
            }
        } else if let [initial, ..] = path.as_bytes() {
            let is_snake_case = self.is_protobuf && split_first(path).0.contains('_');
            while part < end {
                let key = self.span(part);
                let name = &self.json.as_bytes()[key.start as usize + 1..key.end as usize - 1];
                let rest = match name {
                    _ if key.has_escapes => unescaped(self.text(part))
                        .and_then(|name| after_name(path, name.as_bytes(), is_snake_case)),
                    // Most keys are ruled out by their first letter.
                    [letter, ..] if letter != initial && !is_snake_case => None,
                    _ => after_name(path, name, is_snake_case),
                };
                if let Some(rest) = rest {
                    has_found |= self.find(part + 1, rest, depth, visit);
                }
                part = self.next(part + 1);
            }
        } else {
            let is_union = part < end
                && self.next(part + 1) == end
                && AVRO_TYPES.contains(&self.text(part).trim_matches('"'));
            visit(if is_union { part + 1 } else { index });
            has_found = true;
        }
        has_found
    }
}

/// Splits a path at its first dot. `split_once` is slow in a crate that is optimised for size.
fn split_first(path: &str) -> (&str, &str) {
    let (bytes, mut at) = (path.as_bytes(), 0);
    while at < bytes.len() {
        if bytes[at] == b'.' {
            return (&path[..at], &path[at + 1..]);
        }
        at += 1;
    }
    (path, "")
}

/// Returns the rest of a path that begins with this name.
fn after_name<'p>(path: &'p str, name: &[u8], is_snake_case: bool) -> Option<&'p str> {
    match path.as_bytes().split_at_checked(name.len()) {
        Some((start, [])) if start == name => Some(""),
        Some((start, [b'.', ..])) if start == name => Some(&path[name.len() + 1..]),
        // `order_id` of a .proto file is `orderId` in its JSON.
        _ if is_snake_case => {
            let (first, rest) = split_first(path);
            let letters = first.bytes().filter(|it| *it != b'_').map(|it| it.to_ascii_lowercase());
            letters.eq(name.iter().map(u8::to_ascii_lowercase)).then_some(rest)
        }
        _ => None,
    }
}

/// Returns the content of a valid string, unless it has half of a surrogate pair.
fn unescaped(json: &str) -> Option<String> {
    serde_json::from_str(json).ok()
}

/// The JSON texts at a path such as `items.sku` or `items.0.sku`. A name may have dots of its own.
pub fn fields<'j>(json: &'j [u8], path: &str, is_protobuf: bool) -> Vec<&'j str> {
    let mut found = Vec::new();
    let document = Document::new(json, is_protobuf);
    document.each_index(&Path::new(path), &mut |index| found.push(document.text(index)));
    found
}

/// A path of JSONPath or jq, such as `$.items[0]['sku']`, with only dots.
fn plain_path(path: &str) -> String {
    let mut names = Vec::new();
    let mut rest = path;
    while !rest.is_empty() {
        if let Some((name, after)) = take_quoted(rest) {
            names.push(name);
            rest = after;
        } else {
            let (name, after) = rest.split_once(['.', '[', ']']).unwrap_or((rest, ""));
            names.extend((!matches!(name, "" | "$" | "*")).then(|| name.to_owned()));
            rest = after;
        }
    }
    names.join(".")
}

#[cfg(test)]
mod tests {
    use ottla_system::sys::random::Random;
    use ottla_system::testing::fuzz::{each_seed, fuzz};
    use serde::de::IgnoredAny;

    use super::*;

    /// The reference parses each level again, with another parser.
    fn expected<'j>(json: &'j [u8], path: &str, is_protobuf: bool) -> Vec<&'j str> {
        let json = str::from_utf8(json).unwrap_or_default();
        let is_json = serde_json::from_str::<IgnoredAny>(json).is_ok();
        let readings = [path.to_owned(), plain_path(path)].into_iter().filter(|_| is_json);
        let mut found = readings.map(|path| find(json.trim(), &path, is_protobuf, MAX_DEPTH));
        found.find(|it| !it.is_empty()).unwrap_or_default()
    }

    fn parts(json: &str) -> Vec<&str> {
        let mut rest = json.strip_prefix(['[', '{']).unwrap_or_default();
        let next = || {
            rest = rest.trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
            let mut values = serde_json::Deserializer::from_str(rest).into_iter::<IgnoredAny>();
            values.next()?.ok()?;
            let part;
            (part, rest) = rest.split_at(values.byte_offset());
            Some(part)
        };
        std::iter::from_fn(next).collect()
    }

    fn find<'j>(json: &'j str, path: &str, is_protobuf: bool, depth: usize) -> Vec<&'j str> {
        let Some(depth) = depth.checked_sub(1) else { return Vec::new() };
        let find = |json, path| find(json, path, is_protobuf, depth);
        let (first, after_first) = path.split_once('.').unwrap_or((path, ""));
        let after = |name: String| match path.strip_prefix(&name) {
            Some("") => Some(""),
            Some(rest) if rest.starts_with('.') => Some(&rest[1..]),
            _ => (is_protobuf
                && first.contains('_')
                && first.replace('_', "").eq_ignore_ascii_case(&name))
            .then_some(after_first),
        };
        match (json.starts_with('['), &parts(json)[..]) {
            (true, items) if let Ok(at) = first.parse::<usize>() => {
                items.get(at).map_or_default(|it| find(it, after_first))
            }
            (true, items @ [_, ..]) => items.iter().flat_map(|it| find(it, path)).collect(),
            (_, [name, value])
                if path.is_empty() && AVRO_TYPES.contains(&name.trim_matches('"')) =>
            {
                vec![value]
            }
            _ if path.is_empty() => vec![json],
            (_, object) => {
                let at = |[name, value]: &[&'j str; 2]| {
                    Some(find(value, after(serde_json::from_str(name).ok()?)?))
                };
                object.as_chunks().0.iter().filter_map(at).flatten().collect()
            }
        }
    }

    fn pick<'w>(random: &Random, words: &'w str) -> &'w str {
        let all = Vec::from_iter(words.split(';'));
        all[random.below(all.len() as u64) as usize]
    }

    fn value(random: &Random, depth: u64) -> String {
        let names = r#"a;a;b;a.b;aB;a_b;;0;string;\u0061;é;\ud83d;a\"b"#;
        let blank = || pick(random, ";; ;\n\t");
        let entries = |entry: &dyn Fn() -> String| {
            Vec::from_iter((0..random.below(4)).map(|_| entry())).join(",") + blank()
        };
        let member =
            || format!(r#""{}"{}:{}"#, pick(random, names), blank(), value(random, depth - 1));
        let text = match random.below(if depth == 0 { 1 } else { 5 }) {
            0 => pick(random, r#"null;true;-1.50e+3;0;"";"a]}";"\\\"\u00e9""#).to_owned(),
            1 => format!("[{}]", entries(&|| value(random, depth - 1))),
            _ => format!("{{{}}}", entries(&member)),
        };
        [blank(), &text, blank()].concat()
    }

    #[test]
    fn one_scan_finds_what_parsing_each_level_finds() {
        let mut found = 0;
        each_seed(3000, |seed| {
            let random = Random::from_seed(seed);
            let json = value(&random, 3);
            let names =
                (0..random.below(3)).map(|_| pick(&random, "a;a;b;a_b;_a;;0;1;é;$;['a\"b']"));
            let path = Vec::from_iter(names).join(".");
            for is_protobuf in [false, true] {
                let all = fields(json.as_bytes(), &path, is_protobuf);
                assert_eq!(all, expected(json.as_bytes(), &path, is_protobuf), "{path} in {json}");
                found += usize::from(!all.is_empty() && !path.is_empty());
            }
        });
        assert!(found > 300 || std::env::var("SEED").is_ok(), "{found}");
    }

    #[test]
    fn the_scan_takes_the_same_texts_for_json_as_another_parser() {
        let sample = br#" {"a":[{"a":-1.50e+3},[{"a":"\"\u00e9\ud83d"}],null],"b":{},"a":false} "#;
        fuzz(3000, &[sample.into()], |bytes| {
            assert_eq!(fields(bytes, "a.a", false), expected(bytes, "a.a", false), "{bytes:?}");
        });
        for depth in [30, 31, 32, 33, 1000] {
            let number = "1".repeat(2000);
            let json = format!("[{},2]", ["[", "]"].map(|it| it.repeat(depth)).join(&number));
            assert_eq!(fields(json.as_bytes(), "", false), expected(json.as_bytes(), "", false));
        }
    }
}
