//! Refuses settings that this build of the crate cannot follow.

use super::{StartError, registry};
use crate::config::{Config, keys, tiering};

/// Call it before the node changes a file.
pub fn check(config: &Config) -> Result<(), StartError> {
    let url = keys::OTTLA_HTTP_VIEW_SCHEMA_REGISTRY_URL;
    let (what, feature) = if !cfg!(feature = "tiered-storage") && tiering::is_on(config) {
        ("remote storage", "tiered-storage")
    } else if !cfg!(feature = "schema-registry") && registry::address(config).is_some() {
        ("the schema registry", "schema-registry")
    } else if !cfg!(feature = "program") && config.get(url).is_some_and(|it| !it.is_empty()) {
        (url.name, "program")
    } else {
        return Ok(());
    };
    // A new variant would break programs that match on all of them.
    Err(StartError::Bind(format!("{what} needs the feature `{feature}` of the crate ottla")))
}
