//! The certificates, users and passwords of Bitnami's image. They fill in what the settings leave
//! open.

use std::collections::BTreeMap;
use std::path::PathBuf;

use ottla_security::sasl::jaas::quote;
use ottla_security::sasl::{Mechanism, ScramHash};

use super::security::{InitialUser, NO_TLS, Translation, read_pem, read_value};
use crate::ConfigError;
use crate::java_options::JAAS_FILE;
use crate::listeners::SecurityProtocol;

const ORIGIN: &str = "as in Bitnami's image";

/// Bitnami's image copies the first directory into the second.
const CONFIG_DIRS: [&str; 2] = ["/bitnami/kafka/config", "/opt/bitnami/kafka/config"];

const TLS_TYPE: &str = "KAFKA_TLS_TYPE";
const CLIENT_AUTH: &str = "KAFKA_TLS_CLIENT_AUTH";
const TRUSTSTORE: &str = "KAFKA_TLS_TRUSTSTORE_FILE";
const STORE_PASSWORD: &str = "KAFKA_CERTIFICATE_PASSWORD";

/// The variables of a name and a password, and the default of the name.
type AccountVariables = (&'static str, &'static str, &'static str);

const CLIENTS: AccountVariables = ("KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS", "user");
const BROKER: AccountVariables = ("KAFKA_INTER_BROKER_USER", "KAFKA_INTER_BROKER_PASSWORD", "user");
const CONTROLLER: AccountVariables =
    ("KAFKA_CONTROLLER_USER", "KAFKA_CONTROLLER_PASSWORD", "controller_user");
const DEFAULT_PASSWORD: &str = "bitnami";

/// Names for [`CLIENTS`] in older manuals of that image. Files for other images have them for their
/// own scripts, so they only replace the default user.
const FORMER_CLIENTS: [[&str; 2]; 2] = [
    ["KAFKA_CLIENT_USER", "KAFKA_CLIENT_PASSWORD"],
    ["KAFKA_BROKER_USER", "KAFKA_BROKER_PASSWORD"],
];

const MECHANISMS: &str = "sasl.enabled.mechanisms";
const DEFAULT_MECHANISMS: &str = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";
const BROKER_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const CONTROLLER_MECHANISM: &str = "sasl.mechanism.controller.protocol";

/// The variables that are set.
type Values = BTreeMap<&'static str, String>;

/// A name and a password.
type Account = (String, String);

pub fn complete(image: &mut Translation<'_>) -> Result<(), ConfigError> {
    add_tls(image)?;
    add_sasl(image)
}

/// Each variable can also be in the file that `NAME_FILE` names.
fn values(image: &mut Translation<'_>, names: &[&'static str]) -> Result<Values, ConfigError> {
    let mut values = Values::new();
    for name in names {
        let of_file = format!("{name}_FILE");
        let value = match (image.take(name), image.take(&of_file)) {
            (_, Some(path)) => Some(read_value(&of_file, &image.path(path))?),
            (value, None) => value.map(str::to_owned),
        };
        values.extend(value.map(|value| (*name, value)));
    }
    Ok(values)
}

fn find(image: &Translation<'_>, file: &str) -> Option<PathBuf> {
    CONFIG_DIRS.iter().map(|dir| image.path(&format!("{dir}/{file}"))).find(|path| path.is_file())
}

fn add_tls(image: &mut Translation<'_>) -> Result<(), ConfigError> {
    let values = values(image, &[TLS_TYPE, CLIENT_AUTH, TRUSTSTORE, STORE_PASSWORD])?;
    let listeners = image.listeners(SecurityProtocol::Ssl);
    if listeners.is_empty() {
        values.keys().for_each(|name| image.no_effect(name, NO_TLS));
        return Ok(());
    }
    let of_listeners = listeners.iter().map(|name| {
        let key = format!("listener.name.{}.ssl.client.auth", name.to_lowercase());
        (key, format!("KAFKA_TLS_{name}_CLIENT_AUTH"))
    });
    for (key, name) in of_listeners {
        if let Some(value) = image.take(&name) {
            image.set(&key, value.to_owned(), &format!("environment {name}"))?;
        }
    }
    if let Some(value) = values.get(CLIENT_AUTH) {
        image.set("ssl.client.auth", value.clone(), &format!("environment {CLIENT_AUTH}"))?;
    }
    // With a mounted server.properties, Bitnami's image sets nothing.
    if values.is_empty() && image.config.has_file() {
        return Ok(());
    }
    let is_pem = match values.get(TLS_TYPE).map(|kind| kind.to_uppercase()).as_deref() {
        None | Some("JKS") => false,
        Some("PEM") => true,
        Some(_) => return Err(conflict(TLS_TYPE, "it must be JKS or PEM")),
    };
    let keystore = if is_pem { "certs/kafka.keystore.pem" } else { "certs/kafka.keystore.jks" };
    if find(image, keystore).is_some() {
        image.fill("ssl.client.auth", "required".to_owned(), ORIGIN)?;
    } else if values.is_empty() {
        return Ok(());
    }
    add_stores(image, &values, is_pem)
}

