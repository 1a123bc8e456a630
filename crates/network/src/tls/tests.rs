//! Streams with TLS over real sockets, against rustls's own client.

use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::apis::ListenerKind;
use ottla_protocol::{Chunk, Region, RegionFile};
use ottla_security::Principal;
use ottla_security::tls::{ClientTls, ServerTls, server_name};
use ottla_system::testing::certificates::{Authority, lookup};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio_rustls::TlsConnector;

use super::*;
use crate::outgoing::Outgoing;
use crate::stream::Stream;
use crate::{ConnectionInfo, ListenerInfo};

type Peer = tokio_rustls::client::TlsStream<TcpStream>;

const IDLE: Duration = Duration::from_secs(600);

async fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let peer = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (listener.accept().await.unwrap().0, peer)
}

async fn accept(
    socket: TcpStream,
    ca: &Authority,
    sets_principal: bool,
) -> Option<(Stream, String)> {
    let mut settings = ca.settings("broker");
    settings.push(("ssl.client.auth".into(), "required".into()));
    let tls = Arc::new(ServerTls::new(&lookup(&settings)).unwrap());
    let listener = Arc::new(ListenerInfo { name: "SSL".into(), kind: ListenerKind::Broker });
    let mut info = ConnectionInfo::new(listener, Principal::ANONYMOUS, socket.peer_addr().unwrap());
    let stream = TlsAcceptor::new(tls, sets_principal).accept(socket, &mut info, None).await?;
    Some((Stream::Tls(Box::new(stream)), info.principal.to_string()))
}

async fn connect(socket: TcpStream, ca: &Authority, version: &str) -> Peer {
    let mut settings = ca.settings("ann");
    settings.push(("ssl.protocol".into(), version.into()));
    let config = ClientTls::new(&lookup(&settings)).unwrap().config();
    TlsConnector::from(config).connect(server_name("localhost").unwrap(), socket).await.unwrap()
}

async fn pair(version: &str) -> (Stream, Peer) {
    let ((socket, peer), ca) = (sockets().await, Authority::new());
    let (accepted, peer) = tokio::join!(accept(socket, &ca, true), connect(peer, &ca, version));
    let (stream, principal) = accepted.unwrap();
    assert_eq!(principal, "User:CN=ann");
    (stream, peer)
}

fn session(stream: &Stream) -> &Session {
    let Stream::Tls(tls) = stream else { unreachable!() };
    &tls.session
}

fn pattern(range: std::ops::Range<usize>) -> Vec<u8> {
    range.map(|at| (at % 251) as u8).collect()
}

/// A file of [`pattern`], of which only every other 100,000 bytes are in memory.
#[derive(Debug)]
struct HalfCached(usize);

impl RegionFile for HalfCached {
    fn read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        let bytes = pattern(position as usize..self.0.min(position as usize + into.len()));
        into[..bytes.len()].copy_from_slice(&bytes);
        Ok(bytes.len())
    }
    fn try_read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        if !self.is_in_memory(position, into.len()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        self.read_at(into, position)
    }
    fn is_in_memory(&self, position: u64, _: usize) -> bool {
        (position / 100_000).is_multiple_of(2)
    }
    fn load(&self, _: u64, _: usize) -> io::Result<()> {
        Ok(())
    }
}

fn region(file_len: usize, position: usize, len: usize) -> Chunk {
    Chunk::Region(Region { file: Arc::new(HalfCached(file_len)), position: position as u64, len })
}

