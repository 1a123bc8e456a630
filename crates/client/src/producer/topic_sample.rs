//! Reads a topic's newest records and its configs, to learn how its other producers write.
//!
//! The round trips use the producer's own connections, and overlap with its request for an id.

use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResponse;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_records::record::Record;
use ottla_types::{SortedMap, TopicPartition};

use super::growth::configs_request;
use super::{Key, Producer, REPORT_DELAY};
use crate::fetch::{Fetched, Position};
use crate::lanes::Call;
use crate::link::{Reply, decode};
use crate::offsets::{LOG_LOOKUPS, as_log_offsets, read_lookups};
use crate::{ClientError, check};

/// The sample has at most this many offsets of each partition.
const OFFSETS: i64 = 100;
/// This much time passes before a sample is taken again.
const PAUSE: Duration = Duration::from_millis(200);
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
#[derive(Default)]
pub struct SampleGaps {
    /// A partition could not be read, for example for lack of permission.
    pub is_unreadable: bool,
    /// The sample's size has left out recent records.
    pub is_cut: bool,
    /// A partition could not be read for this reason, which may pass.
    pub outage: Option<ClientError>,
}

impl SampleGaps {
    fn add(&mut self, error: ClientError) {
        self.is_unreadable = true;
        // A leader may not know a topic that was just created.
        let is_late = matches!(
            error.code(),
            Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::RequestTimedOut)
        );
        if is_late || error.may_pass() || matches!(error, ClientError::TimedOut(_)) {
            self.outage = Some(error);
        }
    }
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

    /// Tells the user why the caller waits for the topic's keys. Returns false instead if the wait is still short.
    pub fn report_wait_for_keys(&mut self, waited: Duration, reason: &str) -> bool {
        if waited >= REPORT_DELAY {
            let line = format!("Waiting to read the recent keys of {}: {reason}", self.topic);
            self.session.client.report(&line);
        }
        waited >= REPORT_DELAY
    }

    /// Asks for the topic's leaders again, and waits a moment, before another sample is taken.
    pub fn await_leaders(&mut self) -> Result<(), ClientError> {
        self.session.refresh_metadata();
        let end = self.session.now() + PAUSE;
        while self.session.now() < end {
            self.advance(end.saturating_sub(self.session.now()), false)?;
        }
        Ok(())
    }

    /// Passes recent records and their partitions to `take`. Each leader has `request.timeout.ms`.
    pub fn recent_records(
        &mut self,
        size: SampleSize,
        take: &mut dyn FnMut(&Record<'_>, i32),
    ) -> Result<SampleGaps, ClientError> {
        let mut starts = SortedMap::new();
        let (mut count, mut gaps) = (0, SampleGaps::default());
        let timeout = self.settings().request_timeout;
        for (leader, mut partitions) in self.recent_offsets(size, &mut gaps)? {
            gaps.is_cut |= partitions.len() > size.partitions;
            partitions.truncate(size.partitions);
            starts.extend(partitions.iter().map(|it| (it.partition, it.fetch_offset)));
            let topic =
                FetchTopic { topic: (*self.topic).into(), partitions, ..Default::default() };
            let request =
                FetchRequest { max_bytes: size.bytes, topics: vec![topic], ..Default::default() };
            let call = Call::new(Key::Sample(count), FETCH, timeout);
            self.session.send(self.session.nearest_lane(leader), leader, call, move |_| request);
            count += 1;
        }
        let mut responses = Vec::new();
        for reply in self.await_sample(count)? {
            match decode::<FetchResponse>(reply) {
                Ok(response) => responses.push(response),
                Err(error) => gaps.add(error),
            }
        }
        for data in responses.into_iter().flat_map(|it| it.responses).flat_map(|it| it.partitions) {
            let partition = data.partition_index;
            let Some(start) = starts.remove(&partition) else { continue };
            let name = TopicPartition::new(&*self.topic, partition);
            let end = data.high_watermark;
            let fetched = check(data.error_code, None)
                .and_then(|()| Fetched::new(name, Position::at(start), data));
            let read = fetched.and_then(|fetched| {
                gaps.is_cut |= fetched.as_ref().is_none_or(|it| it.end.offset < end);
                let Some(mut fetched) = fetched else { return Ok(()) };
                fetched.read(|record, _| {
                    take(record, partition);
                    Ok(true)
                })
            });
            if let Err(error) = read {
                gaps.add(error);
            }
        }
        gaps.is_unreadable |= !starts.is_empty();
        Ok(gaps)
    }

    /// Returns where to fetch, for each leader whose partitions have records.
    fn recent_offsets(
        &mut self,
        size: SampleSize,
        gaps: &mut SampleGaps,
    ) -> Result<Vec<(i32, Vec<FetchPartition>)>, ClientError> {
        let mut by_leader = SortedMap::<i32, Vec<TopicPartition>>::new();
        for partition in 0..self.partition_count() {
            if let Some(leader) = self.session.metadata.leader(&self.topic, partition) {
                let name = TopicPartition::new(&*self.topic, partition);
                by_leader.entry(leader.id).or_default().push(name);
            } else {
                gaps.add(ErrorCode::LeaderNotAvailable.into());
            }
        }
        let (all_lookups, mut count) = (LOG_LOOKUPS, 0);
        let (lookups, timeout) = (&all_lookups[..2], self.settings().request_timeout);
        for (&leader, names) in &by_leader {
            if self.early_connections.insert(leader) {
                self.session.connect_to_leader(leader, timeout);
            }
            for lookup in lookups {
                let request = lookup.request(names);
                let call = Call::new(Key::Sample(count), i16::MAX, timeout);
                self.session
                    .send(self.session.nearest_lane(leader), leader, call, move |_| request);
                count += 1;
            }
        }
        let mut replies = self.await_sample(count)?.into_iter();
        let mut wanted = Vec::new();
        for led in by_leader {
            let (leader, own) = (led.0, replies.by_ref().take(lookups.len()).collect());
            let asked = led.1.len();
            let found = read_lookups(&[led], lookups.len(), own);
            let Ok(found) = found.map_err(|error| gaps.add(error)) else { continue };
            gaps.is_unreadable |= found.len() < asked;
            let mut partitions = Vec::new();
            for (name, log) in as_log_offsets(found) {
                if let Ok(log) = log.map_err(|error| gaps.add(error))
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
