//! The settings that the flags `--port`, `--data-dir` and `--temporary` stand for, and the program's
//! default for the web UI.

use std::path::Path;

use ottla_types::HostPort;

use super::sources::{Gathered, Given, GivenSettings, OVERRIDE};
use super::without_file::{self, ADVERTISED, LISTENERS, entries};
use super::{Config, ConfigError, Sources, java_options, keys, private};

/// The origin of a temporary `log.dirs`.
pub(crate) const TEMPORARY: &str = "--temporary";

/// The origin of the `listeners` that `--port` stands for.
pub(crate) const PORT: &str = "--port";

/// The origin of `listeners` whose address `--host` has chosen.
pub(crate) const HOST: &str = "--host";

/// The variable in which `cluster --temporary` tells its nodes the directory that it will remove. It
/// is no setting, so that a copy of their files cannot turn off the syncs of data that stays.
pub const TEMPORARY_CLUSTER: &str = "OTTLA_INTERNAL_TEMPORARY_CLUSTER";

/// The schema registry's default address.
const REGISTRY_ADDRESS: &str = ":8081";

/// Shorthands for settings.
#[derive(Clone, Copy, Debug, Default)]
pub struct Flags<'a> {
    /// The port for clients; 0 for a free one on 127.0.0.1.
    pub port: Option<u16>,
    /// The address for other hosts, as [`private::parse_host`] returns it. [`private`] decides what it opens.
    pub host: Option<&'a str>,
    /// With a `port` of 0, the HOST:PORT for clients, while all other ports stay free ones.
    pub fixed_address: Option<&'a str>,
    /// The only log directory.
    pub data_dir: Option<&'a Path>,
    /// The same, unless an override names log directories.
    pub temporary_dir: Option<&'a Path>,
    /// Serve HTTP on localhost, unless there is a file or the node runs in the image.
    pub web_ui: bool,
    /// Serve the schema registry, on port 8081 unless a setting or a free `port` says otherwise.
    pub schema_registry: bool,
    /// Use the defaults for development.
    pub dev: bool,
    /// Keep the members of groups that a debugger has stopped.
    pub breakpoints: bool,
    /// The folder that a new cluster loads.
    pub seed: Option<&'a str>,
    /// Load it again if it has changed.
    pub reseed: bool,
    /// USER:PASSWORD of an added listener with SASL_SSL.
    pub sasl_ssl: Option<&'a str>,
    /// The port of an added listener for clients in Docker Desktop.
    pub docker_port: Option<u16>,
    /// For a command that advertises nothing: do not check that the computer's name resolves.
    pub skips_lookup: bool,
    /// A test library has chosen the flags. They are only defaults, and no warning names them.
    pub is_of_library: bool,
}

