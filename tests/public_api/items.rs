//! Types, fields, variants, functions and trait implementations. `_` is a type without a public name.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Debug;
use std::fmt::Display;
use std::hash::Hash;
use std::net::SocketAddr;
use std::panic::UnwindSafe;
use std::path::PathBuf;
use std::process::ExitCode;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use ottla::config::{self, accepted, listeners, topics_at_start};
use ottla::logging::{self, loggers};
use ottla::{Broker, Config, StartError, command_line, server};

use crate::{AutoTraits, has_type};

fn _broker() {
    fn _start(config: Config) -> impl Future<Output = Result<Broker, StartError>> + Send {
        Broker::start(config)
    }
    fn _failed(this: &Broker) -> impl Future<Output = String> + Send {
        Broker::failed(this)
    }
    let _: fn(&Broker) -> i32 = Broker::node_id;
    let _: fn(&Broker) -> String = Broker::summary;
    let _: fn(&Broker) -> Vec<SocketAddr> = Broker::addresses;
    let _: fn(&Broker) -> Vec<SocketAddr> = Broker::controller_addresses;
    let _: fn(&Broker) -> Option<SocketAddr> = Broker::http_address;
    fn _stop(this: Broker) -> impl Future<Output = ()> + Send {
        Broker::stop(this)
    }
    implements!(Broker: Debug);
    implements!(Broker: Send + Sync + Unpin);
}

#[allow(unused_qualifications, reason = "both paths are public")]
fn _config() {
    let _ = |it: config::Config| has_type::<Config>(it);
    let _: fn(&Config, &BTreeMap<Arc<str>, Arc<str>>, bool) -> Result<(), config::ConfigError> =
        Config::check_dynamic;
    let _: fn(config::Sources) -> Result<Config, config::ConfigError> = Config::load;
    let _: fn(&[(&str, &str)]) -> Result<Config, config::ConfigError> = Config::from_overrides;
    fn _get<T: config::FromValue + Default>(this: &Config, key: config::Key<T>) -> T {
        Config::get(this, key)
    }
    fn _millis<T: config::FromValue + Default + Into<i64>>(
        this: &Config,
        key: config::Key<T>,
    ) -> Duration {
        Config::millis(this, key)
    }
    let _: for<'s> fn(&'s Config, &str) -> Option<(config::Source, &'s config::Value)> =
        Config::lookup;
    let _: for<'s> fn(&'s Config, &str) -> Vec<(config::Source, Cow<'s, str>)> = Config::layers;
    let _: fn(&Config, &str) -> bool = Config::is_set;
    let _: for<'s> fn(&'s Config, &str) -> Option<&'s str> = Config::origin;
    let _: fn(&Config) -> &config::NodeConfig = Config::node;
    let _: fn(&Config) -> bool = Config::formats_itself;
    let _: fn(&Config) -> Option<&str> = Config::cluster_id;
    let _: fn(&Config) -> &[topics_at_start::TopicAtStart] = Config::topics_at_start;
    let _: fn(&Config) -> &[String] = Config::warnings;
    fn _others(this: &Config) -> impl Iterator<Item = (&str, &str, &str)> {
        Config::others(this)
    }
    let _: for<'s> fn(&'s Config, &str, &str) -> Option<&'s str> = Config::of_listener;
    implements!(Config: Clone + Debug);
    implements!(Config: AutoTraits);
}

fn _start_error() {
    let _ = |it: StartError| match it {
        StartError::UnservedProtocol { listener, protocol } => {
            has_type::<String>(listener);
            has_type::<&'static str>(protocol);
        }
        StartError::Bind(field) => has_type::<String>(field),
        StartError::Format { dir, source } => {
            has_type::<PathBuf>(dir);
            has_type::<std::io::Error>(source);
        }
        StartError::Storage(field) => has_type::<String>(field),
        StartError::Controller(field) => has_type::<String>(field),
        StartError::Unregistered(field) => has_type::<String>(field),
        StartError::StaysFenced => {}
        StartError::Topic { name, reason } => {
            has_type::<String>(name);
            has_type::<_>(reason);
        }
        StartError::Thread(field) => has_type::<std::io::Error>(field),
    };
    implements!(StartError: Debug + Display + std::error::Error);
    implements!(StartError: Send + Sync + Unpin);
}

