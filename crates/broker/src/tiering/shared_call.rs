//! One call for many workers, each of which needs a result that is not older than its own request.

use std::sync::atomic::{AtomicU64, Ordering};

use super::TierError;

#[derive(Debug, Default)]
pub(super) struct SharedCall {
    /// Number of calls that have begun.
    begun: AtomicU64,
    /// The number and the error of the last call that has ended. Locked during a call.
    ended: tokio::sync::Mutex<(u64, Option<TierError>)>,
}

impl SharedCall {
    /// Returns the result of `call`, or that of another one which has begun after this request.
    pub(super) async fn run(
        &self,
        call: impl Future<Output = Result<(), TierError>>,
    ) -> Result<(), TierError> {
        let too_early = self.begun.load(Ordering::Relaxed);
        let mut ended = self.ended.lock().await;
        if ended.0 <= too_early {
            let number = self.begun.fetch_add(1, Ordering::Relaxed) + 1;
            *ended = (number, call.await.err());
        }
        ended.1.clone().map_or(Ok(()), Err)
    }
}
