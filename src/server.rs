//! The broker as a process: starts it, waits for a signal, stops it.

use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use ottla_config::{Config, added_listeners, keys};
use ottla_logging::ShortLog;
use ottla_node::full_disk;
use ottla_storage::log::file_names::LOCK;
use ottla_system::sys::clock::within;
use ottla_system::sys::os::lock_holder::{self, WakeUps};
use ottla_system::sys::os::{process, terminal};
use ottla_system::sys::real_disk::RealDisk;
use ottla_system::sys::signals::{Quit, Signals};
use ottla_system::sys::{descriptors, memory};
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tracing::{debug, error, info, warn};

use crate::inquiry;
use crate::node::{Broker, StartError, StartFailure, has_begun_additions, kafka_lines, port_owner};

const END_OF_INPUT: &str = "the end of the standard input";

/// How long the start of a temporary broker may go on after it was told to stop.
const REST_OF_START: Duration = Duration::from_secs(5);

const SECOND_BROKER: &str = "start a second one with --port 9192 --data-dir DIRECTORY";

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
        Err(error) => return failed(&StartError::Thread(error).to_string()),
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
    let listening =
        Signals::listen().and_then(|stop| Ok((stop, Quit::listen()?, WakeUps::listen()?)));
    let (mut signals, mut quit, mut wake_ups) = match listening {
        Ok(signals) => signals,
        Err(error) => return failed(&StartError::Thread(error).to_string()),
    };
    let mut stop = Box::pin(async {
        tokio::select! {
            name = signals.wait() => Some(name),
            Ok(()) = stdin_closed => None,
        }
    });
    let mut start = pin!(Broker::start_or_explain(config.clone()));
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
        Err(failure) => return failed(&explain(&failure, &config, is_of_library)),
    };
    if let Some(line) = broker.overridden_addresses() {
        warn!("{line}");
    }
    full_disk::warnings(&broker.parts().log_store).iter().for_each(|line| warn!("{line}"));
    announce(&broker);
    let lock = broker.config().node().metadata_log_dir.join(LOCK);
    let mut stop_request = pin!(lock_holder::stop_request(&lock));
    on_ready(&broker);
    let result = loop {
        tokio::select! {
            // A broker that is about to end must not answer that it is ready.
            biased;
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
                let reason = with_disk_advice(reason, &config);
                error!("The broker failed: {reason}");
                break Err(reason);
            }
            () = quit.wait() => info!("{}", broker.summary()),
            () = wake_ups.wait() => {
                if let Err(error) = inquiry::answer(&broker, &config) {
                    debug!("Cannot answer `ottla --detach`: {error}");
                }
            }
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

/// Returns the error of a start, and what the user can do about it.
fn explain(failure: &StartFailure, config: &Config, is_of_library: bool) -> String {
    let mut text = with_disk_advice(failure.error.to_string(), config);
    let owner = failure.taken_port.and_then(port_owner::describe);
    if let Some(owner) = &owner {
        text += &format!(". {owner}");
    }
    if failure.is_taken && !is_of_library && !config.has_file() && config.container().is_none() {
        text += &match owner {
            Some(_) => format!(", or {SECOND_BROKER}"),
            None => format!(". If another broker is already running, stop it, or {SECOND_BROKER}"),
        };
        if added_listeners::login(config).is_some() || config.get(keys::OTTLA_DOCKER_PORT).is_some()
        {
            text += &format!(". {ADDED_PORTS}");
        }
    }
    text
}

/// Adds the largest topics and the ways out to a reason that is a full disk.
pub(crate) fn with_disk_advice(reason: String, config: &Config) -> String {
    let node = config.node();
    let dirs = [&node.log_dirs[..], std::slice::from_ref(&node.metadata_log_dir)].concat();
    full_disk::explain(reason, &*RealDisk::shared(), &dirs)
}

fn failed(cause: &str) -> Result<(), String> {
    let reason = format!("The broker failed to start: {cause}");
    error!("{reason}");
    Err(reason)
}