fn _command_line_action() {
    let _ = |it: command_line::Action| match it {
        command_line::Action::Exit(field) => has_type::<u8>(field),
        command_line::Action::Serve(field) => has_type::<Box<Config>>(field),
    };
    implements!(command_line::Action: Debug);
    implements!(command_line::Action: AutoTraits);
}

fn _command_line_items() {
    fn _run(
        arguments: impl IntoIterator<Item = OsString>,
        out: &mut dyn std::io::Write,
        err: &mut dyn std::io::Write,
    ) -> command_line::Action {
        command_line::run(arguments, out, err)
    }
}

fn _config_config_error() {
    let _ = |it: config::ConfigError| match it {
        config::ConfigError::Unreadable(field) => has_type::<_>(field),
        config::ConfigError::Invalid { invalid, origin } => {
            has_type::<config::Invalid>(invalid);
            has_type::<String>(origin);
        }
        config::ConfigError::Missing(field) => has_type::<&'static str>(field),
        config::ConfigError::Conflict(field) => has_type::<String>(field),
    };
    implements!(config::ConfigError: Debug + Display + std::error::Error);
    implements!(config::ConfigError: Send + Sync + Unpin);
}

fn _config_definition() {
    let _ = |it: config::definition::Definition| has_type::<config::Definition>(it);
    let _ = |it: config::Definition| {
        let config::Definition {
            scope,
            name,
            kind,
            default,
            accepted,
            importance,
            update,
            internal,
            doc,
            synonyms,
            effective,
        } = it;
        has_type::<config::Scope>(scope);
        has_type::<&'static str>(name);
        has_type::<config::Type>(kind);
        has_type::<Option<config::Value>>(default);
        has_type::<accepted::Accepted>(accepted);
        has_type::<&'static str>(importance);
        has_type::<config::UpdateMode>(update);
        has_type::<bool>(internal);
        has_type::<String>(doc);
        has_type::<Vec<&'static str>>(synonyms);
        has_type::<bool>(effective);
    };
    let _: fn(&config::Definition, &str) -> Result<config::Value, config::Invalid> =
        config::Definition::parse;
    let _: fn(&config::Definition) -> bool = config::Definition::is_sensitive;
    implements!(config::Definition: Debug);
    implements!(config::Definition: AutoTraits);
}

fn _config_from_value() {
    struct Own;
    impl config::FromValue for Own {
        fn from_value(_: &config::Value) -> Option<Self> {
            None
        }
    }
    implements!(Own: config::value::FromValue);
    implements!(bool: config::FromValue);
    implements!(i32: config::FromValue);
    implements!(i16: config::FromValue);
    implements!(i64: config::FromValue);
    implements!(f64: config::FromValue);
    implements!(Vec<String>: config::FromValue);
    implements!(String: config::FromValue);
    implements!(Option<Own>: config::FromValue);
}

fn _config_invalid() {
    let _ = |it: config::definition::Invalid| has_type::<config::Invalid>(it);
    let _ = |it: config::Invalid| {
        let config::Invalid { name, message } = it;
        has_type::<String>(name);
        has_type::<String>(message);
    };
    let _: fn(&str, &str, &str) -> config::Invalid = config::Invalid::value;
    let _: fn(&str, String) -> config::Invalid = config::Invalid::whole;
    implements!(config::Invalid: Clone + Debug + Display + Eq + PartialEq + std::error::Error);
    implements!(config::Invalid: AutoTraits);
}

fn _config_key() {
    let _ = |it: config::keys::Key<i32>| has_type::<config::Key<i32>>(it);
    let _ = |it: config::Key<i32>| {
        let config::Key { name, .. } = it;
        has_type::<&'static str>(name);
    };
    implements!(config::Key<i32>: Clone + Copy + Debug);
    implements!(config::Key<i32>: AutoTraits);
}

