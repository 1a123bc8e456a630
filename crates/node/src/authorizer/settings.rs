//! Reads the settings of the authorizer. `[P]`

use ottla_config::ignored::{ALLOW_EVERYONE, SUPER_USERS};
use ottla_config::listeners::{Endpoint, SecurityProtocol};
use ottla_config::{Config, keys};
use ottla_security::Principal;
use ottla_security::acl::Policy;
use ottla_types::JavaTrim as _;

use crate::StartError;

pub(super) const STANDARD_AUTHORIZER: &str =
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// Classes with the same rules: those of clusters with ZooKeeper, and Confluent's.
const EQUIVALENTS: [&str; 3] = [
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
    "io.confluent.kafka.security.authorizer.ConfluentServerAuthorizer",
];

/// Where Confluent's authorizer gets its rules from, and the values that stand for ACLs.
const RULE_PROVIDERS: &str = "confluent.authorizer.access.rule.providers";
const ACL_PROVIDERS: [&str; 4] = ["", "ACL", "ZK_ACL", "KRAFT_ACL"];

const DEFAULT_PRINCIPAL_BUILDER: &str =
    "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";
/// It names users as the default one does.
const STRIMZI_PRINCIPAL_BUILDER: &str = "io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder";

/// What the settings say about the authorizer.
#[derive(Debug)]
pub struct AuthorizerSettings {
    pub(super) policy: Policy,
    /// The listeners that serve super users before the ACLs are loaded.
    pub(super) early_listeners: Vec<String>,
    pub(super) warnings: Vec<String>,
}

/// The settings of the authorizer, if there is one.
///
/// # Errors
/// If its decisions would depend on a Java class.
pub fn check_settings(config: &Config) -> Result<Option<AuthorizerSettings>, StartError> {
    let class = config.get(keys::AUTHORIZER_CLASS_NAME);
    if class.is_empty() {
        return Ok(None);
    }
    check_classes(config, &class).map_err(StartError::Bind)?;
    let mut warnings = Vec::new();
    let policy = policy(config, &mut warnings);
    let node = config.node();
    for endpoint in node.listeners.iter().chain(&node.controller_listeners) {
        check_principal_builder(config, endpoint)?;
    }
    let early_listeners: Vec<_> = match config.get(keys::EARLY_START_LISTENERS) {
        Some(names) => names.iter().map(|name| name.to_uppercase()).collect(),
        None => node.controller_listeners.iter().map(|it| it.listener.to_string()).collect(),
    };
    for name in &early_listeners {
        if !node.controller_listeners.iter().any(|it| *it.listener == **name) {
            warnings.push(format!(
                "early.start.listeners has no effect on {name:?}: only listeners of this node's \
                 controller serve before the ACLs are loaded"
            ));
        }
    }
    Ok(Some(AuthorizerSettings { policy, early_listeners, warnings }))
}

fn other<'a>(config: &'a Config, key: &str) -> &'a str {
    config.others().find(|(name, ..)| *name == key).map_or("", |(_, text, _)| text.java_trim())
}

fn check_classes(config: &Config, class: &str) -> Result<(), String> {
    if class != STANDARD_AUTHORIZER && !EQUIVALENTS.contains(&class) {
        return Err(format!(
            "authorizer.class.name is {class:?}, and Ottla cannot run Java classes. It has the \
             rules of {STANDARD_AUTHORIZER}"
        ));
    }
    let mut providers = other(config, RULE_PROVIDERS).split(',').map(str::java_trim);
    if class.starts_with("io.confluent.")
        && let Some(provider) = providers.find(|name| !ACL_PROVIDERS.contains(name))
    {
        return Err(format!("{RULE_PROVIDERS} has {provider:?}, and Ottla enforces only ACLs"));
    }
    Ok(())
}

/// Without its class, clients would have other names than their ACLs and quotas expect. Where
/// nobody is authenticated or authorized, the setting only gets a warning.
pub fn check_principal_builder(config: &Config, endpoint: &Endpoint) -> Result<(), StartError> {
    let (settings, key) = (config.listener(&endpoint.listener), keys::PRINCIPAL_BUILDER_CLASS);
    let class = settings.get(key);
    let is_open = endpoint.protocol == SecurityProtocol::Plaintext
        && config.get(keys::AUTHORIZER_CLASS_NAME).is_empty();
    if is_open
        || ["", DEFAULT_PRINCIPAL_BUILDER, STRIMZI_PRINCIPAL_BUILDER].contains(&class.java_trim())
    {
        return Ok(());
    }
    Err(StartError::Bind(format!(
        "{} is {class:?}; Java classes cannot be loaded. For short names from certificates, use \
         ssl.principal.mapping.rules",
        settings.name_of(key.name)
    )))
}

/// What is invalid grants nothing.
fn policy(config: &Config, warnings: &mut Vec<String>) -> Policy {
    let mut super_users = Vec::new();
    for user in
        other(config, SUPER_USERS).split(';').map(str::java_trim).filter(|it| !it.is_empty())
    {
        match user.split_once(':') {
            Some((kind, name)) => {
                super_users.push(Principal { kind: kind.into(), ..Principal::user(name) });
            }
            None => warnings.push(format!(
                "{SUPER_USERS}: {user:?} is ignored; a principal has the form User:name"
            )),
        }
        if user.contains(",User:") {
            warnings.push(format!("{SUPER_USERS}: {user:?} is one name; the separator is ';'"));
        }
    }
    let text = other(config, ALLOW_EVERYONE).to_ascii_lowercase();
    if !["", "true", "false"].contains(&text.as_str()) {
        warnings.push(format!("{ALLOW_EVERYONE} is neither true nor false, and counts as false"));
    }
    let allows_everyone = text == "true";
    if super_users.is_empty() && !allows_everyone {
        warnings.push(format!(
            "{SUPER_USERS} is empty: clients and other nodes may do only what existing ACLs allow"
        ));
    }
    Policy { super_users, allows_everyone }
}
