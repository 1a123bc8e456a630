//! Counts the requests that this node sends to others of the quorum, for monitoring.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use ottla_network::client::{Channel, Pending, Transport};
use parking_lot::Mutex;

/// Length of the size field, which a [`Channel`] removes from responses.
const SIZE_BYTES: u64 = 4;

/// Totals of the connections that this node has opened. As in Kafka, requests of other nodes are not
/// included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChannelTraffic {
    /// Requests sent.
    pub requests: u64,
    /// Their bytes.
    pub bytes_out: u64,
    /// Responses received.
    pub responses: u64,
    /// Their bytes.
    pub bytes_in: u64,
}

/// A transport or one of its channels, which adds to the totals.
#[derive(Debug)]
pub(super) struct Counted<T> {
    pub(super) inner: T,
    pub(super) totals: Arc<Mutex<ChannelTraffic>>,
}

impl Transport for Counted<Arc<dyn Transport>> {
    fn connect(&self, host: String, port: u16) -> Pending<'static, Box<dyn Channel>> {
        let (connecting, totals) = (self.inner.connect(host, port), Arc::clone(&self.totals));
        Box::pin(async move {
            let inner = connecting.await?;
            Ok(Box::new(Counted { inner, totals }) as Box<dyn Channel>)
        })
    }

    fn local_addresses(&self, host: &str) -> Option<Vec<IpAddr>> {
        self.inner.local_addresses(host)
    }
}

impl Channel for Counted<Box<dyn Channel>> {
    fn exchange(&mut self, frame: Bytes) -> Pending<'_, Bytes> {
        let totals = &self.totals;
        {
            let mut totals = totals.lock();
            totals.requests += 1;
            totals.bytes_out += frame.len() as u64;
        }
        let exchanging = self.inner.exchange(frame);
        Box::pin(async move {
            let response = exchanging.await?;
            let mut totals = totals.lock();
            totals.responses += 1;
            totals.bytes_in += SIZE_BYTES + response.len() as u64;
            Ok(response)
        })
    }

    fn closed(&mut self) -> Pending<'_, ()> {
        self.inner.closed()
    }

    fn is_closed(&mut self) -> bool {
        self.inner.is_closed()
    }
}