fn _config_node_config() {
    let _ = |it: config::NodeConfig| {
        let config::NodeConfig {
            id,
            is_broker,
            is_controller,
            listeners,
            controller_listeners,
            advertised_listeners,
            advertised_controller_listeners,
            inter_broker_listener,
            controller_listener_names,
            protocols,
            voters,
            bootstrap_servers,
            rack,
            log_dirs,
            metadata_log_dir,
        } = it;
        has_type::<i32>(id);
        has_type::<bool>(is_broker);
        has_type::<bool>(is_controller);
        has_type::<Vec<listeners::Endpoint>>(listeners);
        has_type::<Vec<listeners::Endpoint>>(controller_listeners);
        has_type::<Vec<listeners::Endpoint>>(advertised_listeners);
        has_type::<Vec<listeners::Endpoint>>(advertised_controller_listeners);
        has_type::<String>(inter_broker_listener);
        has_type::<Vec<String>>(controller_listener_names);
        has_type::<listeners::ProtocolMap>(protocols);
        has_type::<Vec<listeners::Voter>>(voters);
        has_type::<Vec<(String, u16)>>(bootstrap_servers);
        has_type::<Option<String>>(rack);
        has_type::<Vec<PathBuf>>(log_dirs);
        has_type::<PathBuf>(metadata_log_dir);
    };
    let _: fn(&Config, &str) -> Result<config::NodeConfig, config::ConfigError> =
        config::NodeConfig::read;
    implements!(config::NodeConfig: Clone + Debug + Default + Eq + PartialEq);
    implements!(config::NodeConfig: AutoTraits);
}

fn _config_runtime_config() {
    let _: fn(Config) -> config::RuntimeConfig = config::RuntimeConfig::new;
    let _: fn(&config::RuntimeConfig) -> i32 = config::RuntimeConfig::fetch_max_bytes;
    let _: fn(&config::RuntimeConfig) -> Arc<Config> = config::RuntimeConfig::current;
    let _: fn(
        &config::RuntimeConfig,
        &BTreeMap<Arc<str>, Arc<str>>,
        &BTreeMap<Arc<str>, Arc<str>>,
    ) -> Vec<String> = config::RuntimeConfig::apply;
    implements!(config::RuntimeConfig: Clone + Debug);
    implements!(config::RuntimeConfig: AutoTraits);
}

fn _config_scope() {
    let _ = |it: config::definition::Scope| has_type::<config::Scope>(it);
    let _ = |it: config::Scope| match it {
        config::Scope::Broker => {}
        config::Scope::Topic => {}
        config::Scope::Group => {}
        config::Scope::ClientMetrics => {}
    };
    implements!(config::Scope: Clone + Copy + Debug + Eq + Hash + PartialEq);
    implements!(config::Scope: AutoTraits);
}

fn _config_setting() {
    let _ = |it: config::Setting| {
        let config::Setting { value, text, origin } = it;
        has_type::<config::Value>(value);
        has_type::<String>(text);
        has_type::<String>(origin);
    };
    implements!(config::Setting: Clone + Debug + PartialEq);
    implements!(config::Setting: AutoTraits);
}

fn _config_source() {
    let _ = |it: config::Source| match it {
        config::Source::DynamicBroker => {}
        config::Source::DynamicDefault => {}
        config::Source::Static => {}
        config::Source::Default => {}
    };
    implements!(config::Source: Clone + Copy + Debug + Eq + PartialEq);
    implements!(config::Source: AutoTraits);
}

fn _config_sources() {
    let _ = |it: config::Sources| {
        let config::Sources { file, env, overrides } = it;
        has_type::<Option<PathBuf>>(file);
        has_type::<Vec<(String, String)>>(env);
        has_type::<Vec<(String, String)>>(overrides);
    };
    let _: fn(Option<PathBuf>, Vec<(String, String)>) -> config::Sources =
        config::Sources::from_process;
    let _: fn(&config::Sources) -> Option<&str> = config::Sources::cluster_id;
    implements!(config::Sources: Clone + Debug + Default);
    implements!(config::Sources: AutoTraits);
}

