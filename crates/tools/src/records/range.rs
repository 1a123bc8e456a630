//! Finds the offsets at which `ottla consume` begins and ends, and the records between them that it wants.

use std::ops::Range;

use ottla_client::consumer::{
    CatchUp, FetchSettings, OpenTransactions, RangeReader, Reset, TailSearch,
};
use ottla_client::leaders::{Results, by_topic};
use ottla_client::offsets::{LogOffsets, list_offsets, log_offsets};
use ottla_client::{Client, ClientError};
use ottla_records::record::Record;
use ottla_system::sys::clock::wall_now;
use ottla_types::{SortedMap, TopicPartition};

use crate::{Console, Failure};

pub type Offsets = SortedMap<TopicPartition, i64>;

/// It is an error if the partition's result is missing.
pub fn result_of<T: Copy>(results: &Results<T>, name: &TopicPartition) -> Result<T, String> {
    let result = results.get(name).cloned().unwrap_or(Err(ClientError::MissingResult));
    result.map_err(|error| format!("Cannot read {name}: {error}"))
}

/// A `Selection` holds the options that say which part of each partition is read.
#[derive(Clone, Copy)]
pub struct Selection {
    pub offset: Option<i64>,
    pub until_offset: Option<i64>,
    pub since: Option<i64>,
    pub until: Option<i64>,
    pub last: Option<u32>,
    pub stops_at_end: bool,
}

impl Selection {
    /// Returns true if an option names the start, so that `auto.offset.reset` does not.
    pub fn seeks(&self) -> bool {
        self.offset.or(self.since).is_some() || self.last.is_some()
    }

    /// Refuses options that leave no room for a record, whatever the topic holds.
    pub fn check(&self, starts_at_end: bool) -> Result<(), Failure> {
        let reason = if self.offsets().is_empty() {
            "--until-offset must be greater than the first offset, because reading stops before it"
        } else if self.until.is_some_and(|until| until <= self.since.unwrap_or(0)) {
            "--until must be later than --since, as in --since 2h --until 1h"
        } else if self.stops_at_end && (starts_at_end || self.last == Some(0)) {
            "reading would both start and stop at the end of the topic"
        } else {
            return Ok(());
        };
        Err(Failure::Usage(format!("the range cannot hold a record: {reason}")))
    }

    fn offsets(&self) -> Range<i64> {
        self.offset.unwrap_or(0)..self.until_offset.unwrap_or(i64::MAX)
    }

    fn has_time(&self, millis: i64) -> bool {
        self.since.is_none_or(|since| millis >= since)
            && self.until.is_none_or(|until| millis < until)
    }
}

/// A `Window` tests each record against a [`Selection`]. Offsets alone cannot stand for a range of times,
/// because producers set the timestamps, in any order.
pub struct Window {
    selection: Selection,
    /// This is the number of records that each partition has had in the window.
    counts: SortedMap<TopicPartition, u64>,
}

impl Window {
    /// Returns `None` if every record that is fetched is wanted.
    pub fn new(selection: Selection) -> Option<Self> {
        let is_bounded = selection.seeks() || selection.until.or(selection.until_offset).is_some();
        is_bounded.then(|| Self { selection, counts: SortedMap::new() })
    }

    /// Returns true, and counts the record, if it is in the window.
    pub fn admits(&mut self, name: &TopicPartition, record: &Record<'_>) -> bool {
        let is_inside = self.selection.offsets().contains(&record.offset.0)
            && self.selection.has_time(record.timestamp.0);
        if is_inside {
            *self.counts.entry(name.clone()).or_default() += 1;
        }
        is_inside
    }

    /// Returns true if no record has been in the window.
    pub fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }

    /// Returns true if the partition has given all the records that `--last` asks for.
    pub fn is_full(&self, name: &TopicPartition) -> bool {
        let count = self.counts.get(name).copied().unwrap_or(0);
        self.selection.last.is_some_and(|last| count >= last.into())
    }
}

/// A `Plan` says where each partition is read, given the offsets that it had when the command began.
pub struct Plan {
    selection: Selection,
    logs: SortedMap<TopicPartition, LogOffsets>,
    transactions: OpenTransactions,
    /// Reading begins at these offsets.
    pub starts: Offsets,
    /// With `--stop-at-end`, reading stops before these offsets.
    pub ends: Offsets,
    /// These sentences name records that are missing from the output if it is read to its end.
    pub gaps_at_end: Vec<String>,
}

