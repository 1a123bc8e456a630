//! Tracks whether the addresses that a cluster advertises can be reached from this computer.
//!
//! When the user connects through a tunnel, only the bootstrap server is sure to be right. An advertised
//! address may be unreachable, or lead to another cluster: `localhost:9092` is often a developer's own
//! broker. A container whose port is published under another number is such a tunnel, too.

use std::cell::{Cell, RefCell};
use std::net::IpAddr;

use ottla_protocol::messages::metadata_response::MetadataResponse;
use ottla_types::{HostPort, SortedMap, SortedSet};

use super::{Address, ClientError, ClientSettings};

/// This sentence ends each error about a connection that reaches the wrong broker.
pub const SEPARATE_TUNNELS: &str =
    "Each broker needs a tunnel of its own; check --map-address, or the setting ottla.address.map.";

/// The client calls this function to show a note to the user.
pub type Report = Box<dyn FnMut(&str)>;

/// A `Route` holds what is known about the way to a cluster. A client shares it with its forks and with
/// all their connections.
pub struct Route {
    /// These are the bootstrap servers that the user configured.
    pub configured_servers: Vec<Address>,
    /// This is the cluster id that the configured servers reported.
    pub cluster_id: RefCell<Option<String>>,
    /// These are the advertised addresses of the brokers, by id.
    pub brokers: RefCell<SortedMap<i32, Address>>,
    /// This flag suppresses notes while the client calls brokers that it can do without.
    pub is_quiet: Cell<bool>,
    /// This note is shown if a connection to a configured server fails before any has worked.
    pub failure_note: RefCell<Option<String>>,
    /// The last connection to a configured server went to this address, after the address map.
    entrance: RefCell<Option<Address>>,
    /// This is true once the cluster has listed several brokers.
    has_several_brokers: Cell<bool>,
    /// This is true if the cluster advertises one of the configured servers, so there is no tunnel.
    is_direct: Cell<bool>,
    /// These addresses get no note, because they have worked or have already had one.
    reached_or_reported: RefCell<SortedSet<Address>>,
    report: RefCell<Report>,
}

impl Route {
    /// Creates the route of a client that has not connected yet.
    pub fn new(settings: &ClientSettings, report: Report) -> Self {
        Self {
            configured_servers: settings.bootstrap_servers.clone(),
            cluster_id: RefCell::default(),
            brokers: RefCell::default(),
            is_quiet: Cell::new(false),
            failure_note: RefCell::default(),
            entrance: RefCell::default(),
            has_several_brokers: Cell::new(false),
            is_direct: Cell::new(false),
            reached_or_reported: RefCell::default(),
            report: RefCell::new(report),
        }
    }

    /// Records the cluster id, the brokers, and whether one of them is a configured server. The response
    /// must come from a bootstrap server, or from a broker whose cluster id has been checked.
    pub fn note_metadata(&self, metadata: &MetadataResponse) {
        self.cluster_id.replace(metadata.cluster_id.as_ref().map(ToString::to_string));
        let advertised = metadata.brokers.iter().map(|broker| {
            (broker.node_id, (broker.host.to_string(), u16::try_from(broker.port).unwrap_or(0)))
        });
        self.note_brokers(advertised.collect());
        self.failure_note.take();
        for (host, port) in &self.configured_servers {
            let mut brokers = metadata.brokers.iter();
            if brokers.any(|broker| *broker.host == **host && broker.port == i32::from(*port)) {
                self.is_direct.set(true);
            }
        }
    }

    /// Records the advertised addresses of the brokers.
    pub fn note_brokers(&self, brokers: SortedMap<i32, Address>) {
        self.has_several_brokers.set(self.has_several_brokers.get() || brokers.len() > 1);
        self.brokers.replace(brokers);
    }

    /// Records where a connection to a configured server has led.
    pub fn note_entrance(&self, address: &Address) {
        self.entrance.replace(Some(address.clone()));
    }

    /// Returns the address to use in place of an advertised one on this computer, if the cluster has only
    /// one broker and that was reached on this computer too. The advertised port may belong to another
    /// container, and the cluster id cannot tell, because all containers of an image have the same one.
    pub fn entrance_for(&self, advertised: &Address) -> Option<Address> {
        let is_only_broker = !self.has_several_brokers.get()
            && self.brokers.borrow().values().any(|address| address == advertised);
        let applies = is_only_broker
            && is_loopback_host(&advertised.0)
            && !self.configured_servers.contains(advertised);
        self.entrance.borrow().clone().filter(|(host, _)| applies && is_loopback_host(host))
    }