fn _config_type() {
    let _ = |it: config::value::Type| has_type::<config::Type>(it);
    let _ = |it: config::Type| match it {
        config::Type::Boolean => {}
        config::Type::String => {}
        config::Type::Int => {}
        config::Type::Short => {}
        config::Type::Long => {}
        config::Type::Double => {}
        config::Type::List => {}
        config::Type::Class => {}
        config::Type::Password => {}
    };
    let _: fn(&str) -> Option<config::Type> = config::Type::from_name;
    let _: fn(config::Type) -> &'static str = config::Type::name;
    let _: fn(config::Type) -> i8 = config::Type::wire;
    implements!(config::Type: Clone + Copy + Debug + Eq + PartialEq);
    implements!(config::Type: AutoTraits);
}

fn _config_update_mode() {
    let _ = |it: config::definition::UpdateMode| has_type::<config::UpdateMode>(it);
    let _ = |it: config::UpdateMode| match it {
        config::UpdateMode::ReadOnly => {}
        config::UpdateMode::PerBroker => {}
        config::UpdateMode::ClusterWide => {}
        config::UpdateMode::DynamicOnly => {}
    };
    implements!(config::UpdateMode: Clone + Copy + Debug + Eq + PartialEq);
    implements!(config::UpdateMode: AutoTraits);
}

fn _config_value() {
    let _ = |it: config::value::Value| has_type::<config::Value>(it);
    let _ = |it: config::Value| match it {
        config::Value::Null => {}
        config::Value::Boolean(field) => has_type::<bool>(field),
        config::Value::Int(field) => has_type::<i32>(field),
        config::Value::Short(field) => has_type::<i16>(field),
        config::Value::Long(field) => has_type::<i64>(field),
        config::Value::Double(field) => has_type::<f64>(field),
        config::Value::String(field) => has_type::<String>(field),
        config::Value::List(field) => has_type::<Vec<String>>(field),
        config::Value::Password(field) => has_type::<String>(field),
    };
    let _: fn(config::Type, &str) -> Result<config::Value, String> = config::Value::parse;
    let _: fn(config::Type, &str) -> Option<config::Value> = config::Value::default;
    let _: fn(&config::Value) -> String = config::Value::to_config_text;
    implements!(config::Value: Clone + Debug + Display + PartialEq);
    implements!(config::Value: AutoTraits);
}

fn _config_accepted_accepted() {
    let _ = |it: accepted::Accepted| match it {
        accepted::Accepted::Any => {}
        accepted::Accepted::Range(field_0, field_1) => {
            has_type::<accepted::Bound>(field_0);
            has_type::<accepted::Bound>(field_1);
        }
        accepted::Accepted::RangeOr(field_0, field_1, field_2) => {
            has_type::<accepted::Bound>(field_0);
            has_type::<accepted::Bound>(field_1);
            has_type::<i64>(field_2);
        }
        accepted::Accepted::OneOf(field) => has_type::<Vec<&'static str>>(field),
        accepted::Accepted::SomeOf(field) => has_type::<Vec<&'static str>>(field),
        accepted::Accepted::OneOfAnyCase(field) => has_type::<Vec<&'static str>>(field),
        accepted::Accepted::NonEmpty => {}
        accepted::Accepted::ThrottledReplicas => {}
        accepted::Accepted::AutoOffsetReset => {}
    };
    let _: fn(config::Type, &'static str) -> Option<accepted::Accepted> =
        accepted::Accepted::from_notation;
    let _: fn(&accepted::Accepted, &str, &config::Value) -> Result<(), config::Invalid> =
        accepted::Accepted::check;
    implements!(accepted::Accepted: Clone + Debug + PartialEq);
    implements!(accepted::Accepted: AutoTraits);
}

fn _config_accepted_bound() {
    let _ = |it: accepted::Bound| has_type::<Option<&'static str>>(it);
}

fn _config_definition_table() {
    let _: for<'s> fn(
        &'s config::definition::Table,
        config::Scope,
        &str,
    ) -> Option<&'s config::Definition> = config::definition::Table::get;
    fn _of(
        this: &config::definition::Table,
        scope: config::Scope,
    ) -> impl Iterator<Item = &config::Definition> {
        config::definition::Table::of(this, scope)
    }
    implements!(config::definition::Table: Debug);
    implements!(config::definition::Table: AutoTraits);
}