impl Plan {
    /// Looks up the partitions' offsets. The plan then covers each partition from its first record.
    pub fn look_up(
        client: &mut Client,
        names: &[TopicPartition],
        selection: Selection,
        read_committed: bool,
    ) -> Result<Self, Failure> {
        let mut found = log_offsets(client, &names.iter().cloned().collect(), read_committed)?;
        let limit = selection.offsets().end;
        let transactions = match selection.stops_at_end {
            true => OpenTransactions::wait(client, &mut found, limit)?,
            false => OpenTransactions::default(),
        };
        let (mut logs, mut starts, mut ends) = (SortedMap::new(), Offsets::new(), Offsets::new());
        for name in names {
            let log = result_of(&found, name).map_err(Failure::Message)?;
            logs.insert(name.clone(), log);
            starts.insert(name.clone(), log.start);
            ends.insert(name.clone(), log.end.min(limit).max(log.start));
        }
        Ok(Self { selection, logs, transactions, starts, ends, gaps_at_end: Vec::new() })
    }

    /// Moves the starts to where the options say, or else to where `auto.offset.reset` says.
    pub fn start_alone(
        &mut self,
        client: &mut Client,
        settings: &FetchSettings,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let Selection { offset, since, last, until_offset, .. } = self.selection;
        if let Some(until) = until_offset
            && self.logs.values().all(|log| log.start >= until)
        {
            return Err(Failure::Message(format!(
                "The records before offset {until} have been deleted."
            )));
        }
        self.starts = match settings.reset {
            _ if let Some(offset) = offset => self.at(offset, console)?,
            _ if let Some(millis) = since => self.since(client, millis)?,
            _ if let Some(count) = last => self.last(client, settings, count)?,
            Reset::Earliest => return Ok(()),
            Reset::Latest => self.ends.clone(),
            Reset::ByDuration(millis) => self.since(client, (wall_now().0 - millis).max(0))?,
            Reset::None => {
                return Err(Failure::Usage("auto.offset.reset=none needs an --offset".into()));
            }
        };
        Ok(())
    }

    /// Moves the starts to a group's committed offsets, and reports those that the partitions do not have.
    pub fn start_in_group(
        &mut self,
        client: &mut Client,
        settings: &FetchSettings,
        committed: &Offsets,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        for (name, start) in &mut self.starts {
            let log = self.logs[name];
            match committed.get(name).copied() {
                Some(offset) if offset < log.start => console.gap(&deleted(name, offset, log)),
                Some(offset) if offset > written_end(log) => console.gap(&format!(
                    "{name} ends at offset {}, before the group's committed offset {offset}.",
                    written_end(log)
                )),
                Some(offset) => *start = offset,
                None if settings.reset == Reset::Latest => *start = log.end,
                None => {}
            }
        }
        if let Some(millis) = self.selection.until {
            self.end_before_time(client, settings, millis)?;
        }
        let is_past = self.starts.iter().all(|(name, start)| *start >= self.ends[name]);
        if is_past && self.selection.until.or(self.selection.until_offset).is_some() {
            console.note("The group has no unread record in this range.");
        }
        Ok(())
    }

    /// Looks for committed records that an open transaction hides. A command that waits for new records
    /// gets them later, so it only says what it is waiting for.
    pub fn check_transactions(
        &mut self,
        client: &mut Client,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let mut readings = Vec::new();
        for (name, log) in self.logs.iter().filter(|(_, log)| log.end < log.high_watermark) {
            if !self.selection.stops_at_end {
                console.note(&format!(
                    "The records of {name} from offset {} on follow when its open transaction has ended.",
                    log.end
                ));
            }
            let first = self.starts[name].max(self.selection.offsets().start);
            readings.push((name.clone(), *log, first));
        }
        let gaps = self.transactions.gaps(client, readings, &|it| self.selection.has_time(it.0))?;
        self.gaps_at_end.extend(gaps.into_values());
        Ok(())
    }

    /// Returns the first offset that each partition had.
    pub fn log_starts(&self) -> Offsets {
        self.logs.iter().map(|(name, log)| (name.clone(), log.start)).collect()
    }

