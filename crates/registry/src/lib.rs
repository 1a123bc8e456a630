//! A schema registry with Confluent's REST API, whose state is a fold over a compacted topic.
//!
//! ```text
//! request ──▶ rules ──records──▶ store::writer ──▶ _schemas ──▶ store::reader ──▶ state
//!              │ ▲                                                                 │
//!              ▼ └─────────────────────────────────────────────────────────────────┘
//!            tasks
//! ```
//!
//! The rules are pure and quick. Where they need a schema parsed or compared, they return a task, which
//! runs without a lock, and are then called again. They are also called again if another node has
//! written first; `store` explains how the log decides that. The HTTP server is the caller's.

mod content;
mod difference;
mod draft;
mod draft_placement;
mod error;
mod highest_ids;
mod record;
mod request;
mod rules;
mod state;
mod store;
mod subject;
mod tasks;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::ClientSettings;
use ottla_system::sys::clock::Clock;
use ottla_system::sys::thread::{Priority, run_with_stack};

pub use self::draft::{Draft, DraftVersion, TakeBatches};
pub use self::draft_placement::MovedSchema;
use self::error::{Code, Error};
pub use self::highest_ids::HighestIds;
pub use self::request::{Request, Response, Right, Rights};
pub use self::rules::Defaults;
use self::rules::{Call, Decision, Stop};
use self::store::Store;
pub use self::store::{TOPIC_CONFIGS, TopicSettings};
pub use self::tasks::Level;
use self::tasks::{Results, Task};

/// How long a request waits for the topic: longer than the cluster needs to replace a silent leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a look-up waits for the topic if it can respond without it.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// Parsers and comparisons recurse, up to their limits.
const TASK_STACK_BYTES: usize = 8 << 20;

/// One node of a registry.
pub struct Registry {
    store: Store,
    defaults: Defaults,
}

impl Registry {
    /// Begins to load the topic, which it creates if necessary. Requests wait for that.
    pub fn start(
        client: ClientSettings,
        topic: TopicSettings,
        defaults: Defaults,
        clock: Arc<dyn Clock>,
    ) -> io::Result<Self> {
        Ok(Self { store: Store::start(client, topic, clock)?, defaults })
    }

    /// Waits until the topic is loaded. Fails early if waiting is of no use.
    pub fn wait_until_loaded(&self, timeout: Duration) -> Result<(), String> {
        self.store.wait_until_loaded(self.store.now() + timeout).map_err(|error| error.message)
    }

    /// Ends its threads and the requests that wait.
    pub fn stop(&self) {
        self.store.stop();
    }

    /// The deadline for a request that arrives now.
    pub fn deadline(&self) -> Duration {
        self.store.now() + REQUEST_TIMEOUT
    }

    /// The response to a look-up that needs neither the brokers nor a parser. It does not block.
    pub fn try_respond(&self, request: &Request, rights: &dyn Rights) -> Option<Response> {
        if !request.is_look_up() || !self.store.is_loaded() {
            return None;
        }
        let (decision, _) = self.decide(request, rights, &Results::default(), false);
        decision.ok().map(|decision| decision.response)
    }

    /// The response to any request. A change is committed before this returns with success.
    pub fn respond(&self, request: &Request, rights: &dyn Rights, deadline: Duration) -> Response {
        self.run(request, rights, deadline).unwrap_or_else(Response::from)
    }

