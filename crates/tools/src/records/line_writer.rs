//! Produces lines, JSON documents or files, for `ottla produce` and `kafka-console-producer`.

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal as _, Read, Seek as _, SeekFrom, Write};
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;

use ottla_client::producer::too_large;
use ottla_client::{ClientError, Waker};
use ottla_formats::escape::visible;
use ottla_formats::reader::{
    InputFormat, Item, Layout, MAX_DETECTED_BYTES, Place, ReadError, Reader, Unit,
};
use ottla_operations::write::{Producer, RecordPlace};
use ottla_protocol::ErrorCode;
use ottla_schemas::Schema;
use ottla_system::sys::os::terminal;
use ottla_system::sys::thread::{Priority, spawn};
use ottla_types::Timestamp;

use super::input::Detection;
use super::pacer::Pacer;
use crate::progress::Progress;
use crate::{Console, Failure, Spelling, end_if_signalled, stop_on_signals};

/// The input is read in pieces of this size, of which so many may wait.
const READ_CHUNK_BYTES: usize = 256 << 10;
const MAX_WAITING_CHUNKS: usize = 8;
/// Half of Kafka's `buffer.memory`, which keeps the whole process below 64 MB.
pub const BUFFER_BYTES: usize = 16 << 20;
/// Before the first line, a request to stop is noticed within this time.
const INPUT_WAIT: Duration = Duration::from_millis(100);
/// So much of a pipe, of so much time, is held back for [`ItemSender::preview`] if it has whole records.
const RECORDS_PREVIEW: (usize, Duration) = (16 << 20, Duration::from_millis(500));
/// The format of plain values shows at their start, so they wait less.
const VALUES_PREVIEW: (usize, Duration) = (MAX_DETECTED_BYTES, Duration::from_millis(50));

const LARGE_FILE: &str = "the file is too large for max.request.size. Add -X max.request.size=N, and \
    raise the topic's max.message.bytes";

/// What follows if a record is too large or invalid.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OnRefusal {
    /// Only a message; the exit code stays 0, as in Kafka.
    Report,
    /// The other lines are written, and the tool fails then.
    FailAtEnd,
    /// No later line is written, so each waits for the one before it.
    Stop,
}

/// Makes records of the items of an input.
pub trait ItemSender {
    fn send(
        &mut self,
        producer: &mut Producer,
        text: &[u8],
        place: Place,
        now: Timestamp,
        console: &mut Console<'_>,
    ) -> Result<(), Failure>;

    /// Gets the schema of an Avro container before its records.
    fn check_container(&mut self, _: &mut Producer, _: &Schema) -> Result<(), String> {
        Ok(())
    }

    fn wants_preview(&self) -> bool {
        false
    }

    /// Gets the input before any of it is sent: all of a file, and the start of a pipe.
    fn preview(
        &mut self,
        _: &mut Producer,
        _: Preview<'_>,
        _: &mut Console<'_>,
    ) -> Result<(), Failure> {
        Ok(())
    }

    /// All records of the input have an outcome. This may send more.
    fn finish(&mut self, _: &mut Producer, _: &mut Console<'_>) -> Result<(), Failure> {
        Ok(())
    }

    /// The input pauses or has ended before its first record.
    fn without_input(
        &mut self,
        _: &mut Producer,
        _has_ended: bool,
        _: &mut Console<'_>,
    ) -> Result<(), Failure> {
        Ok(())
    }
}

/// The input that [`ItemSender::preview`] gets.
pub struct Preview<'p> {
    pub input: &'p mut dyn BufRead,
    pub reader: Reader,
    /// The reader keeps at most this many bytes of an item.
    pub max_len: usize,
    /// This is false if more input follows, so that the last item may be incomplete.
    pub is_whole: bool,
}

type Chunks = Receiver<io::Result<Vec<u8>>>;

#[derive(Clone, Copy)]
pub enum Origin<'o> {
    StandardInput,
    /// In place of the standard input.
    Input(&'o File),
    /// Each is one item.
    Files(&'o [PathBuf]),
    /// Nothing is read, because the options describe the only record.
    EmptyLine,
}

impl Origin<'_> {
    pub fn is_terminal(self) -> bool {
        matches!(self, Self::StandardInput) && io::stdin().is_terminal()
    }
}

/// How a tool treats its input.
pub struct LineInput<'i> {
    pub topic: &'i str,
    /// Most bytes of a line.
    pub max_len: usize,
    pub origin: Origin<'i>,
    pub layout: Layout,
    /// If this is set, the start of the input decides the layout.
    pub detection: Option<Detection>,
    pub on_refusal: OnRefusal,
    /// Without it, records are sent as fast as they are read.
    pub pacer: Option<Pacer>,
    pub sender: &'i mut dyn ItemSender,
}

