//! `kafka-dump-log`: prints the files of a log.

use std::fs::File;
use std::io::{self, BufReader, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use clap::Parser;
use ottla_formats::internal_records::{Decoder, control_record};
use ottla_records::batch::{BatchHeader, BatchView, TimestampType, advance_sequence};
use ottla_records::compression::stored_records;
use ottla_records::record::{Record, Records};
use ottla_storage::log::snapshot;
use ottla_types::SortedMap;

use crate::progress::Progress;
use crate::{Console, Failure, Given, Tool};

/// Prints what segments, indexes and snapshots contain, and checks them. It needs no running
/// broker.
#[derive(Debug, Parser)]
pub struct Options {
    /// The files, separated by commas: .log, .index, .timeindex, .txnindex, .snapshot, .checkpoint.
    #[arg(long, value_name = "FILE,...")]
    files: Option<String>,
    /// Prints records with keys and values.
    #[arg(long)]
    print_data_log: bool,
    /// Prints the records of each batch.
    #[arg(long)]
    deep_iteration: bool,
    /// Checks indexes without printing them.
    #[arg(long)]
    verify_index_only: bool,
    /// Only checks what a broker checks on start.
    #[arg(long)]
    index_sanity_check: bool,
    /// Accepted, without effect: batches of any size are read.
    #[arg(long, value_name = "SIZE")]
    max_message_size: Option<i32>,
    /// Reads only so many bytes of a log.
    #[arg(long, value_name = "SIZE")]
    max_bytes: Option<u64>,
    /// The class that decodes values: StringDecoder, IntegerDecoder or LongDecoder.
    #[arg(long, num_args = 0..=1, default_missing_value = "", value_name = "CLASS")]
    value_decoder_class: Option<String>,
    /// The same for keys.
    #[arg(long, num_args = 0..=1, default_missing_value = "", value_name = "CLASS")]
    key_decoder_class: Option<String>,
    /// Decodes the records of __consumer_offsets.
    #[arg(long)]
    offsets_decoder: bool,
    /// Decodes the records of __transaction_state.
    #[arg(long)]
    transaction_log_decoder: bool,
    /// Decodes the records of the metadata log and its snapshots.
    #[arg(long)]
    cluster_metadata_decoder: bool,
    /// Decodes the records of __remote_log_metadata.
    #[arg(long)]
    remote_log_metadata_decoder: bool,
    /// Decodes the records of __share_group_state.
    #[arg(long)]
    share_group_state_decoder: bool,
    /// Prints only keys and values of records.
    #[arg(long)]
    skip_record_metadata: bool,
}

/// Problems of files, which are printed at the end.
#[derive(Default)]
struct Problems {
    /// Offset in the index, and that in the log.
    index: SortedMap<PathBuf, Vec<(i64, i64)>>,
    /// Timestamp in the index, and that in the log.
    times: SortedMap<PathBuf, Vec<(i64, i64)>>,
    /// Timestamp, and the one before it, which is not lower.
    order: SortedMap<PathBuf, Vec<(i64, i64)>>,
    /// Offset in the time index, and that of the batch.
    missing: SortedMap<PathBuf, Vec<(i64, i64)>>,
    /// Offsets of consecutive records with a gap between them.
    gaps: SortedMap<PathBuf, Vec<(i64, i64)>>,
}

fn note(problems: &mut SortedMap<PathBuf, Vec<(i64, i64)>>, path: &Path, pair: (i64, i64)) {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    problems.entry(path).or_default().push(pair);
}

impl Problems {
    fn print(&self, console: &mut Console<'_>) -> io::Result<()> {
        let mut section = |found: &SortedMap<PathBuf, Vec<(i64, i64)>>, title, a, b| {
            for (path, pairs) in found {
                writeln!(console.err, "{title}{}", path.display())?;
                for (first, second) in pairs {
                    writeln!(console.err, "  {a}{first}{b}{second}")?;
                }
            }
            io::Result::Ok(())
        };
        section(&self.index, "Mismatches in :", "Index offset: ", ", log offset: ")?;
        let title = "Found timestamp mismatch in :";
        section(&self.times, title, "Index timestamp: ", ", log timestamp: ")?;
        let title = "Found out of order timestamp in :";
        section(&self.order, title, "Index timestamp: ", ", Previously indexed timestamp: ")?;
        let title = "The following indexed offsets are not found in :";
        section(&self.missing, title, "Indexed offset: ", ", found log offset: ")?;
        section(&self.gaps, "Non-consecutive offsets in ", "", " is followed by ")
    }
}

impl Tool for Options {
    const WITHOUT_EFFECT: &[&str] = &["max-message-size"];

    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        given.require(&["files"])?;
        let decoder = self.decoder()?;
        let mut problems = Problems::default();
        for name in self.files.as_deref().unwrap_or_default().split(',') {
            writeln!(console.out, "Dumping {name}")?;
            let path = Path::new(name);
            let kind = path.extension().and_then(|kind| kind.to_str()).unwrap_or_default();
            let done = match kind {
                "log" | "checkpoint" | "damaged" => {
                    self.print_log(path, &decoder, &mut problems, console)
                }
                "index" => self.print_index(path, &mut problems, console),
                "timeindex" => self.print_time_index(path, &mut problems, console),
                "snapshot" => print_producers(path, console),
                "txnindex" => print_aborted(path, console),
                _ => Ok(writeln!(console.err, "Ignoring unknown file {name}")?),
            };
            done.map_err(|failure| match failure {
                Failure::Output(error) if error.kind() != io::ErrorKind::BrokenPipe => {
                    Failure::Message(format!("{name}: {error}"))
                }
                other => other,
            })?;
        }
        Ok(problems.print(console)?)
    }
}