    /// Brings back the versions and settings of a draft. With `is_exact`, other versions are deleted
    /// softly, so that their ids stay readable, and other settings and modes are removed.
    ///
    /// If the registry has other ids for the schemas that the draft does not pin, they keep those. The
    /// result then says where each schema is.
    pub fn restore(&self, draft: &Draft, is_exact: bool) -> Result<Vec<MovedSchema>, String> {
        let deadline = self.deadline();
        let next = |draft: &Draft| {
            let replica = self.store.replica();
            Ok::<_, Error>((draft.next_changes(&replica.state, is_exact)?, replica.end))
        };
        let write_all = || {
            self.store.wait_until_loaded(deadline)?;
            self.store.catch_up(deadline)?;
            let (placed, moved) = draft.placed_in(&self.store.replica().state).unzip();
            let (draft, moved) = (placed.as_ref().unwrap_or(draft), moved.unwrap_or_default());
            if next(draft)?.0.is_empty() {
                return Ok(moved);
            }
            let mut turn = self.store.take_turn(deadline)?;
            while let (records, end) = next(draft)?
                && !records.is_empty()
            {
                turn.append(end, &records)?;
            }
            Ok(moved)
        };
        write_all().map_err(|error: Error| error.message)
    }

    fn run(
        &self,
        request: &Request,
        rights: &dyn Rights,
        deadline: Duration,
    ) -> Result<Response, Error> {
        self.store.wait_until_loaded(deadline)?;
        let mut results = Results::default();
        let mut is_current = false;
        let mut turn = None;
        loop {
            let (decision, end) = self.decide(request, rights, &results, is_current);
            match decision {
                Err(Stop::Needs(task)) => {
                    turn = None;
                    results = run_task(*task, results, &|| self.store.now() > deadline)?;
                }
                Ok(Decision { records, response, warning }) if !records.is_empty() => {
                    match &mut turn {
                        None => turn = Some(self.store.take_turn(deadline)?),
                        Some(turn) => {
                            if turn.append(end, &records)? {
                                warning.inspect(|warning| tracing::warn!("{warning}"));
                                return Ok(response);
                            }
                        }
                    }
                }
                Ok(decision) if is_current || request.only_reads() => return Ok(decision.response),
                Err(Stop::Refused(error)) if is_current || !error.code.depends_on_state() => {
                    return Err(error);
                }
                // Another node may have acknowledged what this one has not read yet.
                _ if self.has_likely_response(request, rights, &results) => {
                    let _ = self.store.catch_up(deadline.min(self.store.now() + CONFIRM_TIMEOUT));
                    is_current = true;
                }
                _ => {
                    self.store.catch_up(deadline)?;
                    is_current = true;
                }
            }
        }
    }

    /// True if only the first schema of a new context could change the response to a look-up. A
    /// registry without contexts then goes on serving its schemas while the brokers are away.
    fn has_likely_response(&self, request: &Request, rights: &dyn Rights, done: &Results) -> bool {
        let has_contexts = !self.store.replica().state.contexts.is_empty();
        !has_contexts
            && request.only_reads()
            && !matches!(self.decide(request, rights, done, true).0, Err(Stop::Refused(_)))
    }

    /// Also returns the end of the log on which the decision rests.
    fn decide(
        &self,
        request: &Request,
        rights: &dyn Rights,
        results: &Results,
        is_current: bool,
    ) -> (Result<Decision, Stop>, store::End) {
        let replica = self.store.replica();
        let Self { defaults, .. } = self;
        let call = Call { state: &replica.state, defaults, request, rights, results, is_current };
        (call.decide(), replica.end)
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        self.stop();
    }
}

fn run_task(
    task: Task,
    mut results: Results,
    is_late: &(dyn Fn() -> bool + Sync),
) -> Result<Results, Error> {
    // Only a comparison can take much longer than its input is large.
    let is_slow = matches!(task, Task::Compare(..));
    // A request can need a task for each context. A comparison explains its own lack of time.
    if !is_slow && is_late() {
        return Err(
            Code::Timeout.because("The registry has no time left for this request. Try again")
        );
    }
    let priority = if is_slow { Priority::Background } else { Priority::Normal };
    run_with_stack("registry-task", priority, TASK_STACK_BYTES, || results.run(task, is_late))
        .map_err(|error| Code::Internal.because(format!("Cannot process the schema: {error}")))?;
    Ok(results)
}
