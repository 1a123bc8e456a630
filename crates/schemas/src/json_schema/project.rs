//! JSON Schemas that refer to other files. `[P]`

use indexmap::IndexSet;

pub use super::documents::join as join_uri;
use super::documents::{Draft, split_fragment, subschemas};
use crate::Result;
use crate::json::{self, Value};
use crate::project::{Definition, Outline};

pub fn outline(text: &str) -> Result<Outline> {
    let root = json::parse_first(text)?;
    let mut outline = Outline::default();
    let mut imports = IndexSet::new();
    let mut stack = vec![&root];
    while let Some(schema) = stack.pop() {
        let uri =
            |key| Some(split_fragment(schema.get(key)?.as_str()?).0).filter(|it| !it.is_empty());
        if let Some(id) = uri("$id").or_else(|| uri("id")) {
            let is_nested = !std::ptr::eq(schema, &root);
            outline.types.push(Definition { name: id.into(), is_nested, can_be_record: false });
        }
        imports.extend(uri("$ref").filter(|it| Draft::from_uri(it).is_none()));
        stack.extend(subschemas(schema).into_iter().rev());
    }
    outline.imports = imports.into_iter().map(String::from).collect();
    Ok(outline)
}

pub fn without_docs(text: &str) -> Result<String> {
    let mut root = json::parse_first(text)?;
    root.rewrite(&|value| {
        if let Value::Object(object) = value {
            let is_doc = |key: &str| matches!(key, "title" | "description" | "$comment");
            object.retain(|key, value| !is_doc(key) || value.as_str().is_none());
        }
    });
    Ok(root.to_string())
}
