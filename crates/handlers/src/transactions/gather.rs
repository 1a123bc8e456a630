//! Processes the entries of another broker's request concurrently.
//!
//! They belong to different transactions, and each may wait for the replication of a partition. One
//! that stalls must not keep the results of the others from their coordinators and producers.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use ottla_system::sys::clock::within;

/// How long results wait when no other entry finishes.
pub const MAX_STALL: Duration = Duration::from_secs(1);

/// Maximum number of entries of a request that wait at the same time.
const MAX_PENDING: usize = 1000;

/// Returns the result of each entry, in order; `None` for those that have stalled, which the sender
/// must retry. It always waits for one result, so that retries succeed however slow replication is.
pub async fn gather<T, F: Future>(
    entries: Vec<T>,
    mut process: impl FnMut(T) -> F,
) -> Vec<Option<F::Output>> {
    let mut results: Vec<_> = entries.iter().map(|_| None).collect();
    let mut entries = entries.into_iter().enumerate();
    let mut pending: Vec<(usize, Pin<Box<F>>)> = Vec::new();
    let mut has_result = false;
    while entries.len() + pending.len() > 0 {
        let progress = poll_fn(|context| {
            let mut progress = Poll::Pending;
            let mut is_pending = |(index, future): &mut (usize, Pin<Box<F>>)| {
                let Poll::Ready(result) = future.as_mut().poll(context) else { return true };
                results[*index] = Some(result);
                progress = Poll::Ready(());
                false
            };
            pending.retain_mut(&mut is_pending);
            while pending.len() < MAX_PENDING
                && let Some((index, entry)) = entries.next()
            {
                let mut started = (index, Box::pin(process(entry)));
                if is_pending(&mut started) {
                    pending.push(started);
                }
            }
            progress
        });
        if !has_result {
            progress.await;
            has_result = true;
        } else if within(MAX_STALL, progress).await.is_none() {
            break;
        }
    }
    results
}

#[cfg(test)]
mod tests {
    use ottla_system::sys::clock::sleep;

    use super::*;

    async fn takes(millis: u64) -> u64 {
        sleep(Duration::from_millis(millis)).await;
        millis
    }

    #[tokio::test(start_paused = true)]
    async fn results_wait_for_slow_entries_but_not_for_stalled_ones() {
        assert_eq!(gather(vec![], takes).await, []);
        assert_eq!(gather(vec![9000, 5, 0], takes).await, [None, Some(5), Some(0)]);
        assert_eq!(gather(vec![9900, 9000, 8100], takes).await, [9900, 9000, 8100].map(Some));
    }

    #[tokio::test(start_paused = true)]
    async fn a_limited_number_of_entries_wait_together() {
        let all = |millis| within(Duration::from_millis(millis), gather(vec![100; 2500], takes));
        assert_eq!(all(250).await, None);
        assert_eq!(all(350).await, Some(vec![Some(100); 2500]));
    }
}
