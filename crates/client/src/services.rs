//! How an Ottla broker tells a command where its HTTP listener and its schema registry are. `[P]`

use core::net::SocketAddr;

use ottla_protocol::RawTaggedField;

/// An empty field with this tag in a DescribeCluster request asks for the [`Announcement`].
pub const SERVICES_TAG: u32 = 10_040;

/// On this path, each announced server returns its instance id, without TLS and without credentials.
pub const INSTANCE_PATH: &str = "/instance";

/// An `Announcement` lists the HTTP servers of a broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Announcement {
    /// This server has the routes for faults, hints, reports and waits.
    pub http: Option<Announced>,
    /// This is the broker's own schema registry.
    pub registry: Option<Announced>,
    /// The topic in which that registry stores its schemas.
    pub registry_topic: Option<String>,
}

/// An `Announced` is one HTTP server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Announced {
    /// The server is bound to this address.
    pub address: SocketAddr,
    /// True if the server uses HTTPS.
    pub has_tls: bool,
    /// This id is random for each start. A cluster id would not do, because containers share theirs.
    pub instance: String,
}

impl Announcement {
    /// Returns the field of the response, which has a line `NAME SCHEME ADDRESS INSTANCE` for each server,
    /// and `registry-topic NAME`.
    pub fn to_field(&self) -> RawTaggedField {
        let servers = [("http", &self.http), ("registry", &self.registry)];
        let lines = servers.into_iter().filter_map(|(name, server)| {
            let server = server.as_ref()?;
            Some(format!("{name} {} {} {}\n", server.scheme(), server.address, server.instance))
        });
        let topic = self.registry_topic.iter().map(|name| format!("registry-topic {name}\n"));
        RawTaggedField { tag: SERVICES_TAG, data: String::from_iter(lines.chain(topic)).into() }
    }

    /// Reads the tagged fields of a response. It returns `None` if the broker announces nothing.
    pub fn from_fields(fields: &[RawTaggedField]) -> Option<Self> {
        let field = fields.iter().find(|field| field.tag == SERVICES_TAG)?;
        let text = str::from_utf8(&field.data).ok()?;
        let server = |name: &str| {
            let mut words = text.lines().find_map(|line| line.strip_prefix(name))?.split(' ');
            let has_tls = words.next()? == "https";
            let address = words.next()?.parse().ok()?;
            Some(Announced { address, has_tls, instance: words.next()?.to_owned() })
        };
        let topic = text.lines().find_map(|line| line.strip_prefix("registry-topic "));
        let registry_topic = topic.map(str::to_owned);
        Some(Self { http: server("http "), registry: server("registry "), registry_topic })
    }
}

impl Announced {
    /// Returns the scheme of the server's URLs.
    pub fn scheme(&self) -> &'static str {
        if self.has_tls { "https" } else { "http" }
    }
}
