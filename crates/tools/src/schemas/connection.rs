//! Sets up the connection to a schema registry from the settings of Confluent's serializers.

use std::path::Path;
use std::time::Duration;

use clap::{Arg, Command, CommandFactory as _};
use ottla_formats::schemas::login::Login;
use ottla_formats::schemas::{RegistryClient, RemoteRegistry, Server};
use ottla_network::HttpProxy;
use ottla_security::tls::ClientTls;

use super::login::{PREFIX, is_credential, login, setting};
use crate::client_config::property::Source;
use crate::client_config::{ClientConfig, keys};
use crate::target::{Service, services};
use crate::text_file::read_properties_text;
use crate::{Failure, Spelling, parse_properties, read_properties};

/// Returns the options of `ottla schemas` together with `-b`, which only its target reads.
pub fn with_broker_option() -> Command {
    let help = "The broker whose registry is meant, instead of --schema-registry. Defaults to \
                `$OTTLA_BOOTSTRAP_SERVER`, or localhost:9092";
    let option = Arg::new("bootstrap_server").long("bootstrap-server").value_name("HOST:PORT,...");
    super::command::Options::command()
        .arg(option.global(true).help(help).help_heading("Connection"))
}

/// Returns the registry that a node's web UI uses, and warnings about the file's settings.
pub fn registry_of_node(
    urls: &str,
    file: Option<&Path>,
) -> Result<(RemoteRegistry, Vec<String>), String> {
    let properties = file.map(read_properties).transpose().map_err(|it| it.to_string())?;
    let mut config = ClientConfig::new(&properties.unwrap_or_default());
    let registry = remote_registry(urls, &mut config).map_err(|it| it.to_string())?;
    Ok((registry, config.into_warnings()))
}

/// Returns a command's second registry, and notes about the file's settings. `urls` are separated by commas.
pub fn registry_from_file(
    urls: &str,
    file: Option<&Path>,
) -> Result<(RemoteRegistry, Vec<String>), String> {
    let connect = || {
        let text = file.map(read_properties_text).transpose()?.unwrap_or_default();
        let properties = parse_properties(&text, Source::NamedFile, Spelling::Ottla);
        keys::check_file(&properties)?;
        let mut config = ClientConfig::new(&properties);
        Ok((remote_registry(urls, &mut config)?, config.into_notes()?))
    };
    connect().map_err(|error: Failure| error.to_string())
}

/// Returns the registry of the brokers in `brokers`, with the credentials in `config`. The brokers are asked
/// for it only at the first call, because `consume --decode` and `export` may never need a schema.
pub(super) fn registry_of_brokers(
    brokers: ClientConfig,
    config: &mut ClientConfig,
    usual: services::UsualPort,
    timeout: Duration,
) -> Result<RegistryClient<'static>, Failure> {
    let mut later = config.clone();
    // This reads and checks the settings as the later call will, apart from the server's address.
    config.is_read_only()?;
    login(config)?;
    proxy(config)?;
    config.skip_registry_tls();
    let find = move || {
        let url = services::find(&brokers, Service::Registry, usual, timeout)?;
        remote_registry(&url, &mut later).map_err(|error| error.to_string())
    };
    Ok(RegistryClient::found_later(Box::new(find), timeout))
}

pub(super) fn remote_registry(
    urls: &str,
    config: &mut ClientConfig,
) -> Result<RemoteRegistry, Failure> {
    config.check_providers()?;
    let servers: Option<Vec<_>> = urls.split(',').map(Server::parse).collect();
    let servers = servers.ok_or_else(|| {
        Failure::message("The URL of the schema registry must be http[s]://HOST[:PORT][/PATH].")
    })?;
    config.calls_registry = true;
    withhold_credentials_of_other_registry(&servers, config);
    let needs_login = servers.iter().any(|server| server.authorization.is_none());
    let login = if needs_login { login(config)? } else { Login::default() };
    let tls = servers.iter().any(|server| server.is_https).then(|| config.tls(PREFIX));
    let tls = tls.transpose().map_err(|it| Failure::Message(format!("{PREFIX}ssl.*: {it}")))?;
    config.warnings.extend(tls.iter().flat_map(ClientTls::warnings));
    let proxy = proxy(config).unwrap_or_else(|reason| {
        config.unusable.push(format!("the proxy has no effect. {reason}"));
        None
    });
    if proxy.is_none()
        && setting(config, "proxy.host").is_some()
        && setting(config, "proxy.port").is_none_or(|it| it == "-1")
    {
        config.unusable.push("the setting proxy.host has no effect without proxy.port.".into());
    }
    let mut registry = RemoteRegistry::new(servers, login, tls, proxy);
    registry.is_read_only = config.is_read_only()?;
    Ok(registry)
}

/// If a file names a registry, its credentials are for that registry alone. This removes them from
/// the settings when the command is about to call any other server.
fn withhold_credentials_of_other_registry(servers: &[Server], config: &mut ClientConfig) {
    let Some(urls) = &config.registry_of_file else { return };
    // A URL without a scheme still names a host and a port.
    let spellings = urls.split(',').flat_map(|url| {
        let schemes: &[&str] = if url.contains("://") { &[""] } else { &["http://", "https://"] };
        schemes.iter().map(move |scheme| format!("{scheme}{}", url.trim()))
    });
    let trusted = Vec::from_iter(spellings.filter_map(|url| Some(Server::parse(&url)?.origin())));
    if let Some(other) = servers.iter().map(Server::origin).find(|origin| !trusted.contains(origin))
        && let Some(file) = config.remove_from_file(is_credential)
    {
        config.warnings.push(format!(
            "the registry credentials in {file} are not sent to {other}, because the file's \
             schema.registry.url names another server."
        ));
    }
}

/// Java's serializers have a host and a port, and Python's a URL.
fn proxy(config: &ClientConfig) -> Result<Option<HttpProxy>, Failure> {
    let port = || setting(config, "proxy.port").filter(|port| *port != "-1");
    // As in Java, one of the two alone names no proxy.
    let of_java =
        setting(config, "proxy.host").and_then(|host| Some(format!("http://{host}:{}", port()?)));
    let Some(url) = of_java.as_deref().or_else(|| setting(config, "proxy")) else {
        return Ok(None);
    };
    let proxy = Server::parse(url)
        .filter(|server| !server.is_https && server.base.is_empty())
        .and_then(|server| {
            let authorization =
                server.authorization.as_deref().and_then(|login| login.parse().ok());
            Some(HttpProxy { url: server.url("").parse().ok()?, authorization })
        });
    proxy.map(Some).ok_or_else(|| {
        Failure::message("The registry's proxy must be proxy.host=HOST with proxy.port=PORT, or proxy=http://[USER:PASSWORD@]HOST:PORT.")
    })
}