fn add_stores(
    image: &mut Translation<'_>,
    values: &Values,
    is_pem: bool,
) -> Result<(), ConfigError> {
    let (kind, extension) = if is_pem { ("PEM", "pem") } else { ("JKS", "jks") };
    let of_certs = |image: &Translation<'_>, name: &str| find(image, &format!("certs/{name}"));
    if !image.is_set("ssl.keystore.location") && !image.is_set("ssl.keystore.key") {
        let required = |image: &Translation<'_>, name: &str| {
            let missing = || format!("{name} must be in {}/certs", CONFIG_DIRS[0]);
            of_certs(image, name).ok_or_else(|| conflict(TLS_TYPE, &missing()))
        };
        let store = required(image, &format!("kafka.keystore.{extension}"))?;
        image.fill("ssl.keystore.type", kind.to_owned(), ORIGIN)?;
        if is_pem {
            let key = read_pem(TLS_TYPE, &required(image, "kafka.keystore.key")?)?;
            image.set("ssl.keystore.key", key, ORIGIN)?;
            image.set("ssl.keystore.certificate.chain", read_pem(TLS_TYPE, &store)?, ORIGIN)?;
        } else {
            image.set("ssl.keystore.location", store.display().to_string(), ORIGIN)?;
        }
    }
    let named = values.get(TRUSTSTORE).map(|path| image.path(path));
    if !image.is_set("ssl.truststore.location") && !image.is_set("ssl.truststore.certificates") {
        // Without it, the system's authorities would vouch for clients.
        let name = format!("kafka.truststore.{extension}");
        let missing = format!("it is not set, and {name} is not in {}/certs", CONFIG_DIRS[0]);
        let store = named.or_else(|| of_certs(image, &name));
        let store = store.ok_or_else(|| conflict(TRUSTSTORE, &missing))?;
        image.fill("ssl.truststore.type", kind.to_owned(), ORIGIN)?;
        image.set("ssl.truststore.location", store.display().to_string(), ORIGIN)?;
    }
    let Some(password) = values.get(STORE_PASSWORD) else { return Ok(()) };
    let keys = ["ssl.key.password", "ssl.keystore.password", "ssl.truststore.password"];
    for key in &keys[..if is_pem { 1 } else { keys.len() }] {
        image.fill(key, password.clone(), &format!("environment {STORE_PASSWORD}"))?;
    }
    Ok(())
}

fn conflict(name: &str, reason: &str) -> ConfigError {
    ConfigError::Conflict(format!("environment {name}: {reason}"))
}

/// The users that the variables name.
struct Accounts {
    values: Values,
    /// True if the node has no other source of passwords, so that Bitnami's public one counts.
    has_defaults: bool,
}

impl Accounts {
    fn get(&self, image: &mut Translation<'_>, variables: AccountVariables) -> Option<Account> {
        let (name, password, default_name) = variables;
        let name = self.values.get(name).map_or(default_name, String::as_str).to_owned();
        if let Some(password) = self.values.get(password) {
            return Some((name, password.clone()));
        }
        if !self.has_defaults {
            return None;
        }
        let warning = format!(
            "{password} is not set, so {name:?} has the default password of Bitnami's image, which \
             everyone knows"
        );
        if !image.config.warnings.contains(&warning) {
            image.config.warnings.push(warning);
        }
        Some((name, DEFAULT_PASSWORD.to_owned()))
    }

    fn clients(&self, image: &mut Translation<'_>) -> Result<Vec<Account>, ConfigError> {
        if self.has_defaults && !self.values.contains_key(CLIENTS.1) {
            for former in FORMER_CLIENTS {
                let mut values = values(image, &former)?;
                let Some(password) = values.remove(former[1]) else { continue };
                let name = values.get(former[0]).or_else(|| self.values.get(CLIENTS.0));
                return Ok(vec![(name.map_or(CLIENTS.2, String::as_str).to_owned(), password)]);
            }
        }
        let Some((names, passwords)) = self.get(image, CLIENTS) else { return Ok(Vec::new()) };
        let [names, passwords] = [names, passwords].map(|list| {
            let items = list.split([',', ';', ' ', '\n']).filter(|item| !item.is_empty());
            items.map(str::to_owned).collect::<Vec<_>>()
        });
        if names.len() != passwords.len() {
            let reason = format!("it needs one password for each of {}", CLIENTS.0);
            return Err(conflict(CLIENTS.1, &reason));
        }
        Ok(names.into_iter().zip(passwords).collect())
    }
}

