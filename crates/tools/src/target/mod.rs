//! Decides which cluster a command reaches, and with which settings. `[P]`
//!
//! `Target::new` is the only place that weighs options, variables, files and defaults against each
//! other. `process` reads its inputs, `named` has the rules of named clusters, and `services` finds the addresses that the user has left open.

pub(crate) mod named;
mod process;
pub(crate) mod services;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use ottla_client::is_loopback_host;
use ottla_types::JavaTrim as _;

use crate::client_config::property::{Property, Source};
use crate::client_config::{ADDRESS_MAP, addresses, is_for_registry, keys, with_default_ports};
use crate::enclosing_run::Run;
use crate::{Failure, Properties, Spelling, lookup};

// These names do not begin with `KAFKA_`, because a broker would take those for its settings.
/// This variable stands in for `--bootstrap-server`.
pub const SERVERS_VARIABLE: &str = "OTTLA_BOOTSTRAP_SERVER";
pub(crate) const CONFIG_VARIABLE: &str = "OTTLA_COMMAND_CONFIG";
pub(crate) const REGISTRY_VARIABLE: &str = "OTTLA_SCHEMA_REGISTRY";
const HTTP_VARIABLE: &str = "OTTLA_FAULTS_URL";

pub(crate) const SERVERS_SETTING: &str = "bootstrap.servers";
pub(crate) const CONTROLLERS_SETTING: &str = "bootstrap.controllers";
pub(crate) const REGISTRY_SETTING: &str = "schema.registry.url";
const LIBRDKAFKA_SERVERS_SETTING: &str = "metadata.broker.list";
pub(crate) const DEFAULT_SERVERS: &str = "localhost:9092";

/// A file is often an application's own, and these keys describe how that application reads and writes.
/// With them, a look at a topic could move the application's offsets, and a copy could lose records.
const APPLICATION_KEYS: [&str; 9] = [
    "group.id",
    "group.instance.id",
    "acks",
    "enable.idempotence",
    "retries",
    "delivery.timeout.ms",
    "auto.offset.reset",
    "enable.auto.commit",
    "isolation.level",
];

/// A `Service` is what a command mainly talks to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Service {
    /// The command uses Kafka's protocol, and perhaps a schema registry too.
    #[default]
    Brokers,
    /// The command calls only a schema registry.
    Registry,
    /// The command calls only a broker's HTTP listener.
    Http,
}

/// `Arguments` are what a command line says about the target.
#[derive(Clone, Debug, Default)]
pub struct Arguments {
    /// This is what the command talks to.
    pub service: Service,
    /// True for Kafka's tools, which are as strict about ports and as tolerant of keys as the originals.
    pub is_kafka_tool: bool,
    /// This is the value of `--bootstrap-server`.
    pub servers: Option<String>,
    /// This is the value of `--bootstrap-controller`.
    pub controllers: Option<String>,
    /// This is the value of `--cluster`.
    pub cluster: Option<String>,
    /// This is the value of `--command-config`.
    pub file: Option<PathBuf>,
    /// These are the values of `-X`, as `KEY=VALUE`.
    pub settings: Vec<String>,
    /// These are the values of `--map-address`.
    pub map_address: Vec<String>,
    /// This is the value of `--schema-registry`.
    pub registry: Option<String>,
    /// This is the value of `--url`.
    pub http: Option<String>,
}

/// An `Environment` has the values of the variables.
#[derive(Default)]
struct Environment {
    servers: Option<String>,
    config: Option<PathBuf>,
    registry: Option<String>,
    http: Option<String>,
    /// These are the enclosing calls of `ottla run`.
    runs: Vec<Run>,
    /// In a container whose broker does not listen on port 9092, this is where it does.
    container_broker: Option<String>,
    /// This directory has the files of the named clusters.
    clusters: Option<PathBuf>,
}

/// Returns the settings in a file, with config providers applied to its addresses.
type ReadFile<'r> = &'r dyn Fn(&Path, Source, Spelling) -> Result<Properties, Failure>;

/// A `Target` is the cluster of a command, and the way to it.
pub struct Target {
    /// This is `bootstrap.servers` or `bootstrap.controllers`.
    brokers: Property,
    /// These are the other client settings.
    settings: Properties,
    /// If this is `None`, the brokers are asked for their registry.
    registry: Option<Property>,
    /// If this is `None`, the brokers are asked for their HTTP listener.
    http: Option<String>,
}

