//! Replaces the ranges of files in a fetch response by message sets.

use std::io;
use std::sync::Arc;

use ottla_broker::down_conversions::ConversionPermit;
use ottla_broker::error_code::down_conversion_error;
use ottla_protocol::messages::fetch_request::FetchRequest;
use ottla_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use ottla_protocol::{ErrorCode, Records, Region, Str};
use ottla_records::down_conversion::{Converted, DownConversionError, DownConverter};
use ottla_system::sys::hash::HashMap;
use ottla_types::Offset;
use tracing::{debug, warn};

/// Maximum size of the messages in a response while memory is short: as much as every connection
/// may use to send a file.
pub const SMALL_RESPONSE_BYTES: usize = 64 << 10;

/// Where the partitions of a request are read.
pub struct Positions(HashMap<(Str, i32), Position>);

struct Position {
    /// Its place among all partitions of the request.
    rank: usize,
    /// The fetch offset, or a later one if there is no message in between.
    offset: Offset,
    max_bytes: usize,
}

impl Positions {
    /// Those that the client has requested.
    pub fn of(request: &FetchRequest) -> Self {
        let parts = request
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |part| (&topic.topic, part)));
        let positions = parts.enumerate().map(|(rank, (topic, part))| {
            let max_bytes = usize::try_from(part.partition_max_bytes).unwrap_or(0);
            let position = Position { rank, offset: Offset(part.fetch_offset), max_bytes };
            ((topic.clone(), part.partition), position)
        });
        Self(positions.collect())
    }

    /// The offset from which a partition is read.
    pub fn offset(&self, topic: &Str, partition: i32) -> Option<Offset> {
        self.0.get(&(topic.clone(), partition)).map(|position| position.offset)
    }

    /// Sorts topics and partitions as in the request.
    pub fn restore_order(&self, response: &mut FetchResponse) {
        let rank = |topic: &Str, part: &PartitionData| {
            self.0.get(&(topic.clone(), part.partition_index)).map(|position| position.rank)
        };
        for topic in &mut response.responses {
            topic.partitions.sort_by_cached_key(|part| rank(&topic.topic, part));
        }
        response
            .responses
            .sort_by_cached_key(|topic| rank(&topic.topic, topic.partitions.first()?));
    }
}

/// What a conversion has achieved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The response can be sent.
    Done,
    /// It must be read again: positions have advanced before its first message, if it has any.
    Skipped,
    /// It has no messages, because memory is short.
    NoMemory,
}

/// True if there is something to convert.
pub fn has_records(response: &FetchResponse) -> bool {
    let mut parts = response.responses.iter().flat_map(|topic| &topic.partitions);
    parts.any(|part| part.records.as_ref().is_some_and(|records| !records.is_empty()))
}

/// The conversion of one response.
pub struct Conversion {
    /// The format that the client reads.
    pub magic: i8,
    /// Maximum size of all messages.
    pub max_bytes: usize,
    /// Held by the thread that converts, also if the client disconnects meanwhile.
    pub permit: ConversionPermit,
}

impl Conversion {
    /// Converts the partitions in the order of the response. Waits for the disk.
    pub fn run(self, response: &mut FetchResponse, positions: &mut Positions) -> Progress {
        let is_short = self.permit.is_memory_short();
        let max_bytes =
            if is_short { self.max_bytes.min(SMALL_RESPONSE_BYTES) } else { self.max_bytes };
        let mut converter = DownConverter::new(self.magic, max_bytes, !is_short);
        let mut sets = Vec::new();
        let mut has_skipped = false;
        for topic in &mut response.responses {
            for part in &mut topic.partitions {
                let stored = part.records.replace(Records::default());
                let position = positions.0.get_mut(&(topic.topic.clone(), part.partition_index));
                let (Some(Records::Regions(regions)), Some(position), false) =
                    (stored, position, converter.is_full())
                else {
                    continue;
                };
                let name = (&*topic.topic, part.partition_index);
                match convert_partition(&mut converter, name, &regions, position) {
                    // The client would not learn of the skip, so the earlier partition would get
                    // no further for as long as this one has messages.
                    Ok(Converted::Messages(_)) if has_skipped && sets.is_empty() => {
                        return Progress::Skipped;
                    }
                    Ok(Converted::Messages(range)) => sets.push((part, range)),
                    Ok(Converted::NothingBefore(offset)) => {
                        has_skipped |= offset > position.offset;
                        position.offset = offset;
                    }
                    Err(error) => (part.error_code, part.high_watermark) = (error.code(), -1),
                }
            }
        }
        let progress = match (sets.is_empty(), has_skipped, is_short) {
            (true, true, _) => Progress::Skipped,
            (true, false, true) => Progress::NoMemory,
            _ => Progress::Done,
        };
        let file = self.permit.finish(converter.into_bytes());
        for (part, range) in sets {
            let region =
                Region { file: Arc::clone(&file), position: range.start as u64, len: range.len() };
            part.records = Some(Records::Regions(vec![region]));
        }
        progress
    }
}

fn convert_partition(
    converter: &mut DownConverter,
    (topic, partition): (&str, i32),
    regions: &[Region],
    position: &Position,
) -> Result<Converted, ErrorCode> {
    let stored = read(regions).map_err(|error| {
        warn!("Cannot read {topic}-{partition} for a client of an old message format: {error}");
        // The log was truncated, or the disk has failed. These clients know no storage error.
        ErrorCode::NotLeaderOrFollower
    })?;
    let offset = position.offset;
    converter.convert(&stored, offset, position.max_bytes).map_err(|error| {
        let text = format!("Cannot convert {topic}-{partition} at offset {offset}: {error}");
        match error {
            DownConversionError::Corrupt(_) => warn!("{text}"),
            _ => debug!("{text}"),
        }
        down_conversion_error(&error)
    })
}

fn read(regions: &[Region]) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for region in regions {
        let start = bytes.len();
        bytes.resize(start + region.len, 0);
        if region.file.read_at(&mut bytes[start..], region.position)? < region.len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(bytes)
}
