//! The hosts to which an ACL applies. `[P]`

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::WILDCARD;

/// The host of an ACL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Host {
    Any,
    Address(IpAddr),
    /// An address, and how many of its first bits count.
    Range(IpAddr, u32),
    /// Such as a name, which Kafka accepts and never resolves.
    Nobody,
}

impl Host {
    /// Every spelling of an address counts, so that no Deny ACL is without effect because of its form.
    pub(super) fn parse(text: &str) -> Self {
        if text == WILDCARD {
            return Self::Any;
        }
        match parse_address(text) {
            Some(address) => Self::Address(address),
            None => Self::parse_range(text).unwrap_or(Self::Nobody),
        }
    }

    /// CIDR notation; the error is the reason.
    pub(super) fn parse_range(text: &str) -> Result<Self, &'static str> {
        let (address, bits) = text.split_once('/').ok_or("it has no prefix length")?;
        let (address, width) = match address.contains(':') {
            true => {
                let network = parse_v6(address).filter(|it| it.to_ipv4_mapped().is_none());
                (network.ok_or("it is not an IPv6 address")?.into(), 128)
            }
            false => (parse_v4(address).ok_or("it is not an IPv4 address")?.into(), 32),
        };
        let bits = bits.parse().ok().filter(|bits| *bits <= width);
        Ok(Self::Range(address, bits.ok_or("the prefix length is invalid")?))
    }

    pub(super) fn contains(self, client: IpAddr) -> bool {
        match (self, client.to_canonical()) {
            (Self::Any, _) => true,
            (Self::Address(address), client) => address == client,
            (Self::Range(IpAddr::V4(network), bits), IpAddr::V4(client)) => {
                (network.to_bits() ^ client.to_bits()).leading_zeros() >= bits
            }
            (Self::Range(IpAddr::V6(network), bits), IpAddr::V6(client)) => {
                (network.to_bits() ^ client.to_bits()).leading_zeros() >= bits
            }
            (Self::Range(..) | Self::Nobody, _) => false,
        }
    }
}

/// Returns the host to store in a new ACL: an address as [`java_text`] writes it, and anything else unchanged.
pub fn stored_host(text: &str) -> String {
    // Java writes the zone of a link-local client, so Kafka matches such an address only with it.
    let needs_zone = |address: &IpAddr| {
        text.contains('%') && matches!(address, IpAddr::V6(it) if it.is_unicast_link_local())
    };
    parse_address(text).filter(|it| !needs_zone(it)).map_or_else(|| text.to_owned(), java_text)
}

/// Returns the only spelling of an address that Kafka 4.4.0 matches, since it compares hosts as text. Java
/// leaves out no group of an IPv6 address.
pub fn java_text(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|group| format!("{group:x}")).join(":"),
    }
}

fn parse_address(text: &str) -> Option<IpAddr> {
    // A prefix length after a zone is not a part of that zone.
    let v6 = || Some(parse_v6(text).filter(|_| !text.contains('/'))?.to_canonical());
    parse_v4(text).map(IpAddr::V4).or_else(v6)
}

fn without_brackets(text: &str) -> &str {
    text.strip_circumfix('[', ']').unwrap_or(text)
}

/// Unlike the standard library, Kafka accepts leading zeros.
fn parse_v4(text: &str) -> Option<Ipv4Addr> {
    let is_number = |part: &str| part.len() <= 3 && part.bytes().all(|byte| byte.is_ascii_digit());
    let parts = text.split('.').map(|part| part.parse().ok().filter(|_| is_number(part)));
    <[u8; 4]>::try_from(parts.collect::<Option<Vec<u8>>>()?).ok().map(Ipv4Addr::from)
}

fn parse_v6(text: &str) -> Option<Ipv6Addr> {
    let text = without_brackets(text);
    let without_zone = text.split_once('%').map_or(text, |(address, _)| address);
    without_zone.parse().ok()
}
