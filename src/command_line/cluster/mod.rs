//! `ottla cluster`: starts several nodes on this computer, for development and tests.
//!
//! Each node is a process of its own with a properties file, so that it can be killed and started
//! again alone. `layout.rs` chooses addresses and settings, `processes.rs` runs the nodes, and
//! `control.rs` serves the API for failures on demand for all of them.

mod banner;
mod control;
mod layout;
mod ledger;
mod log_file;
mod pages;
mod peer;
mod processes;
mod report;
mod seed_log;
mod watchdog;

use std::io::{self, IsTerminal as _, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use ottla_config::keys;
use ottla_system::sys::clock::{sleep, within};
use ottla_system::sys::os::IS_WINDOWS;
use ottla_system::sys::signals::Signals;
use tokio::net::TcpListener;

use self::control::Control;
use self::layout::Layout;
use self::processes::{Processes, State};
use super::fixture::{self, Fixture};
use super::{CommandError, key_and_value};
use crate::node::local::{OWN_KEYS, check_replicas};
use crate::node::sasl_ssl::NOT_FOR_CLUSTERS;

const NOT_ON_WINDOWS: &str = "`ottla cluster` is not available on Windows. Start one node with \
                              `ottla`, or run the cluster in WSL or Docker.";

/// Interval between checks whether all nodes run.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Maximum time in which the failure of one node counts as that of the start.
const START_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub struct Arguments {
    /// Start this many nodes. Each node is both a broker and a controller.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=99))]
    nodes: u16,
    /// The port of the first node. The other nodes use the following ports, and each controller
    /// uses its node's port plus 1000. Use 0 to pick free ports on 127.0.0.1.
    #[arg(long, default_value_t = 9092, value_parser = clap::value_parser!(u16).range(0..=60_000))]
    port: u16,
    /// Store the data, properties files and logs of all nodes in this directory. Reuse it to
    /// restart the cluster.
    #[arg(long, visible_alias = "data-dir", default_value = "ottla-cluster")]
    directory: PathBuf,
    /// Store data in a temporary directory, and delete it on exit.
    #[arg(long, conflicts_with = "directory")]
    temporary: bool,
    /// The first node's port for metrics and the web UI. The other nodes use the following ports.
    /// Defaults to 9404, or to free ports.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=60_000))]
    http_port: Option<u16>,
    /// Shorten Kafka's timers, for development and tests.
    #[arg(long)]
    dev: bool,
    /// Let consumers keep their partitions while paused in a debugger.
    #[arg(long)]
    breakpoints: bool,
    /// Load topics, schemas and records from this seed folder.
    #[arg(long, value_name = "FOLDER", value_parser = NonEmptyStringValueParser::new())]
    seed: Option<String>,
    /// If the seed folder has changed, delete all data and load it again.
    #[arg(long)]
    reseed: bool,
    /// Serve a schema registry on each node, on ports starting at 8081, or on free ports with
    /// --port=0.
    #[arg(long)]
    schema_registry: bool,
    /// Add listeners for Docker Desktop or Podman. The first node is at host.docker.internal:PORT,
    /// and the other nodes use the following ports.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..=60_000))]
    docker_port: Option<u16>,
    /// Only to say why it is refused.
    #[arg(long, hide = true)]
    sasl_ssl: Option<String>,
    /// The port on 127.0.0.1 through which `ottla faults` controls the cluster, including killing,
    /// pausing and restarting nodes. Defaults to a free port. Requires `--override
    /// ottla.faults.enable=true`.
    #[arg(long, value_name = "PORT")]
    control_port: Option<u16>,
    #[command(flatten)]
    fixture: Fixture,
    /// Set a broker setting on all nodes; may be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = setting)]
    overrides: Vec<(String, String)>,
    /// This process is the watchdog of another one.
    #[arg(long, hide = true, exclusive = true)]
    watchdog: bool,
}

fn setting(text: &str) -> Result<(String, String), String> {
    match key_and_value(text)? {
        (key, _) if OWN_KEYS.contains(&key.as_str()) => {
            Err(format!("{key} follows from --nodes, --port and --directory"))
        }
        (key, _) if key == keys::OTTLA_DOCKER_PORT.name => Err("use --docker-port".to_owned()),
        setting => Ok(setting),
    }
}

/// Starts the nodes and waits until a signal ends them.
pub fn run(arguments: &Arguments, out: &mut dyn Write) -> Result<u8, CommandError> {
    let has_login = arguments.overrides.iter().any(|it| it.0 == keys::OTTLA_SASL_SSL_LOGIN.name);
    if has_login || arguments.sasl_ssl.is_some() {
        return Err(CommandError::Usage(NOT_FOR_CLUSTERS.to_owned()));
    }
    if IS_WINDOWS {
        return Err(CommandError::Refused(NOT_ON_WINDOWS.to_owned()));
    }
    if arguments.watchdog {
        watchdog::run();
        return Ok(0);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let code = runtime.block_on(async {
        let mut signals = Signals::listen()?;
        let stdin_closed = arguments.fixture.watch_stdin()?;
        let mut layout = Layout::new(arguments)?;
        let listener = layout.control.take().map(TcpListener::from_std).transpose()?;
        let ignored = arguments.fixture.ignored_variables(&arguments.overrides, &mut io::stderr());
        let processes = Arc::new(Processes::new(layout, ignored)?);
        let code = tokio::select! {
            code = supervise(arguments, &processes, listener, out) => code,
            _ = signals.wait() => Ok(0),
            Ok(()) = stdin_closed => Ok(0),
        };
        processes.stop_all().await;
        code
    });
    // Resolving a host name may still block; do not wait for it.
    runtime.shutdown_background();
    code
}

/// Starts the nodes and reports those that end. Returns if they cannot start, or all have failed.
async fn supervise(
    arguments: &Arguments,
    processes: &Arc<Processes>,
    listener: Option<TcpListener>,
    out: &mut dyn Write,
) -> Result<u8, CommandError> {
    if !processes.format()? {
        return Ok(1);
    }
    let config = processes.config()?;
    if arguments.temporary {
        check_replicas(&config, arguments.nodes.into())?;
    }
    processes.ids().try_for_each(|id| processes.start(id))?;
    let address = listener.as_ref().map(TcpListener::local_addr).transpose()?;
    if let Some(listener) = listener {
        tokio::spawn(Control::new(Arc::clone(processes)).serve(listener));
    }
    let mut errors = io::stderr();
    let reports: &mut dyn Write = if arguments.fixture.json {
        if !processes.are_ready(processes.ids().len()).await {
            processes.report_ended(&mut errors)?;
            seed_log::problems(processes).iter().try_for_each(|it| writeln!(errors, "{it}"))?;
            return Ok(1);
        }
        let Layout { nodes, directory, .. } = &processes.layout;
        let servers: Vec<_> = nodes.iter().map(|node| node.address.as_str()).collect();
        fixture::print_ready(
            &servers.join(","),
            address,
            directory,
            // The watchdog removes it.
            None,
            &processes.describe(),
            &[config.warnings(), &seed_log::problems(processes)].concat(),
            out,
        )?;
        &mut errors
    } else {
        processes.print(out)?;
        if let Some(address) = address {
            writeln!(out, "Fault injection is enabled: ottla faults --url {address}")?;
        }
        writeln!(out, "Press Ctrl-C to stop all.")?;
        out.flush()?;
        let are_ready = within(START_TIMEOUT, processes.are_ready(processes.ids().len())).await;
        seed_log::problems(processes).iter().try_for_each(|it| writeln!(out, "{it}"))?;
        if processes.has_failed_start() {
            processes.report_ended(out)?;
            writeln!(out, "The cluster has not started, so all nodes stop.")?;
            return Ok(1);
        }
        if are_ready == Some(true) {
            writeln!(out, "All nodes are ready.")?;
            // The lines before it stay, since scripts can have a terminal, too.
            if io::stdout().is_terminal() {
                write!(out, "\n{}", banner::text(&processes.layout, &config))?;
            }
            out.flush()?;
        }
        out
    };
    loop {
        sleep(CHECK_INTERVAL).await;
        // The reader of a pipe may be gone, and the nodes go on.
        let _ = processes.report_ended(reports);
        for id in processes.ids() {
            // They also go on if somebody has removed a log.
            let _ = processes.log(id).rotate_if_full();
        }
        if processes.ids().all(|id| processes.state(id) == State::Failed) {
            return Ok(1);
        }
    }
}
