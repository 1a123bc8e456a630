//! Loads a seed folder into a cluster without topics before clients are served, and again at each
//! reset.
//!
//! ```text
//! first start    ─▶ choose the loader ─▶ set the mark ─▶ create topics ─▶ fill ─▶ remove the mark
//! changed folder ─▶ rehearse ─▶ vote ─▶ set the mark ─▶ delete all topics ─▶ continue as above
//!  or, without --reseed ─▶ plan ─▶ add the new schemas and topics
//! reset          ─▶ restore schemas ─▶ the usual reset ─▶ fill
//! ```
//!
//! The *mark* is a setting in the cluster's metadata, so every broker can see that a load is
//! running or was killed. The change that removes the mark also stores the folder's fingerprint. At
//! later startups, a broker compares its folder with that fingerprint.

mod additions;
mod decisions;
mod fill;
mod marks;
mod metadata;
mod reload;
mod reset;
mod schema_ids;
mod schemas;
mod start;
mod stored_records;

use std::path::PathBuf;
use std::sync::{Arc, OnceLock, Weak};

use ottla_broker::BrokerParts;
use ottla_broker::client_ids::is_client_id_of_nodes;
use ottla_broker::reset::ResetKind;
use ottla_broker::seed::{PendingReset, Seed};
use ottla_broker::steps::applied;
use ottla_config::{Config, keys, seed};
use ottla_formats::folder::{Fingerprint, Folder, SubjectCache};
use ottla_http::Started;
use ottla_network::Dispatcher;
use ottla_node::topics_at_start;
use ottla_protocol::apis::ListenerKind;
use ottla_system::sys::tasks::blocking;
use ottla_system::sys::thread::{Priority, run_with_stack};
use ottla_system::sys::watch;
use tokio::sync::Mutex;
use tracing::warn;

pub use self::additions::has_begun_additions;
use super::{SeedReport, StartError, gate};

/// The stack size of the thread that reads the folder. Schema parsers recurse up to their depth
/// limits.
const STACK_BYTES: usize = 8 << 20;

/// The seed of a node that is starting, if it has one.
pub struct Seeding(Option<PendingLoad>);

/// A folder that has been read but not loaded yet.
struct PendingLoad {
    folder: Arc<Folder>,
    fingerprint: Fingerprint,
    seed: Arc<NodeSeed>,
    /// Sending `true` lets the waiting clients in. Dropping it before that disconnects them.
    opener: watch::Sender<bool>,
}

/// What a running node keeps of its seed, in order to load it again at a reset.
#[derive(Debug)]
struct NodeSeed {
    path: PathBuf,
    subjects: Arc<parking_lot::Mutex<SubjectCache>>,
    is_open: watch::Receiver<bool>,
    /// The running node. The reference is weak because the node owns this struct.
    started: OnceLock<Weak<Started>>,
    /// A reset holds this lock while it runs, because two resets at once would load the records
    /// twice.
    resetting: Mutex<Option<reset::CachedFingerprint>>,
}

impl Seeding {
    /// Reads the configured folder, if any. This finds most mistakes before the node writes
    /// anything.
    pub async fn open(config: &Config) -> Result<Self, StartError> {
        let Some(path) = seed::folder(config) else {
            if config.get(keys::OTTLA_SEED_RELOAD_ENABLE) {
                warn!(
                    "--reseed and {} have no effect without --seed or {}",
                    keys::OTTLA_SEED_RELOAD_ENABLE.name,
                    keys::OTTLA_SEED_DIR.name
                );
            }
            return Ok(Self(None));
        };
        if config.get(keys::OTTLA_SEED_PARTIAL_ENABLE) {
            return Err(start_error(format!(
                "{} keeps the topics of an unfinished load, but loading a seed folder would delete \
                 them. Remove either that setting or the seed folder from the configuration",
                keys::OTTLA_SEED_PARTIAL_ENABLE.name
            )));
        }
        if !config.node().is_broker {
            warn!(
                "{} has no effect on a node that is only a controller",
                keys::OTTLA_SEED_DIR.name
            );
            return Ok(Self(None));
        }
        let (opener, is_open) = watch::channel(false);
        let seed = Arc::new(NodeSeed {
            path,
            subjects: Arc::default(),
            is_open,
            started: OnceLock::new(),
            resetting: Mutex::default(),
        });
        let folder = seed.read(config).await.map_err(start_error)?;
        let fingerprint = read_fingerprint(&folder).await.map_err(start_error)?;
        Ok(Self(Some(PendingLoad { folder, fingerprint, seed, opener })))
    }

