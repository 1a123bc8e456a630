//! Connections over real sockets, with a dispatcher that repeats frames.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ottla_protocol::{Region, RegionFile};
use ottla_system::sys::disk::{Disk, DiskFile, Open};
use ottla_system::sys::memory_disk::MemoryDisk;
use ottla_system::sys::real_disk::RealDisk;
use ottla_system::sys::thread::Priority;
use ottla_system::sys::{self, page_cache, thread};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::client::{Tcp, Transport as _};
use super::*;

/// Less than one of the announced frames needs.
const BUDGET: usize = 64 << 20;
const MAX_FRAME: usize = 100 << 20;
const IDLE: Duration = Duration::from_secs(600);

/// A listener with a dispatcher that interprets the first byte of a frame.
struct Server {
    address: SocketAddr,
    serving: Serving,
    budget: Arc<Budget>,
    begun: Arc<AtomicUsize>,
    dropped: Arc<Semaphore>,
    gate: Arc<Semaphore>,
    files: Arc<Files>,
}

fn start() -> Server {
    start_with("127.0.0.1", ConnectionLimits::default())
}

fn start_with(host: &str, limits: ConnectionLimits) -> Server {
    sys::descriptors::raise_limit_if_low();
    let begun = Arc::new(AtomicUsize::new(0));
    let gate = Arc::new(Semaphore::new(0));
    let dropped = Arc::new(Semaphore::new(0));
    let files = Files::new();
    let dispatcher = dispatcher(begun.clone(), gate.clone(), dropped.clone(), files.clone());
    let (serving, budget) = serve(host, limits, dispatcher, vec![Handle::current()]);
    Server { address: serving.local_address(), serving, budget, begun, dropped, gate, files }
}

fn serve(
    host: &str,
    limits: ConnectionLimits,
    dispatcher: Arc<Dispatcher>,
    runtimes: Vec<Handle>,
) -> (Serving, Arc<Budget>) {
    let budget = Budget::new(BUDGET, 1000);
    let shared = Shared {
        dispatcher,
        settings: Arc::new(ConnectionSettings {
            max_frame: MAX_FRAME,
            max_idle: IDLE,
            observer: None,
        }),
        admissions: Admissions::new(limits),
        budget: budget.clone(),
        runtimes,
        next_id: 0.into(),
    };
    let info = ListenerInfo { name: "PLAINTEXT".to_owned(), kind: ListenerKind::Broker };
    let settings = SocketSettings { backlog: 500, ..Default::default() };
    let listener = Listener::bind(info, host, 0, settings).unwrap();
    (listener.serve(Arc::new(shared)).unwrap(), budget)
}

struct NotesItsDrop(Arc<Semaphore>);

impl Drop for NotesItsDrop {
    fn drop(&mut self) {
        self.0.add_permits(1);
    }
}

fn dispatcher(
    begun: Arc<AtomicUsize>,
    gate: Arc<Semaphore>,
    dropped: Arc<Semaphore>,
    files: Arc<Files>,
) -> Arc<Dispatcher> {
    Arc::new(move |_, frame| {
        begun.fetch_add(1, Ordering::SeqCst);
        let (gate, files) = (gate.clone(), files.clone());
        let note = NotesItsDrop(dropped.clone());
        Box::pin(async move {
            match frame.first() {
                Some(b'W') => {
                    let _note = note;
                    gate.acquire().await.unwrap().forget();
                    answer(&frame)
                }
                Some(b'S') => Reply::Silence,
                Some(b'C') => Reply::Close,
                Some(b'P') => panic!("as the test wants it"),
                Some(b'M') => answer(&[0; 1 << 20]),
                Some(b'F') => Reply::Answer(files.answer(frame)),
                Some(b'T') => answer_then(&frame, FollowUp::Mute(2 * IDLE)),
                _ => answer(&frame),
            }
        })
    })
}

fn answer(body: &[u8]) -> Reply {
    Reply::Answer(vec![Chunk::Bytes(framed(body).into())])
}

