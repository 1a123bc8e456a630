//! Configuration: Kafka's keys, from a properties file, `KAFKA_*` variables and `--override`, in
//! increasing precedence.
//!
//! [`Config::load`] reads and checks all settings before a broker starts. An invalid value is an
//! error with key, value, reason and origin. A key that is unknown or has no effect is a
//! warning. The definitions of keys are in `keys/*.txt`, which [`definition`] parses; [`keys`]
//! has typed constants.
//!
//! Without a file, the configuration is that of a single node for development: broker and
//! controller, node 1, port 9092 for clients and 9093 for controllers, data in `ottla-data`.
//!
//! Values can refer to files and variables (`providers`), and those of TLS and SASL can differ
//! between listeners (`listener_config`).
//!
//! In the container image, `images` adds the variables and directories of other images.
//!
//! Settings can change while the broker runs (KIP-226): [`RuntimeConfig`] combines the static
//! configuration with dynamic settings. In the order of precedence: dynamic setting of this broker,
//! dynamic default of all brokers, static configuration, default.

pub mod accepted;
pub mod added_listeners;
pub mod advertised;
mod checks;
pub mod defaults;
pub mod definition;
pub mod explanation;
pub mod flags;
pub mod group;
pub mod ignored;
pub mod images;
mod java_agents;
pub mod java_options;
pub mod kafka3;
pub mod keys;
pub mod listener_config;
pub mod listeners;
pub mod lists;
pub mod nearest;
mod node;
pub mod overridden;
pub mod private;
pub mod providers;
pub mod retention;
mod runtime;
mod secrets;
pub mod seed;
mod sources;
pub mod tiering;
pub mod topic;
pub mod topics_at_start;
pub mod value;
mod without_file;
pub mod zookeeper;

use std::borrow::Cow;
use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_system::sys::hash::HashMap;
use ottla_system::sys::{memory, os, resolver};
use ottla_types::JavaTrim;

pub use self::definition::{Definition, Invalid, Scope, UpdateMode, table};
use self::flags::Flags;
use self::images::Container;
use self::images::security::InitialUser;
use self::images::variables::Variables;
pub use self::keys::Key;
use self::listener_config::ListenerKey;
pub use self::node::NodeConfig;
pub use self::runtime::RuntimeConfig;
pub use self::secrets::holds_credentials;
pub use self::sources::Sources;
use self::sources::{Given, ReadError};
use self::topics_at_start::TopicAtStart;
pub use self::value::{FromValue, Type, Value};

/// A value and its origin.
#[derive(Clone, PartialEq)]
pub struct Setting {
    /// The value.
    pub value: Value,
    /// The text from which it was parsed.
    pub text: String,
    /// File and line, variable, or option; or that it is dynamic.
    pub origin: String,
}

/// Why a configuration is invalid.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error(transparent)]
    Unreadable(#[from] ReadError),
    /// A key does not accept its value.
    #[error("{origin}: {invalid}")]
    Invalid {
        /// Key, value and reason.
        invalid: Invalid,
        /// The origin of the value.
        origin: String,
    },
    /// A required value is missing.
    #[error(
        "Missing required configuration \"{0}\" which has no default value. A properties file \
             must describe the whole node. To change only a few settings, use --override KEY=VALUE."
    )]
    Missing(&'static str),
    /// Values contradict each other.
    #[error("{0}")]
    Conflict(String),
}

/// The source of a broker's value, as in DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// A dynamic value of this broker.
    DynamicBroker,
    /// A dynamic default of all brokers.
    DynamicDefault,
    /// Set when the broker started.
    Static,
    /// The key's default.
    Default,
}

type Settings = HashMap<&'static str, Setting>;

/// All settings of a node at one time.
#[derive(Clone)]
pub struct Config {
    behavior: &'static kafka3::Behavior,
    given: Settings,
    dynamic_default: Settings,
    dynamic_broker: Settings,
    /// Dynamic settings of single listeners with their full names: the defaults of all brokers, and
    /// those of this one.
    dynamic_listeners: [HashMap<Arc<str>, Arc<str>>; 2],
    others: BTreeMap<String, Given>,
    /// The texts as they were given, of the settings that refer to config providers.
    unresolved: BTreeMap<String, String>,
    java_properties: BTreeMap<String, String>,
    exporter_address: Option<(String, u16)>,
    warnings: Vec<String>,
    without_file: bool,
    audience: private::Audience,
    has_default_registry: bool,
    /// See [`flags::TEMPORARY_CLUSTER`].
    temporary_cluster: Option<String>,
    container: Option<Container>,
    cluster_id: Option<String>,
    topics_at_start: Vec<TopicAtStart>,
    initial_users: Vec<InitialUser>,
    retention_choice: retention::RetentionChoice,
    node: NodeConfig,
}

