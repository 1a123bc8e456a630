//! Kafka's client settings, as the tools read them from files and options.
//!
//! Each key that is read has an effect, and `unused.rs` decides what happens to the others. The addresses
//! among the settings are those that the command's target has chosen.

pub mod keys;
pub mod librdkafka;
mod msk;
pub mod property;
mod spring;
mod unused;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::consumer::{Assignor, FetchSettings, GroupProtocol, GroupSettings, Reset};
use ottla_client::producer::{MAX_IDEMPOTENT_IN_FLIGHT, Partitioner, ProducerSettings};
use ottla_client::share_consumer::ShareSettings;
use ottla_client::{Address, Client, ClientSettings, READ_ONLY_SETTING};
use ottla_config::group::duration_millis;
use ottla_config::listeners::SecurityProtocol;
use ottla_config::listeners::SecurityProtocol::{Plaintext, SaslPlaintext, SaslSsl, Ssl};
use ottla_config::providers::resolve_properties;
use ottla_config::{Sources, java_options};
use ottla_network::client::Security;
use ottla_records::compression::{Codec, Compression};
use ottla_security::sasl::{ClientLogin, strimzi_warnings};
use ottla_security::tls::{ClientTls, java_option, java_warnings};
use ottla_system::sys::clock::SystemClock;
use ottla_types::{HostPort, JavaTrim as _, SortedMap, SortedSet};

use self::librdkafka::Translated;
use self::property::{Property, Source};
use crate::progress::Messages;
use crate::target::{CONFIG_VARIABLE, CONTROLLERS_SETTING, REGISTRY_SETTING, SERVERS_SETTING};
use crate::{Failure, NO_BROKER_ADVICE, Properties, Spelling, label, zookeeper};

pub const DEFAULT_PORT: u16 = 9092;
/// The setting behind `--map-address`.
pub const ADDRESS_MAP: &str = "ottla.address.map";

/// Settings of consumers that Kafka refuses in a share group, where the group's own settings apply.
const NOT_FOR_SHARE_GROUPS: [&str; 10] = [
    "auto.offset.reset",
    "enable.auto.commit",
    "group.instance.id",
    "isolation.level",
    "partition.assignment.strategy",
    "interceptor.classes",
    "session.timeout.ms",
    "heartbeat.interval.ms",
    "group.protocol",
    "group.remote.assignor",
];

/// Settings, and which of them were read.
#[derive(Clone)]
pub struct ClientConfig {
    /// With the values of config providers.
    properties: BTreeMap<String, String>,
    /// What librdkafka's settings give for keys that `properties` lacks.
    translated: SortedMap<String, Translated>,
    /// This says where each key of `properties` comes from.
    sources: SortedMap<String, Source>,
    /// These addresses are left out of `properties`; see [`Source::Withheld`].
    withheld: Vec<Property>,
    /// These are the URLs in a file's `schema.registry.url`, even if something overrides them.
    pub registry_of_file: Option<String>,
    /// True if the command has set up a connection to a schema registry.
    pub calls_registry: bool,
    /// An option has replaced the value that `-X` has given to this key.
    overridden: Option<String>,
    /// Why a config provider has failed.
    unresolved: Option<String>,
    read: RefCell<SortedSet<String>>,
    /// These remarks leave the result right. They are notes in Ottla's own commands.
    pub warnings: Vec<String>,
    /// These settings cannot be followed. Ottla's own commands refuse them, and others only warn.
    pub unusable: Vec<String>,
    /// The variables, for Java's options.
    pub env: Vec<(String, String)>,
}

/// Text for a message. With these characters it may be several settings that ran together, a piece
/// of a JAAS entry, or a URL with a password.
pub fn unless_secret(text: &str) -> &str {
    if text.contains(['=', '@', ';']) { "[hidden]" } else { text }
}

fn invalid(key: &str, value: &str, reason: &str) -> Failure {
    let value = unless_secret(value);
    Failure::Message(format!("Invalid value {value} for configuration {key}: {reason}"))
}

/// Returns true for a setting of the connection to a schema registry.
pub fn is_for_registry(key: &str) -> bool {
    ["schema.registry.", "basic.auth.", "bearer.auth."].iter().any(|start| key.starts_with(start))
}

/// The name of a Java class without its package.
pub fn simple_name(class: &str) -> &str {
    class.rsplit('.').next().unwrap_or_default().java_trim()
}

