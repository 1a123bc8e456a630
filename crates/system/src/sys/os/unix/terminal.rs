//! The standard input and output, and the user's shell.

use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;

pub use std::io::stdout;

/// The keys that end typed input.
pub const END_OF_INPUT: &str = "Ctrl-D";

/// Whether the terminal, if there is one, understands escape sequences; `None` if it does not say.
pub fn has_escapes() -> Option<bool> {
    std::env::var_os("TERM").map(|name| name != "dumb")
}

/// The standard input if it is an ordinary file. The two share their position.
pub fn input_file() -> io::Result<Option<File>> {
    let file = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    Ok(file.metadata()?.is_file().then_some(file))
}

/// False if another program reads the standard output.
pub fn is_output_file_or_device() -> bool {
    let output = stdout().as_fd().try_clone_to_owned().map(File::from);
    let kind = output.and_then(|file| file.metadata()).map(|metadata| metadata.file_type());
    kind.is_ok_and(|kind| kind.is_file() || kind.is_char_device())
}

/// The path of a program, as a user types it to run that.
pub fn command_word(path: &str) -> String {
    match path.chars().all(|c| c.is_alphanumeric() || "/._-".contains(c)) {
        true => path.to_owned(),
        false => format!("'{}'", path.replace('\'', r"'\''")),
    }
}
