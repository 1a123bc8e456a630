//! The broker as a process: starts it, waits for a signal, stops it.

use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use ottla_config::{Config, added_listeners, keys};
use ottla_logging::ShortLog;
use ottla_storage::log::file_names::LOCK;
use ottla_system::sys::clock::within;
use ottla_system::sys::os::{lock_holder, process, terminal};
use ottla_system::sys::signals::{Quit, Signals};
use ottla_system::sys::{descriptors, memory};
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tracing::{error, info, warn};

use crate::node::has_begun_additions;
use crate::node::{Broker, StartError, kafka_lines};

const END_OF_INPUT: &str = "the end of the standard input";

/// How long the start of a temporary broker may go on after it was told to stop.
const REST_OF_START: Duration = Duration::from_secs(5);

const SECOND_BROKER: &str = ". If another broker is already running, stop it, or start a second one \
                             with --port 9192 --data-dir DIRECTORY";

const ADDED_PORTS: &str =
    "Use ottla.sasl.ssl.port and --docker-port to move the SASL_SSL and DOCKER listeners";

/// Runs a broker until SIGTERM, SIGINT, or SIGHUP unless that is ignored. Returns 0 after a clean
/// stop, 1 when the broker does not start or fails.
pub fn run(config: Config) -> ExitCode {
    let (_, never) = oneshot::channel();
    run_until(config, false, false, never, &mut |_| {})
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// As [`run`], but also stops when `stdin_closed` gets a value. Calls `on_ready` when the broker serves
/// clients. The error has been logged. `removes_data` says that the caller does so afterwards.
pub(crate) fn run_until(
    config: Config,
    is_of_library: bool,
    removes_data: bool,
    stdin_closed: oneshot::Receiver<()>,
    on_ready: &mut dyn FnMut(&Broker),
) -> Result<(), String> {
    if let Err((error, limit)) = descriptors::raise_limit() {
        warn!("The limit of open files stays at {limit}: {error}");
    }
    if let Some(limit) = memory::limit() {
        info!(
            "The memory limit is {} MiB, so a buffer has at most {} MiB by default",
            limit >> 20,
            memory::budget(usize::MAX) >> 20
        );
    }
    let runtime = match Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return failed(&StartError::Thread(error), ""),
    };
    runtime.spawn(process::reap_orphans());
    runtime.block_on(serve(config, is_of_library, removes_data, stdin_closed, on_ready))
}

async fn serve(
    config: Config,
    is_of_library: bool,
    removes_data: bool,
    stdin_closed: oneshot::Receiver<()>,
    on_ready: &mut dyn FnMut(&Broker),
) -> Result<(), String> {
    // Before the start, so that a signal during it is not lost.
    let listening = Signals::listen().and_then(|stop| Ok((stop, Quit::listen()?)));
    let (mut signals, mut quit) = match listening {
        Ok(signals) => signals,
        Err(error) => return failed(&StartError::Thread(error), ""),
    };
    let mut stop = Box::pin(async {
        tokio::select! {
            name = signals.wait() => Some(name),
            Ok(()) = stdin_closed => None,
        }
    });
    let has_flags = !is_of_library && !config.has_file() && config.container().is_none();
    let advice = match (added_listeners::login(&config), config.get(keys::OTTLA_DOCKER_PORT)) {
        (None, None) => SECOND_BROKER.to_owned(),
        _ => format!("{SECOND_BROKER}. {ADDED_PORTS}"),
    };
    let mut start = pin!(Broker::start_or_explain(config));
    let started = tokio::select! {
        started = &mut start => started,
        signal = &mut stop => {
            info!("Stopped by {} during startup", signal.unwrap_or(END_OF_INPUT));
            drop(stop);
            if let Some(broker) = end_start(start, removes_data, &mut signals).await {
                broker.shut_down(removes_data).await;
            }
            return Ok(());
        }
    };
    let broker = match started {
        Ok(broker) => broker,
        Err(it) if has_flags && it.is_taken => return failed(&it.error, &advice),
        Err(it) => return failed(&it.error, ""),
    };
    if let Some(line) = broker.overridden_addresses() {
        warn!("{line}");
    }
    announce(&broker);
    let lock = broker.config().node().metadata_log_dir.join(LOCK);
    let mut stop_request = pin!(lock_holder::stop_request(&lock));
    on_ready(&broker);
    let result = loop {
        tokio::select! {
            signal = &mut stop => {
                match signal {
                    _ if ShortLog::current().is_some() => info!("Shutting down"),
                    Some(name) => info!("Terminating process due to signal {name}"),
                    None => info!("Terminating process due to {END_OF_INPUT}"),
                }
                break Ok(());
            }
            () = &mut stop_request => {
                info!("Terminating process due to `ottla stop`");
                break Ok(());
            }
            reason = broker.failed() => {
                error!("The broker failed: {reason}");
                break Err(reason);
            }
            () = quit.wait() => info!("{}", broker.summary()),
        }
    };
    broker.shut_down(removes_data).await;
    result
}

/// Waits for the rest of a start that was stopped, if abandoning it would do harm.
async fn end_start<E>(
    start: impl Future<Output = Result<Broker, E>>,
    removes_data: bool,
    signals: &mut Signals,
) -> Option<Broker> {
    if has_begun_additions() {
        info!("Finishing the seed's new topics first. Another signal leaves them partly loaded");
        return tokio::select! {
            started = start => started.ok(),
            _ = signals.wait() => None,
        };
    }
    // The threads of an abandoned start would still create files while the data is removed.
    if removes_data { within(REST_OF_START, start).await?.ok() } else { None }
}

fn announce(broker: &Broker) {
    if let Some(log) = ShortLog::current() {
        tokio::spawn(broker.log_topic_changes());
        log.print_banner(&broker.short_banner(&program()));
        return;
    }
    // Scripts and test containers wait for this line. From now on the broker serves requests.
    kafka_lines::server_started(&broker.config());
    for line in broker.banner() {
        info!("{line}");
    }
}

/// This program as a word of a shell. After `cargo run`, it is not on the path.
pub(crate) fn program() -> String {
    let called = std::env::args_os().next().and_then(|it| it.into_string().ok());
    terminal::command_word(called.as_deref().unwrap_or("ottla"))
}

fn failed(error: &StartError, advice: &str) -> Result<(), String> {
    let reason = format!("The broker failed to start: {error}{advice}");
    error!("{reason}");
    Err(reason)
}
