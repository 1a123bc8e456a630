//! The thread of a store. Hashing, TLS and a volume that hangs delay neither a caller nor its stop.

use std::ops::Range;
use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use ottla_system::sys::disk::DiskFile;
use ottla_system::sys::object_store::{ObjectStore, StoreCall};
use ottla_system::sys::removal::Order;
use ottla_system::sys::thread;
use ottla_system::sys::thread::Priority;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use crate::store::Store;

/// For files and DNS. They inherit the priority, and end when idle.
const BLOCKING_THREADS: usize = 8;

pub struct Worker {
    store: Arc<Store>,
    runtime: Handle,
    /// The thread ends when this is dropped.
    _stop: oneshot::Sender<()>,
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker").finish_non_exhaustive()
    }
}

impl Worker {
    pub fn start(store: Store) -> io::Result<Self> {
        let (stop, stopped) = oneshot::channel();
        let (started, handle) = std::sync::mpsc::channel();
        thread::spawn("remote-store", Priority::Background, move || {
            match Builder::new_current_thread()
                .enable_all()
                .max_blocking_threads(BLOCKING_THREADS)
                .build()
            {
                Ok(runtime) => {
                    drop(started.send(Ok(runtime.handle().clone())));
                    let _ = runtime.block_on(stopped);
                    runtime.shutdown_background();
                }
                Err(error) => drop(started.send(Err(error))),
            }
        })?;
        let runtime = handle.recv().map_err(io::Error::other)??;
        Ok(Self { store: Arc::new(store), runtime, _stop: stop })
    }

    fn run<T: Send + 'static>(
        &self,
        key: &str,
        call: impl FnOnce(Arc<Store>, String) -> StoreCall<'static, T>,
    ) -> StoreCall<'_, T> {
        let call = call(Arc::clone(&self.store), key.to_owned());
        Box::pin(async move {
            // A set cancels its task when it is dropped.
            let mut task = JoinSet::new();
            task.spawn_on(call, &self.runtime);
            let result = task.join_next().await.and_then(Result::ok);
            result.ok_or_else(|| io::Error::other("the store's client has panicked"))?
        })
    }
}

impl ObjectStore for Worker {
    fn put<'a>(&'a self, key: &'a str, bytes: Bytes) -> StoreCall<'a, ()> {
        self.run(key, |store, key| Box::pin(async move { store.put(&key, bytes).await }))
    }

    fn put_file<'a>(
        &'a self,
        key: &'a str,
        file: Arc<dyn DiskFile>,
        len: u64,
    ) -> StoreCall<'a, ()> {
        self.run(key, |store, key| Box::pin(async move { store.put_file(&key, file, len).await }))
    }

    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> StoreCall<'a, Bytes> {
        self.run(key, |store, key| Box::pin(async move { store.get(&key, range).await }))
    }

    fn delete<'a>(&'a self, key: &'a str, _: Order) -> StoreCall<'a, ()> {
        self.run(key, |store, key| Box::pin(async move { store.delete(&key).await }))
    }

    fn abort_uploads<'a>(&'a self, key: &'a str) -> StoreCall<'a, ()> {
        self.run(key, |store, key| Box::pin(async move { store.abort_uploads(&key).await }))
    }
}
