//! Finds the offsets at which `ottla consume` and `ottla export` begin and end.

use std::collections::VecDeque;
use std::io::Write;

use crate::Failure;
use crate::client::consumer::{Consumer, FetchSettings, Reset, Source};
use crate::client::offsets::{EARLIEST, LATEST, list_visible_offsets};
use crate::client::{Client, ClientError};
use crate::types::{SortedMap, TopicPartition};

pub type Offsets = SortedMap<TopicPartition, i64>;

/// The offsets that partitions had when the command began.
pub struct Bounds {
    starts: Offsets,
    /// With `read_committed`, an open transaction is the end.
    pub ends: Offsets,
}

/// The offset for a time in each partition. It is an error if one is missing.
fn offsets_at(
    client: &mut Client,
    names: &[TopicPartition],
    time: i64,
    read_committed: bool,
) -> Result<Offsets, Failure> {
    let wanted = names.iter().map(|name| (name.clone(), time)).collect();
    let mut found = list_visible_offsets(client, &wanted, read_committed)?;
    let mut offsets = Offsets::new();
    for name in names {
        let offset = found.remove(name).unwrap_or(Err(ClientError::NotKafka));
        let offset = offset.map_err(|it| Failure::Told(format!("Cannot read {name}: {it}")))?;
        offsets.insert(name.clone(), offset);
    }
    Ok(offsets)
}

impl Bounds {
    /// Warns of records that an open transaction holds back.
    pub fn look_up(
        client: &mut Client,
        names: &[TopicPartition],
        read_committed: bool,
        err: &mut dyn Write,
    ) -> Result<Self, Failure> {
        let starts = offsets_at(client, names, EARLIEST, false)?;
        let written = offsets_at(client, names, LATEST, false)?;
        if !read_committed {
            return Ok(Self { starts, ends: written });
        }
        let ends = offsets_at(client, names, LATEST, true)?;
        for (name, end) in ends.iter().filter(|(name, end)| **end < written[*name]) {
            let _ =
                writeln!(err, "Warning: an open transaction holds back {name} from offset {end}.");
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
            return Err(Failure::Told(format!(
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
        let names = Vec::from_iter(self.ends.keys().cloned());
        let mut offsets = offsets_at(client, &names, millis, false)?;
        for (name, offset) in offsets.iter_mut().filter(|(_, offset)| **offset < 0) {
            *offset = self.ends[name];
        }
        Ok(offsets)
    }

    /// Where the last `count` records of each partition begin. Markers, aborted transactions and
    /// compaction leave offsets without records, so it reads backwards in windows that double.
    pub fn last(
        &self,
        client: &Client,
        source: Source,
        settings: &FetchSettings,
        count: u32,
    ) -> Result<Offsets, ClientError> {
        let own = FetchSettings { reset: Reset::Earliest, ..settings.clone() };
        let mut reader = Consumer::new(client.fork(), source, own, None)?;
        self.last_with(&mut reader, settings.read_committed, count)
    }

    /// The same with a consumer that exists.
    pub fn last_with(
        &self,
        reader: &mut Consumer,
        read_committed: bool,
        count: u32,
    ) -> Result<Offsets, ClientError> {
        let mut offsets = self.ends.clone();
        for (name, first) in &mut offsets {
            let mut missing = count as usize;
            let mut window = i64::from(count);
            let mut end = *first;
            while missing > 0 && end > self.starts[name] {
                let start = end.saturating_sub(window).max(self.starts[name]);
                let mut found = VecDeque::new();
                let mut next = start;
                while next < end {
                    let mut fetched = reader.fetch_at(name, next, read_committed)?;
                    fetched.stop_at(end);
                    fetched.read(|record, _| {
                        if found.len() == missing {
                            found.pop_front();
                        }
                        found.push_back(record.offset.0);
                        Ok::<_, ClientError>(true)
                    })?;
                    next = fetched.end.offset;
                }
                *first = found.front().copied().unwrap_or(*first);
                missing -= found.len();
                window = window.saturating_mul(2);
                end = start;
            }
        }
        Ok(offsets)
    }
}
