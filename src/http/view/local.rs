//! Connections of the page to its own broker. They lead to the handlers without a listener, and have
//! the principal and address of the page's user.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use crate::broker::BrokerParts;
use crate::handlers;
use crate::network::{ConnectionInfo, Reply};
use crate::protocol::{Chunk, Region};
use crate::sys::page_cache::run_blocking;

/// Most bytes that one side of a connection has written and the other has not read.
const BUFFER_BYTES: usize = 256 << 10;

/// The tasks that serve such connections; `None` when the broker stops.
pub struct LocalConnections(Mutex<Option<JoinSet<io::Result<()>>>>);

impl Default for LocalConnections {
    fn default() -> Self {
        Self(Mutex::new(Some(JoinSet::new())))
    }
}

impl LocalConnections {
    /// Returns the client's end of a new connection.
    pub fn open(
        &self,
        parts: &Arc<BrokerParts>,
        session: &ConnectionInfo,
        runtime: &Handle,
    ) -> io::Result<DuplexStream> {
        let (client, server) = duplex(BUFFER_BYTES);
        let mut tasks = self.0.lock();
        let tasks = tasks.as_mut().ok_or(io::ErrorKind::ConnectionRefused)?;
        while tasks.try_join_next().is_some() {}
        tasks.spawn_on(serve(server, Arc::clone(parts), Arc::new(session.clone())), runtime);
        Ok(client)
    }

    /// Ends all requests and refuses new ones, so that none writes to a log that is closed.
    pub async fn close(&self) {
        let tasks = self.0.lock().take();
        if let Some(mut tasks) = tasks {
            tasks.shutdown().await;
        }
    }
}

/// The client is this process's own, so its frames need no limit. It obeys throttle times by itself.
async fn serve(
    mut socket: DuplexStream,
    parts: Arc<BrokerParts>,
    session: Arc<ConnectionInfo>,
) -> io::Result<()> {
    loop {
        let mut frame = vec![0; socket.read_u32().await? as usize];
        socket.read_exact(&mut frame).await?;
        let chunks = match handlers::handle(&parts, Arc::clone(&session), frame.into()).await {
            Reply::Answer(chunks) | Reply::AnswerThen(chunks, _) => chunks,
            Reply::Silence => continue,
            Reply::Close => return Ok(()),
        };
        for chunk in chunks {
            match chunk {
                Chunk::Bytes(bytes) => socket.write_all(&bytes).await?,
                Chunk::Region(region) => {
                    socket.write_all(&run_blocking(move || read(&region)).await?).await?;
                }
            }
        }
    }
}

fn read(region: &Region) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; region.len];
    if region.file.read_at(&mut bytes, region.position)? < region.len {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(bytes)
}
