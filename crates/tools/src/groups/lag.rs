//! The lag of consumer groups, also in partitions in which they have not committed an offset.

use std::fmt;

use ottla_client::groups::Committed;
use ottla_client::leaders::by_topic;
use ottla_client::offsets::{LogOffsets, log_offsets};
use ottla_client::{Client, ClientError};
use ottla_operations::groups::progress::{Lag, Progress};
use ottla_types::{SortedMap, SortedSet, TopicPartition};

/// The offsets of each partition, by topic. They are `None` if its leader has not reported them.
#[derive(Default)]
pub struct TopicLogs(SortedMap<String, SortedMap<i32, Option<LogOffsets>>>);

impl TopicLogs {
    /// Looks up all partitions of the topics to which these belong.
    pub fn look_up<'n>(
        client: &mut Client,
        names: impl IntoIterator<Item = &'n TopicPartition>,
    ) -> Result<Self, ClientError> {
        let topics = Vec::from_iter(by_topic(names).into_keys());
        let (mut logs, mut online) = (Self::default(), SortedSet::new());
        if topics.is_empty() {
            return Ok(logs);
        }
        for topic in client.retry(|client| client.metadata(Some(&topics)))?.topics {
            for partition in &topic.partitions {
                let topic = topic.name.as_deref().unwrap_or_default();
                let name = TopicPartition::new(topic, partition.partition_index);
                logs.insert(&name, None);
                if partition.leader_id >= 0 {
                    online.insert(name);
                }
            }
        }
        for (name, log) in log_offsets(client, &online, false)? {
            logs.insert(&name, log.ok());
        }
        Ok(logs)
    }

    fn insert(&mut self, name: &TopicPartition, log: Option<LogOffsets>) {
        self.0.entry(name.topic.to_string()).or_default().insert(name.partition, log);
    }

    /// Returns the offsets of a partition, if they are known.
    pub fn get(&self, name: &TopicPartition) -> Option<LogOffsets> {
        *self.0.get(&*name.topic)?.get(&name.partition)?
    }

    /// Returns the other partitions of the topics in `known`, unless they are certain to be empty. A
    /// group that has never committed there may have all their records before it.
    pub fn others(&self, known: &SortedSet<TopicPartition>) -> Vec<TopicPartition> {
        let mut others = Vec::new();
        for topic in by_topic(known).into_keys() {
            for (index, log) in self.0.get(topic).into_iter().flatten() {
                let name = TopicPartition::new(topic, *index);
                if !known.contains(&name) && log.is_none_or(|log| log.end > log.start) {
                    others.push(name);
                }
            }
        }
        others
    }

    /// Returns a group's lag in the topics in which it has offsets or `assigned` partitions. It is
    /// `None` if there are no such topics, or if the offsets of a partition are unknown.
    pub fn total_lag(
        &self,
        committed: &SortedMap<TopicPartition, Committed>,
        assigned: &[TopicPartition],
    ) -> Option<TotalLag> {
        let known = SortedSet::from_iter(committed.keys().chain(assigned).cloned());
        let mut total = TotalLag { offsets: 0, is_exact: true };
        for name in known.iter().chain(&self.others(&known)) {
            let progress = committed.get(name).map(|it| Progress::Committed(it.offset));
            let lag = Lag::of(progress, self.get(name).map(|log| log.start..log.end))?;
            total.offsets = total.offsets.saturating_add(lag.offsets);
            total.is_exact &= lag.is_exact;
        }
        (!known.is_empty()).then_some(total)
    }
}

/// The sum of a group's lags.
#[derive(Clone, Copy, Debug)]
pub struct TotalLag {
    pub offsets: i64,
    /// False if it counts a whole partition because the group has no offset there.
    pub is_exact: bool,
}

impl fmt::Display for TotalLag {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{}", if self.is_exact { "" } else { "≤" }, self.offsets)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_without_a_commit_makes_the_lag_an_upper_bound() {
        let name = |index| TopicPartition::new("t", index);
        let mut logs = TopicLogs::default();
        for (index, start, end) in [(0, 0, 5), (1, 2, 9), (2, 4, 4)] {
            logs.insert(&name(index), Some(LogOffsets { start, end, high_watermark: end }));
        }
        let shown = |logs: &TopicLogs, offsets: &[i64], assigned: &[TopicPartition]| {
            let committed = offsets.iter().map(|it| Committed { offset: *it, leader_epoch: None });
            let committed = (0..).map(name).zip(committed).collect();
            logs.total_lag(&committed, assigned).map_or_default(|it| it.to_string())
        };
        assert_eq!(shown(&logs, &[5], &[]), "≤7");
        assert_eq!(shown(&logs, &[9, 8], &[]), "1");
        assert_eq!(shown(&logs, &[], &[name(0)]), "≤12");
        assert_eq!(shown(&logs, &[], &[]), "");
        logs.insert(&name(3), None);
        assert_eq!(shown(&logs, &[5, 9], &[]), "");
    }
}
