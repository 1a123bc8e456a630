//! `kafka-console-share-consumer`: prints the records that a member of a share group gets.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Parser;
use ottla_client::share_consumer::{Acknowledgement, Delivery, ShareConsumer};

use super::console_format::{
    Format, FormatOptions, JOIN_GRACE, OUTPUT_CHUNK_BYTES, PRINT_TURN, SettingOptions, group_id,
};
use crate::client_config::ClientConfig;
use crate::groups::group_options::usage;
use crate::{Console, Failure, Given, Tool, set, stop_on_signals};

/// The default of the group and of the client id.
const NAME: &str = "console-share-consumer";

/// Joins a share group, and prints and acknowledges the records that it is given.
#[derive(Debug, Parser)]
pub struct Options {
    /// The brokers to ask first.
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,
    /// The topic to read.
    #[arg(long)]
    topic: Option<String>,
    /// The share group; by default console-share-consumer.
    #[arg(long)]
    group: Option<String>,
    /// Ends after so many records.
    #[arg(long, allow_hyphen_values = true)]
    max_messages: Option<i64>,
    /// Ends when no record comes for so many milliseconds.
    #[arg(long, allow_hyphen_values = true)]
    timeout_ms: Option<i64>,
    /// Rejects the records instead of accepting them.
    #[arg(long)]
    reject: bool,
    /// Releases the records, so that they are delivered again.
    #[arg(long)]
    release: bool,
    /// Rejects a record that cannot be printed, and goes on.
    #[arg(long)]
    reject_message_on_error: bool,
    #[command(flatten)]
    settings: SettingOptions,
    /// Old name of --command-config.
    #[arg(long, value_name = "FILE")]
    consumer_config: Option<PathBuf>,
    #[command(flatten)]
    format: FormatOptions,
    /// Accepted, without effect.
    #[arg(long)]
    enable_systest_events: bool,
}

impl Tool for Options {
    const WITHOUT_EFFECT: &[&str] = &["enable-systest-events"];

    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        let Some(topic) = &self.topic else { return usage("--topic is a required argument") };
        given.require(&["bootstrap-server"])?;
        let verdict = match (self.reject, self.release) {
            (true, true) => {
                return usage("At most one of --reject and --release may be specified.");
            }
            (true, false) => Acknowledgement::Reject,
            (false, true) => Acknowledgement::Release,
            (false, false) => Acknowledgement::Accept,
        };
        let old_file = ("consumer-config", self.consumer_config.as_deref());
        let mut properties = self.settings.read(
            self.bootstrap_server.as_deref(),
            old_file,
            &self.format,
            console,
        )?;
        let group = group_id(self.group.as_deref(), &properties, "consumer-config")?;
        set(&mut properties, "group.id", group.as_deref().or(Some(NAME)));
        let mut config = ClientConfig::new(&properties);
        let mut printer = Printer {
            format: self.format.format(&mut config, console)?,
            verdict,
            rejects_errors: self.reject_message_on_error,
            count: 0,
            max_count: self.max_messages.filter(|most| *most >= 0).unwrap_or(i64::MAX),
            buffer: Vec::new(),
        };
        let settings = config.sharing()?;
        let client = config.client(NAME)?;
        stop_on_signals(&client)?;
        let mut consumer = ShareConsumer::new(client, topic, settings)?;
        let done = match self.consume(&mut consumer, &mut printer, console) {
            Err(Failure::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
                let _ = writeln!(console.err, "Unable to write to standard out, closing consumer.");
                Ok(())
            }
            done => done,
        };
        let closed = consumer.close();
        writeln!(console.err, "Processed a total of {} messages", printer.count)?;
        done?;
        Ok(closed?)
    }
}

impl Options {
    fn consume(
        &self,
        consumer: &mut ShareConsumer,
        printer: &mut Printer,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let clock = Arc::clone(consumer.client().clock());
        let timeout = self.timeout_ms.and_then(|millis| u64::try_from(millis).ok());
        let timeout = timeout.map_or(Duration::MAX, Duration::from_millis);
        let start = clock.monotonic();
        let mut last_record = start;
        while !printer.is_done(consumer) {
            let now = clock.monotonic();
            if consumer.is_joining() && now < start + JOIN_GRACE {
                last_record = now;
            }
            let left = timeout.saturating_sub(now.saturating_sub(last_record));
            if left.is_zero() {
                break;
            }
            let deliveries = consumer.poll(left)?;
            if !deliveries.is_empty() {
                printer.print_all(deliveries, consumer, console)?;
                last_record = clock.monotonic();
            }
        }
        Ok(())
    }
}

/// Prints, acknowledges and counts records.
struct Printer {
    format: Format,
    verdict: Acknowledgement,
    rejects_errors: bool,
    count: i64,
    max_count: i64,
    buffer: Vec<u8>,
}

impl Printer {
    fn is_done(&self, consumer: &ShareConsumer) -> bool {
        self.count >= self.max_count || consumer.client().is_stopping()
    }

    /// Prints the records of a poll, up to the last one wanted or a request to stop.
    fn print_all(
        &mut self,
        deliveries: Vec<Delivery>,
        consumer: &mut ShareConsumer,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let clock = Arc::clone(consumer.client().clock());
        let mut turn_end = clock.monotonic() + PRINT_TURN;
        for mut delivery in deliveries {
            while !delivery.is_read() && !self.is_done(consumer) {
                if clock.monotonic() >= turn_end {
                    consumer.keep_alive()?;
                    turn_end = clock.monotonic() + PRINT_TURN;
                }
                let pauses = || consumer.client().is_stopping() || clock.monotonic() >= turn_end;
                let printed = self.print(&mut delivery, pauses, console);
                // Only what has been written may be acknowledged.
                if !matches!(printed, Err(Failure::Output(_))) {
                    self.flush(console)?;
                    consumer.acknowledge(&mut delivery);
                }
                printed?;
            }
        }
        Ok(())
    }

    /// Prints records until `pauses`, which is asked after each write, returns true.
    fn print(
        &mut self,
        delivery: &mut Delivery,
        pauses: impl Fn() -> bool,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let (name, mut is_paused) = (delivery.name().clone(), false);
        delivery.read(|record, batch, deliveries| {
            if is_paused || self.count >= self.max_count {
                return Ok(None);
            }
            self.count += 1;
            let appended =
                self.format.append(&name, record, batch, Some(deliveries), &mut self.buffer);
            match appended {
                Ok(()) => {}
                Err(line) if self.rejects_errors => {
                    writeln!(console.err, "{line}")?;
                    return Ok(Some(Acknowledgement::Reject));
                }
                Err(line) => return Err(Failure::Message(line)),
            }
            if self.buffer.len() >= OUTPUT_CHUNK_BYTES {
                self.flush(console)?;
                is_paused = pauses();
            }
            Ok(Some(self.verdict))
        })
    }

    fn flush(&mut self, console: &mut Console<'_>) -> io::Result<()> {
        console.out.write_all(&self.buffer)?;
        self.buffer.clear();
        console.out.flush()
    }
}
