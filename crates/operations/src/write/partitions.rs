//! Chooses the partition of each record. The first of these that applies is used:
//!
//! 1. the partition of the options, or one that the record names and that nobody has merely copied;
//! 2. the partition that a dead letter has left, or the one of a copy that can keep it;
//! 3. the producer's partitioner, if the user has named one;
//! 4. the rules for keys in [`ottla_formats::placement`].

use ottla_client::partitioner::KeyHash;
use ottla_client::producer::{NewRecord, Partitioner};
use ottla_formats::dead_letters::origins;
use ottla_formats::placement::{CopyPlacement, CopySource, KeyRule, MAX_PARTITIONS, place_copies};

use super::{Choice, InputRecord, OwnPartitions, Problem, Producer, Result, WritePlan};

/// The decision about the records that are copies.
#[derive(Default)]
pub(super) struct Copies {
    pub placement: Option<CopyPlacement>,
    /// This is `None` until the plan is asked to decide.
    pub is_whole: Option<bool>,
    pub keys_change: bool,
    /// The target has a custom partitioner, and does not know one of the keys.
    has_new_key: bool,
    /// The decision rests on this many keys.
    known_keys: usize,
}

/// Where a record goes, as far as the record alone says.
#[derive(Clone, Copy)]
enum Destination {
    Chosen(i32),
    DeadLetter(i32),
    Copied(i32),
    None,
}

