//! The hint for a client that speaks another protocol on one of the node's HTTP ports. `[P]`

use core::net::IpAddr;
use std::fmt;

use super::Finding;

/// The protocol of a client that has sent something other than an HTTP request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WrongProtocol {
    /// The client has sent a Kafka request.
    Kafka,
    /// The client has begun a TLS handshake on a port without TLS.
    Tls,
}

/// A connection that an HTTP port has closed without a response. It displays as the text of its hint.
#[derive(Clone, Copy, Debug)]
pub struct HttpPortMistake {
    /// The address of the client.
    pub address: IpAddr,
    /// The port that the client has reached.
    pub port: u16,
    /// The protocol that the client speaks.
    pub protocol: WrongProtocol,
}

impl fmt::Display for HttpPortMistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { address, port, protocol } = self;
        match protocol {
            WrongProtocol::Kafka => write!(
                f,
                "A Kafka client at {address} connects to port {port}, which serves HTTP. Set the \
                 client's bootstrap.servers to a Kafka listener, which usually has port 9092."
            ),
            WrongProtocol::Tls => write!(
                f,
                "A client at {address} uses TLS on port {port}, which serves plain HTTP. Begin its \
                 URL with http://. If it is a Kafka client, give it the port of a Kafka listener."
            ),
        }
    }
}

impl HttpPortMistake {
    pub(super) fn hint(self) -> Finding {
        // Browsers try HTTPS first by themselves.
        let may_be_correct = self.protocol == WrongProtocol::Tls;
        Finding::new("http-port", None, self.to_string()).only_on_request(may_be_correct)
    }
}
