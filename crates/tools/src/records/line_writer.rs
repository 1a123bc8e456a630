//! Produces lines, JSON documents or files, for `ottla produce` and `kafka-console-producer`.

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal as _, Read as _, Seek as _, SeekFrom, Write};
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;

use serde::de::IgnoredAny;

use super::lines::{Line, LineSplitter};
use crate::client::producer::{Producer, too_large};
use crate::client::{ClientError, Waker};
use crate::progress::Progress;
use crate::protocol::ErrorCode;
use crate::sys::os::terminal;
use crate::sys::thread::{Priority, spawn};
use crate::types::Timestamp;
use crate::{Failure, end_if_signalled, stop_on_signals};

/// The input is read in pieces of this size, of which so many may wait.
const READ_CHUNK_BYTES: usize = 64 << 10;
const MAX_WAITING_CHUNKS: usize = 16;
/// Half of Kafka's `buffer.memory`, which keeps the whole process below 64 MB.
pub const BUFFER_BYTES: usize = 16 << 20;
/// Before the first line, a request to stop is noticed within this time.
const INPUT_WAIT: Duration = Duration::from_millis(100);
/// So much input, of so much time, is held back for [`LineInput::prepare`].
const PREVIEW_BYTES: usize = 16 << 20;
const PREVIEW_TIME: Duration = Duration::from_millis(500);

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

/// Sends the record of a line, given the line's number and the time.
type SendLine<'s> =
    &'s dyn Fn(&mut Producer<usize>, &[u8], usize, Timestamp) -> Result<(), Failure>;

type Prepare<'p> = &'p dyn Fn(&mut Producer<usize>, &mut dyn BufRead) -> Result<(), Failure>;
type Chunks = Receiver<io::Result<Vec<u8>>>;

/// What becomes a record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Unit<'u> {
    Line,
    /// A line that must be JSON.
    JsonLine,
    /// A line that CR alone ends too.
    CrLine,
    Document,
    File(&'u [PathBuf]),
}

impl Unit<'_> {
    pub fn splitter(self, max_len: usize) -> LineSplitter {
        match self {
            Self::CrLine => LineSplitter::with_cr(max_len),
            _ => LineSplitter::new(max_len, self == Self::Document),
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Line | Self::JsonLine | Self::CrLine => "line",
            Self::Document => "document",
            Self::File(_) => "file",
        }
    }
}

/// How a tool treats its input.
pub struct LineInput<'i> {
    pub topic: &'i str,
    /// Most bytes of a line.
    pub max_len: usize,
    pub unit: Unit<'i>,
    pub on_refusal: OnRefusal,
    /// Gets the input before any of it is sent: all of a file, and the start of a pipe.
    pub prepare: Option<Prepare<'i>>,
    pub send: SendLine<'i>,
}

/// Returns the number of records that were written. After a signal, it ends the process.
pub fn write_lines(
    producer: Producer<usize>,
    input: LineInput<'_>,
    err: &mut dyn Write,
) -> Result<usize, Failure> {
    stop_on_signals(producer.client())?;
    let stop = producer.client().stop_flag();
    let done = LineWriter { producer, input, number: 0, delivered: 0, undelivered: 0, err }.run();
    // The input was not read to its end, which the exit status must show.
    end_if_signalled(&stop)?;
    done
}

/// True if CR may be meant to end lines: in text with several, or with one at its end.
pub fn has_cr_lines(all: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(all) else { return false };
    text.chars().all(|it| matches!(it, '\t' | '\r' | ' '..))
        && (text.ends_with('\r') || text.matches('\r').nth(1).is_some())
}

/// Produces the lines of the standard input. Each record is tagged with the number of its line.
struct LineWriter<'w> {
    producer: Producer<usize>,
    input: LineInput<'w>,
    /// Of the last line.
    number: usize,
    delivered: usize,
    /// Lines that make the tool fail.
    undelivered: usize,
    err: &'w mut dyn Write,
}