impl Config {
    /// Reads and checks all settings.
    ///
    /// # Errors
    ///
    /// The first value that is missing, invalid, or contradicts another.
    pub fn load(sources: Sources) -> Result<Self, ConfigError> {
        Self::load_under(&sources, Path::new("/"))
    }

    /// `root` is where the files of a container are looked for.
    fn load_under(sources: &Sources, root: &Path) -> Result<Self, ConfigError> {
        Self::load_with(sources, Flags::default(), root)
    }

    fn load_with(sources: &Sources, flags: Flags<'_>, root: &Path) -> Result<Self, ConfigError> {
        let (variables, has_file) = (Variables(&sources.env), sources.file.is_some());
        let mut gathered = sources::gather(sources)?;
        flags.apply(&mut gathered)?;
        let has_default_registry = flags.add_registry(&mut gathered.settings);
        let unresolved = sources::resolve(&mut gathered.settings, &sources.env)?;
        kafka3::translate_defaults(&mut gathered.settings);
        images::add_dev_switch(&mut gathered, variables);
        defaults::add_dev(&mut gathered.settings);
        defaults::add_breakpoints(&mut gathered.settings);
        let (mut container, mut audience) = (None, private::Audience::default());
        if variables.is_in_image() {
            flags.check_host_in_image()?;
            container = Some(images::complete(&mut gathered, has_file, variables, root)?);
        } else if !has_file {
            let settings = &mut gathered.settings;
            audience = private::complete(settings, flags, has_default_registry)?;
            flags.add_web_ui(settings);
        } else {
            zookeeper::complete_file(&mut gathered.settings);
        }
        // Docker cannot publish a port that is bound to the container's loopback.
        if has_default_registry && container.is_none() {
            flags::keep_registry_local(&mut gathered.settings);
        }
        tiering::complete(&mut gathered.settings);
        let mut config = Self {
            behavior: kafka3::choose(&mut gathered.settings),
            given: HashMap::default(),
            dynamic_default: HashMap::default(),
            dynamic_broker: HashMap::default(),
            dynamic_listeners: Default::default(),
            others: BTreeMap::new(),
            unresolved,
            java_properties: java_options::properties(&sources.env),
            exporter_address: java_agents::exporter_address(&sources.env, &mut gathered.warnings),
            warnings: gathered.warnings,
            without_file: !has_file,
            audience,
            has_default_registry,
            temporary_cluster: variables.get(flags::TEMPORARY_CLUSTER).map(str::to_owned),
            container,
            cluster_id: sources.cluster_id().map(str::to_owned),
            topics_at_start: Vec::new(),
            initial_users: Vec::new(),
            retention_choice: Default::default(),
            node: NodeConfig::default(),
        };
        for (key, given) in gathered.settings {
            config.take(key, given)?;
        }
        config.node_and_broker_id();
        for key in table().of(Scope::Broker) {
            if key.default.is_none() && !config.given.contains_key(key.name) {
                return Err(ConfigError::Missing(key.name));
            }
        }
        let host_name = LazyCell::new(|| config.default_host_name(flags));
        let node = NodeConfig::read_lazily(&config, &|| String::clone(&host_name))?;
        config.node = node;
        config.complete_retention();
        if config.container.is_some() {
            images::security::complete(&mut config, variables, root)?;
        }
        private::admit_containers(&mut config)?;
        added_listeners::complete(&mut config, flags.fixed_address.is_some())?;
        config.topics_at_start = config.read_topics_at_start(variables)?;
        tiering::check(&config).map_err(ConfigError::Conflict)?;
        let warnings = checks::check(&config)?;
        config.warnings.extend(ignored::warnings(&config));
        config.warnings.extend(warnings);
        Ok(config)
    }

    /// Returns the host name that the node advertises for a listener without a host.
    fn default_host_name(&self, flags: Flags<'_>) -> String {
        let advertised = self.get(keys::ADVERTISED_LISTENERS).unwrap_or_default();
        let name = match &self.container {
            Some(container) => container.host_name.clone(),
            None if !self.without_file || advertised.iter().any(|one| one.contains("://:")) => {
                host_name()
            }
            None => return "localhost".to_owned(),
        };
        let is_usable = flags.skips_lookup || resolver::resolve(&name, 0).is_ok();
        if is_usable { name } else { "localhost".to_owned() }
    }

