//! Writes the subjects of a registry, with requests that only read.

use std::time::Duration;

use serde_json::{Map, Value};

use super::Export;
use crate::Failure;
use crate::client::partitioner::partition_of;
use crate::folder::names::FileNames;
use crate::folder::subjects::{Line, as_file};
use crate::folder::{SCHEMAS, SUBJECTS};
use crate::schemas::client::{context_of, segment};
use crate::schemas::options::Registry;
use crate::schemas::{Format, RegistryError, SchemaVersion};
use crate::types::SortedSet;

/// Records outlive the versions that they were written with, so those count too.
const ALL_SUBJECTS: &str = "/subjects?deleted=true";
/// Its settings apply to all contexts.
const GLOBAL_CONTEXT: &str = ":.__GLOBAL:";
/// Of a subject's directory. Git on Windows limits a whole path to 260.
const MAX_NAME_BYTES: usize = 120;
/// Hosted registries limit the requests in each second.
const THROTTLED_PAUSES: [Duration; 10] = [Duration::from_secs(1); 10];
/// Parts of the names under which the rules for encryption have their logins.
const SECRET_WORDS: [&str; 4] = ["secret", "password", "token", "private.key"];

type Fields = Map<String, Value>;

impl Export<'_> {
    /// A registry that does not list its subjects is a gap.
    pub(super) fn reaches(&mut self, registry: &Registry) -> Result<bool, Failure> {
        let Err(error) = self.get(registry, ALL_SUBJECTS) else { return Ok(true) };
        if self.options.partial {
            self.gap("the schemas", &error);
            return Ok(false);
        }
        let login = "The setting for its login is basic.auth.user.info=USER:PASSWORD. ";
        let hint =
            if matches!(error, RegistryError::Refused { status: 401, .. }) { login } else { "" };
        Err(Failure::Told(format!(
            "Cannot read the schemas: {error}\n{hint}--no-schemas leaves them out. The folder is unchanged."
        )))
    }

    /// Returns their number.
    pub(super) fn subjects(&mut self, registry: &Registry) -> Result<usize, Failure> {
        let listed = self.get(registry, ALL_SUBJECTS)?;
        if !listed.is_array() {
            self.gap("the schemas", &"the response is not that of a schema registry.");
        }
        let subjects: SortedSet<_> =
            items(&listed).filter_map(Value::as_str).map(str::to_owned).collect();
        let names = FileNames::new(&mut subjects.iter());
        let mut scopes = subjects.clone();
        scopes.extend(subjects.iter().map(|it| context_of(it).to_owned()));
        if scopes.iter().any(|it| !context_of(it).is_empty()) {
            scopes.insert(GLOBAL_CONTEXT.to_owned());
        }
        scopes.insert(String::new());
        let mut index = self.files.create(SUBJECTS)?;
        for (done, scope) in scopes.iter().enumerate() {
            self.check_signal()?;
            self.progress.show(format_args!("Reading subject {done} of {}", scopes.len()));
            let title = if scope.is_empty() { "the registry" } else { scope };
            let config = self.config(registry, scope);
            let mut lines = self.or_gap(&format!("the compatibility level of {title}"), config)?;
            if subjects.contains(scope) {
                let versions = self.versions(registry, scope);
                lines.extend(self.or_gap(&format!("the subject {scope}"), versions)?);
            }
            for mut line in lines {
                let parts = [&mut line.metadata, &mut line.rule_set, &mut line.config]
                    .into_iter()
                    .flatten();
                for name in Vec::from_iter(parts.flat_map(remove_secrets)) {
                    self.warn(&format!("{name} of {title} is left out, since it is a secret"));
                }
                self.move_to_file(&mut line, &names)?;
                index.write(&serde_json::to_vec(&line).map_err(std::io::Error::from)?)?;
                index.write(b"\n")?;
            }
        }
        index.finish()?;
        Ok(subjects.len())
    }

    fn or_gap(
        &mut self,
        what: &str,
        lines: Result<Vec<Line>, RegistryError>,
    ) -> Result<Vec<Line>, Failure> {
        lines.or_else(|error| {
            if let RegistryError::Unavailable(reason) = error {
                return Err(Failure::Told(format!(
                    "Cannot read {what}: {reason}\nThe folder is unchanged."
                )));
            }
            self.gap(what, &error);
            Ok(Vec::new())
        })
    }

    fn move_to_file(&mut self, line: &mut Line, names: &FileNames) -> Result<(), Failure> {
        let (Some(kind), Some(schema), Some(version)) =
            (&line.schema_type, &line.schema, line.version)
        else {
            return Ok(());
        };
        let Some((ending, text)) = as_file(kind, schema) else { return Ok(()) };
        let mut directory = names.encoded(&line.subject);
        if directory.len() > MAX_NAME_BYTES {
            // Any hash will do that stays the same.
            let hash = partition_of(directory.as_bytes(), u32::MAX);
            directory = format!("{directory:.MAX_NAME_BYTES$}-{hash:x}");
        }
        let path = format!("{SCHEMAS}/{directory}/{version}.{ending}");
        self.files.write(&path, text.as_bytes())?;
        *line = Line { file: Some(path), schema: None, schema_type: None, ..std::mem::take(line) };
        Ok(())
    }

    /// No line if the scope has no settings of its own.
    fn config(&self, registry: &Registry, scope: &str) -> Result<Vec<Line>, RegistryError> {
        let path = if scope.is_empty() {
            "/config".to_owned()
        } else {
            format!("/config/{}", segment(scope)?)
        };
        let Value::Object(mut config) = or_null(self.get(registry, &path))? else {
            return Ok(Vec::new());
        };
        config.retain(|_, value| !value.is_null());
        // Some registries respond with the name that PUT has.
        if let Some(level) = config.remove("compatibility") {
            config.entry("compatibilityLevel").or_insert(level);
        }
        Ok(vec![Line { subject: scope.to_owned(), config: Some(config), ..Line::default() }])
    }

    fn versions(&self, registry: &Registry, subject: &str) -> Result<Vec<Line>, RegistryError> {
        let path = format!("/subjects/{}/versions", segment(subject)?);
        let numbers = |list: Value| {
            SortedSet::from_iter(items(&list).filter_map(|it| i32::try_from(it.as_i64()?).ok()))
        };
        let all = numbers(self.get(registry, &format!("{path}?deleted=true"))?);
        let live = numbers(or_null(self.get(registry, &path))?);
        let mut lines = Vec::new();
        for number in all {
            let invalid =
                |reason: &str| RegistryError::Invalid(format!("version {number} {reason}"));
            let found = self.get(registry, &format!("{path}/{number}?deleted=true"))?;
            let version: SchemaVersion = serde_json::from_slice(found.to_string().as_bytes())
                .map_err(|_| invalid("is malformed"))?;
            Format::from_name(&version.schema_type)
                .ok_or_else(|| invalid("is neither Avro, JSON Schema nor Protobuf"))?;
            lines.push(Line {
                subject: subject.to_owned(),
                version: Some(number),
                id: Some(version.id.ok_or_else(|| invalid("has no id"))?),
                deleted: !live.contains(&number),
                schema_type: Some(version.schema_type),
                schema: Some(version.schema),
                references: version.references.unwrap_or_default(),
                metadata: found["metadata"].as_object().cloned(),
                rule_set: found["ruleSet"].as_object().cloned(),
                ..Line::default()
            });
        }
        Ok(lines)
    }

    fn get(&self, registry: &Registry, path: &str) -> Result<Value, RegistryError> {
        for pause in THROTTLED_PAUSES {
            match registry.get(path) {
                Err(RegistryError::Refused { status: 429, .. }) if !self.client.is_stopping() => {
                    self.client.pause(pause)
                }
                response => return response,
            }
        }
        registry.get(path)
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn or_null(response: Result<Value, RegistryError>) -> Result<Value, RegistryError> {
    match response {
        Err(RegistryError::Refused { status: 404, .. }) => Ok(Value::Null),
        response => response,
    }
}

/// Removes the properties that metadata mark as sensitive, and logins in the parameters of rules.
/// Returns their names.
fn remove_secrets(fields: &mut Fields) -> Vec<String> {
    let sensitive = fields.get("sensitive").cloned().unwrap_or_default();
    let mut removed = Vec::new();
    for (name, value) in fields {
        let is_secret = |key: &str| match &**name {
            "properties" => items(&sensitive).any(|it| it == key),
            "params" => SECRET_WORDS.iter().any(|it| key.to_ascii_lowercase().contains(it)),
            _ => false,
        };
        match value {
            Value::Object(inner) => {
                removed.extend(inner.keys().filter(|key| is_secret(key)).cloned());
                inner.retain(|key, _| !is_secret(key));
                removed.extend(remove_secrets(inner));
            }
            Value::Array(list) => removed
                .extend(list.iter_mut().filter_map(Value::as_object_mut).flat_map(remove_secrets)),
            _ => {}
        }
    }
    removed
}