fn says_read_only(properties: &BTreeMap<String, String>) -> bool {
    properties.get(READ_ONLY_SETTING).and_then(|it| boolean(it.java_trim())) == Some(true)
}

impl ClientConfig {
    /// Collects the settings. If a key is given more than once, the last value wins, except that
    /// nothing undoes `ottla.read.only=true`.
    pub fn new(given: &Properties) -> Self {
        let mut properties = BTreeMap::new();
        let mut sources = SortedMap::new();
        let mut withheld = Vec::new();
        let mut overridden = None;
        for property in given {
            if property.source == Source::Withheld {
                withheld.push(property.clone());
            } else if property.key != READ_ONLY_SETTING || !says_read_only(&properties) {
                let Property { key, value, source } = property.clone();
                let earlier = properties.insert(key.clone(), value);
                let was_typed = sources.insert(key.clone(), source) == Some(Source::Typed);
                if was_typed
                    && source == Source::Command
                    && earlier.as_ref() != Some(&property.value)
                {
                    overridden = Some(key);
                }
            }
        }
        let env = Sources::from_process(None, Vec::new()).env;
        let is_of_file =
            |it: &&Property| it.source.file().is_some() || it.source == Source::Withheld;
        let urls = given.iter().filter(is_of_file).rfind(|it| it.key == REGISTRY_SETTING);
        let registry_of_file =
            urls.map(|it| it.value.clone()).filter(|it| !it.java_trim().is_empty());
        let unresolved = resolve_properties(&mut properties, &env).err().map(|it| it.to_string());
        let mut translated = librdkafka::translate(&mut properties);
        // A variable wins over librdkafka's keys, as Java's keys do.
        if java_options::property(&env, "java.security.auth.login.config").is_some() {
            translated.remove(librdkafka::JAAS);
        }
        Self {
            properties,
            translated,
            sources,
            withheld,
            registry_of_file,
            calls_registry: false,
            overridden,
            unresolved,
            read: RefCell::default(),
            warnings: Vec::new(),
            unusable: Vec::new(),
            env,
        }
    }

    pub fn text(&self, key: &str) -> Option<&str> {
        self.read.borrow_mut().insert(key.to_owned());
        if let Some(Translated { value, sources }) = self.translated.get(key) {
            self.read.borrow_mut().extend(sources.iter().cloned());
            return Some(value.java_trim());
        }
        self.properties.get(key).map(|value| value.java_trim())
    }

    /// Returns where a setting comes from.
    pub fn source(&self, key: &str) -> Source {
        self.sources.get(key).copied().unwrap_or(Source::Command)
    }

    /// Returns true if any setting comes from there.
    pub fn has_source(&self, source: Source) -> bool {
        self.sources.values().any(|it| *it == source)
    }

    /// Returns the address with this key that is kept from the command.
    pub fn withheld(&self, key: &str) -> Option<&str> {
        self.withheld.iter().find(|it| it.key == key).map(|it| it.value.as_str())
    }

    /// Returns the bootstrap servers for a message.
    pub fn servers_text(&self) -> String {
        ottla_formats::escape::visible(unless_secret(self.servers().0))
    }

    /// Returns the bootstrap servers, and true if they are controllers.
    fn servers(&self) -> (&str, bool) {
        match self.source(CONTROLLERS_SETTING) {
            Source::Option => (self.text(CONTROLLERS_SETTING).unwrap_or_default(), true),
            _ => (self.text(SERVERS_SETTING).unwrap_or_default(), false),
        }
    }

    /// Returns why the command has no credentials, if it leaves out the file of the variable.
    pub fn withheld_file_note(&self) -> Option<String> {
        let servers =
            ottla_formats::escape::visible(unless_secret(self.withheld(SERVERS_SETTING)?));
        Some(format!(
            "The file of {CONFIG_VARIABLE} is not used, because its credentials are for {servers}. \
             To use it for {}, pass it with --command-config.",
            self.servers_text()
        ))
    }

