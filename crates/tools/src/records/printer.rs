//! Prints records for `ottla consume` and `kafka-console-consumer`, and moves the consumer's
//! position only past those that were written.

use std::io::{self, Write};
use std::sync::Arc;

use ottla_client::consumer::Consumer;
use ottla_client::fetch::Fetched;
use ottla_client::producer::NewRecord;
use ottla_formats::json_lines::add_field;
use ottla_formats::key_type::KeyType;
use ottla_formats::schemas::{Part, SchemaHashes};
use ottla_operations::change::counted;
use ottla_records::batch::BatchView;
use ottla_records::record::Record;
use ottla_types::TopicPartition;

use super::console_format::{Format, OUTPUT_CHUNK_BYTES, PRINT_TURN};
use super::decoding::{Decoded, Decoding, Undecodable};
use super::filtering::Filtering;
use super::latest::Latest;
use super::range::Window;
use super::sorter::Sorter;
use crate::{Console, Failure};

/// Prints and counts records.
pub struct Printer {
    format: Format,
    pub window: Option<Window>,
    pub decoding: Option<Decoding>,
    pub filtering: Option<Filtering>,
    /// Keys of its size are printed as numbers.
    pub key_type: Option<KeyType>,
    /// This is set for lines of JSON, which say what their schema ids stand for.
    pub hashes: Option<SchemaHashes<'static>>,
    /// If there is one, it gets the output, until [`Self::print_sorted`].
    pub sorter: Option<Sorter>,
    /// If there is one, it gets the records of the window, until [`Self::print_latest`].
    pub latest: Option<Latest>,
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
            key_type: None,
            hashes: None,
            sorter: None,
            latest: None,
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
        if let Some(latest) = &mut self.latest {
            return fetched.read(|record, batch| {
                if self.window.as_mut().is_none_or(|window| window.admits(&name, record))
                    && !(self.filtering.as_mut())
                        .is_some_and(|it| it.rejects_key(&name, record, self.decoding.as_mut()))
                {
                    latest.add(&name, record, batch.header()).map_err(Failure::Message)?;
                }
                Ok(true)
            });
        }
        fetched.read(|record, batch| {
            if is_paused || self.count >= self.max_count {
                return Ok(false);
            }
            let is_admitted = self.window.as_mut().is_none_or(|it| it.admits(&name, record));
            let may_be_slow =
                !is_admitted || self.print_one(&name, record, Some(batch), console)?;
            is_paused = may_be_slow && pauses();
            Ok(true)
        })
    }

    /// Prints a record if it passes the filters. Returns true if the caller should look at the time, which
    /// it otherwise does only when the buffer has been written.
    #[inline(always)]
    fn print_one(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        batch: Option<&BatchView<'_>>,
        console: &mut Console<'_>,
    ) -> Result<bool, Failure> {
        let decoded = match self.select(name, record, console) {
            Ok(Some(decoded)) => decoded,
            skipped => {
                if let (Err(reason), Some(decoding)) = (skipped, &mut self.decoding) {
                    decoding.leave_out(reason, console)?;
                }
                return Ok(true);
            }
        };
        let mut record = *record;
        let [key, value] = decoded.each_ref().map(|it| it.as_ref().map(|it| it.json.as_bytes()));
        (record.key, record.value) = (key.or(record.key), value.or(record.value));
        // The registry may have been slow.
        let mut may_be_slow = self.decoding.is_some();
        match batch.map(|batch| self.format.append(name, &record, batch, None, &mut self.buffer)) {
            Some(Ok(())) => {}
            Some(Err(line)) if self.skips_errors => {
                writeln!(console.err, "{line}")?;
                // The cause may be a registry that has timed out.
                may_be_slow = true;
            }
            Some(Err(line)) => return Err(Failure::Message(line)),
            None => self.format.append_alone(name, &record, &mut self.buffer),
        }
        self.add_schemas(name, &record, &decoded);
        if let Some(sorter) = &mut self.sorter {
            let added = sorter.add(name, record.timestamp, &self.buffer);
            self.buffer.clear();
            added.map_err(Failure::Message)?;
        } else if self.buffer.len() >= OUTPUT_CHUNK_BYTES {
            self.flush(console.out)?;
            may_be_slow = true;
        }
        Ok(may_be_slow)
    }

    /// Prints the latest record of each key, if it passes the filters.
    pub fn print_latest(&mut self, console: &mut Console<'_>) -> Result<(), Failure> {
        let Some(latest) = self.latest.take() else { return Ok(()) };
        for (name, record) in latest.records() {
            if !self.wants_more() {
                break;
            }
            self.print_one(name, &record, None, console)?;
        }
        self.flush(console.out)?;
        if latest.keyless > 0 {
            console.note(&format!("Left out {} without a key.", counted(latest.keyless, "record")));
        }
        Ok(())
    }

    /// Adds to a line of JSON the types of its decoded parts, and the hashes of the other parts' schemas.
    fn add_schemas(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        decoded: &[Option<Decoded>; 2],
    ) {
        let Some(hashes) = &mut self.hashes else { return };
        for (part, decoded) in Part::BOTH.into_iter().zip(decoded) {
            if let Some(type_name) = decoded.as_ref().and_then(|it| it.type_name.as_deref()) {
                add_field(part, "type", type_name, &mut self.buffer);
            } else if decoded.is_none() && part.split_stored(record).is_some() {
                let headers = record.headers.iter().collect();
                let stored = NewRecord { key: record.key, value: record.value, headers };
                hashes.append(&name.topic, part, &stored, &mut self.buffer);
            }
        }
    }

    /// Returns `None` if the record is not wanted. Otherwise, this counts it, and returns the JSON of its
    /// key and value where they are decoded.
    #[inline(always)]
    fn select(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        console: &mut Console<'_>,
    ) -> Result<Option<[Option<Decoded>; 2]>, Undecodable> {
        if let Some(filtering) = &mut self.filtering
            && !filtering.accepts(name, record, self.decoding.as_mut(), console)
        {
            return Ok(None);
        }
        self.count += 1;
        let number = self.key_type.zip(record.key).and_then(|(kind, key)| {
            let json = kind.decode(key)?.to_string();
            Some(Decoded { json, is_protobuf: false, type_name: Some(kind.class().to_owned()) })
        });
        let Some(decoding) = &mut self.decoding else { return Ok(Some([number, None])) };
        let omitted = [self.format.omits_keys(), self.format.omits_values()];
        let [key, value] = decoding.for_output(name, record, omitted, console)?;
        Ok(Some([key.or(number), value]))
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
