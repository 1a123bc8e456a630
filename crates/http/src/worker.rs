//! Passes HTTP requests from the thread of the connections to the thread that answers them.
//!
//! Metrics, `/ready` and the web UI take locks that a write holds while it waits for the disk. If they
//! ran on the thread that accepts connections, one scrape during a disk stall would keep `/health`
//! from answering, and Kubernetes would restart a node that only has to wait.

use std::sync::Arc;

use ottla_system::sys::tasks::CancelOnDrop;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

/// The thread that answers all requests except those for `/health`.
#[derive(Debug)]
pub struct Worker {
    runtime: Handle,
    /// A blocked thread cannot drop the requests whose clients have given up, so their number needs
    /// a limit of its own.
    requests: Arc<Semaphore>,
}

impl Worker {
    /// At most `max_requests` are on `runtime` at a time. Further ones wait on the caller's thread.
    pub fn new(runtime: Handle, max_requests: usize) -> Self {
        Self { runtime, requests: Arc::new(Semaphore::new(max_requests)) }
    }

    /// Runs `request` on the worker's thread, and cancels it when this future is dropped. Returns
    /// `None` if the request has panicked, or the server stops.
    pub async fn run<T: Send + 'static>(
        &self,
        request: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let permit = Arc::clone(&self.requests).acquire_owned().await.ok()?;
        let mut task = CancelOnDrop(self.runtime.spawn(async move {
            let _permit = permit;
            request.await
        }));
        (&mut task.0).await.ok()
    }
}