impl Options {
    fn decoder(&self) -> Result<Decoder, Failure> {
        Ok(match () {
            () if self.offsets_decoder => Decoder::Groups,
            () if self.transaction_log_decoder => Decoder::Transactions,
            () if self.cluster_metadata_decoder => Decoder::Metadata,
            () if self.remote_log_metadata_decoder => Decoder::RemoteLogMetadata,
            () if self.share_group_state_decoder => Decoder::ShareState,
            () => Decoder::plain(
                self.key_decoder_class.as_deref().unwrap_or_default(),
                self.value_decoder_class.as_deref().unwrap_or_default(),
            )
            .map_err(|class| Failure::Message(format!("Failed to load decoder class {class}")))?,
        })
    }

    fn prints_contents(&self) -> bool {
        self.print_data_log
            || self.offsets_decoder
            || self.transaction_log_decoder
            || self.cluster_metadata_decoder
            || self.remote_log_metadata_decoder
            || self.share_group_state_decoder
            || self.value_decoder_class.is_some()
            || self.key_decoder_class.is_some()
    }

    fn print_log(
        &self,
        path: &Path,
        decoder: &Decoder,
        problems: &mut Problems,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        match stem.split_once('-').map(|(offset, epoch)| (offset.parse(), epoch.parse())) {
            Some((Ok(offset), Ok(epoch))) => {
                let (offset, epoch): (i64, i32) = (offset, epoch);
                writeln!(console.out, "Snapshot end offset: {offset}, epoch: {epoch}")?;
            }
            _ if name == "bootstrap.checkpoint" => {
                writeln!(console.out, "KRaft bootstrap snapshot")?;
            }
            _ => writeln!(console.out, "Log starting offset: {}", start(path)?)?,
        }
        let mut log = Log::open(path, self.max_bytes)?;
        let mut last = -1;
        let mut progress = Progress::beside_output();
        while let Some((position, bytes)) = log.next()? {
            progress.show(format_args!("{name}: {} MiB to go", log.rest >> 20));
            let batch = match BatchView::parse(&bytes) {
                Ok(batch) => batch,
                Err(error) => return Err(Failure::Message(format!("{name}: {error}"))),
            };
            print_batch(&batch, position, console)?;
            if self.deep_iteration || self.prints_contents() {
                let plain = stored_records(&batch).map_err(Failure::Message)?;
                for record in Records::new(batch.header(), &plain) {
                    let record = record.map_err(|error| Failure::Message(error.to_string()))?;
                    if record.offset.0 != last + 1 {
                        note(&mut problems.gaps, path, (last, record.offset.0));
                    }
                    last = record.offset.0;
                    self.print_record(&batch, &record, decoder, console)?;
                }
            }
        }
        if log.rest > 0 && self.max_bytes.is_none() {
            writeln!(console.out, "Found {} invalid bytes at the end of {name}", log.rest)?;
        }
        Ok(())
    }

    fn print_record(
        &self,
        batch: &BatchView<'_>,
        record: &Record<'_>,
        decoder: &Decoder,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let header = batch.header();
        let is_control = header.attributes.is_control();
        let out = &mut *console.out;
        if !self.skip_record_metadata {
            let size = |bytes: Option<&[u8]>| {
                bytes.map_or_else(|| "-1".to_owned(), |bytes| bytes.len().to_string())
            };
            let sequence = match header.base_sequence {
                ..0 => -1,
                first => advance_sequence(first, record.offset_delta),
            };
            let keys: Vec<_> =
                record.headers.iter().map(|(key, _)| String::from_utf8_lossy(key)).collect();
            write!(
                out,
                "| offset: {} {}: {} keySize: {} valueSize: {} sequence: {sequence} headerKeys: [{}]",
                record.offset.0,
                time_name(header),
                record.timestamp.0,
                size(record.key),
                size(record.value),
                keys.join(",")
            )?;
            if is_control {
                write!(out, " {}", control_record(record))?;
            }
        }
        if self.prints_contents() && !is_control {
            let mut prefix = if self.skip_record_metadata { "| " } else { " " };
            let (key, value) = decoder.decode(record);
            for (name, bytes) in [("key", key), ("payload", value)] {
                if let Some(bytes) = bytes {
                    write!(out, "{prefix}{name}: ")?;
                    out.write_all(&bytes)?;
                    prefix = " ";
                }
            }
        }
        Ok(writeln!(out)?)
    }

