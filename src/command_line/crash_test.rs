//! `ottla crash-test`: gives the crate `ottla_crash_test` the brokers of `ottla run`, and a terminal.

use std::cell::RefCell;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use clap::Args;
use ottla_crash_test::{Broker, Error, Host};
use ottla_system::sys::os::{IS_WINDOWS, signals};
use ottla_tools::progress::{Messages, Progress};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::CommandError;
use super::run::broker::BrokerProcess;
use super::run::options::{Mode, Options};
use super::run::variables;

const CANNOT_JUDGE: u8 = 3;

const AFTER_HELP: &str = "\
Example: ottla crash-test --input orders=orders.jsonl -- python billing.py

The service runs twice without faults, and then once for each fault, each time with a new broker on
localhost:9092. It gets the same environment variables as the command of `ottla run`. Two faults
start a second instance of it.

The exit code is 0 if the service passes, 1 if it fails a fault or a check, 2 for a usage error, and 3
if it cannot be judged.";

/// These are the arguments of `ottla crash-test`.
#[derive(Debug, Args)]
#[command(
    override_usage = "ottla crash-test --input <TOPIC=FILE> [OPTIONS] -- <COMMAND>...\n       ottla crash-test --send <COMMAND> [OPTIONS] -- <COMMAND>...",
    after_help = AFTER_HELP
)]
pub struct Arguments {
    #[command(flatten)]
    test: ottla_crash_test::Options,
    #[command(flatten, next_help_heading = "Broker options")]
    broker: Options,
}

struct Program<'a> {
    options: &'a Options,
    progress: RefCell<Progress>,
}

/// Runs the test, and returns the exit code. After a signal, it ends this process as the signal would have.
pub fn run(arguments: &Arguments, out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    let signal = Arc::new(AtomicUsize::new(0));
    match run_until(&signal, arguments, out) {
        Ok(code) => code,
        Err(Error::Usage(reason)) => {
            let _ = writeln!(err, "error: {reason}");
            2
        }
        Err(error) => {
            let _ = writeln!(err, "{error}");
            if let number @ 1.. = signal.load(Ordering::Relaxed) {
                let _ = signals::end_as(number as i32);
            }
            CANNOT_JUDGE
        }
    }
}

fn run_until(
    signal: &Arc<AtomicUsize>,
    arguments: &Arguments,
    out: &mut dyn Write,
) -> Result<u8, Error> {
    if IS_WINDOWS {
        return Err(Error::Usage(
            "ottla crash-test needs signals, which Windows lacks. Run it in WSL or a container"
                .to_owned(),
        ));
    }
    signals::store_in(signal)?;
    let words = std::env::args_os().skip(2).map(|it| it.to_string_lossy().into_owned());
    let program =
        Program { options: &arguments.broker, progress: RefCell::new(Progress::new(true)) };
    ottla_crash_test::run(
        &arguments.test,
        &Vec::from_iter(words),
        &program,
        Arc::clone(signal),
        &mut Messages(out),
    )
}

impl Host for Program<'_> {
    fn start_broker(&self, data: &Path) -> Result<Broker, Error> {
        let options = self.options.with(Mode::keeping_data_in(data.to_owned()));
        let started = options.refuse_ignored().and_then(|()| options.check_ports());
        let (process, ready) =
            started.and_then(|()| BrokerProcess::start(&options)).map_err(|error| match error {
                CommandError::Usage(reason) => Error::Usage(reason),
                error => Error::Failed(format!("The broker did not start. {error}")),
            })?;
        if let [reason, ..] = ready.seed_mismatches() {
            return Err(Error::Usage(format!("the data does not match the seed: {reason}")));
        }
        let http = ready.http().filter(|_| options.http_scheme() == "http");
        let http = http.ok_or_else(|| {
            Error::Usage(
                "ottla crash-test needs the broker's HTTP listener, without TLS".to_owned(),
            )
        })?;
        let credentials =
            options.credentials().and_then(|it| it.split_once(':')).map(|(user, password)| {
                let [user, password] =
                    [user, password].map(|it| utf8_percent_encode(it, NON_ALPHANUMERIC));
                format!("://{user}:{password}@")
            });
        let registry = ready.schema_registry.as_ref();
        Ok(Broker {
            servers: ready.bootstrap_servers.clone(),
            advice_for_containers: options
                .advice_for_containers(ready.sasl_ssl.as_ref().map(|it| &*it.bootstrap_servers)),
            http: http.to_owned(),
            registry: registry
                .map(|url| url.replacen("://", credentials.as_deref().unwrap_or("://"), 1)),
            variables: variables::for_command(&options, &ready, Some(&format!("http://{http}")))?,
            process: Box::new(process),
        })
    }

    fn seed_folder(&self) -> Option<&Path> {
        self.options.seed_folder().map(Path::new)
    }

    fn show_progress(&self, text: &str) {
        self.progress.borrow_mut().show(format_args!("{text}"));
    }
}
