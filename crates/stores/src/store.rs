//! A store as the broker uses it: with its prefix, limited memory, and errors that can be shown.

use std::ops::Range;
use std::sync::{Arc, Once};
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use object_store::path::Path;
use object_store::{Attribute, Attributes, MultipartUpload, ObjectStoreExt as _};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::backend::Backend;
use crate::settings::StoreSettings;
use crate::sys::clock::within;
use crate::sys::disk::DiskFile;
use crate::sys::object_store::{ObjectStore, StoreCall};
use crate::sys::page_cache::run_blocking;

/// Memory for the parts of all uploads. One larger part has it to itself.
const UPLOAD_BYTES: u32 = 20 << 20;
/// Requests have shorter limits. This one is for a directory on a volume that hangs.
const CALL_TIMEOUT: Duration = Duration::from_secs(600);

struct Store {
    backend: Backend,
    prefix: String,
    attributes: Attributes,
    part_bytes: u64,
    timeout: Duration,
    secrets: Vec<String>,
    /// One permit for each byte.
    memory: Semaphore,
    warning: Once,
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").finish_non_exhaustive()
    }
}

impl StoreSettings {
    /// Makes a client, without a request to the store.
    pub fn open(&self) -> Result<Arc<dyn ObjectStore>, String> {
        let secrets =
            self.options.iter().filter(|(name, _)| name.contains("key") || name.contains("token"));
        let masked = Some(&self.prefix).filter(|prefix| self.masks_prefix && !prefix.is_empty());
        let secrets: Vec<_> = secrets.map(|(_, value)| value).chain(masked).cloned().collect();
        let class = self.storage_class.clone();
        Ok(Arc::new(Store {
            backend: Backend::open(self)
                .map_err(|error| format!("{self}: {}", redact(&error, &secrets)))?,
            prefix: self.prefix.clone(),
            attributes: class.into_iter().map(|class| (Attribute::StorageClass, class)).collect(),
            part_bytes: self.part_bytes,
            timeout: self.call_timeout.unwrap_or(CALL_TIMEOUT),
            secrets,
            memory: Semaphore::new(UPLOAD_BYTES as usize),
            warning: Once::new(),
        }))
    }
}

/// One line without credentials, and without the queries of URLs, which have tokens.
fn redact(error: &io::Error, secrets: &[String]) -> String {
    let text = secrets.iter().fold(error.to_string(), |text, it| text.replace(it, "[hidden]"));
    let words = text.split_whitespace().filter_map(|word| word.split('?').next());
    words.take(100).collect::<Vec<_>>().join(" ")
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    result
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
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
        self.call(self.backend.check_root()).await?;
        Path::parse(format!("{}{key}", self.prefix))
            .map_err(|_| io::Error::other("the key is invalid"))
    }

    async fn read_part(
        &self,
        file: &Arc<dyn DiskFile>,
        range: Range<u64>,
    ) -> io::Result<(Bytes, SemaphorePermit<'_>)> {
        let len = range.end - range.start;
        let memory = self.memory.acquire_many(len.min(UPLOAD_BYTES.into()) as u32).await;
        let memory = memory.map_err(io::Error::other)?;
        // Allocated here, or each blocking thread's heap would keep a part.
        let (file, mut bytes) = (Arc::clone(file), vec![0; len as usize]);
        let bytes =
            run_blocking(move || file.read_exact_at(&mut bytes, range.start).map(|()| bytes));
        Ok((bytes.await?.into(), memory))
    }

    async fn put_parts(
        &self,
        upload: &mut dyn MultipartUpload,
        file: &Arc<dyn DiskFile>,
        len: u64,
    ) -> io::Result<()> {
        for start in (0..len).step_by(self.part_bytes as usize) {
            let (bytes, _memory) =
                self.read_part(file, start..len.min(start + self.part_bytes)).await?;
            self.call(upload.put_part(bytes.into())).await?;
        }
        self.call(upload.complete()).await.map(drop)
    }
}

impl ObjectStore for Store {
    fn put<'a>(&'a self, key: &'a str, bytes: Bytes) -> StoreCall<'a, ()> {
        Box::pin(async move {
            let (path, options) = (self.path(key).await?, self.attributes.clone().into());
            self.call(self.backend.objects().put_opts(&path, bytes.into(), options)).await.map(drop)
        })
    }

    fn put_file<'a>(
        &'a self,
        key: &'a str,
        file: Arc<dyn DiskFile>,
        len: u64,
    ) -> StoreCall<'a, ()> {
        Box::pin(async move {
            if len <= self.part_bytes {
                let (bytes, _memory) = self.read_part(&file, 0..len).await?;
                return self.put(key, bytes).await;
            }
            let (path, options) = (self.path(key).await?, self.attributes.clone().into());
            let mut upload =
                self.call(self.backend.objects().put_multipart_opts(&path, options)).await?;
            let uploaded = self.put_parts(&mut *upload, &file, len).await;
            if uploaded.is_err() {
                // If this fails too, `abort_uploads` finds it.
                drop(self.call(upload.abort()).await);
            }
            uploaded
        })
    }

    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> StoreCall<'a, Bytes> {
        Box::pin(async move {
            self.call(self.backend.objects().get_range(&self.path(key).await?, range)).await
        })
    }

    fn delete<'a>(&'a self, key: &'a str) -> StoreCall<'a, ()> {
        Box::pin(async move {
            unless_missing(self.call(self.backend.objects().delete(&self.path(key).await?)).await)
        })
    }

    fn abort_uploads<'a>(&'a self, key: &'a str) -> StoreCall<'a, ()> {
        Box::pin(async move {
            match self.call(self.backend.abort_uploads(&self.path(key).await?)).await {
                Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                    self.warning.call_once(|| {
                        tracing::warn!("Interrupted uploads stay in the store until a rule of the bucket removes them: {error}");
                    });
                    Ok(())
                }
                aborted => unless_missing(aborted),
            }
        })
    }
}