    /// A configuration from these settings only, without file and environment variables. Use it for
    /// tests and to run a broker inside another program.
    pub fn from_overrides(overrides: &[(&str, &str)]) -> Result<Self, ConfigError> {
        let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        let overrides = overrides.iter().map(owned).collect();
        Self::load(Sources { overrides, ..Sources::default() })
    }

    /// The current value of a key.
    pub fn get<T: FromValue + Default>(&self, key: Key<T>) -> T {
        // A test checks that constants and table match, and required values are checked before, so
        // the default of `T` is never used.
        self.value(key.name).and_then(T::from_value).unwrap_or_default()
    }

    /// A key in milliseconds as a duration; negative values become zero.
    pub fn millis<T: FromValue + Default + Into<i64>>(&self, key: Key<T>) -> Duration {
        Duration::from_millis(u64::try_from(self.get(key).into()).unwrap_or(0))
    }

    /// The size of a buffer in bytes. Unless it is set, it follows the container's memory limit.
    #[doc(hidden)]
    pub fn memory_budget<T: FromValue + Default + Into<i64>>(&self, key: Key<T>) -> usize {
        let is_set = self.in_force(key.name).is_some();
        let bytes = usize::try_from(self.get(key).into()).unwrap_or(0);
        if is_set { bytes } else { memory::budget(bytes) }
    }

    /// The current value of a broker key, and its source.
    pub fn lookup(&self, name: &str) -> Option<(Source, &Value)> {
        self.in_force(name).map(|(source, setting)| (source, &setting.value)).or_else(|| {
            let default = self.table().get(Scope::Broker, name)?.default.as_ref()?;
            Some((Source::Default, default))
        })
    }

    /// All values that a broker key has, as they were given, the current one first (KIP-226).
    pub fn layers(&self, name: &str) -> Vec<(Source, Cow<'_, str>)> {
        let layers = [
            (Source::DynamicBroker, &self.dynamic_broker),
            (Source::DynamicDefault, &self.dynamic_default),
            (Source::Static, &self.given),
        ];
        let set = layers.into_iter().filter_map(|(source, settings)| {
            Some((source, settings.get(name)?.text.as_str().into()))
        });
        let default = self.table().get(Scope::Broker, name).and_then(|key| key.default.as_ref());
        let default = default.filter(|value| **value != Value::Null);
        set.chain(default.map(|value| (Source::Default, value.to_string().into()))).collect()
    }

    /// Whether the key was set when the broker started.
    pub fn is_set(&self, name: &str) -> bool {
        self.given.contains_key(name)
    }

    /// The origin of the current value: file and line, variable, or option.
    pub fn origin(&self, name: &str) -> Option<&str> {
        self.in_force(name).map(|(_, setting)| setting.origin.as_str())
    }

    /// True if all data is in a directory that is removed when the node ends.
    #[doc(hidden)]
    pub fn is_temporary(&self) -> bool {
        if let Some(temporary) = &self.temporary_cluster {
            let mut all = self.node.log_dirs.iter().chain([&self.node.metadata_log_dir]);
            return all.all(|directory| directory.parent() == Some(Path::new(temporary)));
        }
        self.origin(keys::LOG_DIRS.name) == Some(flags::TEMPORARY)
            && self.get(keys::METADATA_LOG_DIR).is_none()
    }

    /// True if the key has its value only because the node has no properties file.
    #[doc(hidden)]
    pub fn is_implied(&self, name: &str) -> bool {
        self.origin(name) == Some(without_file::ORIGIN)
    }

    /// True if the settings name controllers, so that other nodes can be meant to join.
    #[doc(hidden)]
    pub fn has_quorum_settings(&self) -> bool {
        !self.node.voters.is_empty()
            || !self.is_implied(keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name)
    }

    /// The number of brokers that the settings announce: if this node is broker and controller, all
    /// controllers are taken to be both.
    #[doc(hidden)]
    pub fn announced_brokers(&self) -> Option<usize> {
        let NodeConfig { is_broker, is_controller, voters, bootstrap_servers, .. } = &self.node;
        (*is_broker && *is_controller && !self.shares_listener())
            .then(|| voters.len().max(bootstrap_servers.len()))
    }

