//! Wakes transactional producers of librdkafka that hang in `send_offsets_to_transaction`.
//!
//! That call sends AddOffsetsToTxn to the transaction coordinator, and then TxnOffsetCommit to the group's
//! coordinator, which it takes from a cache. When all its brokers are down, librdkafka 2.16 and 2.17 drop
//! them and bootstrap again, but leave the dropped broker in that cache. The call then waits for a
//! connection that nothing opens. It looks for the coordinator again only when another connection of the
//! client opens or closes, and after a restart all of them may be open already.
//!
//! So while the announced offsets have not arrived, the connection that announced them has a short idle
//! timeout. A broker may close an idle connection at any time, and the transaction survives that.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use ottla_network::ConnectionInfo;
use ottla_system::sys::hash::HashMap;
use ottla_types::ProducerId;
use parking_lot::Mutex;

/// The broker waits for the offsets of at most this many producers. Usually each takes a millisecond.
const MAX_PRODUCERS: usize = 1000;

/// The producers that have added a group to their transaction, and have not sent its offsets yet.
#[derive(Debug, Default)]
pub struct AnnouncedOffsets(Mutex<HashMap<ProducerId, Weak<AtomicBool>>>);

impl AnnouncedOffsets {
    /// Notes a successful AddOffsetsToTxn. Call it only if this broker will learn that the offsets have arrived.
    pub fn announce(&self, producer: ProducerId, connection: &ConnectionInfo) {
        if !connection.is_librdkafka() {
            return;
        }
        let mut all = self.0.lock();
        if all.len() == MAX_PRODUCERS {
            all.retain(|_, owes_request| owes_request.strong_count() > 0);
        }
        if all.len() < MAX_PRODUCERS {
            let owes_request = connection.owes_request.get_or_init(Arc::default);
            owes_request.store(true, Ordering::Relaxed);
            all.insert(producer, Arc::downgrade(owes_request));
        }
    }

    /// Notes a TxnOffsetCommit, its verification by another broker, or an EndTxn, whatever the result.
    pub fn arrive(&self, producer: ProducerId) {
        let announced = self.0.lock().remove(&producer);
        if let Some(owes_request) = announced.and_then(|it| it.upgrade()) {
            owes_request.store(false, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_network::{ClientSoftware, ListenerInfo};
    use ottla_protocol::apis::ListenerKind;
    use ottla_security::Principal;

    use super::*;

    fn connect(software: &str) -> ConnectionInfo {
        let listener = Arc::new(ListenerInfo { name: "A".into(), kind: ListenerKind::Broker });
        let peer = ([127, 0, 0, 1], 1).into();
        let connection = ConnectionInfo::new(listener, Principal::ANONYMOUS, peer);
        let software = ClientSoftware { name: software.into(), version: "2.16.0".into() };
        connection.software.set(software).unwrap();
        connection
    }

    #[test]
    fn only_librdkafka_owes_its_offsets_and_only_until_they_arrive() {
        let offsets = AnnouncedOffsets::default();
        let [java, librdkafka] = ["apache-kafka-java", "librdkafka"].map(connect);
        offsets.announce(ProducerId(1), &java);
        offsets.announce(ProducerId(2), &librdkafka);
        offsets.arrive(ProducerId(3));
        assert!(!java.owes_request() && librdkafka.owes_request());
        offsets.arrive(ProducerId(2));
        assert!(!librdkafka.owes_request());
    }

    #[test]
    fn closed_connections_make_room_at_the_limit() {
        let offsets = AnnouncedOffsets::default();
        let [first, second] = ["librdkafka"; 2].map(connect);
        (0..MAX_PRODUCERS as i64).for_each(|id| offsets.announce(ProducerId(id), &first));
        offsets.announce(ProducerId(-2), &second);
        assert!(!second.owes_request());
        drop(first);
        offsets.announce(ProducerId(-2), &second);
        assert!(second.owes_request());
    }
}
