//! Validation of settings that depend on each other, with Kafka's rules. `[P]`

use super::listeners::parse_ip_overrides;
use super::topic::{self, Overrides};
use super::{Config, ConfigError, Invalid, Scope, Value, keys, table};

/// Checks combinations of settings. Returns warnings about those that are allowed but unusual.
pub fn check(config: &Config) -> Result<Vec<String>, ConfigError> {
    check_ids(config)?;
    check_policies(config)?;
    check_log_times(config)?;
    check_tiering(config)?;
    check_replication(config)?;
    check_connections(config)?;
    check_cordoned(config)?;
    check_allowed_hosts(config)?;
    super::group::check(config)?;
    Ok(warnings(config))
}

fn require(holds: bool, message: &str) -> Result<(), ConfigError> {
    if holds { Ok(()) } else { Err(ConfigError::Conflict(message.to_owned())) }
}

fn check_ids(config: &Config) -> Result<(), ConfigError> {
    require(
        config.get(keys::NODE_ID) == config.get(keys::BROKER_ID),
        "`node.id` and `broker.id` must be set to the same value. `broker.id` is deprecated, please \
         use `node.id` instead.",
    )?;
    require(
        config.get(keys::GROUP_COORDINATOR_REBALANCE_PROTOCOLS).iter().any(|p| p == "classic"),
        "Disabling the 'classic' protocol is not supported.",
    )
}

/// A policy guards the cluster, so a node must not run without it.
fn check_policies(config: &Config) -> Result<(), ConfigError> {
    const REASON: &str = "Ottla cannot run Java classes, so it would accept what this policy rejects. \
                          To run without the policy, remove the setting";
    for key in [keys::CREATE_TOPIC_POLICY_CLASS_NAME, keys::ALTER_CONFIG_POLICY_CLASS_NAME] {
        if config.get(key).is_some_and(|class| !class.trim().is_empty()) {
            return Err(config.refuse(key.name, REASON));
        }
    }
    Ok(())
}

fn check_log_times(config: &Config) -> Result<(), ConfigError> {
    let at_least = |value: Option<i64>, low: i64| value.is_none_or(|value| value >= low);
    require(
        at_least(config.get(keys::LOG_ROLL_MS), 1),
        "log.roll.ms must be greater than or equal to 1",
    )?;
    require(
        at_least(config.get(keys::LOG_ROLL_JITTER_MS), 0),
        "log.roll.jitter.ms must be greater than or equal to 0",
    )?;
    let retention = topic::retention_ms(config);
    require(
        retention == -1 || retention >= 1,
        "log.retention.ms must be unlimited (-1) or, greater than or equal to 1",
    )?;
    let threads = i64::from(config.get(keys::LOG_CLEANER_THREADS));
    require(
        threads == 0 || config.get(keys::LOG_CLEANER_DEDUPE_BUFFER_SIZE) / threads > 1024 * 1024,
        "log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread.",
    )
}

/// At the start, Kafka checks local retention under the names of topic keys, and no copy lag.
fn check_tiering(config: &Config) -> Result<(), ConfigError> {
    const URL: &str = "ottla.remote.storage.url";
    require(
        !config.text(URL).is_some_and(|url| may_have_credentials(&url)),
        &format!(
            "{URL} must have no user, password or query. Credentials have their own settings."
        ),
    )?;
    let enabled = config.lookup("remote.log.storage.system.enable");
    if !config.node().is_broker || !matches!(enabled, Some((_, Value::Boolean(true)))) {
        return Ok(());
    }
    let limits = ["bytes", "ms"].map(|unit| TierLimits::new(unit, &Overrides::new(), config));
    let checked = limits.iter().try_for_each(|limits| limits.check_local(""));
    checked.map_err(|invalid| ConfigError::Conflict(invalid.message))
}

/// The URL of the store is shown like any other setting.
fn may_have_credentials(url: &str) -> bool {
    !url.trim().starts_with("file:///") && url.contains(['@', '?'])
}

/// Retention and copy lag of a tiered topic, by size or by time. In errors, the keys follow a
/// `prefix`.
struct TierLimits {
    /// How the keys end: `bytes` or `ms`.
    unit: &'static str,
    total: i64,
    /// -2 stands for the total.
    local: i64,
    copy_lag: i64,
}

impl TierLimits {
    fn new(unit: &'static str, overrides: &Overrides, config: &Config) -> Self {
        let get = |key| topic::get(&format!("{key}.{unit}"), overrides, config).unwrap_or(-1);
        Self {
            unit,
            total: get("retention"),
            local: get("local.retention"),
            copy_lag: get("remote.copy.lag"),
        }
    }

