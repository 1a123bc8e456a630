//! Tells the user which Kafka setting to write in place of one of Spring's keys. `[P]`
//!
//! Spring's keys are not translated, because their values depend on profiles, placeholders and the class path.

const PREFIXES: [&str; 2] = ["spring.kafka.", "spring.cloud.stream.kafka.binder."];
const CLIENTS: [&str; 4] = ["producer.", "consumer.", "admin.", "streams."];

/// Returns a sentence to add to the message about an unused key, if the key is one of Spring's.
pub fn advice(key: &str) -> Option<String> {
    if key == "spring" {
        return Some(
            "The file looks like Spring's YAML. Write Kafka's settings as lines of KEY=VALUE, such as \
             bootstrap.servers=HOST:PORT."
                .to_owned(),
        );
    }
    let name = kafka_name(key)?;
    let path =
        if name.ends_with(".location") { ", with a path without file: or classpath:" } else { "" };
    Some(format!("In place of Spring's key, write {name}{path}."))
}

/// Returns Kafka's name for one of Spring's keys. The first line of Spring's YAML stands for the address.
pub fn kafka_name(key: &str) -> Option<String> {
    if key == "spring" {
        return Some("bootstrap.servers".to_owned());
    }
    let rest = PREFIXES.iter().find_map(|it| key.strip_prefix(it))?;
    let rest = CLIENTS.iter().find_map(|it| rest.strip_prefix(it)).unwrap_or(rest);
    let name = match rest.strip_prefix("properties").or_else(|| rest.strip_prefix("configuration"))
    {
        Some(name) => name.trim_matches(['.', '[', ']']).to_owned(),
        None => match rest {
            "brokers" | "bootstrap-servers" | "bootstrapServers" => "bootstrap.servers".to_owned(),
            "client-id" | "security.protocol" => rest.replace('-', "."),
            _ if rest.starts_with("jaas.") => "sasl.jaas.config".to_owned(),
            _ if rest.starts_with("ssl.") && rest != "ssl.bundle" => {
                rest.replace("-store", "store").replace('-', ".")
            }
            _ => return None,
        },
    };
    Some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_a_connection_get_kafkas_names() {
        for (key, name) in [
            ("spring.kafka.producer.bootstrap-servers", "write bootstrap.servers."),
            ("spring.kafka.properties[sasl.mechanism]", "write sasl.mechanism."),
            ("spring.kafka.ssl.trust-store-location", "write ssl.truststore.location, with a path"),
            (
                "spring.cloud.stream.kafka.binder.configuration.sasl.jaas.config",
                "write sasl.jaas.config.",
            ),
        ] {
            assert!(advice(key).unwrap().contains(name), "{key}");
        }
        assert_eq!(advice("spring.kafka.listener.concurrency"), None);
    }
}
