//! `kafka-configs`: shows and changes settings of topics, brokers, groups and others.

use std::path::PathBuf;

use clap::Parser;
use ottla_client::{Client, ClientError, check};
use ottla_config::holds_credentials;
use ottla_metadata::controller::invalid_name;
use ottla_operations::configs::{Resource, alter, describe};
use ottla_protocol::messages::list_config_resources_request::ListConfigResourcesRequest;
use ottla_protocol::messages::list_config_resources_response::ListConfigResourcesResponse;
use ottla_protocol::{ErrorCode, Str};
use ottla_types::{JavaTrim as _, Sort as _, SortedMap};

use crate::security::{quotas, scram};
use crate::{ConnectToAny, Console, Failure, Given, Tool, read_properties, zookeeper};

/// Shows and changes settings, quotas and SCRAM passwords while the cluster runs.
#[derive(Debug, Parser)]
pub struct Options {
    #[command(flatten)]
    connect: ConnectToAny,
    /// Changes settings.
    #[arg(long)]
    alter: bool,
    /// Shows settings.
    #[arg(long)]
    describe: bool,
    /// Shows all settings, those that nobody chose included.
    #[arg(long)]
    all: bool,
    /// What has the settings: topics, brokers, groups, users, clients, ips, broker-loggers or
    /// client-metrics.
    #[arg(long)]
    entity_type: Vec<String>,
    /// Name of the topic, client, user, broker, address, subscription or group.
    #[arg(long)]
    entity_name: Vec<String>,
    /// The defaults for clients, users, brokers or addresses.
    #[arg(long, action = clap::ArgAction::Count)]
    entity_default: u8,
    /// Settings to add: k1=v1,k2=[v1,v2],k3=v3.
    #[arg(long, value_name = "KEY=VALUE,...")]
    add_config: Option<String>,
    /// Property file with settings to add.
    #[arg(long, value_name = "FILE")]
    add_config_file: Option<PathBuf>,
    /// Keys of settings to remove.
    #[arg(long, value_name = "KEY,...", value_delimiter = ',')]
    delete_config: Vec<String>,
    /// The topic's name.
    #[arg(long)]
    topic: Option<String>,
    /// The client's id.
    #[arg(long)]
    client: Option<String>,
    /// The defaults of all clients.
    #[arg(long)]
    client_defaults: bool,
    /// The user's principal name.
    #[arg(long)]
    user: Option<String>,
    /// The defaults of all users.
    #[arg(long)]
    user_defaults: bool,
    /// The broker's id.
    #[arg(long)]
    broker: Option<String>,
    /// The defaults of all brokers.
    #[arg(long)]
    broker_defaults: bool,
    /// The id of the broker whose loggers are meant.
    #[arg(long)]
    broker_logger: Option<String>,
    /// The address.
    #[arg(long)]
    ip: Option<String>,
    /// The defaults of all addresses.
    #[arg(long)]
    ip_defaults: bool,
    /// The group's id.
    #[arg(long)]
    group: Option<String>,
    /// The name of the subscription to client metrics.
    #[arg(long)]
    client_metrics: Option<String>,
}

/// Kinds of entities by the names that the tool has for them.
const TYPES: [&str; 8] =
    ["broker-loggers", "topics", "clients", "users", "brokers", "ips", "client-metrics", "groups"];

/// Returns the resource that has the settings of this kind of entity. Users, clients and addresses have none.
fn resource(kind: &str, name: &str) -> Option<Resource> {
    let name = name.to_owned();
    Some(match kind {
        "topics" => Resource::Topic(name),
        "brokers" => Resource::Broker(name),
        "broker-loggers" => Resource::BrokerLogger(name),
        "client-metrics" => Resource::ClientMetrics(name),
        "groups" => Resource::Group(name),
        _ => return None,
    })
}

/// A value, or `null`.
pub fn text(value: Option<&Str>) -> &str {
    value.map_or("null", |value| value.as_str())
}