impl Flags<'_> {
    /// As [`Config::load`], with these flags.
    pub fn load(self, sources: &Sources) -> Result<Config, ConfigError> {
        let mut config = Config::load_with(sources, self, Path::new("/"))?;
        if self.is_of_library {
            // All settings of a test have this origin.
            for warning in &mut config.warnings {
                *warning = warning
                    .replace(&format!("{OVERRIDE}: "), "")
                    .replace(&format!(" ({OVERRIDE})"), "");
            }
        }
        Ok(config)
    }

    pub(crate) fn apply(self, gathered: &mut Gathered) -> Result<(), ConfigError> {
        let Gathered { settings, warnings, .. } = gathered;
        if let Some(port) = self.port {
            if self.fixed_address.is_some()
                && let Some(other) = settings.get(LISTENERS)
            {
                return Err(conflict("a fixed port", LISTENERS, &other.origin));
            }
            if settings.contains_key(LISTENERS) && !self.is_of_library {
                warnings.push(format!(
                    "--port has no effect: {LISTENERS} ({OVERRIDE}) takes precedence"
                ));
            }
            set_port(settings, port, self.fixed_address)?;
        }
        if self.dev {
            enable(settings, keys::OTTLA_DEV_ENABLE.name, "--dev");
        }
        if self.breakpoints {
            enable(settings, keys::OTTLA_BREAKPOINTS_ENABLE.name, "--breakpoints");
        }
        if self.reseed {
            enable(settings, keys::OTTLA_SEED_RELOAD_ENABLE.name, "--reseed");
        }
        self.set_values(settings)?;
        let log_dirs = keys::LOG_DIRS.name;
        let is_overridden = settings.get(log_dirs).is_some_and(|it| it.origin == OVERRIDE);
        let (flag, directory) = match (self.data_dir, self.temporary_dir) {
            (Some(_), _) if is_overridden => {
                return Err(conflict("--data-dir", log_dirs, OVERRIDE));
            }
            (Some(directory), _) => ("--data-dir", directory),
            (None, Some(directory)) if !is_overridden => (TEMPORARY, directory),
            (None, Some(_)) if self.is_of_library => return Ok(()),
            (None, Some(_)) => {
                warnings.push(format!("--temporary has no effect: the data is in {log_dirs} ({OVERRIDE}), and stays there"));
                return Ok(());
            }
            (None, None) => return Ok(()),
        };
        let text = as_log_dir(flag, directory)?;
        // A metadata log that outlives its partitions, or belongs to others, does damage.
        let metadata = keys::METADATA_LOG_DIR.name;
        if let Some(other) = settings.get(metadata).filter(|it| it.origin != OVERRIDE) {
            return Err(conflict(flag, metadata, &other.origin));
        }
        if self.is_of_library && settings.remove(keys::LOG_DIR.name).is_some() {
            warnings.push(format!(
                "log.dir has no effect: the data is temporary, unless {log_dirs} is set"
            ));
        }
        if settings.contains_key(metadata) && self.data_dir.is_none() {
            let subject = if self.is_of_library { "The broker" } else { flag };
            warnings.push(format!("{subject} does not remove {metadata} ({OVERRIDE})"));
        }
        for (key, other) in [log_dirs, keys::LOG_DIR.name].map(|key| (key, settings.get(key))) {
            warnings.extend(
                other.map(|it| {
                    format!("{key} ({}) has no effect: {flag} takes precedence", it.origin)
                }),
            );
        }
        settings.insert(log_dirs.to_owned(), Given { text: text.into(), origin: flag.into() });
        Ok(())
    }

    /// Gives the schema registry its default listener if `--schema-registry` or a seed asks for a
    /// registry, and returns true if it did. An empty listener turns off the registry of a seed.
    pub(crate) fn add_registry(self, settings: &mut GivenSettings) -> bool {
        let key = keys::OTTLA_SCHEMA_REGISTRY_LISTENER.name;
        let given = settings.get(key);
        let origin = match settings.get(keys::OTTLA_SEED_DIR.name) {
            _ if self.schema_registry && given.is_none_or(|it| it.text.is_empty()) => {
                "--schema-registry".to_owned()
            }
            Some(seed) if given.is_none() && crate::seed::has_schemas(seed.text.trim()) => {
                seed.origin.clone()
            }
            _ => return false,
        };
        let text = if self.port == Some(0) { "127.0.0.1:0" } else { REGISTRY_ADDRESS };
        settings.insert(key.into(), Given { text: text.into(), origin });
        true
    }

    /// Refuses a `--host` that would have no effect, since the image listens on all addresses.
    pub(crate) fn check_host_in_image(self) -> Result<(), ConfigError> {
        if self.host.is_none_or(str::is_empty) {
            return Ok(());
        }
        let reason = "--host cannot choose an address in Ottla's image; set listeners instead";
        Err(ConfigError::Conflict(reason.to_owned()))
    }

    /// The flags that stand for one setting each.
    fn set_values(self, settings: &mut GivenSettings) -> Result<(), ConfigError> {
        let docker_port = self.docker_port.map(|port| port.to_string());
        for (flag, key, text) in [
            ("--seed", keys::OTTLA_SEED_DIR.name, self.seed),
            ("--sasl-ssl", keys::OTTLA_SASL_SSL_LOGIN.name, self.sasl_ssl),
            ("--docker-port", keys::OTTLA_DOCKER_PORT.name, docker_port.as_deref()),
        ] {
            let Some(text) = text else { continue };
            let given = Given { text: text.into(), origin: flag.into() };
            if settings.insert(key.into(), given).is_some_and(|it| it.origin == OVERRIDE) {
                return Err(conflict(flag, key, OVERRIDE));
            }
        }
        Ok(())
    }

    /// For the completed settings of a node without a file.
    pub(crate) fn add_web_ui(self, settings: &mut GivenSettings) {
        if !self.web_ui {
            return;
        }
        let listeners = settings.get(LISTENERS).map_or("", |it| &it.text);
        // A broker on a free port is one of a test, and leaves the known port to others.
        let is_free = self.is_of_library
            || self.fixed_address.is_some()
            || entries(listeners).next().is_some_and(|it| it.ends_with(":0"))
            || entries(listeners).any(|it| it.ends_with(":9404"));
        let address = if is_free { "127.0.0.1:0" } else { "127.0.0.1:9404" };
        let key = keys::OTTLA_HTTP_LISTENER.name.to_owned();
        settings.entry(key).or_insert_with(|| without_file::implied(address));
        if may_write_unasked(|name| Some(&settings.get(name)?.text)) {
            let key = keys::OTTLA_HTTP_VIEW_WRITE_ENABLE.name.to_owned();
            settings.entry(key).or_insert_with(|| without_file::implied("true"));
        }
    }
}

