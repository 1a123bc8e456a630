//! The variables that stand in for `--bootstrap-server`, `--command-config` and `--schema-registry`.
//!
//! Their names do not begin with `KAFKA_`, because a broker would take those for its settings.

use std::env::var_os;
use std::path::Path;

use crate::client_config::property::{Property, Source};
use crate::text_file::read_text;
use crate::{Failure, Properties, parse_properties};

pub const SERVERS: &str = "OTTLA_BOOTSTRAP_SERVER";
pub const CONFIG: &str = "OTTLA_COMMAND_CONFIG";
const REGISTRY: &str = "OTTLA_SCHEMA_REGISTRY";

pub const REGISTRY_SETTING: &str = "schema.registry.url";

/// The value of `--command-config` if the variable names the file.
pub const UNNAMED_CONFIG: &str = "(OTTLA_COMMAND_CONFIG)";

pub fn has_servers() -> bool {
    var_os(SERVERS).is_some()
}

pub fn has_config() -> bool {
    var_os(CONFIG).is_some()
}

/// An empty value does not stand for the default: a script must not reach another cluster.
pub fn servers() -> Result<Option<String>, Failure> {
    match var_os(SERVERS).map(|value| value.to_string_lossy().into_owned()) {
        Some(value) if value.trim().is_empty() => {
            Err(Failure::Told(format!("{SERVERS} is empty. Set it to HOST:PORT, or unset it.")))
        }
        value => Ok(value),
    }
}

pub fn registry() -> Option<String> {
    var_os(REGISTRY).map(|value| value.to_string_lossy().into_owned())
}

/// The settings in the file that the variable names; none if it is not set.
pub fn config() -> Result<Properties, Failure> {
    let Some(path) = var_os(CONFIG) else { return Ok(Properties::new()) };
    if let Err(error) = std::fs::metadata(&path) {
        // The value is left out: it may be the settings themselves, with a password.
        return Err(Failure::Told(format!(
            "{CONFIG} must be the path of a file with client settings: {error}"
        )));
    }
    let text =
        read_text(Path::new(&path)).map_err(|it| Failure::Told(format!("{CONFIG}: {it}")))?;
    Ok(parse_properties(&text, Source::VariableFile))
}

/// Returns true if the setting is in the variable's file, and another variable takes its place.
pub fn overrides(property: &Property) -> bool {
    property.source == Source::VariableFile
        && match property.key.as_str() {
            "bootstrap.servers" => has_servers(),
            REGISTRY_SETTING => registry().is_some(),
            _ => false,
        }
}