fn source(code: i8) -> &'static str {
    match code {
        1 => "DYNAMIC_TOPIC_CONFIG",
        2 => "DYNAMIC_BROKER_CONFIG",
        3 => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        4 => "STATIC_BROKER_CONFIG",
        5 => "DEFAULT_CONFIG",
        6 => "DYNAMIC_BROKER_LOGGER_CONFIG",
        7 => "DYNAMIC_CLIENT_METRICS_CONFIG",
        8 => "DYNAMIC_GROUP_CONFIG",
        _ => "UNKNOWN",
    }
}

/// The entities to describe or change.
struct Entities {
    kinds: Vec<String>,
    /// An empty name stands for the defaults.
    names: Vec<String>,
}

impl Tool for Options {
    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        if self.alter == self.describe {
            return Err(Failure::Usage(
                "Command must include exactly one action: --describe, --alter".into(),
            ));
        }
        given.exclude("describe", &["add-config", "delete-config"])?;
        let entities = self.entities(given);
        self.check(given, &entities)?;
        if let Some(user) = self.store_in_zookeeper(&entities)? {
            return Ok(writeln!(console.out, "Completed updating config for user {user}.")?);
        }
        let mut client = self.connect.client("adminclient-1")?;
        if self.alter && entities.kinds.len() != entities.names.len() {
            return Err(Failure::message("An entity name must be specified for every entity type"));
        }
        let done = match self.alter {
            true => self.change(&mut client, &entities, console),
            false => self.show(&mut client, &entities, console),
        };
        done.map_err(|failure| match failure {
            Failure::Client(error) => Failure::Message(format!(
                "Error while executing config command with args '{}'\n{error}",
                self.without_secrets(given.arguments)
            )),
            other => other,
        })
    }
}

impl Options {
    fn entities(&self, given: &Given<'_>) -> Entities {
        let by_flag = [
            ("topics", &self.topic),
            ("clients", &self.client),
            ("users", &self.user),
            ("brokers", &self.broker),
            ("broker-loggers", &self.broker_logger),
            ("ips", &self.ip),
            ("client-metrics", &self.client_metrics),
            ("groups", &self.group),
        ];
        let by_flag = by_flag.iter().filter_map(|(kind, name)| Some((*kind, (*name).clone()?)));
        let defaults = [
            ("clients", self.client_defaults),
            ("users", self.user_defaults),
            ("brokers", self.broker_defaults),
            ("ips", self.ip_defaults),
        ];
        let defaults = defaults.iter().filter(|(_, given)| *given);
        let defaults = defaults.map(|(kind, _)| (*kind, String::new()));
        let flags: Vec<_> = by_flag.chain(defaults).collect();

        // Names and defaults belong to the kinds in the order in which they are given.
        let at = |flag| given.matches.indices_of(flag).into_iter().flatten();
        let mut named: Vec<_> = at("entity_name").zip(self.entity_name.clone()).collect();
        let last = at("entity_default").last().unwrap_or_default();
        named.extend((0..self.entity_default).map(|_| (last, String::new())));
        named.order_by_key(|(index, _)| *index);
        Entities {
            kinds: (self.entity_type.iter().cloned())
                .chain(flags.iter().map(|(kind, _)| (*kind).to_owned()))
                .collect(),
            names: (named.into_iter().map(|(_, name)| name))
                .chain(flags.iter().map(|(_, name)| name.clone()))
                .collect(),
        }
    }

