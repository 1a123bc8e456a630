//! Which store to use, from a URL and the keys of Aiven's plugin without their prefix. `[P]`
//!
//! No error quotes a value that can be a secret.

use std::fmt;
use std::ops::{Range, RangeInclusive};
use std::path::Path;
use std::time::Duration;

use ottla_types::SortedMap;
use ottla_types::file_url::file_of_url;

const CHUNK_BYTES: u64 = 4 << 20;
/// The smallest part that S3 and GCS accept. Each upload holds one part in memory.
const PART_BYTES: u64 = 5 << 20;
const MAX_INT: u64 = i32::MAX as u64;

/// Keys that change the objects or their protection, with the one value that is supported.
const FIXED: [(&str, &str); 5] = [
    ("encryption.enabled", "false"),
    ("compression.enabled", "false"),
    ("segment.format", "kafka"),
    ("custom.metadata.fields.include", ""),
    ("storage.aws.credentials.file", ""),
];

/// Words in unknown keys below `storage.` that ask for a route or a protection.
const PROTECTIONS: [&str; 6] = ["proxy", "sse", "kms", "encryption", "ssl", "tls"];

/// The beginnings of the variables for each source of credentials.
const AWS_SOURCES: [&str; 6] = [
    "AWS_ACCESS_KEY",
    "AWS_SECRET_",
    "AWS_SESSION_",
    "AWS_TOKEN",
    "AWS_WEB_IDENTITY_",
    "AWS_CONTAINER_",
];

/// Classes of the AWS SDK, each with its part of [`AWS_SOURCES`].
const CREDENTIAL_PROVIDERS: [(&str, Range<usize>); 4] = [
    ("EnvironmentVariable", 0..4),
    ("WebIdentityTokenFile", 4..5),
    ("Container", 5..6),
    ("InstanceProfile", 0..0),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    S3,
    Gcs,
    Azure,
    Directory,
}

/// How a kind of store is named in the settings.
struct Names {
    kind: Kind,
    scheme: &'static str,
    class: &'static str,
    bucket: &'static str,
    part_size: &'static str,
    /// Keys below `storage.`, each with its name in `object_store`.
    options: &'static [(&'static str, &'static str)],
}

/// In the order of [`Kind`].
const KINDS: [Names; 4] = [
    Names {
        kind: Kind::S3,
        scheme: "s3",
        class: "s3.S3Storage",
        bucket: "storage.s3.bucket.name",
        part_size: "storage.s3.multipart.upload.part.size",
        options: &[
            ("s3.region", "region"),
            ("s3.endpoint.url", S3_ENDPOINT),
            ("aws.access.key.id", "access_key_id"),
            ("aws.secret.access.key", "secret_access_key"),
            ("aws.session.token", "token"),
        ],
    },
    Names {
        kind: Kind::Gcs,
        scheme: "gs",
        class: "gcs.GcsStorage",
        bucket: "storage.gcs.bucket.name",
        part_size: "storage.gcs.resumable.upload.chunk.size",
        options: &[
            ("gcs.endpoint.url", "base_url"),
            ("gcs.credentials.json", "service_account_key"),
            ("gcs.credentials.path", "application_credentials"),
        ],
    },
    Names {
        kind: Kind::Azure,
        scheme: "az",
        class: "azure.AzureBlobStorage",
        bucket: "storage.azure.container.name",
        part_size: "storage.azure.upload.block.size",
        options: &[
            ("azure.account.name", "account_name"),
            ("azure.account.key", "account_key"),
            ("azure.sas.token", "sas_token"),
            ("azure.endpoint.url", "endpoint"),
        ],
    },
    Names {
        kind: Kind::Directory,
        scheme: "file",
        class: "filesystem.FileSystemStorage",
        bucket: "storage.root",
        part_size: "",
        options: &[],
    },
];

/// Of the library's two names, the one that takes precedence over all variables.
const S3_ENDPOINT: &str = "aws_endpoint_url_s3";

