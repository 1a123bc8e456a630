//! Topics, partitions and brokers as a client of one listener sees them. `[P]`

use ottla_metadata::cluster::{BrokerRegistration, ClusterImage, PartitionRegistration};
use ottla_system::sys::random::Random;
use ottla_types::BrokerId;

/// "No leader" on the wire.
pub const NO_LEADER: i32 = -1;

/// The cluster as clients of one listener see it. Brokers without that listener are left out.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    /// The committed metadata.
    pub image: &'a ClusterImage,
    /// The listener of the client's connection.
    pub listener: &'a str,
}

impl<'a> View<'a> {
    /// Brokers that the client can connect to, in order of their ids.
    pub fn brokers(self) -> impl Iterator<Item = (&'a BrokerRegistration, &'a str, i32)> {
        self.image.unfenced_brokers().filter_map(move |broker| {
            let (host, port) = broker.address(self.listener)?;
            Some((&**broker, host, i32::from(port)))
        })
    }

    /// A random broker that is not fenced; -1 if there is none. It is returned as controller,
    /// because clients cannot connect to controllers and every broker forwards requests to them
    /// (KIP-590).
    pub fn any_broker(self, random: &Random) -> i32 {
        let count = self.image.unfenced_brokers().count();
        let pick = usize::try_from(random.below(count as u64)).unwrap_or(0);
        self.image.unfenced_brokers().nth(pick).map_or(-1, |broker| broker.id.0)
    }

    /// The leader, if the client can connect to it.
    pub fn leader(self, partition: &PartitionRegistration) -> Option<BrokerId> {
        let leader = partition.leader?;
        self.image.broker(leader)?.endpoint(self.listener)?;
        Some(leader)
    }

    /// True when the leader is alive, but lacks the client's listener.
    pub fn leader_lacks_listener(self, partition: &PartitionRegistration) -> bool {
        let leader = partition.leader.and_then(|id| self.image.broker(id));
        leader.is_some_and(|broker| broker.endpoint(self.listener).is_none())
    }

    /// True when the client can connect to the broker.
    pub fn is_alive(self, id: BrokerId) -> bool {
        let broker = self.image.broker(id);
        broker.is_some_and(|broker| !broker.fenced && broker.endpoint(self.listener).is_some())
    }

    /// Replicas on brokers that the client cannot connect to, or in failed directories.
    pub fn offline_replicas(self, partition: &PartitionRegistration) -> Vec<i32> {
        let is_online = |id: BrokerId| {
            let Some(broker) = self.image.broker(id).filter(|_| self.is_alive(id)) else {
                return false;
            };
            partition.directory_of(id).is_none_or(|dir| broker.has_online_directory(dir))
        };
        let offline = partition.replicas.iter().filter(|id| !is_online(**id));
        offline.map(|id| id.0).collect()
    }
}

/// Broker ids as numbers.
pub fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.0).collect()
}

#[cfg(test)]
pub mod tests {
    use std::sync::Arc;

    use ottla_metadata::cluster::{Endpoint, SecurityProtocol, Topic};
    use ottla_types::directory;
    use uuid::Uuid;

    use super::*;

    /// Brokers 1 and 2 with a listener `PLAINTEXT`, broker 3 with another, 2 fenced.
    pub fn image() -> ClusterImage {
        let mut image = ClusterImage::empty("cluster");
        for (id, listener, fenced) in
            [(1, "PLAINTEXT", false), (2, "PLAINTEXT", true), (3, "OTHER", false)]
        {
            let broker = BrokerRegistration {
                id: BrokerId(id),
                epoch: 0,
                incarnation_id: Uuid::nil(),
                endpoints: vec![Endpoint {
                    listener: listener.into(),
                    host: format!("host{id}").into(),
                    port: 9092,
                    security_protocol: SecurityProtocol::Plaintext,
                }],
                features: ottla_types::SortedMap::new(),
                rack: None,
                fenced,
                in_controlled_shutdown: false,
                directories: vec![Uuid::from_u128(1000)],
                cordoned_directories: None,
            };
            image.brokers.insert(BrokerId(id), Arc::new(broker));
        }
        image
    }

    /// Adds a topic with one partition for each leader, replicas on 1, 2 and 3.
    pub fn add_topic(image: &mut ClusterImage, name: &str, leaders: &[Option<i32>]) -> Uuid {
        let id = Uuid::from_u128(2000 + image.topics.len() as u128);
        let partition = |leader: &Option<i32>| {
            Arc::new(PartitionRegistration {
                replicas: vec![BrokerId(1), BrokerId(2), BrokerId(3)],
                directories: vec![directory::UNASSIGNED; 3],
                isr: vec![BrokerId(1)],
                leader: leader.map(BrokerId),
                ..PartitionRegistration::default()
            })
        };
        let partitions = leaders.iter().map(partition).collect();
        let topic = Topic { name: name.into(), id, partitions };
        image.topics.insert(name.into(), Arc::new(topic));
        image.topic_names.insert(id, name.into());
        id
    }

    #[test]
    fn only_brokers_with_the_clients_listener_are_returned() {
        let mut image = image();
        add_topic(&mut image, "t", &[Some(1), Some(3), None]);
        let view = View { image: &image, listener: "PLAINTEXT" };
        let hosts: Vec<_> = view.brokers().map(|(broker, host, _)| (broker.id.0, host)).collect();
        assert_eq!(hosts, [(1, "host1")]);
        let partition = |n| image.partition("t", n).unwrap();
        assert_eq!(view.leader(partition(0)), Some(BrokerId(1)));
        assert_eq!(view.leader(partition(1)), None);
        assert!(view.leader_lacks_listener(partition(1)));
        assert!(!view.leader_lacks_listener(partition(2)));
        assert_eq!(view.offline_replicas(partition(0)), [2, 3]);
    }
}