    fn check(&self, given: &Given<'_>, entities: &Entities) -> Result<(), Failure> {
        let refuse = |text: &str| Err(Failure::message(text));
        let Entities { kinds, names } = entities;
        let repeated =
            kinds.iter().enumerate().find(|(index, kind)| kinds[..*index].contains(kind));
        if let Some((_, kind)) = repeated {
            return Err(Failure::Message(format!("Duplicate entity type(s) specified: {kind}")));
        }
        match (given.has("bootstrap-server"), &self.connect.bootstrap_controller) {
            (false, None) => {
                return refuse(
                    "Either --bootstrap-server or --bootstrap-controller must be specified.",
                );
            }
            (true, Some(_)) => {
                return refuse(
                    "Only one of --bootstrap-server or --bootstrap-controller can be specified",
                );
            }
            _ => {}
        }
        if let Some(kind) = kinds.iter().find(|kind| !TYPES.contains(&kind.as_str())) {
            return Err(Failure::Message(format!(
                "Invalid entity type {kind}, the entity type must be one of {} with a \
                 --bootstrap-server or --bootstrap-controller argument",
                TYPES.join(", ")
            )));
        }
        let has = |kind: &str| kinds.iter().any(|given| given == kind);
        if kinds.is_empty() {
            return refuse("At least one entity type must be specified");
        }
        if kinds.len() > 1 && !(kinds.len() == 2 && has("users") && has("clients")) {
            return refuse("Only 'users' and 'clients' entity types may be specified together");
        }
        let general = ["entity-type", "entity-name", "entity-default"];
        if general.iter().any(|flag| given.has(flag)) && self.entity_type.len() < kinds.len() {
            return refuse(
                "--entity-{type,name,default} should not be used in conjunction with specific \
                 entity flags",
            );
        }
        self.check_names(&kinds.join(","), names)?;
        if self.describe { Ok(()) } else { self.check_changes() }
    }

    fn check_names(&self, kind: &str, names: &[String]) -> Result<(), Failure> {
        let is_named = names.iter().any(|name| !name.is_empty());
        let has = |one: &str| kind.split(',').any(|given| given == one);
        if is_named
            && (has("brokers") || has("broker-loggers"))
            && let Some(name) = names.iter().find(|name| name.parse::<i32>().is_err())
        {
            return Err(Failure::Message(format!(
                "The entity name for {kind} must be a valid integer broker id, but it is: {name}"
            )));
        }
        let has_defaults = has("users") || has("clients") || has("brokers") || has("ips");
        if self.describe {
            if !has_defaults && self.entity_default > 0 {
                return Err(Failure::Message(format!(
                    "--entity-default must not be specified with --describe of {kind}"
                )));
            }
            if has("broker-loggers") && !is_named {
                return Err(Failure::Message(format!(
                    "An entity name must be specified with --describe of {kind}"
                )));
            }
            return Ok(());
        }
        if has_defaults && names.is_empty() {
            return Err(Failure::message(
                "An entity-name or default entity must be specified with --alter of users, \
                 clients, brokers or ips",
            ));
        }
        if !has_defaults && !is_named {
            return Err(Failure::Message(format!(
                "An entity name must be specified with --alter of {kind}"
            )));
        }
        Ok(())
    }

    fn check_changes(&self) -> Result<(), Failure> {
        let refuse = |text: &str| Err(Failure::message(text));
        if self.add_config.is_some() && self.add_config_file.is_some() {
            return refuse("Only one of --add-config or --add-config-file must be specified");
        }
        if self.add_config.is_none()
            && self.add_config_file.is_none()
            && self.delete_config.is_empty()
        {
            return refuse(
                "At least one of --add-config, --add-config-file, or --delete-config must be \
                 specified with --alter",
            );
        }
        Ok(())
    }

    /// Kafka's tool repeats passwords in its errors, which end up in logs.
    fn without_secrets(&self, arguments: &str) -> String {
        let is_secret = |key: &String| scram::is_mechanism(key) || holds_credentials(key);
        let has_secret = |text: &&String| {
            settings(text).is_ok_and(|all| all.iter().any(|(key, _)| is_secret(key)))
        };
        match self.add_config.as_ref().filter(has_secret) {
            Some(text) => arguments.replace(text, "[hidden]"),
            None => arguments.to_owned(),
        }
    }

    /// The settings to add.
    fn added(&self) -> Result<SortedMap<String, String>, Failure> {
        let mut added = SortedMap::new();
        if let Some(file) = &self.add_config_file {
            added.extend(read_properties(file)?.into_iter().map(|one| (one.key, one.value)));
        }
        if let Some(text) = &self.add_config {
            added.extend(settings(text)?);
        }
        let is_wrong =
            |key: &&String| !key.chars().all(|c| c.is_ascii_alphanumeric() || "$._-".contains(c));
        match added.keys().find(is_wrong) {
            Some(key) => {
                Err(Failure::Message(format!("Invalid character found for config key: {key}")))
            }
            None => Ok(added),
        }
    }

