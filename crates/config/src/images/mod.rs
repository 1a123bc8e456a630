//! Ottla's container image in the place of other images of Kafka.
//!
//! [`variables`] translates each family's variables to Kafka's keys, and `data` finds the volume
//! that the family would use. [`security`] adds its stores, passwords and users. The image sets `OTTLA_IMAGE`. Without it, only variables that begin
//! with `KAFKA_` count, and no volume is looked for.
//!
//! The image's defaults are here and not in the Dockerfile, because its variables would take
//! precedence over a mounted file.

mod bitnami;
pub mod compose;
mod data;
mod mounts;
pub mod security;
#[cfg(test)]
mod tests;
pub mod variables;

use std::path::Path;

use self::variables::Variables;
use super::sources::{Gathered, Given, GivenSettings, Sources};
use super::without_file::{self, ADVERTISED, LISTENERS, Port};
use super::{ConfigError, keys};

/// The origin of the image's defaults.
pub const ORIGIN: &str = "default of the image";

/// `CLUSTER_ID` in the Dockerfile, which is that of Apache's image.
pub const DEFAULT_CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";

const HTTP_LISTENER: &str = ":9404";

/// The first line of the properties files in the image, which start scripts name and edit.
const TEMPLATE_HEAD: &str = "# Defaults of Ottla's image.";

/// Set by Confluent's `launch` when it names its edited file.
const FILE_HAS_EDITS: &str = "OTTLA_FILE_HAS_EDITS";

/// The line that Confluent's file has for scripts that start the broker without `launch`.
const TEMPLATE_VOTERS: (&str, &str) = ("controller.quorum.voters", "1@localhost:9093");

/// Where the data of Kafka's own `server.properties` is.
const TEMPLATE_LOG_DIR: &str = "/tmp/kraft-combined-logs";

/// The lines of those files besides the settings of a node without a file.
const TEMPLATE_LINES: [(&str, &str); 4] = [
    (LISTENERS, "PLAINTEXT://:9092,CONTROLLER://:9093"),
    (ADVERTISED, "PLAINTEXT://localhost:9092"),
    ("log.dirs", TEMPLATE_LOG_DIR),
    ("log.dirs", data::DEFAULT),
];

/// A properties file of the image. Its lines are defaults until they are changed.
#[derive(Clone, Copy, Debug)]
pub struct Template {
    /// The log directory if no volume is mounted. Scripts that format it with a random cluster id
    /// on each start rely on one that ends with the container.
    log_dir: &'static str,
    /// The node starts as without a file, and the changed lines take precedence over variables. In
    /// Confluent's image, the file is edited after the variables were written to it.
    pub has_only_edits: bool,
}

impl Template {
    /// The template that a file with this text is, or was copied from.
    pub fn of(text: &str, variables: Variables<'_>) -> Option<Self> {
        let log_dir =
            if text.contains(TEMPLATE_LOG_DIR) { TEMPLATE_LOG_DIR } else { data::DEFAULT };
        let has_only_edits = variables.get(FILE_HAS_EDITS).is_some();
        let is_template = variables.is_in_image() && text.starts_with(TEMPLATE_HEAD);
        is_template.then_some(Self { log_dir, has_only_edits })
    }

    /// True for a line as the image has it.
    pub fn is_unchanged(self, key: &str, value: &str) -> bool {
        crate::defaults::WITHOUT_FILE
            .iter()
            .filter(|(key, _)| *key != LISTENERS)
            .chain(&TEMPLATE_LINES)
            .any(|line| *line == (key, value))
            || (self.has_only_edits && (key, value) == TEMPLATE_VOTERS)
    }
}

/// Makes a tool read Confluent's file as `launch` does. Returns false for other files.
pub fn read_as_launch(sources: &mut Sources) -> bool {
    let file = sources.file.as_deref().and_then(|file| std::path::absolute(file).ok());
    let is_confluents = Variables(&sources.env).is_in_image()
        && file.is_some_and(|file| file == Path::new("/etc/kafka/kafka.properties"));
    if is_confluents {
        sources.env.push((FILE_HAS_EDITS.to_owned(), "true".to_owned()));
    }
    is_confluents
}

/// What a node in the image knows about its container.
#[derive(Clone, Debug)]
pub struct Container {
    /// The name that is advertised for an empty host.
    pub host_name: String,
    /// True in a pod, where connections from the gateway are not those of the developer's computer.
    pub is_in_kubernetes: bool,
    /// The same for a task of Amazon ECS.
    pub is_in_ecs: bool,
    /// True if the user says that the host publishes the ports only on loopback, which cannot be seen
    /// from inside.
    pub is_published_on_loopback: bool,
    /// True if the rules of [`compose`] apply.
    accepts_both_ports: bool,
}