/// Where a store is, and how to reach it. It is shown without credentials.
pub struct StoreSettings {
    pub(crate) kind: Kind,
    /// Or the container, or the directory.
    pub(crate) bucket: String,
    pub(crate) prefix: String,
    /// The directory of a URL is created if needed. As in the plugin, its `root` must exist.
    pub(crate) is_from_url: bool,
    /// Whether only its owner may read a directory that is created for the store.
    pub is_private: bool,
    /// With their names in `object_store`.
    pub(crate) options: SortedMap<&'static str, String>,
    /// Beginnings of the variables that would give another identity than the settings ask for.
    pub(crate) unused_variables: Vec<&'static str>,
    /// The beginning of a variable without which the chosen provider has no credentials.
    pub(crate) needed_variable: Option<&'static str>,
    pub(crate) is_virtual_hosted: bool,
    pub(crate) storage_class: Option<String>,
    pub(crate) checks_certificate: bool,
    pub(crate) part_bytes: u64,
    /// For a call with its retries, and for one request.
    pub(crate) call_timeout: Option<Duration>,
    pub(crate) request_timeout: Option<Duration>,
    pub(crate) masks_prefix: bool,
    chunk_size: u32,
    ignored: Vec<String>,
}

impl fmt::Display for StoreSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = if self.masks_prefix { "" } else { &self.prefix };
        write!(f, "{}://{}/{prefix}", KINDS[self.kind as usize].scheme, self.bucket.escape_debug())
    }
}

impl fmt::Debug for StoreSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StoreSettings({self})")
    }
}

/// The keys that have not been read yet.
struct Unread(SortedMap<String, String>);

impl Unread {
    fn text(&mut self, key: &str) -> Option<String> {
        self.0.remove(key).filter(|text| !text.is_empty())
    }

    fn number(&mut self, key: &str, range: RangeInclusive<u64>) -> Result<Option<u64>, String> {
        let invalid =
            || format!("{key} must be a number from {} to {}", range.start(), range.end());
        let parse =
            |text: String| text.parse().ok().filter(|it| range.contains(it)).ok_or_else(invalid);
        self.text(key).map(parse).transpose()
    }

    fn flag(&mut self, key: &str) -> Result<Option<bool>, String> {
        let parsed = self.text(key).map(|text| text.to_lowercase().parse()).transpose();
        parsed.map_err(|_| format!("{key} must be true or false"))
    }

    /// A value that the URL can have, too.
    fn or_from_url(&mut self, key: &str, in_url: Option<String>) -> Result<Option<String>, String> {
        match (self.text(key), in_url.filter(|text| !text.is_empty())) {
            (Some(own), Some(other)) if own != other => Err(format!("{key} contradicts the URL")),
            (own, other) => Ok(own.or(other)),
        }
    }
}

fn class_name(names: &Names) -> String {
    format!("io.aiven.kafka.tieredstorage.storage.{}", names.class)
}

/// The class, the bucket and the prefix that a URL stands for.
fn split_url(url: &str) -> Option<[String; 3]> {
    let (scheme, rest) = url.split_once("://").filter(|_| !url.contains(['?', '#']))?;
    let names = KINDS.iter().find(|names| names.scheme == scheme)?;
    if names.kind == Kind::Directory {
        let root = percent_encoding::percent_decode_str(rest).decode_utf8().ok()?;
        let root = file_of_url(&root);
        return Path::new(rest)
            .has_root()
            .then(|| [class_name(names), root.to_owned(), String::new()]);
    }
    let folder = format!("{}/", rest.trim_end_matches('/'));
    let (bucket, prefix) = folder.split_once('/').filter(|_| !rest.contains('@'))?;
    Some([class_name(names), bucket.to_owned(), prefix.to_owned()])
}

/// An endpoint without its last slashes, which would become part of the keys.
pub(crate) fn checked_endpoint(url: &str) -> Result<&str, &'static str> {
    let uri = url.parse::<hyper::Uri>().unwrap_or_default();
    // An invalid port would count as the default one.
    let has_valid_port = uri.port().is_some() || uri.authority().is_some_and(|it| it == it.host());
    if url.contains(['@', '?', '#'])
        || !has_valid_port
        || !matches!(uri.scheme_str(), Some("http" | "https"))
    {
        return Err("the endpoint must be an http:// or https:// URL without credentials");
    }
    Ok(url.trim_end_matches('/'))
}