#[tokio::test]
async fn bytes_arrive_whatever_the_sizes_of_reads_and_leave_no_buffer() {
    let sent = pattern(0..1_000_000);
    for version in ["TLSv1.2", "TLSv1.3"] {
        let (mut stream, mut peer) = pair(version).await;
        let write = async {
            for part in sent.chunks(300_007) {
                peer.write_all(part).await.unwrap();
                // TLS 1.2 has no key updates.
                let _ = peer.get_mut().1.refresh_traffic_keys();
            }
            peer.flush().await.unwrap();
        };
        let read = async {
            let mut received = Vec::new();
            for size in [1, 4, 200_000, 16_384, 9_999].into_iter().cycle() {
                let mut part = vec![0; size];
                let len = stream.read(&mut part).await.unwrap();
                assert!(len > 0 && session(&stream).plain.len() <= 2 * RECORD_BYTES);
                received.extend_from_slice(&part[..len]);
                if received.len() >= sent.len() {
                    break;
                }
            }
            received
        };
        assert!(tokio::join!(write, read).1 == sent);
        let mut buffer = BytesMut::new();
        let read = stream.read_buf(&mut buffer, 1000);
        assert!(within(Duration::from_millis(10), read).await.is_none());
        let Session { incoming, plain, unsent, .. } = session(&stream);
        assert_eq!(
            [buffer.capacity(), incoming.capacity(), plain.capacity(), unsent.capacity()],
            [0; 4]
        );
    }
}

#[tokio::test]
async fn a_client_that_has_closed_its_half_gets_bytes_and_files_and_then_close_notify() {
    const LEN: usize = 3_000_000;
    let (mut stream, mut peer) = pair("TLSv1.3").await;
    socket2::SockRef::from(peer.get_ref().0).set_recv_buffer_size(65_536).unwrap();
    peer.write_all(b"last").await.unwrap();
    peer.shutdown().await.unwrap();
    let mut request = [0; 10];
    assert_eq!(stream.read(&mut request).await.unwrap(), 4);
    assert_eq!(stream.read(&mut request).await.unwrap(), 0);
    let bytes = |range| Chunk::Bytes(Bytes::from(pattern(range)));
    let mut outgoing = Outgoing::default();
    outgoing.push(vec![bytes(0..10), region(LEN, 10, 90), bytes(0..0), bytes(100..150_000)]);
    outgoing.push(vec![region(LEN, 150_000, LEN - 150_000), bytes(0..0)]);
    let write = async move { outgoing.flush(&mut stream, IDLE).await.map(|()| stream) };
    let mut received = vec![0; LEN];
    let (stream, read) = tokio::join!(write, peer.read_exact(&mut received));
    assert!(read.is_ok() && received == pattern(0..LEN));
    drop(stream.unwrap());
    assert_eq!(
        peer.read(&mut request).await.unwrap(),
        0,
        "an end without close_notify is an error"
    );
}

#[tokio::test]
async fn one_batch_is_kept_for_a_client_that_does_not_read() {
    let (mut stream, _peer) = pair("TLSv1.3").await;
    let mut outgoing = Outgoing::default();
    outgoing.push(vec![Chunk::Bytes(Bytes::from(vec![0; 1 << 20])); 1000]);
    tokio::time::pause();
    let error = outgoing.flush(&mut stream, IDLE).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    assert!((1..=BATCH_BYTES + RECORD_BYTES).contains(&session(&stream).unsent.len()));
}

#[tokio::test]
async fn a_truncated_file_fails_the_response() {
    let (mut stream, _peer) = pair("TLSv1.3").await;
    let mut outgoing = Outgoing::default();
    outgoing.push(vec![region(100, 50, 51)]);
    let error = outgoing.flush(&mut stream, IDLE).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
}

#[tokio::test]
async fn decrypted_bytes_count_as_unread_when_the_client_has_closed() {
    let (mut stream, mut peer) = pair("TLSv1.3").await;
    peer.write_all(&[7; 1001]).await.unwrap();
    peer.shutdown().await.unwrap();
    assert_eq!(stream.read(&mut [0]).await.unwrap(), 1);
    stream.closed_before(2000).await.unwrap();
    tokio::time::pause();
    assert!(within(Duration::from_secs(5), stream.closed_before(1000)).await.is_none());
}

/// Lets the next read gather again; true if it would not have.
fn end_backoff(stream: &mut Stream) -> bool {
    let Stream::Tls(tls) = stream else { unreachable!() };
    std::mem::take(&mut tls.backoff_left) > 0
}

