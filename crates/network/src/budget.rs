//! Memory for large requests, shared by all connections of a broker or controller.
//!
//! The memory that every connection can use ([`UNCOUNTED_BYTES`](super::frame::FREE_ROOM)) is not
//! counted. What a frame needs beyond it is taken from the [`Budget`] as its bytes arrive. The
//! number of such frames has a limit, too. When either is used up, connections with large frames
//! wait, except for one at a time, which may exceed the budget until its request is done. So frames
//! cannot wait for each other forever, and memory stays below the limit plus one frame. A
//! connection that is too slow while others wait is closed (see `connection.rs`).
//!
//! The memory of a frame is returned when the last slice of its bytes is dropped. A request that
//! waits should drop its frame first.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use ottla_system::sys::os::MAPS_ARE_LAZY;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::frame_buffers::{FrameBuffer, FrameBuffers};

/// Maximum number of bytes in large frames of all connections.
#[derive(Debug)]
pub struct Budget {
    limit: usize,
    frames: usize,
    state: Mutex<BudgetState>,
    freed: Notify,
    frame_buffers: Arc<FrameBuffers>,
}

#[derive(Debug, Default)]
struct BudgetState {
    used: usize,
    /// Number of leases that hold memory.
    frames: usize,
    waiting: usize,
    /// One lease exceeds the limit.
    overdrawn: bool,
}

impl Budget {
    /// A budget of `limit` bytes in at most `frames` frames.
    pub fn new(limit: usize, frames: usize) -> Arc<Self> {
        let (state, freed, frame_buffers) = Default::default();
        Arc::new(Self { limit, frames, state, freed, frame_buffers })
    }

    /// A lease without memory.
    pub fn lease(self: &Arc<Self>) -> Lease {
        Lease { budget: self.clone(), held: 0, overdraws: false }
    }

    /// Number of bytes in use.
    #[cfg(test)]
    pub fn used(&self) -> usize {
        self.state.lock().used
    }

    /// Number of frames that wait for memory.
    #[cfg(test)]
    pub fn waiting(&self) -> usize {
        self.state.lock().waiting
    }

    /// Number of buffers that are kept for reuse.
    #[cfg(test)]
    pub fn buffers_kept(&self) -> usize {
        self.frame_buffers.kept_now()
    }

    /// True while connections wait for memory.
    pub fn is_short(&self) -> bool {
        let state = self.state.lock();
        state.overdrawn || state.waiting > 0
    }
}

/// The share of one frame in the budget; returned when dropped.
#[derive(Debug)]
pub struct Lease {
    budget: Arc<Budget>,
    held: usize,
    overdraws: bool,
}

impl Lease {
    /// Waits until this lease has `bytes`; true if it had to wait.
    pub async fn grow_to(&mut self, bytes: usize) -> bool {
        let budget = self.budget.clone();
        let mut waiting = None;
        loop {
            let freed = budget.freed.notified();
            if self.try_grow_to(bytes) {
                return waiting.is_some();
            }
            waiting.get_or_insert_with(|| Waiting::enter(&budget));
            freed.await;
        }
    }

    fn try_grow_to(&mut self, bytes: usize) -> bool {
        let more = bytes.saturating_sub(self.held);
        let mut state = self.budget.state.lock();
        let first = self.held == 0 && more > 0;
        let fits = state.used.saturating_add(more) <= self.budget.limit
            && !(first && state.frames >= self.budget.frames);
        if !fits && !self.overdraws {
            if state.overdrawn {
                return false;
            }
            state.overdrawn = true;
            self.overdraws = true;
        }
        state.used = state.used.saturating_add(more);
        state.frames += usize::from(first);
        self.held += more;
        true
    }

    /// True if the lease has at least `bytes`, so that its owner does not wait.
    pub fn holds(&self, bytes: usize) -> bool {
        self.held >= bytes
    }

    /// A buffer for a frame of `size` bytes. If the lease has `paid` for less, buffer and lease grow as
    /// it is filled.
    pub fn room(&self, size: usize, paid: usize) -> io::Result<FrameBuffer> {
        match paid == size {
            true => self.budget.frame_buffers.take(size),
            false if MAPS_ARE_LAZY => self.budget.frame_buffers.promised(size),
            false => self.budget.frame_buffers.promised(paid),
        }
    }

