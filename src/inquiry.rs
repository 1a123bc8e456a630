//! How `ottla --detach` asks a running broker whether it is ready, and is the one that was wanted.
//!
//! The command writes its settings into a file in the data directory, and wakes the broker. The broker answers
//! in another file, from the task that also handles its signals. So a broker that is starting, frozen or
//! stopping does not answer, nothing can go stale, and no password leaves the broker.

use std::fs;
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::Path;

use ottla_config::defaults::DEV;
use ottla_config::{Config, Scope, keys};
use ottla_node::full_disk;
use ottla_system::sys::disk::{read_small_file, replace_file_unsynced};
use ottla_system::sys::removal::Order;
use ottla_types::{SortedMap, SortedSet};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::node::Broker;

const QUESTION_FILE: &str = "ottla.question";
const ANSWER_FILE: &str = "ottla.answer";
/// The size above which a broker ignores a question.
const MAX_QUESTION_BYTES: usize = 16 << 20;

/// What the line of `--json` says about a broker that is ready.
#[derive(Debug, Deserialize, Serialize)]
pub struct Ready {
    /// The entry in the line's `nodes`.
    pub node: Value,
    /// The address for fault injection, if that is on.
    pub control: Option<SocketAddr>,
    /// The warnings about the settings, the seed and the disks.
    pub warnings: Vec<String>,
}

impl Ready {
    /// Describes a broker in this process.
    pub fn of(broker: &Broker) -> Self {
        let config = broker.config();
        let http = broker.http_address().map(ottla_node::listeners::reachable);
        let node = json!({
            "id": broker.node_id(),
            "address": broker.bootstrap_server(),
            "http": http,
            "schema_registry": broker.schema_registry_url(),
            "sasl_ssl": broker.sasl_ssl(),
            "pid": std::process::id(),
            "state": "running",
            "log": null,
        });
        let control = http.filter(|_| config.get(keys::OTTLA_FAULTS_ENABLE));
        let of_disks = full_disk::warnings(&broker.parts().log_store);
        let warnings = [config.warnings(), &broker.seed_report.warnings, &of_disks].concat();
        Self { node, control, warnings }
    }
}

/// The broker that a command would start.
#[derive(Debug, Deserialize, Serialize)]
pub struct Question {
    /// The process that asks.
    id: u32,
    version: String,
    /// The name of each setting, its exact value, and the text that a message may show for it.
    settings: Vec<(String, (String, String))>,
    seed_digest: Option<String>,
}

/// What a broker that is ready answers.
#[derive(Debug, Deserialize, Serialize)]
pub struct Answer {
    /// The process that has asked, if the broker could read the question.
    id: Option<u32>,
    /// One phrase for each way in which the broker is not the wanted one.
    pub differences: Vec<String>,
    /// The broker's addresses.
    pub ready: Ready,
}

impl Question {
    /// Describes the broker that starts with these static settings and this seed.
    pub fn new(config: &Config, seed_digest: Option<String>) -> Self {
        let version = env!("CARGO_PKG_VERSION").to_owned();
        let settings = effective_settings(config).into_iter().collect();
        Self { id: std::process::id(), version, settings, seed_digest }
    }

    /// Returns the answer if it has come. Otherwise it makes sure that the question is there.
    pub fn poll(&self, directory: &Path) -> io::Result<Option<Answer>> {
        // The broker removes the question after it has answered.
        let is_open = directory.join(QUESTION_FILE).exists();
        let bytes = fs::read(directory.join(ANSWER_FILE)).unwrap_or_default();
        let is_own = |answer: &Answer| answer.id.is_none_or(|id| id == self.id);
        let answer = serde_json::from_slice(&bytes).ok().filter(is_own);
        if answer.is_none() && !is_open {
            // Only its owner can read a temporary file.
            let mut file = tempfile::NamedTempFile::with_prefix_in(QUESTION_FILE, directory)?;
            file.write_all(&serde_json::to_vec(self)?)?;
            file.persist(directory.join(QUESTION_FILE))?;
        }
        Ok(answer)
    }

    /// Removes the files of a question, and those that a killed command has left.
    pub fn clear(directory: &Path) {
        for name in [QUESTION_FILE, ANSWER_FILE] {
            let _ = fs::remove_file(directory.join(name));
        }
    }