impl LineWriter<'_> {
    fn run(&mut self) -> Result<usize, Failure> {
        let mut progress = Progress::new(!io::stdin().is_terminal());
        let read = match self.input.unit {
            Unit::File(paths) => paths.iter().try_for_each(|path| self.read_file(path)),
            _ => self.read_input(&mut progress),
        };
        // The lines before an invalid one are still produced.
        if !matches!(read, Err(Failure::Client(_))) {
            self.producer.flush()?;
        }
        self.report_outcomes()?;
        read?;
        match self.undelivered {
            0 => Ok(self.delivered),
            count => Err(Failure::Told(format!("{count} message(s) were not acknowledged."))),
        }
    }

    fn read_file(&mut self, path: &PathBuf) -> Result<(), Failure> {
        let mut bytes = Vec::new();
        let limit = self.input.max_len as u64;
        let reason = match File::open(path).and_then(|it| it.take(limit).read_to_end(&mut bytes)) {
            Ok(len) if len == self.input.max_len => "it is too large for max.request.size".into(),
            Ok(_) => return self.write(Ok(&bytes), self.producer.client().clock().wall()),
            Err(error) => error.to_string(),
        };
        Err(Failure::Told(format!("{}: {reason}. No later file was written.", path.display())))
    }

    /// The start of the input, as far as it comes at once.
    fn preview(&self, chunks: &Chunks) -> io::Result<Vec<u8>> {
        let client = self.producer.client();
        let mut start = Vec::new();
        let mut deadline = Duration::MAX;
        while start.len() < PREVIEW_BYTES
            && client.clock().monotonic() < deadline
            && !client.is_stopping()
        {
            match chunks.recv_timeout(INPUT_WAIT) {
                Ok(chunk) => {
                    start.extend(chunk?);
                    deadline = deadline.min(client.clock().monotonic() + PREVIEW_TIME);
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        Ok(start)
    }

    fn read_input(&mut self, progress: &mut Progress) -> Result<(), Failure> {
        if let Some(mut file) = terminal::input_file()?
            && let Some(prepare) = self.input.prepare.take()
        {
            let position = file.stream_position()?;
            prepare(&mut self.producer, &mut BufReader::with_capacity(READ_CHUNK_BYTES, &file))?;
            file.seek(SeekFrom::Start(position))?;
        }
        let chunks = read_chunks(self.producer.waker())?;
        let mut splitter = self.input.unit.splitter(self.input.max_len);
        if let Some(prepare) = self.input.prepare {
            let start = self.preview(&chunks)?;
            prepare(&mut self.producer, &mut &start[..])?;
            let now = self.producer.client().clock().wall();
            splitter.push(&start, |line| self.write(line, now))?;
            self.report_outcomes()?;
        }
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
                    // What is no JSON as one line can only be meant as several.
                    if let Some(Ok(all)) = splitter.rest()
                        && (self.number, self.input.unit) == (0, Unit::JsonLine)
                        && has_cr_lines(all)
                        && serde_json::from_slice::<IgnoredAny>(all).is_err()
                    {
                        let is_cr = |byte: &u8| *byte == b'\r';
                        let all = all.strip_suffix(b"\r").unwrap_or(all);
                        return all.split(is_cr).try_for_each(|line| self.write(Ok(line), now));
                    }
                    return splitter.rest().map_or(Ok(()), |line| self.write(line, now));
                }
            }
            self.report_outcomes()?;
            progress.show(format_args!("{} records written", self.delivered));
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
            Err(len) => return self.report(&[self.number], too_large(len, self.input.max_len)),
        };
        (self.input.send)(&mut self.producer, line, self.number, now)?;
        if self.input.on_refusal == OnRefusal::Stop {
            self.producer.flush()?;
            self.report_outcomes()?;
        }
        Ok(())
    }

    fn report_outcomes(&mut self) -> Result<(), Failure> {
        for outcome in self.producer.outcomes() {
            match outcome.offset {
                Ok(_) => self.delivered += outcome.tags.len(),
                Err(error) => self.report(&outcome.tags, error)?,
            }
        }
        Ok(())
    }

    fn report(&mut self, lines: &[usize], error: ClientError) -> Result<(), Failure> {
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
        let unit = self.input.unit.name();
        let what = match lines {
            [first, .., last] => format!("{} messages of {unit}s {first} to {last}", lines.len()),
            _ => format!("message of {unit} {}", lines.first().unwrap_or(&0)),
        };
        // A closed error output is no reason to drop the other lines.
        let _ =
            writeln!(self.err, "Error when sending {what} to topic {}: {error}", self.input.topic);
        Ok(())
    }
}

/// Reads the standard input on another thread, which wakes the producer for each piece.
fn read_chunks(waker: Waker) -> io::Result<Chunks> {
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
