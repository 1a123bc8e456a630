//! A rule as its user states it, and which parts of requests it matches. `[P]`

use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::apis::Api;
use ottla_types::Sort as _;

use super::apis::{self, GROUP, PARTITION, TOPIC, TRANSACTIONAL_ID};
use super::names::{self, ALL_APIS};
use crate::client_ids::is_client_id_of_nodes;

/// Maximum delay of a response: Kafka's default of `connections.max.idle.ms`.
const MAX_DELAY: Duration = Duration::from_secs(600);
/// Maximum length of a name in a rule.
const MAX_NAME_BYTES: usize = 1000;

/// What happens to a request when a rule fires.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Effect {
    /// What matches is not carried out and gets the error with this name of Kafka's, such as
    /// `NOT_LEADER_OR_FOLLOWER`. The rest of the request is served.
    Error(String),
    /// The request is carried out, and its response waits: from 1 ms to 10 minutes. So do later
    /// requests on its connection.
    Delay(Duration),
    /// The connection is closed, and the request is not carried out.
    Disconnect,
    /// The request is carried out, and then the connection is closed without a response. Later
    /// requests on that connection are not carried out.
    LoseResponse,
    /// The request is carried out, and then what matches gets the error with this name, as with a real
    /// `NOT_ENOUGH_REPLICAS_AFTER_APPEND` or `REQUEST_TIMED_OUT`.
    ErrorAfter(String),
    /// The request waits until the rule is removed, and is then treated as if it had just arrived. Later
    /// requests on its connection wait too.
    Hold,
}

impl Effect {
    /// [`Self::Error`] with this name.
    pub fn error(name: impl Into<String>) -> Self {
        Self::Error(name.into())
    }

    /// [`Self::ErrorAfter`] with this name.
    pub fn error_after(name: impl Into<String>) -> Self {
        Self::ErrorAfter(name.into())
    }
}

/// Makes requests fail. Each further method narrows it; without any, it fires always.
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub struct Rule {
    pub(crate) api: String,
    pub(crate) effect: Effect,
    pub(crate) topic: Option<String>,
    pub(crate) partition: Option<i32>,
    pub(crate) group: Option<String>,
    pub(crate) transactional_id: Option<String>,
    pub(crate) client_id: Option<String>,
    pub(crate) node: Option<i32>,
    pub(crate) skip: Option<u64>,
    pub(crate) times: Option<u64>,
    /// With its seed.
    pub(crate) probability: Option<(f64, u64)>,
    pub(crate) is_optional: bool,
}

/// What can fail alone in a request: a partition, a topic, a group, or the whole request.
#[derive(Clone, Copy, Debug, Default)]
pub struct Part<'a> {
    pub topic: Option<&'a str>,
    /// Nil unless the request names the topic by its id.
    pub topic_id: uuid::Uuid,
    pub partition: Option<i32>,
    pub group: Option<&'a str>,
    /// Rules cannot select by it.
    pub member: Option<&'a str>,
    pub transactional_id: Option<&'a str>,
}

impl Part<'_> {
    pub fn is_matched_by(self, rule: &Rule) -> bool {
        rule.matches(self)
    }
}

impl Rule {
    /// A rule for the API with this name of Kafka's, such as `Produce` or `OffsetCommit`, or for
    /// `all`. APIs and errors can also be named in any case, by number, and as librdkafka does.
    pub fn new(api: impl Into<String>, effect: Effect) -> Self {
        Self {
            api: api.into(),
            effect,
            topic: None,
            partition: None,
            group: None,
            transactional_id: None,
            client_id: None,
            node: None,
            skip: None,
            times: None,
            probability: None,
            is_optional: false,
        }
    }

    /// Only for this topic, also where requests name it by its id.
    pub fn topic(self, name: impl Into<String>) -> Self {
        Self { topic: Some(name.into()), ..self }
    }

    /// Only for this partition of the rule's topic.
    pub fn partition(self, index: i32) -> Self {
        Self { partition: Some(index), ..self }
    }

    /// Only for this group.
    pub fn group(self, id: impl Into<String>) -> Self {
        Self { group: Some(id.into()), ..self }
    }

    /// Only for this transactional id.
    pub fn transactional_id(self, id: impl Into<String>) -> Self {
        Self { transactional_id: Some(id.into()), ..self }
    }

    /// Only for clients with this `client.id`.
    pub fn client_id(self, id: impl Into<String>) -> Self {
        Self { client_id: Some(id.into()), ..self }
    }

    /// Only on the broker with this `node.id`. Others accept the rule, and it never fires there.
    pub fn node(self, id: i32) -> Self {
        Self { node: Some(id), ..self }
    }

    /// Lets so many matching requests pass first.
    pub fn skip(self, count: u64) -> Self {
        Self { skip: Some(count), ..self }
    }

