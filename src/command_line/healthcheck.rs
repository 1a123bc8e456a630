//! `ottla healthcheck`: checks whether the broker on this computer serves requests.
//!
//! For containers and supervisors. It needs neither a shell nor another program, and sees what a
//! client sees: the broker is healthy when it answers on its first client listener and is a member
//! of the cluster that it describes.

use std::io::Write;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::{CommandError, Settings};
use crate::config::listeners::parse_address;
use crate::config::{Config, NodeConfig};
use crate::protocol::apis::Api;
use crate::protocol::messages::api_versions_request::ApiVersionsRequest;
use crate::protocol::messages::api_versions_response::ApiVersionsResponse;
use crate::protocol::messages::metadata_request::MetadataRequest;
use crate::protocol::messages::metadata_response::MetadataResponse;
use crate::protocol::{DecodeError, EncodeError, Message, Reader, Writer};
use crate::sys::clock::within;

/// Versions that every broker since Kafka 2.8 supports.
const API_VERSIONS: i16 = 0;
const METADATA: i16 = 11;

/// The client id, for the broker's log.
const CLIENT_ID: &[u8; 17] = b"ottla-healthcheck";
const CLIENT_ID_LENGTH: i16 = 17;

/// Maximum size of the responses.
const LONGEST_ANSWER: usize = 1 << 20;

#[derive(Debug, Args)]
pub struct Arguments {
    /// Connect to this address instead of the first listener in the settings.
    #[arg(long, value_name = "HOST:PORT", value_parser = host_and_port)]
    bootstrap_server: Option<Address>,
    /// Seconds after which a broker that has not answered counts as unhealthy.
    #[arg(long, value_name = "SECONDS", default_value_t = 3)]
    timeout: u16,
    #[command(flatten)]
    settings: Settings,
}

/// A host, or an address without brackets, and a port.
type Address = (String, u16);

fn host_and_port(text: &str) -> Result<Address, String> {
    match parse_address(text) {
        Some((host, port)) if !host.is_empty() && port != 0 => Ok((host.to_owned(), port)),
        _ => Err("not of the form HOST:PORT".into()),
    }
}

