//! Decides whether an append runs on the thread that serves its request.
//!
//! An append normally takes a few microseconds, which is less than passing it to another thread. So it
//! runs on the network thread, and the other connections of that thread wait meanwhile. A slow disk
//! changes that: 500 appends of 10 ms each would hold those connections up for five seconds.
//!
//! No system call says whether a write will be slow, so the decision rests on how long the previous
//! writes took:
//!
//! | what was measured | the next append |
//! |---|---|
//! | The recent appends of this thread were slow. | runs on the blocking pool, while its request waits |
//! | This request has spent [`TURN`] in fast appends. | runs here, after the other connections have had a turn |
//! | neither | runs here at once |
//!
//! The first rule belongs to the thread, not to the request, because many clients send a separate
//! request for each partition. Appends on the pool are measured too, so a thread returns to appending
//! by itself when the disk has recovered.
//!
//! A request waits for each of its appends, and a connection serves one request at a time, so the order
//! of records and responses does not depend on where they are written.
//!
//! The first rule also applies to the thread of the coordinators.

use std::cell::Cell;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use ottla_system::sys::page_cache::run_blocking;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{Appended, PartitionError};

/// The time that a request may spend in appends before it lets other connections run.
const TURN: Duration = Duration::from_millis(3);

/// The time that a write to the page cache may take, in addition to [`ALLOWED_NANOS_PER_BYTE`].
const ALLOWED_NANOS: u64 = 1_000_000;
/// Copying a large batch takes time even if the disk is not involved: 1 MiB may take 4 ms.
const ALLOWED_NANOS_PER_BYTE: u64 = 4;

/// Appends run on the blocking pool while [`EXCESS_NANOS`] is at least this. It is longer than the time
/// slice that a busy machine takes away from a thread in the middle of a fast write.
const SLOW_FROM_NANOS: u64 = 5_000_000;
/// The limit of [`EXCESS_NANOS`]. However long a stall was, about a dozen fast appends end it.
const MAX_EXCESS_NANOS: u64 = 16_000_000;

/// The number of appends that a thread has on the blocking pool at a time. Further ones wait before they
/// are validated, because a small compressed batch can grow to `max.message.bytes` in that step.
const MAX_ON_POOL: usize = 8;

/// Keeps all appends on their network thread. The check `guards` sets this, because it counts the
/// instructions of a fast append under valgrind and strace, which make every write look slow.
static IS_ALWAYS_INLINE: LazyLock<bool> =
    LazyLock::new(|| std::env::var_os("OTTLA_INTERNAL_INLINE_APPENDS").is_some());

thread_local! {
    /// How much longer than allowed the recent appends of this thread took. A slow append adds to it,
    /// and a fast one subtracts the part of its allowance that it has not used.
    static EXCESS_NANOS: Cell<u64> = const { Cell::new(0) };
    /// A permit for each of this thread's appends on the blocking pool.
    static ON_POOL: Arc<Semaphore> = Arc::new(Semaphore::new(MAX_ON_POOL));
}

/// How long an append took, and how long it could take without counting as slow.
#[derive(Clone, Copy, Debug)]
pub(super) struct WriteTime {
    took_nanos: u64,
    allowed_nanos: u64,
}

impl WriteTime {
    #[inline]
    pub(super) fn new(took: Duration, bytes: usize) -> Self {
        let allowed_nanos = ALLOWED_NANOS + bytes as u64 * ALLOWED_NANOS_PER_BYTE;
        Self { took_nanos: took.as_nanos() as u64, allowed_nanos }
    }
}

/// The time that one request has spent in appends since it last let other connections run.
#[derive(Debug, Default)]
pub struct WriteBudget {
    spent_nanos: u64,
}

impl WriteBudget {
    /// True if the request may call [`Partition::append`](super::Partition::append) now. Otherwise it
    /// must use [`Partition::append_paced`](super::Partition::append_paced).
    #[inline]
    pub fn allows_append(&self) -> bool {
        self.spent_nanos < TURN.as_nanos() as u64 && !are_writes_slow()
    }

    /// Counts an append that the request has made by itself.
    #[inline]
    pub fn record(&mut self, appended: &Appended) {
        self.add(appended.write_time);
    }

    #[inline]
    fn add(&mut self, WriteTime { took_nanos, allowed_nanos }: WriteTime) {
        self.spent_nanos += took_nanos;
        let excess = (EXCESS_NANOS.get() + took_nanos).saturating_sub(allowed_nanos);
        EXCESS_NANOS.set(excess.min(MAX_EXCESS_NANOS));
    }