impl From<ReadError> for Failure {
    fn from(ReadError { place, reason }: ReadError) -> Self {
        let unit = place.unit.name();
        Self::Message(sentence(&format!(
            "{place}: {reason}. Nothing was written from this {unit} on."
        )))
    }
}

/// With a capital letter, and fit for a terminal.
pub fn sentence(text: &str) -> String {
    let mut text = visible(text);
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    text
}

/// Returns the number of records that were written. After a signal, it ends the process.
pub fn write_lines(
    producer: Producer,
    input: LineInput<'_>,
    console: &mut Console<'_>,
) -> Result<usize, Failure> {
    stop_on_signals(producer.client())?;
    let stop = producer.client().stop_flag();
    let (last, spelling) = (Place::default(), console.spelling);
    let progress = Progress::new(!input.origin.is_terminal());
    let done =
        LineWriter { producer, input, progress, last, delivered: 0, undelivered: 0, console }.run();
    // The input was not read to its end, which the exit status must show.
    end_if_signalled(&stop)?;
    done.map_err(|failure| match failure {
        Failure::Client(error @ ClientError::NoIdempotence(_)) if spelling == Spelling::Ottla => {
            Failure::Message(explained(&error, spelling))
        }
        other => other,
    })
}

/// Returns the text of an error. Ottla's own command adds the way out.
fn explained(error: &ClientError, spelling: Spelling) -> String {
    match (error, spelling) {
        (ClientError::NoIdempotence(cause), Spelling::Ottla) => format!(
            "The cluster refuses idempotent writes: {}. If you may write to the topic, add -X \
             enable.idempotence=false; a retry can then store a record twice.",
            cause.to_string().trim_end_matches('.')
        ),
        _ => error.to_string(),
    }
}

/// Returns the error for an item with `len` bytes, of which the reader keeps at most `max_len`.
pub fn too_long(len: usize, max_len: usize, producer: &Producer) -> ClientError {
    let limit = producer.settings().max_request_size;
    if max_len == limit {
        return too_large(len, limit);
    }
    let text = format!(
        "Its JSON has {len} bytes, and max.request.size={limit} allows at most {max_len} bytes of \
         JSON for one record."
    );
    ClientError::refused(ErrorCode::MessageTooLarge, text)
}

/// Produces the lines of the standard input. Each record is tagged with the number of its line.
struct LineWriter<'i, 'w, 'c> {
    producer: Producer,
    input: LineInput<'i>,
    progress: Progress,
    last: Place,
    delivered: usize,
    /// Lines that make the tool fail.
    undelivered: usize,
    console: &'w mut Console<'c>,
}

