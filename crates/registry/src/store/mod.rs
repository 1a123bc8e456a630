//! The topic: one thread follows it, and another appends to it.
//!
//! **The log elects the writer of each batch.** All nodes use one producer id, and a batch has the
//! sequence number that follows the last one which its node had read when it decided. The partition's
//! leader takes each number once. So of all decisions on one state, one is appended: any other, from a
//! node that was paused or cut off or from a late retry, is dropped as a duplicate or refused as out of
//! order. A dropped batch is acknowledged, too, so a node believes only what it reads back. If that is
//! another node's batch, it decides again. There is no lease, and no forwarding.
//!
//! A leader forgets a producer that has been idle for `producer.id.expiration.ms`, and then takes any
//! number. Against that, a node reads to the end before it writes, and each record names the offset for
//! which its batch was decided. At another offset it is *void*: nodes skip it, and write the true values
//! of its key and id again, for compaction and for other readers.

mod reader;
pub mod replica;
mod topic;
mod writer;

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ottla_client::ClientSettings;
use ottla_system::sys::clock::Clock;
use ottla_system::sys::thread::{Priority, spawn};
use parking_lot::{Condvar, Mutex, MutexGuard, RwLock, RwLockReadGuard};

pub use self::replica::End;
use self::replica::Replica;
use self::topic::{Failure, Topic};
pub use self::topic::{TOPIC_CONFIGS, TopicSettings};
use self::writer::Writer;
use crate::error::{Code, Error};
use crate::record::Record;

/// Work for the writer's thread; `None` ends it.
type Job = Option<Box<dyn FnOnce(&mut Writer) + Send>>;

/// What the threads share.
struct Shared {
    replica: RwLock<Replica>,
    /// Why the reader's last attempt has failed. Its lock is that of `changed`.
    failure: Mutex<Option<Failure>>,
    /// Notified after a change of any other field.
    changed: Condvar,
    is_loaded: AtomicBool,
    is_stopped: AtomicBool,
    jobs: mpsc::Sender<Job>,
    clock: Arc<dyn Clock>,
}

impl Shared {
    fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Acquire)
    }

    fn is_loaded(&self) -> bool {
        self.is_loaded.load(Ordering::Acquire)
    }

    fn time_until(&self, deadline: Duration) -> Duration {
        deadline.saturating_sub(self.clock.monotonic())
    }

    fn report(&self, failure: Option<Failure>) {
        *self.failure.lock() = failure;
        self.changed.notify_all();
    }

    /// Waits for the reader. The error has its reason, if it has one.
    fn wait(&self, deadline: Duration, is_done: &dyn Fn() -> bool) -> Result<(), Failure> {
        let mut failure = self.failure.lock();
        while !is_done() {
            let left = self.time_until(deadline);
            match &*failure {
                _ if self.is_stopped() => return Err(stopping()),
                Some(failure) if failure.is_lasting || left.is_zero() => {
                    return Err(failure.clone());
                }
                None if left.is_zero() => return Err(timed_out()),
                _ => drop(self.changed.wait_for(&mut failure, left)),
            }
        }
        Ok(())
    }

    fn pause(&self, time: Duration) {
        self.changed.wait_while_for(&mut self.failure.lock(), |_| !self.is_stopped(), time);
    }
}

fn stopping() -> Failure {
    Failure::lasting("the registry is stopping")
}

fn timed_out() -> Failure {
    Failure::passing("the brokers have not responded in time")
}

pub struct Store {
    shared: Arc<Shared>,
    /// Requests of one node would only make each other decide again.
    turn: Mutex<()>,
}

impl Store {
    pub fn start(
        client: ClientSettings,
        topic: TopicSettings,
        clock: Arc<dyn Clock>,
    ) -> io::Result<Self> {
        let (jobs, queue) = mpsc::channel();
        let (replica, failure, changed, is_loaded, is_stopped) = Default::default();
        let shared =
            Arc::new(Shared { replica, failure, changed, is_loaded, is_stopped, jobs, clock });
        let store = Self { shared: Arc::clone(&shared), turn: Mutex::default() };
        // A client stays on the thread that has made it.
        let for_reader = move || (Topic::new(client, topic, Arc::clone(&shared.clock)), shared);
        let for_writer = for_reader.clone();
        spawn("registry-read", Priority::Normal, move || {
            let (topic, shared) = for_reader();
            reader::run(topic, &shared);
        })?;
        let writer = spawn("registry-write", Priority::Normal, move || {
            let (topic, shared) = for_writer();
            let mut writer = Writer::new(topic, shared);
            while let Ok(Some(job)) = queue.recv() {
                job(&mut writer);
            }
        });
        writer.inspect_err(|_| store.stop())?;
        Ok(store)
    }

    pub fn stop(&self) {
        self.shared.is_stopped.store(true, Ordering::Release);
        self.shared.report(None);
        let _ = self.shared.jobs.send(None);
    }

    pub fn now(&self) -> Duration {
        self.shared.clock.monotonic()
    }

    pub fn replica(&self) -> RwLockReadGuard<'_, Replica> {
        self.shared.replica.read()
    }

    pub fn is_loaded(&self) -> bool {
        self.shared.is_loaded()
    }

    pub fn wait_until_loaded(&self, deadline: Duration) -> Result<(), Error> {
        Ok(self.shared.wait(deadline, &|| self.is_loaded())?)
    }

    /// Waits until the replica has all that is committed now.
    pub fn catch_up(&self, deadline: Duration) -> Result<(), Error> {
        let since = self.now();
        self.call(move |writer| writer.catch_up(since, deadline))
    }

    /// Waits until this request is the node's only one that writes, and checks that the node may.
    pub fn take_turn(&self, deadline: Duration) -> Result<Turn<'_>, Error> {
        let since = self.now();
        let guard =
            self.turn.try_lock_for(self.shared.time_until(deadline)).ok_or_else(timed_out)?;
        self.call(move |writer| writer.prepare(since, deadline))?;
        Ok(Turn { store: self, deadline, _guard: guard })
    }

    fn call<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut Writer) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Error> {
        let (sender, result) = mpsc::channel();
        let _ = self.shared.jobs.send(Some(Box::new(move |writer| drop(sender.send(job(writer))))));
        Ok(result.recv().map_err(|_| stopping())??)
    }
}

/// The permission to append.
pub struct Turn<'s> {
    store: &'s Store,
    deadline: Duration,
    _guard: MutexGuard<'s, ()>,
}

impl Turn<'_> {
    /// True when the records are committed and applied. False if the log no longer ends at `end`.
    pub fn append(&mut self, end: End, records: &[Record]) -> Result<bool, Error> {
        let deadline = self.deadline;
        let records = records.to_vec();
        self.store.call(move |writer| writer.append(end, &records, deadline)).map_err(
            |mut error| {
                if error.code == Code::Timeout {
                    error.message += ". The change may still take effect; repeat the request";
                }
                error
            },
        )
    }
}
