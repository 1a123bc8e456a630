//! The IPv4 networks of a container, from `/proc/net/route`. `[P]`

use core::net::Ipv4Addr;

/// The addresses from which the container's host connects: the gateways, and the first address of
/// each attached network, which Docker and Podman give to the bridge. Only one network has a route
/// through its gateway.
pub fn gateways(table: &str) -> Vec<Ipv4Addr> {
    let gateway = |line: &str| {
        let mut fields = line.split_whitespace();
        let (network, gateway) = (address(fields.nth(1)?)?, address(fields.next()?)?);
        let is_single_host = address(fields.nth(4)?)?.is_broadcast();
        match gateway.is_unspecified() {
            true if is_single_host || network.is_unspecified() => None,
            true => Some(Ipv4Addr::from_bits(network.to_bits().checked_add(1)?)),
            false => Some(gateway),
        }
    };
    let mut all: Vec<_> = table.lines().filter_map(gateway).collect();
    all.sort_unstable();
    all.dedup();
    all
}

/// The kernel prints an address in network order as if it were a number of the processor.
fn address(hex: &str) -> Option<Ipv4Addr> {
    u32::from_str_radix(hex, 16).ok().map(|bits| Ipv4Addr::from_bits(u32::from_be(bits)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fuzz::fuzz;

    const TABLE: &str = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\n\
                         eth0\t00000000\tFE0200C0\t0003\t0\t0\t0\t00000000\t0\n\
                         eth1\t006433C6\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\n\
                         eth2\t077100CB\t00000000\t0005\t0\t0\t0\tFFFFFFFF\t0\n";

    #[test]
    fn each_network_has_a_gateway() {
        assert_eq!(
            gateways(TABLE),
            [Ipv4Addr::new(192, 0, 2, 254), Ipv4Addr::new(198, 51, 100, 1)]
        );
    }

    #[test]
    fn damaged_lines_are_skipped() {
        fuzz(500, &[TABLE.into()], |bytes| {
            assert!(!gateways(&String::from_utf8_lossy(bytes)).contains(&Ipv4Addr::UNSPECIFIED));
        });
    }
}
