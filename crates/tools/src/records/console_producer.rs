//! `kafka-console-producer`: writes a record for each line of the standard input.

use std::io::{self, IsTerminal as _, Read as _, Write};
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;

use clap::Parser;

use super::lines::{Line, LineFormat, LineSplitter};
use crate::client::producer::{Producer, ProducerSettings, too_large};
use crate::client::{ClientError, Waker};
use crate::client_config::ClientConfig;
use crate::protocol::ErrorCode;
use crate::sys::thread::{Priority, spawn};
use crate::types::Timestamp;
use crate::{
    Console, Failure, Given, Properties, Servers, Tool, pairs, read_properties, set,
    stop_on_signals, warn_of_others,
};

/// The input is read in pieces of this size, of which so many may wait.
const READ_CHUNK_BYTES: usize = 64 << 10;
const MAX_WAITING_CHUNKS: usize = 16;
/// Half of Kafka's `buffer.memory`, which keeps the whole process below 64 MB.
const BUFFER_BYTES: usize = 16 << 20;
/// Before the first line, a request to stop is noticed within this time.
const INPUT_WAIT: Duration = Duration::from_millis(100);

/// This tool helps to read data from standard input and publish it to Kafka.
#[derive(Debug, Parser)]
pub struct Options {
    /// The topic to write to.
    #[arg(long)]
    topic: Option<String>,
    /// The Kafka servers to connect to.
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,
    /// Writes each line on its own and ends at the first error.
    #[arg(long)]
    sync: bool,
    /// none, gzip, snappy, lz4 or zstd; without a value, gzip.
    #[arg(long, num_args = 0..=1, default_missing_value = "gzip")]
    compression_codec: Option<String>,
    /// Bytes of a batch.
    #[arg(long, default_value_t = 16_384)]
    batch_size: usize,
    /// -1 or all, 0, or 1.
    #[arg(long, default_value = "-1", allow_hyphen_values = true)]
    request_required_acks: String,
    /// How long the broker may take to acknowledge a batch.
    #[arg(long, default_value_t = 1500)]
    request_timeout_ms: u64,
    /// How long a broker or topic that is not there is waited for.
    #[arg(long, default_value_t = 60_000)]
    max_block_ms: u64,
    /// How often a batch is sent again; by default until delivery.timeout.ms has passed.
    #[arg(long)]
    message_send_max_retries: Option<i32>,
    /// Milliseconds before a batch is sent again.
    #[arg(long)]
    retry_backoff_ms: Option<i64>,
    /// Milliseconds that a batch waits for more lines; by default 5.
    #[arg(long)]
    timeout: Option<i64>,
    /// Milliseconds after which new partitions are noticed.
    #[arg(long)]
    metadata_expiry_ms: Option<i64>,
    /// Memory for lines that are not acknowledged yet.
    #[arg(long)]
    max_memory_bytes: Option<i64>,
    /// Old name of --batch-size.
    #[arg(long)]
    max_partition_memory_bytes: Option<usize>,
    /// Accepted, without effect.
    #[arg(long)]
    socket_buffer_size: Option<i32>,
    /// The class that reads lines; only org.apache.kafka.tools.LineMessageReader is there.
    #[arg(long, default_value = LINE_READER)]
    line_reader: String,
    /// How lines are read: parse.key, key.separator, parse.headers, headers.delimiter,
    /// headers.separator, headers.key.separator, ignore.error, null.marker.
    #[arg(long, value_name = "KEY=VALUE")]
    reader_property: Vec<String>,
    /// Old name of --reader-property.
    #[arg(long, value_name = "KEY=VALUE")]
    property: Vec<String>,
    /// Property file with the same.
    #[arg(long, value_name = "FILE")]
    reader_config: Option<PathBuf>,
    /// A setting of the producer.
    #[arg(long, value_name = "KEY=VALUE")]
    command_property: Vec<String>,
    /// Old name of --command-property.
    #[arg(long, value_name = "KEY=VALUE")]
    producer_property: Vec<String>,
    /// Property file with settings of the producer.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Old name of --command-config.
    #[arg(long = "producer.config", value_name = "FILE")]
    producer_config: Option<PathBuf>,
}

const LINE_READER: &str = "org.apache.kafka.tools.LineMessageReader";

/// Replaces old names of options. Only one of both can be given.
pub fn replaced(
    pairs: &[(&str, bool, &str, bool)],
    note: impl Fn(&str, &str) -> String,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    for (old, has_old, new, has_new) in pairs {
        if *has_old && *has_new {
            return Err(Failure::Usage(format!(
                "Options --{new} and --{old} cannot be specified together."
            )));
        }
    }
    for (old, _, new, _) in pairs.iter().filter(|(_, has_old, ..)| *has_old) {
        writeln!(console.out, "{}", note(old, new))?;
    }
    Ok(())
}