fn answer_then(body: &[u8], follow_up: FollowUp) -> Reply {
    Reply::AnswerThen(vec![Chunk::Bytes(framed(body).into())], Box::new(follow_up))
}

#[derive(Debug)]
struct Stored(Arc<dyn DiskFile>);

impl RegionFile for Stored {
    fn read_at(&self, into: &mut [u8], position: u64) -> std::io::Result<usize> {
        self.0.read_at(into, position)
    }
    fn try_read_at(&self, into: &mut [u8], position: u64) -> std::io::Result<usize> {
        self.0.try_read_at(into, position)
    }
    fn is_in_memory(&self, position: u64, len: usize) -> bool {
        page_cache::is_in_memory(&*self.0, position, len)
    }
    fn load(&self, position: u64, len: usize) -> std::io::Result<()> {
        page_cache::load(&*self.0, position, len)
    }
    fn with_descriptor(
        &self,
        send: &dyn Fn(&std::fs::File) -> std::io::Result<usize>,
    ) -> Option<std::io::Result<usize>> {
        self.0.descriptor().map(send)
    }
}

/// Byte `i` of the test files.
fn pattern(i: usize) -> u8 {
    (i % 251) as u8
}

const FILE: usize = 300_000;

/// The test file, on a real disk and in memory.
struct Files {
    disk: MemoryDisk,
    real: Arc<dyn RegionFile>,
    memory: Arc<dyn RegionFile>,
    _directory: tempfile::TempDir,
}

impl Files {
    fn new() -> Arc<Self> {
        let contents: Vec<u8> = (0..FILE).map(pattern).collect();
        let stored = |disk: &dyn Disk, path: &Path| {
            let file = disk.open(path, Open::CreateNew).unwrap();
            file.write_at(&contents, 0).unwrap();
            Arc::new(Stored(file))
        };
        let directory = tempfile::tempdir().unwrap();
        let disk = MemoryDisk::new();
        disk.create_dir_all(Path::new("/d")).unwrap();
        Arc::new(Self {
            real: stored(&RealDisk::default(), &directory.path().join("f")),
            memory: stored(&disk, Path::new("/d/f")),
            disk,
            _directory: directory,
        })
    }

    /// Ranges of both files, large and small, between bytes.
    fn answer(&self, frame: Bytes) -> Vec<Chunk> {
        let region = |file: &Arc<dyn RegionFile>, position, len| {
            Chunk::Region(Region { file: file.clone(), position, len })
        };
        let len = frame.len() + (FILE - 1) + (FILE - 7) + 50 + 70 + 3;
        vec![
            Chunk::Bytes(u32::try_from(len).unwrap().to_be_bytes().to_vec().into()),
            Chunk::Bytes(frame),
            region(&self.memory, 200, 70),
            region(&self.real, 1, FILE - 1),
            Chunk::Bytes(Bytes::new()),
            region(&self.memory, 7, FILE - 7),
            region(&self.real, 100, 50),
            Chunk::Bytes(Bytes::from_static(b"end")),
        ]
    }

    fn expected(frame: &[u8]) -> Vec<u8> {
        let ranges = (200..270).chain(1..FILE).chain(7..FILE).chain(100..150);
        let mut expected = frame.to_vec();
        expected.extend(ranges.map(pattern));
        expected.extend_from_slice(b"end");
        expected
    }
}

fn framed(body: &[u8]) -> Vec<u8> {
    let mut bytes = u32::try_from(body.len()).unwrap().to_be_bytes().to_vec();
    bytes.extend_from_slice(body);
    bytes
}

async fn connect(server: &Server) -> TcpStream {
    TcpStream::connect(server.address).await.unwrap()
}

async fn send(stream: &mut TcpStream, body: &[u8]) {
    stream.write_all(&framed(body)).await.unwrap();
}

async fn receive(stream: &mut TcpStream) -> Vec<u8> {
    let len = stream.read_u32().await.unwrap();
    let mut body = vec![0; len as usize];
    stream.read_exact(&mut body).await.unwrap();
    body
}

