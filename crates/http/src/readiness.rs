//! The conditions of `/ready` and `/in-sync`.

use std::fmt::Write as _;
use std::time::Duration;

use ottla_metadata::cluster::{ClusterImage, PartitionRegistration};
use ottla_network::client::{LoginStatus, try_login};
use ottla_system::sys::clock::{sleep, within};
use ottla_system::sys::watch;
use ottla_types::{BrokerId, Sort as _};

use super::Started;

/// Pause after a login that was accepted, and after any other result.
const ACCEPTED_PAUSE: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// How long a request waits for the first login. Kubernetes gives a probe one second.
const FIRST_LOGIN: Duration = Duration::from_millis(800);

/// Maximum number of partitions that a response names.
const MAX_NAMES: usize = 10;

/// The last result of a login at other brokers. A broker that follows no partition would not notice a
/// wrong password, and one whose partitions have moved away would not notice the right one.
pub struct BrokerLogin(watch::Sender<Option<LoginStatus>>);

impl Default for BrokerLogin {
    fn default() -> Self {
        Self(watch::Sender::new(None))
    }
}

impl BrokerLogin {
    /// Logs in again and again, if the inter-broker listener is secured.
    pub async fn keep_trying(&self, broker: &Started) {
        let Some(transport) = &broker.to_brokers else { return };
        loop {
            let status = try_login(transport, other_brokers(broker)).await;
            let pause = if status == LoginStatus::Accepted { ACCEPTED_PAUSE } else { RETRY_PAUSE };
            self.0.send_replace(Some(status));
            sleep(pause).await;
        }
    }

    async fn check(&self) -> Result<(), String> {
        let mut status = self.0.subscribe();
        within(FIRST_LOGIN, async { drop(status.wait_for(Option::is_some).await) }).await;
        let status = status.borrow().clone();
        match status {
            Some(LoginStatus::Accepted | LoginStatus::Unknown) => Ok(()),
            Some(LoginStatus::Refused(cause)) => {
                Err(format!("the login at other brokers fails: {cause}"))
            }
            None => Err("the login at other brokers has no result yet".to_owned()),
        }
    }
}

/// Their inter-broker listeners. Each broker begins with the next id, which spreads the logins.
fn other_brokers(broker: &Started) -> Vec<(String, u16)> {
    let (parts, config) = (&broker.parts, broker.parts.config.current());
    let (image, listener) = (parts.controller.image(), &config.node().inter_broker_listener);
    let mut others: Vec<_> = image.unfenced_brokers().filter(|it| it.id != parts.node_id).collect();
    others.order_by_key(|other| (other.id < parts.node_id, other.id));
    let endpoints = others.iter().flat_map(|other| &other.endpoints);
    let endpoints = endpoints.filter(|endpoint| *endpoint.listener == **listener);
    endpoints.map(|endpoint| (endpoint.host.to_string(), endpoint.port)).collect()
}

/// Succeeds if a running node reaches the controller, can log in at other brokers, and has loaded its
/// groups.
pub async fn ready(broker: &Started, login: &BrokerLogin) -> Result<(), String> {
    if broker.active_controller().is_none() {
        let mut reason = "no active controller: this node finds no leader of the quorum".to_owned();
        if let Some(cause) = broker.to_controllers.as_ref().and_then(|it| it.last_refusal()) {
            let _ = write!(reason, "; the login at a controller fails: {cause}");
        }
        return Err(reason);
    }
    if broker.to_brokers.is_some() {
        login.check().await?;
    }
    match broker.parts.groups.list().await {
        Ok(_) => Ok(()),
        Err(error) => Err(format!("the group coordinator answers {error}")),
    }
}

/// Succeeds if a ready node has the committed metadata, and is in the ISR of its partitions. The text
/// has the names of partitions only `with_names`.
pub fn in_sync(broker: &Started, with_names: bool) -> Result<String, String> {
    let (parts, node) = (&broker.parts, broker.parts.node_id);
    let raft = parts.controller.raft().ok_or("the metadata log is closed")?;
    let (committed, end) = (raft.leaders_high_watermark(), raft.log_end());
    if end < committed {
        return Err(format!("the metadata log ends at {end}, and is committed up to {committed}"));
    }
    let image = parts.controller.image();
    if !parts.config.current().node().is_broker {
        return Ok("in sync with the metadata log".to_owned());
    } else if image.broker(node).is_none_or(|own| own.fenced) {
        return Err("the broker is fenced".to_owned());
    }
    let is_online = |topic: &str, number| parts.partitions.get(topic, number).is_ok();
    partitions(&image, node, is_online, if with_names { MAX_NAMES } else { 0 })
}