    /// Returns the user whose credentials were left in ZooKeeper, because no broker has run yet.
    fn store_in_zookeeper<'e>(&self, entities: &'e Entities) -> Result<Option<&'e str>, Failure> {
        let servers = self.connect.brokers.bootstrap_server.as_deref().unwrap_or_default();
        let only_adds = self.alter && self.delete_config.is_empty() && entities.kinds == ["users"];
        match (servers.strip_prefix(zookeeper::PREFIX), &entities.names[..]) {
            (Some(address), [user]) if only_adds && !user.is_empty() => {
                Ok(zookeeper::store_user(address, user, &self.added()?)?.then_some(user))
            }
            _ => Ok(None),
        }
    }

    fn change(
        &self,
        client: &mut Client,
        entities: &Entities,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let added = self.added()?;
        let deleted: Vec<_> =
            self.delete_config.iter().map(|key| key.java_trim().to_owned()).collect();
        let (kind, name) = match (entities.kinds.first(), entities.names.first()) {
            (Some(kind), Some(name)) => (kind.as_str(), name.as_str()),
            _ => return Ok(()),
        };
        match resource(kind, name) {
            Some(resource) => {
                if kind == "broker-loggers" {
                    check_loggers(client, &resource, added.keys().chain(&deleted))?;
                }
                alter(client, &resource, &added, &deleted)?;
            }
            None if entities.kinds == ["users"]
                && added.keys().chain(&deleted).any(|key| scram::is_mechanism(key)) =>
            {
                scram::alter(client, name, &added, &deleted)?;
            }
            None => quotas::alter(client, &entities.kinds, &entities.names, &added, &deleted)?,
        }
        match name {
            "" => writeln!(
                console.out,
                "Completed updating default config for {kind} in the cluster."
            )?,
            _ => {
                let one = kind.trim_suffix('s');
                writeln!(console.out, "Completed updating config for {one} {name}.")?;
            }
        }
        Ok(())
    }

    fn show(
        &self,
        client: &mut Client,
        entities: &Entities,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let kind = entities.kinds.first().map_or("", String::as_str);
        if resource(kind, "").is_none() {
            quotas::describe(client, &entities.kinds, &entities.names, console)?;
            let user = entities.names.first().map(String::as_str);
            if entities.kinds == ["users"] && user != Some("") {
                scram::describe(client, user, console)?;
            }
            return Ok(());
        }
        let one = kind.trim_suffix('s');
        let names = match entities.names.first() {
            Some(name) => {
                if kind == "topics"
                    && let Some(reason) = invalid_name(name)
                {
                    let text = format!("Topic name is invalid: {reason}");
                    return Err(ClientError::refused(ErrorCode::InvalidTopicException, text).into());
                }
                if !self.all && !name.is_empty() && !existing(client, kind)?.contains(name) {
                    writeln!(
                        console.out,
                        "The {one} '{name}' doesn't exist and doesn't have dynamic config."
                    )?;
                    return Ok(());
                }
                vec![name.clone()]
            }
            None => {
                let mut names = existing(client, kind)?;
                names.extend((kind == "brokers").then(String::new));
                names
            }
        };
        let resources: Vec<_> = names.iter().filter_map(|name| resource(kind, name)).collect();
        let described = describe(client, &resources, true)?;
        for (resource, mut entries) in resources.iter().zip(described) {
            let name = resource.name();
            let which = if self.all { "All" } else { "Dynamic" };
            match name {
                "" => writeln!(console.out, "Default configs for {kind} in the cluster are:")?,
                _ => writeln!(console.out, "{which} configs for {one} {name} are:")?,
            }
            entries.retain(|entry| self.all || resource.owns(entry));
            entries.order_by(|a, b| a.name.cmp(&b.name));
            for entry in &entries {
                let synonyms = entry.synonyms.iter().map(|other| {
                    let (source, value) = (source(other.source), text(other.value.as_ref()));
                    format!("{source}:{}={value}", other.name)
                });
                let synonyms = synonyms.collect::<Vec<_>>().join(", ");
                let (name, value) = (&entry.name, text(entry.value.as_ref()));
                writeln!(
                    console.out,
                    "  {name}={value} sensitive={} synonyms={{{synonyms}}}",
                    entry.is_sensitive
                )?;
            }
        }
        Ok(())
    }
}

