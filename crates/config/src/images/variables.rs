//! Translates the variables of each image family to Kafka's keys. `[P]`
//!
//! Most follow one rule, in `key_of_variable`. The others are in `ALIASES`. Those whose value is a
//! command need a shell, so the image's start script runs them.

use ottla_system::properties;
use ottla_types::{JavaTrim as _, Sort as _};

use super::DEFAULT_CLUSTER_ID;
use crate::sources::{Given, GivenSettings};
use crate::{holds_credentials, keys};

/// Set by Ottla's image.
pub const IMAGE: &str = "OTTLA_IMAGE";

/// The names of the cluster id: of Apache, Confluent and Debezium; of Bitnami since 4.0 and before.
const CLUSTER_IDS: [&str; 3] = ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

/// wurstmeister's: each of its characters separates topics.
const TOPIC_SEPARATOR: &str = "KAFKA_CREATE_TOPICS_SEPARATOR";

/// Variables with names of their own. They count in the image, where nothing else sets their key.
const ALIASES: [(&str, &str); 9] = [
    // Debezium
    ("NODE_ID", "node.id"),
    ("BROKER_ID", "node.id"),
    ("NODE_ROLE", "process.roles"),
    ("HOST_NAME", "host.name"),
    ("ADVERTISED_HOST_NAME", "advertised.host.name"),
    ("ADVERTISED_PORT", "advertised.port"),
    ("ZOOKEEPER_CONNECT", "zookeeper.connect"),
    ("CREATE_TOPICS", keys::OTTLA_CREATE_TOPICS.name),
    // Spotify's image and those made from it, together with `ADVERTISED_PORT`.
    ("ADVERTISED_HOST", "advertised.host.name"),
];

/// Bitnami's older names, which mean nothing to other images.
const BITNAMI_ALIASES: [(&str, &str); 4] = [
    ("KAFKA_LOGS_DIRS", "log.dirs"),
    ("KAFKA_SEGMENT_BYTES", "log.segment.bytes"),
    ("KAFKA_MAX_MESSAGE_BYTES", "message.max.bytes"),
    ("KAFKA_PORT_NUMBER", "port"),
];

/// The environment of a node.
#[derive(Clone, Copy, Debug)]
pub struct Variables<'e>(pub &'e [(String, String)]);