fn partitions(
    image: &ClusterImage,
    node: BrokerId,
    is_online: impl Fn(&str, i32) -> bool,
    max_names: usize,
) -> Result<String, String> {
    let (mut own, mut missing, mut arriving, mut lines) = (0, 0, 0, String::new());
    for topic in image.topics.values() {
        for (number, partition) in (0..).zip(&topic.partitions) {
            if !partition.replicas.contains(&node) {
                continue;
            }
            // No acknowledgement depends on that replica yet, and its copy can take hours.
            if partition.adding_replicas.contains(&node) && !partition.isr.contains(&node) {
                arriving += 1;
                continue;
            }
            own += 1;
            if let Some(problem) = problem(partition, node, is_online(&topic.name, number)) {
                missing += 1;
                if missing <= max_names {
                    let _ = write!(lines, "\n{}-{number}: {problem}", topic.name);
                }
            }
        }
    }
    match (missing, arriving) {
        (0, 0) => Ok(format!("in sync in {own} partitions")),
        (0, _) => Ok(format!("in sync in {own} partitions; a reassignment adds {arriving} more")),
        _ => Err(format!("not in sync in {missing} of {own} partitions{lines}")),
    }
}

fn problem(
    partition: &PartitionRegistration,
    node: BrokerId,
    is_online: bool,
) -> Option<&'static str> {
    if partition.leader.is_none() {
        Some("no leader")
    } else if !is_online {
        Some("its log is not open on this broker")
    } else if !partition.isr.contains(&node) {
        Some("not in the ISR")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::partition_record::PartitionRecord;
    use ottla_protocol::messages::topic_record::TopicRecord;
    use ottla_types::{Offset, TopicId};

    use super::*;

    /// Replicas, ISR, adding replicas and leader.
    type Partition = (&'static [i32], &'static [i32], &'static [i32], i32);

    /// The result for broker 1, whose log of partition 4 is offline.
    fn check(all: &[Partition], max_names: usize) -> Result<String, String> {
        let (mut image, topic_id) = (ClusterImage::empty("c"), TopicId::from_u128(7));
        let topic = TopicRecord { name: "t".into(), topic_id, ..Default::default() };
        image.replay(Offset::ZERO, &topic.into()).unwrap();
        for (partition_id, (replicas, isr, adding, leader)) in (0..).zip(all) {
            let partition = PartitionRecord {
                partition_id,
                topic_id,
                replicas: replicas.to_vec(),
                isr: isr.to_vec(),
                adding_replicas: adding.to_vec(),
                leader: *leader,
                ..Default::default()
            };
            image.replay(Offset::ZERO, &partition.into()).unwrap();
        }
        partitions(&image, BrokerId(1), |_, number| number != 4, max_names)
    }

    #[test]
    fn a_broker_is_in_sync_if_each_of_its_partitions_has_a_leader_and_has_it_in_the_isr() {
        let all: [Partition; 6] = [
            (&[1, 2], &[1], &[], 1),
            (&[2, 3], &[], &[], -1),
            (&[2, 1], &[2], &[1], 2),
            (&[2, 1], &[2], &[], 2),
            (&[2, 1], &[2, 1], &[], 2),
            (&[1, 2], &[1], &[], -1),
        ];
        assert_eq!(check(&all[..2], 9).unwrap(), "in sync in 1 partitions");
        let reassigned = "in sync in 1 partitions; a reassignment adds 1 more";
        assert_eq!(check(&all[..3], 9).unwrap(), reassigned);
        let expected = "not in sync in 3 of 4 partitions\nt-3: not in the ISR\n\
                        t-4: its log is not open on this broker\nt-5: no leader";
        assert_eq!(check(&all, 9).unwrap_err(), expected);
        assert_eq!(check(&all, 0).unwrap_err(), "not in sync in 3 of 4 partitions");
    }
}
