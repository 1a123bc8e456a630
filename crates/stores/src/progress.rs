//! Tells a slow request from one that hangs.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use object_store::client::{HttpError, HttpRequestBody};
use ottla_system::sys::clock::within;
use tokio::sync::Notify;

/// The longest time in which a request neither sends nor receives.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The connection queues 16 pieces, and asks for more as it sends them.
const PIECE_BYTES: usize = 8 << 10;

#[derive(Clone, Debug, Default)]
pub struct Progress(Arc<Notify>);

impl Progress {
    pub fn report(&self) {
        self.0.notify_one();
    }

    /// Waits for a request as long as it reports progress.
    pub async fn watch<F: Future>(&self, request: F) -> Option<F::Output> {
        let mut request = pin!(request);
        loop {
            tokio::select! {
                biased;
                response = &mut request => return Some(response),
                reported = within(STALL_TIMEOUT, self.0.notified()) => reported?,
            }
        }
    }

    pub fn of(&self, body: HttpRequestBody) -> WatchedBody {
        WatchedBody { body, rest: Bytes::new(), progress: self.clone() }
    }
}

/// A body that reports each piece that is taken from it.
#[derive(Debug)]
pub struct WatchedBody {
    body: HttpRequestBody,
    /// Of the last frame of `body`.
    rest: Bytes,
    progress: Progress,
}

impl Body for WatchedBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => self.rest = frame.into_data().unwrap_or_default(),
                end => return Poll::Ready(end),
            }
        }
        self.progress.report();
        let len = self.rest.len().min(PIECE_BYTES);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(len)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.body.size_hint().lower() + self.rest.len() as u64)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;
    use ottla_system::sys::clock::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_upload_goes_on_and_a_stalled_one_ends() {
        for (pause, expected) in [(STALL_TIMEOUT / 2, Some(1 << 20)), (STALL_TIMEOUT * 2, None)] {
            let progress = Progress::default();
            let mut body = progress.of(vec![0; 1 << 20].into());
            let upload = async {
                let mut sent = 0;
                while let Some(frame) = body.frame().await {
                    let len = frame.unwrap().into_data().unwrap().len();
                    sleep(pause * (len / PIECE_BYTES) as u32).await;
                    sent += len;
                }
                sent
            };
            assert_eq!(progress.watch(upload).await, expected);
        }
    }
}