impl<'e> Variables<'e> {
    /// The value of a variable, unless it is blank.
    pub fn get(self, name: &str) -> Option<&'e str> {
        self.untrimmed(name).map(str::java_trim).filter(|value| !value.is_empty())
    }

    fn untrimmed(self, name: &str) -> Option<&'e str> {
        self.0.iter().rfind(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    /// True in Ottla's image.
    pub fn is_in_image(self) -> bool {
        self.get(IMAGE).is_some()
    }

    /// True if a variable is one that only Bitnami's image reads.
    fn is_for_bitnami(self) -> bool {
        self.have_bitnamis_prefix() || self.get("ALLOW_PLAINTEXT_LISTENER").is_some()
    }

    /// True if a variable begins with `KAFKA_CFG_`.
    pub fn have_bitnamis_prefix(self) -> bool {
        self.0.iter().any(|(name, _)| name.starts_with("KAFKA_CFG_"))
    }

    /// True for the variables of Bitnami's and Debezium's images, which listen on 9092 whatever they
    /// advertise. Only those count that files for other images do not carry along by mistake.
    pub fn have_fixed_port(self) -> bool {
        let names =
            ["KAFKA_CFG_ADVERTISED_LISTENERS", "KAFKA_CFG_ZOOKEEPER_CONNECT", "ZOOKEEPER_CONNECT"];
        names.iter().any(|name| self.get(name).is_some())
            || self.get("NODE_ROLE").and_then(roles).is_some()
    }

    /// The cluster id under any of its names. The image's own value comes last.
    pub fn cluster_id(self, has_file: bool) -> Option<&'e str> {
        let names = CLUSTER_IDS.into_iter().filter(|name| self.counts(name, has_file));
        names.filter_map(|name| self.get(name)).min_by_key(|id| *id == DEFAULT_CLUSTER_ID)
    }

    /// Kafka's quick start sets `KAFKA_CLUSTER_ID` for the format tool. That must not make a server
    /// format a directory whose disk is not mounted.
    fn counts(self, cluster_id: &str, has_file: bool) -> bool {
        cluster_id == "CLUSTER_ID" || !has_file || self.is_in_image()
    }

    /// The characters that separate topics, if not commas do.
    pub fn topic_separators(self) -> Option<Vec<char>> {
        let text = self.untrimmed(TOPIC_SEPARATOR).filter(|text| !text.is_empty())?;
        Some(text.replace("\\n", "\n").chars().collect())
    }

    /// The settings, of which later ones take precedence. In the image, `KAFKA_X` does over
    /// `KAFKA_CFG_X` whatever their order, as in Bitnami's.
    pub fn settings(self, has_file: bool, warnings: &mut Vec<String>) -> Vec<(String, Given)> {
        let unused = |name: &&str| self.get(name).is_some() && !self.counts(name, has_file);
        for name in CLUSTER_IDS.into_iter().filter(unused) {
            warnings.push(format!("environment {name} has no effect with a properties file"));
        }
        for (name, _) in self.0 {
            let Some(rest) = name.strip_prefix("OTTLA_") else { continue };
            let is_key = |meant: &String| {
                key_of_variable(meant)
                    .is_some_and(|key| crate::table().get(crate::Scope::Broker, &key).is_some())
            };
            if let Some(meant) =
                [name, rest].map(|it| format!("KAFKA_{it}")).into_iter().find(is_key)
            {
                warnings.push(format!(
                    "environment {name} has no effect: the setting's variable is {meant}"
                ));
            }
        }
        let mut all: Vec<_> = self.0.iter().filter(|it| it.0.starts_with("KAFKA_")).collect();
        if self.is_in_image() {
            all.order_by_key(|(name, _)| !name.starts_with("KAFKA_CFG_"));
        }
        for (index, (name, value)) in all.iter().enumerate() {
            let other = match name.strip_prefix("KAFKA_CFG_") {
                Some(rest) => format!("KAFKA_{rest}"),
                None => name.replacen("KAFKA_", "KAFKA_CFG_", 1),
            };
            if all[index..].iter().any(|it| it.0 == other && it.1.java_trim() != value.java_trim())
            {
                warnings
                    .push(format!("environment {name} has no effect: {other} takes precedence"));
            }
        }
        all.into_iter().flat_map(from_variable).collect()
    }

    /// Adds the settings of the variables that do not follow the rule.
    pub fn add_aliases(self, settings: &mut GivenSettings, warnings: &mut Vec<String>) {
        let of_bitnami: &[_] = if self.is_for_bitnami() { &BITNAMI_ALIASES } else { &[] };
        for &(name, key) in ALIASES.iter().chain(of_bitnami) {
            let value = self.get(name);
            let value = if name == "NODE_ROLE" { value.and_then(roles) } else { value };
            let Some(text) = value else { continue };
            let origin = format!("environment {name}");
            // A file of variables that several services share can have it for another one.
            if key == "node.id" && text.parse::<i32>().is_err() {
                warnings.push(format!("{origin} has no effect: it is not a number"));
                continue;
            }
            settings.retain(|_, given| given.origin != origin);
            let former_name = settings.get(keys::BROKER_ID.name).filter(|_| key == "node.id");
            match settings.get(key).or(former_name) {
                None => drop(settings.insert(key.to_owned(), Given { text: text.into(), origin })),
                Some(other) if other.text.java_trim() == text => {}
                Some(other) => warnings
                    .push(format!("{origin} has no effect: {} takes precedence", other.origin)),
            }
        }
    }
}

/// `process.roles` for Debezium's `NODE_ROLE`. Other values are meant for another program.
fn roles(role: &str) -> Option<&str> {
    match role {
        "combined" => Some("broker,controller"),
        "broker" | "controller" => Some(role),
        _ => None,
    }
}

/// Variables of Kafka's images that concern the Java process and are not settings.
const NOT_SETTINGS: [&str; 12] = [
    "KAFKA_VERSION",
    "KAFKA_HOME",
    "KAFKA_HEAP_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_LOG4J_ROOT_LOGLEVEL",
    "KAFKA_LOG4J_LOGGERS",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_JMX_HOSTNAME",
];

/// Kafka's images write each variable as a line of `server.properties`. So backslashes mean what
/// they mean there, and a line break begins another setting.
fn from_variable((name, value): &(String, String)) -> Vec<(String, Given)> {
    let Some(key) = key_of_variable(name) else { return Vec::new() };
    let origin = format!("environment {name}");
    // wurstmeister's image reads it itself, and its manual has a topic on each line.
    if name == "KAFKA_CREATE_TOPICS" {
        return vec![(key, Given { text: value.replace("\\\n", ""), origin })];
    }
    // The further lines of a private key or a login module must not be taken for keys and shown.
    let line = match holds_credentials(&key) {
        true => {
            let lines = value.trim_end().lines();
            let join =
                |line: &str| format!("{line}{}\n", if line.ends_with('\\') { "" } else { "\\n\\" });
            format!("{key}={}", lines.map(join).collect::<String>())
        }
        false => format!("{key}={value}"),
    };
    let properties = properties::parse(&line).into_iter();
    properties.map(|p| (p.key, Given { text: p.value, origin: origin.clone() })).collect()
}

