//! Runs a command on this console, which sends its events to all of its processes.

use std::ffi::OsStr;
use std::path::{self, Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::{env, io};

use tokio::signal::windows::{CtrlBreak, CtrlC, ctrl_break, ctrl_c};

/// Those of `PATHEXT` that start without a file association.
const EXTENSIONS: &str = ".COM;.EXE;.BAT;.CMD";

const STATUS_CONTROL_C_EXIT: u32 = 0xC000_013A;

pub struct Foreground {
    _handlers: Option<(CtrlC, CtrlBreak)>,
}

impl Foreground {
    pub fn prepare() -> io::Result<Self> {
        Ok(Self { _handlers: None })
    }

    pub fn run(&mut self, command: &mut Command) -> io::Result<ExitStatus> {
        // If this process ignored Ctrl-C instead of handling it, the command would inherit that.
        self._handlers = Some((ctrl_c()?, ctrl_break()?));
        command.status()
    }

    pub fn was_interrupted(&self, status: ExitStatus) -> bool {
        status.code() == Some(STATUS_CONTROL_C_EXIT.cast_signed())
    }
}

/// The standard library tries only `.exe`, but `npm` is `npm.cmd`, beside a script `npm` for Unix.
pub fn command(program: &OsStr) -> Command {
    Command::new(find(Path::new(program)).unwrap_or_else(|| program.into()))
}

fn find(program: &Path) -> Option<PathBuf> {
    let can_start = |it: &&str| EXTENSIONS.split(';').any(|known| known.eq_ignore_ascii_case(it));
    let extensions = env::var("PATHEXT").unwrap_or_else(|_| EXTENSIONS.to_owned());
    let extensions = match program.extension() {
        Some(own) if can_start(&format!(".{}", own.display()).as_str()) => vec![""],
        _ => extensions.split(';').filter(can_start).collect(),
    };
    let path = env::var_os("PATH").filter(|_| program.components().count() == 1);
    // cmd finds `mvnw` in the current directory. Coming last, a file there hides no program.
    for directory in path.iter().flat_map(env::split_paths).chain([PathBuf::new()]) {
        for extension in &extensions {
            let mut file = directory.join(program).into_os_string();
            file.push(extension.to_ascii_lowercase());
            if Path::new(&file).is_file() {
                return path::absolute(file).ok();
            }
        }
    }
    None
}

#[expect(clippy::disallowed_methods, reason = "`main` can return only 8 of the 32 bits")]
pub fn end_like(status: ExitStatus) -> u8 {
    let code = status.code().unwrap_or(1);
    u8::try_from(code).unwrap_or_else(|_| std::process::exit(code))
}
