//! Named clusters, each of which is a file of client settings in the user's configuration directory. `[P]`
//!
//! The name alone decides where a command goes and who it is there, so no variable applies.

use super::{
    Arguments, Environment, REGISTRY_SETTING, ReadFile, SERVERS_SETTING, Service, Target,
    is_servers_key,
};
use crate::Failure;
use crate::client_config::keys;
use crate::client_config::property::Source;

/// Returns true for a setting that only the file of a named cluster may give to that cluster.
pub(crate) fn belongs_to_file(key: &str) -> bool {
    is_servers_key(key) || key == REGISTRY_SETTING || keys::is_about_security(key)
}

/// Returns the target of `--cluster NAME`.
pub(super) fn target(
    name: &str,
    arguments: &Arguments,
    env: &Environment,
    read: ReadFile<'_>,
) -> Result<Target, Failure> {
    let is_plain = |letter: char| letter.is_alphanumeric() || "._-".contains(letter);
    if !name.starts_with(char::is_alphanumeric) || !name.chars().all(is_plain) {
        return Err(Failure::Usage(
            "the name of a cluster has only letters, digits, '.', '_' and '-'. Pass an address with \
             -b, and the path of a file with --command-config"
                .into(),
        ));
    }
    let typed = arguments.typed()?.into_iter().find(|it| belongs_to_file(&it.key));
    let rivals = [
        arguments.servers.as_ref().map(|_| "-b".to_owned()),
        arguments.file.as_ref().map(|_| "--command-config".to_owned()),
        arguments.registry.as_ref().map(|_| "--schema-registry".to_owned()),
        arguments.http.as_ref().map(|_| "--url".to_owned()),
        typed.map(|it| format!("-X {}", it.key)),
    ];
    if let Some(option) = rivals.into_iter().flatten().next() {
        return Err(Failure::Usage(format!(
            "{option} cannot be used with the cluster {name}, whose addresses and credentials come \
             only from its file"
        )));
    }
    let directory = env.clusters.as_ref().ok_or_else(|| {
        Failure::message("Named clusters need a home directory, or the variable XDG_CONFIG_HOME.")
    })?;
    let path = directory.join(format!("{name}.properties"));
    let file = read(&path, Source::NamedFile, arguments.spelling())
        .map_err(|error| Failure::Message(format!("Cannot use the cluster {name}: {error}")))?;
    let with_file = Arguments { cluster: None, file: Some(path.clone()), ..arguments.clone() };
    keys::check_file(&file)?;
    let has_registry = file.iter().any(|it| it.key == REGISTRY_SETTING);
    let has_address = file.iter().any(|it| is_servers_key(&it.key))
        || has_registry && arguments.service == Service::Registry;
    // Otherwise the command would act on this computer's broker.
    if !has_address {
        return Err(Failure::Message(format!(
            "Cannot use the cluster {name}: {} has no {SERVERS_SETTING}.",
            path.display()
        )));
    }
    Target::new(&with_file, &Environment::default(), &|_, _, _| Ok(file.clone()))
}
