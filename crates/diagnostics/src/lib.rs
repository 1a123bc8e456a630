//! What watches the broker: hints, reports, waits, charts and the list of recent requests.
//!
//! ```text
//! handlers, listeners,                         ┌─▶ hints/   ─▶ the log, /hints
//! coordinators ─ Event ─▶ intake.rs ─▶ recorder/ ─▶ report/  ─▶ /report, /wait
//!                                              └─▶ charts/  ─▶ the web UI
//! ```
//!
//! Only the recorder keeps anything that grows, within one budget. Nothing here changes a response.

pub mod charts;
pub mod hints;
mod intake;
pub mod lag;
pub mod recorder;
pub mod report;
pub mod usage;

use std::any::Any;
use std::sync::Arc;

use ottla_broker::BrokerParts;
use ottla_broker::members::Members;
use ottla_config::{RuntimeConfig, keys};
use ottla_metadata::cluster::ClusterDelta;
use ottla_system::sys::clock::Clock;

use self::hints::Hints;
use self::recorder::Recorder;

/// The observer of a node.
#[derive(Debug)]
pub struct Diagnostics {
    pub recorder: Arc<Recorder>,
    /// `None` if they are off. Then reports do not know what clients do, either.
    pub hints: Option<Hints>,
    members: Arc<Members>,
    has_charts: bool,
    lists_requests: bool,
    usage: usage::UsageFlags,
}

impl Diagnostics {
    pub fn new(
        settings: &RuntimeConfig,
        members: &Arc<Members>,
        clock: &Arc<dyn Clock>,
    ) -> Arc<Self> {
        let config = settings.current();
        let listens = config.get(keys::OTTLA_HTTP_LISTENER).is_some_and(|it| !it.is_empty());
        let recorder = Recorder::new(recorder::BUDGET, Arc::clone(clock));
        let hints = || Hints::new(Arc::clone(&recorder), settings.clone());
        Arc::new(Self {
            hints: config.get(keys::OTTLA_HINTS_ENABLE).then(hints),
            members: Arc::clone(members),
            has_charts: listens && config.get(keys::OTTLA_HTTP_VIEW_ENABLE),
            lists_requests: config.get(keys::OTTLA_FAULTS_ENABLE),
            recorder,
            usage: usage::UsageFlags::default(),
        })
    }

    /// The broker lies below this crate, and so knows its observer only as a trait.
    pub fn of(broker: &BrokerParts) -> &Self {
        let observer: &dyn Any = &*broker.observer;
        observer.downcast_ref().expect("a node's observer is its diagnostics")
    }

    /// Learns which topics a change of the metadata has deleted and created.
    pub fn change_topics(&self, delta: &ClusterDelta) {
        if self.is_on() {
            self.recorder.change_topics(&delta.deleted_topics, &delta.created_topics);
        }
    }

    /// False if no event would be used.
    pub fn is_on(&self) -> bool {
        self.hints.is_some() || self.has_charts || self.lists_requests
    }
}
