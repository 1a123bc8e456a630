//! The current leader of a partition, for clients that asked another broker (KIP-951). `[P]`

use ottla_metadata::cluster::{BrokerRegistration, ClusterImage};
use ottla_types::{BrokerId, LeaderEpoch, Sort as _};

/// The leader of a partition in the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderHint {
    /// The leader; -1 when there is none or the partition is unknown.
    pub leader: BrokerId,
    /// Its epoch; -1 when the partition is unknown.
    pub epoch: LeaderEpoch,
}

/// The address of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderEndpoint<'a> {
    /// The broker.
    pub id: BrokerId,
    /// As advertised on the listener.
    pub host: &'a str,
    /// As advertised on the listener.
    pub port: u16,
    /// `broker.rack`.
    pub rack: Option<&'a str>,
}

/// The leader of a partition.
pub fn leader_of(image: &ClusterImage, topic: &str, partition: i32) -> LeaderHint {
    match image.partition(topic, partition) {
        Some(partition) => LeaderHint {
            leader: partition.leader.unwrap_or(BrokerId(-1)),
            epoch: partition.leader_epoch,
        },
        None => LeaderHint { leader: BrokerId(-1), epoch: LeaderEpoch::NONE },
    }
}

/// The endpoints of brokers on the listener that the client uses. Brokers that are unknown, fenced,
/// or without that listener are left out.
pub fn nodes<'a>(
    image: &'a ClusterImage,
    listener: &'a str,
    mut brokers: Vec<BrokerId>,
) -> impl Iterator<Item = LeaderEndpoint<'a>> {
    brokers.order();
    brokers.dedup();
    brokers.into_iter().filter_map(move |id| node(image.broker(id)?, listener))
}

fn node<'a>(broker: &'a BrokerRegistration, listener: &'a str) -> Option<LeaderEndpoint<'a>> {
    if broker.fenced {
        return None;
    }
    let (host, port) = broker
        .endpoints
        .iter()
        .find(|endpoint| endpoint.listener.eq_ignore_ascii_case(listener))
        .map(|endpoint| (&*endpoint.host, endpoint.port))
        .or_else(|| broker.address(listener))?;
    let rack = broker.rack.as_deref();
    Some(LeaderEndpoint { id: broker.id, host, port, rack })
}

#[cfg(test)]
mod tests {
    use ottla_metadata::cluster::{Endpoint, SecurityProtocol};

    use super::*;

    #[test]
    fn clients_of_an_alias_get_the_listener_of_a_broker_without_it() {
        let security_protocol = SecurityProtocol::Plaintext;
        let endpoint =
            Endpoint { listener: "A".into(), host: "b".into(), port: 7, security_protocol };
        let mut broker = BrokerRegistration {
            id: BrokerId(2),
            epoch: 1,
            incarnation_id: uuid::Uuid::nil(),
            endpoints: vec![endpoint.clone()],
            features: [].into(),
            rack: None,
            fenced: false,
            in_controlled_shutdown: false,
            directories: Vec::new(),
            cordoned_directories: None,
        };
        assert_eq!(node(&broker, "A@LOCALHOST").map(|leader| leader.host), Some("b"));
        assert_eq!(node(&broker, "B@LOCALHOST"), None);
        assert_eq!(node(&broker, "A@192.0.2.7").map(|leader| leader.host), Some("b"));

        let alias =
            Endpoint { listener: "A@LOCALHOST".into(), host: "localhost".into(), ..endpoint };
        broker.endpoints.push(alias);
        for (listener, host) in
            [("A", "b"), ("A@LOCALHOST", "localhost"), ("A@192.0.2.7", "192.0.2.7")]
        {
            assert_eq!(broker.address(listener), Some((host, 7)));
        }
    }
}