/// The key for a variable, by the rule of Kafka's images: after `KAFKA_` (or `KAFKA_CFG_`, as in
/// other images), in lower case, `_` is a dot, `__` an underscore, `___` a dash.
pub fn key_of_variable(name: &str) -> Option<String> {
    if NOT_SETTINGS.contains(&name) || CLUSTER_IDS.contains(&name) || name == TOPIC_SEPARATOR {
        return None;
    }
    if name == "KAFKA_CREATE_TOPICS" {
        return Some(keys::OTTLA_CREATE_TOPICS.name.to_owned());
    }
    let rest = name.strip_prefix("KAFKA_CFG_").or_else(|| name.strip_prefix("KAFKA_"))?;
    let dotted = rest.to_lowercase().replace('_', ".");
    let key = dotted.replace("...", "-").replace("..", "_");
    // Bitnami's image knows these two names of listeners.
    if name.starts_with("KAFKA_CFG_LISTENER_NAME_SASL_") {
        let key = key.replacen("name.sasl.ssl.", "name.sasl_ssl.", 1);
        return Some(key.replacen("name.sasl.plaintext.", "name.sasl_plaintext.", 1));
    }
    (!key.is_empty()).then_some(key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, Sources};

    #[test]
    fn names_of_variables_are_converted_to_keys() {
        let key = |name| key_of_variable(name);
        assert_eq!(key("KAFKA_LOG_DIRS").as_deref(), Some("log.dirs"));
        assert_eq!(key("KAFKA_CFG_LOG_DIRS").as_deref(), Some("log.dirs"));
        assert_eq!(key("KAFKA_CREATE_TOPICS").as_deref(), Some("ottla.create.topics"));
        assert_eq!(key("KAFKA_A__B___C").as_deref(), Some("a_b-c"));
        assert_eq!(key("KAFKA_HEAP_OPTS"), None);
        assert_eq!(key("PATH"), None);
        assert_eq!(key("KAFKA_"), None);
        assert_eq!(
            key("KAFKA_LISTENER_NAME_SECURE_SCRAM-SHA-256_SASL_JAAS_CONFIG").as_deref(),
            Some("listener.name.secure.scram-sha-256.sasl.jaas.config")
        );
        assert_eq!(
            key("KAFKA_CFG_LISTENER_NAME_SASL_SSL_PLAIN_SASL_JAAS_CONFIG").as_deref(),
            Some("listener.name.sasl_ssl.plain.sasl.jaas.config")
        );
    }

    #[test]
    fn all_lines_of_a_secret_are_its_value() {
        let value = "Module required\n  a=b \\\n  c=d;\n".to_owned();
        let variable = ("KAFKA_LISTENER_NAME_A_PLAIN_SASL_JAAS_CONFIG".to_owned(), value);
        let settings = from_variable(&variable);
        let texts: Vec<_> = settings.iter().map(|(_, given)| given.text.trim()).collect();
        assert_eq!(texts, ["Module required\na=b c=d;"]);
    }

    #[test]
    fn a_variable_is_a_line_of_the_properties_file() {
        let read = |value: &str| {
            let variable = ("KAFKA_BROKER_RACK".to_owned(), value.to_owned());
            let texts = from_variable(&variable).into_iter().map(|(key, given)| (key, given.text));
            texts.collect::<Vec<_>>()
        };
        let rack = |text: &str| ("broker.rack".to_owned(), text.to_owned());
        assert_eq!(read("\"a b\"\n"), [rack("\"a b\"")]);
        assert_eq!(read("a\\\n  b\\tc"), [rack("ab\tc")]);
        assert_eq!(read("a\nnode.id=3"), [rack("a"), ("node.id".to_owned(), "3".to_owned())]);
        assert_eq!(read(""), [rack("")]);
    }

    /// The compose files of `docs/migrate/from-an-image.md`, as they are after the change.
    #[test]
    fn variables_for_other_images_are_accepted() {
        let page = include_str!("../../../../docs/migrate/from-an-image.md");
        let examples = page.split("```diff\n").skip(1).filter_map(|rest| rest.split("```").next());
        let mut count = 0;
        for example in examples {
            let variables =
                example.lines().filter(|line| !line.starts_with('-')).filter_map(|line| {
                    let (name, value) =
                        line.trim_matches(['+', '-', ' ']).split_once([':', '='])?;
                    let is_variable = name.starts_with("KAFKA_") || name == "CLUSTER_ID";
                    is_variable.then(|| (name.to_owned(), value.trim().to_owned()))
                });
            let mut env: Vec<_> = variables.collect();
            count += env.len();
            env.push((IMAGE.to_owned(), "true".to_owned()));
            let (sources, root) = (Sources { env, ..Sources::default() }, tempfile::tempdir());
            let config = Config::load_under(&sources, root.unwrap().path()).unwrap();
            assert_eq!(config.warnings(), Vec::<String>::new(), "{example}");
        }
        assert!(count > 10);
    }
}
