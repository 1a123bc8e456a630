//! Finds the offsets at which `ottla consume` begins and ends.

use std::io::Write;

use ottla_client::consumer::{FetchSettings, RangeReader, Reset, TailSearch};
use ottla_client::leaders::{Results, by_topic};
use ottla_client::offsets::{LogOffsets, list_offsets, log_offsets};
use ottla_client::{Client, ClientError};
use ottla_types::{SortedMap, TopicPartition};

use crate::Failure;

pub type Offsets = SortedMap<TopicPartition, i64>;

/// The offsets that partitions had when the command began.
pub struct Bounds {
    pub starts: Offsets,
    /// With `read_committed`, an open transaction is the end.
    pub ends: Offsets,
}

/// It is an error if the partition's result is missing.
pub fn result_of<T: Copy>(results: &Results<T>, name: &TopicPartition) -> Result<T, String> {
    let result = results.get(name).cloned().unwrap_or(Err(ClientError::MissingResult));
    result.map_err(|error| format!("Cannot read {name}: {error}"))
}

pub fn warn_of_open_transaction(name: &TopicPartition, log: LogOffsets, err: &mut dyn Write) {
    let LogOffsets { end, high_watermark, .. } = log;
    if end < high_watermark {
        let _ = writeln!(err, "Warning: an open transaction holds back {name} from offset {end}.");
    }
}

impl Bounds {
    /// Warns of records that an open transaction holds back.
    pub fn look_up(
        client: &mut Client,
        names: &[TopicPartition],
        read_committed: bool,
        err: &mut dyn Write,
    ) -> Result<Self, Failure> {
        let logs = log_offsets(client, &names.iter().cloned().collect(), read_committed)?;
        let (mut starts, mut ends) = (Offsets::new(), Offsets::new());
        for name in names {
            let log = result_of(&logs, name).map_err(Failure::Message)?;
            warn_of_open_transaction(name, log, err);
            starts.insert(name.clone(), log.start);
            ends.insert(name.clone(), log.end);
        }
        Ok(Self { starts, ends })
    }

    /// Warns of offsets that their partitions do not have.
    pub fn check(&self, name: &TopicPartition, offset: i64, err: &mut dyn Write) {
        let (Some(start), Some(end)) = (self.starts.get(name), self.ends.get(name)) else { return };
        if offset < *start {
            let _ =
                writeln!(err, "Warning: {name} no longer has offsets {offset} to {}.", start - 1);
        } else if offset > *end {
            let _ = writeln!(err, "Warning: {name} ends at offset {end}, before {offset}.");
        }
    }

    /// That offset, or the nearest one that each partition has.
    pub fn at(&self, offset: i64, err: &mut dyn Write) -> Result<Offsets, Failure> {
        if let Some(end) = self.ends.values().max().filter(|end| **end < offset) {
            return Err(Failure::Message(format!(
                "Offset {offset} is after the end, which is {end}."
            )));
        }
        self.ends.keys().for_each(|name| self.check(name, offset, err));
        Ok(self.nearest(offset))
    }

    pub fn nearest(&self, offset: i64) -> Offsets {
        let all = self.ends.iter();
        all.map(|(name, end)| (name.clone(), offset.min(*end).max(self.starts[name]))).collect()
    }

    /// The first record from that time on, or else the end.
    pub fn since(&self, client: &mut Client, millis: i64) -> Result<Offsets, Failure> {
        let wanted = self.ends.keys().map(|name| (name.clone(), millis)).collect();
        let found = list_offsets(client, &wanted)?;
        let mut offsets = self.ends.clone();
        for (name, offset) in &mut offsets {
            if let first @ 0.. = result_of(&found, name).map_err(Failure::Message)? {
                *offset = first;
            }
        }
        Ok(offsets)
    }

    /// Where the last `count` records of each partition begin.
    pub fn last(
        &self,
        client: &mut Client,
        settings: &FetchSettings,
        count: u32,
    ) -> Result<Offsets, ClientError> {
        let topics = by_topic(self.ends.keys()).into_keys().map(str::to_owned).collect();
        let own = FetchSettings { reset: Reset::Earliest, ..settings.clone() };
        let mut reader = RangeReader::new(client, topics, own)?;
        let ends = self.ends.iter();
        let tails =
            ends.map(|(name, end)| (name.clone(), TailSearch::new(self.starts[name]..*end, count)));
        let found = reader.find_tails(tails.collect())?;
        reader.close(client);
        found.into_iter().map(|(name, offset)| Ok((name, offset?))).collect()
    }
}
