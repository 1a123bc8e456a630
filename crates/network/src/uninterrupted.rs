//! Keeps a request running after its client has disconnected.
//!
//! A connection normally drops a waiting request when its client goes away. That is wrong for a
//! request that waits for its own writes: a producer with `acks=0` may send its last records and close
//! the connection at once, and those records must be stored however slow the disk is.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use super::{PendingReply, Reply};

thread_local! {
    /// True if the request that this thread has just polled waits inside [`uninterrupted`]. A flag in
    /// each connection would cost memory for every idle client.
    static MUST_CONTINUE: Cell<bool> = const { Cell::new(false) };
}

/// Runs a part of a request to its end, even if the client disconnects meanwhile.
pub async fn uninterrupted<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    poll_fn(|cx| {
        let polled = work.as_mut().poll(cx);
        MUST_CONTINUE.set(polled.is_pending());
        polled
    })
    .await
}

/// Continues a request whose client has disconnected. Returns `None` as soon as the request waits
/// outside of [`uninterrupted`].
pub(super) async fn finish(mut request: PendingReply) -> Option<Reply> {
    poll_fn(|cx| {
        MUST_CONTINUE.set(false);
        match request.as_mut().poll(cx) {
            Poll::Ready(reply) => Poll::Ready(Some(reply)),
            Poll::Pending if MUST_CONTINUE.get() => Poll::Pending,
            Poll::Pending => Poll::Ready(None),
        }
    })
    .await
}