    /// Removes the settings that come from a file and whose key matches. If there were any, it
    /// returns how messages refer to that file.
    pub fn remove_from_file(&mut self, matches: fn(&str) -> bool) -> Option<&'static str> {
        let mut file = None;
        for (key, source) in self.sources.iter() {
            if source.file().is_some() && matches(key) && self.properties.remove(key).is_some() {
                file = source.file();
            }
        }
        let properties = &self.properties;
        self.translated.retain(|key, translated| {
            !matches(key) || translated.sources.iter().all(|key| properties.contains_key(key))
        });
        file
    }

    fn number<N: FromStr + PartialOrd + std::fmt::Display>(
        &self,
        key: &'static str,
        min: N,
        default: N,
    ) -> Result<N, Failure> {
        let Some(text) = self.text(key) else { return Ok(default) };
        let number = text.parse().ok().filter(|number| *number >= min);
        number.ok_or_else(|| invalid(key, text, &format!("Not a number of at least {min}")))
    }

    fn millis(&self, key: &'static str, default: Duration) -> Result<Duration, Failure> {
        let millis = self.number(key, 0, i64::try_from(default.as_millis()).unwrap_or(i64::MAX))?;
        Ok(Duration::from_millis(millis.unsigned_abs()))
    }

    fn choice<T: Copy>(
        &self,
        key: &'static str,
        choices: &[(&str, T)],
    ) -> Result<Option<T>, Failure> {
        let Some(text) = self.text(key) else { return Ok(None) };
        let chosen = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(text));
        chosen.map(|(_, value)| Some(*value)).ok_or_else(|| {
            let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
            invalid(key, text, &format!("String must be one of: {}", names.join(", ")))
        })
    }

    /// Returns the value of a boolean setting, or `None` if it is not set.
    pub fn flag(&self, key: &'static str) -> Result<Option<bool>, Failure> {
        let Some(text) = self.text(key) else { return Ok(None) };
        boolean(text)
            .map(Some)
            .ok_or_else(|| invalid(key, text, "String must be one of: true, false"))
    }

    /// Returns true if nothing may be changed. It fails for an unknown `ottla.*` setting, which may be
    /// a misspelling of that protection.
    pub fn is_read_only(&self) -> Result<bool, Failure> {
        // `add-controller` takes the file of a node.
        let is_of_node = self.properties.contains_key("process.roles");
        let mut all = self.properties.keys();
        all.try_for_each(|key| match is_of_node && ottla_config::ignored::is_known(key) {
            true => Ok(()),
            false => keys::check_own(key),
        })?;
        Ok(self.flag(READ_ONLY_SETTING)? == Some(true))
    }

    /// Makes these settings read-only, because other settings of the same command are.
    pub fn make_read_only(&mut self) {
        self.properties.insert(READ_ONLY_SETTING.to_owned(), true.to_string());
    }

    /// Reads `linger.ms`, which can have a fraction, as in librdkafka.
    fn linger(&self, default: Duration) -> Result<Duration, Failure> {
        const KEY: &str = "linger.ms";
        self.millis(KEY, default).or_else(|error| {
            let millis = self.text(KEY).and_then(|text| text.parse::<f32>().ok());
            // librdkafka has the same upper limit.
            let millis = millis.filter(|millis| (0.0..=900_000.0).contains(millis)).ok_or(error)?;
            Ok(Duration::from_micros((millis * 1000.0) as u64))
        })
    }

    /// Reads `delivery.timeout.ms`. As in librdkafka, 0 means that there is no limit.
    fn delivery_timeout(&self, default: Duration) -> Result<Duration, Failure> {
        let timeout = self.millis("delivery.timeout.ms", default)?;
        Ok(if timeout.is_zero() { Duration::from_millis(i64::MAX.unsigned_abs()) } else { timeout })
    }

    /// The settings of a producer; `usual` has those that are not given.
    pub fn producer(&mut self, usual: &ProducerSettings) -> Result<ProducerSettings, Failure> {
        let acks = self.choice("acks", &[("all", -1), ("-1", -1), ("0", 0), ("1", 1)])?;
        let max_block = self.millis("default.api.timeout.ms", usual.max_block)?;
        let in_flight = "max.in.flight.requests.per.connection";
        let mut settings = ProducerSettings {
            acks: acks.unwrap_or(usual.acks),
            is_idempotent: false,
            transactional_id: None,
            transaction_timeout: usual.transaction_timeout,
            partitioner: self.partitioner()?,
            compression: self.compression()?,
            batch_size: self.number("batch.size", 0, usual.batch_size)?,
            linger: self.linger(usual.linger)?,
            buffer_memory: self.number("buffer.memory", 0, usual.buffer_memory)?,
            max_request_size: self.number("max.request.size", 0, usual.max_request_size)?,
            max_in_flight: self.number(in_flight, 1, usual.max_in_flight)?,
            retries: self.number("retries", 0, usual.retries)?,
            retry_backoff: self.millis("retry.backoff.ms", usual.retry_backoff)?,
            request_timeout: self.millis("request.timeout.ms", usual.request_timeout)?,
            delivery_timeout: self.delivery_timeout(usual.delivery_timeout)?,
            max_block: self.millis("max.block.ms", max_block)?,
            metadata_max_age: self.millis("metadata.max.age.ms", usual.metadata_max_age)?,
        };
        let wanted = self.flag("enable.idempotence")?;
        if wanted == Some(true) && settings.acks != -1 {
            return Err(Failure::message("enable.idempotence=true needs acks=all."));
        }
        settings.is_idempotent = wanted != Some(false) && settings.acks == -1;
        if settings.is_idempotent && settings.max_in_flight > MAX_IDEMPOTENT_IN_FLIGHT {
            settings.max_in_flight = MAX_IDEMPOTENT_IN_FLIGHT;
            self.warnings.push(format!("{in_flight} is at most 5 with enable.idempotence."));
        }
        Ok(settings)
    }

    /// Adds the settings of transactions, for tools that commit them.
    pub fn transactions(&self, settings: &mut ProducerSettings) -> Result<(), Failure> {
        let Some(id) = self.text("transactional.id") else { return Ok(()) };
        if !settings.is_idempotent {
            return Err(Failure::message(
                "transactional.id needs acks=all and enable.idempotence.",
            ));
        }
        settings.transactional_id = Some(id.to_owned());
        settings.transaction_timeout =
            self.millis("transaction.timeout.ms", settings.transaction_timeout)?;
        Ok(())
    }

    fn partitioner(&self) -> Result<Partitioner, Failure> {
        let class = self.text("partitioner.class").unwrap_or_default();
        // The last two were removed in Kafka 4.0; older files name them.
        match simple_name(class) {
            "" if self.flag("partitioner.ignore.keys")? == Some(true) => {
                Ok(Partitioner::IgnoreKeys)
            }
            "RoundRobinPartitioner" => Ok(Partitioner::RoundRobin),
            "" | "DefaultPartitioner" => Ok(Partitioner::Default),
            "UniformStickyPartitioner" => Ok(Partitioner::IgnoreKeys),
            _ => Err(invalid("partitioner.class", class, "Only Kafka's own classes are built in")),
        }
    }

    fn compression(&self) -> Result<Compression, Failure> {
        let codecs = Codec::ALL.map(|codec| (codec.name(), codec));
        let codec = self.choice("compression.type", &codecs)?.unwrap_or_default();
        let (key, levels) = match codec {
            Codec::Gzip => ("compression.gzip.level", -1..=9),
            Codec::Zstd => ("compression.zstd.level", -131_072..=22),
            _ => return Ok(Compression::of(codec)),
        };
        let level = self.text(key).map(|text| {
            let level = text.parse().ok().filter(|level| levels.contains(level));
            level.ok_or_else(|| invalid(key, text, "Not a level of this codec"))
        });
        Ok(Compression { codec, level: level.transpose()? })
    }

    /// How a consumer reads; `usual` has the settings that are not given.
    pub fn fetching(&self, usual: &FetchSettings) -> Result<FetchSettings, Failure> {
        let levels = [("read_committed", true), ("read_uncommitted", false)];
        let partition_max = "max.partition.fetch.bytes";
        let creates_topics = self.flag("allow.auto.create.topics")?;
        Ok(FetchSettings {
            reset: self.text("auto.offset.reset").map_or(Ok(usual.reset), reset)?,
            read_committed: self.choice("isolation.level", &levels)?.unwrap_or(false),
            min_bytes: self.number("fetch.min.bytes", 0, usual.min_bytes)?,
            max_bytes: self.number("fetch.max.bytes", 0, usual.max_bytes)?,
            partition_max_bytes: self.number(partition_max, 0, usual.partition_max_bytes)?,
            max_wait: self.millis("fetch.max.wait.ms", usual.max_wait)?,
            metadata_max_age: self.millis("metadata.max.age.ms", usual.metadata_max_age)?,
            creates_topics: creates_topics.unwrap_or(usual.creates_topics),
        })
    }

    /// How a consumer takes part in the group `group.id`, if one is named.
    pub fn group(&mut self) -> Result<Option<GroupSettings>, Failure> {
        let Some(id) = self.text("group.id") else { return Ok(None) };
        let usual = GroupSettings::new(id);
        let protocols = [("classic", false), ("consumer", true)];
        let is_classic = self.choice("group.protocol", &protocols)? != Some(true);
        let auto_commit = match self.flag("enable.auto.commit")? {
            Some(false) => None,
            _ => {
                Some(self.millis("auto.commit.interval.ms", usual.auto_commit.unwrap_or_default())?)
            }
        };
        let mut settings = GroupSettings {
            instance_id: self.text("group.instance.id").map(str::to_owned),
            rebalance_timeout: self.millis("max.poll.interval.ms", usual.rebalance_timeout)?,
            auto_commit,
            ..usual
        };
        if is_classic {
            settings.session_timeout = self.millis("session.timeout.ms", usual.session_timeout)?;
            let heartbeat = usual.heartbeat_interval.min(settings.session_timeout / 3);
            settings.heartbeat_interval = self.millis("heartbeat.interval.ms", heartbeat)?;
            let assignors = self.assignors();
            if !assignors.is_empty() {
                settings.assignors = assignors;
            }
        } else {
            let assignor = self.text("group.remote.assignor").map(str::to_owned);
            settings.protocol = GroupProtocol::Consumer(assignor);
        }
        Ok(Some(settings))
    }

    /// How a member of the share group `group.id` reads.
    pub fn sharing(&self) -> Result<ShareSettings, Failure> {
        let refused = NOT_FOR_SHARE_GROUPS.into_iter().filter(|key| self.text(key).is_some());
        let refused = Vec::from_iter(refused).join(", ");
        if !refused.is_empty() {
            return Err(Failure::Message(format!(
                "{refused} cannot be set when using a share group."
            )));
        }
        let usual = ShareSettings::new(self.text("group.id").unwrap_or_default());
        let modes = [("batch_optimized", false), ("record_limit", true)];
        let creates_topics = self.flag("allow.auto.create.topics")?;
        Ok(ShareSettings {
            max_records: self.number("max.poll.records", 1, usual.max_records)?,
            limits_records: self.choice("share.acquire.mode", &modes)?.unwrap_or(false),
            min_bytes: self.number("fetch.min.bytes", 0, usual.min_bytes)?,
            max_bytes: self.number("fetch.max.bytes", 0, usual.max_bytes)?,
            max_wait: self.millis("fetch.max.wait.ms", usual.max_wait)?,
            metadata_max_age: self.millis("metadata.max.age.ms", usual.metadata_max_age)?,
            creates_topics: creates_topics.unwrap_or(usual.creates_topics),
            group: usual.group,
        })
    }

    fn assignors(&mut self) -> Vec<Assignor> {
        let classes = self.text("partition.assignment.strategy").unwrap_or_default().to_owned();
        let is_typed = self.source("partition.assignment.strategy") == Source::Typed;
        let mut assignors = Vec::new();
        for class in classes.split(',').map(simple_name).filter(|class| !class.is_empty()) {
            match class.to_ascii_lowercase().as_str() {
                "rangeassignor" | "range" => assignors.push(Assignor::Range),
                "roundrobinassignor" | "roundrobin" => assignors.push(Assignor::RoundRobin),
                "cooperativestickyassignor" | "cooperative-sticky" => {
                    assignors.push(Assignor::CooperativeSticky)
                }
                _ if is_typed => {
                    self.unusable.push(format!("the assignor {class} is not built in."))
                }
                _ => self.warnings.push(format!("{class} is not built in, and has no effect.")),
            }
        }
        assignors
    }

    /// Returns the error of a config provider that has failed.
    pub fn check_providers(&self) -> Result<(), Failure> {
        self.unresolved.as_ref().map_or(Ok(()), |error| Err(Failure::message(error)))
    }

    /// Reads the key stores of the `ssl.*` settings with this prefix.
    pub fn tls(&self, prefix: &str) -> Result<ClientTls, Failure> {
        let lookup = |key: &str| match java_option(key) {
            Some(name) => java_options::property(&self.env, name),
            None => self.text(&format!("{prefix}{key}")).map(str::to_owned),
        };
        // Stores are recognised by their contents, but Kafka's tools need these.
        let types = ["ssl.keystore.type", "ssl.truststore.type"];
        self.read.borrow_mut().extend(types.map(|key| format!("{prefix}{key}")));
        ClientTls::new(&lookup).map_err(|error| Failure::Message(error.to_string()))
    }

    /// For a tool that calls no broker. If the settings also describe the way to one, they are shared
    /// with other tools, and that part gets no notes.
    pub fn skip_connection(&self) {
        let names_servers = matches!(
            self.source(SERVERS_SETTING),
            Source::Typed | Source::NamedFile | Source::VariableFile
        );
        self.text(SERVERS_SETTING);
        if names_servers | self.text("security.protocol").is_some() {
            let is_for_broker = |key: &&String| {
                key.starts_with("ssl.") || key.starts_with("sasl.") || *key == ADDRESS_MAP
            };
            self.read.borrow_mut().extend(self.properties.keys().filter(is_for_broker).cloned());
        }
    }

    /// For a registry whose URL is not known yet, and may or may not need TLS.
    pub fn skip_registry_tls(&self) {
        let keys = self.properties.keys().filter(|key| key.starts_with("schema.registry.ssl."));
        self.read.borrow_mut().extend(keys.cloned());
    }

    /// Reads the key stores and credentials that `security.protocol` calls for.
    pub fn security(&self) -> Result<(SecurityProtocol, Security), Failure> {
        self.security_for(self.properties.get("bootstrap.servers").map_or("", String::as_str))
    }

    fn security_for(&self, servers: &str) -> Result<(SecurityProtocol, Security), Failure> {
        self.check_providers()?;
        let protocols = [Plaintext, Ssl, SaslPlaintext, SaslSsl].map(|it| (it.name(), it));
        let protocol = self.choice("security.protocol", &protocols)?.unwrap_or(Plaintext);
        let mut security = Security::default();
        if matches!(protocol, Ssl | SaslSsl) {
            security.tls = Some(Arc::new(self.tls("")?));
        }
        if matches!(protocol, SaslPlaintext | SaslSsl) {
            security.login = Some(self.login(servers)?);
        }
        Ok((protocol, security))
    }

    fn login(&self, servers: &str) -> Result<ClientLogin, Failure> {
        if let Some(login) = msk::login(self, servers)? {
            return Ok(login);
        }
        let lookup = |key: &str| self.text(key).map(str::to_owned);
        let java = |name: &str| match java_options::property(&self.env, name) {
            // librdkafka has no list of allowed URLs.
            None if name.ends_with(".allowed.urls") && librdkafka::uses_oidc(&self.properties) => {
                lookup("sasl.oauthbearer.token.endpoint.url")
            }
            value => value,
        };
        ClientLogin::for_client(&lookup, &java).map_err(|error| {
            let keys = ["sasl.username", "sasl.password", "sasl.mechanism"].map(|it| self.text(it).is_some());
            match keys {
                [false, false, _] | [true, true, true] => Failure::Message(error.to_string()),
                _ => Failure::message("A login with a password needs sasl.mechanisms, sasl.username and sasl.password."),
            }
        })
    }

    fn address_map(&self) -> Result<SortedMap<Address, Address>, Failure> {
        let mut map = SortedMap::new();
        for entry in self.text(ADDRESS_MAP).unwrap_or_default().split_terminator(',') {
            let sides = entry.split('=').map(|it| addresses(it).unwrap_or_default());
            let sides = Vec::from_iter(sides.map(|it| <[Address; 1]>::try_from(it).ok()));
            let Ok([Some([from]), Some([to])]) = <[_; 2]>::try_from(sides) else {
                return Err(Failure::Message(format!(
                    "--map-address and {ADDRESS_MAP} take HOST:PORT=HOST:PORT, such as kafka-0:9092=localhost:19092."
                )));
            };
            map.insert(from, to);
        }
        Ok(map)
    }

    /// Returns the settings of a client of the target's brokers.
    pub fn connection(&self, id: &str) -> Result<ClientSettings, Failure> {
        let is_read_only = self.is_read_only()?;
        let (servers, controllers) = self.servers();
        let found = match servers.strip_prefix(zookeeper::PREFIX) {
            Some(address) => Some(zookeeper::find_brokers(address, self.security()?.0)?),
            None => None,
        };
        let servers = found.as_deref().unwrap_or(servers);
        let (_, security) = self.security_for(servers)?;
        let request_timeout = self.millis("request.timeout.ms", Duration::from_secs(30))?;
        Ok(ClientSettings {
            bootstrap_servers: addresses(servers)?,
            address_map: self.address_map()?,
            controllers,
            client_id: self.text("client.id").unwrap_or(id).to_owned(),
            request_timeout: request_timeout.max(Duration::from_millis(1)),
            api_timeout: self.millis("default.api.timeout.ms", Duration::from_secs(60))?,
            security,
            local: None,
            is_read_only,
        })
    }

    /// Returns the settings of a client, and collects the remarks about its TLS and SASL.
    pub fn settings(&mut self, client_id: &str) -> Result<ClientSettings, Failure> {
        let settings = self.connection(client_id)?;
        let java = java_options::properties(&self.env);
        if let Some(tls) = &settings.security.tls {
            self.warnings.extend(tls.warnings().into_iter().chain(java_warnings(java.keys())));
        }
        if let Some(login) = &settings.security.login {
            self.warnings.extend_from_slice(login.warnings());
            let values = self.properties.values().map(String::as_str);
            self.warnings.extend(strimzi_warnings(values, java.keys()));
        }
        Ok(settings)
    }

    /// Returns a client for one of Kafka's tools, which connects with its first call. Prints the warnings.
    pub fn client(self, client_id: &str) -> Result<Client, Failure> {
        self.client_for(Spelling::Kafka, client_id)
    }

    /// Does the same for either spelling. Ottla's own commands print notes, or refuse their settings.
    pub fn client_for(mut self, spelling: Spelling, client_id: &str) -> Result<Client, Failure> {
        let settings = self.settings(client_id)?;
        let failure_note = self.withheld_file_note();
        let remarks = match spelling {
            Spelling::Kafka => self.into_warnings(),
            Spelling::Ottla => self.into_notes()?,
        };
        let report = |line: &str| drop(writeln!(Messages(&mut io::stderr()), "{line}"));
        remarks.iter().for_each(|remark| report(&format!("{}: {remark}", label(spelling))));
        let client = Client::new(settings, SystemClock::shared(), Box::new(report));
        client.set_failure_note(failure_note);
        Ok(client.with_no_broker_advice(NO_BROKER_ADVICE))
    }
}

