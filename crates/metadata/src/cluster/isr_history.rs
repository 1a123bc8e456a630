//! What has happened to a partition since each of its replicas left the ISR. `[P]`
//!
//! Kafka's records tell that, but its state of a partition does not: a replica is dropped from the
//! eligible ones as soon as its broker returns from a crash. An election after a loss must still know
//! which replicas were last in sync, so each node derives it from the records, whoever wrote them.
//!
//! A snapshot keeps it in a tagged field of `PartitionRecord`, which Kafka and earlier releases ignore.
//! The field has six bytes for each replica: the broker id, the size of the ISR, and 1 after an unclean
//! election. After a snapshot without it, nothing is known of the replicas that had left before.
//!
//! Kafka's records call each election after a crash of all replicas unclean. An empty tagged field, in
//! AlterPartition and then in `PartitionChangeRecord`, says that the comparison has found the leader
//! complete. A node that ignores it only keeps more data.

use bytes::Bytes;
use ottla_protocol::RawTaggedField;
use ottla_types::BrokerId;

const TAG: u32 = 10_000;
const COMPLETE_TAG: u32 = 10_020;
/// The size of the ISR for a replica of which it is not known when it left.
const UNKNOWN_SIZE: u8 = u8::MAX;

/// The tagged fields of an election whose leader is known to have all committed records, or is not.
pub fn election_fields(is_complete: bool) -> Vec<RawTaggedField> {
    Vec::from_iter(is_complete.then(|| RawTaggedField { tag: COMPLETE_TAG, data: Bytes::new() }))
}

/// Reads [`election_fields`].
pub fn elects_complete_log(fields: &[RawTaggedField]) -> bool {
    fields.iter().any(|field| field.tag == COMPLETE_TAG && field.data.is_empty())
}

/// It is empty while all replicas are in sync.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IsrHistory(Box<[Absence]>);

/// The time since a replica left the ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Absence {
    broker: BrokerId,
    largest_isr: u8,
    had_unclean_election: bool,
}

/// One change of a partition.
pub(super) struct IsrStep<'a> {
    pub(super) replicas: &'a [BrokerId],
    pub(super) isr_before: &'a [BrokerId],
    pub(super) isr: &'a [BrokerId],
    /// It elects a leader that is not known to have all acknowledged records.
    pub(super) is_unclean: bool,
}

impl IsrHistory {
    /// True if the ISR has been too small to commit a record ever since this replica left it.
    pub(super) fn missed_no_commit(&self, broker: BrokerId, min_in_sync: usize) -> bool {
        self.of(broker).is_some_and(|absence| usize::from(absence.largest_isr) < min_in_sync)
    }

    /// True if this replica can have acknowledged records that the leader lacks.
    pub fn missed_unclean_election(&self, broker: BrokerId) -> bool {
        self.of(broker).is_some_and(|absence| absence.had_unclean_election)
    }

    fn of(&self, broker: BrokerId) -> Option<Absence> {
        self.0.iter().find(|absence| absence.broker == broker).copied()
    }

    pub(super) fn after(&self, step: &IsrStep<'_>) -> Self {
        // A sole replica is compared with none, and a single node's snapshots stay as Kafka's.
        if step.replicas.len() < 2 {
            return Self::default();
        }
        let isr_size = u8::try_from(step.isr.len()).unwrap_or(UNKNOWN_SIZE);
        let mut absences = Vec::new();
        for &broker in step.replicas.iter().filter(|broker| !step.isr.contains(broker)) {
            let largest_isr = if step.isr_before.contains(&broker) { 0 } else { UNKNOWN_SIZE };
            let new = Absence { broker, largest_isr, had_unclean_election: false };
            let mut absence = self.of(broker).unwrap_or(new);
            absence.largest_isr = absence.largest_isr.max(isr_size);
            absence.had_unclean_election |= step.is_unclean;
            absences.push(absence);
        }
        Self(absences.into())
    }

    pub(super) fn encode(&self) -> Option<RawTaggedField> {
        let mut data = Vec::new();
        for absence in &self.0 {
            data.extend(absence.broker.0.to_be_bytes());
            data.extend([absence.largest_isr, u8::from(absence.had_unclean_election)]);
        }
        (!data.is_empty()).then(|| RawTaggedField { tag: TAG, data: data.into() })
    }

    /// A field of another length is somebody else's, and tells nothing.
    pub(super) fn decode(fields: &[RawTaggedField]) -> Self {
        let field = fields.iter().find(|field| field.tag == TAG);
        let Some((entries, [])) = field.map(|field| field.data.as_chunks::<6>()) else {
            return Self::default();
        };
        let absences = entries.iter().map(|&[id @ .., largest_isr, unclean]| Absence {
            broker: BrokerId(i32::from_be_bytes(id)),
            largest_isr,
            had_unclean_election: unclean != 0,
        });
        Self(absences.collect())
    }
}

#[cfg(test)]
mod tests {
    use ottla_system::sys::random::Random;

    use super::*;

    const REPLICAS: [BrokerId; 4] = [BrokerId(1), BrokerId(2), BrokerId(3), BrokerId(4)];

    /// The model commits a record whenever the ISR is large enough.
    #[test]
    fn it_knows_what_each_replica_has_missed_also_after_a_snapshot() {
        for seed in 0..200 {
            let random = Random::from_seed(seed);
            let min_in_sync = 1 + random.below(3) as usize;
            let mut history = IsrHistory::default();
            let mut isr_before = REPLICAS.to_vec();
            let mut missed_commit = [false; 4];
            let mut missed_election = [false; 4];
            for _ in 0..20 {
                let isr: Vec<_> = REPLICAS.into_iter().filter(|_| random.below(3) == 0).collect();
                let is_unclean = random.below(5) == 0;
                let step =
                    IsrStep { replicas: &REPLICAS, isr_before: &isr_before, isr: &isr, is_unclean };
                history = IsrHistory::decode(history.after(&step).encode().as_slice());
                for (at, broker) in REPLICAS.into_iter().enumerate() {
                    let is_out = !isr.contains(&broker);
                    missed_commit[at] = is_out && (missed_commit[at] || isr.len() >= min_in_sync);
                    missed_election[at] = is_out && (missed_election[at] || is_unclean);
                    let is_complete = history.missed_no_commit(broker, min_in_sync);
                    assert_eq!(is_complete, is_out && !missed_commit[at], "seed {seed}");
                    assert_eq!(history.missed_unclean_election(broker), missed_election[at]);
                }
                isr_before = isr;
            }
        }
    }

    #[test]
    fn a_replica_that_was_never_seen_in_sync_does_not_count() {
        let step = IsrStep {
            replicas: &REPLICAS,
            isr_before: &REPLICAS[..1],
            isr: &[],
            is_unclean: false,
        };
        let history = IsrHistory::default().after(&step);
        assert_eq!(REPLICAS.map(|id| history.missed_no_commit(id, 4)), [true, false, false, false]);
    }

    #[test]
    fn a_field_of_another_length_is_ignored() {
        for len in [1, 5, 7, 16] {
            let field = RawTaggedField { tag: TAG, data: vec![1; len].into() };
            assert_eq!(IsrHistory::decode(&[field]), IsrHistory::default());
        }
    }
}
