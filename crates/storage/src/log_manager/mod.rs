//! All logs of a broker, in one or more log directories.
//!
//! ```text
//! open ──► locked, identified ──load──► logs opened ──┬─ open_log ─► lent to its owner
//!                                                     └─ nobody wants it: stray
//! ```
//! [`LogStore::open_log`] passes a log to its owner. The store has a weak reference to the owner,
//! for the periodic jobs. When a directory fails, its logs return errors, and those in others are
//! not affected.
//!
//! Except for `maintenance`, the store's own locks are always the innermost ones, and are not held
//! while an owner is asked for its log.

mod boots;
mod busy_folders;
mod cleaning;
mod deleting;
mod directory;
mod duplicates;
mod letter_case;
mod loading;
mod locks;
mod log_starts;
mod maintenance;
pub mod meta_properties;
mod moving;
mod on_demand;
pub mod set_aside;
#[cfg(test)]
mod tests;
pub mod unused;
pub mod verify;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};

use ottla_system::sys::clock::Clock;
use ottla_system::sys::disk::Disk;
use ottla_system::sys::hash::{HashMap, HashSet};
use ottla_system::sys::random::Random;
use ottla_types::{BrokerId, DirectoryId, Offset, Timestamp, TopicId, TopicPartition};
use parking_lot::Mutex;
use tokio::sync::Notify;

use self::busy_folders::BusyFolder;
pub use self::cleaning::FailedLogs;
use self::directory::LogDirectory;
pub use self::loading::Known;
pub use self::locks::DirectoryLocks;
use self::meta_properties::{MetaProperties, MetaPropertiesError};
pub use self::moving::{FutureLog, may_move};
use crate::log::file_names::{META_PROPERTIES, METADATA_LOG};
use crate::log::files::OpenFiles;
use crate::log::{Log, LogConfig, LogError, LogKind, LogMarks, LogOptions, reserve};

/// Directory ids below this one do not identify a directory (KIP-858).
const RESERVED_IDS: u128 = 100;

/// What the store needs.
#[derive(Debug)]
pub struct StoreOptions {
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// For directory ids and the names of deleted directories.
    pub random: Random,
    /// `log.dirs`
    pub log_dirs: Vec<PathBuf>,
    /// The directory with the metadata log. It is locked even if it is not one of `log_dirs`.
    pub metadata_log_dir: PathBuf,
    /// `node.id`
    pub node_id: BrokerId,
    /// `num.recovery.threads.per.data.dir`
    pub recovery_threads_per_dir: usize,
    /// Maximum number of files that stay open without being in use.
    pub producer_expiration_ms: i64,
    /// Files kept open beyond those in use.
    pub open_files: usize,
}

/// Why the store cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Another process, or another broker in this process, uses the directory.
    #[error("failed to acquire lock on file .lock in {}: a broker instance in another process or thread is using this directory", .0.display())]
    Locked(PathBuf),
    /// The directory is not formatted.
    #[error("no `meta.properties` found in {}: have you run the storage format command?", .0.display())]
    NotFormatted(PathBuf),
    /// The identity of a directory contradicts the others or the configuration.
    #[error("{}: {reason}", .path.display())]
    Identity {
        /// The directory.
        path: PathBuf,
        /// The contradiction.
        reason: String,
    },
    /// `meta.properties` of the metadata directory cannot be read.
    #[error(transparent)]
    MetaProperties(#[from] MetaPropertiesError),
    /// A directory that does not belong to a partition.
    #[error("found directory {}, whose name is not of the form topic-partition: a log directory may contain nothing else", .0.display())]
    UnknownDirectory(PathBuf),
    /// Two directories contain the same partition.
    #[error("duplicate log directories found: {} and {}: move the one that is out of date out of its log directory", .0.display(), .1.display())]
    Duplicate(PathBuf, PathBuf),
    /// All directories have failed.
    #[error("all configured log directories failed: {0}")]
    NoneLeft(String),
    /// The metadata directory cannot be used.
    #[error("{}: {source}", .path.display())]
    Io {
        /// The directory.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
}

/// The owner of a log, which has it behind its own lock.
pub trait LogHolder: Send + Sync {
    /// Calls `act` with the log, while holding the lock.
    fn with_log(&self, act: &mut dyn FnMut(&mut Log));
}

/// The failure of a directory.
#[derive(Clone, Debug)]
pub struct DirectoryFailure {
    /// Its identity.
    pub id: DirectoryId,
    /// Its path.
    pub path: PathBuf,
    /// The first error.
    pub reason: String,
    /// True if no directory is left, or this one has the metadata log: the broker must stop.
    pub fatal: bool,
}

/// Where a new log is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryChoice {
    /// In this directory if it is online, otherwise in the one with the fewest logs.
    Prefer(DirectoryId),
    /// Only in this directory: the log may exist there, and a new one elsewhere would lack its
    /// records.
    Require(DirectoryId),
}