async fn is_answered(stream: &mut TcpStream, body: &[u8]) {
    send(stream, body).await;
    assert_eq!(receive(stream).await, body);
}

/// There are no more bytes, and the connection is closed.
async fn is_closed(mut stream: TcpStream) -> bool {
    let mut rest = Vec::new();
    stream.read_to_end(&mut rest).await.map_or(true, |count| count == 0)
}

/// A file of zeros without a descriptor that records the size of reads.
#[derive(Debug, Default)]
struct Stretches {
    now: AtomicUsize,
    longest: AtomicUsize,
}

impl RegionFile for Stretches {
    fn read_at(&self, into: &mut [u8], _: u64) -> std::io::Result<usize> {
        let stretch = self.now.fetch_add(into.len(), Ordering::SeqCst) + into.len();
        self.longest.fetch_max(stretch, Ordering::SeqCst);
        Ok(into.len())
    }
    fn try_read_at(&self, into: &mut [u8], position: u64) -> std::io::Result<usize> {
        self.read_at(into, position)
    }
    fn is_in_memory(&self, _: u64, _: usize) -> bool {
        true
    }
    fn load(&self, _: u64, _: usize) -> std::io::Result<()> {
        Ok(())
    }
}

async fn stream_pair() -> (stream::Stream, std::net::TcpStream) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let peer = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let (socket, _) = listener.accept().await.unwrap();
    (stream::Stream::plaintext(socket.into_std().unwrap()).unwrap(), peer)
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_waits_has_no_buffer() {
    let (mut stream, mut peer) = stream_pair().await;
    std::io::Write::write_all(&mut peer, b"x").unwrap();
    // After this read, the socket still seems readable.
    assert_eq!(stream.read(&mut [0]).await.unwrap(), 1);
    let mut buffer = bytes::BytesMut::new();
    let read = stream.read_buf(&mut buffer, 1000);
    assert!(sys::clock::within(IDLE, read).await.is_none());
    assert_eq!(buffer.capacity(), 0);
}

#[tokio::test(start_paused = true)]
async fn one_piece_is_copied_ahead_of_a_client_that_does_not_read() {
    const LEN: usize = 1 << 30;
    let (mut stream, _peer) = stream_pair().await;
    let file = Arc::new(Stretches::default());
    let mut outgoing = outgoing::Outgoing::default();
    outgoing.push(vec![Chunk::Region(Region { file: file.clone(), position: 0, len: LEN })]);
    let error = outgoing.flush(&mut stream, IDLE).await.unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::TimedOut);
    let unsent = file.now.load(Ordering::SeqCst) - (LEN - outgoing.len());
    assert!((1..=64 << 10).contains(&unsent), "{unsent}");
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_end_of_a_response_is_not_held_back() {
    let (files, (mut stream, _peer)) = (Files::new(), stream_pair().await);
    let region = Region { file: files.real.clone(), position: 0, len: 20_000 };
    let mut outgoing = outgoing::Outgoing::default();
    outgoing.push(vec![Chunk::Region(region), Chunk::Bytes("end".into())]);
    outgoing.flush(&mut stream, IDLE).await.unwrap();
    let stream::Stream::Plaintext(socket) = &stream else { unreachable!() };
    assert!(!rustix::net::sockopt::tcp_cork(socket).unwrap());
}

#[tokio::test]
async fn a_truncated_file_fails_the_response() {
    let files = Files::new();
    for file in [files.real.clone(), files.memory.clone()] {
        let (mut stream, _peer) = stream_pair().await;
        let mut outgoing = outgoing::Outgoing::default();
        outgoing.push(vec![Chunk::Region(Region { file, position: FILE as u64 - 10, len: FILE })]);
        let error = outgoing.flush(&mut stream, IDLE).await.unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::UnexpectedEof);
    }
}

#[tokio::test]
async fn a_muted_connection_gets_its_response_and_then_waits() {
    let server = start();
    let mut muted = connect(&server).await;
    muted.write_all(&[framed(b"Throttle"), framed(b"next one")].concat()).await.unwrap();
    assert_eq!(receive(&mut muted).await, b"Throttle");
    is_answered(&mut connect(&server).await, b"still here").await;
    assert_eq!(server.begun.load(Ordering::SeqCst), 2);
    tokio::time::pause();
    assert_eq!(receive(&mut muted).await, b"next one", "muted time is not idle time");
}

