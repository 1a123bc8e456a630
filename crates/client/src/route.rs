//! Where the addresses that a cluster advertises lead from this computer.
//!
//! Through a tunnel, only the bootstrap server is sure to be right. An advertised address can lead
//! nowhere, or to another cluster: `localhost:9092` is often a developer's own broker.

use std::cell::{Cell, RefCell};

use ottla_protocol::messages::metadata_response::MetadataResponse;
use ottla_types::SortedSet;

use super::{Address, ClientSettings};

/// Prints a warning.
pub type Report = Box<dyn FnMut(&str)>;

/// Shared by a client, its forks and their connections.
pub struct Route {
    /// The bootstrap servers that the user has named.
    pub given: Vec<Address>,
    /// According to those servers.
    pub cluster_id: RefCell<Option<String>>,
    /// Set while the client can do without the brokers that it calls.
    pub is_quiet: Cell<bool>,
    /// True if the cluster advertises a server that the user has named, so that there is no tunnel.
    is_direct: Cell<bool>,
    /// The addresses that have worked, or have had their advice.
    settled: RefCell<SortedSet<Address>>,
    report: RefCell<Report>,
}

impl Route {
    pub fn new(settings: &ClientSettings, report: Report) -> Self {
        Self {
            given: settings.bootstrap_servers.clone(),
            cluster_id: RefCell::default(),
            is_quiet: Cell::new(false),
            is_direct: Cell::new(false),
            settled: RefCell::default(),
            report: RefCell::new(report),
        }
    }

    /// The response is from a bootstrap server, or from a broker whose cluster was compared.
    pub fn learn(&self, metadata: &MetadataResponse) {
        self.cluster_id.replace(metadata.cluster_id.as_ref().map(ToString::to_string));
        for (host, port) in &self.given {
            if metadata.brokers.iter().any(|it| *it.host == **host && it.port == i32::from(*port)) {
                self.is_direct.set(true);
            }
        }
    }

    pub fn report(&self, warning: &str) {
        (self.report.borrow_mut())(warning);
    }

    pub fn note_reached(&self, address: &Address) {
        self.settled.borrow_mut().insert(address.clone());
    }

    /// Names the option, once for an address that has never worked.
    pub fn note_trouble(&self, address: &Address, settings: &ClientSettings) {
        let may_be_tunnel = !self.is_direct.get() || !settings.address_map.is_empty();
        if may_be_tunnel
            && !self.is_quiet.get()
            && !settings.address_map.contains_key(address)
            && self.settled.borrow_mut().insert(address.clone())
        {
            let name = address_text(address);
            self.report(&format!(
                "Warning: no connection to {name}, which the cluster advertises. {}",
                advice(address)
            ));
        }
    }
}

pub fn advice(address: &Address) -> String {
    format!(
        "If you use a tunnel, name its end: --map-address {}=localhost:PORT, or the setting ottla.address.map.",
        address_text(address)
    )
}

/// The host comes from the cluster, and must not act on a terminal.
pub fn address_text((host, port): &Address) -> String {
    match host.contains(':') {
        true => format!("[{}]:{port}", host.escape_debug()),
        false => format!("{}:{port}", host.escape_debug()),
    }
}
