//! Sends responses: combines bytes into few system calls, and sends file ranges from the page
//! cache. If the system cannot send files, they are copied, one piece at a time. For TLS they are
//! read into the buffer in which they are encrypted.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use ottla_protocol::{Chunk, Region};
use ottla_system::sys::clock::within;
use ottla_system::sys::os;
use ottla_system::sys::page_cache::run_blocking;
use tokio::io::Interest;
use tokio::net::TcpStream;

use super::stream::Stream;
use super::tls::TlsStream;
use super::turns;

/// Maximum number of slices in one system call.
const SLICES: usize = 64;

/// File ranges up to this size are read and sent together with their neighbours, which is cheaper
/// than a system call for each.
const SMALL_REGION: usize = 16 * 1024;

/// Maximum number of bytes that are read from files at once: from a range that is copied, and
/// from small ranges for one system call. A response never needs more memory for them.
const PIECE: usize = 64 * 1024;

/// Number of bytes that are loaded at once if a file is not in memory, since disks are faster with
/// large reads.
const STRETCH: usize = 1024 * 1024;

/// Responses that are not in the socket's buffer yet, in order.
#[derive(Debug, Default)]
pub struct Outgoing {
    chunks: VecDeque<Chunk>,
    len: usize,
    /// So many bytes of the first file range are in memory. They may be evicted before they are
    /// sent; then the thread waits for the disk.
    warm: usize,
}

impl Outgoing {
    /// Number of bytes to send.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Adds a response.
    pub fn push(&mut self, answer: Vec<Chunk>) {
        self.len += answer.iter().map(Chunk::len).sum::<usize>();
        if self.chunks.is_empty() {
            self.chunks = answer.into();
        } else {
            self.chunks.extend(answer);
        }
    }

    /// Sends everything. Fails if the client reads nothing for `timeout`.
    pub async fn flush(&mut self, stream: &mut Stream, timeout: Duration) -> io::Result<()> {
        if let Stream::Plaintext(socket) = stream {
            self.try_send_only_chunk(socket)?;
        }
        // The futures are boxed, so that idle connections do not have their size.
        match stream {
            Stream::Plaintext(_) if self.chunks.is_empty() => {}
            Stream::Plaintext(socket) => Box::pin(self.flush_plaintext(socket, timeout)).await?,
            Stream::Tls(tls) if self.chunks.is_empty() && tls.is_flushed() => return Ok(()),
            Stream::Tls(tls) => Box::pin(self.flush_encrypted(tls, timeout)).await?,
        }
        self.chunks = VecDeque::new();
        Ok(())
    }

