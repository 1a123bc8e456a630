//! Brokers and controllers in the metadata log. `[P]`

use std::sync::Arc;

use ottla_types::{BrokerId, DirectoryId, SortedMap, directory};
use uuid::Uuid;

/// The registration of a broker, and its state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerRegistration {
    /// The broker's `node.id`.
    pub id: BrokerId,
    /// Offset of the record that registered this incarnation; identifies it in requests between
    /// broker and controller.
    pub epoch: i64,
    /// Random for each start of the process.
    pub incarnation_id: Uuid,
    /// Advertised listeners, in the broker's order.
    pub endpoints: Vec<Endpoint>,
    /// Feature levels that the broker supports.
    pub features: SortedMap<Arc<str>, VersionRange>,
    /// `broker.rack`.
    pub rack: Option<Arc<str>>,
    /// A fenced broker leads nothing, joins no ISR, and is hidden from clients.
    pub fenced: bool,
    /// The broker moves its leaderships away before it stops.
    pub in_controlled_shutdown: bool,
    /// Online log directories (KIP-858).
    pub directories: Vec<DirectoryId>,
    /// Directories that accept no new replicas (KIP-1066); `None` if never reported.
    pub cordoned_directories: Option<Vec<DirectoryId>>,
}

/// The registration of a controller (KIP-919).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerRegistration {
    /// The controller's `node.id`.
    pub id: BrokerId,
    /// Random for each start of the process.
    pub incarnation_id: Uuid,
    /// Its controller listeners.
    pub endpoints: Vec<Endpoint>,
    /// Feature levels that the controller supports.
    pub features: SortedMap<Arc<str>, VersionRange>,
}

/// One advertised listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// Name of the listener.
    pub listener: Arc<str>,
    /// Host as advertised.
    pub host: Arc<str>,
    /// Port as advertised.
    pub port: u16,
    /// The security protocol of the listener.
    pub security_protocol: SecurityProtocol,
}

/// Security protocols, with Kafka's numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SecurityProtocol {
    /// Neither encrypted nor authenticated.
    #[default]
    Plaintext = 0,
    /// TLS.
    Ssl = 1,
    /// SASL over plain TCP.
    SaslPlaintext = 2,
    /// SASL over TLS.
    SaslSsl = 3,
}

impl SecurityProtocol {
    /// The protocol with this number.
    pub fn from_code(code: i16) -> Option<Self> {
        [Self::Plaintext, Self::Ssl, Self::SaslPlaintext, Self::SaslSsl]
            .into_iter()
            .find(|protocol| protocol.code() == code)
    }

    /// Kafka's number.
    pub fn code(self) -> i16 {
        self as i16
    }
}

/// Lowest and highest level of a feature, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionRange {
    /// Lowest level.
    pub min: i16,
    /// Highest level.
    pub max: i16,
}

impl VersionRange {
    /// True when the level lies in the range.
    pub fn contains(self, level: i16) -> bool {
        (self.min..=self.max).contains(&level)
    }
}

impl Endpoint {
    /// The listener whose registered alias this is, if any.
    pub fn alias_of(&self) -> Option<&str> {
        self.listener.strip_suffix("@LOCALHOST")
    }
}

impl BrokerRegistration {
    /// The endpoint that the broker advertises for a listener. For `NAME@HOST`, the alias that a
    /// single broker gives its listener, other brokers have the endpoint of `NAME`.
    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        let named = |name: &str| self.endpoints.iter().find(|endpoint| &*endpoint.listener == name);
        named(listener).or_else(|| named(listener.split_once('@')?.0))
    }

    /// The host and port for a client of a listener. A broker that has registered `NAME@LOCALHOST`
    /// also serves `NAME@ADDRESS` for each of its addresses.
    pub fn address<'a>(&'a self, listener: &'a str) -> Option<(&'a str, u16)> {
        let endpoint = self.endpoint(listener)?;
        if let Some((name, address)) = listener.split_once('@')
            && *endpoint.listener == *name
            && self.endpoints.iter().any(|it| it.alias_of() == Some(name))
        {
            return Some((address, endpoint.port));
        }
        Some((&endpoint.host, endpoint.port))
    }

    /// It can join an ISR and lead.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// True if a replica in this directory is usable as far as is known: the directory is neither
    /// [`directory::LOST`] nor offline.
    pub fn has_online_directory(&self, id: DirectoryId) -> bool {
        id == directory::UNASSIGNED || id == directory::MIGRATING || self.directories.contains(&id)
    }

    /// True if all directories refuse new replicas.
    pub fn is_cordoned(&self) -> bool {
        self.cordoned_directories.as_ref().is_some_and(|cordoned| {
            !self.directories.is_empty()
                && self.directories.iter().all(|directory| cordoned.contains(directory))
        })
    }
}