impl Container {
    /// True if the host name is the container's id, which only other containers can resolve.
    pub fn has_generated_name(&self) -> bool {
        self.host_name.len() == 12 && self.host_name.bytes().all(|byte| byte.is_ascii_hexdigit())
    }
}

/// Makes dev mode the default in the image with the tag `dev`.
pub(crate) fn add_dev_switch(gathered: &mut Gathered, variables: Variables<'_>) {
    const DELAY: &str = "environment KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS";
    if variables.get(variables::IMAGE) != Some("dev") {
        return;
    }
    let Gathered { settings, warnings, .. } = gathered;
    let on = || Given { text: true.to_string(), origin: ORIGIN.to_owned() };
    let switch = settings.entry(keys::OTTLA_DEV_ENABLE.name.to_owned()).or_insert_with(on);
    // Modules of Testcontainers set 0 to be fast, and a suite cannot unset that without an edit. But
    // members that start together then wait for a second rebalance.
    let key = keys::GROUP_INITIAL_REBALANCE_DELAY_MS.name;
    if switch.origin == ORIGIN
        && settings.get(key).is_some_and(|given| given.origin == DELAY && given.text == "0")
    {
        settings.remove(key);
        warnings.push(format!(
            "{DELAY}=0 has no effect: the image for dev mode uses that mode's short delay. To keep \
             0, also set KAFKA_OTTLA_DEV_ENABLE=true"
        ));
    }
}

/// Adds the variables of other images and the defaults of this one to the settings. `root` is the
/// root of the file system.
pub fn complete(
    gathered: &mut Gathered,
    has_file: bool,
    variables: Variables<'_>,
    root: &Path,
) -> Result<Container, ConfigError> {
    let Gathered { settings, warnings, template } = gathered;
    // A file without roles was written for ZooKeeper, and lacks what variables for it lack.
    let is_complete =
        has_file && template.is_none() && settings.contains_key(keys::PROCESS_ROLES.name);
    variables.add_aliases(settings, warnings);
    let accepts_both_ports = variables.get(compose::VARIABLE) == Some("true");
    if accepts_both_ports {
        compose::follow_override(settings, warnings);
    }
    if !is_complete {
        let has_only_edits = template.is_some_and(|template| template.has_only_edits);
        let port = match (has_file && !has_only_edits, variables.have_fixed_port()) {
            (true, _) => Port::Default,
            (false, true) => Port::Both,
            (false, false) => Port::Advertised,
        };
        without_file::complete(settings, Some(port));
        advertise_wildcards(settings);
    }
    let http = || Given { text: HTTP_LISTENER.to_owned(), origin: ORIGIN.to_owned() };
    settings.entry(keys::OTTLA_HTTP_LISTENER.name.to_owned()).or_insert_with(http);
    let fallback = template.map_or(data::DEFAULT, |template| template.log_dir);
    let located = data::locate(settings, variables, fallback, root);
    warnings.extend(located.map_err(ConfigError::Conflict)?);

    let hosts = std::fs::read_to_string(root.join("etc/hosts")).unwrap_or_default();
    Ok(Container {
        host_name: canonical_name(&super::host_name(), &hosts),
        is_in_kubernetes: variables.get("KUBERNETES_SERVICE_HOST").is_some(),
        is_in_ecs: variables.get("ECS_CONTAINER_METADATA_URI_V4").is_some(),
        is_published_on_loopback: variables.get("OTTLA_PUBLISHED_ON_LOOPBACK") == Some("true"),
        accepts_both_ports,
    })
}

/// Kafka refuses to advertise `0.0.0.0`, so other images have a default for `advertised.listeners`.
fn advertise_wildcards(settings: &mut GivenSettings) {
    if !settings.contains_key(ADVERTISED)
        && let Some(listeners) = settings.get_mut(LISTENERS)
    {
        listeners.text = listeners.text.replace("://0.0.0.0:", "://:");
    }
}

/// The first name on the host's line of `/etc/hosts`, as Java finds it. In a pod of a stateful set,
/// other pods can resolve only that one.
fn canonical_name(host: &str, hosts: &str) -> String {
    let canonical = hosts.lines().find_map(|line| {
        let mut names = line.split_whitespace().skip(1);
        let first = names.next()?;
        let is_longer = first.strip_prefix(host).is_some_and(|domain| domain.starts_with('.'));
        (is_longer && names.any(|name| name == host)).then_some(first)
    });
    canonical.filter(|_| host != "localhost").unwrap_or(host).to_owned()
}