/// Returns 0 and writes a line to `out` when the broker serves requests; otherwise an error that
/// says why it does not.
pub fn run(arguments: Arguments, out: &mut dyn Write) -> Result<u8, CommandError> {
    let (address, node) = match arguments.bootstrap_server {
        Some(address) => (address, None),
        None => {
            let config: Config = arguments.settings.load()?;
            (first_listener(config.node())?, Some(config.node().id))
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let timeout = Duration::from_secs(arguments.timeout.into());
    let answer = runtime.block_on(within(timeout, check(&address, node)));
    // Resolving the host name may still block; do not wait for it.
    runtime.shutdown_background();
    let failure = match answer {
        Some(Ok(served)) => {
            writeln!(out, "{served}")?;
            return Ok(0);
        }
        Some(Err(failure)) => failure.to_string(),
        None => format!("no answer within {} s", arguments.timeout),
    };
    Err(CommandError::Refused(format!("not serving at {}:{}: {failure}", address.0, address.1)))
}

/// The address at which a client on this computer reaches the first listener.
fn first_listener(node: &NodeConfig) -> Result<Address, CommandError> {
    let refused = |reason: &str| CommandError::Refused(reason.to_owned());
    let Some(listener) = node.listeners.first() else {
        return Err(refused("the settings have no listener for clients"));
    };
    if listener.port == 0 {
        return Err(refused("the system chose the port: say where with --bootstrap-server"));
    }
    let host = match listener.host.as_deref() {
        None | Some("0.0.0.0") => "127.0.0.1",
        Some("::") => "::1",
        Some(host) => host,
    };
    Ok((host.to_owned(), listener.port))
}

/// Why a broker that accepted the connection is not healthy.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error("the request cannot be encoded: {0}")]
    Request(#[from] EncodeError),
    #[error("the response cannot be decoded: {0}")]
    Answer(#[from] DecodeError),
    #[error("the server is not a Kafka broker: unexpected response of {0} bytes")]
    NotKafka(usize),
    #[error("ApiVersions failed with error {0}")]
    Refused(i16),
    #[error("the broker does not support version {METADATA} of Metadata")]
    NoMetadata,
    #[error("node {0} is not in the cluster (yet)")]
    Absent(i32),
    #[error("there is no broker in the cluster (yet)")]
    Empty,
}

/// Returns a description of the broker if it is healthy.
async fn check(address: &Address, node: Option<i32>) -> Result<String, Failure> {
    let mut stream = TcpStream::connect((address.0.as_str(), address.1)).await?;
    let versions: ApiVersionsResponse =
        call(&mut stream, API_VERSIONS, &ApiVersionsRequest::default()).await?;
    if versions.error_code != 0 {
        return Err(Failure::Refused(versions.error_code));
    }
    let serves = versions.api_keys.iter().any(|api| {
        api.api_key == Api::Metadata.key()
            && (api.min_version..=api.max_version).contains(&METADATA)
    });
    if !serves {
        return Err(Failure::NoMetadata);
    }
    let no_topics = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
    let metadata: MetadataResponse = call(&mut stream, METADATA, &no_topics).await?;
    let known = |id| metadata.brokers.iter().any(|broker| broker.node_id == id);
    match node {
        Some(id) if !known(id) => return Err(Failure::Absent(id)),
        None if metadata.brokers.is_empty() => return Err(Failure::Empty),
        _ => {}
    }
    let cluster = metadata.cluster_id.as_deref().unwrap_or("unknown");
    Ok(format!("serving at {}:{} in cluster {cluster}", address.0, address.1))
}

/// Sends a request and reads the response.
async fn call<Q: Message, R: Message>(
    stream: &mut TcpStream,
    version: i16,
    request: &Q,
) -> Result<R, Failure> {
    let key = Q::KEY.unwrap_or_default();
    stream.write_all(&framed(key, version, request)?).await?;
    let mut size = [0; 4];
    stream.read_exact(&mut size).await?;
    let size = usize::try_from(i32::from_be_bytes(size)).unwrap_or(usize::MAX);
    if size > LONGEST_ANSWER {
        return Err(Failure::NotKafka(size));
    }
    let mut frame = vec![0; size];
    stream.read_exact(&mut frame).await?;
    let mut reader = Reader::new(Bytes::from(frame));
    if reader.i32()? != i32::from(key) {
        return Err(Failure::NotKafka(size));
    }
    // The header of ApiVersions has no tagged fields, for clients that do not know the versions
    // yet.
    if R::is_flexible(version) && key != Api::ApiVersions.key() {
        reader.tagged_fields(&mut |_, _| Ok(()))?;
    }
    Ok(R::decode(&mut reader, version)?)
}

/// A request with its header. The API key is also the correlation id.
fn framed<Q: Message>(key: i16, version: i16, request: &Q) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::framed();
    writer.put(&key.to_be_bytes());
    writer.put(&version.to_be_bytes());
    writer.put(&i32::from(key).to_be_bytes());
    writer.put(&CLIENT_ID_LENGTH.to_be_bytes());
    writer.put(CLIENT_ID);
    if Q::is_flexible(version) {
        writer.put_u8(0);
    }
    request.encode(&mut writer, version)?;
    Ok(writer.into_bytes())
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{Ipv4Addr, TcpListener};

    use super::super::{Action, run};
    use crate::testing::node::Node;

    /// Exit code, output and errors.
    fn check(arguments: &[&str]) -> (u8, String, String) {
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let all = ["ottla", "healthcheck"].iter().chain(arguments).map(Into::into);
        let Action::Exit(code) = run(all, &mut out, &mut err) else { panic!("a broker starts") };
        (code, String::from_utf8(out).unwrap(), String::from_utf8(err).unwrap())
    }

    fn silent_listener() -> TcpListener {
        TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap()
    }

    fn listener_setting(listener: &TcpListener) -> String {
        let port = listener.local_addr().unwrap().port();
        format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://:1")
    }

    #[test]
    fn a_serving_broker_is_healthy() {
        let node = Node::start(&[]);
        let address = node.address().to_string();
        let (code, out, err) = check(&["--bootstrap-server", &address]);
        assert_eq!((code, err.as_str()), (0, ""));
        assert!(out.starts_with(&format!("serving at {address} in cluster ")), "{out}");

        let setting = format!("listeners=PLAINTEXT://:{},CONTROLLER://:1", node.address().port());
        let (code, out, _) = check(&["--override", &setting]);
        assert_eq!(code, 0);
        assert!(out.starts_with(&format!("serving at {address} in cluster ")), "{out}");
        let (code, _, err) = check(&["--override", &setting, "--override", "node.id=7"]);
        assert_eq!(code, 1);
        assert_eq!(err, format!("not serving at {address}: node 7 is not in the cluster (yet)\n"));
    }

    #[test]
    fn a_closed_port_and_a_timeout_have_different_messages() {
        let listener = silent_listener();
        let setting = listener_setting(&listener);
        let (code, _, err) = check(&["--timeout", "0", "--override", &setting]);
        assert_eq!(code, 1);
        assert!(err.ends_with(": no answer within 0 s\n"), "{err}");
        drop(listener);
        let (code, out, err) = check(&["--override", &setting]);
        assert_eq!((code, out.as_str()), (1, ""));
        assert!(err.contains("refused"), "{err}");
        assert_eq!(err.lines().count(), 1, "{err}");
    }

    #[test]
    fn another_protocol_is_unhealthy() {
        let listener = silent_listener();
        let setting = listener_setting(&listener);
        let web_server = std::thread::scope(|scope| {
            scope.spawn(|| {
                let (mut stream, _) = listener.accept().unwrap();
                stream.read_exact(&mut [0; 4]).unwrap();
                stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").unwrap();
            });
            check(&["--override", &setting])
        });
        assert_eq!(web_server.0, 1);
        assert!(web_server.2.contains("not a Kafka broker"), "{}", web_server.2);
    }

    #[test]
    fn settings_without_an_address_are_refused() {
        let (code, _, err) = check(&["--override", "listeners=PLAINTEXT://:0,CONTROLLER://:0"]);
        assert_eq!(code, 1);
        assert!(err.contains("--bootstrap-server"), "{err}");
        let (code, _, err) = check(&["--override", "listeners=PLAINTEXT://:x"]);
        assert_eq!(code, 1);
        assert!(err.contains("listeners"), "{err}");
        for wrong in [&["--bootstrap-server", "localhost"][..], &["--timeout", "soon"]] {
            assert_eq!(check(wrong).0, 2, "{wrong:?}");
        }
    }
}
