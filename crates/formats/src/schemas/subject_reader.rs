//! Reads the settings and versions of many subjects, with several requests in flight at a time.

use ottla_schemas::Format;
use ottla_types::{SortedMap, SortedSet};
use serde::Deserialize as _;
use serde_json::Value;

use super::client::{APICURIO_ARTIFACTS, segment};
use super::listing::Listing;
use super::{RegistryError, SchemaVersion, UNLISTED_SUBJECT_PREFIX};
use crate::folder::subjects::Line;

/// The lines of `subjects.jsonl` for one subject, or the reason why they could not be read.
pub type Lines = Result<Vec<Line>, RegistryError>;
type Response = Result<Value, RegistryError>;

/// Requests `{before}/{subject}{after}` for each subject, and returns the responses in the same order.
fn get_for_each(
    listing: &Listing<'_>,
    subjects: &[&str],
    before: &str,
    after: &str,
) -> Vec<Response> {
    let segments = Vec::from_iter(subjects.iter().map(|subject| segment(subject)));
    let paths = segments.iter().flatten().map(|name| format!("{before}/{name}{after}"));
    let mut responses = listing.get_each(&Vec::from_iter(paths)).into_iter();
    let all = segments.into_iter().filter_map(|name| match name {
        Ok(_) => responses.next(),
        Err(error) => Some(Err(error)),
    });
    let all = Vec::from_iter(all);
    debug_assert_eq!(all.len(), subjects.len());
    all
}

/// Returns the settings of each subject or context, in the order of `scopes`.
pub fn configs(listing: &Listing<'_>, scopes: &[&str]) -> Vec<Lines> {
    configs_with(listing, scopes, "")
}

/// Returns the settings that apply to each subject or context, also those that it inherits.
pub fn effective_configs(listing: &Listing<'_>, scopes: &[&str]) -> Vec<Lines> {
    configs_with(listing, scopes, "?defaultToGlobal=true")
}

fn configs_with(listing: &Listing<'_>, scopes: &[&str], query: &str) -> Vec<Lines> {
    let responses = get_for_each(listing, scopes, "/config", query);
    scopes.iter().zip(responses).map(|(scope, response)| config(scope, response)).collect()
}

/// Turns a response of `/config` into a line. A scope without settings of its own gets no line.
pub fn config(scope: &str, response: Response) -> Lines {
    let Value::Object(mut config) = or_null(response)? else { return Ok(Vec::new()) };
    config.retain(|_, value| !value.is_null());
    // Some registries respond with the field name of the PUT request.
    if let Some(level) = config.remove("compatibility") {
        config.entry("compatibilityLevel").or_insert(level);
    }
    Ok(vec![Line { subject: scope.to_owned(), config: Some(config), ..Line::default() }])
}

/// Returns true if these lines set the compatibility level to NONE.
pub fn is_level_none(lines: &Lines) -> bool {
    let mut configs = lines.iter().flatten().filter_map(|line| line.config.as_ref());
    configs.any(|config| config.get("compatibilityLevel").is_some_and(|level| level == "NONE"))
}

/// Removes the level NONE from the subjects that only inherit their level. Apicurio reports NONE in both
/// cases, and only its native API tells them apart. Returns the subjects for which that API gave no answer.
pub fn remove_inherited_levels(
    listing: &Listing<'_>,
    scopes: &[&str],
    configs: &mut [Lines],
) -> Vec<String> {
    let (subjects, configs): (Vec<&str>, Vec<&mut Lines>) =
        scopes.iter().copied().zip(configs).filter(|(_, config)| is_level_none(config)).unzip();
    let responses = get_for_each(listing, &subjects, APICURIO_ARTIFACTS, "/rules");
    let mut unknown = Vec::new();
    for ((subject, config), response) in subjects.into_iter().zip(configs).zip(responses) {
        match response {
            Ok(Value::Array(rules)) if rules.iter().any(|rule| rule == "COMPATIBILITY") => {}
            Ok(Value::Array(_)) => *config = Ok(Vec::new()),
            _ => unknown.push(subject.to_owned()),
        }
    }
    unknown
}