impl Arguments {
    /// Returns the arguments of one of Kafka's tools.
    pub(crate) fn of_kafka_tool(servers: Option<&str>, file: Option<&Path>) -> Self {
        let (servers, file) = (servers.map(str::to_owned), file.map(Path::to_owned));
        Self { is_kafka_tool: true, servers, file, ..Self::default() }
    }

    fn spelling(&self) -> Spelling {
        if self.is_kafka_tool { Spelling::Kafka } else { Spelling::Ottla }
    }

    fn brokers(&self) -> Option<Property> {
        let servers = self.servers.as_deref().map(|servers| match self.spelling() {
            Spelling::Kafka => servers.to_owned(),
            Spelling::Ottla => with_default_ports(servers),
        });
        given(CONTROLLERS_SETTING, self.controllers.as_deref(), Source::Option)
            .or_else(|| given(SERVERS_SETTING, servers.as_deref(), Source::Option))
    }

    /// Returns the settings on the command line.
    fn typed(&self) -> Result<Properties, Failure> {
        let mut typed = crate::pairs(&self.settings);
        if !self.is_kafka_tool {
            if self.settings.iter().any(|text| !text.contains('=')) {
                return Err(Failure::Usage("-X and --command-property take KEY=VALUE".into()));
            }
            keys::check_typed(&typed)?;
            typed.iter_mut().for_each(|property| property.source = Source::Typed);
            let registry = given(REGISTRY_SETTING, self.registry.as_deref(), Source::Option);
            let both = [
                self.brokers().zip(servers_in(&typed)),
                registry.zip(last(&typed, REGISTRY_SETTING)),
            ];
            if let Some((option, _)) = both.iter().flatten().find(|(a, b)| a.value != b.value) {
                return Err(keys::overridden(&option.key));
            }
        }
        Ok(typed)
    }

    /// Returns true if the command would ask the brokers only for an address, and `-b` names them.
    fn asks_named_broker(&self) -> bool {
        self.service != Service::Brokers && self.servers.is_some()
    }
}

impl Target {
    fn new(arguments: &Arguments, env: &Environment, read: ReadFile<'_>) -> Result<Self, Failure> {
        if let Some(name) = &arguments.cluster {
            return named::target(name, arguments, env, read);
        }
        let read = |path: &Path, source| read(path, source, arguments.spelling());
        let typed = arguments.typed()?;
        let named_file = arguments.file.as_deref().map(|path| read(path, Source::NamedFile));
        let mut settings = named_file.transpose()?.unwrap_or_default();
        let named_brokers = (arguments.brokers())
            .or_else(|| servers_in(&typed))
            .or_else(|| servers_in(&settings))
            .or_else(|| servers(env.servers.as_deref(), Source::Variable));
        let is_named =
            |run: &&Run| named_brokers.as_ref().is_some_and(|it| run.is_among(&it.value));
        let (runs, other_runs): (Vec<_>, Vec<_>) = env.runs.iter().partition(is_named);
        let (registry_of_variable, http) = named_addresses(arguments, env, &runs, &other_runs)?;
        let (withheld_registry, registry_of_variable): (Properties, Properties) =
            registry_of_variable.into_iter().partition(|it| it.source == Source::Withheld);
        let registry = given(REGISTRY_SETTING, arguments.registry.as_deref(), Source::Option)
            .or_else(|| last(&typed, REGISTRY_SETTING))
            .or_else(|| last(&settings, REGISTRY_SETTING))
            .or_else(|| last(&registry_of_variable, REGISTRY_SETTING));

        let needs_no_client = arguments.service == Service::Http && http.is_some();
        if let (None, Some(path), false) = (&arguments.file, &env.config, needs_no_client) {
            let inherited = InheritedFile {
                arguments,
                brokers: named_brokers.as_ref(),
                registry: registry.as_ref(),
                run: runs.iter().copied().find(|run| run.has_inherited_file(path)),
            };
            settings = inherited.applicable(read(path, Source::VariableFile))?;
        }
        // With its servers on the command line, one of Kafka's tools cannot reach another cluster.
        if !arguments.is_kafka_tool || arguments.brokers().is_none() {
            keys::check_file(&settings)?;
        }
        // A file on the command line of one of Kafka's tools was written for that tool.
        if !arguments.is_kafka_tool || arguments.file.is_none() {
            settings.retain(|property| !APPLICATION_KEYS.contains(&property.key.as_str()));
        }

        let registry = registry.or_else(|| last(&settings, REGISTRY_SETTING));
        let brokers = named_brokers.or_else(|| servers_in(&settings)).unwrap_or_else(|| {
            let servers = env.container_broker.as_deref().unwrap_or(DEFAULT_SERVERS);
            Property { source: Source::Default, ..Property::new(SERVERS_SETTING, servers) }
        });
        let needs_brokers =
            !(needs_no_client || arguments.service == Service::Registry && registry.is_some());
        if needs_brokers && brokers.source == Source::Default {
            keys::check_without_address(&settings)?;
        }
        // An empty value does not stand for the default: a script must not reach another cluster.
        if needs_brokers && brokers.source == Source::Variable && brokers.value.trim().is_empty() {
            return Err(Failure::Message(format!(
                "{SERVERS_VARIABLE} is empty. Set it to HOST:PORT, or unset it."
            )));
        }
        settings.extend(typed);
        settings.extend(withheld_registry.into_iter().filter(|_| registry.is_none()));
        settings.retain(|it| it.source == Source::Withheld || !is_servers_key(&it.key));
        add_mapped(&mut settings, &arguments.map_address);
        Ok(Self { brokers, settings, registry, http })
    }

