//! The options that name a registry, and the schemas of `ottla produce`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use ottla_client::Client;
use ottla_formats::escape::visible;
use ottla_formats::schemas::{
    Copier, Encoder, Loader, Part, RegistryClient, RegistryError, SchemaFile,
};
use ottla_schemas::Format;

use super::connection::{registry_from_file, registry_of_brokers, remote_registry};
use crate::client_config::ClientConfig;
use crate::client_config::property::Source;
use crate::target::services::{self, UsualPort};
use crate::target::{REGISTRY_SETTING, Service};
use crate::{Console, Failure};

/// Well below the session timeout of a group, whose heartbeats wait meanwhile.
const TIMEOUT: Duration = Duration::from_secs(15);
/// For a look-up that the user has not asked for, in a registry that may not exist.
const ADVISER_TIMEOUT: Duration = Duration::from_secs(1);

/// An export is complete without the hashes of its schemas, so it does not wait long for them.
const RECORDS_TIMEOUT: Duration = Duration::from_secs(5);

pub type Registry = RegistryClient<'static>;

/// A version of a subject, as an option names it. It has no number if it is the latest.
#[derive(Clone, Copy, Debug)]
pub struct Version(pub Option<i32>);

/// Reads a version's number, or `latest`.
pub fn version(text: &str) -> Result<Version, &'static str> {
    match text.parse() {
        Ok(number @ 1..) => Ok(Version(Some(number))),
        _ if text == "latest" => Ok(Version(None)),
        _ => Err("expected a number from 1 on, or latest"),
    }
}

#[derive(Debug, Default, Args)]
pub struct RegistryOption {
    /// The URL of the schema registry. Defaults to the client setting schema.registry.url, then
    /// `$OTTLA_SCHEMA_REGISTRY`, then the broker's own registry.
    #[arg(long, global = true, value_name = "URL,...", help_heading = "Connection")]
    schema_registry: Option<String>,
}

impl RegistryOption {
    pub fn is_given(&self) -> bool {
        self.schema_registry.is_some()
    }

    fn urls(&self, config: &ClientConfig) -> Option<String> {
        config.text(REGISTRY_SETTING).map(str::to_owned)
    }

    /// Returns the registry of the target in `config`.
    pub fn client(&self, config: &mut ClientConfig) -> Result<Registry, Failure> {
        self.client_within(config, UsualPort::EvenWithoutResponse, TIMEOUT)
    }

    /// Does the same for a command that may never meet a schema id. Unusable settings fail only its calls.
    pub fn client_if_needed(&self, config: &mut ClientConfig) -> Registry {
        self.client(config).unwrap_or_else(|failure| {
            Registry::found_later(Box::new(move || Err(failure.to_string())), TIMEOUT)
        })
    }

    /// Returns that registry for a command that changes it, or writes its ids into records.
    pub fn client_of_writer(&self, config: &mut ClientConfig) -> Result<Registry, Failure> {
        self.client_within(config, UsualPort::AfterResponse, TIMEOUT)
    }

    fn client_within(
        &self,
        config: &mut ClientConfig,
        usual: UsualPort,
        timeout: Duration,
    ) -> Result<Registry, Failure> {
        match self.urls(config) {
            Some(urls) => Ok(Registry::remote(remote_registry(&urls, config)?, timeout)),
            None => registry_of_brokers(config.clone(), config, usual, timeout),
        }
    }
}

/// Returns the registry of Confluent's tools for the target in `client`, with the credentials in `own`.
pub fn registry_of_target(
    client: &ClientConfig,
    own: &mut ClientConfig,
) -> Result<Registry, Failure> {
    if client.is_read_only()? {
        own.make_read_only();
    }
    match client.text(REGISTRY_SETTING) {
        Some(urls) => Ok(Registry::remote(remote_registry(urls, own)?, TIMEOUT)),
        None => registry_of_brokers(client.clone(), own, UsualPort::AlsoInContainer, TIMEOUT),
    }
}

/// Returns the broker's own registry, for a command whose user has named none. If the broker announces
/// one that cannot be reached, each call fails.
pub fn adviser_of_broker(client: &mut Client, mut config: ClientConfig) -> Option<Registry> {
    let remote = services::own_registry(client, &config)?
        .and_then(|url| remote_registry(&url, &mut config).map_err(|error| error.to_string()));
    Some(Registry::found_later(Box::new(|| remote), TIMEOUT))
}

/// Returns the registry that says what the schema ids in the client's cluster stand for. It is looked for
/// only when a record has an id. A variable may be meant for another cluster, so the broker's own beats it.
pub fn registry_of_records(client: &Client, mut config: ClientConfig) -> Registry {
    let mut client = client.fork();
    let find = move || {
        let named = config.text(REGISTRY_SETTING).map(str::to_owned);
        let url = match named {
            Some(urls) if config.source(REGISTRY_SETTING) != Source::Variable => urls,
            Some(urls) => {
                services::own_registry(&mut client, &config).and_then(Result::ok).unwrap_or(urls)
            }
            None => services::find(
                &config,
                Service::Registry,
                UsualPort::AfterResponse,
                RECORDS_TIMEOUT,
            )?,
        };
        remote_registry(&url, &mut config).map_err(|error| error.to_string())
    };
    Registry::found_later(Box::new(find), RECORDS_TIMEOUT)
}

