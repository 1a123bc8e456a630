//! A store as the broker uses it: with its prefix, limited memory, and errors that can be shown.

use std::ops::Range;
use std::sync::{Arc, Once};
use std::time::Duration;
use std::{env, io};

use bytes::Bytes;
use object_store::path::Path;
use object_store::{Attribute, Attributes, GetOptions, MultipartUpload};
use ottla_system::sys::clock::within;
use ottla_system::sys::disk::DiskFile;
use ottla_system::sys::object_store::ObjectStore;
use ottla_system::sys::page_cache::run_blocking;
use tokio::sync::{MutexGuard, OwnedSemaphorePermit, Semaphore};

use crate::backend::{Backend, Variables};
use crate::settings::StoreSettings;
use crate::worker::Worker;

/// Memory for the parts of all uploads. One larger part has it to itself.
const UPLOAD_BYTES: u32 = 20 << 20;
/// For one part or range. It ends calls to a server that trickles, or to a volume that hangs.
const CALL_TIMEOUT: Duration = Duration::from_secs(600);
const MAX_ERROR_CHARS: usize = 600;

pub struct Store {
    backend: Backend,
    prefix: String,
    attributes: Attributes,
    part_bytes: u64,
    timeout: Duration,
    secrets: Vec<String>,
    /// One permit for each byte.
    memory: Arc<Semaphore>,
    warning: Once,
}

/// Aborts an upload that has failed or was cancelled. If that fails too, `abort_uploads` finds it.
struct AbortOnDrop(Option<Box<dyn MultipartUpload>>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        if let (Some(mut upload), Ok(runtime)) =
            (self.0.take(), tokio::runtime::Handle::try_current())
        {
            runtime.spawn(async move { drop(within(CALL_TIMEOUT, upload.abort()).await) });
        }
    }
}