#[tokio::test]
async fn a_muted_connection_ends_with_its_client_unless_a_request_is_left() {
    let server = start();
    let (mut done, mut sending) = (connect(&server).await, connect(&server).await);
    is_answered(&mut done, b"Throttle").await;
    done.shutdown().await.unwrap();
    assert!(sys::clock::within(IDLE / 10, is_closed(done)).await.unwrap());
    is_answered(&mut sending, b"Throttle").await;
    sending.write_all(&framed(b"last one")).await.unwrap();
    sending.shutdown().await.unwrap();
    is_answered(&mut connect(&server).await, b"still here").await;
    assert_eq!(server.begun.load(Ordering::SeqCst), 3);
    tokio::time::pause();
    assert_eq!(receive(&mut sending).await, b"last one");
}

#[tokio::test]
async fn a_muted_connection_does_not_delay_the_shutdown() {
    let server = start();
    let mut muted = connect(&server).await;
    is_answered(&mut muted, b"Throttle").await;
    tokio::time::pause();
    sys::clock::within(IDLE / 2, server.serving.stop(IDLE)).await.unwrap();
    assert!(is_closed(muted).await);
}

#[tokio::test]
async fn a_large_response_does_not_block_other_connections() {
    const LEN: usize = 16 << 20;
    let (mut stream, mut peer) = stream_pair().await;
    let (done, taken) = std::sync::mpsc::channel();
    let take = move || done.send(std::io::copy(&mut peer, &mut std::io::sink()).unwrap()).unwrap();
    let reader = thread::spawn("peer", Priority::Normal, take).unwrap();
    let file = Arc::new(Stretches::default());
    let mut outgoing = outgoing::Outgoing::default();
    outgoing.push(vec![Chunk::Region(Region { file: file.clone(), position: 0, len: LEN })]);
    let others = async {
        loop {
            file.now.store(0, Ordering::SeqCst);
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        biased;
        sent = outgoing.flush(&mut stream, IDLE) => sent.unwrap(),
        () = others => {}
    }
    drop(stream);
    reader.join().unwrap();
    assert_eq!(taken.recv().unwrap(), LEN as u64);
    let longest = file.longest.load(Ordering::SeqCst);
    assert!(longest <= turns::SHORT_TURN + (64 << 10), "{longest}");
}

#[tokio::test]
async fn large_frames_of_a_connection_reuse_one_buffer() {
    let server = start();
    let mut stream = connect(&server).await;
    for len in [300_000, 310_000, 290_000] {
        is_answered(&mut stream, &vec![7; len]).await;
        while server.budget.buffers_kept() == 0 {
            tokio::task::yield_now().await;
        }
    }
    // It is read after the previous response has been sent.
    is_answered(&mut stream, b"small one").await;
    // Otherwise the first frame has outgrown two buffers.
    assert_eq!(server.budget.buffers_kept(), if sys::os::MAPS_ARE_LAZY { 1 } else { 3 });
}

#[tokio::test]
async fn responses_are_sent_in_the_order_of_the_requests() {
    let server = start();
    let mut stream = connect(&server).await;
    send(&mut stream, b"early: 1").await;
    send(&mut stream, b"Waiting: 2").await;
    send(&mut stream, b"Silent: 3").await;
    send(&mut stream, b"later: 4").await;
    assert_eq!(receive(&mut stream).await, b"early: 1");
    assert_eq!(server.begun.load(Ordering::SeqCst), 2, "the third waits for the second");
    server.gate.add_permits(1);
    assert_eq!(receive(&mut stream).await, b"Waiting: 2");
    assert_eq!(receive(&mut stream).await, b"later: 4");
}

#[tokio::test]
async fn frames_can_arrive_in_parts() {
    let server = start();
    let mut stream = connect(&server).await;
    stream.set_nodelay(true).unwrap();
    for byte in framed(b"byte by byte") {
        stream.write_all(&[byte]).await.unwrap();
        tokio::task::yield_now().await;
    }
    assert_eq!(receive(&mut stream).await, b"byte by byte");
    let many: Vec<u8> = (0..1000).flat_map(|i| framed(format!("many {i:04}").as_bytes())).collect();
    stream.write_all(&many).await.unwrap();
    for i in 0..1000 {
        assert_eq!(receive(&mut stream).await, format!("many {i:04}").as_bytes());
    }
    let large = vec![7; 3 << 20];
    send(&mut stream, &large).await;
    assert_eq!(receive(&mut stream).await, large);
    is_answered(&mut stream, b"and a small one").await;
    assert_eq!(server.budget.used(), 0);
}

#[tokio::test]
async fn an_invalid_frame_closes_only_its_connection() {
    let server = start();
    let mut good = connect(&server).await;
    let bad: [&[u8]; 7] = [
        &0_i32.to_be_bytes(),
        &(-1_i32).to_be_bytes(),
        &i32::MAX.to_be_bytes(),
        b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n",
        &[0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00, 0x01, 0xfc],
        &[0xff; 64],
        &framed(b"Close me"),
    ];
    for bytes in bad {
        let mut stream = connect(&server).await;
        stream.write_all(bytes).await.unwrap();
        assert!(is_closed(stream).await, "after {bytes:?}");
        is_answered(&mut good, b"still here").await;
    }
}

#[tokio::test]
async fn responses_before_an_invalid_frame_are_sent() {
    let server = start();
    let mut stream = connect(&server).await;
    let bytes = [framed(b"good one"), framed(b""), framed(b"never read")].concat();
    stream.write_all(&bytes).await.unwrap();
    assert_eq!(receive(&mut stream).await, b"good one");
    assert!(is_closed(stream).await);
}

#[tokio::test]
async fn a_panic_closes_only_its_connection() {
    let server = start();
    let mut good = connect(&server).await;
    let mut stream = connect(&server).await;
    send(&mut stream, b"Panic, please").await;
    assert!(is_closed(stream).await);
    is_answered(&mut good, b"still here").await;
}

#[tokio::test]
async fn regions_are_sent_from_disk_and_from_memory() {
    let server = start();
    let mut stream = connect(&server).await;
    for _ in 0..2 {
        send(&mut stream, b"File answer").await;
        assert!(receive(&mut stream).await == Files::expected(b"File answer"));
    }
}

#[tokio::test]
async fn reading_a_file_from_disk_does_not_block_other_connections() {
    let server = start();
    let (mut cold, mut hot) = (connect(&server).await, connect(&server).await);
    server.files.disk.evict(Path::new("/d/f"));
    server.files.disk.stall();
    send(&mut cold, b"File answer").await;
    while server.files.disk.waits() == 0 {
        is_answered(&mut hot, b"before and").await;
    }
    is_answered(&mut hot, b"while the disk is waited for").await;
    server.files.disk.resume();
    assert!(receive(&mut cold).await == Files::expected(b"File answer"));
}

#[tokio::test]
async fn a_file_that_is_always_evicted_is_still_sent() {
    let server = start();
    server.files.disk.evict(Path::new("/d/f"));
    server.files.disk.forget_at_once();
    let mut stream = connect(&server).await;
    send(&mut stream, b"File answer").await;
    assert!(receive(&mut stream).await == Files::expected(b"File answer"));
}

#[tokio::test]
async fn requests_of_a_slow_reader_are_not_read() {
    let server = start();
    let mut slow = connect(&server).await;
    let requests = framed(b"Megabyte");
    // A thousand responses of a megabyte exceed all socket buffers.
    let sent = sys::clock::within(Duration::from_secs(5), async {
        for _ in 0..1000 {
            slow.write_all(&requests).await.unwrap();
        }
    });
    let _ = sent.await;
    let mut good = connect(&server).await;
    is_answered(&mut good, b"still here").await;
    assert!(server.begun.load(Ordering::SeqCst) < 100);
    drop(slow);
    is_answered(&mut good, b"still here").await;
}

#[tokio::test]
async fn announced_frames_without_data_use_no_memory() {
    let server = start();
    let mut promises = Vec::new();
    for _ in 0..300 {
        let mut stream = connect(&server).await;
        stream.write_all(&90_000_000_u32.to_be_bytes()).await.unwrap();
        stream.write_all(&[0; 1024]).await.unwrap();
        promises.push(stream);
    }
    let mut good = connect(&server).await;
    is_answered(&mut good, b"small and good").await;
    let large = vec![9; 8 << 20];
    is_answered(&mut good, &large).await;
    assert_eq!(server.budget.used(), 0);
}

#[tokio::test]
async fn a_large_frame_can_take_longer_than_a_window() {
    let (server, body) = (start(), vec![9; 600_000]);
    let mut slow = connect(&server).await;
    for part in framed(&body).chunks(200_000) {
        tokio::time::pause();
        sys::clock::sleep(Duration::from_secs(11)).await;
        tokio::time::resume();
        slow.write_all(part).await.unwrap();
    }
    assert!(receive(&mut slow).await == body);
}

#[tokio::test]
async fn incomplete_frames_do_not_lock_out_other_clients() {
    let server = start();
    let mut halves = Vec::new();
    for _ in 0..20 {
        let mut stream = connect(&server).await;
        stream.write_all(&90_000_000_u32.to_be_bytes()).await.unwrap();
        // Ends when the broker has read these bytes, or no longer reads.
        let half = sys::clock::within(Duration::from_millis(50), async {
            stream.write_all(&vec![0; 5 << 20]).await
        });
        let _ = half.await;
        halves.push(stream);
    }
    assert!(server.budget.is_short());
    assert!(server.budget.used() <= BUDGET + MAX_FRAME);
    let mut good = connect(&server).await;
    is_answered(&mut good, b"small and good").await;
    tokio::time::pause();
    is_answered(&mut good, &vec![9; 8 << 20]).await;
}

#[tokio::test]
#[expect(clippy::disallowed_methods, reason = "the runtime's clock is the one that is paused")]
async fn idle_connections_are_closed() {
    let server = start();
    let mut stream = connect(&server).await;
    is_answered(&mut stream, b"not idle").await;
    let mut half = connect(&server).await;
    half.write_all(&[0, 0, 0, 100, 1, 2]).await.unwrap();
    tokio::time::pause();
    let before = tokio::time::Instant::now();
    assert!(is_closed(stream).await);
    assert!(is_closed(half).await);
    assert!(before.elapsed() >= IDLE);
}

#[tokio::test]
async fn a_waiting_request_is_cancelled_when_its_client_disconnects() {
    let server = start();
    let mut stream = connect(&server).await;
    send(&mut stream, b"Wait for it").await;
    while server.begun.load(Ordering::SeqCst) == 0 {
        tokio::task::yield_now().await;
    }
    drop(stream);
    server.dropped.acquire().await.unwrap().forget();
}

#[tokio::test]
async fn a_disconnect_is_detected_while_a_frame_waits_for_memory() {
    let server = start();
    let mut holder = connect(&server).await;
    send(&mut holder, &vec![b'W'; BUDGET + (1 << 20)]).await;
    while server.begun.load(Ordering::SeqCst) == 0 {
        tokio::task::yield_now().await;
    }
    let mut waiter = connect(&server).await;
    waiter.write_all(&(20_u32 << 20).to_be_bytes()).await.unwrap();
    waiter.write_all(&[0; 100_000]).await.unwrap();
    let waits = |count| {
        let budget = &server.budget;
        async move {
            while budget.waiting() != count {
                tokio::task::yield_now().await;
            }
        }
    };
    waits(1).await;
    drop(waiter);
    sys::clock::within(Duration::from_secs(30), waits(0)).await.unwrap();
}

#[tokio::test]
async fn connections_of_an_address_are_limited() {
    let limits = ConnectionLimits { per_ip: 2, ..Default::default() };
    let server = start_with("127.0.0.1", limits);
    let (mut one, mut two) = (connect(&server).await, connect(&server).await);
    is_answered(&mut one, b"let me in").await;
    is_answered(&mut two, b"let me in").await;
    assert!(is_closed(connect(&server).await).await);
    drop(one);
    loop {
        let mut again = connect(&server).await;
        again.write_all(&framed(b"let me in")).await.unwrap();
        if again.read_u32().await.is_ok() {
            break;
        }
    }
    is_answered(&mut two, b"still here").await;
}

#[tokio::test]
async fn at_the_brokers_limit_clients_wait_in_the_backlog() {
    let limits = ConnectionLimits { total: 1, ..Default::default() };
    let server = start_with("127.0.0.1", limits);
    let mut one = connect(&server).await;
    is_answered(&mut one, b"let me in").await;
    let mut two = connect(&server).await;
    send(&mut two, b"me too...").await;
    is_answered(&mut one, b"still here").await;
    assert_eq!(server.begun.load(Ordering::SeqCst), 2);
    drop(one);
    assert_eq!(receive(&mut two).await, b"me too...");
}

#[tokio::test]
async fn closed_connections_leave_no_memory_or_descriptors() {
    let server = start();
    for i in 0..3000 {
        let mut stream = connect(&server).await;
        if i % 3 == 0 {
            stream.write_all(&[0, 1, 2]).await.unwrap();
        }
    }
    let mut good = connect(&server).await;
    is_answered(&mut good, b"still here").await;
    assert_eq!(server.budget.used(), 0);
}

#[tokio::test]
async fn shutdown_finishes_running_requests() {
    let server = start();
    let mut idle = connect(&server).await;
    is_answered(&mut idle, b"not idle").await;
    let mut working = connect(&server).await;
    send(&mut working, b"Wait for it").await;
    let mut endless = connect(&server).await;
    send(&mut endless, b"Wait for ever").await;
    while server.begun.load(Ordering::SeqCst) < 3 {
        tokio::task::yield_now().await;
    }
    let stop = tokio::spawn(server.serving.stop(Duration::from_millis(100)));
    assert!(is_closed(idle).await);
    server.gate.add_permits(1);
    assert_eq!(receive(&mut working).await, b"Wait for it");
    assert!(is_closed(working).await);
    assert!(is_closed(endless).await, "its time is up");
    stop.await.unwrap();
    assert!(TcpStream::connect(server.address).await.is_err());
}

#[tokio::test]
async fn an_empty_host_listens_on_both_families() {
    let server = start_with("", ConnectionLimits::default());
    let port = server.address.port();
    let mut families: Vec<IpAddr> = vec![Ipv4Addr::LOCALHOST.into()];
    if server.address.is_ipv6() {
        families.push(Ipv6Addr::LOCALHOST.into());
    }
    for ip in families {
        let mut stream = TcpStream::connect((ip, port)).await.unwrap();
        is_answered(&mut stream, b"which family").await;
    }
}

#[tokio::test]
async fn a_port_in_use_is_reported_with_its_listener() {
    let server = start();
    let info = ListenerInfo { name: "SECOND".to_owned(), kind: ListenerKind::Broker };
    let port = server.address.port();
    let error = Listener::bind(info, "127.0.0.1", port, SocketSettings::default()).unwrap_err();
    let text = error.to_string();
    assert!(text.contains("SECOND") && text.contains(&port.to_string()), "{text}");
}

#[tokio::test]
async fn another_node_answers_frame_after_frame() {
    let server = start();
    let connected = Tcp.connect("127.0.0.1".to_owned(), server.address.port()).await;
    let mut channel = connected.unwrap();
    for body in [&b"the first"[..], &[7; 100_000]] {
        let response = channel.exchange(framed(body).into()).await.unwrap();
        assert_eq!(response, body);
    }
    server.serving.stop(Duration::ZERO).await;
    assert!(channel.exchange(framed(b"the third").into()).await.is_err());
}
