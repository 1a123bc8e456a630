//! Translates the variables of Kafka's images to keys. `[P]`

use crate::config::keys;
use crate::config::sources::Given;
use crate::properties;

/// Variables of Kafka's images that concern the Java process and are not settings.
const NOT_SETTINGS: [&str; 11] = [
    "KAFKA_VERSION",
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
pub fn from_variable((name, value): &(String, String)) -> Vec<(String, Given)> {
    let Some(key) = key_of_variable(name) else { return Vec::new() };
    let origin = format!("environment {name}");
    let properties = properties::parse(&format!("{key}={value}")).into_iter();
    properties.map(|p| (p.key, Given { text: p.value, origin: origin.clone() })).collect()
}

/// The key for a variable, by the rule of Kafka's images: after `KAFKA_` (or `KAFKA_CFG_`, as in
/// other images), in lower case, `_` is a dot, `__` an underscore, `___` a dash.
fn key_of_variable(name: &str) -> Option<String> {
    if NOT_SETTINGS.contains(&name) {
        return None;
    }
    if name == "KAFKA_CREATE_TOPICS" {
        return Some(keys::OTTLA_CREATE_TOPICS.name.to_owned());
    }
    let rest = name.strip_prefix("KAFKA_CFG_").or_else(|| name.strip_prefix("KAFKA_"))?;
    let dotted = rest.to_lowercase().replace('_', ".");
    let key = dotted.replace("...", "-").replace("..", "_");
    (!key.is_empty()).then_some(key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, Sources};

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

    /// The compose files of `docs/containers.md`, as they are after the change.
    #[test]
    fn variables_for_other_images_are_accepted() {
        let page = include_str!("../../../docs/containers.md");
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
            let env: Vec<_> = variables.collect();
            count += env.len();
            let config = Config::load(Sources { env, ..Sources::default() }).unwrap();
            assert_eq!(config.warnings(), Vec::<String>::new(), "{example}");
        }
        assert!(count > 10);
    }
}
