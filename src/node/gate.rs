//! Lets requests wait on a listener that other nodes need before clients may be served.

use std::sync::Arc;

use bytes::Bytes;
use ottla_network::{ConnectionInfo, Dispatcher, PendingReply, Reply};
use ottla_protocol::apis::Api;
use ottla_system::sys::watch;

/// The connection is closed if the sender of `is_open` is dropped first.
pub fn pass_when_open(
    inner: &Arc<Dispatcher>,
    is_open: &watch::Receiver<bool>,
    connection: Arc<ConnectionInfo>,
    frame: Bytes,
) -> PendingReply {
    // The handshake of TLS and SASL begins with ApiVersions, under another client id.
    let api = frame.first_chunk().and_then(|key| Api::from_key(i16::from_be_bytes(*key)));
    if *is_open.borrow() || api == Some(Api::ApiVersions) {
        return inner(connection, frame);
    }
    let mut is_open = is_open.clone();
    let inner = Arc::clone(inner);
    Box::pin(async move {
        if is_open.wait_for(|is_open| *is_open).await.is_err() {
            return Reply::Close;
        }
        inner(connection, frame).await
    })
}

pub fn client_id(frame: &[u8]) -> Option<&[u8]> {
    // After API, version and correlation id.
    let (len, rest) = frame.get(8..)?.split_first_chunk()?;
    rest.get(..usize::from(u16::from_be_bytes(*len)))
}