/// A directory, for DescribeLogDirs.
#[derive(Clone, Debug)]
pub struct DirectoryDescription {
    /// Its path.
    pub path: PathBuf,
    /// The first error, if it is offline.
    pub failure: Option<String>,
    /// Total and usable bytes of its volume, if it is online.
    pub space: Option<(u64, u64)>,
    /// Its logs.
    pub logs: Vec<LogDescription>,
}

/// A log, or a copy that will replace one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDescription {
    /// Its partition.
    pub name: TopicPartition,
    /// Its size in bytes.
    pub size: u64,
    /// For a copy: the number of missing offsets, if the original is available.
    pub future: Option<Option<i64>>,
}

/// A log and its owner.
pub(super) struct Hosted {
    pub(super) directory: Arc<LogDirectory>,
    pub(super) marks: Arc<LogMarks>,
    pub(super) owner: Owner,
}

/// The owner of a log.
pub(super) enum Owner {
    /// The store; the log has been loaded and not been requested yet. `None` once it was.
    Store(Arc<Mutex<Option<Log>>>),
    /// Someone who has not been attached.
    Lent,
    /// A holder that the store can reach.
    Holder(Weak<dyn LogHolder>),
}

/// A partition directory that was renamed and will be removed.
pub(super) struct DeletedDirectory {
    pub(super) directory: Arc<LogDirectory>,
    pub(super) path: PathBuf,
    pub(super) due: Timestamp,
}

/// All logs of a broker; see the module.
pub struct LogStore {
    pub(super) options: StoreOptions,
    pub(super) files: Arc<OpenFiles>,
    pub(super) cluster_id: String,
    pub(super) directories: Vec<Arc<LogDirectory>>,
    metadata_directory: Arc<LogDirectory>,
    pub(super) previous_broker_epoch: i64,
    pub(super) hosted: Mutex<HashMap<TopicPartition, Hosted>>,
    /// Copies that will replace logs, in other directories.
    pub(super) futures: Mutex<HashMap<TopicPartition, Arc<FutureLog>>>,
    /// Requested directories of logs that do not exist yet.
    pub(super) preferred: Mutex<HashMap<TopicPartition, DirectoryId>>,
    /// Directories that get no new logs.
    cordoned: Mutex<Vec<DirectoryId>>,
    /// Logs that could not be loaded, and why.
    pub(super) unusable: Mutex<HashMap<TopicPartition, Arc<LogError>>>,
    /// See [`Self::may_be_incomplete`].
    pub(super) incomplete: Mutex<HashSet<TopicPartition>>,
    /// See [`Self::has_kept_unsynced_records`]. It is `None` until the start has been noted.
    boot: Mutex<Option<boots::Boot>>,
    pub(super) deleted: Mutex<Vec<DeletedDirectory>>,
    /// Locked before `deleted`.
    busy_folders: Mutex<Vec<BusyFolder>>,
    /// A log has been refused because another one had its folder.
    has_refused_name: AtomicBool,
    /// A log has been refused because another program held a checkpoint.
    awaits_checkpoint: AtomicBool,
    freed_name: Notify,
    /// Held during a compaction and during maintenance on demand. True when the logs are closed.
    pub(super) maintenance: Mutex<bool>,
    /// See [`Self::prepare_close`].
    is_closing: AtomicBool,
    /// Where the next run of the flush job begins, among the logs that may be due.
    flush_turn: std::sync::atomic::AtomicUsize,
    /// Set when loading is complete; otherwise the shutdown is not clean.
    pub(super) loaded: OnceLock<()>,
}

