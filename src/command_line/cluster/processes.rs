//! The processes of the nodes: starts, pauses and ends them, and tells when they are ready.

use std::fs;
use std::io::{self, Write};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use ottla_config::flags::TEMPORARY_CLUSTER;
use ottla_config::{Config, Sources};
use ottla_storage::log_manager::meta_properties::MetaProperties;
use ottla_system::sys::clock::{sleep, within};
use ottla_system::sys::os::{ChildSignal, children, files};
use ottla_system::sys::random::Random;
use ottla_system::sys::real_disk::RealDisk;
use ottla_types::uuid_text;
use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};

use super::layout::{Addresses, Layout};
use super::log_file::LogFile;
use super::peer;
use super::watchdog::{Leftovers, Watchdog, signal};
use crate::command_line::CommandError;

/// Pause between checks whether a process has ended or paused, and whether a node is ready.
const PROCESS_POLL: Duration = Duration::from_millis(1);
const READY_POLL: Duration = Duration::from_millis(5);

/// The state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Running,
    Paused,
    /// Not started yet, or ended on demand.
    Stopped,
    /// It has ended by itself, or by a signal of somebody else.
    Failed,
}

impl State {
    pub fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Stopped | Self::Failed => "stopped",
        }
    }
}

struct Node {
    state: State,
    /// Until it is reaped, so that its id is never that of another process.
    process: Option<Child>,
    starts: u64,
    is_told_to_end: bool,
    unreported_end: Option<ExitStatus>,
    last_end: Option<ExitStatus>,
}

struct Table {
    nodes: Vec<Node>,
    watchdog: Watchdog,
    /// No node may start any more.
    is_closed: bool,
}

impl Table {
    fn node(&mut self, id: u16) -> &mut Node {
        &mut self.nodes[usize::from(id - 1)]
    }

    fn tell_watchdog(&mut self, layout: &Layout) {
        let processes = self.nodes.iter().filter_map(|node| node.process.as_ref().map(Child::id));
        let temporary_directory = layout.is_temporary.then(|| layout.directory.clone());
        self.watchdog.tell(&Leftovers { processes: processes.collect(), temporary_directory });
    }
}

pub struct Processes {
    pub layout: Layout,
    program: PathBuf,
    ignored_variables: Vec<String>,
    table: Mutex<Table>,
}

impl Processes {
    /// No node runs yet. Call [`Self::stop_all`] at the end.
    pub fn new(layout: Layout, ignored_variables: Vec<String>) -> io::Result<Self> {
        let program = std::env::current_exe()?;
        let nodes = layout.nodes.iter().map(|_| Node {
            state: State::Stopped,
            process: None,
            starts: 0,
            is_told_to_end: false,
            unreported_end: None,
            last_end: None,
        });
        let watchdog = Watchdog::start(&program)?;
        let mut table = Table { nodes: nodes.collect(), watchdog, is_closed: false };
        table.tell_watchdog(&layout);
        Ok(Self { layout, program, ignored_variables, table: Mutex::new(table) })
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        for name in &self.ignored_variables {
            command.env_remove(name);
        }
        if self.layout.is_temporary {
            command.env(TEMPORARY_CLUSTER, &self.layout.directory);
        }
        if let Some(address) = self.layout.control_address {
            let control = format!("{address} {}", self.layout.instance);
            command.env(crate::node::services::CONTROL_VARIABLE, control);
        }
        command
    }

    pub fn ids(&self) -> RangeInclusive<u16> {
        1..=u16::try_from(self.layout.nodes.len()).unwrap_or(u16::MAX)
    }

    /// The number of nodes that must run for any to start.
    pub fn majority(&self) -> usize {
        self.layout.nodes.len() / 2 + 1
    }