    /// Wraps a dispatcher so that clients wait until the load has ended. Other brokers are served
    /// at once.
    pub fn hold_clients(&self, parts: &BrokerParts, inner: Arc<Dispatcher>) -> Arc<Dispatcher> {
        let Some(PendingLoad { seed, .. }) = &self.0 else { return inner };
        parts.seed.get_or_init(|| Arc::clone(seed) as _);
        let is_open = seed.is_open.clone();
        Arc::new(move |connection, frame| {
            if connection.listener.kind == ListenerKind::Controller || is_from_broker(&frame) {
                return inner(connection, frame);
            }
            gate::pass_when_open(&inner, &is_open, connection, frame)
        })
    }

    /// Loads the seed if that is needed, and then lets clients in. It logs the warnings of
    /// its report.
    pub async fn load(self, started: &Arc<Started>) -> Result<SeedReport, StartError> {
        let parts = &started.parts;
        let Some(PendingLoad { folder, fingerprint, seed, opener }) = self.0 else {
            let config = parts.config.current();
            if config.node().is_broker && config.get(keys::OTTLA_SEED_PARTIAL_ENABLE) {
                metadata::set_mark(parts, seed::LOADING, false).await.map_err(start_error)?;
            }
            let warnings = additions::warnings_of_partial_topics(&parts.controller.image());
            warnings.iter().for_each(|it| warn!("{it}"));
            return Ok(SeedReport { warnings, ..SeedReport::default() });
        };
        seed.started.get_or_init(|| Arc::downgrade(started));
        let loaded = Box::pin(start::load_or_wait(parts, &seed.path, &folder, &fingerprint)).await;
        let mut report = loaded.map_err(start_error)?;
        let partial = additions::warnings_of_partial_topics(&parts.controller.image());
        report.mismatches.splice(..0, partial.clone());
        report.warnings.splice(..0, partial);
        if report.mismatches.is_empty() {
            report.mismatches.extend(start::deleted_data(parts, &seed.path, &folder).await);
        }
        report.mismatches.extend_from_slice(&folder.unread_data);
        report.warnings.iter().for_each(|it| warn!("{it}"));
        let config = parts.config.current();
        topics_at_start::create(&parts.controller, &config, config.topics_at_start()).await?;
        applied(parts, parts.controller.image().offset).await;
        opener.send_replace(true);
        Ok(SeedReport { digest: Some(fingerprint.digest()), ..report })
    }
}

/// Returns the hash of the folder that a node with these settings would load.
#[cfg(feature = "program")]
pub async fn seed_digest(config: &Config) -> Result<Option<String>, StartError> {
    Ok(Seeding::open(config).await?.0.map(|load| load.fingerprint.digest()))
}

/// Reports a failed load as a storage error. A new variant of `StartError` would break programs
/// that match on all variants.
fn start_error(reason: String) -> StartError {
    StartError::Storage(format!("the seed cannot be loaded: {reason}"))
}

/// True if another broker sent this request. A node's own tools, such as the health check, must
/// wait like any client.
fn is_from_broker(frame: &[u8]) -> bool {
    let id = gate::client_id(frame).filter(|id| id.starts_with(b"broker-"));
    id.and_then(|id| str::from_utf8(id).ok()).is_some_and(is_client_id_of_nodes)
}

/// Starts work that reads files and parses schemas, on a thread with a large stack.
fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> impl Future<Output = Result<T, String>> {
    let thread = blocking(move || {
        let mut result = Err(String::new());
        run_with_stack("seed", Priority::Normal, STACK_BYTES, || result = work())
            .map_err(|it| it.to_string())?;
        result
    });
    async { thread.await.map_err(|error| error.to_string())? }
}

async fn read_fingerprint(folder: &Arc<Folder>) -> Result<Fingerprint, String> {
    let folder = Arc::clone(folder);
    on_thread(move || folder.fingerprint()).await
}

impl NodeSeed {
    async fn read(&self, config: &Config) -> Result<Arc<Folder>, String> {
        let path = self.path.clone();
        let table = config.table();
        let subjects = Arc::clone(&self.subjects);
        let folder =
            on_thread(move || Folder::open_with(&path, table, &mut subjects.lock())).await?;
        metadata::check_names(&folder, config)?;
        Ok(Arc::new(folder))
    }
}

impl Seed for NodeSeed {
    fn is_waiting(&self) -> bool {
        !*self.is_open.borrow()
    }

    fn reset<'a>(&'a self, parts: &'a Arc<BrokerParts>, kind: ResetKind) -> PendingReset<'a> {
        Box::pin(self.reset_to_folder(parts, kind))
    }
}