/// Bytes that count against [`UPLOAD_BYTES`] as long as they exist, even after their call.
struct Part {
    bytes: Vec<u8>,
    _memory: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Part {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl StoreSettings {
    /// Makes a client, without a request to the store.
    pub fn open(&self) -> Result<Arc<dyn ObjectStore>, String> {
        let variables = env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        self.open_with(&variables.collect::<Vec<_>>())
    }

    /// What errors must not show, the longest first because one can contain another.
    fn secrets(&self, variables: &Variables) -> Vec<String> {
        let variables = variables.iter().map(|(name, value)| (name.to_lowercase(), value));
        let variables = variables
            .filter(|it| matches!(it.0.split('_').next(), Some("aws" | "google" | "azure")));
        let options = self.options.iter().map(|(name, value)| ((*name).to_owned(), value));
        let is_secret =
            |name: &str| ["key", "key_id", "token", "secret"].iter().any(|it| name.ends_with(it));
        let secrets = options.chain(variables).filter(|it| is_secret(&it.0)).map(|it| it.1);
        let masked = self.masks_prefix.then_some(&self.prefix);
        let mut secrets: Vec<_> =
            secrets.chain(masked).filter(|it| !it.is_empty()).cloned().collect();
        secrets.sort_by_key(|it| std::cmp::Reverse(it.len()));
        secrets
    }

    pub(crate) fn open_with(&self, variables: &Variables) -> Result<Arc<dyn ObjectStore>, String> {
        let secrets = self.secrets(variables);
        let class = self.storage_class.clone();
        let store = Store {
            backend: Backend::open(self, variables)
                .map_err(|error| format!("{self}: {}", redact(&error, &secrets)))?,
            prefix: self.prefix.clone(),
            attributes: class.into_iter().map(|class| (Attribute::StorageClass, class)).collect(),
            part_bytes: self.part_bytes,
            timeout: self.call_timeout.unwrap_or(CALL_TIMEOUT),
            secrets,
            memory: Arc::new(Semaphore::new(UPLOAD_BYTES as usize)),
            warning: Once::new(),
        };
        Ok(Arc::new(Worker::start(store).map_err(|error| format!("{self}: {error}"))?))
    }
}

/// One line without credentials. Of a URL only the server stays, and parsers quote nothing.
fn redact(error: &io::Error, secrets: &[String]) -> String {
    let text = error.to_string();
    let words = text.split(" string \"").take(1).flat_map(str::split_whitespace).map(|word| {
        let Some((scheme, rest)) = word.split_once("://") else { return word.to_owned() };
        let server = rest.split(['/', '?']).next().and_then(|it| it.rsplit('@').next());
        format!("{scheme}://{}", server.unwrap_or_default())
    });
    let line = words.collect::<Vec<_>>().join(" ");
    let line = secrets.iter().fold(line, |line, it| line.replace(it, "[hidden]"));
    line.chars().filter(|it| !it.is_control()).take(MAX_ERROR_CHARS).collect()
}

impl Store {
    async fn call<T, E: Into<io::Error>>(
        &self,
        call: impl Future<Output = Result<T, E>>,
    ) -> io::Result<T> {
        let result = within(self.timeout, call).await.ok_or(io::ErrorKind::TimedOut)?;
        result
            .map_err(Into::into)
            .map_err(|error| io::Error::new(error.kind(), redact(&error, &self.secrets)))
    }

    async fn path(&self, key: &str) -> io::Result<Path> {
        if let Backend::Directory(directory) = &self.backend {
            self.call(directory.check_root()).await?;
        }
        Path::parse(format!("{}{key}", self.prefix))
            .map_err(|_| io::Error::other("the key is invalid"))
    }

    async fn lock_folders(&self) -> Option<MutexGuard<'_, ()>> {
        let Backend::Directory(directory) = &self.backend else { return None };
        Some(directory.folders.lock().await)
    }

    async fn read_part(&self, file: &Arc<dyn DiskFile>, range: Range<u64>) -> io::Result<Bytes> {
        let len = range.end - range.start;
        let memory =
            Arc::clone(&self.memory).acquire_many_owned(len.min(UPLOAD_BYTES.into()) as u32);
        let file = Arc::clone(file);
        let read = async {
            let memory = memory.await.map_err(io::Error::other)?;
            // Allocated here, or each blocking thread's heap would keep a part.
            let mut part = Part { bytes: vec![0; len as usize], _memory: memory };
            run_blocking(move || {
                file.read_exact_at(&mut part.bytes, range.start)?;
                Ok(Bytes::from_owner(part))
            })
            .await
        };
        within(CALL_TIMEOUT.max(self.timeout), read).await.ok_or(io::ErrorKind::TimedOut)?
    }

    pub async fn put(&self, key: &str, bytes: Bytes) -> io::Result<()> {
        let path = self.path(key).await?;
        let put = async {
            let _folders = self.lock_folders().await;
            self.backend
                .objects()
                .put_opts(&path, bytes.into(), self.attributes.clone().into())
                .await
        };
        self.call(put).await.map(drop)
    }

    pub async fn put_file(&self, key: &str, file: Arc<dyn DiskFile>, len: u64) -> io::Result<()> {
        if len <= self.part_bytes {
            return self.put(key, self.read_part(&file, 0..len).await?).await;
        }
        let path = self.path(key).await?;
        let begin = async {
            let _folders = self.lock_folders().await;
            self.backend.objects().put_multipart_opts(&path, self.attributes.clone().into()).await
        };
        let mut unfinished = AbortOnDrop(None);
        let upload = unfinished.0.insert(self.call(begin).await?);
        for start in (0..len).step_by(self.part_bytes as usize) {
            let bytes = self.read_part(&file, start..len.min(start + self.part_bytes)).await?;
            self.call(upload.put_part(bytes.into())).await?;
        }
        self.call(upload.complete()).await?;
        unfinished.0 = None;
        Ok(())
    }

    pub async fn get(&self, key: &str, range: Range<u64>) -> io::Result<Bytes> {
        let path = self.path(key).await?;
        let get = async {
            let options = GetOptions::new().with_range(Some(range));
            let found = self.backend.objects().get_opts(&path, options).await?;
            let announced = found.range.end - found.range.start;
            let bytes = found.bytes().await?;
            // Fewer bytes would look like the end of the object.
            if bytes.len() as u64 != announced {
                return Err(io::Error::other(
                    "the response does not have the range that it announces",
                ));
            }
            Ok(bytes)
        };
        self.call(get).await
    }

    pub async fn delete(&self, key: &str) -> io::Result<()> {
        self.call(self.backend.delete(&self.path(key).await?)).await
    }

    pub async fn abort_uploads(&self, key: &str) -> io::Result<()> {
        match self.call(self.backend.abort_uploads(&self.path(key).await?)).await {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                self.warning.call_once(|| {
                    tracing::warn!("Interrupted uploads stay in the store until a rule of the bucket removes them: {error}");
                });
                Ok(())
            }
            aborted => aborted,
        }
    }
}