impl Tool for Options {
    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        given.require(&["topic"])?;
        self.check_old_names(console)?;
        given.require(&["bootstrap-server"])?;
        if self.line_reader != LINE_READER {
            return Err(Failure::Told(format!("{} is not supported", self.line_reader)));
        }
        let mut reading = self.reader_config.as_deref().map_or(Ok(Vec::new()), read_properties)?;
        reading.extend(pairs(&self.reader_property));
        reading.extend(pairs(&self.property));
        let format = LineFormat::new(&reading).map_err(Failure::Told)?;
        warn_of_others(&reading, &LineFormat::PROPERTIES, console.err)?;
        let properties = self.properties(given)?;
        let mut config = ClientConfig::new(&properties);
        let request_timeout = Duration::from_millis(self.request_timeout_ms);
        let settings = config.producer(&ProducerSettings {
            request_timeout,
            buffer_memory: BUFFER_BYTES,
            ..Default::default()
        })?;
        let servers = Servers::Brokers(self.bootstrap_server.as_deref().unwrap_or_default());
        let client = config.client(servers, "console-producer")?;
        stop_on_signals(&client)?;
        let (stop, topic) = (client.stop_flag(), self.topic.as_deref().unwrap_or_default());
        let mut writer = LineWriter {
            max_len: settings.max_request_size,
            producer: Producer::new(client, topic, settings)?,
            format,
            topic,
            is_sync: self.sync,
            number: 0,
            undelivered: 0,
            err: console.err,
        };
        let done = writer.run();
        if let Ok(signal @ 1..) = i32::try_from(stop.load(Ordering::Relaxed)) {
            // The input was not read to its end, which the exit status must show.
            if std::process::id() == 1 {
                // The first process of a container cannot end itself with a signal, and would crash.
                signal_hook::low_level::exit(128 + signal);
            }
            signal_hook::low_level::emulate_default_handler(signal)?;
        }
        done
    }
}

impl Options {
    fn check_old_names(&self, console: &mut Console<'_>) -> Result<(), Failure> {
        let (old, new) = (&self.producer_config, &self.command_config);
        let names = [
            ("producer.config", old.is_some(), "command-config", new.is_some()),
            (
                "producer-property",
                !self.producer_property.is_empty(),
                "command-property",
                !self.command_property.is_empty(),
            ),
            (
                "property",
                !self.property.is_empty(),
                "reader-property",
                !self.reader_property.is_empty(),
            ),
        ];
        let note = |old: &str, new: &str| {
            format!(
                "Warning: --{old} is deprecated and will be removed in a future version. Use \
                 --{new} instead."
            )
        };
        replaced(&names, note, console)?;
        if self.max_partition_memory_bytes.is_some() {
            writeln!(
                console.out,
                "Warning: --max-partition-memory-bytes is deprecated and will be removed in Apache \
                 Kafka 5.0. Use --batch-size instead."
            )?;
        }
        Ok(())
    }

    /// The settings of the producer. Options take precedence.
    fn properties(&self, given: &Given<'_>) -> Result<Properties, Failure> {
        let mut all = Properties::new();
        for file in [&self.command_config, &self.producer_config].into_iter().flatten() {
            all.extend(read_properties(file)?);
        }
        all.extend(pairs(&self.command_property));
        all.extend(pairs(&self.producer_property));
        let acks = given.has("request-required-acks").then_some(&self.request_required_acks);
        set(&mut all, "acks", acks);
        let codec = self.compression_codec.as_deref();
        set(&mut all, "compression.type", codec.map(|it| if it.is_empty() { "gzip" } else { it }));
        set(&mut all, "batch.size", given.has("batch-size").then_some(self.batch_size));
        set(&mut all, "batch.size", self.max_partition_memory_bytes);
        let timeout = given.has("request-timeout-ms").then_some(self.request_timeout_ms);
        set(&mut all, "request.timeout.ms", timeout);
        set(&mut all, "max.block.ms", given.has("max-block-ms").then_some(self.max_block_ms));
        set(&mut all, "retries", self.message_send_max_retries);
        set(&mut all, "retry.backoff.ms", self.retry_backoff_ms);
        set(&mut all, "linger.ms", self.timeout);
        set(&mut all, "metadata.max.age.ms", self.metadata_expiry_ms);
        set(&mut all, "buffer.memory", self.max_memory_bytes);
        Ok(all)
    }
}