impl std::fmt::Debug for LogStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogStore").field("directories", &self.directories).finish_non_exhaustive()
    }
}

impl LogStore {
    /// Locks the directories and checks their identity. Loads no logs.
    #[cfg(any(test, feature = "testing"))]
    pub fn open(options: StoreOptions) -> Result<Self, StoreError> {
        let StoreOptions { disk, log_dirs, metadata_log_dir, .. } = &options;
        let locks = DirectoryLocks::take(&**disk, log_dirs, metadata_log_dir)?;
        Self::open_locked(options, locks, &[])
    }

    /// Checks the identity of locked directories, and loads no logs. The `added` directories need not be
    /// formatted, and get an id that stays in memory until the caller stores it.
    pub fn open_locked(
        options: StoreOptions,
        locks: DirectoryLocks,
        added: &[PathBuf],
    ) -> Result<Self, StoreError> {
        let files = OpenFiles::new(options.disk.clone(), options.open_files);
        let seen = HashMap::default();
        let mut opened = Opening { options: &options, locks, added, cluster_id: None, seen };
        let mut directories = Vec::new();
        for path in &options.log_dirs {
            directories.push(opened.directory(path)?);
        }
        let metadata = options.log_dirs.iter().position(|path| *path == options.metadata_log_dir);
        let metadata_directory = match metadata.and_then(|at| directories.get(at)) {
            Some(directory) => directory.clone(),
            None => opened.directory(&options.metadata_log_dir)?,
        };
        let cluster_id = opened.cluster_id.unwrap_or_default();
        let store = Self {
            files,
            cluster_id,
            previous_broker_epoch: agreed_epoch(&directories),
            directories,
            metadata_directory,
            hosted: Mutex::default(),
            futures: Mutex::default(),
            preferred: Mutex::default(),
            cordoned: Mutex::default(),
            unusable: Mutex::default(),
            incomplete: Mutex::default(),
            boot: Mutex::default(),
            deleted: Mutex::default(),
            busy_folders: Mutex::default(),
            has_refused_name: AtomicBool::new(false),
            awaits_checkpoint: AtomicBool::new(false),
            freed_name: Notify::new(),
            maintenance: Mutex::default(),
            is_closing: AtomicBool::new(false),
            flush_turn: Default::default(),
            loaded: OnceLock::new(),
            options,
        };
        if store.online().next().is_none() {
            return Err(StoreError::NoneLeft(store.failures()));
        }
        Ok(store)
    }

    /// `cluster.id` of all directories.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The broker epoch at the last shutdown if it was clean in all directories; otherwise -1.
    pub fn previous_broker_epoch(&self) -> i64 {
        self.previous_broker_epoch
    }

    /// The log directories, as configured.
    pub fn directories(&self) -> &[Arc<LogDirectory>] {
        &self.directories
    }

    /// The directory with the metadata log.
    pub fn metadata_directory(&self) -> &Arc<LogDirectory> {
        &self.metadata_directory
    }