    fn check_local(&self, prefix: &str) -> Result<(), Invalid> {
        let Self { unit, total, local, .. } = *self;
        let key = format!("{prefix}retention.{unit}");
        let reason = match local {
            _ if total < 0 => return Ok(()),
            -1 => format!("Value must not be -1 as {key} value is set as {total}."),
            _ if local > total => {
                format!("Value must not be more than {key} property value: {total}")
            }
            _ => return Ok(()),
        };
        Err(Invalid::value(&format!("{prefix}local.retention.{unit}"), &local.to_string(), &reason))
    }

    fn check_copy_lag(&self, prefix: &str) -> Result<(), Invalid> {
        let Self { unit, total, local, copy_lag } = *self;
        let local = if local == -2 { total } else { local };
        if local < 0 || copy_lag <= local {
            return Ok(());
        }
        let reason = format!(
            "Value must not exceed {prefix}local.retention.{unit} (effective value: {local})"
        );
        Err(Invalid::value(
            &format!("{prefix}remote.copy.lag.{unit}"),
            &copy_lag.to_string(),
            &reason,
        ))
    }

    fn check_without_copies(&self) -> Result<(), Invalid> {
        let Self { unit, total, local, .. } = *self;
        if local == -2 || local == total {
            return Ok(());
        }
        let message = format!(
            "When `remote.log.copy.disable` is set to true, the `local.retention.{unit}` and \
             `retention.{unit}` must be set to the identical value because there will be no more \
             logs copied to the remote storage."
        );
        Err(Invalid::whole("remote.log.copy.disable", message))
    }
}

impl Config {
    /// Checks that retention and copy lag of a tiered topic fit each other.
    #[doc(hidden)]
    pub fn check_tiered_topic(&self, overrides: &Overrides) -> Result<(), Invalid> {
        let limits = ["bytes", "ms"].map(|unit| TierLimits::new(unit, overrides, self));
        limits.iter().try_for_each(|limits| limits.check_local(""))?;
        limits.iter().try_for_each(|limits| limits.check_copy_lag(""))?;
        if topic::get("remote.log.copy.disable", overrides, self) == Some(true) {
            limits.iter().try_for_each(TierLimits::check_without_copies)?;
        }
        Ok(())
    }

    /// Checks the defaults for tiered topics if any default for topics differs from `before`. Kafka
    /// does so even while tiering is off.
    #[doc(hidden)]
    pub fn check_tiered_defaults(&self, before: &Self) -> Result<(), Invalid> {
        let is_unchanged = |key| topic::broker_value(key, self) == topic::broker_value(key, before);
        if table().of(Scope::Topic).all(is_unchanged) {
            return Ok(());
        }
        let limits = ["ms", "bytes"].map(|unit| TierLimits::new(unit, &Overrides::new(), self));
        limits.iter().try_for_each(|limits| limits.check_local("log."))?;
        limits.iter().try_for_each(|limits| limits.check_copy_lag("log."))
    }
}

fn check_replication(config: &Config) -> Result<(), ConfigError> {
    let wait = config.get(keys::REPLICA_FETCH_WAIT_MAX_MS);
    require(
        wait <= config.get(keys::REPLICA_SOCKET_TIMEOUT_MS),
        "replica.socket.timeout.ms should always be at least replica.fetch.wait.max.ms to prevent \
         unnecessary socket timeouts",
    )?;
    require(
        i64::from(wait) <= config.get(keys::REPLICA_LAG_TIME_MAX_MS),
        "replica.fetch.wait.max.ms should always be less than or equal to replica.lag.time.max.ms to \
         prevent frequent changes in ISR",
    )
}

fn check_connections(config: &Config) -> Result<(), ConfigError> {
    let queued = config.get(keys::QUEUED_MAX_REQUEST_BYTES);
    require(
        queued <= 0 || queued >= i64::from(config.get(keys::SOCKET_REQUEST_MAX_BYTES)),
        "queued.max.request.bytes must be larger or equal to socket.request.max.bytes",
    )?;
    let overrides = parse_ip_overrides(&config.get(keys::MAX_CONNECTIONS_PER_IP_OVERRIDES))
        .map_err(|reason| config.refuse(keys::MAX_CONNECTIONS_PER_IP_OVERRIDES.name, &reason))?;
    require(
        config.get(keys::MAX_CONNECTIONS_PER_IP) != 0 || !overrides.is_empty(),
        "max.connections.per.ip can be set to zero only if max.connections.per.ip.overrides property \
         is set.",
    )?;
    let (idle, delay) = (
        config.get(keys::CONNECTIONS_MAX_IDLE_MS),
        i64::from(config.get(keys::CONNECTION_FAILED_AUTHENTICATION_DELAY_MS)),
    );
    require(
        idle < 0 || delay < idle,
        "connection.failed.authentication.delay.ms should always be less than \
         connections.max.idle.ms to prevent failed authentication responses from timing out",
    )
}

