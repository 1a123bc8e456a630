//! Connections of the page to its own broker. They lead to the handlers without a listener, and have
//! the principal and address of the page's user.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_client::{ClientSettings, LocalBroker};
use ottla_network::{ConnectionInfo, ListenerInfo, Reply};
use ottla_protocol::apis::ListenerKind;
use ottla_protocol::{Chunk, Region};
use ottla_system::sys::page_cache::run_blocking;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use super::access::User;
use crate::Started;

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
    /// For a client that reaches the broker at `address` as `user`, and other brokers as this node.
    pub fn client_settings(
        self: Arc<Self>,
        broker: &Started,
        address: SocketAddr,
        user: &User,
        runtime: Handle,
        timeout: Duration,
    ) -> ClientSettings {
        let (own, parts) = ((address.ip().to_string(), address.port()), Arc::clone(&broker.parts));
        let name = parts.config.current().node().inter_broker_listener.clone();
        let listener = Arc::new(ListenerInfo { name, kind: ListenerKind::Broker });
        let session = ConnectionInfo::new(listener, user.principal().clone(), user.address);
        let connect = Arc::new(move || self.open(&parts, &session, &runtime));
        ClientSettings {
            bootstrap_servers: vec![own.clone()],
            address_map: Default::default(),
            controllers: false,
            client_id: "ottla-view".to_owned(),
            request_timeout: timeout,
            api_timeout: timeout,
            security: broker.security.node.clone(),
            local: Some(LocalBroker { address: own, connect }),
            is_read_only: false,
        }
    }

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
        let chunks = match ottla_handlers::handle(&parts, Arc::clone(&session), frame.into()).await
        {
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