    /// The disk of all directories.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.options.disk
    }

    /// Open files for the metadata log. A node ends if it cannot write that log, so partitions and
    /// clients must not take its descriptors.
    pub fn metadata_files(&self) -> Arc<OpenFiles> {
        reserve::files(&self.files, self.metadata_directory.path().join(META_PROPERTIES))
    }

    /// The directories that have not failed.
    pub fn online(&self) -> impl Iterator<Item = &Arc<LogDirectory>> {
        self.directories.iter().filter(|directory| directory.health().is_online())
    }

    /// Takes the directories offline that have been deleted or moved, and fails if the metadata directory
    /// is among them.
    pub fn check_directories(&self) -> io::Result<()> {
        let check = |directory: &LogDirectory| {
            directory
                .check_lock()
                .inspect_err(|error| directory.health().fail(directory.path(), error))
        };
        check(&self.metadata_directory)?;
        for directory in self.online().filter(|it| !Arc::ptr_eq(it, &self.metadata_directory)) {
            let _ = check(directory);
        }
        Ok(())
    }

    /// True if no directory has failed, so that a log that was not found does not exist.
    pub fn all_online(&self) -> bool {
        self.online().count() == self.directories.len()
    }

    /// True if all logs on the disk were loaded, and none of them knows of damage.
    pub fn all_logs_are_readable(&self) -> bool {
        self.all_online()
            && self.unusable.lock().is_empty()
            && self.names_where(LogMarks::is_damaged).is_empty()
    }

    /// True if loading has found signs that the log lacks records that it once had.
    pub fn may_be_incomplete(&self, name: &TopicPartition) -> bool {
        self.incomplete.lock().contains(name)
    }

    fn failures(&self) -> String {
        let failures = self.directories.iter().filter_map(|d| d.health().first_failure());
        failures.collect::<Vec<_>>().join("; ")
    }

    /// Calls `listener` once for each directory that fails or has failed. It runs on the thread
    /// that notices the error, possibly with a log's lock held.
    pub fn on_failure(
        self: &Arc<Self>,
        listener: impl Fn(&DirectoryFailure) + Send + Sync + 'static,
    ) {
        let listener = Arc::new(listener);
        let mut watched = self.directories.clone();
        if !watched.iter().any(|directory| Arc::ptr_eq(directory, &self.metadata_directory)) {
            watched.push(self.metadata_directory.clone());
        }
        for directory in watched {
            let (store, failed) = (Arc::downgrade(self), Arc::downgrade(&directory));
            let listener = listener.clone();
            directory.health().on_failure(Box::new(move |reason| {
                let (Some(store), Some(failed)) = (store.upgrade(), failed.upgrade()) else {
                    return;
                };
                let metadata = Arc::ptr_eq(&failed, &store.metadata_directory);
                listener(&DirectoryFailure {
                    id: failed.id(),
                    path: failed.path().to_owned(),
                    reason: reason.to_owned(),
                    fatal: metadata || store.online().next().is_none(),
                });
            }));
        }
    }

    // ── logs ────────────────────────────────────────────────────────────────

    /// Passes the log of a partition to its owner: the loaded one, or a new one in `place`. A log
    /// of another topic with the same name becomes stray.
    pub fn open_log(
        &self,
        name: &TopicPartition,
        topic_id: TopicId,
        config: Arc<LogConfig>,
        place: DirectoryChoice,
    ) -> Result<Log, LogError> {
        if let Some(error) = self.unusable.lock().get(name) {
            let source = io::Error::other(error.to_string());
            return Err(LogError::Corrupt { path: name.to_string().into(), source });
        }
        if let Some(mut log) = self.take_loaded(name) {
            if log.topic_id().is_none_or(|found| found == topic_id) {
                log.set_config(config);
                return Ok(log);
            }
            self.make_stray(name, log)?;
        }
        // The original of this copy can be in a directory that is missing.
        if self.future_of(name).is_some() && !self.all_online() {
            return Err(LogError::Offline { path: name.to_string().into() });
        }
        self.create_log(name, topic_id, config, place)
    }

    fn take_loaded(&self, name: &TopicPartition) -> Option<Log> {
        let loaded = {
            let mut hosted = self.hosted.lock();
            let owner = &mut hosted.get_mut(name)?.owner;
            match std::mem::replace(owner, Owner::Lent) {
                Owner::Store(loaded) => loaded,
                other => {
                    *owner = other;
                    return None;
                }
            }
        };
        // Waits for a periodic job that uses this log.
        loaded.lock().take()
    }

    fn create_log(
        &self,
        name: &TopicPartition,
        topic_id: TopicId,
        config: Arc<LogConfig>,
        place: DirectoryChoice,
    ) -> Result<Log, LogError> {
        let directory = self.place(name, place)?;
        self.check_name_is_free(&directory, name)?;
        let path = directory.path().join(name.to_string());
        self.free_name_in_checkpoints(&directory, &path)?;
        let options = LogOptions {
            topic_id: Some(topic_id),
            clean: true,
            ..self.log_options(&directory, config)
        };
        let (mut log, _) = Log::open(&path, options)?;
        if let Err(reason) = log.note_topic_id() {
            tracing::warn!("Cannot write the topic id of {name} yet: {reason}");
        }
        tracing::info!("Created log for partition {name} in {}", path.display());
        self.host(name, &directory, log.marks(), Owner::Lent);
        Ok(log)
    }

    /// Applies `cordoned.log.dirs` (KIP-1066): paths, or `*` for all directories.
    pub fn cordon(&self, paths: &[String]) {
        let is_named = |path: &Path| paths.iter().any(|it| it == "*" || Path::new(it) == path);
        let named = self.directories.iter().filter(|directory| is_named(directory.path()));
        *self.cordoned.lock() = named.map(|directory| directory.id()).collect();
    }

    /// The directories that get no new logs.
    pub fn cordoned(&self) -> Vec<DirectoryId> {
        self.cordoned.lock().clone()
    }

    fn place(
        &self,
        name: &TopicPartition,
        place: DirectoryChoice,
    ) -> Result<Arc<LogDirectory>, LogError> {
        let with_id = |id| self.online().find(|directory| directory.id() == id);
        // The controller can assign a replica just before the last directory is cordoned.
        let cordoned = self.cordoned();
        let emptiest =
            || self.online().min_by_key(|it| (cordoned.contains(&it.id()), it.log_count()));
        let preferred = self.preferred.lock().remove(name).and_then(with_id);
        let directory = match place {
            DirectoryChoice::Prefer(id) => preferred.or_else(|| with_id(id)).or_else(emptiest),
            DirectoryChoice::Require(id) => with_id(id),
        };
        directory.cloned().ok_or_else(|| LogError::Offline { path: name.to_string().into() })
    }

    /// The options for a log in `directory`.
    pub(super) fn log_options(
        &self,
        directory: &Arc<LogDirectory>,
        config: Arc<LogConfig>,
    ) -> LogOptions {
        LogOptions {
            config,
            kind: LogKind::Partition,
            topic_id: None,
            leader_epoch: None,
            clean: false,
            recovery_point: Some(Offset::ZERO),
            log_start: Offset::ZERO,
            high_watermark: Offset::ZERO,
            cleaned_to: None,
            producer_expiration_ms: self.options.producer_expiration_ms,
            files: self.files.clone(),
            clock: self.options.clock.clone(),
            health: directory.health().clone(),
            rewound: Some(directory.clone()),
        }
    }

    pub(super) fn host(
        &self,
        name: &TopicPartition,
        directory: &Arc<LogDirectory>,
        marks: &Arc<LogMarks>,
        owner: Owner,
    ) {
        directory.add(name, marks);
        let hosted = Hosted { directory: directory.clone(), marks: marks.clone(), owner };
        self.hosted.lock().insert(name.clone(), hosted);
    }

    /// Sets the owner of a log, so that the store can reach it.
    pub fn attach(&self, name: &TopicPartition, holder: Weak<dyn LogHolder>) {
        if let Some(hosted) = self.hosted.lock().get_mut(name) {
            hosted.owner = Owner::Holder(holder);
        }
    }

    /// The directory that contains the log.
    pub fn directory_of(&self, name: &TopicPartition) -> Option<DirectoryId> {
        self.hosted.lock().get(name).map(|hosted| hosted.directory.id())
    }

    /// The directories with the logs of these topics, or of all, for DescribeLogDirs.
    pub fn describe(&self, topics: Option<&[&str]>) -> Vec<DirectoryDescription> {
        self.directories.iter().map(|directory| self.describe_one(directory, topics)).collect()
    }

    fn describe_one(
        &self,
        directory: &LogDirectory,
        topics: Option<&[&str]>,
    ) -> DirectoryDescription {
        let online = directory.health().is_online();
        let space = online.then(|| self.options.disk.space(directory.path()).ok()).flatten();
        let logs = match topics {
            Some(topics) => topics.iter().flat_map(|topic| directory.logs_of(topic)).collect(),
            None => directory.logs(),
        };
        let logs = logs.into_iter().map(|(name, marks)| {
            let future =
                self.future_of(&name).filter(|future| future.directory().id() == directory.id());
            let future = future.map(|_| {
                let current = self.hosted.lock().get(&name).map(|hosted| hosted.marks.log_end());
                current.map(|end| end - marks.log_end())
            });
            LogDescription { name, size: marks.size(), future }
        });
        DirectoryDescription {
            path: directory.path().to_owned(),
            failure: directory.health().first_failure(),
            space,
            logs: logs.collect(),
        }
    }
}