    /// Returns the target as client settings, each with its source.
    pub(crate) fn into_properties(self) -> Properties {
        self.settings.into_iter().chain([self.brokers]).chain(self.registry).collect()
    }

    /// Returns the hosts and ports of the bootstrap servers.
    pub fn addresses(&self) -> Result<Vec<(String, u16)>, Failure> {
        addresses(&self.brokers.value)
    }

    /// Returns true if the user has named the HTTP address, so that no broker is asked for it.
    pub fn names_http(&self) -> bool {
        self.http.is_some()
    }
}

/// Returns the registry of `OTTLA_SCHEMA_REGISTRY`, and the HTTP address that the user has named.
/// `runs` are those whose broker the command is meant for.
fn named_addresses(
    arguments: &Arguments,
    env: &Environment,
    runs: &[&Run],
    other_runs: &[&Run],
) -> Result<(Option<Property>, Option<String>), Failure> {
    let options = [("--url", &arguments.http), ("--schema-registry", &arguments.registry)];
    if let Some((option, _)) = options.iter().find(|(_, value)| value.is_some())
        && arguments.asks_named_broker()
    {
        return Err(Failure::Usage(format!(
            "-b would have no effect, because {option} names the server. Leave out one of them"
        )));
    }
    // What `ottla run` has set for its own broker says nothing about another cluster.
    let applies = |url: &&str| {
        !arguments.asks_named_broker() && !other_runs.iter().any(|run| run.serves(url))
    };
    let registry = env.registry.as_deref().filter(applies).and_then(|urls| {
        let is_from_outside = runs.iter().any(|run| run.has_inherited_registry(urls));
        let source = if is_from_outside { Source::Withheld } else { Source::Variable };
        given(REGISTRY_SETTING, Some(urls), source)
    });
    let http = arguments.http.as_deref().or_else(|| env.http.as_deref().filter(applies));
    Ok((registry, http.map(str::to_owned)))
}

/// An `InheritedFile` decides which parts of the file of `OTTLA_COMMAND_CONFIG` a command uses.
struct InheritedFile<'a> {
    arguments: &'a Arguments,
    /// These are the brokers and the registry that something other than this file names.
    brokers: Option<&'a Property>,
    registry: Option<&'a Property>,
    /// The command is meant for the broker of this run, which has inherited the file.
    run: Option<&'a Run>,
}

