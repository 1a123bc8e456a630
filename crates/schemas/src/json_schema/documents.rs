//! Finds the target of a `$ref` in a schema and its references. A URI is only a name. `[P]`

use std::rc::Rc;

use indexmap::{IndexMap, IndexSet};
use percent_encoding::percent_decode_str;

use crate::json::Value;
use crate::{Budget, Result, bail};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Draft {
    V4,
    V6,
    V7,
    V2019,
    V2020,
}

impl Draft {
    pub fn from_uri(uri: &str) -> Option<Self> {
        match uri.split_once("://json-schema.org/")?.1.trim_end_matches('#') {
            "draft-04/schema" => Some(Self::V4),
            "draft-06/schema" => Some(Self::V6),
            "draft-07/schema" => Some(Self::V7),
            "draft/2019-09/schema" => Some(Self::V2019),
            "draft/2020-12/schema" => Some(Self::V2020),
            _ => None,
        }
    }
}

/// A value in a document, with what it inherits.
#[derive(Clone)]
pub struct Place<'a> {
    pub value: &'a Value,
    pub draft: Draft,
    /// The URI against which a `$ref` is resolved.
    base: Rc<str>,
    /// The value that has this URI.
    resource: &'a Value,
}

impl<'a> Place<'a> {
    /// The keyword's value, if this draft knows the keyword.
    pub fn get(&self, keyword: &str) -> Option<&'a Value> {
        let value = self.value.get(keyword)?;
        let is_known = match keyword {
            "id" => self.draft == Draft::V4,
            "$id" | "const" | "contains" | "propertyNames" => self.draft >= Draft::V6,
            "if" | "then" | "else" | "readOnly" | "writeOnly" => self.draft >= Draft::V7,
            "dependencies" | "format" => self.draft <= Draft::V7,
            "additionalItems" => self.draft <= Draft::V2019,
            "$defs" | "$anchor" | "dependentRequired" | "dependentSchemas" | "minContains"
            | "maxContains" | "unevaluatedItems" | "unevaluatedProperties" | "$recursiveRef"
            // Confluent's registry reads draft 2019-09 with the keywords of its successor.
            | "prefixItems" | "$dynamicRef" | "$dynamicAnchor" => self.draft >= Draft::V2019,
            _ => true,
        };
        is_known.then_some(value)
    }

    /// URI and fragment.
    fn id(&self) -> (&'a str, &'a str) {
        split_fragment(
            self.get("$id").or_else(|| self.get("id")).and_then(Value::as_str).unwrap_or(""),
        )
    }

    pub fn child(&self, value: &'a Value, budget: &mut Budget) -> Result<Self> {
        let mut child = Self { value, ..self.clone() };
        let (uri, _) = child.id();
        if !uri.is_empty() {
            budget.spend(self.base.len() + uri.len())?;
            child.base = join(&self.base, uri).into();
            child.resource = value;
        }
        Ok(child)
    }
}

/// Documents and the schemas in them that have an id or an anchor, by URI.
#[derive(Default)]
pub struct Documents<'a> {
    places: IndexMap<String, Place<'a>>,
    /// The top level of each document.
    roots: IndexSet<*const Value>,
}