/// Produces the lines of the standard input. Each record is tagged with the number of its line.
struct LineWriter<'w> {
    producer: Producer<usize>,
    format: LineFormat,
    topic: &'w str,
    is_sync: bool,
    max_len: usize,
    /// Of the last line.
    number: usize,
    /// Lines that failed through no fault of their own.
    undelivered: usize,
    err: &'w mut dyn Write,
}

impl LineWriter<'_> {
    fn run(&mut self) -> Result<(), Failure> {
        let read = self.read_input();
        // The lines before an invalid one are still produced.
        if !matches!(read, Err(Failure::Client(_))) {
            self.producer.flush()?;
        }
        self.report_outcomes()?;
        read?;
        match self.undelivered {
            0 => Ok(()),
            count => Err(Failure::Told(format!("{count} message(s) were not acknowledged."))),
        }
    }

    fn read_input(&mut self) -> Result<(), Failure> {
        let chunks = read_chunks(self.producer.waker())?;
        let mut splitter = LineSplitter::new(self.max_len);
        while !self.producer.client().is_stopping() {
            // The broker is not asked for the topic, which would create it, before there is a line.
            let wait = if self.number == 0 { INPUT_WAIT } else { Duration::ZERO };
            let chunk = chunks.recv_timeout(wait);
            let now = self.producer.client().clock().wall();
            match chunk {
                Ok(chunk) => splitter.push(&chunk?, |line| self.write(line, now))?,
                Err(RecvTimeoutError::Timeout) if self.number == 0 => {}
                Err(RecvTimeoutError::Timeout) => self.producer.poll(Duration::MAX)?,
                Err(RecvTimeoutError::Disconnected) => {
                    return splitter.rest().map_or(Ok(()), |line| self.write(line, now));
                }
            }
            self.report_outcomes()?;
        }
        Ok(())
    }

    fn write(&mut self, line: Line<'_>, now: Timestamp) -> Result<(), Failure> {
        // With `--sync`, the rest of a piece of input can take minutes.
        if self.producer.client().is_stopping() {
            return Ok(());
        }
        self.number += 1;
        let line = match line {
            Ok(line) => line,
            Err(len) => return self.report(&[self.number], too_large(len, self.max_len)),
        };
        let record = self.format.record(line, self.number).map_err(Failure::Told)?;
        self.producer.send(&record, now, self.number)?;
        if self.is_sync {
            self.producer.flush()?;
            self.report_outcomes()?;
        }
        Ok(())
    }

    fn report_outcomes(&mut self) -> Result<(), Failure> {
        for outcome in self.producer.outcomes() {
            if let Err(error) = outcome.offset {
                self.report(&outcome.tags, error)?;
            }
        }
        Ok(())
    }

    fn report(&mut self, lines: &[usize], error: ClientError) -> Result<(), Failure> {
        if self.is_sync {
            return Err(error.into());
        }
        // As in Kafka, lines that are refused for what they are leave the exit code at 0.
        let refusals =
            [ErrorCode::MessageTooLarge, ErrorCode::RecordListTooLarge, ErrorCode::InvalidRecord];
        if lines.len() > 1 || !error.code().is_some_and(|code| refusals.contains(&code)) {
            self.undelivered += lines.len();
        }
        let what = match lines {
            [first, .., last] => format!("{} messages of lines {first} to {last}", lines.len()),
            _ => format!("message of line {}", lines.first().unwrap_or(&0)),
        };
        // A closed error output is no reason to drop the other lines.
        let _ = writeln!(self.err, "Error when sending {what} to topic {}: {error}", self.topic);
        Ok(())
    }
}

/// Reads the standard input on another thread, which wakes the producer for each piece.
fn read_chunks(waker: Waker) -> io::Result<Receiver<io::Result<Vec<u8>>>> {
    let (sender, chunks) = sync_channel(MAX_WAITING_CHUNKS);
    let is_terminal = io::stdin().is_terminal();
    spawn("input", Priority::Normal, move || {
        let (mut input, mut buffer) = (io::stdin().lock(), vec![0; READ_CHUNK_BYTES]);
        loop {
            if is_terminal {
                let mut out = io::stdout();
                let _ = out.write_all(b">").and_then(|()| out.flush());
            }
            let chunk = match input.read(&mut buffer) {
                Ok(0) => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                read => read.map(|count| buffer.get(..count).unwrap_or_default().to_vec()),
            };
            if sender.send(chunk).is_err() {
                break;
            }
            waker.wake();
        }
        drop(sender);
        waker.wake();
    })?;
    Ok(chunks)
}