/// The names of a kind that have settings.
pub fn existing(client: &mut Client, kind: &str) -> Result<Vec<String>, ClientError> {
    let resources = |client: &mut Client, kind| -> Result<Vec<String>, ClientError> {
        let request =
            ListConfigResourcesRequest { resource_types: vec![kind], ..Default::default() };
        let answer: ListConfigResourcesResponse = client.retry(|client| client.call(&request))?;
        check(answer.error_code, None)?;
        Ok(answer.config_resources.iter().map(|one| one.resource_name.to_string()).collect())
    };
    Ok(match kind {
        "topics" => {
            let topics = client.topics()?;
            topics.iter().filter_map(|topic| Some(topic.name.as_deref()?.to_owned())).collect()
        }
        "client-metrics" => resources(client, 16)?,
        "groups" => {
            let mut names: Vec<_> =
                client.groups(&[], &[])?.iter().map(|group| group.group_id.to_string()).collect();
            match resources(client, 32) {
                Ok(more) => names.extend(more),
                // The groups that the user may describe are listed without that right.
                Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {}
                Err(ClientError::Unserved(_)) => {}
                Err(error) => return Err(error),
            }
            names.order();
            names.dedup();
            names
        }
        _ => {
            client.retry(Client::find_nodes)?;
            client.brokers().keys().map(ToString::to_string).collect()
        }
    })
}

fn check_loggers<'k>(
    client: &mut Client,
    resource: &Resource,
    mut keys: impl Iterator<Item = &'k String>,
) -> Result<(), Failure> {
    let loggers = describe(client, std::slice::from_ref(resource), false)?;
    let is_unknown = |key: &&String| !loggers.iter().flatten().any(|entry| *entry.name == ***key);
    match keys.find(is_unknown) {
        Some(key) => Err(Failure::Message(format!("Invalid broker logger(s): {key}"))),
        None => Ok(()),
    }
}

/// `k1=v1,k2=[v1,v2]`: commas and equal signs in brackets belong to the value.
fn settings(text: &str) -> Result<Vec<(String, String)>, Failure> {
    let mut settings = vec![vec![String::new()]];
    let mut in_brackets = false;
    for c in text.chars() {
        match c {
            '[' | ']' => in_brackets = c == '[',
            ',' if !in_brackets => settings.push(vec![String::new()]),
            '=' if !in_brackets => {
                settings.last_mut().into_iter().for_each(|one| one.push(String::new()))
            }
            _ => settings
                .last_mut()
                .and_then(|one| one.last_mut())
                .into_iter()
                .for_each(|one| one.push(c)),
        }
    }
    let pair = |parts: Vec<String>| match &parts[..] {
        [key, value] => Ok((key.java_trim().to_owned(), value.java_trim().to_owned())),
        _ => Err(Failure::message(
            "Invalid entity config: all configs to be added must be in the format \"key=val\" or  \
             \"key=[val1,val2]\" to group values which contain commas.",
        )),
    };
    settings.into_iter().map(pair).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_keep_a_value_together() {
        let read = |text| settings(text).unwrap();
        let pairs = |all: &[(&str, &str)]| -> Vec<(String, String)> {
            all.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
        };
        assert_eq!(read("a=1, b=[x,y=2],c="), pairs(&[("a", "1"), ("b", "x,y=2"), ("c", "")]));
        assert!(settings("a").is_err() && settings("a=b=c").is_err());
    }
}
