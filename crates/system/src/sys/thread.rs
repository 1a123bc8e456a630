//! Threads, and runtimes with one thread each.

use std::cell::RefCell;
use std::io;
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::oneshot;
use tracing::dispatcher::{self, DefaultGuard, Dispatch};

use super::os;

/// The priority of a thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// For requests.
    Normal,
    /// For flushing, compaction and checkpoints.
    Background,
}

thread_local! {
    /// See [`set_subscriber`].
    static SUBSCRIBER: RefCell<Option<(Dispatch, DefaultGuard)>> = const { RefCell::new(None) };
}

/// Sends the log of this thread there, and that of the threads that it starts from now on.
pub fn set_subscriber(subscriber: Option<Dispatch>) {
    if let Some(subscriber) = subscriber {
        let guard = dispatcher::set_default(&subscriber);
        SUBSCRIBER.set(Some((subscriber, guard)));
    }
}

fn subscriber() -> Option<Dispatch> {
    SUBSCRIBER.with_borrow(|it| Some(it.as_ref()?.0.clone()))
}

/// Starts a thread.
pub fn spawn(
    name: &str,
    priority: Priority,
    work: impl FnOnce() + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    let subscriber = subscriber();
    std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        set_subscriber(subscriber);
        if priority == Priority::Background {
            os::lower_thread_priority();
        }
        work();
    })
}

/// Starts a thread that owns `runtime`. If that fails, the runtime ends without waiting, which a
/// caller within another runtime must not do.
pub(super) fn spawn_with(
    runtime: Runtime,
    name: &str,
    priority: Priority,
    work: impl FnOnce(Runtime) + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    let (sender, receiver) = std::sync::mpsc::sync_channel(1);
    let thread = spawn(name, priority, move || receiver.recv().map_or((), work));
    if let Err(unsent) = sender.send(runtime) {
        unsent.0.shutdown_background();
    }
    thread
}

/// Runs `work` on a thread with a stack of that size, and waits for it. A panic becomes an error.
pub fn run_with_stack(
    name: &str,
    priority: Priority,
    stack_bytes: usize,
    work: impl FnOnce() + Send,
) -> io::Result<()> {
    std::thread::scope(|scope| {
        let builder = std::thread::Builder::new().name(name.to_owned()).stack_size(stack_bytes);
        let thread = builder.spawn_scoped(scope, move || {
            if priority == Priority::Background {
                os::lower_thread_priority();
            }
            work();
        })?;
        thread.join().map_err(|_| io::Error::other("its thread has panicked"))
    })
}

/// Threads with a single-threaded runtime each. A task stays on its thread, because waking another
/// thread takes longer than most requests.
#[derive(Debug)]
pub struct Runtimes {
    workers: Vec<Worker>,
}

#[derive(Debug)]
struct Worker {
    handle: Handle,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

/// Maximum time that blocking work of a runtime can continue after its end.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(200);

/// Number of blocking threads of each runtime, for work that waits for disks. More threads would
/// only make a disk seek more; further work waits.
const BLOCKING: usize = 8;

/// A runtime needs about four descriptors. Most must be left for logs and connections.
const DESCRIPTORS_PER_RUNTIME: usize = 32;

impl Runtimes {
    /// Starts `count` threads, at least one, with the names `name-0`, `name-1`, ….
    pub fn start(name: &str, count: usize) -> io::Result<Self> {
        let worker = |index| Worker::start(&format!("{name}-{index}"));
        let workers = (0..count.max(1)).map(worker).collect::<io::Result<_>>()?;
        Ok(Self { workers })
    }

    /// Starts a thread for each available processor, as far as the limit of descriptors allows.
    pub fn one_per_core(name: &str, descriptors: usize) -> io::Result<Self> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self::start(name, cores.min(descriptors / DESCRIPTORS_PER_RUNTIME))
    }

    /// The runtimes on which tasks can be spawned.
    pub fn handles(&self) -> Vec<Handle> {
        self.workers.iter().map(|worker| worker.handle.clone()).collect()
    }

    /// The first runtime.
    pub fn first(&self) -> Handle {
        // There is at least one, see `start`.
        self.workers[0].handle.clone()
    }

    /// Cancels all tasks at their next `await`, and joins the threads. Must not be called on one of
    /// them.
    pub fn stop(self) {
        let (stops, threads): (Vec<_>, Vec<_>) =
            self.workers.into_iter().map(|worker| (worker.stop, worker.thread)).unzip();
        drop(stops);
        for thread in threads {
            let _ = thread.join();
        }
    }
}

impl Worker {
    fn start(name: &str) -> io::Result<Self> {
        let (mut builder, subscriber) = (Builder::new_current_thread(), subscriber());
        builder.on_thread_start(move || set_subscriber(subscriber.clone()));
        let runtime = builder.enable_all().max_blocking_threads(BLOCKING).build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        let thread = spawn_with(runtime, name, Priority::Normal, move |runtime| {
            let _ = runtime.block_on(stopped);
            runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
        })?;
        Ok(Self { handle, stop, thread })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn few_descriptors_limit_the_threads() {
        assert_eq!(Runtimes::one_per_core("test", 40).unwrap().handles().len(), 1);
    }

    #[test]
    fn tasks_run_on_one_thread_and_end_with_it() {
        let runtimes = Runtimes::start("test", 2).unwrap();
        let (sender, receiver) = mpsc::channel();
        for handle in runtimes.handles() {
            let sender = sender.clone();
            handle.spawn(async move {
                sender.send(std::thread::current().name().map(str::to_owned)).unwrap();
                std::future::pending::<()>().await;
                drop(sender);
            });
        }
        drop(sender);
        let mut names: Vec<_> = receiver.iter().take(2).flatten().collect();
        names.sort();
        assert_eq!(names, ["test-0", "test-1"]);
        runtimes.stop();
        assert!(receiver.recv().is_err(), "the tasks were dropped");
    }
}