impl From<RegistryError> for Failure {
    fn from(error: RegistryError) -> Self {
        let hint = match &error {
            RegistryError::Unavailable(_) => {
                "\nStart a registry with `ottla --schema-registry`, or name one with \
                 --schema-registry URL or OTTLA_SCHEMA_REGISTRY."
            }
            RegistryError::Refused { status: 401, .. } => {
                "\nThe client setting for its login is basic.auth.user.info=USER:PASSWORD."
            }
            _ => "",
        };
        Self::Message(format!("Error: {}{hint}", visible(&error.to_string())))
    }
}

#[derive(Debug, Args)]
pub struct ImportOption {
    /// Look for Protobuf imports or Avro types in this directory; may be repeated. By default,
    /// Ottla searches the project that contains the schema.
    #[arg(short = 'I', long, alias = "proto_path", value_name = "PATH")]
    pub proto_path: Vec<PathBuf>,
}

// A subject joins the group of the file's option, so that only one of them is given.
#[derive(Debug, Args)]
#[command(next_help_heading = "Schemas")]
pub struct FileOptions {
    /// Read the value schema from this .proto file, .avsc file, directory or descriptor set instead
    /// of a registry; may be repeated.
    #[arg(long, group = "value_schema", value_name = "FILE")]
    schema_file: Vec<PathBuf>,
    /// Use this Protobuf message or Avro type for values, if the schema defines several.
    #[arg(long, value_name = "NAME")]
    message: Option<String>,
    /// Read the key schema from this .proto file, .avsc file, directory or descriptor set.
    #[arg(long, group = "key_schema", value_name = "FILE")]
    key_schema_file: Vec<PathBuf>,
    /// Use this Protobuf message or Avro type for keys, if the schema defines several.
    #[arg(long, value_name = "NAME")]
    key_message: Option<String>,
    #[command(flatten)]
    imports: ImportOption,
}

impl FileOptions {
    /// Fails if a type is named without its file. Only `ottla produce` can look for it in a registry.
    pub fn require_files(&self) -> Result<(), Failure> {
        for (prefix, message, paths) in [
            ("--", &self.message, &self.schema_file),
            ("--key-", &self.key_message, &self.key_schema_file),
        ] {
            if message.is_some() && paths.is_empty() {
                return Err(Failure::Usage(format!("{prefix}message needs {prefix}schema-file")));
            }
        }
        Ok(())
    }

    pub fn read(&self, console: &mut Console<'_>) -> Result<Vec<(Part, SchemaFile)>, Failure> {
        let mut files = Vec::new();
        for (part, paths, message) in [
            (Part::Key, &self.key_schema_file, &self.key_message),
            (Part::Value, &self.schema_file, &self.message),
        ] {
            if !paths.is_empty() {
                let file = Loader::on_disk(paths, &self.imports.proto_path, None)
                    .and_then(|loader| SchemaFile::load(loader, message.as_deref()))
                    .map_err(|reason| Failure::Message(visible(&reason)))?;
                if let Some(reason) = &file.ambiguity {
                    return Err(Failure::Message(visible(reason)));
                }
                file.notes.iter().for_each(|it| console.note(&visible(it)));
                files.push((part, file));
            }
        }
        if files.is_empty() && !self.imports.proto_path.is_empty() {
            return Err(Failure::Usage("-I needs --schema-file or --key-schema-file".into()));
        }
        Ok(files)
    }
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Schemas")]
pub struct EncodingOptions {
    #[command(flatten)]
    registry: RegistryOption,
    /// Read values as JSON, and encode them with this subject's schema. By default, the subject
    /// TOPIC-value is used if it exists, unless the topic's recent values are plain.
    #[arg(short, long, group = "value_schema")]
    subject: Option<String>,
    /// Use this version of the value's subject instead of the latest.
    #[arg(long, requires = "subject", conflicts_with = "schema_file", value_name = "N")]
    #[arg(value_parser = version)]
    schema_version: Option<Version>,
    /// Read keys as JSON, and encode them with this subject's latest schema. The default is
    /// TOPIC-key, by the same rule.
    #[arg(long, group = "key_schema", value_name = "SUBJECT")]
    key_subject: Option<String>,
    #[command(flatten)]
    files: FileOptions,
    /// Copy the records' schemas from this source registry, and rewrite the schema ids in the
    /// records.
    #[arg(long, value_name = "URL", requires = "json")]
    #[arg(conflicts_with_all = ["subject", "key_subject", "schema_file", "key_schema_file"])]
    schemas_from: Option<String>,
    /// Read the credentials and TLS settings for --schemas-from from this file.
    #[arg(long, value_name = "FILE", requires = "schemas_from")]
    schemas_from_config: Option<PathBuf>,
    /// Write the key or the value unchanged, even if the topic has a subject or the data starts with
    /// a schema id; may be repeated.
    #[arg(long, value_name = "PART", value_delimiter = ',', value_parser = ["key", "value"])]
    raw: Vec<String>,
}

/// The registry whose ids records get.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TargetRegistry {
    /// That of this computer, because none is named.
    Default,
    /// That of `--schemas-from`.
    Source,
    Other,
}