fn check_cordoned(config: &Config) -> Result<(), ConfigError> {
    let cordoned = config.get(keys::CORDONED_LOG_DIRS);
    if cordoned.iter().any(|dir| dir == "*") {
        return require(
            cordoned.len() == 1,
            "When cordoned.log.dirs is set to *, it must not contain other values",
        );
    }
    let dirs = &config.node().log_dirs;
    let missing: Vec<_> =
        cordoned.into_iter().filter(|dir| !dirs.iter().any(|known| known == dir)).collect();
    require(
        missing.is_empty(),
        &format!(
            "All entries in cordoned.log.dirs must be present in log.dirs or log.dir. Missing \
             entries : {}",
            missing.join(", ")
        ),
    )
}

fn check_allowed_hosts(config: &Config) -> Result<(), ConfigError> {
    let key = keys::OTTLA_HTTP_ALLOWED_HOSTS;
    let is_of_host = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    if config.get(key).iter().all(|host| host.bytes().all(is_of_host)) {
        return Ok(());
    }
    Err(config.refuse(key.name, "Host names must have no scheme, port or wildcard"))
}

fn warnings(config: &Config) -> Vec<String> {
    let mut odd = super::group::warnings(config);
    let heartbeat = config.get(keys::BROKER_HEARTBEAT_INTERVAL_MS);
    let session = config.get(keys::BROKER_SESSION_TIMEOUT_MS);
    if heartbeat.saturating_mul(2) > session {
        odd.push(format!(
            "broker.heartbeat.interval.ms ({heartbeat} ms) should be at most half of \
             broker.session.timeout.ms ({session} ms)"
        ));
    }
    odd
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_is_refused_and_other_java_plugins_get_a_warning() {
        for key in ["create.topic.policy.class.name", "alter.config.policy.class.name"] {
            let error = Config::from_overrides(&[(key, "com.example.Policy")]).unwrap_err();
            let expected = format!("configuration {key}: Ottla cannot run Java classes");
            assert!(error.to_string().contains(&expected), "{error}");
            Config::from_overrides(&[(key, "")]).unwrap();
        }
        let config = Config::from_overrides(&[("metric.reporters", "com.example.Reporter")]);
        assert_eq!(config.unwrap().warnings().len(), 1);
    }

    #[test]
    fn only_a_broker_with_tiering_checks_local_retention_at_the_start() {
        let on = ("remote.log.storage.system.enable", "true");
        let local = ("log.local.retention.ms", "-1");
        assert_eq!(
            Config::from_overrides(&[on, local, ("log.retention.hours", "168")])
                .unwrap_err()
                .to_string(),
            "Invalid value -1 for configuration local.retention.ms: Value must not be -1 as \
             retention.ms value is set as 604800000."
        );
        Config::from_overrides(&[local]).unwrap();
        Config::from_overrides(&[on, local, ("log.retention.hours", "-1")]).unwrap();
        Config::from_overrides(&[on, ("log.remote.copy.lag.ms", "604800001")]).unwrap();
        let controller = [
            ("process.roles", "controller"),
            ("listeners", "CONTROLLER://localhost:9093"),
            ("controller.listener.names", "CONTROLLER"),
            ("controller.quorum.voters", "1@localhost:9093"),
        ];
        Config::from_overrides(&[&controller[..], &[on, local]].concat()).unwrap();
    }

    #[test]
    fn defaults_for_tiered_topics_are_checked_when_a_default_changes() {
        let given = [("log.remote.copy.lag.ms", "604800001"), ("log.retention.hours", "168")];
        let before = Config::from_overrides(&given).unwrap();
        let check = |key: &str, value: &str| {
            let after = before.with_dynamic(&[(key.into(), value.into())].into(), true);
            after.check_tiered_defaults(&before).err().map(|invalid| invalid.name)
        };
        assert_eq!(check("num.io.threads", "9"), None);
        assert_eq!(check("log.retention.ms", "604800001"), None);
        assert_eq!(check("log.roll.ms", "9").unwrap(), "log.remote.copy.lag.ms");
        assert_eq!(check("log.local.retention.ms", "-1").unwrap(), "log.local.retention.ms");
    }

    #[test]
    fn a_url_with_credentials_is_refused_and_not_quoted() {
        let load = |url| Config::from_overrides(&[("ottla.remote.storage.url", url)]);
        for url in ["s3://key:hunter2@bucket", "s3://key:a/hunter2@bucket", "az://c?sig=hunter2"] {
            let error = load(url).unwrap_err().to_string();
            assert!(error.contains("Credentials") && !error.contains("hunter2"), "{error}");
        }
        load("file:///home/a@b/objects").unwrap();
    }
}
