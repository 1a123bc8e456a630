// A Kafka-compatible broker inside a Rust program or test: on a free port, with its data in a
// temporary directory. Run it with `cargo run --example embedded`.

use std::io::{Read, Write};
use std::net::TcpStream;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let kafka = ottla::TestBroker::start()?;

    // Connect any Kafka client. This request asks for the supported APIs.
    let mut connection = TcpStream::connect(kafka.bootstrap_servers())?;
    connection.write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff])?;
    let mut response = [0; 14];
    connection.read_exact(&mut response)?;
    assert_eq!(response[4..10], [0, 0, 0, 1, 0, 0], "correlation id and error code");
    Ok(())
}
