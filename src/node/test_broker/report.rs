//! Reports and waits of a node in a test. They run on its thread, so the test needs no runtime.

use std::sync::{Arc, OnceLock, Weak, mpsc};

use ottla_broker::Broadcast;
use ottla_broker::faults::{Rule, json, unfired};
use ottla_diagnostics::Diagnostics;
use ottla_diagnostics::recorder::Recorder;
use ottla_diagnostics::report::{DEFAULT_TIMEOUT, Inspector};
use ottla_http::Started;
#[cfg(feature = "records")]
use ottla_http::{Matches, TopicRecord, read_matches};
use ottla_logging::RecentWarnings;
use ottla_types::Timestamp;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tracing::dispatcher::{self, Dispatch};
use tracing::level_filters::LevelFilter;
use tracing::subscriber::NoSubscriber;
use tracing_subscriber::layer::SubscriberExt as _;

#[cfg(feature = "records")]
use super::RecordQuery;
use super::{Wait, WaitError};

const NOT_RUNNING: &str = "The broker does not run.";

/// Gets a report, a mark, or no text for a condition that is met.
type Callback<T = String> = Box<dyn FnOnce(Result<T, String>) + Send>;

enum Task {
    Report,
    Mark(String),
    Wait(Wait),
    ExplainUnfired(Rule),
}

impl Task {
    async fn run(self, inspector: &Inspector<'_>) -> Result<String, String> {
        let result = match self {
            Self::Report => Ok(inspector.report(None).await.unwrap_or_default()),
            Self::ExplainUnfired(rule) => Ok(unfired::explain(inspector.parts, &rule).await),
            Self::Mark(topic) => {
                inspector.mark(&topic, DEFAULT_TIMEOUT).await.map(|it| it.to_string())
            }
            Self::Wait(it) => {
                inspector.wait(&it.condition()?, it.timeout).await.map(|()| String::new())
            }
        };
        result.map_err(|it| it.to_string())
    }
}

fn inspector<'a>(node: &'a Started, brokers: &'a Broadcast) -> Inspector<'a> {
    Inspector {
        parts: &node.parts,
        brokers,
        may_describe: &|_, _| true,
        sees_warnings: true,
        since: 0,
        absent: Vec::new(),
    }
}

#[derive(Debug, Default)]
pub struct Report {
    node: OnceLock<(Weak<Started>, Handle)>,
    recorder: OnceLock<Arc<Recorder>>,
    warnings: RecentWarnings,
}

impl Report {
    /// Collects warnings. `None` if the test has a subscriber, which shows them already.
    pub fn subscriber(&self) -> Option<Dispatch> {
        dispatcher::get_default(Dispatch::is::<NoSubscriber>).then(|| {
            tracing_subscriber::registry()
                .with(self.warnings.clone())
                .with(LevelFilter::WARN)
                .into()
        })
    }

    /// Call it on the node's runtime when it has started. Warnings about its settings were printed before.
    pub fn begin(&self, started: &Arc<Started>) {
        self.warnings.clear();
        self.node.get_or_init(|| (Arc::downgrade(started), Handle::current()));
        self.recorder.get_or_init(|| Arc::clone(&Diagnostics::of(&started.parts).recorder));
    }

    pub fn hints(&self) -> Vec<String> {
        let found = self.recorder.get().map(|it| it.hints(Timestamp(0)));
        found.into_iter().flatten().map(|hint| hint.text).collect()
    }

    pub fn text(&self) -> String {
        self.inspect_blocking(Task::Report).unwrap_or_else(|last_words| last_words)
    }

    /// Call it on the test's thread.
    #[expect(
        clippy::print_stderr,
        reason = "the harness shows only this, and only if the test fails"
    )]
    pub fn print(&self) {
        self.text().lines().for_each(|line| eprintln!("ottla: {line}"));
    }

    pub async fn wait(&self, wait: Wait) -> Result<(), WaitError> {
        let (sender, result) = oneshot::channel();
        self.inspect(Task::Wait(wait), Box::new(|text| drop(sender.send(text))));
        result.await.unwrap_or_else(|_| Err(self.last_words())).map(drop).map_err(WaitError)
    }

    pub fn wait_blocking(&self, wait: Wait) -> Result<(), WaitError> {
        self.inspect_blocking(Task::Wait(wait)).map(drop).map_err(WaitError)
    }

    pub fn mark(&self, topic: &str) -> Result<String, WaitError> {
        self.inspect_blocking(Task::Mark(topic.to_owned())).map_err(WaitError)
    }

    pub fn explain_unfired(&self, rule: &Rule) -> String {
        self.inspect_blocking(Task::ExplainUnfired(rule.clone()))
            .unwrap_or_else(|_| unfired::text(&json::rule(rule), &[]))
    }

    /// With a channel of the standard library, which may block inside a runtime, too.
    fn inspect_blocking(&self, task: Task) -> Result<String, String> {
        let (sender, result) = mpsc::channel();
        self.inspect(task, Box::new(move |text| drop(sender.send(text))));
        result.recv().unwrap_or_else(|_| Err(self.last_words()))
    }

    /// `done` is dropped without a call if the node has ended.
    fn inspect(&self, task: Task, done: Callback) {
        let Some((node, runtime)) = self.running() else { return };
        runtime
            .spawn(async move { done(task.run(&inspector(&node, &Broadcast::default())).await) });
    }

    fn running(&self) -> Option<(Arc<Started>, &Handle)> {
        let (node, runtime) = self.node.get()?;
        Some((node.upgrade()?, runtime))
    }

    fn last_words(&self) -> String {
        [vec![NOT_RUNNING.to_owned()], self.warnings.since(Timestamp(0))].concat().join("\n")
    }
}

/// Call it on the test's thread.
#[cfg(feature = "records")]
#[expect(clippy::print_stderr, reason = "the harness shows only this, and only if the test fails")]
fn print_notes(Matches { records, notes }: Matches) -> Vec<TopicRecord> {
    notes.iter().for_each(|note| eprintln!("ottla: {note}"));
    records
}

#[cfg(feature = "records")]
impl Report {
    pub async fn records(&self, query: RecordQuery) -> Result<Vec<TopicRecord>, WaitError> {
        let (sender, result) = oneshot::channel();
        self.read(query, Box::new(|records| drop(sender.send(records))));
        result.await.unwrap_or_else(|_| Err(self.last_words())).map(print_notes).map_err(WaitError)
    }

    pub fn records_blocking(&self, query: RecordQuery) -> Result<Vec<TopicRecord>, WaitError> {
        let (sender, result) = mpsc::channel();
        self.read(query, Box::new(move |records| drop(sender.send(records))));
        result.recv().unwrap_or_else(|_| Err(self.last_words())).map(print_notes).map_err(WaitError)
    }

    /// `done` is dropped without a call if the node has ended.
    fn read(&self, RecordQuery { query, timeout }: RecordQuery, done: Callback<Matches>) {
        let Some((node, runtime)) = self.running() else { return };
        runtime.spawn(async move {
            let brokers = Broadcast::default();
            done(read_matches(&node, &inspector(&node, &brokers), query, timeout).await);
        });
    }
}