impl LineWriter<'_, '_, '_> {
    fn run(&mut self) -> Result<usize, Failure> {
        let read = match self.input.origin {
            Origin::Files(paths) => self.read_files(paths),
            Origin::Input(file) => self.read_input(Some(file.try_clone()?)),
            Origin::StandardInput => self.read_input(terminal::input_file()?),
            Origin::EmptyLine => {
                let item = Item { place: Place::of_line(1), text: Ok(&[]), schema: None };
                self.write(item, self.producer.client().clock().wall())
            }
        };
        // The lines before an invalid one are still produced.
        if !matches!(read, Err(Failure::Client(_))) {
            self.producer.flush()?;
            self.input.sender.finish(&mut self.producer, self.console)?;
            self.producer.flush()?;
        }
        self.report_outcomes()?;
        read?;
        match self.undelivered {
            0 => Ok(self.delivered),
            count => Err(Failure::Message(format!("{count} message(s) were not acknowledged."))),
        }
    }

    fn read_files(&mut self, paths: &[PathBuf]) -> Result<(), Failure> {
        // Only the size is checked first, because reading a named pipe would lose its contents.
        let max_len = self.input.max_len as u64;
        if let Some(path) =
            paths.iter().find(|path| path.metadata().is_ok_and(|it| it.len() >= max_len))
        {
            let path = path.display();
            return Err(Failure::Message(format!("{path}: {LARGE_FILE}. Nothing was written.")));
        }
        paths.iter().try_for_each(|path| self.read_file(path))
    }

    fn read_file(&mut self, path: &PathBuf) -> Result<(), Failure> {
        let mut bytes = Vec::new();
        let place = Place { unit: Unit::File, number: self.last.number + 1, line: 1 };
        let limit = self.input.max_len as u64;
        let reason = match File::open(path).and_then(|it| it.take(limit).read_to_end(&mut bytes)) {
            Ok(len) if len == self.input.max_len => LARGE_FILE.into(),
            Ok(_) => {
                return self.write(
                    Item { place, text: Ok(&bytes), schema: None },
                    self.producer.client().clock().wall(),
                );
            }
            Err(error) => error.to_string(),
        };
        Err(Failure::Message(format!("{}: {reason}. No later file was written.", path.display())))
    }

    /// Adds to the first piece of the input what follows it at once. Returns true if the input has ended.
    fn gather(&self, start: &mut Vec<u8>, chunks: &Chunks) -> io::Result<bool> {
        let (client, layout) = (self.producer.client(), self.input.layout);
        let (max_bytes, time) = if layout.has_records() { RECORDS_PREVIEW } else { VALUES_PREVIEW };
        let deadline = client.clock().monotonic() + time;
        // Nothing could be written before the format is known anyway.
        let is_open = |start: &[u8]| InputFormat::of(start, false).is_none();
        let mut awaits_format = self.input.detection.is_some() && is_open(start);
        while start.len() < max_bytes && !client.is_stopping() {
            let left = deadline.saturating_sub(client.clock().monotonic());
            if left.is_zero() && !awaits_format {
                break;
            }
            match chunks.recv_timeout(if awaits_format { INPUT_WAIT } else { left.min(INPUT_WAIT) })
            {
                Ok(chunk) => {
                    start.extend(chunk?);
                    awaits_format = awaits_format && is_open(start);
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(true),
            }
        }
        Ok(false)
    }

    fn reader(&self) -> Reader {
        Reader::new(self.input.layout, self.input.max_len)
    }

    /// Decides the layout from the start of the input, unless an option has named it.
    fn detect(&mut self, start: &[u8], has_ended: bool) -> Result<(), Failure> {
        let Some(detection) = self.input.detection else { return Ok(()) };
        // Only a request to stop leaves the format open, and then nothing is written.
        let format = InputFormat::of(start, has_ended).unwrap_or(InputFormat::Lines);
        let (layout, note) = detection
            .layout(format)
            .map_err(|reason| Failure::Message(format!("{reason}. Nothing was written.")))?;
        note.iter().for_each(|note| self.console.note(note));
        self.input.layout = layout;
        Ok(())
    }

    fn read_input(&mut self, mut file: Option<File>) -> Result<(), Failure> {
        let is_file = file.as_ref().is_some_and(|it| it.metadata().is_ok_and(|it| it.is_file()));
        let max_len = self.input.max_len;
        let mut needs_preview = self.input.sender.wants_preview();
        if let Some(file) = &mut file
            && is_file
            && std::mem::take(&mut needs_preview)
        {
            let (position, mut start) = (file.stream_position()?, Vec::new());
            (&*file).take(MAX_DETECTED_BYTES as u64).read_to_end(&mut start)?;
            self.detect(&start, start.len() < MAX_DETECTED_BYTES)?;
            file.seek(SeekFrom::Start(position))?;
            let mut all = BufReader::with_capacity(READ_CHUNK_BYTES, &*file);
            let preview =
                Preview { input: &mut all, reader: self.reader(), max_len, is_whole: true };
            self.input.sender.preview(&mut self.producer, preview, self.console)?;
            file.seek(SeekFrom::Start(position))?;
        }
        let chunks = read_chunks(file, self.producer.waker())?;
        let mut reader = self.reader();
        while !self.producer.client().is_stopping() {
            // A poll asks the broker for the topic, which would create it.
            let has_topic = self.producer.partition_count() > 0;
            let chunk = chunks.recv_timeout(if has_topic { Duration::ZERO } else { INPUT_WAIT });
            let now = self.producer.client().clock().wall();
            match chunk {
                Ok(chunk) => {
                    let mut chunk = chunk?;
                    if std::mem::take(&mut needs_preview) {
                        let is_whole = self.gather(&mut chunk, &chunks)?;
                        self.detect(&chunk, is_whole)?;
                        reader = self.reader();
                        let preview = Preview {
                            input: &mut &chunk[..],
                            reader: self.reader(),
                            max_len,
                            is_whole,
                        };
                        self.input.sender.preview(&mut self.producer, preview, self.console)?;
                    }
                    reader.push(&chunk, &mut |item| self.write(item, now))?;
                }
                Err(RecvTimeoutError::Timeout) if has_topic => self.producer.poll(Duration::MAX)?,
                Err(RecvTimeoutError::Timeout) if is_file => {}
                Err(RecvTimeoutError::Timeout) => self.without_input(false)?,
                Err(RecvTimeoutError::Disconnected) => {
                    reader.finish(&mut |item| self.write(item, now))?;
                    return self.without_input(true);
                }
            }
            self.report_outcomes()?;
            self.progress.show(format_args!("{} records written", self.delivered));
        }
        Ok(())
    }

    fn without_input(&mut self, has_ended: bool) -> Result<(), Failure> {
        match self.producer.partition_count() == 0 && self.undelivered == 0 {
            true => self.input.sender.without_input(&mut self.producer, has_ended, self.console),
            false => Ok(()),
        }
    }

    fn write(
        &mut self,
        Item { place, text, schema }: Item<'_>,
        now: Timestamp,
    ) -> Result<(), Failure> {
        let now = if self.input.pacer.is_some() { self.await_turn()? } else { now };
        // With `--sync`, the rest of a piece of input can take minutes.
        if self.producer.client().is_stopping() {
            return Ok(());
        }
        self.last = place;
        if let Some(schema) = schema {
            self.input
                .sender
                .check_container(&mut self.producer, schema)
                .map_err(|reason| place.error(reason))?;
        }
        let text = match text {
            Ok(text) => text,
            Err(len) => {
                let error = too_long(len, self.input.max_len, &self.producer);
                return self.report(&[RecordPlace::of_number(place.number)], error);
            }
        };
        self.input.sender.send(&mut self.producer, text, place, now, self.console)?;
        if self.input.on_refusal == OnRefusal::Stop {
            self.producer.flush()?;
            self.report_outcomes()?;
        }
        Ok(())
    }

    /// Waits until the next record is due, and returns the time then.
    fn await_turn(&mut self) -> Result<Timestamp, Failure> {
        let now = self.producer.client().clock().monotonic();
        let turn = self.input.pacer.as_mut().map_or(now, |pacer| pacer.next_turn(now));
        loop {
            let client = self.producer.client();
            let left = turn.saturating_sub(client.clock().monotonic()).min(INPUT_WAIT);
            // A poll would create the topic, so nothing waits before the first record.
            if left.is_zero() || client.is_stopping() || self.producer.partition_count() == 0 {
                return Ok(client.clock().wall());
            }
            self.producer.poll(left)?;
            self.report_outcomes()?;
            self.progress.show(format_args!("{} records written", self.delivered));
        }
    }

    fn report_outcomes(&mut self) -> Result<(), Failure> {
        for (partition, count) in self.producer.take_possible_duplicates() {
            let records =
                if count == 1 { "1 record".into() } else { format!("up to {count} records") };
            self.console.gap(&format!(
                "{records} may be duplicated in {}-{partition}. The broker did not acknowledge the \
                 write, and cannot recognize the retry as a duplicate.",
                self.input.topic
            ));
        }
        for outcome in self.producer.outcomes() {
            match outcome.offset {
                Ok(_) => self.delivered += outcome.tags.len(),
                Err(error) => self.report(&outcome.tags, error)?,
            }
        }
        Ok(())
    }

    fn report(&mut self, lines: &[RecordPlace], error: ClientError) -> Result<(), Failure> {
        if self.input.on_refusal == OnRefusal::Stop {
            return Err(error.into());
        }
        let refusals =
            [ErrorCode::MessageTooLarge, ErrorCode::RecordListTooLarge, ErrorCode::InvalidRecord];
        if self.input.on_refusal == OnRefusal::FailAtEnd
            || lines.len() > 1
            || !error.code().is_some_and(|code| refusals.contains(&code))
        {
            self.undelivered += lines.len();
        }
        let unit = self.last.unit.name();
        let what = match lines {
            [first, .., last] => {
                format!("{} messages of {unit}s {} to {}", lines.len(), first.offset, last.offset)
            }
            _ => format!("message of {unit} {}", lines.first().map_or(0, |it| it.offset)),
        };
        let (topic, error) = (self.input.topic, explained(&error, self.console.spelling));
        // A closed error output is no reason to drop the other lines.
        let _ = writeln!(self.console.err, "Error when sending {what} to topic {topic}: {error}");
        Ok(())
    }
}

/// Reads the file, or else the standard input, on another thread, which wakes the producer for each piece.
fn read_chunks(file: Option<File>, waker: Waker) -> io::Result<Chunks> {
    let (sender, chunks) = sync_channel(MAX_WAITING_CHUNKS);
    let is_terminal = file.is_none() && io::stdin().is_terminal();
    spawn("input", Priority::Normal, move || {
        let mut input: Box<dyn Read> = match file {
            Some(file) => Box::new(file),
            None => Box::new(io::stdin().lock()),
        };
        let mut buffer = vec![0; READ_CHUNK_BYTES];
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_the_reader_is_printed_without_control_characters() {
        let error = Place::of_line(1).error("unknown field \x1b[2J\n".to_owned());
        let message = Failure::from(error).to_string();
        assert!(message.contains(r"unknown field \x1b[2J\n"), "{message:?}");
    }
}
