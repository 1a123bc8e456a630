//! IncrementalAlterConfigs for the loggers of this broker (KIP-412). Their levels are lost when the
//! process ends.

use ottla_logging::loggers::{LogLevel, Loggers, ROOT};
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::{ApiError, ErrorCode};
use ottla_types::BrokerId;
use tracing::warn;

/// Sets and removes levels of loggers, all or none.
///
/// # Errors
///
/// The resource is not the broker `here`, a logger or a level does not exist, or the operation is
/// invalid for a level. Codes and messages are Kafka's.
pub fn alter_loggers(
    loggers: &Loggers,
    resource: &AlterConfigsResource,
    here: BrokerId,
    validate_only: bool,
) -> Result<(), ApiError> {
    match resource.resource_name.parse::<i32>() {
        Ok(id) if id == here.0 => {}
        Ok(id) => return refuse(format!("Unexpected node id. Expected {here}, but received {id}")),
        Err(_) => {
            let name = &resource.resource_name;
            return refuse(format!("Node id must be an integer, but it is: {name}"));
        }
    }
    let existing = loggers.all();
    let change = |config| change(config, |name| existing.contains_key(name));
    let changes = resource.configs.iter().map(change).collect::<Result<Vec<_>, _>>()?;
    for (logger, level) in changes.into_iter().filter(|_| !validate_only) {
        loggers.set(logger, level);
        match level {
            // A warning, because the change may have disabled the level INFO.
            Some(level) => warn!("Set the level of logger {logger} to {level}"),
            None => warn!("Removed the level of logger {logger}"),
        }
    }
    Ok(())
}

/// The logger and its new level; `None` removes its own level.
fn change(
    config: &AlterableConfig,
    exists: impl Fn(&str) -> bool,
) -> Result<(&str, Option<LogLevel>), ApiError> {
    let logger = &*config.name;
    let invalid = |text| Err(ApiError::new(ErrorCode::InvalidConfig, text));
    match config.config_operation {
        0 | 1 if !exists(logger) => invalid(format!("Logger {logger} does not exist!")),
        0 => {
            let name = config.value.as_deref().unwrap_or_default();
            let Ok(level) = name.parse() else {
                return invalid(format!(
                    "Cannot set the log level of {logger} to {name} as it is not a supported log \
                     level. Valid log levels are DEBUG, ERROR, FATAL, INFO, TRACE, WARN"
                ));
            };
            Ok((logger, Some(level)))
        }
        1 if logger == ROOT => {
            refuse(format!("Removing the log level of the {ROOT} logger is not allowed"))
        }
        1 => Ok((logger, None)),
        2 => refuse("APPEND operation is not allowed for the BROKER_LOGGER resource"),
        3 => refuse("SUBTRACT operation is not allowed for the BROKER_LOGGER resource"),
        other => refuse(format!(
            "Unknown operation type {other} is not allowed for the BROKER_LOGGER resource"
        )),
    }
}

fn refuse<T>(text: impl Into<String>) -> Result<T, ApiError> {
    Err(ApiError::new(ErrorCode::InvalidRequest, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alter(loggers: &Loggers, name: &str, changes: &[(&str, i8, &str)]) -> (i16, String) {
        let change = |(name, config_operation, value): &(&str, i8, &str)| AlterableConfig {
            name: (*name).into(),
            config_operation: *config_operation,
            value: Some((*value).into()),
            ..Default::default()
        };
        let resource = AlterConfigsResource {
            resource_type: 8,
            resource_name: name.into(),
            configs: changes.iter().map(change).collect(),
            ..Default::default()
        };
        let result = alter_loggers(loggers, &resource, BrokerId(1), false);
        let error = result.err();
        (
            error.as_ref().map_or(0, |error| error.code.code()),
            error.and_then(|error| error.message).unwrap_or_default(),
        )
    }

    #[test]
    fn levels_are_set_and_removed_together_or_not_at_all() {
        let loggers = Loggers::with_root(LogLevel::Info);
        let set = [("network", 0, "DEBUG"), ("root", 0, "WARN")];
        assert_eq!(alter(&loggers, "1", &set).0, 0);
        let (code, text) = alter(&loggers, "1", &[("network", 1, ""), ("root", 1, "")]);
        assert_eq!(
            (code, &*text),
            (42, "Removing the log level of the root logger is not allowed")
        );
        assert_eq!(loggers.all()["network"], LogLevel::Debug);
        assert_eq!(alter(&loggers, "1", &[("network", 1, "")]).0, 0);
        assert_eq!(loggers.all()["network"], LogLevel::Warn);
    }

    #[test]
    fn invalid_changes_return_kafkas_error_codes() {
        for (name, change, code, text) in [
            ("2", ("root", 0, "INFO"), 42, "Unexpected node id. Expected 1, but received 2"),
            ("", ("root", 0, "INFO"), 42, "Node id must be an integer, but it is: "),
            ("1", ("none", 0, "INFO"), 40, "Logger none does not exist!"),
            ("1", ("none", 1, ""), 40, "Logger none does not exist!"),
            ("1", ("root", 0, "debug"), 40, "Cannot set the log level of root to debug as it"),
            ("1", ("root", 2, "INFO"), 42, "APPEND operation is not allowed"),
            ("1", ("root", 3, "INFO"), 42, "SUBTRACT operation is not allowed"),
            ("1", ("root", 9, "INFO"), 42, "Unknown operation type 9 is not allowed"),
        ] {
            let (seen, message) = alter(&Loggers::with_root(LogLevel::Info), name, &[change]);
            assert_eq!(seen, code, "{change:?}");
            assert!(message.starts_with(text), "{message}");
        }
    }
}