impl EncodingOptions {
    /// The registry to ask for the topic's subjects. That of this machine says nothing
    /// about the topics of another cluster.
    pub fn adviser(&self, is_local: bool, config: &mut ClientConfig) -> Option<Registry> {
        let timeout = match self.registry.urls(config) {
            Some(_) => TIMEOUT,
            None if is_local => ADVISER_TIMEOUT,
            None => return None,
        };
        // The user has not asked for this look-up, so warnings about it would only confuse.
        let earlier_warnings = config.warnings.len();
        let registry = self.registry.client_within(config, UsualPort::EvenWithoutResponse, timeout);
        config.warnings.truncate(earlier_warnings);
        registry.ok()
    }

    /// `None` if the records get no schema ids.
    pub fn target_registry(&self, config: &ClientConfig) -> Option<TargetRegistry> {
        let source = self.schemas_from.as_deref().map(|urls| urls.trim_end_matches('/'));
        match self.registry.urls(config) {
            Some(urls) if source == Some(urls.trim_end_matches('/')) => {
                Some(TargetRegistry::Source)
            }
            _ if source.is_none()
                && self.subject.is_none()
                && self.key_subject.is_none()
                && !self.registry.is_given() =>
            {
                None
            }
            Some(_) => Some(TargetRegistry::Other),
            None => Some(TargetRegistry::Default),
        }
    }

    pub fn copier(&self, to: &str, config: &mut ClientConfig) -> Result<Option<Copier>, Failure> {
        let Some(urls) = &self.schemas_from else { return Ok(None) };
        let file = self.schemas_from_config.as_deref();
        let (source, warnings) = registry_from_file(urls, file).map_err(Failure::Message)?;
        config.warnings.extend(warnings);
        let target = self.registry.client_of_writer(config)?;
        Ok(Some(Copier::new(Registry::remote(source, TIMEOUT), target, to, self.raw_parts())))
    }

    /// Returns the parts that `--raw` names.
    pub fn raw_parts(&self) -> Vec<Part> {
        Part::BOTH.into_iter().filter(|part| self.raw.iter().any(|it| it == part.name())).collect()
    }

    /// Returns true if the command line names the registry of the target.
    pub fn names_registry(&self) -> bool {
        self.registry.is_given()
    }

    /// Returns the types that are named for keys and for values.
    pub fn types(&self) -> [Option<String>; 2] {
        [self.files.key_message.clone(), self.files.message.clone()]
    }

    /// Returns the encoders that the options name. With `has_records`, the input may be an export, which
    /// is encoded already.
    pub fn encoders(
        &self,
        topic: &str,
        has_records: bool,
        config: &mut ClientConfig,
        console: &mut Console<'_>,
    ) -> Result<Vec<Encoder>, Failure> {
        let raw = self.raw_parts();
        let files = self.files.read(console)?.into_iter();
        let mut encoders: Vec<_> = files.map(|(part, it)| Encoder::from_file(part, it)).collect();
        let is_implied = self.registry.is_given()
            && self.files.schema_file.is_empty()
            && self.files.message.is_none()
            && !has_records
            && !raw.contains(&Part::Value);
        let subject = match (&self.subject, &self.key_subject) {
            (None, None) if is_implied => &Some(format!("{topic}-value")),
            (None, None) => return Ok(encoders),
            (subject, _) => subject,
        };
        let registry = self.registry.client_of_writer(config)?;
        for (part, subject, version, message) in [
            (Part::Key, &self.key_subject, None, &self.files.key_message),
            (Part::Value, subject, self.schema_version.and_then(|it| it.0), &self.files.message),
        ] {
            if let Some(subject) = subject {
                let (name, prefix) = (part.name(), if part == Part::Key { "key-" } else { "" });
                if raw.contains(&part) {
                    let text = format!("--raw {name} cannot be used with --{prefix}subject");
                    return Err(Failure::Usage(text));
                }
                let encoder = Encoder::new(&registry, part, subject, version, message.as_deref())?;
                if let Some(message) = message.as_deref().filter(|it| !encoder.has_type(it))
                    && encoder.format() != Format::Protobuf
                {
                    let text =
                        format!("{subject} has no type {message}, which --{prefix}message names");
                    return Err(Failure::Usage(text));
                }
                encoders.push(encoder);
            }
        }
        Ok(encoders)
    }
}
