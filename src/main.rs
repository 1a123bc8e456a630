//! The program `ottla`: runs the command on the command line, by default a broker.

use std::io::{Write, stderr};
use std::process::ExitCode;

use ottla::command_line::{self, Action};
use ottla::server;
use ottla_system::sys::os::{process, terminal};

fn main() -> ExitCode {
    process::run_program(run, cfg!(target_feature = "crt-static"))
}

fn run() -> ExitCode {
    ottla_system::sys::hash::use_random_keys();
    match command_line::run(std::env::args_os(), &mut terminal::stdout(), &mut stderr()) {
        Action::Exit(code) => ExitCode::from(code),
        Action::Serve(config) => match ottla_logging::init() {
            // The log is dropped after the server, so that it writes the server's last lines.
            Ok(_log) => server::run(*config),
            Err(error) => {
                let _ = writeln!(stderr(), "The log cannot be started: {error}");
                ExitCode::FAILURE
            }
        },
    }
}