impl StoreSettings {
    /// # Errors
    /// A value is missing or invalid, or asks for what is not supported.
    pub fn parse(url: Option<&str>, plugin: &[(String, String)]) -> Result<Self, String> {
        let keys = &mut Unread(
            plugin.iter().map(|(key, it)| (key.clone(), it.trim().to_owned())).collect(),
        );
        for (key, supported) in FIXED {
            if keys.text(key).is_some_and(|value| !value.eq_ignore_ascii_case(supported)) {
                return Err(format!("the plugin's {key} is not supported"));
            }
        }
        const FORMS: &str =
            "the URL must be s3://, gs:// or az://BUCKET/PREFIX, or file:///DIRECTORY";
        let parts = url.map(|url| split_url(url).ok_or(FORMS)).transpose()?;
        let [class, bucket, prefix] = parts.unwrap_or_default().map(Some);
        let class = keys.or_from_url("storage.backend.class", class)?;
        let names = KINDS.iter().find(|names| Some(class_name(names)) == class).ok_or(
            "storage.backend.class must be the plugin's S3Storage, GcsStorage, AzureBlobStorage or FileSystemStorage",
        )?;
        let bucket = keys.or_from_url(names.bucket, bucket)?;
        let options = names
            .options
            .iter()
            .filter_map(|(key, option)| Some((*option, keys.text(&format!("storage.{key}"))?)));
        let smallest_part = if names.kind == Kind::S3 { PART_BYTES } else { 100 << 10 };
        let mut settings = Self {
            kind: names.kind,
            bucket: bucket.ok_or_else(|| format!("{} is missing", names.bucket))?,
            options: options.collect(),
            prefix: keys.or_from_url("key.prefix", prefix)?.unwrap_or_default(),
            is_from_url: url.is_some(),
            is_private: true,
            unused_variables: Vec::new(),
            needed_variable: None,
            is_virtual_hosted: false,
            storage_class: None,
            checks_certificate: true,
            part_bytes: keys
                .number(names.part_size, smallest_part..=MAX_INT)?
                .unwrap_or(PART_BYTES),
            call_timeout: None,
            request_timeout: None,
            masks_prefix: keys.flag("key.prefix.mask")? == Some(true),
            chunk_size: keys.number("chunk.size", 1..=MAX_INT / 2)?.unwrap_or(CHUNK_BYTES) as u32,
            ignored: Vec::new(),
        };
        settings.check_names()?;
        match names.kind {
            Kind::S3 => settings.read_s3(keys)?,
            Kind::Gcs => settings.read_gcs(keys)?,
            Kind::Azure => settings.read_azure(keys)?,
            // No key is ever written with other contents.
            Kind::Directory => drop(keys.flag("storage.overwrite.enabled")?),
        }
        for name in [S3_ENDPOINT, "base_url", "endpoint"] {
            settings.options.get(name).map(|url| checked_endpoint(url)).transpose()?;
        }
        let protects = |key: &&String| {
            key.starts_with("storage.") && key.split('.').any(|word| PROTECTIONS.contains(&word))
        };
        if let Some(key) = keys.0.keys().find(protects) {
            return Err(format!("the plugin's {} is not supported", key.escape_debug()));
        }
        settings.ignored.extend(keys.0.keys().cloned());
        Ok(settings)
    }