    /// Shows the note about a failed first connection, if there is one.
    pub fn note_failure(&self) {
        if let Some(note) = self.failure_note.take() {
            self.report(&note);
        }
    }

    /// Returns the broker that advertises this address, if a connection could reach another one instead.
    pub fn expected_broker(&self, address: &Address, settings: &ClientSettings) -> Option<i32> {
        let brokers = self.brokers.borrow();
        if brokers.len() < 2 || settings.controllers || !settings.address_map.contains_key(address)
        {
            return None;
        }
        let mut advertisers = brokers.iter().filter(|(_, advertised)| *advertised == address);
        match (advertisers.next(), advertisers.next()) {
            (Some((id, _)), None) => Some(*id),
            _ => None,
        }
    }

    /// Fails if the address map leads two brokers to the same place. Each broker lists only its own groups
    /// and transactions, so a list that is collected from all brokers would silently lack some.
    pub fn check_separate_tunnels(&self, settings: &ClientSettings) -> Result<(), ClientError> {
        let brokers = self.brokers.borrow();
        for (id, address) in brokers.iter() {
            let Some(target) = settings.address_map.get(address) else { continue };
            for (other_id, other) in brokers.iter().filter(|(_, other)| *other != address) {
                // With TLS, a gateway can choose the broker by the host name in the handshake.
                let is_routed_by_name = settings.security.tls.is_some() && other.0 != address.0;
                if settings.address_map.get(other).unwrap_or(other) == target && !is_routed_by_name
                {
                    return Err(ClientError::WrongBroker(format!(
                        "Brokers {id} and {other_id} are both mapped to {}. {SEPARATE_TUNNELS}",
                        address_text(target)
                    )));
                }
            }
        }
        Ok(())
    }

    /// Returns true if the broker is mapped to another address, or advertises one on this computer.
    pub fn may_use_tunnel(&self, broker: i32, settings: &ClientSettings) -> bool {
        let brokers = self.brokers.borrow();
        let Some(address) = brokers.get(&broker) else { return false };
        let is_loopback = is_loopback_host(&address.0);
        settings.local.is_none() && (is_loopback || settings.address_map.contains_key(address))
    }

    /// Shows a message to the user.
    pub fn report(&self, message: &str) {
        (self.report.borrow_mut())(message);
    }

    /// Records that a connection to this address has worked, so a later failure is not due to a tunnel.
    pub fn note_reached(&self, address: &Address) {
        self.reached_or_reported.borrow_mut().insert(address.clone());
    }

    /// Suggests `--map-address` for an advertised address that has never worked, once per address.
    pub fn advise_on_unreachable(&self, address: &Address, settings: &ClientSettings) {
        let may_be_tunnel = !self.is_direct.get() || !settings.address_map.is_empty();
        if !may_be_tunnel || self.is_quiet.get() || settings.address_map.contains_key(address) {
            return;
        }
        let is_first_failure = self.reached_or_reported.borrow_mut().insert(address.clone());
        if is_first_failure {
            let name = address_text(address);
            self.report(&format!(
                "There is no connection to {name}, which the cluster advertises. {}",
                tunnel_advice(address)
            ));
        }
    }
}

/// Returns true if a connection to this host stays on this computer.
pub fn is_loopback_host(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host
            .parse()
            .is_ok_and(|ip: IpAddr| ip.to_canonical().is_loopback() || ip.is_unspecified())
}

/// Returns the sentence that tells the user how to map this address to a tunnel.
pub fn tunnel_advice(address: &Address) -> String {
    format!(
        "If you use a tunnel, name its end: --map-address {}=localhost:PORT, or the setting ottla.address.map.",
        address_text(address)
    )
}

/// Formats an address as `host:port`. It escapes control characters, because the host comes from the
/// cluster and is printed on a terminal.
pub fn address_text((host, port): &Address) -> String {
    HostPort(&host.escape_debug().to_string(), *port).to_string()
}
