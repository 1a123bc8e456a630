//! The call `records` of the test libraries: the committed records of a topic that pass a filter.
//!
//! A [`Search`] reads each record once, in steps that take turns with the requests of the web UI. While
//! matches are missing, the wait for records tells when there is something new to read.

mod record;
mod search;

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::faults::actions::catch_up;
use ottla_diagnostics::report::records::Records;
use ottla_diagnostics::report::{Condition, Inspector};
use ottla_security::Principal;
use ottla_system::sys::clock::{sleep, within};
use ottla_system::sys::tasks;
use serde::Serialize;

pub use self::record::{TopicHeader, TopicRecord};
use self::search::{Progress, Search};
use super::{Refusal, Started, StatusCode, User, View, access, source};
use crate::report::MatchQuery;

/// Maximum number of calls in progress. Each keeps its matches in memory.
pub const MAX_CALLS: usize = 32;
/// Pause before a step is repeated, as after a change of leaders.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// The result of a call.
#[derive(Debug, Serialize)]
pub struct Matches {
    /// The records, ordered by partition and offset.
    pub records: Vec<TopicRecord>,
    /// Sentences that explain the result, such as that no record has a field. The libraries print them.
    pub notes: Vec<String>,
}

impl View {
    /// Returns the matches once there are enough of them.
    pub(crate) async fn matches(
        &self,
        broker: &Arc<Started>,
        user: &User,
        inspector: &Inspector<'_>,
        query: MatchQuery,
        timeout: Duration,
    ) -> Result<Matches, Refusal> {
        let _call = self.searches.try_acquire().map_err(|_| {
            let reason = format!("This node is reading records for {MAX_CALLS} calls already.");
            Refusal::new(StatusCode::TOO_MANY_REQUESTS, reason)
        })?;
        let clock = &broker.parts.clock;
        let deadline = clock.monotonic().saturating_add(timeout);
        let left = || deadline.saturating_sub(clock.monotonic());
        let topic = query.topic.clone();
        let has_more =
            |after| Condition::Records(Records { topic: topic.clone(), count: 1, after });
        let mut search = Search::new(query)?;
        // The test may have just created the topic at another node.
        within(timeout, catch_up(&broker.parts)).await;
        let reason = loop {
            let progress;
            (search, progress) = self.step(broker, user, search).await?;
            match progress {
                Progress::Done => return Ok(search.into_matches()),
                Progress::Unfinished(reason) | Progress::TooFew(reason, _) if left().is_zero() => {
                    break reason;
                }
                Progress::Unfinished(_) => sleep(RETRY_PAUSE).await,
                // Whatever ends this wait, the next step finds out.
                Progress::TooFew(_, end) => drop(inspector.until(&has_more(end), left()).await),
            }
        };
        let mut lines = search.explain_timeout(timeout, &reason);
        lines.extend(inspector.report(Some(&has_more(None))).await);
        Err(Refusal::new(StatusCode::GATEWAY_TIMEOUT, lines.join("\n")))
    }

    async fn step(
        &self,
        broker: &Arc<Started>,
        user: &User,
        mut search: Search,
    ) -> Result<(Search, Progress), Refusal> {
        let stopping = || Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "The broker is stopping.");
        let turn = Arc::clone(&self.turns).acquire_owned().await.map_err(|_| stopping())?;
        let (broker, user) = (Arc::clone(broker), user.clone());
        let (local, others) = (Arc::clone(&self.local), Arc::clone(&self.others));
        let work = tasks::blocking(move || {
            let _turn = turn;
            let progress = search.step(&mut source(&broker, user, local, others)?)?;
            Ok((search, progress))
        });
        work.await.map_err(|_| stopping())?
    }
}

/// Answers the call for a test in the broker's own process, with the rights of a super user if there
/// is one. The error is a message for the user.
pub async fn read_matches(
    broker: &Arc<Started>,
    inspector: &Inspector<'_>,
    query: MatchQuery,
    timeout: Duration,
) -> Result<Matches, String> {
    let login = access::super_users(&broker.parts.config.current()).next().map(|(kind, name)| {
        Principal { kind: kind.to_owned().into(), ..Principal::user(name.to_owned()) }
    });
    let user = User { login, address: ([127, 0, 0, 1], 0).into() };
    let view = View::default();
    view.matches(broker, &user, inspector, query, timeout).await.map_err(|it| it.reason)
}
