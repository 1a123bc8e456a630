//! The variables that stand in for `--bootstrap-server`, `--command-config` and `--schema-registry`.
//!
//! Their names do not begin with `KAFKA_`, because a broker would take those for its settings.

use std::env::var_os;
use std::path::Path;

use crate::client_config::property::{Property, Source};
use crate::enclosing_run::{OuterFile, hides_registry};
use crate::text_file::read_properties_text;
use crate::{Failure, Properties, parse_properties};

pub const SERVERS: &str = "OTTLA_BOOTSTRAP_SERVER";
pub const CONFIG: &str = "OTTLA_COMMAND_CONFIG";
pub const REGISTRY: &str = "OTTLA_SCHEMA_REGISTRY";

pub const REGISTRY_SETTING: &str = "schema.registry.url";

/// The value of `--command-config` if the variable names the file.
pub const UNNAMED_CONFIG: &str = "(OTTLA_COMMAND_CONFIG)";

/// Returns the value of a variable as text.
pub fn value(name: &str) -> Option<String> {
    var_os(name).map(|value| value.to_string_lossy().into_owned())
}

pub fn has_servers() -> bool {
    var_os(SERVERS).is_some()
}

pub fn has_config() -> bool {
    var_os(CONFIG).is_some()
}

/// Returns true if the variable names a file, and `ottla run` does not keep it from this command.
pub fn uses_config() -> bool {
    has_config() && OuterFile::find(None).is_none()
}

/// An empty value does not stand for the default: a script must not reach another cluster.
pub fn servers() -> Result<Option<String>, Failure> {
    match value(SERVERS) {
        Some(value) if value.trim().is_empty() => {
            Err(Failure::Message(format!("{SERVERS} is empty. Set it to HOST:PORT, or unset it.")))
        }
        value => Ok(value),
    }
}

/// Returns the URLs in `OTTLA_SCHEMA_REGISTRY`, unless `ottla run` keeps them from this command.
/// `servers_of_file` is the value of `bootstrap.servers` in a file that the command line names.
pub fn registry(servers_of_file: Option<&str>) -> Option<String> {
    value(REGISTRY).filter(|_| !hides_registry(servers_of_file))
}

/// Returns true if a variable or its file names a registry that `ottla run` keeps from this command.
pub fn has_hidden_registry(servers_of_file: Option<&str>) -> bool {
    let file_names_registry = || {
        let text = var_os(CONFIG).and_then(|path| read_properties_text(Path::new(&path)).ok());
        let entries = ottla_system::properties::parse(&text.unwrap_or_default());
        entries.iter().any(|entry| entry.key == REGISTRY_SETTING)
    };
    hides_registry(servers_of_file)
        || OuterFile::find(servers_of_file).is_some() && file_names_registry()
}

/// The settings in the file that the variable names; none if it is not set.
pub fn config() -> Result<Properties, Failure> {
    let Some(path) = var_os(CONFIG) else { return Ok(Properties::new()) };
    let outer_file = OuterFile::find(None);
    if outer_file.is_some_and(OuterFile::is_unused) {
        return Ok(Properties::new());
    }
    if let Err(error) = std::fs::metadata(&path) {
        // The value is left out: it may be the settings themselves, with a password.
        return Err(Failure::Message(format!(
            "{CONFIG} must be the path of a file with client settings: {error}"
        )));
    }
    let text = read_properties_text(Path::new(&path))
        .map_err(|it| Failure::Message(format!("{CONFIG}: {it}")))?;
    let mut properties = parse_properties(&text, Source::VariableFile);
    properties.retain(|property| outer_file.is_none_or(|file| file.applies(&property.key)));
    Ok(properties)
}

/// Returns true if the setting is in the variable's file, and another variable takes its place.
pub fn overrides(property: &Property) -> bool {
    property.source == Source::VariableFile
        && match property.key.as_str() {
            "bootstrap.servers" => has_servers(),
            REGISTRY_SETTING => registry(None).is_some(),
            _ => false,
        }
}
