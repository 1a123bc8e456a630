//! The standard input and output, and the user's shell.

use std::fs::File;
use std::io::{self, IsTerminal as _, Stdout, Write};
use std::os::windows::io::AsHandle as _;
use std::sync::LazyLock;

use winapi_util::console::Console;
use winapi_util::file::typ;
use windows_sys::Win32::Foundation::ERROR_PIPE_NOT_CONNECTED;

pub const END_OF_INPUT: &str = "Ctrl-Z";

/// Takes any bytes. The standard library refuses to write those to a console that are not UTF-8.
pub fn stdout() -> impl Write {
    let inner = io::stdout();
    Output { is_terminal: inner.is_terminal(), inner }
}

struct Output {
    inner: Stdout,
    is_terminal: bool,
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.is_terminal {
            return self.inner.write(bytes).map_err(with_broken_pipe);
        }
        self.inner.write_all(String::from_utf8_lossy(bytes).as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush().map_err(with_broken_pipe)
    }
}

/// Of the three codes for a reader that has left, the standard library knows two.
fn with_broken_pipe(error: io::Error) -> io::Error {
    match error.raw_os_error() == Some(ERROR_PIPE_NOT_CONNECTED as i32) {
        true => io::Error::new(io::ErrorKind::BrokenPipe, error),
        false => error,
    }
}

/// A console must be asked to understand them. Git Bash can have none, and sets `TERM`.
pub fn has_escapes() -> Option<bool> {
    static IS_ENABLED: LazyLock<bool> = LazyLock::new(|| {
        let console = Console::stdout().or_else(|_| Console::stderr());
        console.and_then(|mut it| it.set_virtual_terminal_processing(true)).is_ok()
    });
    Some(std::env::var_os("TERM").map_or(*IS_ENABLED, |name| name != "dumb"))
}

/// The metadata of a pipe are those of a file, and a console has none.
pub fn input_file() -> io::Result<Option<File>> {
    if !typ(io::stdin()).is_ok_and(|kind| kind.is_disk()) {
        return Ok(None);
    }
    Ok(Some(io::stdin().as_handle().try_clone_to_owned()?.into()))
}

pub fn is_output_file_or_device() -> bool {
    typ(io::stdout()).is_ok_and(|kind| kind.is_disk() || kind.is_char())
}

/// No quotes suit both cmd.exe and PowerShell. These are for the second, the default.
pub fn command_word(path: &str) -> String {
    match path.chars().all(|c| c.is_alphanumeric() || r"\/:._-".contains(c)) {
        true => path.to_owned(),
        false => format!("& '{}'", path.replace('\'', "''")),
    }
}