    /// True if the user has asked for a schema registry, but has not chosen its port.
    #[doc(hidden)]
    pub fn has_default_registry(&self) -> bool {
        self.has_default_registry
    }

    /// True if a properties file was given.
    #[doc(hidden)]
    pub fn has_file(&self) -> bool {
        !self.without_file
    }

    /// The container, if the node runs in Ottla's image.
    #[doc(hidden)]
    pub fn container(&self) -> Option<&Container> {
        self.container.as_ref()
    }

    /// True if only their owner may read new data directories. The volume of a container is often
    /// used by other user ids too: those of the host, or of the next container.
    #[doc(hidden)]
    pub fn has_private_data(&self) -> bool {
        self.container.is_none()
    }

    /// Id, roles, addresses and directories of this node.
    pub fn node(&self) -> &NodeConfig {
        &self.node
    }

    /// True for a node that formats new directories when it starts: one without a properties file,
    /// or with `CLUSTER_ID`, which containers set.
    pub fn formats_itself(&self) -> bool {
        self.without_file || self.cluster_id.is_some()
    }

    /// The cluster id for new log directories, if one is set.
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// Topics to create on start if they do not exist.
    pub fn topics_at_start(&self) -> &[TopicAtStart] {
        &self.topics_at_start
    }

    /// Warnings to log at the start.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Settings that are not in the table, with their origin: those of single listeners
    /// (`listener.name.…`), of plug-ins, and unknown ones.
    pub fn others(&self) -> impl Iterator<Item = (&str, &str, &str)> {
        self.others.iter().map(|(key, g)| (key.as_str(), g.text.as_str(), g.origin.as_str()))
    }

    /// The value of a key for a single listener: `listener.name.{listener}.{key}`.
    pub fn of_listener(&self, listener: &str, key: &str) -> Option<&str> {
        self.other(&format!("listener.name.{}.{key}", listener.to_lowercase()))
    }

    /// The current value of a key that is not in the table, by its full name.
    #[doc(hidden)]
    pub fn other(&self, name: &str) -> Option<&str> {
        let dynamic = self.dynamic_listeners.iter().rev().find_map(|all| all.get(name));
        let dynamic = dynamic.map(AsRef::as_ref);
        dynamic
            .or_else(|| self.others.get(name).map(|given| given.text.as_str()))
            .map(JavaTrim::java_trim)
    }

    /// What is set under exactly this name, with passwords in clear text. Defaults do not count.
    #[doc(hidden)]
    pub fn text(&self, name: &str) -> Option<String> {
        let known = self.in_force(name).map(|(_, setting)| setting.value.to_config_text());
        known.or_else(|| self.other(name).map(str::to_owned))
    }

    /// The value of `-Dname=value` in `KAFKA_OPTS` or a similar variable.
    #[doc(hidden)]
    pub fn java_property(&self, name: &str) -> Option<&str> {
        self.java_properties.get(name).map(String::as_str)
    }

    /// The host, which can be empty, and the port of the JMX exporter in `KAFKA_OPTS`.
    #[doc(hidden)]
    pub fn exporter_address(&self) -> Option<(&str, u16)> {
        self.exporter_address.as_ref().map(|(host, port)| (host.as_str(), *port))
    }

    fn value(&self, name: &str) -> Option<&Value> {
        self.lookup(name).map(|(_, value)| value)
    }

    fn in_force(&self, name: &str) -> Option<(Source, &Setting)> {
        let layers = [
            (Source::DynamicBroker, &self.dynamic_broker),
            (Source::DynamicDefault, &self.dynamic_default),
            (Source::Static, &self.given),
        ];
        layers.into_iter().find_map(|(source, settings)| Some((source, settings.get(name)?)))
    }

    fn take(&mut self, key: String, given: Given) -> Result<(), ConfigError> {
        let Some(definition) = self.table().get(Scope::Broker, &key) else {
            return self.take_other(key, given);
        };
        if definition.update == UpdateMode::DynamicOnly {
            let text =
                format!("{}: {key} is ignored; it is set while the broker runs", given.origin);
            self.warnings.push(text);
            return Ok(());
        }
        // A trailing comma is allowed, because container images can produce one.
        let text = match definition.name {
            "listeners" | "advertised.listeners" => given.text.trim().trim_end_matches(','),
            _ => &given.text,
        };
        let value = definition.parse(text).map_err(|mut invalid| {
            if self.behavior.needs_kafka3(Scope::Broker, &key, text)
                || kafka3::follows_common_pool(&key, text)
            {
                invalid.message = format!("{}. {}", invalid.message, kafka3::ADVICE);
            }
            self.invalid(&key, invalid, &given.origin)
        })?;
        // Callers list all settings by the public table and `others`.
        if kafka3::is_removed(Scope::Broker, &key) {
            self.others.insert(key, given.clone());
        }
        let text = text.to_owned();
        self.given.insert(definition.name, Setting { value, text, origin: given.origin });
        Ok(())
    }