/// Moves the registry's default listener to loopback if all of the broker's listeners are there. A
/// user who accepts only local Kafka clients does not expect other computers to reach the schemas.
pub(crate) fn keep_registry_local(settings: &mut GivenSettings) {
    let is_local = |listener: &str| {
        listener.split_once("://").is_some_and(|(_, address)| is_loopback(address))
    };
    let listeners =
        Vec::from_iter(entries(settings.get(LISTENERS).map_or("", |given| &given.text)));
    if !listeners.is_empty()
        && listeners.into_iter().all(is_local)
        && let Some(registry) = settings.get_mut(keys::OTTLA_SCHEMA_REGISTRY_LISTENER.name)
        && registry.text == REGISTRY_ADDRESS
    {
        // A listener on `localhost` binds both 127.0.0.1 and ::1.
        registry.text = format!("localhost{REGISTRY_ADDRESS}");
    }
}

/// Returns true if the host in `HOST:PORT` is a loopback address.
fn is_loopback(address: &str) -> bool {
    HostPort::parse(address).is_some_and(|HostPort(host, _)| private::is_loopback(host))
}

/// True if changes in the web UI give nobody more than the port for clients does: only this host
/// reaches the page, no proxy or other registry is named, and each client may do everything.
#[doc(hidden)]
pub fn may_write_unasked<'s>(setting: impl Fn(&str) -> Option<&'s String>) -> bool {
    let text = |name| setting(name).map_or("", |it| it.trim());
    let others = [
        keys::AUTHORIZER_CLASS_NAME.name,
        keys::OTTLA_HTTP_ALLOWED_HOSTS.name,
        keys::OTTLA_HTTP_VIEW_SCHEMA_REGISTRY_URL.name,
    ];
    is_loopback(text(keys::OTTLA_HTTP_LISTENER.name))
        && others.into_iter().all(|name| text(name).is_empty())
}

/// A path as the value of `log.dirs`. That is a list whose entries are trimmed, so with some paths the
/// data would be elsewhere.
pub fn as_log_dir<'p>(flag: &str, directory: &'p Path) -> Result<&'p str, ConfigError> {
    directory.to_str().filter(|text| entries(text).eq([*text])).ok_or_else(|| {
        ConfigError::Conflict(format!(
            "{flag}: the path {directory:?} must be UTF-8, without commas and outer blanks"
        ))
    })
}

/// As any flag, it takes precedence over file and variables. An override can turn it off, which is how
/// `ottla run` gets Kafka's timers.
fn enable(settings: &mut GivenSettings, key: &str, flag: &str) {
    if settings.get(key).is_none_or(|it| it.origin != OVERRIDE) {
        settings.insert(key.into(), Given { text: "true".into(), origin: flag.into() });
    }
}

fn set_port(
    settings: &mut GivenSettings,
    port: u16,
    fixed_address: Option<&str>,
) -> Result<(), ConfigError> {
    let quorum =
        [keys::CONTROLLER_QUORUM_VOTERS.name, keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name];
    for key in [LISTENERS].into_iter().chain(quorum) {
        // Test libraries always ask for a free port, and pass the settings of a test as overrides.
        if let Some(other) = settings.get(key).filter(|it| port != 0 || it.origin != OVERRIDE) {
            return Err(conflict("--port", key, &other.origin));
        }
    }
    // Clients would be sent to the broker for which the variable is meant.
    if let Some(other) = settings.get(ADVERTISED).filter(|it| it.origin != OVERRIDE)
        && !entries(&other.text).any(|it| it.ends_with(&format!(":{port}")))
    {
        return Err(conflict("--port", ADVERTISED, &other.origin));
    }
    let host = if port == 0 { "127.0.0.1" } else { "" };
    let address = fixed_address.map_or_else(|| format!("{host}:{port}"), str::to_owned);
    let text = format!("PLAINTEXT://{address},CONTROLLER://127.0.0.1:0");
    settings.entry(LISTENERS.to_owned()).or_insert_with(|| Given { text, origin: PORT.into() });
    Ok(())
}

