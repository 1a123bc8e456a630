//! `ottla cluster`: starts several nodes on this computer, for development.
//!
//! Each node is a process of its own with a properties file, so that it can be killed and started
//! again alone.

use std::fmt::Write as _;
use std::fs;
use std::io::{Read as _, Seek as _, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use clap::Args;
use rustix::process::{Pid, Signal, kill_process};

use super::{CommandError, key_and_value};
use crate::config::listeners::parse_address;
use crate::log_manager::meta_properties::MetaProperties;
use crate::sys::clock::within;
use crate::sys::random::Random;
use crate::sys::real_disk::RealDisk;
use crate::sys::signals::Signals;
use crate::types::uuid_text;

/// Distance between the port for clients and that for controllers.
const CONTROLLER_PORTS: u16 = 1000;

/// Interval between checks whether all nodes run.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The key of the address for metrics and the web UI.
const HTTP_LISTENER: &str = "ottla.http.listener";

/// Settings that differ between the nodes or tie them together.
const OWN_KEYS: [&str; 8] = [
    "node.id",
    "process.roles",
    "controller.quorum.voters",
    "listeners",
    "advertised.listeners",
    "log.dirs",
    "log.dir",
    "metadata.log.dir",
];

/// So much of the end of a log is searched for why the node ended.
const LOG_TAIL_BYTES: u64 = 16 << 10;

#[derive(Debug, Args)]
pub struct Arguments {
    /// Number of nodes. Each is broker and controller.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=99))]
    nodes: u16,
    /// Port of the first node. The others have the next ones, and controllers 1000 more.
    #[arg(long, default_value_t = 9092, value_parser = clap::value_parser!(u16).range(1..=60_000))]
    port: u16,
    /// Directory for the data, properties and log output of all nodes. It can be used again.
    #[arg(long, default_value = "ottla-cluster")]
    directory: PathBuf,
    /// Port of the first node for metrics and the web UI. The others have the next ones.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=60_000))]
    http_port: Option<u16>,
    /// A setting of all nodes. Can be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = setting)]
    overrides: Vec<(String, String)>,
}

fn setting(text: &str) -> Result<(String, String), String> {
    match key_and_value(text)? {
        (key, _) if OWN_KEYS.contains(&key.as_str()) => {
            Err(format!("{key} follows from --nodes, --port and --directory"))
        }
        setting => Ok(setting),
    }
}

impl Arguments {
    /// The address of a node for HTTP. A port that is given is that of the first node.
    fn http_listener(&self, id: u16) -> Option<String> {
        let own = self.http_port.map(|port| format!("localhost:{port}"));
        let given = self.overrides.iter().rfind(|(key, _)| key == HTTP_LISTENER);
        let first = given.map(|(_, address)| address.clone()).or(own)?;
        let port = parse_address(&first).and_then(|(_, port)| port.checked_add(id - 1));
        match first.rsplit_once(':').zip(port) {
            Some(((host, first), port)) if first != "0" => Some(format!("{host}:{port}")),
            _ => Some(first),
        }
    }
}

struct Node {
    id: u16,
    file: PathBuf,
    process: Child,
}

/// Starts the nodes and waits until a signal ends them.
pub fn run(arguments: &Arguments, out: &mut dyn Write) -> Result<u8, CommandError> {
    let Arguments { nodes, port, directory, .. } = arguments;
    fs::create_dir_all(directory)?;
    let program = std::env::current_exe()?;
    let cluster_id = cluster_id(directory)?;
    let file_of = |id| directory.join(format!("node-{id}.properties"));
    for id in 1..=*nodes {
        let file = file_of(id);
        fs::write(&file, properties(arguments, id))?;
        let formatted = Command::new(&program)
            .args(["storage", "format", "--ignore-formatted", "-t", &cluster_id, "-c"])
            .arg(&file)
            .stdout(Stdio::null())
            .status()?;
        if !formatted.success() {
            return Ok(1);
        }
    }
    let mut running = Vec::new();
    for id in 1..=*nodes {
        let file = file_of(id);
        running.push(Node { id, process: start(&program, directory, id, &file)?, file });
    }
    for node in &running {
        let (id, pid, port) = (node.id, node.process.id(), port + node.id - 1);
        write!(out, "node {id}: localhost:{port}, process {pid}, {}", node.file.display())?;
        match arguments.http_listener(id) {
            Some(http) if http.starts_with(':') => writeln!(out, ", http://localhost{http}/")?,
            Some(http) => writeln!(out, ", http://{http}/")?,
            None => writeln!(out)?,
        }
    }
    writeln!(out, "Press Ctrl-C to stop all.")?;
    out.flush()?;
    wait(running, &program, out)
}

/// The id of the cluster whose data the directory has, or a new one.
fn cluster_id(directory: &Path) -> Result<String, CommandError> {
    let known = MetaProperties::read(&RealDisk, &directory.join("node-1"));
    let known = known.map_err(|error| CommandError::Refused(error.to_string()))?;
    Ok(known.map_or_else(|| uuid_text(Random::from_system().uuid()), |known| known.cluster_id))
}

fn properties(arguments: &Arguments, id: u16) -> String {
    let Arguments { nodes, port, directory, .. } = arguments;
    let voters =
        (1..=*nodes).map(|id| format!("{id}@localhost:{}", port + CONTROLLER_PORTS + id - 1));
    let (client, controller) = (port + id - 1, port + CONTROLLER_PORTS + id - 1);
    let listeners = format!("PLAINTEXT://localhost:{client},CONTROLLER://localhost:{controller}");
    let replicas = (*nodes).min(3);
    let in_sync = replicas.div_ceil(2);
    let mut text = format!(
        "process.roles=broker,controller\nnode.id={id}\ncontroller.quorum.voters={}\n\
         listeners={listeners}\nadvertised.listeners={listeners}\n\
         controller.listener.names=CONTROLLER\nlog.dirs={}\n",
        voters.collect::<Vec<_>>().join(","),
        directory.join(format!("node-{id}")).display(),
    );
    for (key, value) in [
        ("default.replication.factor", replicas),
        ("min.insync.replicas", in_sync),
        ("offsets.topic.replication.factor", replicas),
        ("transaction.state.log.replication.factor", replicas),
        ("transaction.state.log.min.isr", in_sync),
        ("share.coordinator.state.topic.replication.factor", replicas),
        ("share.coordinator.state.topic.min.isr", in_sync),
    ] {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{key}={value}");
    }
    let others = arguments.overrides.iter().filter(|(key, _)| key != HTTP_LISTENER).cloned();
    let http = arguments.http_listener(id).map(|address| (HTTP_LISTENER.to_owned(), address));
    for (key, value) in others.chain(http) {
        let _ = writeln!(text, "{}={}", escaped(&key), escaped(&value));
    }
    text
}

/// Text as a properties file needs it.
fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\").replace('\n', "\\n").replace('\r', "\\r")
}

