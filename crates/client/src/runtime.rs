//! Runs the network on the caller's thread, so that the client's methods can block.

use std::cell::OnceCell;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use ottla_system::sys::clock::within;
use tokio::runtime::Builder;
use tokio::task::coop::unconstrained;
use tokio::task::yield_now;

/// Longest wait. Timeouts, retries and requests to stop are noticed within this time.
const TICK: Duration = Duration::from_millis(100);

/// The runtime of a client's connections. It starts with its first use, and has no tasks: nothing
/// is sent or received between calls.
#[derive(Default)]
pub struct Runtime(OnceCell<tokio::runtime::Runtime>);

impl Runtime {
    /// Calls `poll` at least once, and then after each event until it returns true. Returns after
    /// `wait` or [`TICK`] at the latest.
    pub fn run(
        &self,
        wait: Duration,
        poll: &mut dyn FnMut(&mut Context<'_>) -> bool,
    ) -> io::Result<()> {
        let runtime = match self.0.get() {
            Some(runtime) => runtime,
            None => {
                let runtime = Builder::new_current_thread().enable_all().build()?;
                self.0.get_or_init(|| runtime)
            }
        };
        let done = async {
            // The runtime learns what has arrived since the last call. Otherwise a caller that was
            // busy for long would find that its requests have timed out.
            yield_now().await;
            poll_fn(|cx| if poll(cx) || wait.is_zero() { Poll::Ready(()) } else { Poll::Pending })
                .await;
        };
        // There are no other tasks to be fair to, and each link must see its own progress.
        let done = pin!(unconstrained(done));
        runtime.block_on(async {
            // A producer polls without waiting after each batch, so that needs no timer.
            match wait.is_zero() {
                true => done.await,
                false => within(wait.min(TICK), done).await.unwrap_or(()),
            }
        });
        Ok(())
    }
}

impl Drop for Runtime {
    fn drop(&mut self) {
        // A name lookup that hangs must not keep the caller.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
