//! Refuses settings that this build of the crate cannot follow.

use ottla_config::{Config, keys, seed, tiering};

use super::{StartError, registry};

/// Call it before the node changes a file.
pub fn check(config: &Config) -> Result<(), StartError> {
    let (what, feature) = if !cfg!(feature = "tiered-storage") && tiering::is_on(config) {
        ("remote storage", "tiered-storage")
    } else if !cfg!(feature = "seed") && seed::folder(config).is_some() {
        ("a seed folder", "seed")
    } else if !cfg!(feature = "schema-registry") && registry::address(config).is_some() {
        ("the schema registry", "schema-registry")
    } else if let Some(name) = asks_for_web_ui(config).filter(|_| !cfg!(feature = "program")) {
        (name, "program")
    } else {
        return Ok(());
    };
    // A new variant would break programs that match on all of them.
    Err(StartError::Bind(format!("{what} needs the feature `{feature}` of the crate ottla")))
}

/// The first setting with which the user has asked for a part of the web UI.
fn asks_for_web_ui(config: &Config) -> Option<&'static str> {
    let switches = [keys::OTTLA_HTTP_VIEW_ENABLE, keys::OTTLA_HTTP_VIEW_WRITE_ENABLE]
        .map(|key| (key.name, config.get(key)));
    let texts =
        [keys::OTTLA_HTTP_VIEW_SCHEMA_REGISTRY_URL, keys::OTTLA_HTTP_VIEW_SCHEMA_REGISTRY_CONFIG]
            .map(|key| (key.name, config.get(key).is_some_and(|it| !it.is_empty())));
    let is_asked = |name| config.is_set(name) && !config.is_implied(name);
    switches.into_iter().chain(texts).find(|&(name, on)| on && is_asked(name)).map(|it| it.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_setting_that_turns_something_on_asks_for_the_web_ui() {
        let asks = |given: &[_]| asks_for_web_ui(&Config::from_overrides(given).unwrap());
        let write = keys::OTTLA_HTTP_VIEW_WRITE_ENABLE.name;
        assert_eq!((asks(&[]), asks(&[(write, "false")])), (None, None));
        assert_eq!(asks(&[(write, "true")]), Some(write));
    }
}