/// The last error in the log of a node that has failed, or else its last line.
fn last_error(log: &Path) -> Option<String> {
    let (mut file, mut tail) = (fs::File::open(log).ok()?, Vec::new());
    let start = file.metadata().ok()?.len().saturating_sub(LOG_TAIL_BYTES);
    file.seek(SeekFrom::Start(start)).and_then(|_| file.read_to_end(&mut tail)).ok()?;
    let tail = String::from_utf8_lossy(&tail);
    let error = tail.lines().rfind(|line| line.contains("ERROR") || line.contains("panicked"));
    error.or_else(|| tail.lines().next_back()).map(str::to_owned)
}

fn report_end(mut node: Node, program: &Path, out: &mut dyn Write) -> Result<(), CommandError> {
    let (status, log) = (node.process.wait()?, node.file.with_extension("log"));
    let (id, program, file) = (node.id, program.display(), node.file.display());
    writeln!(out, "node {id} has ended ({status}); `{program} {file}` starts it again")?;
    // A node that was killed or stopped has logged no reason.
    if let Some(error) = status.code().filter(|code| *code != 0).and_then(|_| last_error(&log)) {
        writeln!(out, "  {}: {error}", log.display())?;
    }
    Ok(out.flush()?)
}

fn start(program: &Path, directory: &Path, id: u16, file: &Path) -> Result<Child, CommandError> {
    let log = fs::File::create(directory.join(format!("node-{id}.log")))?;
    let errors = log.try_clone()?;
    let mut command = Command::new(program);
    command.arg(file).stdin(Stdio::null()).stdout(log).stderr(errors);
    Ok(command.spawn()?)
}

/// Waits for a signal and passes it on. A node that ends alone is only reported.
fn wait(mut nodes: Vec<Node>, program: &Path, out: &mut dyn Write) -> Result<u8, CommandError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut signals = Signals::listen()?;
        while within(CHECK_INTERVAL, signals.wait()).await.is_none() {
            for ended in nodes.extract_if(.., |node| !matches!(node.process.try_wait(), Ok(None))) {
                report_end(ended, program, out)?;
            }
            if nodes.is_empty() {
                return Ok(1);
            }
        }
        for node in &nodes {
            if let Some(pid) = i32::try_from(node.process.id()).ok().and_then(Pid::from_raw) {
                // It may have ended meanwhile.
                let _ = kill_process(pid, Signal::TERM);
            }
        }
        for mut node in nodes {
            node.process.wait()?;
        }
        Ok(0)
    })
}
