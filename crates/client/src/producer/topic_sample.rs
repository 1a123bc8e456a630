//! Reads a topic's newest records and its configs, to learn how its other producers write.
//!
//! The round trips use the producer's own connections, and overlap with its request for an id.

use std::time::Duration;

use ottla_protocol::messages::describe_configs_response::DescribeConfigsResponse;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_records::record::Record;
use ottla_types::{SortedMap, TopicPartition};

use super::growth::configs_request;
use super::{Key, Producer};
use crate::fetch::{Fetched, Position};
use crate::lanes::Call;
use crate::link::{Reply, decode};
use crate::offsets::{LOG_LOOKUPS, as_log_offsets, read_lookups};
use crate::{ClientError, check};

/// The sample has at most this many offsets of each partition.
const OFFSETS: i64 = 100;
/// A leader that stands still for this long is left out.
const TIMEOUT: Duration = Duration::from_secs(5);
/// This is the newest version of Fetch that identifies topics by name.
const FETCH: i16 = 12;

/// How much one leader contributes to a sample.
#[derive(Clone, Copy)]
pub struct SampleSize {
    /// It returns records of at most this many partitions.
    pub partitions: usize,
    /// It returns about this many bytes for each partition.
    pub partition_bytes: i32,
    /// It returns about this many bytes for all of them.
    pub bytes: i32,
}

/// What a sample lacks.
#[derive(Clone, Copy)]
pub struct SampleGaps {
    /// A partition could not be read, for example for lack of permission.
    pub is_unreadable: bool,
    /// The sample's size has left out recent records.
    pub is_cut: bool,
}

impl<T> Producer<T> {
    /// Returns the topic's configs, or the error with which a broker has refused to show them.
    pub fn topic_configs(&mut self) -> Result<SortedMap<String, String>, ClientError> {
        let request = configs_request(&self.topic, None);
        self.session.send_to_any(Key::Sample(0), move |_| request);
        let mut configs = SortedMap::new();
        for reply in self.await_sample(1)? {
            for result in decode::<DescribeConfigsResponse>(reply)?.results {
                check(result.error_code, result.error_message.as_ref())?;
                let entries = result.configs.into_iter();
                configs.extend(
                    entries.filter_map(|it| Some((it.name.to_string(), it.value?.to_string()))),
                );
            }
        }
        Ok(configs)
    }

    /// Passes recent records and their partitions to `take`.
    pub fn recent_records(
        &mut self,
        size: SampleSize,
        take: &mut dyn FnMut(&Record<'_>, i32),
    ) -> Result<SampleGaps, ClientError> {
        let mut starts = SortedMap::new();
        let (mut count, mut answered) = (0, 0);
        let mut is_cut = false;
        for (leader, mut partitions) in self.recent_offsets(size, &mut answered)? {
            is_cut |= partitions.len() > size.partitions;
            partitions.truncate(size.partitions);
            starts.extend(partitions.iter().map(|it| (it.partition, it.fetch_offset)));
            let topic =
                FetchTopic { topic: (*self.topic).into(), partitions, ..Default::default() };
            let request =
                FetchRequest { max_bytes: size.bytes, topics: vec![topic], ..Default::default() };
            let call = Call::new(Key::Sample(count), FETCH, TIMEOUT);
            self.session.send(self.session.nearest_lane(leader), leader, call, move |_| request);
            count += 1;
        }
        let replies = self.await_sample(count)?.into_iter();
        let responses = replies.filter_map(|reply| decode::<FetchResponse>(reply).ok());
        for data in responses.flat_map(|it| it.responses).flat_map(|it| it.partitions) {
            let partition = data.partition_index;
            let Some(start) = starts.remove(&partition) else { continue };
            let name = TopicPartition::new(&*self.topic, partition);
            let end = data.high_watermark;
            let fetched = check(data.error_code, None)
                .and_then(|()| Fetched::new(name, Position::at(start), data));
            let read = fetched.and_then(|fetched| {
                is_cut |= fetched.as_ref().is_none_or(|it| it.end.offset < end);
                let Some(mut fetched) = fetched else { return Ok(()) };
                fetched.read(|record, _| {
                    take(record, partition);
                    Ok(true)
                })
            });
            answered -= i32::from(read.is_err());
        }
        let is_unreadable = !starts.is_empty() || answered < self.partition_count();
        Ok(SampleGaps { is_unreadable, is_cut })
    }

    /// Returns where to fetch, for each leader whose partitions have records. `answered` counts the
    /// partitions whose offsets are known.
    fn recent_offsets(
        &mut self,
        size: SampleSize,
        answered: &mut i32,
    ) -> Result<Vec<(i32, Vec<FetchPartition>)>, ClientError> {
        let mut by_leader = SortedMap::<i32, Vec<TopicPartition>>::new();
        for partition in 0..self.partition_count() {
            if let Some(leader) = self.session.metadata.leader(&self.topic, partition) {
                let name = TopicPartition::new(&*self.topic, partition);
                by_leader.entry(leader.id).or_default().push(name);
            }
        }
        let (all_lookups, mut count) = (LOG_LOOKUPS, 0);
        let lookups = &all_lookups[..2];
        for (&leader, names) in &by_leader {
            if self.early_connections.insert(leader) {
                self.session.connect_to_leader(leader, TIMEOUT);
            }
            for lookup in lookups {
                let request = lookup.request(names);
                let call = Call::new(Key::Sample(count), i16::MAX, TIMEOUT);
                self.session
                    .send(self.session.nearest_lane(leader), leader, call, move |_| request);
                count += 1;
            }
        }
        let mut replies = self.await_sample(count)?.into_iter();
        let mut wanted = Vec::new();
        for led in by_leader {
            let (leader, own) = (led.0, replies.by_ref().take(lookups.len()).collect());
            let Ok(found) = read_lookups(&[led], lookups.len(), own) else { continue };
            let mut partitions = Vec::new();
            for (name, log) in as_log_offsets(found) {
                *answered += i32::from(log.is_ok());
                if let Ok(log) = log
                    && log.start < log.end
                {
                    partitions.push(FetchPartition {
                        partition: name.partition,
                        fetch_offset: log.start.max(log.end.saturating_sub(OFFSETS)),
                        partition_max_bytes: size.partition_bytes,
                        ..Default::default()
                    });
                }
            }
            if !partitions.is_empty() {
                wanted.push((leader, partitions));
            }
        }
        Ok(wanted)
    }

    /// Returns the replies to so many requests, in the order of the requests.
    fn await_sample(&mut self, count: usize) -> Result<Vec<Reply>, ClientError> {
        self.wait_until(|it| it.sample_replies.len() == count || it.is_stopping())?;
        if self.is_stopping() {
            return Err(ClientError::Stopped);
        }
        Ok(std::mem::take(&mut self.sample_replies).into_iter().map(|(_, reply)| reply).collect())
    }
}