impl InheritedFile<'_> {
    fn applicable(&self, file: Result<Properties, Failure>) -> Result<Properties, Failure> {
        let is_of_run = |it: &Property| self.run.is_some_and(|run| run.serves(&it.value));
        let has_other_registry = self.registry.is_some_and(|it| !is_of_run(it));
        if has_other_registry && self.arguments.service == Service::Registry {
            return file;
        }
        let for_brokers = self.run.is_some_and(Run::has_custom_security);
        let for_registry = has_other_registry || for_brokers && self.registry.is_some();
        let mut file = match file {
            // The tests of a run do not depend on a file that they do not use.
            Err(_) if self.run.is_some() && !for_brokers && !for_registry => Properties::new(),
            file => file?,
        };
        let is_for_other_brokers = self.is_for_other_brokers(&file);
        let has_credentials = file.iter().any(|it| keys::is_credential(&it.key));
        if self.run.is_none() && !(is_for_other_brokers && has_credentials) {
            // The file's registry belongs to the file's brokers.
            if is_for_other_brokers || self.arguments.asks_named_broker() {
                let urls = file.iter_mut().filter(|it| it.key == REGISTRY_SETTING);
                urls.for_each(|it| it.source = Source::Withheld);
            }
            return Ok(file);
        }
        let servers = servers_in(&file).filter(|_| self.run.is_none());
        let withheld = servers.into_iter().chain(last(&file, REGISTRY_SETTING));
        let withheld =
            Vec::from_iter(withheld.map(|it| Property { source: Source::Withheld, ..it }));
        file.retain(|Property { key, .. }| match key.as_str() {
            REGISTRY_SETTING | ADDRESS_MAP => false,
            key if is_for_registry(key) || key.starts_with("proxy") => for_registry,
            key if key.starts_with("config.providers") => for_registry || for_brokers,
            _ => for_brokers,
        });
        file.extend(withheld);
        Ok(file)
    }

    /// Returns true if the file names its servers, and the command names none of them.
    fn is_for_other_brokers(&self, file: &Properties) -> bool {
        let Some(brokers) = self.brokers else { return false };
        let own = servers_in(file).into_iter().chain(last(file, CONTROLLERS_SETTING));
        let mut own = Vec::from_iter(own.map(|it| it.value));
        if own.is_empty() {
            return false;
        }
        // The end of a tunnel is another name of the server.
        let mapped = lookup(file, ADDRESS_MAP).unwrap_or_default().split(',');
        let mapped = mapped.chain(self.arguments.map_address.iter().map(String::as_str));
        let ends = mapped.filter_map(|entry| entry.split_once('='));
        let ends = ends.filter(|(from, _)| own.iter().any(|it| have_common_server(it, from)));
        own.extend(Vec::from_iter(ends.map(|(_, end)| end.to_owned())));
        !own.iter().any(|servers| have_common_server(servers, &brokers.value))
    }
}

/// Returns true if a server is in both lists. All names of this computer count as the same host.
pub(crate) fn have_common_server(some: &str, others: &str) -> bool {
    let [some, others] =
        [some, others].map(|list| addresses(&with_default_ports(list)).unwrap_or_default());
    some.iter().any(|(host, port)| {
        others.iter().any(|(other_host, other_port)| {
            let is_same_host = host.eq_ignore_ascii_case(other_host)
                || is_loopback_host(host) && is_loopback_host(other_host);
            is_same_host && port == other_port
        })
    })
}

fn given(key: &str, value: Option<&str>, source: Source) -> Option<Property> {
    value.map(|value| Property { source, ..Property::new(key, value) })
}

fn last(properties: &Properties, key: &str) -> Option<Property> {
    properties.iter().rfind(|it| it.key == key && it.source != Source::Withheld).cloned()
}

fn is_servers_key(key: &str) -> bool {
    [SERVERS_SETTING, LIBRDKAFKA_SERVERS_SETTING].contains(&key)
}

fn servers(list: Option<&str>, source: Source) -> Option<Property> {
    given(SERVERS_SETTING, list.map(with_default_ports).as_deref(), source)
}

fn servers_in(properties: &Properties) -> Option<Property> {
    let found = last(properties, SERVERS_SETTING)
        .or_else(|| last(properties, LIBRDKAFKA_SERVERS_SETTING))?;
    servers(Some(found.value.java_trim()), found.source)
}

/// Adds the addresses of `--map-address` to those of the settings.
fn add_mapped(settings: &mut Properties, addresses: &[String]) {
    if !addresses.is_empty() {
        let known = lookup(settings, ADDRESS_MAP).unwrap_or_default().split_terminator(',');
        let all = Vec::from_iter(known.chain(addresses.iter().map(String::as_str))).join(",");
        settings.push(Property { source: Source::Option, ..Property::new(ADDRESS_MAP, all) });
    }
}