#[tokio::test]
async fn gathering_ends_when_the_client_pauses_and_hides_nothing() {
    let ((mut stream, mut peer), mut into) = (pair("TLSv1.3").await, vec![0; 1 << 20]);
    let long = Duration::from_secs(30);
    // Cancelled while it gathers.
    assert!(within(Duration::ZERO, stream.read_expected(&mut into)).await.is_none());
    peer.write_all(&[7; 100]).await.unwrap();
    assert_eq!(within(long, stream.read(&mut into)).await.unwrap().unwrap(), 100);
    let write = async {
        tokio::task::yield_now().await;
        peer.write_all(&[8; 200]).await.unwrap();
    };
    let (read, ()) = tokio::join!(within(long, stream.read_expected(&mut into)), write);
    assert_eq!(read.unwrap().unwrap(), 200);
    // On Windows, a socket counts as readable after a short read, so nothing was gathered.
    assert!(end_backoff(&mut stream) || cfg!(windows));
    peer.get_mut().1.send_close_notify();
    peer.flush().await.unwrap();
    assert_eq!(within(long, stream.read_expected(&mut into)).await.unwrap().unwrap(), 0);
}

#[tokio::test]
async fn a_client_that_sends_only_after_a_read_is_waited_for_ever_more_rarely() {
    let (mut stream, mut peer) = pair("TLSv1.3").await;
    let is_supported = os::set_low_water_mark(peer.get_ref().0, 1);
    tokio::time::pause();
    let mut into = vec![0; 1 << 20];
    let mut timeouts = 0;
    for _ in 0..200 {
        // Clears the readiness that the last record has left.
        assert!(within(Duration::ZERO, stream.read(&mut into)).await.is_none());
        let Stream::Tls(tls) = &mut stream else { unreachable!() };
        let mut gather = Box::pin(tls.gather(into.len()));
        if within(GATHER_TIMEOUT / 2, &mut gather).await.transpose().unwrap().is_none() {
            timeouts += 1;
            gather.as_mut().await.unwrap();
        }
        drop(gather);
        peer.write_all(&[7; 1 << 14]).await.and(peer.flush().await).unwrap();
        assert_eq!(stream.read(&mut into).await.unwrap(), 1 << 14);
    }
    // At once, after 512 KiB, and after 2 MiB more.
    assert_eq!(timeouts, if is_supported { 3 } else { 0 });
}

#[tokio::test]
async fn pauses_of_a_client_with_a_large_buffer_do_not_end_the_gathering() {
    let (mut stream, mut peer) = pair("TLSv1.3").await;
    let is_supported = os::set_low_water_mark(peer.get_ref().0, 1);
    let sent = pattern(0..BATCH_BYTES);
    let mut into = vec![0; sent.len()];
    assert!(within(Duration::ZERO, stream.read(&mut into)).await.is_none());
    let Stream::Tls(tls) = &mut stream else { unreachable!() };
    tls.next_backoff = MAX_BACKOFF_BYTES;
    {
        let socket = socket2::SockRef::from(tls.socket()).try_clone().unwrap();
        let mut gather = std::pin::pin!(tls.gather(GATHERED_BYTES));
        if poll_fn(|cx| Poll::Ready(gather.as_mut().poll(cx).is_ready())).await {
            return assert!(!is_supported);
        }
        peer.write_all(&sent).await.and(peer.flush().await).unwrap();
        let arrived = async {
            while os::unread_bytes(&socket).unwrap() < BATCH_BYTES as u64 {
                tokio::task::yield_now().await;
            }
        };
        within(Duration::from_secs(60), arrived).await.unwrap();
        gather.await.unwrap();
    }
    assert_eq!(tls.next_backoff, RECORD_BYTES);
}

