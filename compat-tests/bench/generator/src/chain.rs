//! The least that replication can cost: processes that only receive, write, forward and acknowledge.
//!
//! Nothing is parsed, checked, indexed or synced. A leader pushes each request to its followers, so
//! there are no fetches either. Each connection has a thread, a file and connections of its own.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};

use clap::Args;

use crate::Outcome;

/// Size of an acknowledgement. It is all zeros, which is "no error" wherever a load looks for one.
const ANSWER_BYTES: usize = 64;

/// Number of bytes for one read. Smaller requests arrive with one system call.
const BUFFER_BYTES: usize = 1 << 20;

/// One process of the chain.
#[derive(Args, Debug)]
pub struct Options {
    /// Where the files go.
    #[arg(long)]
    directory: PathBuf,
    /// A process that must have each request before it is acknowledged; can be repeated.
    #[arg(long)]
    follower: Vec<SocketAddr>,
}

/// Prints a line when it listens, and serves until it is killed.
pub fn serve(address: SocketAddr, options: &Options) -> Outcome {
    let failed = |error| format!("{address}: {error}");
    let listener = TcpListener::bind(address).map_err(failed)?;
    println!("listening");
    loop {
        let (socket, peer) = listener.accept().map_err(failed)?;
        let path = options.directory.join(format!("{}-{}", address.port(), peer.port()));
        let followers = options.follower.clone();
        std::thread::spawn(move || {
            if let Err(error) = relay(&socket, &path, &followers) {
                eprintln!("{peer}: {error}");
            }
        });
    }
}

fn relay(mut socket: &TcpStream, path: &Path, followers: &[SocketAddr]) -> io::Result<()> {
    let followers = followers.iter().map(TcpStream::connect).collect::<io::Result<Vec<_>>>()?;
    followers.iter().chain([socket]).try_for_each(|each| each.set_nodelay(true))?;
    let (mut file, mut reader) =
        (File::create(path)?, BufReader::with_capacity(BUFFER_BYTES, socket));
    let mut answer = [0; 4 + ANSWER_BYTES];
    answer[..4].copy_from_slice(&(ANSWER_BYTES as u32).to_be_bytes());
    let mut requests = Requests::default();
    loop {
        let bytes = reader.fill_buf()?;
        if bytes.is_empty() {
            return Ok(());
        }
        file.write_all(bytes)?;
        followers.iter().try_for_each(|mut follower| follower.write_all(bytes))?;
        let mut answers = answer.repeat(requests.ended_in(bytes));
        for mut follower in &followers {
            follower.read_exact(&mut answers)?;
        }
        socket.write_all(&answers)?;
        let len = bytes.len();
        reader.consume(len);
    }
}

/// Finds the ends of requests in a stream that arrives in any pieces.
#[derive(Default)]
struct Requests {
    /// The start of a size field.
    size: Vec<u8>,
    /// Bytes of the present request that are still to come.
    missing: usize,
}

impl Requests {
    fn ended_in(&mut self, mut bytes: &[u8]) -> usize {
        let mut count = 0;
        while let Some((first, rest)) = bytes.split_first() {
            if self.missing > 0 {
                let len = self.missing.min(bytes.len());
                (self.missing, bytes) = (self.missing - len, &bytes[len..]);
                count += usize::from(self.missing == 0);
            } else {
                self.size.push(*first);
                bytes = rest;
                if let Ok(size) = self.size[..].try_into() {
                    self.missing = u32::from_be_bytes(size) as usize;
                    self.size.clear();
                }
            }
        }
        count
    }
}
