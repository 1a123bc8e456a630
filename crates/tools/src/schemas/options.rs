//! The options that name a registry, and the schemas of `ottla produce`.

use std::time::Duration;

use clap::{Args, value_parser};

use super::{Encoder, Part, RegistryClient, RegistryError, RemoteRegistry};
use crate::client_config::ClientConfig;
use crate::escape::visible;
use crate::{Failure, variables};

const DEFAULT_URL: &str = "http://localhost:8081";
/// Well below the session timeout of a group, whose heartbeats wait meanwhile.
const TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, Args)]
pub struct RegistryOption {
    /// The schema registry; by default the setting schema.registry.url, $OTTLA_SCHEMA_REGISTRY, or
    /// else port 8081 of localhost.
    #[arg(long, global = true, value_name = "URL,...", help_heading = "Connection")]
    schema_registry: Option<String>,
}

impl RegistryOption {
    pub fn is_given(&self) -> bool {
        self.schema_registry.is_some()
    }

    pub fn client(&self, config: &mut ClientConfig) -> Result<RegistryClient<'static>, Failure> {
        let setting = config.text(variables::REGISTRY_SETTING).map(str::to_owned);
        let urls = self.schema_registry.clone().or(setting).or_else(variables::registry);
        let registry = RemoteRegistry::new(urls.as_deref().unwrap_or(DEFAULT_URL), config)?;
        Ok(RegistryClient::new(Box::new(move |method, path, body| {
            registry.send(method, path, body, TIMEOUT)
        })))
    }
}

impl From<RegistryError> for Failure {
    fn from(error: RegistryError) -> Self {
        let hint = match error {
            RegistryError::Unavailable(_) => {
                "\nStart a registry with `ottla --schema-registry`, or name one with \
                 --schema-registry URL or OTTLA_SCHEMA_REGISTRY."
            }
            RegistryError::Refused { status: 401, .. } => {
                "\nThe client setting for its login is basic.auth.user.info=USER:PASSWORD."
            }
            _ => "",
        };
        Self::Told(format!("Error: {}{hint}", visible(&error.to_string())))
    }
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Schemas")]
pub struct EncodingOptions {
    #[command(flatten)]
    registry: RegistryOption,
    /// Each value is JSON, and is encoded with this subject's schema. --schema-registry without
    /// any subject stands for TOPIC-value.
    #[arg(short, long)]
    subject: Option<String>,
    /// A version of that subject other than the latest.
    #[arg(long, requires = "subject", value_name = "N")]
    #[arg(value_parser = value_parser!(i32).range(1..))]
    schema_version: Option<i32>,
    /// A message of its Protobuf schema other than the first.
    #[arg(long, requires = "subject", value_name = "NAME")]
    message: Option<String>,
    /// Each key is JSON, and is encoded with this subject's latest schema.
    #[arg(long, value_name = "SUBJECT")]
    key_subject: Option<String>,
    /// A message of its Protobuf schema other than the first.
    #[arg(long, requires = "key_subject", value_name = "NAME")]
    key_message: Option<String>,
}

impl EncodingOptions {
    /// One for keys, one for values, both or none.
    pub fn encoders(
        &self,
        topic: &str,
        config: &mut ClientConfig,
    ) -> Result<Vec<Encoder>, Failure> {
        let subject = match (&self.subject, &self.key_subject) {
            (None, None) if self.registry.is_given() => &Some(format!("{topic}-value")),
            (None, None) => return Ok(Vec::new()),
            (subject, _) => subject,
        };
        let registry = self.registry.client(config)?;
        let mut encoders = Vec::new();
        for (part, subject, version, message) in [
            (Part::Key, &self.key_subject, None, &self.key_message),
            (Part::Value, subject, self.schema_version, &self.message),
        ] {
            if let Some(subject) = subject {
                encoders.push(Encoder::new(&registry, part, subject, version, message.as_deref())?);
            }
        }
        Ok(encoders)
    }
}
