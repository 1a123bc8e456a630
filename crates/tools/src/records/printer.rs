//! Prints records for `ottla consume` and `kafka-console-consumer`, and moves the consumer's
//! position only past those that were written.

use std::io::{self, Write};
use std::sync::Arc;

use ottla_client::consumer::Consumer;
use ottla_client::fetch::Fetched;
use ottla_formats::schemas::Part;
use ottla_records::record::Record;
use ottla_types::TopicPartition;

use super::console_format::{Format, OUTPUT_CHUNK_BYTES, PRINT_TURN};
use super::decoding::{Decoding, Undecodable, suggest_decoding};
use super::filtering::Filtering;
use super::range::Window;
use super::sorter::Sorter;
use crate::{Console, Failure};

/// Prints and counts records.
pub struct Printer {
    format: Format,
    pub window: Option<Window>,
    pub decoding: Option<Decoding>,
    pub filtering: Option<Filtering>,
    /// If there is one, it gets the output, until [`Self::print_sorted`].
    pub sorter: Option<Sorter>,
    /// True until the user has been told about `--decode`, if a person is reading raw records.
    pub suggests_decoding: bool,
    skips_errors: bool,
    pub count: i64,
    max_count: i64,
    buffer: Vec<u8>,
}

impl Printer {
    /// A negative `max_count` is no limit.
    pub fn new(format: Format, max_count: Option<i64>, skips_errors: bool) -> Self {
        let max_count = max_count.filter(|most| *most >= 0).unwrap_or(i64::MAX);
        Self {
            format,
            window: None,
            decoding: None,
            filtering: None,
            sorter: None,
            suggests_decoding: false,
            skips_errors,
            count: 0,
            max_count,
            buffer: Vec::new(),
        }
    }

    pub fn wants_more(&self) -> bool {
        self.count < self.max_count
    }

    /// Prints the records of a poll, up to the last one wanted, a request to stop, or a rebalance.
    pub fn print_all(
        &mut self,
        all: Vec<Fetched>,
        consumer: &mut Consumer,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let clock = Arc::clone(consumer.client().clock());
        let mut turn_end = clock.monotonic() + PRINT_TURN;
        for mut fetched in all {
            while fetched.position.offset < fetched.end.offset {
                if self.count >= self.max_count || consumer.client().is_stopping() {
                    return Ok(());
                }
                if clock.monotonic() >= turn_end {
                    if !consumer.keep_alive()? {
                        return Ok(());
                    }
                    turn_end = clock.monotonic() + PRINT_TURN;
                }
                let pauses = || consumer.client().is_stopping() || clock.monotonic() >= turn_end;
                let printed = self.print(&mut fetched, pauses, console);
                // Only what has been written may be committed.
                if !matches!(printed, Err(Failure::Output(_))) {
                    self.flush(console.out)?;
                    consumer.advance(&fetched);
                }
                printed?;
            }
        }
        Ok(())
    }

    /// Prints records until `pauses`, which is asked after each write, returns true.
    fn print(
        &mut self,
        fetched: &mut Fetched,
        pauses: impl Fn() -> bool,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let (name, mut is_paused) = (fetched.name.clone(), false);
        fetched.read(|record, batch| {
            if is_paused || self.count >= self.max_count {
                return Ok(false);
            }
            let [key, value] = match self.select(&name, record, console) {
                Ok(Some(decoded)) => decoded,
                skipped => {
                    if let (Err(reason), Some(decoding)) = (skipped, &mut self.decoding) {
                        decoding.leave_out(reason, console)?;
                    }
                    is_paused = pauses();
                    return Ok(true);
                }
            };
            if self.suggests_decoding && suggest_decoding(record, console.err) {
                self.suggests_decoding = false;
            }
            let mut record = *record;
            if self.decoding.is_some() {
                record.key = key.as_deref().map(str::as_bytes).or(record.key);
                record.value = value.as_deref().map(str::as_bytes).or(record.value);
                // The registry may have been slow.
                is_paused = pauses();
            }
            if let Err(line) = self.format.append(&name, &record, batch, None, &mut self.buffer) {
                if !self.skips_errors {
                    return Err(Failure::Message(line));
                }
                writeln!(console.err, "{line}")?;
                // The cause may be a registry that has timed out.
                is_paused = pauses();
            }
            if let Some(sorter) = &mut self.sorter {
                let added = sorter.add(&name, record.timestamp, &self.buffer);
                self.buffer.clear();
                added.map_err(Failure::Message)?;
            } else if self.buffer.len() >= OUTPUT_CHUNK_BYTES {
                self.flush(console.out)?;
                is_paused = pauses();
            }
            Ok(true)
        })
    }

    /// Returns `None` if the record is not wanted. Otherwise, this counts it, and returns the JSON of its
    /// key and value where they are decoded.
    fn select(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        console: &mut Console<'_>,
    ) -> Result<Option<[Option<String>; 2]>, Undecodable> {
        if self.window.as_mut().is_some_and(|window| !window.admits(name, record)) {
            return Ok(None);
        }
        if let Some(filtering) = &mut self.filtering
            && !filtering.accepts(name, record, self.decoding.as_mut(), console)?
        {
            return Ok(None);
        }
        self.count += 1;
        let Some(decoding) = &mut self.decoding else { return Ok(Some([None, None])) };
        let mut json = |part, is_omitted| match is_omitted {
            true => Ok(None),
            false => decoding.json(name, record, part, console),
        };
        let key = json(Part::Key, self.format.omits_keys())?;
        Ok(Some([key, json(Part::Value, self.format.omits_values())?]))
    }

    /// Prints the earliest records that were held back, or all of them without a `max_count`.
    pub fn print_sorted(&mut self, max_count: Option<i64>, out: &mut dyn Write) -> io::Result<()> {
        let Some(mut sorter) = self.sorter.take() else { return Ok(()) };
        let count = max_count.and_then(|it| it.try_into().ok()).unwrap_or(usize::MAX);
        for text in sorter.sorted().take(count) {
            self.buffer.extend_from_slice(text);
            if self.buffer.len() >= OUTPUT_CHUNK_BYTES {
                self.flush(out)?;
            }
        }
        self.flush(out)
    }

    fn flush(&mut self, out: &mut dyn Write) -> io::Result<()> {
        out.write_all(&self.buffer)?;
        self.buffer.clear();
        out.flush()
    }
}
