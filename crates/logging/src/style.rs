//! Colours on the standard output.

use std::env::var_os;
use std::io::{self, IsTerminal as _};

use ottla_system::sys::os::terminal;

#[derive(Clone, Copy, Debug)]
pub enum Style {
    Heading,
    /// What a user types or copies.
    Literal,
    Dim,
    Warning,
    Error,
}

impl Style {
    /// The text is left as it is for a pipe, a dumb terminal, and with `NO_COLOR`.
    pub fn paint(self, text: &str) -> String {
        let has_colours = io::stdout().is_terminal()
            && var_os("NO_COLOR").is_none_or(|value| value.is_empty())
            && terminal::has_escapes().unwrap_or(false);
        let code = match self {
            Self::Heading => "1;32",
            Self::Literal => "36",
            Self::Dim => "2",
            Self::Warning => "1;33",
            Self::Error => "1;31",
        };
        if has_colours { format!("\x1b[{code}m{text}\x1b[0m") } else { text.to_owned() }
    }
}