pub(crate) fn conflict(flag: &str, key: &str, origin: &str) -> ConfigError {
    ConfigError::Conflict(format!(
        "{flag} cannot be used with {key} ({origin}); remove one of them"
    ))
}

/// True for a variable that changes the settings of a node. In a test, it is meant for the application.
pub fn is_setting_variable(name: &str) -> bool {
    name.starts_with("KAFKA_")
        || ["CLUSTER_ID", super::images::variables::IMAGE].contains(&name)
        || java_options::is_read(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    type Pairs<'a> = &'a [(&'a str, &'a str)];

    fn load(flags: Flags<'_>, env: Pairs<'_>, overrides: Pairs<'_>) -> Result<Config, String> {
        let owned = |all: Pairs<'_>| all.iter().map(|it| (it.0.into(), it.1.into())).collect();
        let sources = Sources { file: None, env: owned(env), overrides: owned(overrides) };
        flags.load(&sources).map_err(|error| error.to_string())
    }

    #[test]
    fn a_node_of_a_temporary_cluster_is_temporary_only_with_all_its_data_there() {
        let is_temporary = |overrides: Pairs<'_>| {
            load(Flags::default(), &[(TEMPORARY_CLUSTER, "/t")], overrides).unwrap().is_temporary()
        };
        assert!(is_temporary(&[("log.dirs", "/t/node-1")]));
        assert!(!is_temporary(&[("log.dirs", "/t/node-1,/t/../data")]));
        assert!(!is_temporary(&[("log.dirs", "/t/node-1"), ("metadata.log.dir", "/data")]));
    }

    #[test]
    fn the_registry_is_on_loopback_if_all_listeners_are() {
        let registry = |env: Pairs<'_>, overrides: Pairs<'_>| {
            let flags = Flags { schema_registry: true, skips_lookup: true, ..Flags::default() };
            load(flags, env, overrides).unwrap().get(keys::OTTLA_SCHEMA_REGISTRY_LISTENER).unwrap()
        };
        let local = ("listeners", "PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093");
        for (listeners, expected) in [
            (local.1, "localhost:8081"),
            ("PLAINTEXT://localhost:9092, CONTROLLER://[::1]:9093", "localhost:8081"),
            ("PLAINTEXT://:9092,CONTROLLER://127.0.0.1:9093", ":8081"),
            ("PLAINTEXT://127.0.0.1:9092,CONTROLLER://10.0.0.1:9093", ":8081"),
        ] {
            assert_eq!(registry(&[], &[("listeners", listeners)]), expected, "{listeners}");
        }
        assert_eq!(registry(&[], &[]), ":8081");
        assert_eq!(registry(&[], &[local, ("ottla.schema.registry.listener", ":8081")]), ":8081");
        assert_eq!(registry(&[("OTTLA_IMAGE", "true")], &[local]), ":8081");
    }

    #[test]
    fn a_port_is_refused_beside_listeners_except_a_free_one_beside_an_override() {
        let port = |port| Flags { port: Some(port), ..Flags::default() };
        let config = load(port(9192), &[], &[]).unwrap();
        assert_eq!(config.node().advertised_listeners[0].to_string(), "PLAINTEXT://localhost:9192");
        assert_eq!(config.node().controller_listeners[0].port, 0);
        let given = [("listeners", "PLAINTEXT://:7")];
        assert_eq!(load(port(0), &[], &given).unwrap().node().listeners[0].port, 7);
        assert!(load(port(9192), &[], &given).unwrap_err().contains("listeners (--override)"));
        let error = load(port(0), &[("KAFKA_LISTENERS", "PLAINTEXT://:7")], &[]).unwrap_err();
        assert!(error.contains("KAFKA_LISTENERS"), "{error}");
        let advertised = [("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://host:9092")];
        assert!(load(port(9192), &advertised, &[]).is_err());
        assert!(load(port(9092), &advertised, &[]).is_ok());
    }

    #[test]
    fn a_broker_on_a_free_port_takes_no_known_one_for_its_controller() {
        let controller = |listeners| {
            let config = load(Flags::default(), &[], &[("listeners", listeners)]).unwrap();
            config.node().controller_listeners[0].port
        };
        assert_eq!(controller("PLAINTEXT://127.0.0.1:0"), 0);
        assert_eq!(controller("PLAINTEXT://:9092,PLAINTEXT_HOST://:0"), 9093);
    }

    #[test]
    fn all_data_is_in_the_named_directory_or_the_start_fails() {
        let at = |path: &'static str| Flags { data_dir: Some(path.as_ref()), ..Flags::default() };
        let config = load(at("my data"), &[("KAFKA_LOG_DIRS", "/other")], &[]).unwrap();
        assert_eq!(config.node().log_dirs, [Path::new("my data")]);
        for path in ["a,b", "a,", " a", ""] {
            assert!(load(at(path), &[], &[]).unwrap_err().contains("commas"), "{path:?}");
        }
        assert!(load(at("a"), &[], &[("log.dirs", "b")]).is_err());
        assert!(load(at("a"), &[("KAFKA_METADATA_LOG_DIR", "b")], &[]).is_err());
    }

    #[test]
    fn no_warning_names_a_flag_that_a_library_has_written() {
        let temporary_dir = Some("/t".as_ref());
        let flags = Flags { port: Some(0), temporary_dir, is_of_library: true, ..Flags::default() };
        let warnings = |key, value| load(flags, &[], &[(key, value)]).unwrap().warnings().to_vec();
        assert_eq!(warnings("listeners", "PLAINTEXT://:7"), [""; 0]);
        assert_eq!(warnings("log.dirs", "/d"), [""; 0]);
        for key in ["log.dir", "metadata.log.dir", "port"] {
            let [warning] = &warnings(key, "/d")[..] else { panic!("{key}") };
            assert!(warning.contains(key) && !warning.contains("--"), "{warning}");
        }
    }

    #[test]
    fn what_has_no_effect_is_named() {
        let flags = Flags { port: Some(0), temporary_dir: Some("/t".as_ref()), ..Flags::default() };
        let cases: [(Pairs<'_>, Pairs<'_>, &str); 7] = [
            (&[], &[("listeners", "PLAINTEXT://:7")], "--port has no effect"),
            (&[], &[("log.dirs", "/d")], "--temporary has no effect"),
            (&[], &[("log.dir", "/d")], "log.dir (--override) has no effect"),
            (&[], &[("metadata.log.dir", "/d")], "does not remove"),
            (&[("KAFKA_LOG_DIRS", "/d")], &[], "KAFKA_LOG_DIRS) has no effect"),
            (&[("OTTLA_CREATE_TOPICS", "t")], &[], "is KAFKA_OTTLA_CREATE_TOPICS"),
            (&[("OTTLA_NUM_PARTITIONS", "3")], &[], "is KAFKA_NUM_PARTITIONS"),
        ];
        for (env, overrides, expected) in cases {
            let config = load(flags, env, overrides).unwrap();
            assert!(config.warnings().iter().any(|it| it.contains(expected)), "{expected}");
        }
        let of_others = [("OTTLA_BINARY", "ottla"), ("OTTLA_PORT", "tcp://10.0.0.1:9092")];
        assert_eq!(load(flags, &of_others, &[]).unwrap().warnings(), [""; 0]);
    }

    #[test]
    fn only_the_program_has_a_web_ui_by_default() {
        let address = |web_ui, port, overrides| {
            let config = load(Flags { web_ui, port, ..Flags::default() }, &[], overrides).unwrap();
            config.get(keys::OTTLA_HTTP_LISTENER)
        };
        assert_eq!(address(false, None, &[]), None);
        assert_eq!(address(true, Some(9192), &[]).unwrap(), "127.0.0.1:9404");
        assert_eq!(address(true, Some(0), &[]).unwrap(), "127.0.0.1:0");
        assert_eq!(address(true, Some(9404), &[]).unwrap(), "127.0.0.1:0");
        assert_eq!(address(true, None, &[("ottla.http.listener", ":80")]).unwrap(), ":80");
    }

    #[test]
    fn the_web_ui_can_write_by_default_only_where_each_client_can() {
        let writes = |web_ui, overrides| {
            let config = load(Flags { web_ui, ..Flags::default() }, &[], overrides).unwrap();
            config.get(keys::OTTLA_HTTP_VIEW_WRITE_ENABLE)
        };
        assert!(writes(true, &[]) && writes(true, &[("ottla.http.listener", "[::1]:80")]));
        assert!(!writes(false, &[]));
        for setting in &[
            [("ottla.http.view.write.enable", "false")],
            [("ottla.http.listener", ":9404")],
            [("ottla.http.listener", "0.0.0.0:9404")],
            [("ottla.http.allowed.hosts", "ui.example.com")],
            [("ottla.http.view.schema.registry.url", "http://localhost:1")],
            [("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")],
        ] {
            assert!(!writes(true, setting), "{setting:?}");
        }
    }
}
