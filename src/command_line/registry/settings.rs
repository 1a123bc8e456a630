//! The settings of Confluent's registry, from a file, its image's variables, and options.
//!
//! Each key that is read has an effect, and the others get a warning. Those that would restrict access
//! in a way that is not built in keep the registry from starting.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::ClientSettings;
use ottla_config::images::variables::Variables;
use ottla_config::private::USE_HOST_FLAG;
use ottla_config::providers::resolve_properties;
use ottla_config::{Sources, java_options, keys};
use ottla_http::registry::{BROKER_TIMEOUT, CLIENT_ID, Cors, PasswordFile, Standalone};
use ottla_network::SocketSettings;
use ottla_registry::{Defaults, Level, TopicSettings};
use ottla_security::sasl::jaas;
use ottla_security::tls::{ServerTls, java_option};
use ottla_system::properties;
use ottla_types::{HostPort, SortedSet};

const VARIABLE_PREFIX: &str = "SCHEMA_REGISTRY_";
const CLIENT_PREFIX: &str = "kafkastore.";
const SERVERS: &str = "kafkastore.bootstrap.servers";
/// Those below [`CLIENT_PREFIX`] that are not for the client.
const TOPIC: &str = "kafkastore.topic";
const REPLICATION_FACTOR: &str = "kafkastore.topic.replication.factor";
const INIT_TIMEOUT: &str = "kafkastore.init.timeout.ms";
/// Has no effect, since the registry repeats its requests itself.
const API_TIMEOUT: &str = "kafkastore.default.api.timeout.ms";

/// Java classes that authenticate or authorize requests.
const PLUGINS: [&str; 5] = [
    "resource.extension.class",
    "resource.extension.classes",
    "schema.registry.resource.extension.class",
    "rest.servlet.initializor.classes",
    "confluent.schema.registry.authorizer.class",
];

/// The client's name for a setting that is passed on to it.
fn client_key(key: &str) -> Option<&str> {
    let is_own = [TOPIC, REPLICATION_FACTOR, INIT_TIMEOUT, API_TIMEOUT].contains(&key);
    key.strip_prefix(CLIENT_PREFIX).filter(|_| !is_own)
}

pub struct Settings {
    values: BTreeMap<String, String>,
    /// The variables, with the registry's Java options in the place of Kafka's.
    env: Vec<(String, String)>,
    read: RefCell<SortedSet<String>>,
    /// With a file or in the image, the registry has Confluent's defaults.
    has_confluents_defaults: bool,
    /// The value of `--host`.
    host: Option<String>,
    /// By line of the file.
    pub path_warnings: Vec<(usize, String)>,
}

fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|error| format!("Cannot read {}: {error}", path.display()))
}

impl Settings {
    pub fn load(sources: &Sources) -> Result<Self, String> {
        let file = sources.file.as_deref().map(read_file).transpose()?.unwrap_or_default();
        let text = properties::decode(&file);
        let path_warnings = properties::path_warnings(&text);
        let file = properties::parse(&text);
        let mut values = BTreeMap::from_iter(file.into_iter().map(|it| (it.key, it.value)));
        let mut options = String::new();
        for (name, value) in &sources.env {
            match name.strip_prefix(VARIABLE_PREFIX) {
                Some(name) if name.ends_with("OPTS") => options += &format!(" {value}"),
                // Kubernetes and Docker set these for a service named schema-registry.
                Some(name) if name.starts_with("PORT_") || name.starts_with("SERVICE_") => {}
                Some("PORT") if value.contains("://") => {}
                Some(name) => {
                    let key = name.to_lowercase().replace('_', ".").replace("...", "-");
                    values.insert(key.replace("..", "_"), value.clone());
                }
                None if name == "KAFKA_OPTS" => options.insert_str(0, value),
                None => {}
            }
        }
        values.extend(sources.overrides.iter().cloned());
        resolve_properties(&mut values, &sources.env).map_err(|error| error.to_string())?;
        let mut env = sources.env.clone();
        env.retain(|(name, _)| name != "KAFKA_OPTS");
        env.push(("KAFKA_OPTS".to_owned(), options));
        let has_confluents_defaults = sources.file.is_some() || Variables(&env).is_in_image();
        let read = RefCell::default();
        Ok(Self { values, env, read, has_confluents_defaults, host: None, path_warnings })
    }

    /// Adds the value of `--host`.
    pub fn with_host(self, host: Option<String>) -> Result<Self, String> {
        if host.is_some() && self.text("listeners").is_some() {
            return Err("--host cannot be used with listeners; remove one of them".to_owned());
        }
        Ok(Self { host, ..self })
    }