impl WritePlan<'_> {
    fn destination(&mut self, producer: &Producer, input: &InputRecord<'_>) -> Destination {
        let own = match (self.options.partition, input.partition) {
            (Some(partition), _) => return Destination::Chosen(partition),
            (None, Some(own)) => own,
            (None, None) => return Destination::None,
        };
        match self.options.own_partitions {
            OwnPartitions::Ignored => Destination::Copied(own),
            OwnPartitions::Automatic if input.is_copy => self
                .original_partition(producer, input)
                .map_or(Destination::Copied(own), Destination::DeadLetter),
            _ => Destination::Chosen(own),
        }
    }

    /// Returns the partition that a dead letter has left, if that was one of this topic. A topic with the
    /// same name in another cluster is another topic.
    fn original_partition(&mut self, producer: &Producer, input: &InputRecord<'_>) -> Option<i32> {
        let mut all = origins(&input.record.headers).into_iter();
        let origin = all.find(|it| it.topic == self.topic.name && !self.topic.is_new)?;
        let shares_cluster = match &self.options.source {
            Some(source) => source.shares_cluster,
            None => self.own_source_count(producer.client()).is_some(),
        };
        origin.partition.filter(|it| shares_cluster && *it < producer.partition_count())
    }

    pub(super) fn check_partition(
        &mut self,
        producer: &mut Producer,
        input: &InputRecord<'_>,
        record: &NewRecord<'_>,
    ) -> Result<()> {
        match self.destination(producer, input) {
            Destination::Chosen(_) if self.options.partition.is_some() => {}
            Destination::Chosen(partition) => self.topic.expect_partition(producer, partition)?,
            Destination::DeadLetter(_) => self.findings.choose(Choice::OriginalPartitions),
            Destination::Copied(partition) => {
                let ignores = self.options.own_partitions == OwnPartitions::Ignored;
                if partition < 0 && !ignores {
                    return self.topic.expect_partition(producer, partition);
                }
                let keys = &mut self.options.survey.keys;
                keys.add(record.key, partition.max(0), input.timestamp.map(|it| it.0));
                self.copies.has_new_key |= self.is_guess(producer, record.key)?;
            }
            Destination::None
                if self.options.deletes_keys && self.is_guess(producer, record.key)? =>
            {
                if !self.topic.may_be_compacted(producer)? {
                    self.refuse_new_key()?;
                }
            }
            Destination::None => {
                _ = self.partition_by_key(producer, record.key, KeyHash::Murmur2)?
            }
        }
        Ok(())
    }

    pub(super) fn partition(
        &mut self,
        producer: &mut Producer,
        input: &InputRecord<'_>,
        key: Option<&[u8]>,
    ) -> Result<Option<i32>> {
        let own = match self.destination(producer, input) {
            Destination::Chosen(partition) | Destination::DeadLetter(partition) => {
                return Ok(Some(partition));
            }
            Destination::None => return self.partition_by_key(producer, key, KeyHash::Murmur2),
            Destination::Copied(own) => own,
        };
        let count = self.topic.count(producer);
        match (key, self.copies.placement) {
            (None, _) if self.options.own_partitions == OwnPartitions::Ignored => Ok(None),
            // Records without a key keep their order within a partition of the source.
            (None, _) => Ok(own.checked_rem(count)),
            (Some(_), Some(CopyPlacement::Hashed(hash))) => {
                self.partition_by_key(producer, key, hash)
            }
            // The key's recent records win, unless either side has keys in several partitions anyway.
            (Some(key), _)
                if self.asks_topic(producer) && !self.options.survey.keys.has_split_key =>
            {
                let keys = &self.topic.recent_keys(producer)?.keys;
                match keys.partition(key, count, KeyHash::Murmur2) {
                    (recent, KeyRule::RecentRecord) if recent != own && !keys.has_split_key() => {
                        self.findings.choose(Choice::RecentPartition);
                        Ok(Some(recent))
                    }
                    _ => self.topic.expect_partition(producer, own).map(|()| Some(own)),
                }
            }
            (Some(_), _) => self.topic.expect_partition(producer, own).map(|()| Some(own)),
        }
    }

    /// Returns true if the topic's keys decide, and do not tell where this one belongs.
    pub(super) fn is_guess(&mut self, producer: &mut Producer, key: Option<&[u8]>) -> Result<bool> {
        let Some(key) = key.filter(|_| self.asks_topic(producer)) else { return Ok(false) };
        let keys = &self.topic.recent_keys(producer)?.keys;
        Ok(keys.is_custom() && keys.is_new(key))
    }

    fn asks_topic(&self, producer: &Producer) -> bool {
        producer.settings().partitioner == Partitioner::Default
            && (self.topic.is_new || producer.partition_count() > 1)
    }

    fn partition_by_key(
        &mut self,
        producer: &mut Producer,
        key: Option<&[u8]>,
        fallback: KeyHash,
    ) -> Result<Option<i32>> {
        let Some(key) = key.filter(|_| producer.settings().partitioner == Partitioner::Default)
        else {
            return Ok(None);
        };
        if !self.asks_topic(producer) {
            return Ok(Some(0));
        }
        let count = self.topic.count(producer);
        let recent = self.topic.recent_keys(producer)?;
        let (partition, rule) = recent.keys.partition(key, count, fallback);
        match rule {
            KeyRule::TopicHash(hash) if hash != fallback => {
                self.findings.choose(Choice::TopicHash(hash))
            }
            KeyRule::RecentRecord if partition != fallback.partition(key, count) => {
                self.findings.choose(Choice::RecentPartition);
            }
            KeyRule::Fallback(KeyHash::Murmur2) if recent.is_partial => {
                self.findings.choose(Choice::UnreadKeys);
            }
            KeyRule::Guess(_) => self.refuse_new_key()?,
            _ => {}
        }
        Ok(Some(partition))
    }

    fn refuse_new_key(&mut self) -> Result<()> {
        self.findings.refuse(Problem::CustomPartitioner, || {
            format!(
                "the recent keys of {} fit no known hash, so the partition of a new key is unknown",
                self.topic.name
            )
        })
    }

    /// Decides again when the keys of a stream have doubled, and fails if the first decision was wrong.
    pub(super) fn review_copies(&mut self, producer: &mut Producer) -> Result<()> {
        let keys = &self.options.survey.keys;
        let is_due = keys.len() > 2 * self.copies.known_keys
            || self.copies.placement.is_none()
            || self.copies.placement == Some(CopyPlacement::Keep)
                && self.topic.is_new
                && keys.least_count() > self.topic.wanted_count;
        if is_due && (self.copies.is_whole != Some(true) || self.copies.placement.is_none()) {
            return self.decide_copies(producer);
        }
        self.check_moved_keys()
    }

    pub(super) fn decide_copies(&mut self, producer: &mut Producer) -> Result<()> {
        let has_copies =
            self.options.source.is_some() || self.options.survey.keys.highest.is_some();
        if !has_copies || self.options.partition.is_some() {
            return Ok(());
        }
        let target_hash = self.target_hash(producer)?;
        let placement = self.choose_placement(producer, target_hash)?;
        // The target's hash is right whatever the input has begun with, so keys may turn to it at any time.
        let earlier = self.copies.placement.filter(|_| self.copies.known_keys > 0);
        let earlier = earlier.filter(|it| target_hash.is_none() || *it != CopyPlacement::Keep);
        if target_hash.is_none() && earlier.is_some_and(|it| it != placement) {
            self.findings.refuse(Problem::SplitKeys, || {
                "the keys are placed in another way than the start of the input has suggested"
                    .into()
            })?;
        }
        self.copies.placement = earlier.or(Some(placement));
        self.copies.known_keys = self.options.survey.keys.len();
        let count = self.topic.count(producer);
        if let CopyPlacement::Hashed(hash) = placement
            && self.asks_topic(producer)
            && count > 1
            && self.options.source.is_none()
            && !self.options.survey.keys.all_fit(hash, count)
        {
            match self.options.own_partitions {
                OwnPartitions::Ignored if hash == KeyHash::Murmur2 => {}
                _ => self.findings.choose(Choice::MovedCopies(hash)),
            }
        }
        self.check_moved_keys()
    }

    fn needs_topics(&self) -> bool {
        self.options.source.is_some() || self.options.survey.keys.len() > 0
    }

    fn target_hash(&mut self, producer: &mut Producer) -> Result<Option<KeyHash>> {
        if !self.needs_topics() || producer.partition_count() <= 1 {
            return Ok(None);
        }
        // Only a key is worth the wait for a missing leader. The first one makes the plan decide again.
        let recent = match self.asks_topic(producer) && self.options.survey.keys.len() > 0 {
            true => self.topic.recent_keys(producer)?,
            false => self.topic.recent(producer)?,
        };
        Ok(recent.keys.hash())
    }

    fn choose_placement(
        &mut self,
        producer: &mut Producer,
        target_hash: Option<KeyHash>,
    ) -> Result<CopyPlacement> {
        let needs_topics = self.needs_topics();
        let count = match &self.options.source {
            Some(source) => Some(source.partitions),
            None if needs_topics => self.own_source_count(producer.client()),
            None => None,
        };
        let has_partitioner = producer.settings().partitioner != Partitioner::Default;
        let ignores = self.options.own_partitions == OwnPartitions::Ignored;
        let source = CopySource {
            keys: &self.options.survey.keys,
            is_whole: self.copies.is_whole == Some(true),
            count,
            hash: self.options.source.as_ref().and_then(|it| it.hash),
            may_keep: !ignores && !self.copies.keys_change,
            is_export: self.options.source.is_none(),
        };
        if self.topic.is_new && !ignores {
            let wanted =
                if needs_topics { source.likely_count() } else { source.keys.least_count() };
            // No partition is added under keys that have been written.
            let wanted =
                if self.copies.known_keys > 0 { source.keys.least_count() } else { wanted };
            self.topic.expect_partition(
                producer,
                wanted.min(MAX_PARTITIONS.max(source.keys.least_count())) - 1,
            )?;
        }
        if !needs_topics {
            return Ok(CopyPlacement::Keep);
        }
        let (count, least) = (self.topic.count(producer), source.keys.least_count());
        match place_copies(source, target_hash, count) {
            Ok(placement) => Ok(placement),
            Err(_) if has_partitioner => Ok(CopyPlacement::Hashed(KeyHash::Murmur2)),
            Err(_) => {
                let (name, has) =
                    (&self.topic.name, if self.topic.is_new { "gets" } else { "has" });
                self.findings.refuse(Problem::SplitKeys, || {
                    format!(
                        "{name} {has} {count} partitions, but the keys seem to be placed for {}, and by no \
                         known hash. New records of a key may go to another partition than its copies",
                        source.likely_count()
                    )
                })?;
                Ok(if least <= count {
                    CopyPlacement::Keep
                } else {
                    CopyPlacement::Hashed(KeyHash::Murmur2)
                })
            }
        }
    }

    /// Fails if keys leave their partitions, and that changes the order of a key's records or is a guess.
    fn check_moved_keys(&mut self) -> Result<()> {
        if !matches!(self.copies.placement, Some(CopyPlacement::Hashed(_))) {
            return Ok(());
        }
        if self.options.survey.keys.is_out_of_order {
            self.findings.refuse(Problem::KeyOrder, || {
                "a key has records in several partitions of the source, and an older one would \
                 follow a newer one"
                    .into()
            })?;
        }
        if self.copies.has_new_key { self.refuse_new_key() } else { Ok(()) }
    }
}