/// Parses a boolean in any of the spellings that Java or librdkafka accepts.
fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "t" | "1" => Some(true),
        "false" | "f" | "0" => Some(false),
        _ => None,
    }
}

/// Adds port 9092 to each host in a list that has no port, as librdkafka does.
///
/// Kafka's tools do not call this for their `--bootstrap-server`, because the originals refuse a
/// host without a port.
pub fn with_default_ports(servers: &str) -> String {
    // The value of `--zookeeper` has a default port of its own.
    if servers.starts_with(zookeeper::PREFIX) {
        return servers.to_owned();
    }
    let with_port = |server: &str| {
        let host = server.split_once("://").map_or(server, |(_, rest)| rest);
        let has_port = host.contains(':') && !host.ends_with(']');
        // A number alone is a port whose host was forgotten.
        let is_host = !host.bytes().all(|byte| byte.is_ascii_digit())
            && HostPort::parse(&format!("{host}:{DEFAULT_PORT}")).is_some();
        if is_host && !has_port { format!("{server}:{DEFAULT_PORT}") } else { server.to_owned() }
    };
    Vec::from_iter(servers.split(is_server_separator).map(with_port)).join(",")
}

fn is_server_separator(c: char) -> bool {
    c == ',' || c.is_whitespace()
}

fn reset(text: &str) -> Result<Reset, Failure> {
    let millis = text.strip_prefix("by_duration:").and_then(duration_millis);
    match (text, millis) {
        ("earliest", _) => Ok(Reset::Earliest),
        ("latest", _) => Ok(Reset::Latest),
        ("none", _) => Ok(Reset::None),
        (_, Some(millis @ 0..)) => Ok(Reset::ByDuration(millis)),
        _ => Err(invalid(
            "auto.offset.reset",
            text,
            "String must be one of: earliest, latest, none, by_duration:PnDTnHnMn.nS",
        )),
    }
}