    fn take_other(&mut self, name: String, given: Given) -> Result<(), ConfigError> {
        // Each line of a private key that was pasted without backslashes is read as a key.
        if !name.contains('.') && given.text.trim_matches('=').is_empty() {
            let warning = format!("{}: a name without a value is ignored", given.origin);
            if self.warnings.last() != Some(&warning) {
                self.warnings.push(warning);
            }
            return Ok(());
        }
        let prefixed =
            ListenerKey::parse(&name).filter(|it| it.is_of_security() && it.key.effective);
        if let Some(ListenerKey { key, .. }) = prefixed
            && let Err(invalid) = key.parse(&given.text)
        {
            let invalid = Invalid::whole(&name, invalid.message.replacen(key.name, &name, 1));
            return Err(self.invalid(&name, invalid, &given.origin));
        }
        self.others.insert(name, given);
        Ok(())
    }

    fn read_topics_at_start(
        &self,
        variables: Variables<'_>,
    ) -> Result<Vec<TopicAtStart>, ConfigError> {
        let (list, file) = (keys::OTTLA_CREATE_TOPICS, keys::OTTLA_CREATE_TOPICS_FILE);
        // In a list of variables in a compose file, quotes are part of the value.
        let text = self.get(list).unwrap_or_default();
        let text = text.trim().trim_matches(['"', '\'']);
        let topics = match variables.topic_separators() {
            Some(separators) => topics_at_start::parse_file(&text.replace(&*separators, "\n")),
            None => topics_at_start::parse_list(text),
        };
        let mut topics = topics.map_err(|reason| self.refuse(list.name, &reason))?;
        if let Some(path) = self.get(file) {
            let text = sources::read_text(path.as_ref(), topics_at_start::decode)?;
            let added = topics_at_start::add_file(&mut topics, &text);
            added.map_err(|reason| self.refuse(file.name, &reason))?;
        }
        Ok(topics)
    }

    /// `broker.id` is the former name of `node.id`.
    fn node_and_broker_id(&mut self) {
        let (node, broker) = (keys::NODE_ID.name, keys::BROKER_ID.name);
        if let (None, Some(setting)) = (self.given.get(node), self.given.get(broker)) {
            self.given.insert(node, setting.clone());
        } else if let (Some(setting), None) = (self.given.get(node), self.given.get(broker)) {
            self.given.insert(broker, setting.clone());
        }
    }

    /// The error for a key that was set, or whose default contradicts another key.
    fn refuse(&self, name: &str, reason: &str) -> ConfigError {
        let value = self.value(name).map_or_default(Value::to_string);
        let invalid = Invalid::value(name, &value, reason);
        self.invalid(name, invalid, self.origin(name).unwrap_or("default"))
    }

    fn invalid(&self, name: &str, invalid: Invalid, origin: &str) -> ConfigError {
        let invalid = self.without_provided(name, invalid);
        ConfigError::Invalid { invalid, origin: origin.to_owned() }
    }
}