    fn print_index(
        &self,
        path: &Path,
        problems: &mut Problems,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let name = path.display();
        let entries = offset_index(path)?;
        if entries.is_empty() {
            return Ok(writeln!(console.out, "{name} is empty.")?);
        }
        if self.index_sanity_check {
            return Ok(writeln!(console.out, "{name} passed sanity check.")?);
        }
        let mut log = Log::open(&path.with_extension("log"), None)?;
        for (offset, position) in entries {
            let found = log.header_at(position)?.map(|header| header.last_offset().0);
            if let Some(found) = found.filter(|found| *found != offset) {
                note(&mut problems.index, path, (offset, found));
            }
            if !self.verify_index_only {
                writeln!(console.out, "offset: {offset} position: {position}")?;
            }
        }
        Ok(())
    }

    fn print_time_index(
        &self,
        path: &Path,
        problems: &mut Problems,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let (name, first) = (path.display(), start(path)?);
        let positions = offset_index(&path.with_extension("index"))?;
        let entries = entries::<12>(path)?.into_iter().enumerate().map_while(|(index, entry)| {
            let [a, b, c, d, e, f, g, h, relative @ ..] = entry;
            let offset = first + i64::from(i32::from_be_bytes(relative));
            let time = i64::from_be_bytes([a, b, c, d, e, f, g, h]);
            (index == 0 || offset != first).then_some((time, offset))
        });
        if self.index_sanity_check {
            return Ok(writeln!(console.out, "{name} passed sanity check.")?);
        }
        let mut log = Log::open(&path.with_extension("log"), None)?;
        let mut before = -1;
        for (time, offset) in entries {
            let known = positions.iter().rfind(|(known, _)| *known <= offset);
            let mut position = known.map_or(0, |(_, position)| *position);
            let mut found = None;
            while let Some(header) = log.header_at(position)? {
                position += header.total_len as u64;
                if header.last_offset().0 >= offset {
                    found = Some(header);
                    break;
                }
            }
            match found {
                Some(batch) if batch.last_offset().0 == offset => {
                    if batch.max_timestamp.0 != time {
                        note(&mut problems.times, path, (time, batch.max_timestamp.0));
                    }
                    if before >= time {
                        note(&mut problems.order, path, (time, before));
                    }
                }
                found => {
                    let found = found.map_or(-1, |batch| batch.last_offset().0);
                    note(&mut problems.missing, path, (offset, found));
                }
            }
            if !self.verify_index_only {
                writeln!(console.out, "timestamp: {time} offset: {offset}")?;
            }
            before = time;
        }
        Ok(())
    }
}

fn time_name(header: &BatchHeader) -> &'static str {
    match header.attributes.timestamp_type() {
        TimestampType::CreateTime => "CreateTime",
        TimestampType::LogAppendTime => "LogAppendTime",
    }
}

/// An optional number as Java prints it.
fn optional(value: Option<i64>) -> String {
    value.map_or_else(|| "OptionalLong.empty".to_owned(), |value| format!("OptionalLong[{value}]"))
}

fn print_batch(
    batch: &BatchView<'_>,
    position: u64,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let header = batch.header();
    let codec = header.codec().map_or("unknown", |codec| codec.name());
    Ok(writeln!(
        console.out,
        "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: {} producerId: {} \
         producerEpoch: {} partitionLeaderEpoch: {} isTransactional: {} isControl: {} \
         deleteHorizonMs: {} position: {position} {}: {} size: {} magic: {} compresscodec: {codec} \
         crc: {} isvalid: {}",
        header.base_offset.0,
        header.last_offset().0,
        header.record_count,
        header.base_sequence,
        header.last_sequence(),
        header.producer_id.0,
        header.producer_epoch.0,
        header.leader_epoch.0,
        header.attributes.is_transactional(),
        header.attributes.is_control(),
        optional(header.delete_horizon().map(|time| time.0)),
        time_name(header),
        header.max_timestamp.0,
        header.total_len,
        header.magic,
        header.crc,
        batch.check_crc().is_ok(),
    )?)
}