    /// Says how far beyond its end each partition may be read, to get the new values of compacted keys.
    pub fn catch_ups(&self) -> SortedMap<TopicPartition, CatchUp> {
        let Selection { last, until, .. } = self.selection;
        let takes_newer_records = last.is_none() && until.is_none_or(|it| it > wall_now().0);
        let catch_up = |(name, log): (&TopicPartition, &LogOffsets)| {
            let end = self.ends[name];
            let may_move = takes_newer_records && end == log.end;
            let limit = if may_move { self.selection.offsets().end } else { end };
            (name.clone(), CatchUp::limited(log.end, limit))
        };
        self.logs.iter().map(catch_up).collect()
    }

    /// Returns that offset, or the nearest one that each partition has.
    fn at(&self, offset: i64, console: &mut Console<'_>) -> Result<Offsets, Failure> {
        let end = self.logs.values().map(|log| written_end(*log)).max();
        if let Some(end) = end.filter(|end| *end < offset) {
            return Err(Failure::Message(format!(
                "Offset {offset} is after the end, which is {end}."
            )));
        }
        let mut starts = Offsets::new();
        for (name, log) in &self.logs {
            // Only in a range of offsets does 0 stand for a particular record.
            let means_start = offset == 0 && self.selection.until_offset.is_none();
            if offset < log.start && !means_start {
                let advice = "`--offset start` begins with the oldest record.";
                console.gap(&format!("{} {advice}", deleted(name, offset, *log)));
            }
            starts.insert(name.clone(), offset.min(log.end).max(log.start));
        }
        Ok(starts)
    }

    /// Returns the first record from that time on, or else the end.
    fn since(&self, client: &mut Client, millis: i64) -> Result<Offsets, Failure> {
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

    fn reader(
        &self,
        client: &mut Client,
        settings: &FetchSettings,
    ) -> Result<RangeReader, ClientError> {
        let topics = by_topic(self.ends.keys()).into_keys().map(str::to_owned).collect();
        RangeReader::new(client, topics, FetchSettings { reset: Reset::Earliest, ..*settings })
    }

    /// Returns where the last `count` records of each partition begin.
    fn last(
        &self,
        client: &mut Client,
        settings: &FetchSettings,
        count: u32,
    ) -> Result<Offsets, ClientError> {
        let mut reader = self.reader(client, settings)?;
        let tails = self.ends.iter().map(|(name, end)| {
            let search = TailSearch::new(self.starts[name]..*end, count);
            (name.clone(), search.before(self.selection.until))
        });
        let found = reader.find_tails(tails.collect())?;
        reader.close(client);
        found.into_iter().map(|(name, offset)| Ok((name, offset?))).collect()
    }

    /// Ends each partition at its first record from that time on. A group cannot go on to the older records
    /// behind that one, because it would commit past it, so they are a gap.
    fn end_before_time(
        &mut self,
        client: &mut Client,
        settings: &FetchSettings,
        millis: i64,
    ) -> Result<(), Failure> {
        let candidates = self.since(client, millis)?;
        let mut reader = self.reader(client, settings)?;
        for (name, first) in candidates {
            reader.add(name.clone(), first.max(self.starts[&name])..self.ends[&name]);
        }
        while let Some((name, fetched)) = reader.next()? {
            let Some(end) = self.ends.get_mut(&name) else { continue };
            let mut has_older_record = false;
            fetched?.read(|record, _| {
                if record.timestamp.0 >= millis {
                    *end = record.offset.0.min(*end);
                } else {
                    has_older_record = record.offset.0 > *end;
                }
                Ok::<_, ClientError>(!has_older_record)
            })?;
            if has_older_record {
                self.gaps_at_end.push(format!(
                    "The group stops at offset {end} of {name}, which is not before --until, but \
                     older records follow it. Without --group, they are printed too."
                ));
                reader.cancel(&name);
            }
        }
        reader.close(client);
        Ok(())
    }
}

/// Returns the offset after the last record, whether it is committed or not.
fn written_end(log: LogOffsets) -> i64 {
    log.end.max(log.high_watermark)
}

fn deleted(name: &TopicPartition, offset: i64, log: LogOffsets) -> String {
    format!("{name} no longer has offsets {offset} to {}.", log.start - 1)
}
