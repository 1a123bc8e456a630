//! The program `ottla`: runs the command on the command line, by default a broker.

use std::io::{Write, stderr, stdout};
use std::process::ExitCode;

use ottla::command_line::{self, Action};
use ottla::{logging, server};

fn main() -> ExitCode {
    #[cfg(all(target_os = "linux", target_env = "gnu", target_feature = "crt-static"))]
    ottla_system::sys::resolver::static_glibc::avoid_modules();
    ottla_system::sys::hash::use_random_keys();
    match command_line::run(std::env::args_os(), &mut stdout(), &mut stderr()) {
        Action::Exit(code) => ExitCode::from(code),
        Action::Serve(config) => match logging::init() {
            // The log is dropped after the server, so that it writes the server's last lines.
            Ok(_log) => server::run(*config),
            Err(error) => {
                let _ = writeln!(stderr(), "The log cannot be started: {error}");
                ExitCode::FAILURE
            }
        },
    }
}