    /// Returns the settings that decide who can reach the registry.
    pub fn socket(&self) -> SocketSettings {
        let is_private = !self.has_confluents_defaults
            && self.host.is_none()
            && self.text("listeners").is_none();
        SocketSettings {
            private: is_private.then_some(USE_HOST_FLAG),
            adds_loopback: self.host.is_some(),
            ..SocketSettings::default()
        }
    }

    /// False if these are the settings of something else, such as a broker.
    pub fn are_of_registry(&self) -> bool {
        self.text(SERVERS).is_some()
    }

    fn text(&self, key: &str) -> Option<&str> {
        self.read.borrow_mut().insert(key.to_owned());
        self.values.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    fn list(&self, key: &str, default: &str) -> Vec<String> {
        let items = self.text(key).unwrap_or(default).split(',').map(str::trim);
        items.filter(|item| !item.is_empty()).map(str::to_owned).collect()
    }

    fn parsed<T: FromStr>(&self, key: &str, default: T) -> Result<T, String> {
        let Some(text) = self.text(key) else { return Ok(default) };
        text.to_lowercase()
            .parse()
            .map_err(|_| format!("Invalid value {text} for configuration {key}"))
    }

    /// Returns the keys that have no effect. Call it last.
    pub fn unread(&self) -> impl Iterator<Item = String> + use<> {
        let read = self.read.borrow();
        let keys = self.values.keys().filter(|it| !read.contains(*it) && client_key(it).is_none());
        Vec::from_iter(keys.cloned()).into_iter()
    }

    /// With warnings.
    pub fn client(&self) -> Result<(ClientSettings, Vec<String>), String> {
        let servers = self.text(SERVERS).ok_or_else(|| {
            format!(
                "Name the brokers in {SERVERS} or {VARIABLE_PREFIX}KAFKASTORE_BOOTSTRAP_SERVERS"
            )
        })?;
        let protocol = self.text("kafkastore.security.protocol").unwrap_or("PLAINTEXT");
        // The list can have each broker with several protocols. Other prefixes are names of listeners.
        let fits = |server: &&str| match server.trim().split_once("://") {
            Some((it @ ("PLAINTEXT" | "SSL" | "SASL_PLAINTEXT" | "SASL_SSL"), _)) => {
                it.eq_ignore_ascii_case(protocol)
            }
            _ => !server.trim().is_empty(),
        };
        let servers = Vec::from_iter(servers.split(',').filter(fits)).join(",");
        if servers.is_empty() {
            return Err(format!(
                "{SERVERS} has no address for kafkastore.security.protocol={protocol}"
            ));
        }
        let mut all =
            vec![("request.timeout.ms".to_owned(), BROKER_TIMEOUT.as_millis().to_string())];
        let given = self.values.iter();
        all.extend(given.filter_map(|(key, value)| Some((client_key(key)?.into(), value.clone()))));
        let (client, warnings) =
            ottla_tools::client_settings(&all, &self.env, &servers, CLIENT_ID)?;
        let with_prefix =
            |it: &String| it.replace("the setting ", &format!("the setting {CLIENT_PREFIX}"));
        Ok((client, warnings.iter().map(with_prefix).collect()))
    }

    pub fn topic(&self) -> Result<TopicSettings, String> {
        Ok(TopicSettings {
            name: self.text(TOPIC).unwrap_or("_schemas").to_owned(),
            replication_factor: self.parsed(REPLICATION_FACTOR, 3)?,
            accepts_fewer_replicas: true,
            group: self.text("schema.registry.group.id").unwrap_or("schema-registry").to_owned(),
            local_broker: None,
        })
    }

    /// The image's wait for a broker, and the registry's own for the topic.
    pub fn start_timeout(&self) -> Result<Duration, String> {
        let for_broker = Duration::from_secs(self.parsed::<u32>("cub.kafka.timeout", 40)?.into());
        Ok(for_broker + Duration::from_millis(self.parsed::<u32>(INIT_TIMEOUT, 60_000)?.into()))
    }

    pub fn defaults(&self) -> Result<Defaults, String> {
        let name = self
            .text("avro.compatibility.level")
            .or_else(|| self.text("schema.compatibility.level"));
        let level = name.map_or_else(|| Some(Defaults::default().level), Level::from_name);
        let unknown =
            || format!("schema.compatibility.level must be one of {}", Level::NAMES.join(", "));
        Ok(Defaults {
            level: level.ok_or_else(unknown)?,
            is_mode_mutable: self.parsed("mode.mutability", true)?,
        })
    }

    /// Host and port of each, and whether it has TLS. There is at least one.
    pub fn listeners(&self) -> Result<Vec<(String, u16, bool)>, String> {
        let urls = self.list("listeners", "");
        if urls.is_empty() {
            return Ok(vec![(
                self.host.clone().unwrap_or_default(),
                self.parsed("port", 8081)?,
                false,
            )]);
        }
        let parse = |url: &str| {
            let (scheme, address) = url.split_once("://")?;
            let HostPort(host, port) = HostPort::parse(address.trim_end_matches('/'))?;
            let has_tls = scheme.eq_ignore_ascii_case("https");
            // Java takes this for all addresses, those of IPv6 too.
            let host = if host == "0.0.0.0" { "" } else { host };
            (has_tls || scheme.eq_ignore_ascii_case("http"))
                .then(|| (host.to_owned(), port, has_tls))
        };
        let malformed = |url| format!("listeners has {url}, which is not http(s)://HOST:PORT");
        urls.iter().map(|url| parse(url).ok_or_else(|| malformed(url))).collect()
    }

    pub fn tls(&self) -> Result<Arc<ServerTls>, String> {
        let own =
            |key: &str| self.text(&format!("listener.name.https.{key}")).or_else(|| self.text(key));
        let client_auth = own("ssl.client.authentication").or_else(|| own("ssl.client.auth"));
        let client_auth = client_auth
            .map(|it| it.to_lowercase().replace("true", "required").replace("false", "none"));
        let lookup = |key: &str| match java_option(key) {
            Some(name) => java_options::property(&self.env, name),
            None if key == "ssl.client.auth" => client_auth.clone(),
            None => own(key).map(str::to_owned),
        };
        // Stores are recognised by their contents.
        let _ = (own("ssl.keystore.type"), own("ssl.truststore.type"));
        ServerTls::new(&lookup).map(Arc::new).map_err(|error| error.to_string())
    }

    pub fn access(&self) -> Result<Standalone, String> {
        if let Some(key) = PLUGINS.into_iter().find(|key| self.text(key).is_some()) {
            return Err(format!(
                "{key} names a Java plugin, which Ottla cannot run. Remove it, unless it protects the registry"
            ));
        }
        let users = match self.text("authentication.method").map(str::to_uppercase).as_deref() {
            None | Some("NONE") => None,
            Some("BASIC") => Some(self.users()?),
            Some(_) => return Err("authentication.method must be NONE or BASIC".to_owned()),
        };
        Ok(Standalone {
            users,
            open_paths: self.list("authentication.skip.paths", ""),
            hosts: [self.list("host.name", ""), self.list("ottla.http.allowed.hosts", "")].concat(),
            checks_host: self
                .parsed(keys::OTTLA_HTTP_HOST_CHECK_ENABLE.name, !self.has_confluents_defaults)?,
            cors: Cors {
                origins: self.list("access.control.allow.origin", ""),
                methods: self.list("access.control.allow.methods", "GET,POST,HEAD"),
                headers: self.list(
                    "access.control.allow.headers",
                    "X-Requested-With,Content-Type,Accept,Origin",
                ),
            },
        })
    }

    fn users(&self) -> Result<PasswordFile, String> {
        let java = |name: &str| java_options::property(&self.env, name);
        let (Some(path), Some(realm)) =
            (java(java_options::JAAS_FILE), self.text("authentication.realm"))
        else {
            return Err(format!(
                "authentication.method=BASIC needs authentication.realm, and -D{}=FILE in \
                 {VARIABLE_PREFIX}OPTS",
                java_options::JAAS_FILE
            ));
        };
        let bytes = read_file(path.as_ref())?;
        let sections =
            jaas::parse_file(&bytes, &java).map_err(|error| format!("{path}: {error}"))?;
        let file = match sections.get(realm).map(Vec::as_slice) {
            Some([entry]) if entry.module.ends_with(".PropertyFileLoginModule") => {
                entry.options.get("file")
            }
            _ => None,
        };
        let file = file.ok_or_else(|| {
            format!("{path} needs a section {realm} with one PropertyFileLoginModule and its file")
        })?;
        let users = PasswordFile::parse(
            &read_file(file.as_ref())?,
            &self.list("authentication.roles", "*"),
        );
        users.map_err(|reason| format!("{file}: {reason}"))
    }
}