/// The offset in a file's name.
fn start(path: &Path) -> Result<i64, Failure> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let number = name.split('.').next().unwrap_or_default();
    number.parse().map_err(|_| Failure::Message(format!("For input string: \"{number}\"")))
}

/// The batches of a log file.
struct Log {
    file: BufReader<File>,
    position: u64,
    /// The bytes that follow the position.
    rest: u64,
}

impl Log {
    /// Opens a file of which at most `limit` bytes are read.
    fn open(path: &Path, limit: Option<u64>) -> io::Result<Self> {
        let file = File::open(path)?;
        let len = file.metadata()?.len();
        Ok(Self {
            file: BufReader::new(file),
            position: 0,
            rest: limit.map_or(len, |limit| limit.min(len)),
        })
    }

    /// The next batch and its position; `None` if no complete one follows.
    fn next(&mut self) -> io::Result<Option<(u64, Vec<u8>)>> {
        let mut prefix = [0; 12];
        if self.rest < prefix.len() as u64 {
            return Ok(None);
        }
        self.file.read_exact(&mut prefix)?;
        let [.., a, b, c, d] = prefix;
        let len = u64::from(u32::from_be_bytes([a, b, c, d])) + prefix.len() as u64;
        // Files can end with zeros.
        if len > self.rest || len == prefix.len() as u64 {
            return Ok(None);
        }
        let mut batch = prefix.to_vec();
        (&mut self.file).take(len - prefix.len() as u64).read_to_end(&mut batch)?;
        let position = self.position;
        self.position += len;
        self.rest -= len;
        Ok(Some((position, batch)))
    }

    /// The header of the batch at a position; `None` if there is no batch.
    fn header_at(&mut self, position: u64) -> io::Result<Option<BatchHeader>> {
        self.file.seek(SeekFrom::Start(position))?;
        let mut header = Vec::new();
        (&mut self.file).take(HEADER).read_to_end(&mut header)?;
        Ok(BatchHeader::parse(&header).ok())
    }
}

/// Length of a batch's header.
const HEADER: u64 = 61;

/// The entries of an index file.
fn entries<const N: usize>(path: &Path) -> io::Result<Vec<[u8; N]>> {
    Ok(std::fs::read(path)?.as_chunks::<N>().0.to_vec())
}

/// Offsets and positions. An index can end with zeros.
fn offset_index(path: &Path) -> Result<Vec<(i64, u64)>, Failure> {
    let first = start(path)?;
    let entries = entries::<8>(path)?.into_iter().enumerate().map_while(|(index, entry)| {
        let [a, b, c, d, position @ ..] = entry;
        let offset = first + i64::from(i32::from_be_bytes([a, b, c, d]));
        let position = u64::from(u32::from_be_bytes(position));
        (index == 0 || offset != first).then_some((offset, position))
    });
    Ok(entries.collect())
}

fn print_producers(path: &Path, console: &mut Console<'_>) -> Result<(), Failure> {
    let entries = match snapshot::decode(&std::fs::read(path)?) {
        Ok(entries) => entries,
        Err(error) => return Ok(writeln!(console.err, "{error}")?),
    };
    for entry in entries {
        write!(
            console.out,
            "producerId: {} producerEpoch: {} coordinatorEpoch: {} currentTxnFirstOffset: {} \
             lastTimestamp: {}",
            entry.producer_id.0,
            entry.epoch.0,
            entry.coordinator_epoch,
            optional(entry.transaction_start.map(|offset| offset.0)),
            entry.timestamp.0,
        )?;
        if entry.last_offset.0 >= 0 {
            let first = match entry.last_sequence - entry.offset_delta {
                first @ 0.. => first,
                // Sequences continue with 0 after the largest number.
                first => first.wrapping_add(i32::MAX).wrapping_add(1),
            };
            write!(
                console.out,
                " firstSequence: {first} lastSequence: {} lastOffset: {} offsetDelta: {} timestamp: {}",
                entry.last_sequence, entry.last_offset.0, entry.offset_delta, entry.timestamp.0,
            )?;
        }
        writeln!(console.out)?;
    }
    Ok(())
}

fn print_aborted(path: &Path, console: &mut Console<'_>) -> Result<(), Failure> {
    for entry in entries::<34>(path)? {
        let [_, _, numbers @ ..] = entry;
        let numbers: Vec<_> =
            numbers.as_chunks::<8>().0.iter().map(|bytes| i64::from_be_bytes(*bytes)).collect();
        if let [producer, first, last, stable] = numbers[..] {
            writeln!(
                console.out,
                "version: 0 producerId: {producer} firstOffset: {first} lastOffset: {last} \
                 lastStableOffset: {stable}"
            )?;
        }
    }
    Ok(())
}
