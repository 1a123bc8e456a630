//! Reads what a target depends on: the variables of this process, and the files that they name.

use std::collections::BTreeMap;
use std::env::{home_dir, var_os};
use std::path::{Path, PathBuf};

use ottla_config::Sources;
use ottla_config::flags::Flags;
use ottla_config::images::variables::Variables;
use ottla_config::listeners::SecurityProtocol;
use ottla_config::providers::resolve_properties;
use ottla_types::HostPort;

use super::{
    Arguments, CONFIG_VARIABLE, Environment, HTTP_VARIABLE, REGISTRY_SETTING, REGISTRY_VARIABLE,
    SERVERS_VARIABLE, Target, is_servers_key,
};
use crate::client_config::DEFAULT_PORT;
use crate::client_config::property::{Property, Source};
use crate::text_file::read_properties_text;
use crate::{Failure, Properties, Spelling, enclosing_run, parse_properties, variable};

impl Arguments {
    /// Returns the target that these arguments have in this process.
    pub fn target(&self) -> Result<Target, Failure> {
        let env = Environment {
            servers: variable(SERVERS_VARIABLE),
            config: var_os(CONFIG_VARIABLE).map(Into::into),
            registry: variable(REGISTRY_VARIABLE),
            http: variable(HTTP_VARIABLE),
            runs: enclosing_run::runs(),
            container_broker: self.servers.is_none().then(container_broker).flatten(),
            clusters: clusters_directory(),
        };
        Target::new(self, &env, &read_file)
    }

    /// Returns that target as client settings.
    pub(crate) fn properties(&self) -> Result<Properties, Failure> {
        Ok(self.target()?.into_properties())
    }
}

fn clusters_directory() -> Option<PathBuf> {
    // The XDG specification says to ignore a relative path.
    let named = var_os("XDG_CONFIG_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    Some(named.or_else(|| Some(home_dir()?.join(".config")))?.join("ottla").join("clusters"))
}

fn read_file(path: &Path, source: Source, spelling: Spelling) -> Result<Properties, Failure> {
    let text = if source == Source::VariableFile {
        // The value is left out: it may be the settings themselves, with a password.
        std::fs::metadata(path).map_err(|error| {
            Failure::Message(format!(
                "{CONFIG_VARIABLE} must be the path of a file with client settings: {error}"
            ))
        })?;
        read_properties_text(path)
            .map_err(|error| Failure::Message(format!("{CONFIG_VARIABLE}: {error}")))?
    } else {
        read_properties_text(path)?
    };
    let mut properties = parse_properties(&text, source, spelling);
    let providers = properties.iter().filter(|it| it.key.starts_with("config.providers"));
    let providers = BTreeMap::from_iter(providers.map(|it| (it.key.clone(), it.value.clone())));
    let is_address = |it: &&mut Property| is_servers_key(&it.key) || it.key == REGISTRY_SETTING;
    for address in properties.iter_mut().filter(is_address) {
        let mut settings = providers.clone();
        settings.insert(address.key.clone(), address.value.clone());
        // If a provider fails, the reference stays. It matches no server, and fails again if it is used.
        let _ = resolve_properties(&mut settings, &Sources::from_process(None, Vec::new()).env);
        address.value = settings.remove(&address.key).unwrap_or_default();
    }
    Ok(properties)
}

/// Returns true if this process runs in Ottla's image.
pub(super) fn is_in_image() -> bool {
    Variables(&Sources::from_process(None, Vec::new()).env).is_in_image()
}

/// In Ottla's image, the variables that configure the broker also say where it listens.
fn container_broker() -> Option<String> {
    if !is_in_image() {
        return None;
    }
    let flags = Flags { skips_lookup: true, ..Flags::default() };
    let config = flags.load(&Sources::from_process(None, Vec::new())).ok()?;
    let listeners = &config.node().listeners;
    if listeners.iter().any(|listener| listener.port == DEFAULT_PORT) {
        return None;
    }
    let plain = listeners.iter().find(|it| it.protocol == SecurityProtocol::Plaintext);
    let listener = plain.or_else(|| listeners.first()).filter(|it| it.port != 0)?;
    let host = listener.host.as_deref().filter(|host| !["", "0.0.0.0", "::"].contains(host));
    Some(HostPort(host.unwrap_or("localhost"), listener.port).to_string())
}
