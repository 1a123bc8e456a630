//! Whether the records of a schema can have a field at a path such as `customer.city`. `[P]`

use std::hash::Hash;

use indexmap::IndexSet;

/// Longer paths are not followed, which limits the work for a recursive schema.
const MAX_NAMES: usize = 32;

/// What a schema says about a field. Of several schemas, the greatest answer counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Presence {
    /// The schema has no such field.
    Absent,
    /// The path leads into a part that can have any names, such as a map.
    Possible,
    /// The schema declares the field.
    Declared,
}

/// What a value of some type can hold.
pub(crate) enum Member<'s, T> {
    /// An item of a list or a branch of a union, which needs no name in a path.
    Unnamed(T),
    Named(&'s str, T),
    AnyName,
}

/// Follows a path from each of the root types. A number in it may be the index of an item.
pub(crate) fn presence<'s, T: Copy + Eq + Hash>(
    roots: impl IntoIterator<Item = T>,
    path: &str,
    members: &dyn Fn(T) -> Vec<Member<'s, T>>,
) -> Presence {
    if path.split('.').count() > MAX_NAMES {
        return Presence::Possible;
    }
    let mut places = IndexSet::<_>::from_iter(roots.into_iter().map(|root| (root, path)));
    let (mut next, mut presence) = (0, Presence::Absent);
    while let Some(&(place, rest)) = places.get_index(next) {
        next += 1;
        if rest.is_empty() {
            return Presence::Declared;
        }
        let (first, after_first) = rest.split_once('.').unwrap_or((rest, ""));
        for member in members(place) {
            match member {
                Member::Unnamed(inner) => {
                    places.insert((inner, rest));
                    if first.parse::<usize>().is_ok() {
                        places.insert((inner, after_first));
                    }
                }
                Member::Named(name, inner) => {
                    places.extend(after_name(rest, name).map(|after| (inner, after)));
                }
                Member::AnyName => presence = Presence::Possible,
            }
        }
    }
    presence
}

/// Returns the rest of a path that begins with this name, which can have dots of its own.
fn after_name<'p>(path: &'p str, name: &str) -> Option<&'p str> {
    let rest = path.strip_prefix(name)?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix('.') }
}

#[cfg(test)]
mod tests {
    use super::Presence::{Absent, Declared, Possible};
    use crate::{Format, Schema};

    #[test]
    fn each_format_declares_the_same_fields() {
        let avro = r#"{"type":"record","name":"O","fields":[{"name":"id","type":"int"},
            {"name":"tags","type":{"type":"map","values":"string"}},{"name":"next","type":["null","O"]},
            {"name":"items","type":{"type":"array","items":
                {"type":"record","name":"I","fields":[{"name":"unitPrice","type":"int"}]}}}]}"#;
        let json = r##"{"properties":{"id":{"type":"integer"},"tags":{"type":"object"},
            "next":{"oneOf":[{"type":"null"},{"$ref":"#"}]},
            "items":{"type":"array","items":{"properties":{"unitPrice":{"type":"integer"}}}}}}"##;
        let protobuf = r#"syntax = "proto3"; message O { int32 id = 1; map<string, string> tags = 2;
            O next = 3; repeated I items = 4; } message I { int32 unit_price = 1; }"#;
        for (format, text) in
            [(Format::Avro, avro), (Format::Json, json), (Format::Protobuf, protobuf)]
        {
            let schema = Schema::parse(format, text, &[]).unwrap();
            for (path, expected) in [
                ("id", Declared),
                ("next.next.id", Declared),
                ("items.unitPrice", Declared),
                ("items.0.unitPrice", Declared),
                ("tags.color", Possible),
                ("error", Absent),
                ("id.x", Absent),
                ("i", Absent),
                ("items.price", Absent),
                ("next.error", Absent),
            ] {
                assert_eq!(schema.presence(path), expected, "{path} in {format}");
            }
        }
    }
}
