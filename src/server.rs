//! The broker as a process: starts it, waits for a signal, stops it.

use std::process::ExitCode;

use rustix::process::{WaitOptions, getpid, wait};
use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};
use tracing::{error, info, warn};

use crate::config::Config;
use crate::node::{Broker, StartError};
use crate::sys::descriptors;
use crate::sys::signals::Signals;

/// Exit code when the start fails.
const FAILED: u8 = 1;

/// Runs a broker until SIGTERM, SIGINT, or SIGHUP unless that is ignored. Returns 0 after a clean
/// stop, 1 when the broker does not start or fails.
pub fn run(config: Config) -> ExitCode {
    if let Err((error, limit)) = descriptors::raise_limit() {
        warn!("The limit of open files stays at {limit}: {error}");
    }
    let runtime = match Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return failed(&StartError::Thread(error)),
    };
    if getpid().is_init() {
        runtime.spawn(reap_orphans());
    }
    runtime.block_on(serve(config))
}

/// The first process of a container inherits what its health checks leave behind, such as the timer
/// of busybox's `timeout`. Each would keep its process id for ever.
async fn reap_orphans() {
    let Ok(mut ended) = signal(SignalKind::child()) else { return };
    loop {
        while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
        if ended.recv().await.is_none() {
            return;
        }
    }
}

async fn serve(config: Config) -> ExitCode {
    // Before the start, so that a signal during it is not lost.
    let listening = Signals::listen().and_then(|stop| Ok((stop, signal(SignalKind::quit())?)));
    let (mut stop, mut quit) = match listening {
        Ok(signals) => signals,
        Err(error) => return failed(&StartError::Thread(error)),
    };
    let started = tokio::select! {
        started = Broker::start(config) => started,
        name = stop.wait() => {
            info!("Stopped by {name} during the start");
            return ExitCode::SUCCESS;
        }
    };
    let broker = match started {
        Ok(broker) => broker,
        Err(error) => return failed(&error),
    };
    // Scripts and test containers wait for this line. From now on the broker serves requests.
    info!("[KafkaRaftServer nodeId={}] Kafka Server started", broker.node_id());
    let code = loop {
        tokio::select! {
            name = stop.wait() => {
                info!("Terminating process due to signal {name}");
                break ExitCode::SUCCESS;
            }
            reason = broker.failed() => {
                error!("The broker failed: {reason}");
                break ExitCode::from(FAILED);
            }
            // Kafka prints its threads and continues.
            _ = quit.recv() => info!("{}", broker.summary()),
        }
    };
    broker.stop().await;
    code
}

fn failed(error: &StartError) -> ExitCode {
    error!("The broker failed to start: {error}");
    ExitCode::from(FAILED)
}