fn _config_listeners_endpoint() {
    let _ = |it: listeners::Endpoint| {
        let listeners::Endpoint { listener, host, port, protocol } = it;
        has_type::<String>(listener);
        has_type::<Option<String>>(host);
        has_type::<u16>(port);
        has_type::<listeners::SecurityProtocol>(protocol);
    };
    implements!(listeners::Endpoint: Clone + Debug + Display + Eq + PartialEq);
    implements!(listeners::Endpoint: AutoTraits);
}

fn _config_listeners_protocol_map() {
    let _ =
        |it: listeners::ProtocolMap| has_type::<BTreeMap<String, listeners::SecurityProtocol>>(it);
}

fn _config_listeners_security_protocol() {
    let _ = |it: listeners::SecurityProtocol| match it {
        listeners::SecurityProtocol::Plaintext => {}
        listeners::SecurityProtocol::Ssl => {}
        listeners::SecurityProtocol::SaslPlaintext => {}
        listeners::SecurityProtocol::SaslSsl => {}
    };
    let _: fn(&str) -> Option<listeners::SecurityProtocol> = listeners::SecurityProtocol::from_name;
    let _: fn(listeners::SecurityProtocol) -> &'static str = listeners::SecurityProtocol::name;
    let _: fn(listeners::SecurityProtocol) -> i16 = listeners::SecurityProtocol::id;
    implements!(listeners::SecurityProtocol: Clone + Copy + Debug + Eq + Hash + PartialEq);
    implements!(listeners::SecurityProtocol: AutoTraits);
}

fn _config_listeners_voter() {
    let _ = |it: listeners::Voter| {
        let listeners::Voter { id, host, port } = it;
        has_type::<i32>(id);
        has_type::<String>(host);
        has_type::<u16>(port);
    };
    implements!(listeners::Voter: Clone + Debug + Eq + PartialEq);
    implements!(listeners::Voter: AutoTraits);
}

fn _config_listeners_items() {
    let _: fn(&[listeners::Endpoint]) -> Result<(), String> = listeners::check_ports;
    let _: fn(&str) -> Option<(&str, u16)> = listeners::parse_address;
    let _: fn(&[String], &listeners::ProtocolMap) -> Result<Vec<listeners::Endpoint>, String> =
        listeners::parse_endpoints;
    let _: fn(&str) -> Result<Vec<(String, i32)>, String> = listeners::parse_ip_overrides;
    let _: fn(&str) -> Result<listeners::ProtocolMap, String> = listeners::parse_protocol_map;
    let _: fn(&[String]) -> Result<Vec<(String, u16)>, String> = listeners::parse_servers;
    let _: fn(&[String]) -> Result<Vec<listeners::Voter>, String> = listeners::parse_voters;
}

fn _config_lists_items() {
    fn _append<'a>(list: &'a str, added: impl IntoIterator<Item = &'a str>) -> String {
        config::lists::append(list, added)
    }
    let _: fn(&str, &str) -> String = config::lists::subtract;
}

fn _config_items() {
    let _: fn() -> &'static config::definition::Table = config::table;
}

fn _config_definition_items() {
    let _: fn() -> &'static config::definition::Table = config::definition::table;
}

fn _config_topic_overrides() {
    let _ = |it: config::topic::Overrides| has_type::<BTreeMap<Arc<str>, Arc<str>>>(it);
}