    /// The table, after noting the processes that have ended.
    fn table(&self) -> MutexGuard<'_, Table> {
        let mut table = self.table.lock();
        let mut has_changed = false;
        for node in &mut table.nodes {
            if let Some(Ok(Some(status))) = node.process.as_mut().map(Child::try_wait) {
                node.state = if node.is_told_to_end { State::Stopped } else { State::Failed };
                node.last_end = Some(status);
                (node.process, node.unreported_end, has_changed) = (None, Some(status), true);
            }
        }
        if has_changed {
            table.tell_watchdog(&self.layout);
        }
        table
    }

    pub fn state(&self, id: u16) -> State {
        self.table().node(id).state
    }

    pub fn running(&self) -> Vec<u16> {
        let table = self.table();
        let nodes = self.ids().zip(&table.nodes);
        nodes.filter(|(_, node)| node.state == State::Running).map(|(id, _)| id).collect()
    }

    pub fn exit_status(&self, id: u16) -> Option<ExitStatus> {
        self.table().node(id).last_end
    }

    /// Tells the processes of one node apart.
    pub fn starts(&self, id: u16) -> u64 {
        self.table.lock().node(id).starts
    }

    /// Refuses the directory of a cluster of another size. With other voters, nodes that lack the data could
    /// elect a leader.
    fn check_number_of_nodes(&self) -> Result<(), CommandError> {
        let directory = &self.layout.directory;
        let earlier = (1..=u16::MAX).take_while(|id| self.layout.file(*id).exists()).count();
        let has_data = (1..=earlier).any(|id| directory.join(format!("node-{id}")).exists());
        if !has_data || earlier == self.layout.nodes.len() {
            return Ok(());
        }
        Err(CommandError::Refused(format!(
            "{} has the data of a cluster of another size. Start it with --nodes {earlier}, or name \
             another directory.",
            directory.display()
        )))
    }

    /// Writes the properties and formats new directories. False if that has failed, which is printed.
    pub fn format(&self) -> Result<bool, CommandError> {
        let directory = &self.layout.directory;
        // That broker would take the folders of the nodes for stray partitions.
        if directory.join("meta.properties").exists() && !directory.join("node-1").exists() {
            let shown = directory.display();
            return Err(CommandError::Refused(format!(
                "{shown} has the data of a single broker. Name another directory."
            )));
        }
        self.check_number_of_nodes()?;
        let (created, other_place) = match self.layout.is_temporary {
            true => (files::create_private_dir(directory), "TMPDIR"),
            false => (files::create_private_dir_all(directory), "--directory"),
        };
        let unwritable = |error: io::Error| {
            CommandError::Refused(format!(
                "Cannot write to {}: {error}. Choose another place with {other_place}.",
                directory.display()
            ))
        };
        created.map_err(unwritable)?;
        let cluster_id = cluster_id(directory)?;
        let mut formatting = Vec::new();
        for id in self.ids() {
            let file = self.layout.file(id);
            files::open_private(fs::File::options().write(true).truncate(true), &file)
                .and_then(|mut opened| opened.write_all(self.layout.properties(id).as_bytes()))
                .map_err(unwritable)?;
            let mut command = self.command();
            command.args(["storage", "format", "--ignore-formatted", "-t", &cluster_id, "-c"]);
            command.arg(&file).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
            formatting.push(command.spawn()?);
        }
        let ended = formatting.into_iter().map(Child::wait_with_output);
        let ended = ended.collect::<io::Result<Vec<_>>>()?;
        let failed = ended.iter().find(|output| !output.status.success());
        // The nodes have the same settings, and so the same warnings and errors.
        if let Some(output) = failed.or_else(|| ended.first()) {
            io::stderr().write_all(&output.stderr)?;
        }
        Ok(failed.is_none())
    }

    /// The settings of the first node, after [`Self::format`].
    pub fn config(&self) -> Result<Config, CommandError> {
        let mut sources = Sources::from_process(Some(self.layout.file(1)), Vec::new());
        sources.env.retain(|(name, _)| !self.ignored_variables.contains(name));
        Ok(Config::load(sources)?)
    }

    /// Starts a node unless it has a process.
    pub fn start(&self, id: u16) -> io::Result<()> {
        let mut table = self.table();
        if table.is_closed || table.node(id).process.is_some() {
            return Ok(());
        }
        let (node, file) = (table.node(id), self.layout.file(id));
        let log = self.log(id).open(node.starts == 0)?;
        let mut command = self.command();
        command.arg(file).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        node.process = Some(command.spawn()?);
        (node.state, node.is_told_to_end) = (State::Running, false);
        node.starts += 1;
        table.tell_watchdog(&self.layout);
        Ok(())
    }

    /// Sends a signal that ends a node, even a paused one.
    pub fn tell_to_end(&self, id: u16, with: ChildSignal) {
        let mut table = self.table();
        let node = table.node(id);
        if let Some(process) = &node.process {
            signal(process.id(), with);
            signal(process.id(), ChildSignal::Resume);
            (node.state, node.is_told_to_end) = (State::Stopped, true);
        }
    }

    /// Waits until a node that was told to end has; kills it after `patience`.
    pub async fn ended(&self, id: u16, patience: Duration) {
        let is_ending = || {
            let mut table = self.table();
            table.node(id).is_told_to_end && table.node(id).process.is_some()
        };
        let wait = || async {
            while is_ending() {
                sleep(PROCESS_POLL).await;
            }
        };
        if within(patience, wait()).await.is_none() {
            self.tell_to_end(id, ChildSignal::Kill);
            wait().await;
        }
    }

    /// Pauses a running node, and waits until all of its threads have stopped.
    pub async fn pause(&self, id: u16) {
        let Some(pid) = self.change(id, State::Running, State::Paused, ChildSignal::Pause) else {
            return;
        };
        while self.state(id) == State::Paused && matches!(children::is_paused(pid), Ok(false)) {
            sleep(PROCESS_POLL).await;
        }
    }

    pub fn resume(&self, id: u16) {
        self.change(id, State::Paused, State::Running, ChildSignal::Resume);
    }

    fn change(&self, id: u16, from: State, to: State, with: ChildSignal) -> Option<u32> {
        let mut table = self.table();
        let node = table.node(id);
        let process = node.process.as_ref().filter(|_| node.state == from)?;
        signal(process.id(), with);
        node.state = to;
        Some(process.id())
    }

    /// Ends all nodes, and removes a temporary directory.
    pub async fn stop_all(&self) {
        self.table().is_closed = true;
        let Layout { is_temporary, directory, .. } = &self.layout;
        for id in self.ids() {
            self.tell_to_end(
                id,
                if *is_temporary { ChildSignal::Kill } else { ChildSignal::Terminate },
            );
        }
        for id in self.ids() {
            self.ended(id, Duration::MAX).await;
        }
        if *is_temporary {
            // It may not have been created.
            let _ = fs::remove_dir_all(directory);
        }
        self.table().watchdog.dismiss();
    }

    /// Waits until all running nodes serve clients and know each other. False as soon as fewer than
    /// `needed` run.
    pub async fn are_ready(&self, needed: usize) -> bool {
        loop {
            let running = self.running();
            if running.len() < needed {
                return false;
            }
            let mut are_ready = true;
            for id in &running {
                are_ready = are_ready && peer::is_ready(&self.layout, *id, &running).await;
            }
            if are_ready && self.running() == running {
                return true;
            }
            sleep(READY_POLL).await;
        }
    }

    /// True if a node has ended with an error, and not by a signal. Call it before that is reported.
    pub fn has_failed_start(&self) -> bool {
        let table = self.table();
        table.nodes.iter().filter_map(|node| node.unreported_end?.code()).any(|code| code != 0)
    }

    /// The nodes, as the JSON API lists them.
    pub fn describe(&self) -> Vec<Value> {
        let table = self.table();
        let nodes = self.ids().zip(&table.nodes).map(|(id, node)| {
            let Addresses { address, http, .. } = self.layout.node(id);
            json!({
                "id": id,
                "address": address,
                "http": http,
                "schema_registry": self.layout.registry_url(id),
                "pid": node.process.as_ref().map(Child::id),
                "state": node.state.name(),
                "log": self.log(id).0.to_string_lossy(),
            })
        });
        nodes.collect()
    }

    /// Prints a line for each node that has just been started.
    pub fn print(&self, out: &mut dyn Write) -> io::Result<()> {
        for (id, node) in self.ids().zip(&self.table.lock().nodes) {
            let Addresses { address, http, .. } = self.layout.node(id);
            let (pid, file) = (node.process.as_ref().map_or(0, Child::id), self.layout.file(id));
            write!(out, "node {id}: {address}, process {pid}, {}", file.display())?;
            if let Some(url) = self.layout.registry_url(id) {
                write!(out, ", schema registry {url}")?;
            }
            match http {
                Some(http) if http.starts_with(':') => writeln!(out, ", http://localhost{http}/")?,
                Some(http) => writeln!(out, ", http://{http}/")?,
                None => writeln!(out)?,
            }
        }
        Ok(())
    }

    /// Prints the nodes that have ended since the last call, except on demand.
    pub fn report_ended(&self, out: &mut dyn Write) -> io::Result<()> {
        for (id, node) in self.ids().zip(&mut self.table().nodes) {
            let end = node.unreported_end.take();
            let Some(status) = end.filter(|_| node.state == State::Failed) else { continue };
            let file = self.layout.file(id);
            let (program, shown) = (self.program.display(), file.display());
            writeln!(out, "node {id} has ended ({status}); `{program} {shown}` starts it again")?;
            // A node that was killed or stopped has logged no reason.
            if status.code().is_some_and(|code| code != 0)
                && let Some(error) = self.log(id).last_error()
            {
                writeln!(out, "  {error}")?;
            }
        }
        out.flush()
    }

    pub fn log(&self, id: u16) -> LogFile {
        LogFile(self.layout.file(id).with_extension("log"))
    }
}

/// The id of the cluster whose data the directory has, or a new one.
fn cluster_id(directory: &Path) -> Result<String, CommandError> {
    let known = MetaProperties::read(&RealDisk::default(), &directory.join("node-1"));
    let known = known.map_err(|error| CommandError::Refused(error.to_string()))?;
    Ok(known.map_or_else(|| uuid_text(Random::from_system().uuid()), |known| known.cluster_id))
}
