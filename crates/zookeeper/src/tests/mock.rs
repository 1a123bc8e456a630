//! A ZooKeeper in memory. A session ends with its connection.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use ottla_network::client::{Channel, Pending, Transport};
use ottla_types::SortedMap;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::client::Error;
use crate::client::wire::{self, Reader, Writer};

#[derive(Clone, Debug, Default)]
pub struct ZooKeeper(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// Data, version and owner.
    nodes: SortedMap<String, (Vec<u8>, i32, i64)>,
    sessions: i64,
    is_down: bool,
}

struct Connection {
    server: ZooKeeper,
    session: Option<i64>,
}

impl ZooKeeper {
    /// Sets a node, and creates its parents.
    pub fn put(&self, path: &str, data: &str) {
        let nodes = &mut self.0.lock().nodes;
        for (end, _) in path.match_indices('/').skip(1) {
            nodes.entry(path[..end].to_owned()).or_default();
        }
        nodes.insert(path.to_owned(), (data.into(), 0, 0));
    }

    pub fn get(&self, path: &str) -> Option<String> {
        self.0.lock().nodes.get(path).map(|node| String::from_utf8_lossy(&node.0).into_owned())
    }

    /// Removes the nodes whose paths begin so.
    pub fn remove(&self, prefix: &str) {
        self.0.lock().nodes.retain(|path, _| !path.starts_with(prefix));
    }

    pub fn set_down(&self, is_down: bool) {
        self.0.lock().is_down = is_down;
    }

    /// Serves on a free port of the current runtime, and returns the address.
    pub async fn listen(&self) -> io::Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let server = self.clone();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(Connection { server: server.clone(), session: None }.serve(socket));
            }
        });
        Ok(address)
    }
}

impl State {
    fn children(&self, path: &str) -> Vec<&str> {
        let below = self.nodes.keys().filter_map(|it| it.strip_prefix(path)?.strip_prefix('/'));
        below.filter(|name| !name.contains('/')).collect()
    }

    fn execute(&mut self, session: i64, mut request: Reader) -> Result<Writer, Error> {
        let operation = request.int()?;
        let response = Writer::default();
        if [wire::SYNC, wire::CLOSE_SESSION].contains(&operation) {
            return Ok(response);
        }
        let path = request.text()?;
        let parent = &path[..path.rfind('/').unwrap_or(0)];
        let children = self.children(&path);
        let count = children.len() as i32;
        match (operation, self.nodes.get(&path).cloned()) {
            (wire::CREATE, Some(_)) => return Err(Error::Code(wire::NODE_EXISTS)),
            (wire::CREATE, None) if parent.is_empty() || self.nodes.contains_key(parent) => {
                let owner = if request.0.ends_with(&[1]) { session } else { 0 };
                self.nodes.insert(path, (request.buffer()?, 0, owner));
            }
            (_, None) => return Err(Error::Code(wire::NO_NODE)),
            (wire::GET_DATA, Some((data, version, owner))) => {
                let response = response.buffer(&data).raw(&[0; 32]).int(version).int(count);
                return Ok(response.int(0).long(owner).int(0).int(count).long(0));
            }
            (wire::GET_CHILDREN, _) => {
                let names = children.iter().map(|name| name.as_bytes());
                return Ok(names.fold(response.int(count), Writer::buffer));
            }
            (wire::SET_DATA, Some((_, version, owner))) => {
                let data = request.buffer()?;
                if request.int()? != version {
                    return Err(Error::Code(wire::BAD_VERSION));
                }
                self.nodes.insert(path, (data, version + 1, owner));
            }
            (wire::DELETE, _) => drop(self.nodes.remove(&path)),
            _ => return Err(Error::Malformed),
        }
        Ok(response)
    }
}

impl Connection {
    fn respond(&mut self, request: Bytes) -> io::Result<Writer> {
        let mut state = self.server.0.lock();
        if state.is_down {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let Some(session) = self.session else {
            state.sessions += 1;
            self.session = Some(state.sessions);
            return Ok(Writer::default().int(0).int(6000).long(state.sessions).buffer(&[0; 16]));
        };
        let header = Writer::default().raw(&request[..4]).long(0);
        match state.execute(session, Reader(request.slice(4..))) {
            Ok(body) => Ok(header.int(0).raw(&body.0)),
            Err(Error::Code(code)) => Ok(header.int(code)),
            Err(error) => Err(io::Error::other(error)),
        }
    }

    async fn serve(mut self, mut socket: TcpStream) -> io::Result<()> {
        loop {
            let mut request = vec![0; socket.read_u32().await? as usize];
            socket.read_exact(&mut request).await?;
            socket.write_all(&self.respond(request.into())?.into_frame()).await?;
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.server.0.lock().nodes.retain(|_, (.., owner)| Some(*owner) != self.session);
    }
}

impl Channel for Connection {
    fn exchange(&mut self, frame: Bytes) -> Pending<'_, Bytes> {
        Box::pin(async move {
            let response = self.respond(frame.slice(4..))?;
            // Others get their turn, and the caller can be killed before it knows the result.
            ottla_system::sys::clock::sleep(std::time::Duration::from_millis(1)).await;
            Ok(response.0.into())
        })
    }

    fn closed(&mut self) -> Pending<'_, ()> {
        Box::pin(std::future::pending())
    }
}

impl Transport for ZooKeeper {
    fn connect(&self, _: String, _: u16) -> Pending<'static, Box<dyn Channel>> {
        let connection = Connection { server: self.clone(), session: None };
        Box::pin(async { Ok(Box::new(connection) as Box<dyn Channel>) })
    }
}
