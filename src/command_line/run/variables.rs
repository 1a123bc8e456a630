//! The environment of the command.

use std::{fs, io};

use ottla_config::explanation;
use ottla_tools::enclosing_run::TemporaryBroker;

use super::broker::Ready;
use super::options::Options;
use super::spring;
use crate::node::sasl_ssl::SaslSsl;

const SERVERS: [&str; 4] = [
    "OTTLA_BOOTSTRAP_SERVER",
    // Quarkus.
    "KAFKA_BOOTSTRAP_SERVERS",
    "SPRING_KAFKA_BOOTSTRAP_SERVERS",
    // Spring Boot prefers this spelling, so an inherited value would win over the usual one.
    "SPRING_KAFKA_BOOTSTRAPSERVERS",
];

const REGISTRY: [&str; 4] = [
    "OTTLA_SCHEMA_REGISTRY",
    "SCHEMA_REGISTRY_URL",
    "SPRING_KAFKA_PROPERTIES_SCHEMA_REGISTRY_URL",
    // Quarkus.
    "MP_MESSAGING_CONNECTOR_SMALLRYE_KAFKA_SCHEMA_REGISTRY_URL",
];

const HTTP: &str = "OTTLA_FAULTS_URL";

/// The variables that are added or replaced.
pub fn for_command(
    options: &Options,
    ready: &Ready,
    http: Option<&str>,
) -> io::Result<Vec<(String, String)>> {
    let mut all = Vec::from(SERVERS.map(|name| (name, ready.servers())));
    // The tools refuse an empty value. Without any, `ottla faults reset` could reach another broker.
    all.push((HTTP, http.unwrap_or_default()));
    if let Some(url) = &ready.schema_registry {
        all.extend(REGISTRY.map(|name| (name, url.as_str())));
        all.extend(options.registry_variables.iter().map(|name| (name.as_str(), url.as_str())));
    }
    let mut all = Vec::from_iter(all.into_iter().map(|(name, value)| (name.into(), value.into())));
    if let Some(listener) = &ready.sasl_ssl {
        all.extend(of_sasl_ssl(listener));
        // Only on request: a variable hides the application's own value, and cannot fall back to it.
        if options.spring {
            all.extend(of_spring(listener, ready.schema_registry.is_some())?);
        }
    }
    all.extend(options.variables.iter().map(|name| (name.clone(), ready.servers().to_owned())));
    let mut servers = vec![ready.bootstrap_servers.clone(), ready.servers().to_owned()];
    servers.extend(options.chosen_ports().map(|port| format!("localhost:{port}")));
    let broker = TemporaryBroker {
        servers: servers.join(","),
        registry: ready.schema_registry.clone(),
        http: http.map(str::to_owned),
        has_custom_security: options.has_custom_security(),
    };
    all.push(broker.variable()?);
    Ok(all)
}

fn of_sasl_ssl(listener: &SaslSsl) -> [(String, String); 5] {
    let truststore = listener.truststore_file();
    let files = [
        ("OTTLA_COMMAND_CONFIG", &listener.java_file),
        ("OTTLA_SASL_SSL_CA_FILE", &listener.ca_file),
        ("OTTLA_SASL_SSL_TRUSTSTORE_FILE", &truststore),
        ("OTTLA_SASL_SSL_JAVA_FILE", &listener.java_file),
        ("OTTLA_SASL_SSL_LIBRDKAFKA_FILE", &listener.librdkafka_file),
    ];
    // They were read from JSON, so they are UTF-8.
    files.map(|(name, path)| (name.into(), path.display().to_string()))
}

fn of_spring(listener: &SaslSsl, has_registry: bool) -> io::Result<Vec<(String, String)>> {
    // Only the broker knows the login, since an override can take it from a file or a variable.
    let settings = fs::read_to_string(&listener.librdkafka_file)?;
    let value = |key| settings.lines().find_map(|line| line.strip_prefix(key)).unwrap_or_default();
    let user = value("sasl.username=");
    let password = value("sasl.password=");
    let mut all =
        spring::for_clients(&listener.truststore_file().to_string_lossy(), user, password);
    if has_registry {
        all.extend(spring::for_registry(user, password));
    }
    Ok(all)
}

/// A warning about the variables that the user may have meant for the broker. Others, such as
/// `KAFKA_TOPIC`, are plainly the application's.
pub fn ignored_settings(options: &Options) -> Option<String> {
    let is_setting = |name: &str| name == "KAFKA_CREATE_TOPICS" || explanation::find(name).is_ok();
    // As in `${env:NAME}`.
    let is_used = |name: &str| options.overrides.iter().any(|it| it.1.contains(name));
    let all = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let names =
        Vec::from_iter(all.filter(|it| it.starts_with("KAFKA_") && is_setting(it) && !is_used(it)));
    (!names.is_empty()).then(|| {
        format!("Only the command gets {}. For the broker, use --override.", names.join(", "))
    })
}
