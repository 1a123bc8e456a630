//! Hints and refusals as users get them, and the list of the latest. `[P]`

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crate::authorizer::ResourceType;
use crate::types::Timestamp;

/// Maximum number of findings in a list.
const MAX_FINDINGS: usize = 200;

pub type Resource = (ResourceType, Arc<str>);

#[derive(Clone, Debug)]
pub struct Finding {
    /// The name of the rule, or of the error.
    pub kind: &'static str,
    /// One line.
    pub text: String,
    pub client_id: Option<Arc<str>>,
    /// The member that it is about. Each restart of a client has another.
    pub member: Option<Arc<str>>,
    /// All that the text names. A reader needs the right to describe each.
    pub resources: Vec<Resource>,
    /// When it has last occurred.
    pub time: Timestamp,
    pub count: u64,
    /// Healthy applications give this hint, too, so the log leaves it out.
    pub is_only_on_request: bool,
}

impl Finding {
    pub fn new(kind: &'static str, client_id: Option<&Arc<str>>, text: String) -> Self {
        let client_id = client_id.cloned();
        Self {
            kind,
            text,
            client_id,
            member: None,
            resources: Vec::new(),
            time: Timestamp::NONE,
            count: 1,
            is_only_on_request: false,
        }
    }

    #[must_use]
    pub fn only_on_request(self, is_only_on_request: bool) -> Self {
        Self { is_only_on_request, ..self }
    }

    pub fn to_json(&self) -> serde_json::Value {
        let first = |wanted| self.resources.iter().find(|it| it.0 == wanted).map(|it| &*it.1);
        serde_json::json!({
            "kind": self.kind,
            "text": self.text,
            "time_ms": self.time.0,
            "count": self.count,
            "client_id": self.client_id.as_deref(),
            "topic": first(ResourceType::Topic),
            "group": first(ResourceType::Group),
        })
    }

    #[must_use]
    pub fn about(mut self, kind: ResourceType, name: &Arc<str>) -> Self {
        self.resources.push((kind, Arc::clone(name)));
        self
    }

    /// True if they differ at most in their evidence, such as a partition or a size.
    pub fn has_same_subject(&self, other: &Self) -> bool {
        (self.kind, &self.client_id, &self.member, &self.resources)
            == (other.kind, &other.client_id, &other.member, &other.resources)
            && (self.client_id.is_some() || self.text == other.text)
    }
}

/// The oldest first.
#[derive(Debug, Default)]
pub struct Findings(VecDeque<Finding>);

impl Findings {
    /// Replaces the same one of the last `window`, and counts it. True if there was none.
    pub fn add(
        &mut self,
        new: Finding,
        time: Timestamp,
        window: Duration,
        is_same: fn(&Finding, &Finding) -> bool,
    ) -> bool {
        let is_recent =
            |old: &Finding| u128::from(time.0.abs_diff(old.time.0)) <= window.as_millis();
        let at = self.0.iter().rposition(|old| is_recent(old) && is_same(old, &new));
        let earlier = at.and_then(|at| self.0.remove(at)).map_or(0, |old| old.count);
        if self.0.len() == MAX_FINDINGS {
            self.0.pop_front();
        }
        self.0.push_back(Finding { time, count: earlier + 1, ..new });
        earlier == 0
    }

    pub fn since(&self, time: Timestamp) -> Vec<Finding> {
        self.0.iter().filter(|it| it.time >= time).cloned().collect()
    }
}