/// The computer's name, which may not resolve.
#[doc(hidden)]
pub fn host_name() -> String {
    os::process::host_name()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from_file(text: &str) -> Result<Config, ConfigError> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("server.properties");
        std::fs::write(&path, text).unwrap();
        Config::load(Sources { file: Some(path), ..Sources::default() })
    }

    const MINIMAL: &str = "process.roles=broker,controller\nnode.id=7\n\
        controller.listener.names=CONTROLLER\ncontroller.quorum.voters=7@localhost:9093\n\
        listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://:9093\n";

    #[test]
    fn without_a_file_the_node_is_broker_and_controller() {
        let config = Config::from_overrides(&[]).unwrap();
        let node = config.node();
        assert_eq!((node.id, node.is_broker, node.is_controller), (1, true, true));
        assert_eq!(node.listeners.len(), 1);
        assert_eq!(node.listeners[0].to_string(), "PLAINTEXT://:9092");
        assert_eq!(node.advertised_listeners[0].to_string(), "PLAINTEXT://localhost:9092");
        assert_eq!(node.controller_listeners[0].port, 9093);
        assert_eq!(node.inter_broker_listener, "PLAINTEXT");
        assert_eq!(node.log_dirs, [Path::new("ottla-data")]);
        assert_eq!(node.metadata_log_dir, node.log_dirs[0]);
        assert_eq!(config.get(keys::OFFSETS_TOPIC_REPLICATION_FACTOR), 1);
        assert!(config.warnings().is_empty(), "{:?}", config.warnings());
    }

    #[test]
    fn values_have_types_defaults_and_origins() {
        let config = from_file(&format!("{MINIMAL}num.partitions= 3 \nlog.dir=/a,/b\n")).unwrap();
        assert_eq!(config.get(keys::NUM_PARTITIONS), 3);
        assert_eq!(config.get(keys::BROKER_ID), 7);
        assert_eq!(config.get(keys::LOG_RETENTION_MS), None);
        assert_eq!(config.millis(keys::REQUEST_TIMEOUT_MS), Duration::from_secs(30));
        assert_eq!(config.node().log_dirs.len(), 2);
        assert!(config.origin("num.partitions").unwrap().ends_with("server.properties:6"));
        assert_eq!(config.origin("num.io.threads"), None);
        assert_eq!(config.lookup("num.io.threads"), Some((Source::Default, &Value::Int(8))));
    }

    #[test]
    fn errors_contain_key_value_reason_and_line() {
        let error = from_file(&format!("{MINIMAL}num.partitions=0\n")).unwrap_err().to_string();
        let wanted = "server.properties:6: Invalid value 0 for configuration num.partitions: \
                      Value must be at least 1";
        assert!(error.ends_with(wanted), "{error}");
    }

    #[test]
    fn missing_settings_are_reported() {
        let error = from_file("process.roles=broker\n").unwrap_err().to_string();
        assert!(error.contains("\"controller.listener.names\""), "{error}");
    }

    #[test]
    fn warnings_for_unknown_keys_suggest_similar_ones() {
        let text = format!("{MINIMAL}num.partition=2\nlistener.name.plaintext.max.connections=9\n");
        let config = from_file(&text).unwrap();
        assert_eq!(config.warnings().len(), 1);
        assert!(
            config.warnings()[0]
                .ends_with("num.partition is ignored; did you mean num.partitions?")
        );
        assert_eq!(config.others().count(), 2);
    }

    #[test]
    fn contradictory_settings_are_refused() {
        let with = |text: &str| from_file(&format!("{MINIMAL}{text}\n")).unwrap_err().to_string();
        for (text, reason) in [
            ("advertised.listeners=PLAINTEXT://0.0.0.0:9092", "nonroutable"),
            ("controller.quorum.voters=1@localhost:9093", "must be included"),
            ("listeners=CONTROLLER://:9093", "at least one broker advertised listener"),
            ("listeners=PLAINTEXT://:9092", "must only contain values appearing"),
            ("inter.broker.listener.name=OTHER", "not found in"),
            ("broker.id=8", "same value"),
            ("queued.max.request.bytes=5", "queued.max.bytes"),
            ("log.retention.ms=0", "log.retention.ms"),
            ("max.connections.per.ip=0", "max.connections.per.ip"),
            ("listener.security.protocol.map=PLAINTEXT:PLAINTEXT", "No security protocol"),
        ] {
            let error = with(text);
            let meant = reason == "queued.max.bytes" && error.contains("queued.max.request.bytes");
            assert!(meant || error.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn environment_variables_of_kafkas_images_are_read() {
        let variable = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let env = vec![
            variable(
                "KAFKA_LISTENERS",
                "PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:9093,CONTROLLER://0.0.0.0:9094,",
            ),
            variable("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://h:1,BROKER://b:9093,"),
            variable(
                "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
                "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
            ),
            variable("KAFKA_INTER_BROKER_LISTENER_NAME", "BROKER"),
            variable("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@localhost:9094"),
            variable("KAFKA_LOG_FLUSH_INTERVAL_MESSAGES", "9223372036854775807"),
        ];
        let config = Config::load(Sources { env, ..Sources::default() }).unwrap();
        assert_eq!(config.node().listeners.len(), 2);
        assert_eq!(config.node().inter_broker_listener, "BROKER");
        let controllers = &config.node().advertised_controller_listeners;
        assert_eq!(controllers[0].to_string(), "CONTROLLER://localhost:9094");
        assert_eq!(config.origin("listeners"), Some("environment KAFKA_LISTENERS"));
    }
}