    /// Fires at most so often.
    pub fn times(self, count: u64) -> Self {
        Self { times: Some(count), ..self }
    }

    /// Fires on this share of the matching requests, above 0 and at most 1. The same seed selects the
    /// same ones: the third and the seventh, for example.
    pub fn probability(self, probability: f64, seed: u64) -> Self {
        Self { probability: Some((probability, seed)), ..self }
    }

    /// Lets the test pass although the rule never fires.
    pub fn optional(self) -> Self {
        Self { is_optional: true, ..self }
    }

    /// True if it selects parts of requests.
    pub(crate) fn has_filter(&self) -> bool {
        self.topic.is_some() || self.group.is_some() || self.transactional_id.is_some()
    }

    pub(crate) fn matches(&self, part: Part<'_>) -> bool {
        let is_same =
            |wanted: &Option<String>, found| wanted.is_none() || wanted.as_deref() == found;
        is_same(&self.topic, part.topic)
            && (self.partition.is_none() || self.partition == part.partition)
            && is_same(&self.group, part.group)
            && is_same(&self.transactional_id, part.transactional_id)
    }

    /// Its API, unless it is for all, and its error, if it has one; or else why it is not valid. Both
    /// get Kafka's names.
    pub(crate) fn check(&mut self) -> Result<(Option<Api>, Option<ErrorCode>), String> {
        let has_rules = |api: &Api| apis::filters(*api).is_some();
        let api = names::api(&self.api).filter(has_rules);
        if api.is_none() && !self.api.eq_ignore_ascii_case(ALL_APIS) {
            let known = Api::ALL.iter().copied().filter(has_rules).map(Api::name).chain([ALL_APIS]);
            return Err(unknown("Rules do not apply to the API", &self.api, known));
        }
        self.api = api.map_or(ALL_APIS, Api::name).to_owned();
        self.check_filters(api)?;
        if self.node.is_some_and(|id| id < 0) {
            return Err("node must be 0 or more.".into());
        }
        if self.times == Some(0) {
            return Err("times must be at least 1. Without it, the rule fires always.".into());
        }
        if self.probability.is_some_and(|(share, _)| !(share > 0.0 && share <= 1.0)) {
            return Err("probability must be above 0 and at most 1.".into());
        }
        match &mut self.effect {
            Effect::Error(name) | Effect::ErrorAfter(name) => {
                let Some(error) = names::error(name).filter(|error| !error.is_ok()) else {
                    let known = ErrorCode::ALL.iter().copied().filter(|error| !error.is_ok());
                    return Err(unknown("There is no error", name, known.map(ErrorCode::name)));
                };
                *name = error.name().to_owned();
                Ok((api, Some(error)))
            }
            Effect::Delay(delay) if !(Duration::from_millis(1)..=MAX_DELAY).contains(delay) => {
                Err(format!("The delay must be from 1 to {} ms.", MAX_DELAY.as_millis()))
            }
            _ => Ok((api, None)),
        }
    }

    fn check_filters(&self, api: Option<Api>) -> Result<(), String> {
        let valid =
            api.and_then(apis::filters).unwrap_or(&[TOPIC, PARTITION, GROUP, TRANSACTIONAL_ID]);
        for (field, is_given) in [
            (TOPIC, self.topic.is_some()),
            (PARTITION, self.partition.is_some()),
            (GROUP, self.group.is_some()),
            (TRANSACTIONAL_ID, self.transactional_id.is_some()),
        ] {
            if is_given && !valid.contains(&field) {
                let problem = format!("Rules for {} cannot select by", self.api);
                return Err(unknown(&problem, field, valid.iter().copied().chain(["client_id"])));
            }
        }
        if self.partition.is_some_and(|index| index < 0 || self.topic.is_none()) {
            return Err("partition must be 0 or more, and needs a topic.".into());
        }
        let names = [&self.topic, &self.group, &self.transactional_id, &self.client_id];
        if names.into_iter().flatten().any(|name| name.len() > MAX_NAME_BYTES) {
            return Err(format!("A name in a rule can have at most {MAX_NAME_BYTES} bytes."));
        }
        match self.client_id.as_deref().filter(|id| is_client_id_of_nodes(id)) {
            Some(id) => Err(format!("{id:?} is a client id of nodes, to which no rule applies.")),
            None => Ok(()),
        }
    }
}

/// Says that a name is not valid, and which ones are.
pub fn unknown<'a>(problem: &str, name: &str, valid: impl Iterator<Item = &'a str>) -> String {
    let mut valid: Vec<_> = valid.collect();
    valid.order();
    let hint = names::nearest(name, &valid).map(|it| format!(" Did you mean {it}?"));
    let valid = if valid.is_empty() { "none".to_owned() } else { valid.join(", ") };
    format!("{problem} {name:?}.{} Valid choices: {valid}.", hint.unwrap_or_default())
}