    fn check_names(&self) -> Result<(), &'static str> {
        let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-$".contains(c);
        if self.kind != Kind::Directory
            && (self.bucket.starts_with('.') || !self.bucket.chars().all(is_legal))
        {
            return Err("the name of the bucket or container is invalid");
        }
        // The library would use other keys than the plugin for such a prefix.
        let key = format!("{}key", self.prefix);
        match object_store::path::Path::parse(&key) {
            Ok(path) if path.as_ref() == key => Ok(()),
            _ => Err(
                "key.prefix is not supported with a leading /, with //, with control characters, or with . or .. as a folder",
            ),
        }
    }

    fn read_s3_credentials(&mut self, keys: &mut Unread) -> Result<(), String> {
        let [has_id, has_secret, has_token] =
            ["access_key_id", "secret_access_key", "token"].map(|it| self.options.contains_key(it));
        if has_id != has_secret || (has_token && !has_id) {
            return Err(
                "storage.aws.access.key.id and storage.aws.secret.access.key are both needed"
                    .into(),
            );
        }
        let key = "storage.aws.credentials.provider.class";
        let name = |it| format!("software.amazon.awssdk.auth.credentials.{it}CredentialsProvider");
        let sources = match keys.text(key) {
            Some(_) if has_id => return Err(format!("{key} excludes storage.aws.access.key.id")),
            None if has_id => 0..0,
            Some(class) if class != name("Default") => {
                let known = CREDENTIAL_PROVIDERS.into_iter().find(|it| name(it.0) == class);
                known
                    .ok_or_else(|| {
                        format!("this {key} is not supported; give keys, or the AWS_* variables")
                    })?
                    .1
            }
            _ => return Ok(()),
        };
        self.unused_variables = AWS_SOURCES.to_vec();
        self.needed_variable = self.unused_variables.drain(sources).next();
        Ok(())
    }

    fn read_s3(&mut self, keys: &mut Unread) -> Result<(), String> {
        self.read_s3_credentials(keys)?;
        let mut millis =
            |key| Ok::<_, String>(keys.number(key, 1..=u64::MAX / 2)?.map(Duration::from_millis));
        self.call_timeout = millis("storage.s3.api.call.timeout")?;
        self.request_timeout = millis("storage.s3.api.call.attempt.timeout")?;
        self.storage_class = keys.text("storage.s3.storage.class");
        if let Some(class @ ("GLACIER" | "DEEP_ARCHIVE")) = self.storage_class.as_deref() {
            return Err(format!("objects in storage.s3.storage.class {class} cannot be read"));
        }
        self.checks_certificate =
            keys.flag("storage.aws.certificate.check.enabled")? != Some(false);
        // The signature covers each upload, and batches are verified after a download.
        keys.flag("storage.aws.checksum.check.enabled")?;
        if let Some(is_path_style) = keys.flag("storage.s3.path.style.access.enabled")? {
            self.is_virtual_hosted = !is_path_style;
            self.unused_variables.push("AWS_VIRTUAL_HOSTED_");
        }
        Ok(())
    }

    fn read_gcs(&mut self, keys: &mut Unread) -> Result<(), String> {
        if self.part_bytes < PART_BYTES {
            self.part_bytes = PART_BYTES;
            self.ignored.push(KINDS[Kind::Gcs as usize].part_size.to_owned());
        }
        let given = self.options.keys().filter(|option| **option != "base_url").count();
        match (given, keys.flag("storage.gcs.credentials.default")?) {
            (0, None | Some(true)) => return Ok(()),
            // With an empty token, requests are anonymous.
            (0, Some(false)) => drop(self.options.insert("bearer_token", String::new())),
            (1, None | Some(false)) => {}
            _ => {
                return Err(
                    "storage.gcs.credentials.json, .path and .default exclude each other".into()
                );
            }
        }
        self.unused_variables = vec!["GOOGLE_SERVICE_", "GOOGLE_APPLICATION_", "GOOGLE_BEARER_"];
        Ok(())
    }

    fn read_azure(&mut self, keys: &mut Unread) -> Result<(), String> {
        self.read_connection_string(keys)?;
        if self.options.contains_key("account_key") {
            self.options.insert("credential_type", "access_key".to_owned());
        } else if self.options.contains_key("sas_token") {
            self.options.insert("credential_type", "sas_token".to_owned());
            if self.options.contains_key("endpoint") {
                // The library demands a name that it does not use.
                self.options.entry("account_name").or_default();
            }
        }
        Ok(())
    }

    fn read_connection_string(&mut self, keys: &mut Unread) -> Result<(), String> {
        let key = "storage.azure.connection.string";
        let Some(text) = keys.text(key) else { return Ok(()) };
        let field = |name: &str| {
            let mut fields = text.split(';').filter_map(|field| field.split_once('='));
            fields
                .find(|field| field.0.trim().eq_ignore_ascii_case(name))
                .map(|field| field.1.trim())
        };
        let in_endpoint = || field("BlobEndpoint")?.split_once("://")?.1.split('.').next();
        let account = field("AccountName").or_else(in_endpoint);
        let account = account.ok_or_else(|| format!("{key} needs AccountName or BlobEndpoint"))?;
        if !self.options.is_empty() {
            return Err(format!("{key} excludes the other keys for account and endpoint"));
        }
        let protocol = field("DefaultEndpointsProtocol").unwrap_or("https");
        let usual = format!(
            "{protocol}://{account}.blob.{}",
            field("EndpointSuffix").unwrap_or("core.windows.net")
        );
        let options = [
            ("account_name", Some(account)),
            ("account_key", field("AccountKey")),
            ("sas_token", field("SharedAccessSignature")),
            ("endpoint", Some(field("BlobEndpoint").unwrap_or(&usual))),
        ];
        self.options
            .extend(options.into_iter().filter_map(|(name, it)| Some((name, it?.to_owned()))));
        Ok(())
    }

    /// The size of the ranges in which the plugin reads a segment.
    pub fn chunk_size(&self) -> u32 {
        self.chunk_size
    }

    /// The keys that have no effect.
    pub fn ignored(&self) -> &[String] {
        &self.ignored
    }
}