    /// The bytes of the lease's frame. The lease lives as long as they do.
    pub fn frame(self, room: FrameBuffer) -> Bytes {
        Bytes::from_owner(Frame { room, _lease: self })
    }

    /// Returns all memory.
    fn release(&mut self) {
        if self.held == 0 {
            return;
        }
        let mut state = self.budget.state.lock();
        state.used = state.used.saturating_sub(self.held);
        state.frames -= 1;
        if self.overdraws {
            state.overdrawn = false;
        }
        drop(state);
        self.held = 0;
        self.overdraws = false;
        self.budget.freed.notify_waiters();
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.release();
    }
}

/// A complete frame. The buffer is dropped before the lease, so that memory never exceeds what is
/// counted.
struct Frame {
    room: FrameBuffer,
    _lease: Lease,
}

impl AsRef<[u8]> for Frame {
    fn as_ref(&self) -> &[u8] {
        self.room.as_ref()
    }
}

/// Counts a waiting frame until the wait ends or is dropped.
struct Waiting<'a>(&'a Budget);

impl<'a> Waiting<'a> {
    fn enter(budget: &'a Budget) -> Self {
        budget.state.lock().waiting += 1;
        Self(budget)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.state.lock().waiting -= 1;
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn is_ready(future: impl Future<Output = bool>) -> bool {
        let mut future = pin!(future);
        future.as_mut().poll(&mut Context::from_waker(Waker::noop())) == Poll::Ready(false)
    }

    #[test]
    fn leases_are_counted_and_returned() {
        let budget = Budget::new(100, 10);
        let (mut one, mut two) = (budget.lease(), budget.lease());
        assert!(
            is_ready(one.grow_to(40)) && is_ready(one.grow_to(50)) && is_ready(two.grow_to(50))
        );
        assert_eq!(budget.used(), 100);
        assert!(!budget.is_short());
        one.release();
        drop(two);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn a_frame_holds_its_lease_until_its_last_slice_is_dropped() {
        let budget = Budget::new(1 << 20, 10);
        let mut lease = budget.lease();
        assert!(is_ready(lease.grow_to(200_000)));
        let mut room = lease.room(200_000, 200_000).unwrap();
        room.advance(200_000);
        let frame = lease.frame(room);
        let slice = frame.slice(5..10);
        drop(frame);
        assert_eq!((budget.used(), budget.buffers_kept()), (200_000, 0));
        drop(slice);
        assert_eq!((budget.used(), budget.buffers_kept()), (0, 1));
    }

    #[test]
    fn one_lease_may_exceed_the_budget_while_others_wait() {
        let budget = Budget::new(100, 10);
        let (mut one, mut two, mut three) = (budget.lease(), budget.lease(), budget.lease());
        assert!(is_ready(one.grow_to(90)) && is_ready(two.grow_to(90)));
        assert!(budget.is_short());
        assert!(is_ready(two.grow_to(500)), "who overdraws may finish");
        assert!(!is_ready(three.grow_to(20)));
        assert!(!is_ready(one.grow_to(120)));
        two.release();
        assert!(is_ready(one.grow_to(120)), "the next one overdraws");
        assert!(!is_ready(three.grow_to(1)));
        drop(one);
        assert!(is_ready(three.grow_to(1)));
        assert!(!budget.is_short());
    }

    #[test]
    fn the_number_of_large_frames_has_a_limit() {
        let budget = Budget::new(1000, 1);
        let (mut one, mut two, mut three) = (budget.lease(), budget.lease(), budget.lease());
        assert!(is_ready(one.grow_to(10)) && is_ready(one.grow_to(20)), "it is one frame");
        assert!(is_ready(two.grow_to(10)), "one at a time goes beyond");
        assert!(!is_ready(three.grow_to(10)));
        assert!(is_ready(three.grow_to(0)), "small frames are free");
        drop((one, two));
        assert!(is_ready(three.grow_to(10)));
    }

    #[tokio::test]
    async fn a_waiting_lease_wakes_when_memory_is_returned() {
        let budget = Budget::new(10, 10);
        let (mut one, mut two) = (budget.lease(), budget.lease());
        one.grow_to(20).await;
        let waiter = tokio::spawn(async move { two.grow_to(5).await });
        while !budget.is_short() || budget.state.lock().waiting == 0 {
            tokio::task::yield_now().await;
        }
        one.release();
        assert!(waiter.await.unwrap(), "it had to wait");
    }
}