impl<'a> Documents<'a> {
    /// A reference inherits draft and base URI from the `root` schema.
    pub fn add(
        &mut self,
        name: &str,
        value: &'a Value,
        root: Option<&Place<'a>>,
        budget: &mut Budget,
    ) -> Result<Place<'a>> {
        let (draft, base) = root.map_or((Draft::V7, ""), |root| (root.draft, &root.base));
        let draft =
            value.get("$schema").and_then(Value::as_str).and_then(Draft::from_uri).unwrap_or(draft);
        let (name, _) = split_fragment(name);
        budget.spend(base.len())?;
        let uri = join(base, name);
        let place = Place { value, draft, base: uri.as_str().into(), resource: value }
            .child(value, budget)?;
        self.roots.insert(value);
        self.insert(uri, &place, budget)?;
        self.insert(name.to_owned(), &place, budget)?;
        self.index(&place, budget)?;
        Ok(place)
    }

    fn insert(&mut self, uri: String, place: &Place<'a>, budget: &mut Budget) -> Result<()> {
        budget.spend_on(&uri)?;
        self.places.entry(uri).or_insert_with(|| place.clone());
        Ok(())
    }

    fn index(&mut self, place: &Place<'a>, budget: &mut Budget) -> Result<()> {
        let (uri, fragment) = place.id();
        if !uri.is_empty() {
            self.insert(place.base.to_string(), place, budget)?;
        }
        let anchors = ["$anchor", "$dynamicAnchor"].map(|key| place.get(key)?.as_str());
        for anchor in
            anchors.into_iter().flatten().chain([fragment]).filter(|name| !name.is_empty())
        {
            self.insert(format!("{}#{anchor}", place.base), place, budget)?;
        }
        for child in subschemas(place.value) {
            self.index(&place.child(child, budget)?, budget)?;
        }
        Ok(())
    }

    pub fn resolve(
        &self,
        from: &Place<'a>,
        reference: &str,
        budget: &mut Budget,
    ) -> Result<Place<'a>> {
        budget.spend(from.base.len() / 4)?;
        let (uri, fragment) = split_fragment(reference);
        let mut found = match uri {
            "" => Some(Place { value: from.resource, ..from.clone() }),
            _ => self.places.get(&join(&from.base, uri)).or_else(|| self.places.get(uri)).cloned(),
        };
        if found.is_none() && Draft::from_uri(uri).is_some() {
            // A value that is itself a schema is not checked.
            return from.child(&Value::Bool(true), budget);
        }
        let fragment = percent_decode_str(fragment).decode_utf8_lossy();
        if let Some(pointer) = fragment.strip_prefix('/') {
            let mut steps: Vec<_> = pointer.split('/').collect();
            if let Some(place) = &found
                && let [keyword @ "$defs", name, ..] = &mut steps[..]
                && self.falls_back_to_definitions(place.value, &unescape(name))
            {
                *keyword = "definitions";
            }
            for step in steps {
                let Some(place) = &found else { break };
                let next = match place.value {
                    Value::Array(items) => step.parse().ok().and_then(|at: usize| items.get(at)),
                    other => other.get(&unescape(step)),
                };
                found = next.map(|value| place.child(value, budget)).transpose()?;
            }
        } else if let Some(place) = found.as_ref().filter(|_| !fragment.is_empty()) {
            budget.spend_on(&place.base)?;
            found = self.places.get(&format!("{}#{fragment}", place.base)).cloned();
        }
        let Some(found) = found else {
            bail!("the $ref \"{reference:.200}\" is not in this schema or in its references");
        };
        Ok(found)
    }

    /// Confluent's registry looks in `definitions` for a name that `$defs` lacks: in each draft, but
    /// only at the top level of a document, and never the other way round.
    fn falls_back_to_definitions(&self, schema: &Value, name: &str) -> bool {
        let lacks_name = |defs: &Value| defs.as_object().is_some() && defs.get(name).is_none();
        self.roots.contains(&std::ptr::from_ref(schema))
            && schema.get("$defs").is_none_or(lacks_name)
    }
}

/// The values directly within a schema that may be schemas.
pub fn subschemas(schema: &Value) -> Vec<&Value> {
    let mut all = Vec::new();
    for (key, value) in schema.as_object().into_iter().flatten() {
        match (key.as_str(), value) {
            ("const" | "enum" | "default" | "examples", _) => {}
            ("properties" | "definitions" | "$defs", Value::Object(map)) => {
                all.extend(map.values())
            }
            (_, Value::Array(items)) => all.extend(items),
            (_, Value::Object(_)) => all.push(value),
            _ => {}
        }
    }
    all
}

/// The key for a step of a JSON pointer.
fn unescape(step: &str) -> String {
    step.replace("~1", "/").replace("~0", "~")
}

pub fn split_fragment(uri: &str) -> (&str, &str) {
    uri.split_once('#').unwrap_or((uri, ""))
}

/// RFC 3986, section 5.2, for a base that may itself be relative.
pub fn join(base: &str, relative: &str) -> String {
    if relative.split('/').next().is_some_and(|first| first.contains(':')) {
        return relative.to_owned();
    }
    let (origin, path) = match base.split_once("://") {
        Some((scheme, _)) if relative.starts_with("//") => return format!("{scheme}:{relative}"),
        Some((scheme, rest)) => {
            base.split_at(scheme.len() + 3 + rest.find('/').unwrap_or(rest.len()))
        }
        None => ("", base),
    };
    let folder = path.rsplit_once('/').filter(|_| !relative.starts_with('/')).unwrap_or_default().0;
    let mut segments = vec![origin];
    for segment in folder
        .split('/')
        .filter(|segment| !segment.is_empty())
        .chain(relative.trim_start_matches('/').split('/'))
    {
        match segment {
            "." => {}
            ".." if segments.len() > 1 && segments.last() != Some(&"..") => _ = segments.pop(),
            _ => segments.push(segment),
        }
    }
    segments.join("/")
}