fn add_sasl(image: &mut Translation<'_>) -> Result<(), ConfigError> {
    let names = [CLIENTS, BROKER, CONTROLLER].map(|(name, password, _)| [name, password]);
    let values = values(image, names.as_flattened())?;
    if let Some(path) = find(image, "kafka_jaas.conf") {
        let properties = &mut image.config.java_properties;
        properties.entry(JAAS_FILE.to_owned()).or_insert_with(|| path.display().to_string());
    }
    let listeners = image.listeners(SecurityProtocol::SaslPlaintext);
    let node = image.config.node().clone();
    // A controller formats the cluster with the users of its brokers.
    if listeners.is_empty() && (node.is_broker || values.is_empty()) {
        values.keys().for_each(|name| image.no_effect(name, "no listener uses SASL"));
        return Ok(());
    }
    let is_bitnamis = image.variables.have_bitnamis_prefix() && !image.config.has_file();
    if values.is_empty() && !is_bitnamis {
        return Ok(());
    }
    let has_jaas = image.config.java_property(JAAS_FILE).is_some()
        || image.config.others().any(|(key, ..)| key.ends_with(".sasl.jaas.config"));
    let accounts = Accounts { values, has_defaults: !has_jaas };
    if !accounts.values.is_empty() || accounts.has_defaults {
        image.fill(MECHANISMS, DEFAULT_MECHANISMS.to_owned(), ORIGIN)?;
    }
    let serves_clients = listeners.iter().any(|it| !node.controller_listener_names.contains(it));
    let has_clients = serves_clients || accounts.values.contains_key(CLIENTS.1);
    let clients = if has_clients { accounts.clients(image)? } else { Vec::new() };
    let enabled = image.config.text(MECHANISMS).unwrap_or_default();
    enabled.split(',').for_each(|mechanism| add_users(image, mechanism, &clients));
    for listener in &listeners {
        if node.controller_listener_names.contains(listener) {
            let Some(own) = accounts.get(image, CONTROLLER) else { continue };
            let mechanism = add_own_user(image, CONTROLLER_MECHANISM, &own)?;
            let key = format!("listener.name.{}.{MECHANISMS}", listener.to_lowercase());
            image.fill(&key, mechanism, ORIGIN)?;
            add_login_modules(image, listener, Some(&own), &[])?;
        } else if *listener == node.inter_broker_listener {
            let Some(own) = accounts.get(image, BROKER) else { continue };
            add_own_user(image, BROKER_MECHANISM, &own)?;
            add_login_modules(image, listener, Some(&own), &clients)?;
        } else if !clients.is_empty() {
            add_login_modules(image, listener, None, &clients)?;
        }
    }
    if !node.is_broker
        && accounts.values.contains_key(BROKER.1)
        && let Some(of_brokers) = accounts.get(image, BROKER)
    {
        add_own_user(image, BROKER_MECHANISM, &of_brokers)?;
    }
    Ok(())
}

fn add_users(image: &mut Translation<'_>, mechanism: &str, users: &[Account]) {
    let Some(hash) = ScramHash::from_name(mechanism) else { return };
    let users = users.iter().cloned().map(|(name, password)| InitialUser { hash, name, password });
    image.config.initial_users.extend(users);
}

/// Adds the user with which nodes log in by the mechanism in `key`. Returns that mechanism.
fn add_own_user(
    image: &mut Translation<'_>,
    key: &str,
    own: &Account,
) -> Result<String, ConfigError> {
    image.fill(key, "PLAIN".to_owned(), ORIGIN)?;
    let mechanism = image.config.text(key).unwrap_or_default();
    add_users(image, &mechanism, std::slice::from_ref(own));
    Ok(mechanism)
}

/// Sets `sasl.jaas.config` for the listener's mechanisms with passwords.
fn add_login_modules(
    image: &mut Translation<'_>,
    listener: &str,
    own: Option<&Account>,
    clients: &[Account],
) -> Result<(), ConfigError> {
    let login = |(name, password): &Account| {
        format!(" username={} password={}", quote(name), quote(password))
    };
    let user = |(name, password): &Account| {
        format!(" {}={}", quote(&format!("user_{name}")), quote(password))
    };
    // The same name can be in both; then the node's password counts, as in Bitnami's image.
    let others = clients.iter().filter(|(name, _)| own.is_none_or(|own| own.0 != *name));
    let users: String = others.chain(own).map(user).collect();
    let login = own.map_or_default(login);
    for name in image.config.listener(listener).text(MECHANISMS).unwrap_or_default().split(',') {
        let entry = match Mechanism::from_name(name.trim()) {
            Some(Mechanism::Plain) => format!("plain.PlainLoginModule required{login}{users};"),
            Some(Mechanism::Scram(_)) => format!("scram.ScramLoginModule required{login};"),
            _ => continue,
        };
        let key = format!("listener.name.{listener}.{}.sasl.jaas.config", name.trim());
        image.fill(
            &key.to_lowercase(),
            format!("org.apache.kafka.common.security.{entry}"),
            ORIGIN,
        )?;
    }
    Ok(())
}