fn _config_topic_items() {
    let _: fn(&config::Definition, &Config) -> Option<config::Value> = config::topic::broker_value;
    fn _get<T: config::FromValue>(
        name: &str,
        overrides: &config::topic::Overrides,
        config: &Config,
    ) -> Option<T> {
        config::topic::get(name, overrides, config)
    }
    let _: fn(&str, &config::Value) -> config::Value = config::topic::in_millis;
    let _: fn(&config::topic::Overrides, &Config) -> _ = config::topic::log_config;
    let _: fn(&Config) -> i64 = config::topic::retention_ms;
    let _: fn(&Config) -> _ = config::topic::cleaner_limits;
    let _: fn(&str, &config::topic::Overrides, &Config) -> Option<config::Value> =
        config::topic::value;
}

fn _config_topics_at_start_topic_at_start() {
    let _ = |it: topics_at_start::TopicAtStart| {
        let topics_at_start::TopicAtStart { name, partitions, replication_factor, settings } = it;
        has_type::<String>(name);
        has_type::<i32>(partitions);
        has_type::<i16>(replication_factor);
        has_type::<Vec<(String, String)>>(settings);
    };
    implements!(topics_at_start::TopicAtStart: Clone + Debug + Eq + PartialEq);
    implements!(topics_at_start::TopicAtStart: AutoTraits);
}

fn _config_topics_at_start_items() {
    let _: fn(&str) -> Result<Vec<topics_at_start::TopicAtStart>, String> =
        topics_at_start::parse_file;
    let _: fn(&str) -> Result<Vec<topics_at_start::TopicAtStart>, String> =
        topics_at_start::parse_list;
}

fn _logging_date() {
    let _ = |it: logging::Date| {
        let logging::Date { year, month, day, hour, minute, second, millis } = it;
        has_type::<i64>(year);
        has_type::<i64>(month);
        has_type::<i64>(day);
        has_type::<i64>(hour);
        has_type::<i64>(minute);
        has_type::<i64>(second);
        has_type::<i64>(millis);
    };
    let _: fn(_) -> logging::Date = logging::Date::of;
    implements!(logging::Date: Clone + Copy + Debug + Eq + PartialEq);
    implements!(logging::Date: AutoTraits);
}

fn _logging_log() {
    implements!(logging::Log: Debug);
    implements!(logging::Log: Send + Sync + Unpin);
}

fn _logging_items() {
    let _: fn() -> std::io::Result<logging::Log> = logging::init;
}

fn _logging_loggers_level_filter() {
    let _ = loggers::LevelFilter;
    implements!(loggers::LevelFilter: Debug + tracing_subscriber::Layer<tracing_subscriber::Registry>);
    implements!(loggers::LevelFilter: AutoTraits);
}

fn _logging_loggers_log_level() {
    let _ = |it: loggers::LogLevel| match it {
        loggers::LogLevel::Off => {}
        loggers::LogLevel::Fatal => {}
        loggers::LogLevel::Error => {}
        loggers::LogLevel::Warn => {}
        loggers::LogLevel::Info => {}
        loggers::LogLevel::Debug => {}
        loggers::LogLevel::Trace => {}
    };
    implements!(loggers::LogLevel: Clone + Copy + Debug + Display + Eq + From<tracing::metadata::LevelFilter> + FromStr<Err = ()> + Ord + PartialEq + PartialOrd);
    implements!(loggers::LogLevel: AutoTraits);
}

fn _logging_loggers_loggers() {
    const fn _with_root(level: loggers::LogLevel) -> loggers::Loggers {
        loggers::Loggers::with_root(level)
    }
    let _: fn(&loggers::Loggers) -> BTreeMap<String, loggers::LogLevel> = loggers::Loggers::all;
    let _: fn(&loggers::Loggers, &str, Option<loggers::LogLevel>) = loggers::Loggers::set;
    implements!(loggers::Loggers: Debug);
    implements!(loggers::Loggers: Send + Sync + Unpin + UnwindSafe);
}

fn _logging_loggers_items() {
    const _: &str = loggers::ROOT;
    let _: fn(&str) -> String = loggers::logger_of;
    let _: fn() -> &'static loggers::Loggers = loggers::loggers;
}

fn _server_items() {
    let _: fn(Config) -> ExitCode = server::run;
}