#[tokio::test]
async fn records_that_come_one_by_one_are_read_together() {
    let ((mut stream, mut peer), sent) = (pair("TLSv1.3").await, pattern(0..30 << 14));
    let is_supported = os::set_low_water_mark(peer.get_ref().0, 1);
    tokio::time::pause();
    let (mut into, mut len, mut reads) = (vec![0; sent.len()], 0, 0);
    let read = async {
        while len < sent.len() {
            end_backoff(&mut stream);
            len += stream.read_expected(&mut into[len..]).await.unwrap();
            reads += 1;
        }
    };
    let write = async {
        for record in sent.chunks(1 << 14) {
            peer.write_all(record).await.and(peer.flush().await).unwrap();
            tokio::task::yield_now().await;
        }
    };
    tokio::join!(read, write);
    assert!(into == sent);
    assert!(reads <= 10 || !is_supported, "{reads}");
}

#[tokio::test]
async fn expected_bytes_arrive_through_a_small_buffer() {
    let ((mut stream, mut peer), sent) = (pair("TLSv1.3").await, pattern(0..600_000));
    let Stream::Tls(tls) = &stream else { unreachable!() };
    socket2::SockRef::from(tls.socket()).set_recv_buffer_size(64 << 10).unwrap();
    let (mut into, mut len) = (vec![0; sent.len()], 0);
    let read = async {
        while len < sent.len() {
            end_backoff(&mut stream);
            len += stream.read_expected(&mut into[len..]).await.unwrap();
        }
    };
    let write = async { peer.write_all(&sent).await.and(peer.flush().await).unwrap() };
    within(Duration::from_secs(60), async { tokio::join!(read, write) }).await.unwrap();
    assert!(into == sent);
}

#[tokio::test]
async fn a_forged_record_ends_the_stream() {
    let (mut stream, mut peer) = pair("TLSv1.3").await;
    peer.get_mut().0.write_all(&[&[23, 3, 3, 0, 32][..], &[0; 32]].concat()).await.unwrap();
    assert_eq!(stream.read(&mut [0; 10]).await.unwrap_err().kind(), io::ErrorKind::InvalidData);
    let mut outgoing = Outgoing::default();
    outgoing.push(vec![region(10, 0, 10)]);
    assert!(outgoing.flush(&mut stream, IDLE).await.is_err());
}

#[tokio::test]
async fn before_sasl_a_certificate_gives_no_principal() {
    let ((socket, peer), ca) = (sockets().await, Authority::new());
    let (accepted, _peer) = tokio::join!(accept(socket, &ca, false), connect(peer, &ca, "TLS"));
    assert_eq!(accepted.unwrap().1, "User:ANONYMOUS");
}

#[tokio::test]
async fn plain_text_gets_an_alert() {
    let (socket, mut peer) = sockets().await;
    peer.write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0]).await.unwrap();
    peer.shutdown().await.unwrap();
    assert!(accept(socket, &Authority::new(), true).await.is_none());
    let mut received = Vec::new();
    peer.read_to_end(&mut received).await.unwrap();
    assert_eq!(received[..2], [21, 3]);
}

#[tokio::test]
async fn an_unfinished_handshake_ends_at_its_deadline() {
    let (socket, mut peer) = sockets().await;
    peer.write_all(&[22, 3, 1]).await.unwrap();
    tokio::time::pause();
    let ca = Authority::new();
    let accepted = within(2 * handshake::HANDSHAKE_TIMEOUT, accept(socket, &ca, true)).await;
    assert!(accepted.unwrap().is_none());
}

#[test]
fn a_message_in_tiny_records_cannot_take_more_memory_than_the_limit() {
    let tls = ServerTls::new(&lookup(&Authority::new().settings("broker"))).unwrap();
    let mut session = Session::new(tls.config()).unwrap();
    let hello = [1, 0, 0xff, 0].into_iter().chain([0; 20_000]);
    let mut records: Vec<u8> = hello.flat_map(|byte| [22, 3, 1, 0, 1, byte]).collect();
    assert!(session.receive(&mut records, &mut Vec::new()).is_err());
    assert!(session.incoming.is_empty());
}
