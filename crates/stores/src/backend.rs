//! The client for each kind of store, and what an interrupted upload leaves there.

use std::io;
use std::net::IpAddr;
use std::sync::OnceLock;
use std::time::Duration;

use hyper::header::AUTHORIZATION;
use hyper::http::request::Builder;
use hyper::{Method, Request, StatusCode, Uri};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{
    AzureAccessKey, AzureAuthorizer, AzureConfigKey, AzureCredential, MicrosoftAzure,
    MicrosoftAzureBuilder,
};
use object_store::client::HttpRequestBody;
use object_store::gcp::{GoogleCloudStorage, GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::signer::{SignedUrlOptions, Signer as _};
use object_store::{ObjectStore, ObjectStoreExt as _, RetryConfig};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::checksums::{Checksums, Signer};
use crate::directory::Directory;
use crate::http::{Connections, elements};
use crate::settings::{Kind, StoreSettings, checked_endpoint};

/// Retries are few and quick, because callers back off and report.
const RETRIES: usize = 2;
const RETRY_TIMEOUT: Duration = Duration::from_secs(2);
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(900);
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.').remove(b'_');

/// Variables of other clients that choose an identity or a route.
const UNREAD_VARIABLES: [&str; 5] =
    ["_PROFILE", "_CREDENTIALS_FILE", "_CA_BUNDLE", "_PROXY_URL", "_CONNECTION_STRING"];

const GCS_CREDENTIALS: &str = "the credentials must be of type service_account, or a file of type \
                               authorized_user; external_account is not supported";

/// The environment of the process.
pub type Variables = [(String, String)];

/// The connections and the bucket's URL are for requests that the library lacks.
pub enum Backend {
    S3(AmazonS3, Connections),
    Gcs { bucket: GoogleCloudStorage, connections: Connections, url: String },
    Azure { container: MicrosoftAzure, connections: Connections, url: String, account: String },
    Directory(Directory),
}

/// Applies the variables, and then the settings. The three builders have no trait in common.
macro_rules! configured {
    ($builder:ty, $prefix:literal, $settings:expr, $variables:expr) => {{
        let retry = RetryConfig {
            max_retries: RETRIES,
            retry_timeout: RETRY_TIMEOUT,
            ..Default::default()
        };
        let mut builder = <$builder>::new().with_retry(retry);
        for (name, value) in $variables.iter().filter(|it| it.0.starts_with($prefix)) {
            if UNREAD_VARIABLES.iter().any(|it| name.ends_with(it)) {
                tracing::warn!("The variable {name} has no effect on remote storage");
            } else if let Ok(key) = name.to_ascii_lowercase().parse() {
                builder = builder.with_config(key, value);
            }
        }
        for (name, value) in &$settings.options {
            builder = builder.with_config(name.parse()?, value);
        }
        builder
    }};
}

/// The endpoint with the bucket as its subdomain. An address has none.
pub fn virtual_host(endpoint: &str, bucket: &str) -> Option<String> {
    let uri = endpoint.parse::<Uri>().ok()?;
    let is_name = uri.host()?.trim_matches(['[', ']']).parse::<IpAddr>().is_err();
    is_name.then(|| endpoint.replacen("://", &format!("://{bucket}."), 1))
}

pub fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    result
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// The library passes over a source of credentials that lacks a variable, and ends with the role of
/// the machine. The sources are in its order.
fn check_aws_credentials(builder: &AmazonS3Builder, settings: &StoreSettings) -> io::Result<()> {
    use AmazonS3ConfigKey as Key;
    let has = |key| builder.get_config_value(&key).is_some();
    let is_anonymous = builder.get_config_value(&Key::SkipSignature).is_some_and(|it| it == "true");
    if is_anonymous
        || has(Key::AccessKeyId)
        || (has(Key::WebIdentityTokenFile) && has(Key::RoleArn))
    {
        return Ok(());
    }
    if has(Key::WebIdentityTokenFile) {
        // AWS's own clients go on here, too.
        tracing::warn!("AWS_WEB_IDENTITY_TOKEN_FILE has no effect without AWS_ROLE_ARN");
    }
    let has_full_uri = has(Key::ContainerCredentialsFullUri);
    if has(Key::ContainerCredentialsRelativeUri)
        || (has_full_uri && has(Key::ContainerAuthorizationTokenFile))
    {
        return Ok(());
    }
    if has_full_uri {
        return Err(io::Error::other(
            "AWS_CONTAINER_CREDENTIALS_FULL_URI needs AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE. Name a \
             file with the token, or an empty one; or unset the URI to use the machine's role",
        ));
    }
    match settings.needed_variable {
        Some(needed) => Err(io::Error::other(format!(
            "storage.aws.credentials.provider.class finds no complete credentials in {needed}*"
        ))),
        None => Ok(()),
    }
}

impl Backend {
    pub fn open(settings: &StoreSettings, variables: &Variables) -> io::Result<Self> {
        let mut variables = variables.to_vec();
        variables.retain(|(name, value)| {
            !value.is_empty() && !settings.unused_variables.iter().any(|it| name.starts_with(it))
        });
        if let Some(needed) = settings.needed_variable
            && !variables.iter().any(|it| it.0.starts_with(needed))
        {
            return Err(io::Error::other(format!(
                "storage.aws.credentials.provider.class needs a variable {needed}*"
            )));
        }
        let connections = Connections::new(settings.checks_certificate, settings.request_timeout);
        match settings.kind {
            Kind::S3 => Self::s3(settings, &variables, connections),
            Kind::Gcs => Self::gcs(settings, &variables, connections),
            Kind::Azure => Self::azure(settings, &variables, connections),
            Kind::Directory => {
                Directory::open(settings.bucket.as_ref(), settings.is_from_url, settings.is_private)
                    .map(Self::Directory)
            }
        }
    }

    fn s3(
        settings: &StoreSettings,
        variables: &Variables,
        connections: Connections,
    ) -> io::Result<Self> {
        use AmazonS3ConfigKey::{Endpoint, Region, S3Endpoint};
        let mut builder = configured!(AmazonS3Builder, "AWS_", settings, variables);
        let endpoint = [S3Endpoint, Endpoint].iter().find_map(|it| builder.get_config_value(it));
        let endpoint =
            endpoint.as_deref().map(checked_endpoint).transpose().map_err(io::Error::other)?;
        check_aws_credentials(&builder, settings)?;
        if endpoint.is_none() && builder.get_config_value(&Region).is_none() {
            tracing::warn!(
                "Remote storage assumes the region us-east-1. For a bucket elsewhere, set \
                 rsm.config.storage.s3.region or AWS_REGION"
            );
        }
        if settings.is_virtual_hosted {
            let host = endpoint.and_then(|it| virtual_host(it, &settings.bucket));
            builder =
                builder.with_virtual_hosted_style_request(endpoint.is_none() || host.is_some());
            if let Some(host) = host {
                builder = builder.with_config(S3Endpoint, host);
            }
        }
        let builder = builder.with_bucket_name(&settings.bucket).with_disable_bulk_delete(true);
        let checksums = Checksums::new(connections.clone(), Some(Signer::S3(OnceLock::new())));
        let bucket = builder.with_http_connector(checksums.clone()).build()?;
        checksums.sign_for(&bucket);
        Ok(Self::S3(bucket, connections))
    }

    fn gcs(
        settings: &StoreSettings,
        variables: &Variables,
        connections: Connections,
    ) -> io::Result<Self> {
        let builder = configured!(GoogleCloudStorageBuilder, "GOOGLE_", settings, variables);
        let endpoint = builder.get_config_value(&GoogleConfigKey::BaseUrl);
        let endpoint = endpoint.as_deref().unwrap_or("https://storage.googleapis.com");
        let endpoint = checked_endpoint(endpoint).map_err(io::Error::other)?;
        let bucket = builder
            .with_config(GoogleConfigKey::BaseUrl, endpoint)
            .with_bucket_name(&settings.bucket)
            .with_disable_bulk_delete(true)
            .with_http_connector(Checksums::new(connections.clone(), None))
            .build()
            .map_err(|error| io::Error::other(format!("{GCS_CREDENTIALS}: {error}")))?;
        Ok(Self::Gcs { bucket, connections, url: format!("{endpoint}/{}", settings.bucket) })
    }

    fn azure(
        settings: &StoreSettings,
        variables: &Variables,
        connections: Connections,
    ) -> io::Result<Self> {
        let mut builder = configured!(MicrosoftAzureBuilder, "AZURE_", settings, variables);
        if let Some((_, url)) = variables.iter().find(|it| it.0 == "IDENTITY_ENDPOINT") {
            builder = builder.with_msi_endpoint(url);
        }
        let value = |key| builder.get_config_value(&key);
        // With these the library would upload to another place than deletions go to.
        for key in [AzureConfigKey::UseEmulator, AzureConfigKey::UseFabricEndpoint] {
            if value(key).is_some_and(|it| it != "false") {
                return Err(io::Error::other(format!(
                    "{} is not supported; give the endpoint",
                    key.as_ref().to_uppercase()
                )));
            }
        }
        let account = value(AzureConfigKey::AccountName).ok_or_else(|| {
            io::Error::other("storage.azure.account.name or AZURE_STORAGE_ACCOUNT_NAME is missing")
        })?;
        let endpoint = value(AzureConfigKey::Endpoint)
            .unwrap_or_else(|| format!("https://{account}.blob.core.windows.net"));
        let endpoint = checked_endpoint(&endpoint).map_err(io::Error::other)?;
        let key = value(AzureConfigKey::AccessKey).map(|key| AzureAccessKey::try_new(&key));
        let key = key.transpose().map_err(|_| io::Error::other("the account key is not base64"))?;
        let signer = key.map(|key| Signer::Azure(AzureCredential::AccessKey(key), account.clone()));
        let container = builder
            .with_endpoint(endpoint.to_owned())
            .with_container_name(&settings.bucket)
            .with_http_connector(Checksums::new(connections.clone(), signer))
            .build()?;
        let url = format!("{endpoint}/{}", settings.bucket);
        Ok(Self::Azure { container, connections, url, account })
    }

    pub fn objects(&self) -> &dyn ObjectStore {
        match self {
            Self::S3(bucket, _) => bucket,
            Self::Gcs { bucket, .. } => bucket,
            Self::Azure { container, .. } => container,
            Self::Directory(directory) => &directory.files,
        }
    }

    pub async fn delete(&self, path: &Path) -> io::Result<()> {
        match self {
            Self::Directory(directory) => directory.delete(path).await,
            // The library sends a batch, in whose result a missing container is a missing blob.
            Self::Azure { container, connections, url, account } => {
                let url = format!("{url}/{}", utf8_percent_encode(path.as_ref(), ESCAPED));
                let mut request = Request::delete(url)
                    .body(HttpRequestBody::empty())
                    .map_err(io::Error::other)?;
                let credential = container.credentials().get_credential().await?;
                AzureAuthorizer::new(&credential, account).try_authorize(&mut request)?;
                let response = connections.send(request).await.map_err(io::Error::other)?;
                match response.status() {
                    StatusCode::ACCEPTED | StatusCode::NOT_FOUND => Ok(()),
                    status => Err(io::Error::other(format!(
                        "Delete Blob: {status} {}",
                        response.body().escape_ascii()
                    ))),
                }
            }
            _ => unless_missing(self.objects().delete(path).await.map_err(Into::into)),
        }
    }

    /// The error is `Unsupported` if the store denies or lacks the requests.
    pub async fn abort_uploads(&self, path: &Path) -> io::Result<()> {
        match self {
            Self::S3(bucket, connections) => {
                let query = SignedUrlOptions::new()
                    .with_query([("uploads", ""), ("prefix", path.as_ref())]);
                let root = Path::default();
                let url =
                    bucket.signed_url_opts(Method::GET, &root, SIGNATURE_LIFETIME, &query).await?;
                abort_listed(Request::get(url.as_str()), bucket, connections, path).await
            }
            Self::Gcs { bucket, connections, url } => {
                let prefix = utf8_percent_encode(path.as_ref(), ESCAPED);
                let mut list = Request::get(format!("{url}?uploads&prefix={prefix}"));
                let token = &bucket.credentials().get_credential().await?.bearer;
                if !token.is_empty() {
                    list = list.header(AUTHORIZATION, format!("Bearer {token}"));
                }
                abort_listed(list, bucket, connections, path).await
            }
            // Azure drops uncommitted blocks after a week.
            Self::Azure { .. } => Ok(()),
            Self::Directory(directory) => directory.abort_uploads(path).await,
        }
    }
}

/// Sends ListMultipartUploads, and aborts those of the key.
async fn abort_listed(
    list: Builder,
    bucket: &dyn MultipartStore,
    connections: &Connections,
    path: &Path,
) -> io::Result<()> {
    let request = list.body(HttpRequestBody::empty()).map_err(io::Error::other)?;
    let response = connections.send(request).await.map_err(io::Error::other)?;
    let (status, text) = (response.status(), String::from_utf8_lossy(response.body()));
    // Some stores say so when there are no uploads.
    if !status.is_success() && status != StatusCode::NOT_FOUND {
        // Stores that lack the request refuse it in many ways. Only these ask for another attempt.
        let is_passing = [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS];
        let is_lasting = status.is_client_error() && !is_passing.contains(&status)
            || status == StatusCode::NOT_IMPLEMENTED;
        let kind = if is_lasting { io::ErrorKind::Unsupported } else { io::ErrorKind::Other };
        return Err(io::Error::new(kind, format!("ListMultipartUploads: {status} {text}")));
    }
    for upload in elements(&text, "Upload") {
        // The name has the segment's id, and nothing that XML escapes.
        let is_own =
            elements(upload, "Key").iter().any(|key| key.rsplit('/').next() == path.filename());
        for id in elements(upload, "UploadId").into_iter().filter(|_| is_own) {
            match bucket.abort_multipart(path, &id.to_owned()).await {
                Err(error @ object_store::Error::PermissionDenied { .. }) => {
                    return Err(io::Error::new(io::ErrorKind::Unsupported, error));
                }
                aborted => unless_missing(aborted.map_err(Into::into))?,
            }
        }
    }
    Ok(())
}