/// The epoch in all clean-shutdown markers; -1 if they differ or one is missing.
fn agreed_epoch(directories: &[Arc<LogDirectory>]) -> i64 {
    let mut agreed = None;
    for directory in directories {
        let epoch = directory.attempt(|| directory.clean_shutdown()).ok().flatten();
        match (epoch, agreed) {
            (Some(epoch), None) => agreed = Some(epoch),
            (Some(epoch), Some(known)) if epoch == known => {}
            _ => return -1,
        }
    }
    agreed.unwrap_or(-1)
}

/// The identities of the directories that are already open.
struct Opening<'o> {
    options: &'o StoreOptions,
    locks: DirectoryLocks,
    added: &'o [PathBuf],
    cluster_id: Option<String>,
    seen: HashMap<DirectoryId, PathBuf>,
}

impl Opening<'_> {
    /// Reads the identity of a directory. A directory that cannot be read is offline, unless
    /// it contains the metadata log.
    fn directory(&mut self, path: &Path) -> Result<Arc<LogDirectory>, StoreError> {
        let disk = &self.options.disk;
        let is_metadata = *path == self.options.metadata_log_dir;
        let lock = self.locks.remove(path);
        let failed = |source: io::Error| {
            let id = self.options.random.uuid();
            let directory = LogDirectory::new(disk.clone(), path.to_owned(), id, None);
            directory.health().fail(path, &source);
            if is_metadata {
                Err(StoreError::Io { path: path.to_owned(), source })
            } else {
                Ok(directory)
            }
        };
        let lock = match lock {
            Ok(lock) => lock,
            Err(error) => return failed(error),
        };
        let identity = match MetaProperties::read(&**disk, path) {
            Ok(None) if !self.added.iter().any(|added| added == path) => {
                return Err(StoreError::NotFormatted(path.to_owned()));
            }
            Ok(identity) => identity,
            Err(error) if is_metadata => return Err(error.into()),
            Err(error) => return failed(io::Error::other(error.to_string())),
        };
        if !is_metadata && disk.exists(&path.join(METADATA_LOG)) {
            let reason = format!("holds {METADATA_LOG}, which belongs into the metadata directory");
            return Err(StoreError::Identity { path: path.to_owned(), reason });
        }
        let Some(identity) = identity else {
            let id = self.options.random.uuid();
            return Ok(LogDirectory::new(disk.clone(), path.to_owned(), id, Some(lock)));
        };
        lock.require_file(&path.join(META_PROPERTIES));
        let id = match self.identify(path, identity)? {
            Ok(id) => id,
            Err(error) => return failed(error),
        };
        Ok(LogDirectory::new(disk.clone(), path.to_owned(), id, Some(lock)))
    }

    /// Compares an identity with the others. A directory from before Kafka 3.7 gets an id.
    fn identify(
        &mut self,
        path: &Path,
        mut identity: MetaProperties,
    ) -> Result<io::Result<DirectoryId>, StoreError> {
        let refuse = |reason: String| Err(StoreError::Identity { path: path.to_owned(), reason });
        if identity.node_id != self.options.node_id {
            let (stored, configured) = (identity.node_id, self.options.node_id);
            return refuse(format!("stored node id {stored} is not the configured {configured}"));
        }
        let cluster_id = self.cluster_id.get_or_insert_with(|| identity.cluster_id.clone());
        if *cluster_id != identity.cluster_id {
            return refuse(format!(
                "cluster id {} is not {cluster_id}, which other directories have",
                identity.cluster_id
            ));
        }
        let id = match identity.directory_id {
            Some(id) if id.as_u128() < RESERVED_IDS => {
                return refuse("directory id is reserved".to_owned());
            }
            Some(id) => id,
            None => {
                let id = self.options.random.uuid();
                identity.directory_id = Some(id);
                if let Err(error) = identity.write(&*self.options.disk, path) {
                    return Ok(Err(error));
                }
                id
            }
        };
        if let Some(other) = self.seen.insert(id, path.to_owned()) {
            return refuse(format!("directory id is the same as that of {}", other.display()));
        }
        Ok(Ok(id))
    }
}