/// Reads `HOST:PORT,...`. Each can have the name of a listener in front, which means nothing.
pub fn addresses(servers: &str) -> Result<Vec<Address>, Failure> {
    // A comma can be part of a password.
    let has_secret = unless_secret(servers) != servers;
    let servers = servers.split(is_server_separator);
    let address = |server: &str| match HostPort::parse(
        server.split_once("://").map_or(server, |(_, rest)| rest),
    ) {
        Some(HostPort(host, port)) if !host.is_empty() && port != 0 => Ok((host.to_owned(), port)),
        _ => Err(Failure::Message(format!(
            "Invalid url in bootstrap.servers: {}",
            if has_secret { "[hidden]" } else { server }
        ))),
    };
    servers.filter(|server| !server.is_empty()).map(address).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn properties(text: &str) -> Properties {
        crate::pairs(&Vec::from_iter(text.split_whitespace().map(str::to_owned)))
    }

    #[test]
    fn a_list_of_servers_can_have_names_of_listeners_and_spaces() {
        let address = |host: &str, port| (host.to_owned(), port);
        assert_eq!(
            addresses("PLAINTEXT://host:9092, [::1]:1 b:2").unwrap(),
            [address("host", 9092), address("::1", 1), address("b", 2)]
        );
        assert!(addresses("").unwrap().is_empty());
        assert!(addresses("PLAINTEXT://host").is_err());
    }

    #[test]
    fn a_host_without_a_port_gets_kafkas_port() {
        let found = addresses(&with_default_ports("a,SSL://b,c:1,[::1],10.0.0.1"));
        let expected = [("a", 9092), ("b", 9092), ("c", 1), ("::1", 9092), ("10.0.0.1", 9092)];
        assert_eq!(found.unwrap(), expected.map(|(host, port)| (host.to_owned(), port)));
        for wrong in ["9092", "a 9092", "a:", "user@a", "a/b"] {
            assert!(addresses(&with_default_ports(wrong)).is_err(), "{wrong}");
        }
        assert_eq!(with_default_ports(""), "");
    }

    #[test]
    fn a_producer_takes_a_fraction_of_a_millisecond_and_an_unlimited_timeout() {
        let mut config = ClientConfig::new(&properties("linger.ms=0.5 delivery.timeout.ms=0"));
        let settings = config.producer(&ProducerSettings::default()).unwrap();
        assert_eq!(settings.linger, Duration::from_micros(500));
        assert!(settings.delivery_timeout.as_secs() > u32::MAX.into());
    }

    #[test]
    fn settings_have_an_effect_or_a_warning() {
        let properties = properties(
            "acks=1 linger.ms=7 compression.type=zstd compression.zstd.level=9 lingr.ms=1 \
             partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner \
             ssl.key.password=secret transactional.id=a",
        );
        let mut config = ClientConfig::new(&properties);
        let settings = config.producer(&ProducerSettings::default()).unwrap();
        assert_eq!((settings.acks, settings.is_idempotent), (1, false));
        assert_eq!((settings.linger.as_millis(), settings.compression.level), (7, Some(9)));
        assert_eq!(settings.partitioner, Partitioner::RoundRobin);
        let unread = ["lingr.ms", "ssl.key.password", "transactional.id"];
        let warnings = unread.map(|key| format!("the setting {key} has no effect."));
        assert_eq!(config.into_warnings(), warnings);
    }

    #[test]
    fn an_address_of_zookeeper_does_not_get_the_port_of_a_broker() {
        assert_eq!(with_default_ports("zookeeper://a,b"), "zookeeper://a,b");
    }

    #[test]
    fn the_map_of_addresses_has_pairs() {
        let map =
            |text: &str| ClientConfig::new(&vec![Property::new(ADDRESS_MAP, text)]).address_map();
        let found = map("a:1=b:2, [::1]:3 = c:4,a:1=d:5").unwrap();
        assert_eq!((found.len(), found.get(&("a".to_owned(), 1))), (2, Some(&("d".to_owned(), 5))));
        for wrong in ["a:1", "a=b", "a:1=2", "a:1=b:2=c:3", "a:1 b:2=", "="] {
            assert!(map(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn the_keys_in_the_file_of_a_node_get_no_warning() {
        let config = ClientConfig::new(&properties("process.roles=controller node.id=1 nod.id=1"));
        assert_eq!(config.into_warnings(), ["the setting nod.id has no effect."]);
    }

    #[test]
    fn invalid_settings_are_refused() {
        for text in [
            "partitioner.class=com.example.Mine",
            "acks=1 enable.idempotence=true",
            "linger.ms=-1",
            "linger.ms=NaN",
            "enable.idempotence=yes",
            "isolation.level=committed",
            "auto.offset.reset=by_duration:P1M",
        ] {
            let properties = properties(text);
            let mut config = ClientConfig::new(&properties);
            let producer = config.producer(&ProducerSettings::default());
            assert!(producer.is_err() || config.fetching(&FetchSettings::default()).is_err());
        }
        assert_eq!(reset("by_duration:PT1H").unwrap(), Reset::ByDuration(3_600_000));
    }
}