    /// Says how the `running` broker differs from this one.
    fn differences(&self, running: &Self) -> Vec<String> {
        if running.version != self.version {
            return vec![format!("its version is {} instead of {}", running.version, self.version)];
        }
        let [wanted, found] =
            [self, running].map(|it| SortedMap::from_iter(it.settings.iter().cloned()));
        let mut names = SortedSet::from_iter(wanted.keys().chain(found.keys()));
        names.retain(|name| wanted.get(*name).map(|it| &it.0) != found.get(*name).map(|it| &it.0));
        if names.iter().any(|name| *name == keys::OTTLA_DEV_ENABLE.name) {
            names.retain(|name| DEV.iter().all(|(implied, _)| implied != name));
        }
        let shown = |value: Option<&(String, String)>| match value {
            Some((_, shown)) if !shown.is_empty() => shown.escape_debug().to_string(),
            Some(_) => "empty".to_owned(),
            None => "unset".to_owned(),
        };
        let phrase = |name: &&String| match (shown(found.get(*name)), shown(wanted.get(*name))) {
            (found, wanted) if found == wanted => format!("{name} has another value"),
            (found, wanted) => format!("{name} is {found} instead of {wanted}"),
        };
        let seed = match (&running.seed_digest, &self.seed_digest) {
            (found, wanted) if found == wanted => None,
            (None, _) => Some("it has no seed"),
            (_, None) => Some("it has a seed"),
            _ => Some("its seed had other contents"),
        };
        seed.map(str::to_owned).into_iter().chain(names.iter().map(phrase)).collect()
    }
}

/// Paths are compared by what they name, since the two commands may have other working directories.
fn effective_settings(config: &Config) -> SortedMap<String, (String, String)> {
    let real = |path: &Path| path.canonicalize().as_deref().unwrap_or(path).display().to_string();
    let exact = |name: &str, text: &str| match name.ends_with(".location") {
        true => real(text.as_ref()),
        false => text.to_owned(),
    };
    let mut all = SortedMap::new();
    for key in config.table().of(Scope::Broker) {
        let found =
            config.lookup(key.name).filter(|(_, value)| **value != ottla_config::Value::Null);
        let Some((_, value)) = found else { continue };
        let shown = config.shown(key.name, &value.to_string()).to_owned();
        all.insert(key.name.to_owned(), (exact(key.name, &value.to_config_text()), shown));
    }
    for (name, text, _) in config.others() {
        all.insert(name.to_owned(), (exact(name, text), config.shown(name, text).to_owned()));
    }
    for name in [keys::LOG_DIR.name, keys::METADATA_LOG_DIR.name, keys::OTTLA_SEED_DIR.name] {
        all.remove(name);
    }
    let topics = format!("{:?}", config.topics_at_start());
    all.remove(keys::OTTLA_CREATE_TOPICS_FILE.name);
    all.insert(keys::OTTLA_CREATE_TOPICS.name.to_owned(), (topics, String::new()));
    let mut add = |name: &str, items: Vec<String>| {
        all.insert(name.to_owned(), (items.join(","), items.join(",")));
    };
    let node = config.node();
    add(keys::LOG_DIRS.name, node.log_dirs.iter().map(|dir| real(dir)).collect());
    let names = node.listeners.iter().map(|it| it.listener.clone());
    add(
        "the list of listeners that refuse other hosts",
        names.filter(|it| config.is_private(it)).collect(),
    );
    all
}

/// Answers the question in the data directory, if there is one. `config` is what the broker was started with.
pub fn answer(broker: &Broker, config: &Config) -> io::Result<()> {
    let (store, directory) = (&broker.parts().log_store, &config.node().metadata_log_dir);
    let (disk, path) = (&**store.disk(), directory.join(QUESTION_FILE));
    let (id, mut differences) = match read_small_file(disk, &path, MAX_QUESTION_BYTES) {
        Ok(None) => return Ok(()),
        Ok(Some(bytes)) => {
            let wanted: Question = serde_json::from_slice(&bytes)?;
            let running = Question::new(config, broker.seed_report.digest.clone());
            (Some(wanted.id), wanted.differences(&running))
        }
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            (None, vec!["it runs as another user".to_owned()])
        }
        Err(error) => return Err(error),
    };
    let offline = store.directories().iter().filter(|it| !it.health().is_online());
    differences
        .extend(offline.map(|it| format!("its log directory {} is offline", it.path().display())));
    let answer = Answer { id, differences, ready: Ready::of(broker) };
    replace_file_unsynced(disk, &directory.join(ANSWER_FILE), &serde_json::to_vec(&answer)?)?;
    disk.delete_file(&path, Order::Derived)
}