    /// Most responses need no more than this, and so no future.
    fn try_send_only_chunk(&mut self, socket: &TcpStream) -> io::Result<()> {
        let (1, Some(Chunk::Bytes(bytes))) = (self.chunks.len(), self.chunks.front()) else {
            return Ok(());
        };
        let send = || os::send(socket, &[IoSlice::new(bytes)], false);
        match socket.try_io(Interest::WRITABLE, send) {
            Ok(sent) => self.advance(sent),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn flush_plaintext(&mut self, socket: &TcpStream, timeout: Duration) -> io::Result<()> {
        let (mut unyielded, mut is_corked) = (0, false);
        while let Some(front) = self.chunks.front() {
            if front.is_empty() {
                self.chunks.pop_front();
                continue;
            }
            self.gather()?;
            if let Some(region) = self.range_to_copy() {
                let piece = read_piece(region).await?;
                self.replace_start(piece);
            } else if let Some((region, len)) = self.missing_range() {
                let load = move || region.file.load(region.position, len);
                run_blocking(load).await?;
                self.warm = len;
                continue;
            }
            // `sendfile` would end with a packet of its own, and wake the receiver for it.
            if !is_corked && self.chunks.len() > 1 && matches!(self.chunks[0], Chunk::Region(_)) {
                os::set_cork(socket, true)?;
                is_corked = true;
            }
            match self.send_some(socket) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(sent) => {
                    self.advance(sent);
                    // A client that reads quickly must not keep the thread.
                    unyielded += sent;
                    if unyielded >= turns::length(self.id()) && self.len > SMALL_REGION {
                        unyielded = 0;
                        tokio::task::yield_now().await;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    // A small buffer can be full of less than a packet.
                    if std::mem::take(&mut is_corked) {
                        os::set_cork(socket, false)?;
                    }
                    within(timeout, socket.writable()).await.ok_or(io::ErrorKind::TimedOut)??;
                }
                Err(error) => return Err(error),
            }
        }
        if is_corked { os::set_cork(socket, false) } else { Ok(()) }
    }

    async fn flush_encrypted(&mut self, tls: &mut TlsStream, timeout: Duration) -> io::Result<()> {
        loop {
            let sent = tls.write_with(self.len, |buffer| self.copy_start(buffer))?;
            self.advance(sent);
            tls.flush(timeout).await?;
            match self.chunks.front() {
                None => return Ok(()),
                Some(Chunk::Region(region)) if sent == 0 => {
                    let piece = read_piece(region).await?;
                    self.replace_start(piece);
                }
                // A client that reads quickly must not keep the thread.
                Some(_) => tokio::task::yield_now().await,
            }
        }
    }

    /// Copies the first bytes to send, up to the first that are not in memory; returns their number.
    fn copy_start(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut copied = 0;
        for chunk in self.chunks.iter().filter(|chunk| !chunk.is_empty()) {
            let len = chunk.len().min(buffer.len() - copied);
            let into = &mut buffer[copied..copied + len];
            match chunk {
                _ if len == 0 => break,
                Chunk::Bytes(bytes) => into.copy_from_slice(&bytes[..len]),
                Chunk::Region(region) => match region.file.try_read_at(into, region.position) {
                    Ok(read) if read == len => {}
                    Ok(_) => return Err(io::ErrorKind::UnexpectedEof.into()),
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                    Err(error) => return Err(error),
                },
            }
            copied += len;
        }
        Ok(copied)
    }

    /// Sends as much as one system call can.
    fn send_some(&self, socket: &TcpStream) -> io::Result<usize> {
        let Some(Chunk::Region(region)) = self.chunks.front() else {
            return self.send_bytes(socket);
        };
        let turn = turns::length(self.id());
        // A slightly larger rest is sent at once.
        let len = if self.warm > 2 * turn { turn } else { self.warm };
        let send = |file: &std::fs::File| os::send_file(socket, file, region.position, len);
        let sent = || region.file.with_descriptor(&send).ok_or(io::ErrorKind::Unsupported)?;
        socket.try_io(Interest::WRITABLE, sent)
    }

    /// The first chunk, if it is a range that cannot be sent from the page cache.
    fn range_to_copy(&self) -> Option<&Region> {
        let Some(Chunk::Region(region)) = self.chunks.front() else { return None };
        (!os::can_send_file() || region.file.with_descriptor(&|_| Ok(0)).is_none())
            .then_some(region)
    }

    /// Replaces the first bytes to send by their copy.
    fn replace_start(&mut self, piece: Bytes) {
        self.remove_start(piece.len());
        self.len += piece.len();
        self.chunks.push_front(Chunk::Bytes(piece));
    }

    /// The first range, and how much of it is needed next, if it must be loaded before it is sent.
    fn missing_range(&mut self) -> Option<(Region, usize)> {
        let Some(Chunk::Region(region)) = self.chunks.front() else { return None };
        if self.warm > 0 {
            return None;
        }
        let len = region.len.min(STRETCH);
        if !region.file.is_in_memory(region.position, len) {
            return Some((region.clone(), len));
        }
        self.warm = len;
        None
    }

    /// Reads the small ranges for the next system call, if they are in memory, and no others, so
    /// that a client that reads nothing uses no memory for them.
    fn gather(&mut self) -> io::Result<()> {
        // A single remaining range is sent from the page cache.
        if self.chunks.len() == 1 {
            return Ok(());
        }
        let mut gathered = 0;
        for chunk in self.chunks.iter_mut().take(SLICES) {
            gathered += chunk.len();
            if let Chunk::Region(region) = chunk {
                if region.len > SMALL_REGION || gathered > PIECE {
                    break;
                }
                let position = region.position;
                match filled(region.len, |into| region.file.try_read_at(into, position)) {
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                    bytes => *chunk = Chunk::Bytes(bytes?),
                }
            }
        }
        Ok(())
    }

    /// Sends as many of the first byte chunks as one system call can. Tells the kernel if a file
    /// follows, so that they share packets.
    fn send_bytes(&self, socket: &TcpStream) -> io::Result<usize> {
        let mut slices = [IoSlice::new(&[]); SLICES];
        let mut count = 0;
        for chunk in &self.chunks {
            match (chunk, slices.get_mut(count)) {
                (Chunk::Bytes(bytes), Some(slice)) => *slice = IoSlice::new(bytes),
                _ => break,
            }
            count += 1;
        }
        let more = count < self.chunks.len();
        socket.try_io(Interest::WRITABLE, || os::send(socket, &slices[..count], more))
    }

    /// Tells the connections of a thread apart. Each stays in the memory of its task.
    fn id(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    fn advance(&mut self, sent: usize) {
        turns::count(self.id(), sent);
        self.remove_start(sent);
    }

    fn remove_start(&mut self, mut sent: usize) {
        self.len -= sent;
        self.warm = self.warm.saturating_sub(sent);
        while let Some(front) = self.chunks.front_mut() {
            let len = front.len();
            if len > sent {
                match front {
                    Chunk::Bytes(bytes) => bytes.advance(sent),
                    Chunk::Region(region) => {
                        region.position += sent as u64;
                        region.len -= sent;
                    }
                }
                return;
            }
            sent -= len;
            self.chunks.pop_front();
            self.warm = 0;
        }
    }
}

/// Reads the first [`PIECE`] of a range. If it is not in memory, another thread reads it, and loads
/// the next ones.
async fn read_piece(region: &Region) -> io::Result<Bytes> {
    let (position, len) = (region.position, region.len.min(PIECE));
    match filled(len, |into| region.file.try_read_at(into, position)) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
        piece => return piece,
    }
    let region = region.clone();
    let read = move || {
        region.file.load(position, region.len.min(STRETCH))?;
        filled(len, |into| region.file.read_at(into, position))
    };
    run_blocking(read).await
}

/// Reads exactly `len` bytes; an error if the file is shorter.
fn filled(len: usize, read: impl FnOnce(&mut [u8]) -> io::Result<usize>) -> io::Result<Bytes> {
    let mut bytes = BytesMut::zeroed(len);
    if read(&mut bytes)? < len {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(bytes.freeze())
}
