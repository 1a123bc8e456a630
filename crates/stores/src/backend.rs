//! The client for each kind of store, and what an interrupted upload leaves there.

use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use hyper::{Method, Request, StatusCode};
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::client::HttpRequestBody;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::multipart::MultipartStore as _;
use object_store::path::Path;
use object_store::signer::{SignedUrlOptions, Signer as _};
use object_store::{ObjectStore, RetryConfig};

use crate::http::{Connections, elements};
use crate::settings::{Kind, StoreSettings};
use crate::sys::page_cache::run_blocking;

/// Retries are few and quick, because callers back off and report.
const RETRIES: usize = 2;
const RETRY_TIMEOUT: Duration = Duration::from_secs(2);
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(900);

pub enum Backend {
    S3(AmazonS3, Connections),
    Directory(LocalFileSystem, PathBuf),
    /// Azure drops the blocks of an interrupted upload by itself, and GCS with a rule of the bucket.
    Other(Box<dyn ObjectStore>),
}

impl Backend {
    /// The settings take precedence over the usual variables of each store.
    pub fn open(settings: &StoreSettings) -> io::Result<Self> {
        let connections = Connections::new(settings.checks_certificate, settings.request_timeout);
        let retry = RetryConfig {
            max_retries: RETRIES,
            retry_timeout: RETRY_TIMEOUT,
            ..Default::default()
        };
        // The three builders have the same methods, and no trait for them.
        macro_rules! build {
            ($builder:expr) => {{
                let mut builder =
                    $builder.with_retry(retry).with_http_connector(connections.clone());
                for (name, value) in &settings.options {
                    builder = builder.with_config(name.parse()?, value);
                }
                builder.build()?
            }};
        }
        let bucket = &settings.bucket;
        Ok(match settings.kind {
            Kind::S3 => {
                let builder = AmazonS3Builder::from_env().with_bucket_name(bucket);
                Self::S3(build!(builder.with_disable_bulk_delete(true)), connections)
            }
            Kind::Gcs => {
                let builder = GoogleCloudStorageBuilder::from_env().with_bucket_name(bucket);
                Self::Other(Box::new(build!(builder.with_disable_bulk_delete(true))))
            }
            Kind::Azure => Self::Other(Box::new(build!(
                MicrosoftAzureBuilder::from_env().with_container_name(bucket)
            ))),
            Kind::Directory => {
                if settings.is_from_url {
                    fs::create_dir_all(bucket)?;
                }
                let files = LocalFileSystem::new_with_prefix(bucket)?;
                Self::Directory(files.with_fsync(true).with_automatic_cleanup(true), bucket.into())
            }
        })
    }

    pub fn objects(&self) -> &dyn ObjectStore {
        match self {
            Self::S3(bucket, _) => bucket,
            Self::Directory(files, _) => files,
            Self::Other(store) => &**store,
        }
    }

    /// Fails if the directory is gone, as when its volume is not mounted. Uploads would create it on
    /// another disk, and deletions would succeed.
    pub async fn check_root(&self) -> io::Result<()> {
        let Self::Directory(_, root) = self else { return Ok(()) };
        let path = root.clone();
        let found = run_blocking(move || fs::metadata(path)).await;
        found.map(drop).map_err(|error| io::Error::other(format!("{}: {error}", root.display())))
    }

    pub async fn abort_uploads(&self, path: &Path) -> io::Result<()> {
        match self {
            Self::S3(bucket, connections) => {
                abort_multipart_uploads(bucket, connections, path).await
            }
            Self::Directory(files, _) => {
                let file = files.path_to_filesystem(path)?;
                run_blocking(move || remove_staged(&file)).await
            }
            Self::Other(_) => Ok(()),
        }
    }
}

/// The library writes `NAME#NUMBER`, and then renames it.
fn remove_staged(file: &std::path::Path) -> io::Result<()> {
    let staged = format!("{}#", file.display());
    let folder = file.parent().unwrap_or(file);
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.to_string_lossy().starts_with(&staged) {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// The library cannot list uploads, but it signs any request.
async fn abort_multipart_uploads(
    bucket: &AmazonS3,
    connections: &Connections,
    path: &Path,
) -> io::Result<()> {
    let query = SignedUrlOptions::new().with_query([("uploads", ""), ("prefix", path.as_ref())]);
    let url =
        bucket.signed_url_opts(Method::GET, &Path::default(), SIGNATURE_LIFETIME, &query).await?;
    let request =
        Request::get(url.as_str()).body(HttpRequestBody::empty()).map_err(io::Error::other)?;
    let response = connections.send(request).await.map_err(io::Error::other)?;
    let (status, text) = (response.status(), String::from_utf8_lossy(response.body()));
    if !status.is_success() {
        let is_lasting = text == "AccessDenied"
            || [StatusCode::NOT_IMPLEMENTED, StatusCode::METHOD_NOT_ALLOWED].contains(&status);
        let kind = if is_lasting { io::ErrorKind::Unsupported } else { io::ErrorKind::Other };
        return Err(io::Error::new(kind, format!("ListMultipartUploads: {status} {text}")));
    }
    for upload in elements(&text, "Upload") {
        // The name has the segment's id, and nothing that XML escapes.
        let is_own =
            elements(upload, "Key").iter().any(|key| key.rsplit('/').next() == path.filename());
        for id in elements(upload, "UploadId").into_iter().filter(|_| is_own) {
            bucket.abort_multipart(path, &id.to_owned()).await?;
        }
    }
    Ok(())
}
