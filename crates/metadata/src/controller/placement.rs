//! Placement of new replicas. `[P]`
//!
//! Replicas are distributed over the racks in turn, where each partition starts one rack after the
//! previous one, and over the brokers of a rack in turn. A fenced broker is used only when its rack
//! has no others left for the partition, and never for the first replica. After as many partitions
//! as there are unfenced brokers, the order is shuffled, so that not the same brokers always share
//! partitions.

use std::sync::Arc;

use ottla_system::sys::random::Random;
use ottla_types::{BrokerId, Sort as _, SortedMap};

/// A broker that can have replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsableBroker {
    /// Its `node.id`.
    pub id: BrokerId,
    /// Its `broker.rack`.
    pub rack: Option<Arc<str>>,
    /// Fenced brokers are used only if there are no others.
    pub fenced: bool,
}

/// Why replicas cannot be placed, with Kafka's messages.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    /// The replication factor is not positive.
    #[error("Invalid replication factor {0}: the replication factor must be positive.")]
    NotPositive(i16),
    /// No broker could lead.
    #[error("All brokers are currently fenced, or have all their log directories cordoned.")]
    NoneUsable,
    /// There are more replicas than brokers.
    #[error(
        "The target replication factor of {wanted} cannot be reached because only {brokers} \
         broker(s) are registered or some brokers have all their log directories cordoned."
    )]
    TooFewBrokers {
        /// Number of replicas.
        wanted: i16,
        /// Number of brokers.
        brokers: usize,
    },
}

/// Chooses the replicas of `partitions` new partitions. The first one is the leader.
pub fn place(
    random: &Random,
    brokers: &[UsableBroker],
    partitions: usize,
    replication_factor: i16,
) -> Result<Vec<Vec<BrokerId>>, PlacementError> {
    let wanted = usize::try_from(replication_factor).unwrap_or(0);
    if wanted == 0 {
        return Err(PlacementError::NotPositive(replication_factor));
    }
    if brokers.iter().all(|broker| broker.fenced) {
        return Err(PlacementError::NoneUsable);
    }
    if wanted > brokers.len() {
        let brokers = brokers.len();
        return Err(PlacementError::TooFewBrokers { wanted: replication_factor, brokers });
    }
    let mut racks = Racks::new(random, brokers);
    Ok((0..partitions).map(|_| racks.place(random, wanted)).collect())
}

/// Brokers in one rack with the same state, used in turn.
#[derive(Default)]
struct Circle {
    brokers: Vec<BrokerId>,
    /// The first broker for this partition.
    start: usize,
    /// Number of brokers that this partition uses.
    taken: usize,
}

impl Circle {
    fn next(&mut self) -> Option<BrokerId> {
        if self.taken == self.brokers.len() {
            return None;
        }
        let at = (self.start + self.taken) % self.brokers.len();
        self.taken += 1;
        self.brokers.get(at).copied()
    }

    /// Prepares for the next partition.
    fn turn(&mut self) {
        self.taken = 0;
        self.start = (self.start + 1) % self.brokers.len().max(1);
    }
}

#[derive(Default)]
struct Rack {
    unfenced: Circle,
    fenced: Circle,
}

struct Racks {
    racks: Vec<Rack>,
    /// The first rack for the next partition.
    start: usize,
    unfenced_brokers: usize,
    /// Number of partitions since the last shuffle.
    placed: usize,
}

impl Racks {
    fn new(random: &Random, brokers: &[UsableBroker]) -> Self {
        let mut racks: SortedMap<Option<&str>, Rack> = SortedMap::new();
        for broker in brokers {
            let rack = racks.entry(broker.rack.as_deref()).or_default();
            let circle = if broker.fenced { &mut rack.fenced } else { &mut rack.unfenced };
            circle.brokers.push(broker.id);
        }
        let mut racks: Vec<Rack> = racks.into_values().collect();
        for rack in &mut racks {
            for circle in [&mut rack.unfenced, &mut rack.fenced] {
                circle.brokers.order();
                circle.start = below(random, circle.brokers.len());
            }
        }
        let start = below(random, racks.len());
        let unfenced_brokers = brokers.iter().filter(|broker| !broker.fenced).count();
        Self { racks, start, unfenced_brokers, placed: 0 }
    }