    /// Runs an append as the table in the module's documentation says, and counts it. `prepare` runs on
    /// this thread when it is the append's turn, and returns the write.
    pub(super) async fn run<W>(
        &mut self,
        prepare: impl FnOnce() -> W,
    ) -> Result<Appended, PartitionError>
    where
        W: FnOnce() -> Result<Appended, PartitionError> + Send + 'static,
    {
        if !are_writes_slow() && !self.allows_append() {
            tokio::task::yield_now().await;
            self.spent_nanos = 0;
        }
        let turn = WriteTurn::wait().await;
        let appended = turn.run(prepare()).await?;
        self.record(&appended);
        Ok(appended)
    }
}

/// The permission for one append: on this thread while writes are fast, and otherwise on its pool.
#[derive(Debug)]
pub struct WriteTurn {
    on_pool: Option<OwnedSemaphorePermit>,
}

impl WriteTurn {
    /// Waits until the pool has room, if the recent appends of this thread were slow.
    pub async fn wait() -> Self {
        if !are_writes_slow() {
            return Self { on_pool: None };
        }
        Self { on_pool: ON_POOL.with(Arc::clone).acquire_owned().await.ok() }
    }

    pub(super) async fn run(
        self,
        write: impl FnOnce() -> Result<Appended, PartitionError> + Send + 'static,
    ) -> Result<Appended, PartitionError> {
        let Some(_permit) = self.on_pool else { return write() };
        // The work ends without a result only if the broker stops.
        run_blocking(move || Ok(write())).await.unwrap_or(Err(PartitionError::Gone))
    }
}

#[inline]
fn are_writes_slow() -> bool {
    EXCESS_NANOS.get() >= SLOW_FROM_NANOS && !*IS_ALWAYS_INLINE
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts an append of a new request.
    fn append(micros: u64, bytes: usize) {
        WriteBudget::default().add(WriteTime::new(Duration::from_micros(micros), bytes));
    }

    /// Counts such appends until the thread changes its mind, and returns their number.
    fn appends_until_change(micros: u64, bytes: usize) -> Option<usize> {
        let before = are_writes_slow();
        (1..1000).find(|_| {
            append(micros, bytes);
            are_writes_slow() != before
        })
    }

    #[test]
    fn slow_appends_leave_the_thread_until_the_disk_has_recovered() {
        EXCESS_NANOS.set(0);
        assert_eq!(appends_until_change(10_000, 100), Some(1));
        assert!(!WriteBudget::default().allows_append());
        append(60_000_000, 100);
        assert_eq!(appends_until_change(10, 100), Some(12));
        EXCESS_NANOS.set(0);
        assert_eq!(appends_until_change(2_000, 0), Some(5), "small delays add up");
    }

    #[test]
    fn large_batches_and_a_lost_time_slice_do_not_count_as_a_slow_disk() {
        EXCESS_NANOS.set(0);
        assert_eq!(appends_until_change(3_000, 1 << 20), None);
        for _ in 0..100 {
            append(4_000, 100);
            assert!(!are_writes_slow());
            (0..5).for_each(|_| append(10, 100));
        }
    }

    #[tokio::test]
    async fn appends_that_wait_for_the_pool_are_not_prepared_yet() {
        EXCESS_NANOS.set(MAX_EXCESS_NANOS);
        let (prepared, disk) = (&Cell::new(0), &Arc::new(Semaphore::new(0)));
        let append = |_| async move {
            let prepare = || {
                prepared.set(prepared.get() + 1);
                let (disk, runtime) = (Arc::clone(disk), tokio::runtime::Handle::current());
                move || {
                    drop(runtime.block_on(disk.acquire()));
                    Err(PartitionError::Gone)
                }
            };
            WriteBudget::default().run(prepare).await
        };
        let mut appends = Vec::from_iter((0..20).map(append).map(Box::pin));
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        for append in &mut appends {
            assert!(append.as_mut().poll(&mut context).is_pending());
        }
        let prepared_during_stall = prepared.get();
        disk.close();
        for append in appends {
            append.await.unwrap_err();
        }
        assert_eq!((prepared_during_stall, prepared.get()), (MAX_ON_POOL, 20));
        EXCESS_NANOS.set(0);
    }

    #[test]
    fn many_fast_appends_use_up_the_turn_of_their_own_request_only() {
        EXCESS_NANOS.set(0);
        let (mut budget, mut appends) = (WriteBudget::default(), 0);
        while budget.allows_append() {
            budget.add(WriteTime::new(Duration::from_micros(100), 100));
            appends += 1;
        }
        assert_eq!(appends, 30);
        assert!(WriteBudget::default().allows_append());
    }
}
