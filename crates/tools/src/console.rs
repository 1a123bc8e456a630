//! The output of a tool, and what differs there between Kafka's spelling and ours.
//!
//! Beside its result, one of Ottla's own commands can speak in two ways. A [note](Console::note)
//! never means that the result is doubtful. A [gap](Console::gap) does, and ends in exit code 1.

use std::io::{self, IsTerminal as _, Write};

use ottla_formats::escape::{append_visible, visible};

use crate::Failure;

/// How a command was written.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Spelling {
    /// `topics --list`. Scripts rely on Kafka's output and exit codes.
    Kafka,
    /// `topics list`. Each error goes to the standard error, and gives the exit code 1.
    Ottla,
}

pub struct Console<'c> {
    pub out: &'c mut dyn Write,
    pub err: &'c mut dyn Write,
    pub spelling: Spelling,
    /// A part of the work has failed, and the tool has said so and gone on.
    pub has_failed: bool,
}

impl Console<'_> {
    /// Returns true if the output is for a person to read, so that it can differ from Kafka's.
    /// Kafka's spelling never counts, because scripts often have a terminal from `docker exec -t`.
    pub fn is_interactive(&self) -> bool {
        self.spelling == Spelling::Ottla && io::stdout().is_terminal()
    }

    /// Prints something that is good to know, although the result is right and complete.
    pub fn note(&mut self, text: &str) {
        let _ = writeln!(self.err, "{text}");
    }

    /// Reports that the result is incomplete or doubtful, and lets the work go on. One of Ottla's own
    /// commands then exits with 1. Kafka's tools only warn, because they keep Kafka's exit codes.
    pub fn gap(&mut self, text: &str) {
        self.has_failed = true;
        let label = match self.spelling {
            Spelling::Kafka => "Warning",
            Spelling::Ottla => "Error",
        };
        self.note(&format!("{label}: {text}"));
    }

    /// Tells a person about a change for which Kafka's tool prints nothing.
    pub fn confirm(&mut self, line: &str) -> io::Result<()> {
        if self.is_interactive() { writeln!(self.out, "{line}") } else { Ok(()) }
    }

    /// Prints an error that Kafka's tool has on the standard output.
    pub fn error(&mut self, line: &str) -> io::Result<()> {
        self.has_failed = true;
        match self.spelling {
            Spelling::Kafka => writeln!(self.out, "{line}"),
            Spelling::Ottla => writeln!(self.err, "{}", line.trim_start()),
        }
    }

    /// Returns a failure that Kafka's tool reports like invalid arguments, although they are valid.
    pub fn failure_like_usage(&self, text: String) -> Failure {
        match self.spelling {
            Spelling::Kafka => Failure::Usage(text),
            Spelling::Ottla => Failure::Message(text),
        }
    }

    /// A name that a client has chosen, for a table. Unlike [`Escaping`], this also covers line
    /// breaks, and comes before the width of a column is known.
    pub fn name(&self, name: &str) -> String {
        match self.spelling == Spelling::Ottla || io::stdout().is_terminal() {
            true => visible(name),
            false => name.to_owned(),
        }
    }
}

/// An output that passes no control characters except line breaks and tabs.
pub struct Escaping<'w> {
    pub inner: &'w mut dyn Write,
    pub is_on: bool,
}

impl Write for Escaping<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.is_on {
            return self.inner.write(bytes);
        }
        let is_layout = |byte: &u8| matches!(byte, b'\n' | b'\t');
        let mut escaped = Vec::new();
        for part in bytes.chunk_by(|a, b| is_layout(a) == is_layout(b)) {
            match part.iter().all(is_layout) {
                true => escaped.extend_from_slice(part),
                false => append_visible(part, &mut escaped),
            }
        }
        self.inner.write_all(&escaped)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