    /// Places one partition. `place` has checked that there are enough brokers and that one is
    /// unfenced.
    fn place(&mut self, random: &Random, wanted: usize) -> Vec<BrokerId> {
        if self.placed == self.unfenced_brokers && self.unfenced_brokers > 1 {
            self.shuffle(random);
            self.placed = 0;
        }
        let count = self.racks.len();
        let mut replicas = Vec::with_capacity(wanted);
        let mut first_rack = None;
        for step in 0..count {
            let at = (self.start + step) % count;
            if let Some(first) = self.racks.get_mut(at).and_then(|rack| rack.unfenced.next()) {
                replicas.push(first);
                first_rack = Some(at);
                break;
            }
        }
        let mut at = self.start;
        while replicas.len() < wanted {
            // The rack of the first replica is skipped once.
            if first_rack == Some(at) {
                first_rack = None;
            } else if let Some(rack) = self.racks.get_mut(at) {
                replicas.extend(rack.unfenced.next().or_else(|| rack.fenced.next()));
            }
            at = (at + 1) % count;
        }
        self.placed += 1;
        self.start = (self.start + 1) % count;
        for rack in &mut self.racks {
            rack.unfenced.turn();
            rack.fenced.turn();
        }
        replicas
    }

    fn shuffle(&mut self, random: &Random) {
        shuffle(random, &mut self.racks);
        for rack in &mut self.racks {
            shuffle(random, &mut rack.unfenced.brokers);
            shuffle(random, &mut rack.fenced.brokers);
        }
    }
}

fn below(random: &Random, end: usize) -> usize {
    let end = u64::try_from(end).unwrap_or(u64::MAX);
    usize::try_from(random.below(end)).unwrap_or(0)
}

fn shuffle<T>(random: &Random, items: &mut [T]) {
    for last in (1..items.len()).rev() {
        items.swap(last, below(random, last + 1));
    }
}

#[cfg(test)]
mod tests {
    use ottla_types::{SortedMap, SortedSet};

    use super::*;

    fn broker(id: i32, rack: Option<&str>, fenced: bool) -> UsableBroker {
        UsableBroker { id: BrokerId(id), rack: rack.map(Arc::from), fenced }
    }

    #[test]
    fn replicas_are_on_different_brokers_and_fenced_ones_do_not_lead() {
        let brokers: Vec<_> = (0..7)
            .map(|id| broker(id, [None, Some("a"), Some("b")][id as usize % 3], id % 3 == 2))
            .collect();
        for seed in 0..50 {
            let placed = place(&Random::from_seed(seed), &brokers, 40, 5).unwrap();
            for replicas in placed {
                let distinct: SortedSet<_> = replicas.iter().collect();
                assert_eq!((replicas.len(), distinct.len()), (5, 5));
                assert!(replicas.first().unwrap().0 % 3 != 2);
            }
        }
    }

    #[test]
    fn replicas_are_spread_over_racks_and_brokers() {
        let racks = ["a", "b", "c"];
        let brokers: Vec<_> =
            (0..9).map(|id| broker(id, Some(racks[id as usize / 3]), false)).collect();
        let placed = place(&Random::from_seed(7), &brokers, 9, 3).unwrap();
        let mut count = SortedMap::new();
        for replicas in &placed {
            let racks: SortedSet<_> = replicas.iter().map(|id| id.0 / 3).collect();
            assert_eq!(racks.len(), 3);
            for id in replicas {
                *count.entry(id.0).or_insert(0) += 1;
            }
        }
        assert_eq!(count.into_values().collect::<SortedSet<_>>(), SortedSet::from([3]));
    }

    #[test]
    fn errors_have_kafkas_messages() {
        let random = Random::from_seed(1);
        let fenced = [broker(1, None, true)];
        assert_eq!(place(&random, &fenced, 1, 1), Err(PlacementError::NoneUsable));
        let one = [broker(1, None, false)];
        let too_few = place(&random, &one, 1, 3).unwrap_err();
        assert_eq!(
            too_few.to_string(),
            "The target replication factor of 3 cannot be reached because only 1 broker(s) are \
             registered or some brokers have all their log directories cordoned."
        );
        assert_eq!(place(&random, &one, 3, 1).unwrap(), vec![vec![BrokerId(1)]; 3]);
    }
}