/// Turns a subject's entries in the registry's list of all schemas into lines.
pub fn listed_versions(subject: &str, versions: &[Value]) -> Lines {
    let by_number =
        SortedMap::from_iter(versions.iter().map(|found| (number(&found["version"]), found)));
    let lines = by_number.into_iter().map(|(number, found)| {
        let number =
            number.ok_or_else(|| RegistryError::Invalid("a version has no number".into()))?;
        version(subject, number, found["deleted"] == true, found)
    });
    lines.collect()
}

/// Returns the versions of each subject, in the order of `subjects`. It sends one request for each version.
/// A soft-deleted subject has none if the registry no longer returns them.
pub fn versions(listing: &Listing<'_>, subjects: &[&str]) -> Vec<Lines> {
    let all = get_for_each(listing, subjects, "/subjects", "/versions?deleted=true");
    let live = get_for_each(listing, subjects, "/subjects", "/versions");
    let numbers = |list: Value| SortedSet::from_iter(items(&list).filter_map(number));
    let mut paths = Vec::new();
    let mut plan = |subject: &str, all: Response, live: Response| -> Result<_, RegistryError> {
        let (name, all, live) = (segment(subject)?, numbers(all?), numbers(or_null(live)?));
        paths.extend(
            all.iter().map(|number| format!("/subjects/{name}/versions/{number}?deleted=true")),
        );
        Ok((all, live))
    };
    let lists = subjects.iter().zip(all).zip(live);
    let plans = Vec::from_iter(lists.map(|((subject, all), live)| plan(subject, all, live)));
    let mut responses = listing.get_each(&paths).into_iter();
    let lines = subjects.iter().zip(plans).map(|(subject, plan)| -> Lines {
        let (all, live) = plan?;
        // Take all of this subject's responses first, or an error would leave some to the next subject.
        let own = Vec::from_iter(responses.by_ref().take(all.len()));
        // Apicurio 3 lists the versions of a soft-deleted subject, but returns them only by id.
        if live.is_empty() && own.iter().all(|it| it.as_ref().is_err_and(is_not_found)) {
            return Ok(Vec::new());
        }
        let found = all.into_iter().zip(own);
        found
            .map(|(number, found)| version(subject, number, !live.contains(&number), &found?))
            .collect()
    });
    lines.collect()
}

fn version(
    subject: &str,
    number: i32,
    deleted: bool,
    found: &Value,
) -> Result<Line, RegistryError> {
    let invalid = |reason: &str| RegistryError::Invalid(format!("version {number} {reason}"));
    let version = SchemaVersion::deserialize(found).map_err(|_| invalid("is malformed"))?;
    Format::from_name(&version.schema_type)
        .ok_or_else(|| invalid("is neither Avro, JSON Schema nor Protobuf"))?;
    Ok(Line {
        subject: subject.to_owned(),
        version: Some(number),
        id: Some(version.id.ok_or_else(|| invalid("has no id"))?),
        deleted,
        schema_type: Some(version.schema_type),
        schema: Some(version.schema),
        references: version.references.unwrap_or_default(),
        metadata: found["metadata"].as_object().cloned(),
        rule_set: found["ruleSet"].as_object().cloned(),
        ..Line::default()
    })
}

fn number(value: &Value) -> Option<i32> {
    value.as_i64()?.try_into().ok()
}

/// Returns the items of a JSON array, and nothing for any other value.
pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Turns a response with status 404 into `null`.
fn or_null(response: Response) -> Response {
    match response {
        Err(error) if is_not_found(&error) => Ok(Value::Null),
        response => response,
    }
}

/// Returns true if the registry has responded with status 404.
pub fn is_not_found(error: &RegistryError) -> bool {
    matches!(error, RegistryError::Refused { status: 404, .. })
}

/// Turns a response of `/schemas/ids/ID` into the line of a soft-deleted subject that has only this schema.
pub fn unlisted_version(id: i32, found: &Value) -> Result<Line, RegistryError> {
    let mut fields = found.as_object().cloned().unwrap_or_default();
    fields.insert("id".to_owned(), id.into());
    version(&format!("{UNLISTED_SUBJECT_PREFIX}{id}"), 1, true, &fields.into())
}
