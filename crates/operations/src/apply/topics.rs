//! Turns the steps for topics into calls of [`crate::topics`] and [`crate::configs`].

use std::time::Duration;

use ottla_client::{Client, ClientError};
use ottla_config::seed::LOAD_MARKS;
use ottla_formats::apply::{self, Action, Obstacle, Plan, Step};
use ottla_protocol::ErrorCode;
use ottla_types::SortedMap;

use super::{ApplyError, Session};
use crate::batches::MAX_QUOTA_WAIT;
use crate::configs::{self, Resource};
use crate::plan::Mode;
use crate::topics::NewTopic;
use crate::topics::requests::{self, CreatedTopic, NewPartitions};
use crate::topics::visibility::wait_for_partition_counts;

/// The pause before a validation that the quota has held back is repeated. Such an attempt costs nothing.
const QUOTA_PAUSE: Duration = Duration::from_millis(250);

/// One of the [`LOAD_MARKS`].
pub type Mark = (&'static str, &'static str);

/// The steps that somebody else has made since this run read the cluster.
#[derive(Default)]
pub struct Races {
    /// The topics that were created, each with the one partition that it has at least.
    created: SortedMap<String, usize>,
    /// The topics that got more partitions, with their number.
    grown: SortedMap<String, usize>,
}

impl Races {
    pub fn count(&self) -> usize {
        self.created.len() + self.grown.len()
    }

    pub fn has_lost_creation(&self, topic: &str) -> bool {
        self.created.contains_key(topic)
    }

    /// The controller has refused those steps, and the brokers may not show why yet.
    pub fn wait_until_visible(&self, client: &mut Client) {
        let all = self.created.iter().chain(&self.grown);
        wait_for_partition_counts(client, &all.map(|(name, count)| (&**name, *count)).collect());
    }

    /// Judges the error of a step. Returns a sentence if the step is refused or unconfirmed, and nothing if it
    /// has lost a race. A step can lose only once, because the next plan sees the winner's result.
    pub fn judge(
        &mut self,
        action: &Action,
        error: ClientError,
    ) -> Result<Option<String>, ClientError> {
        let (ClientError::Refused(_) | ClientError::Unconfirmed(_)) = error else {
            return Err(error);
        };
        let topic = action.topic().unwrap_or_default();
        let is_race = match (action, error.code()) {
            (Action::CreateTopic(_), Some(ErrorCode::TopicAlreadyExists)) => {
                self.created.insert(topic.to_owned(), 1).is_none()
            }
            (Action::AddPartitions { to, .. }, Some(ErrorCode::InvalidPartitions)) => {
                self.grown.insert(topic.to_owned(), *to as usize).is_none()
            }
            _ => false,
        };
        let verb = match (&error, action) {
            (ClientError::Unconfirmed(_), _) => "confirm the step for",
            (_, Action::CreateTopic(_)) => "create",
            _ => "change",
        };
        let reason = error.to_string();
        Ok((!is_race)
            .then(|| format!("Cannot {verb} topic {topic}: {}", reason.trim_end_matches('.'))))
    }
}

/// What the cluster would make of a new topic.
pub struct Validated {
    pub partitions: Option<i32>,
    /// The values that would be in effect, as far as the user may read them.
    pub configs: SortedMap<String, String>,
    /// The mark of a load that the cluster would store.
    pub mark: Option<Mark>,
}

/// Sends the steps that change existing topics. Returns the steps that belong together with their result.
pub fn alter<'s>(
    client: &mut Client,
    steps: &'s [Step],
    mode: Mode,
) -> Vec<(&'s [Step], Result<(), ClientError>)> {
    let (mut configured, mut alterations) = (Vec::new(), Vec::new());
    let (mut grown, mut growths) = (Vec::new(), Vec::new());
    let config = |step: &Step| match &step.action {
        Action::SetConfig { config, to, .. } => Some((config.clone(), Some(to.clone()))),
        _ => None,
    };
    let belong_together = |a: &Step, b: &Step| {
        a.action.topic() == b.action.topic() && config(a).is_some() && config(b).is_some()
    };
    for own in steps.chunk_by(belong_together) {
        match &own[0].action {
            Action::SetConfig { topic, .. } => {
                let changes = own.iter().filter_map(config).collect();
                alterations.push((Resource::Topic(topic.clone()), changes));
                configured.push(own);
            }
            Action::AddPartitions { topic, to, .. } => {
                growths.push(NewPartitions { topic, count: *to, assignments: None });
                grown.push(own);
            }
            _ => {}
        }
    }
    let mut results = configs::alter_each(client, &alterations, mode);
    results.extend(requests::add_partitions(client, &growths, mode));
    configured.into_iter().chain(grown).zip(results).collect()
}

/// Returns the steps that create a topic, each with that topic.
pub fn creations(steps: &[Step]) -> impl Iterator<Item = (&Step, &apply::NewTopic)> {
    steps.iter().filter_map(|step| match &step.action {
        Action::CreateTopic(new) => Some((step, new)),
        _ => None,
    })
}

/// Returns what the brokers are asked to create.
pub fn with_mark(new: &apply::NewTopic, mark: Option<Mark>) -> NewTopic {
    let mark = mark.map(|(config, value)| (config.to_owned(), value.to_owned()));
    NewTopic {
        name: new.topic.clone(),
        partitions: Some(new.partitions).filter(|it| *it > 0),
        replication_factor: Some(new.replication_factor).filter(|it| *it > 0),
        assignments: Vec::new(),
        configs: new.configs.clone().into_iter().chain(mark).collect(),
    }
}

/// A new topic whose validation is not done.
struct Candidate<'c> {
    step: &'c Step,
    new: &'c apply::NewTopic,
    has_records: bool,
    /// The marks that are left to try. A hosted cluster may forbid one, and Redpanda drops one.
    marks: Vec<Mark>,
}

/// Lets the brokers validate the steps for topics, and adds their refusals to the plan's obstacles.
///
/// A quota for partitions counts validations too. But the controller looks at it last, so a step that it holds
/// back is valid. Only a topic with records is validated again, because they are checked against its configs.
pub fn validate(
    Session { client, folder, .. }: &mut Session<'_>,
    Plan { steps, obstacles, .. }: &mut Plan,
    races: &mut Races,
) -> Result<SortedMap<String, Validated>, ApplyError> {
    let mut refuse = |step: &Step, error| -> Result<(), ClientError> {
        let topic = step.action.topic().unwrap_or_default().to_owned();
        obstacles.extend(races.judge(&step.action, error)?.map(|it| Obstacle::Topic(topic, it)));
        Ok(())
    };
    let mut left = Vec::from_iter(creations(steps).map(|(step, new)| {
        let has_records = folder.topics[&new.topic].has_records();
        let is_free = |mark: &Mark| has_records && !new.configs.contains_key(mark.0);
        Candidate {
            step,
            new,
            has_records,
            marks: LOAD_MARKS.into_iter().filter(is_free).collect(),
        }
    }));
    let (mut validated, mut waited) = (SortedMap::new(), Duration::ZERO);
    while !left.is_empty() {
        let asked =
            Vec::from_iter(left.iter().map(|it| with_mark(it.new, it.marks.first().copied())));
        let mut results = requests::create(client, &asked, Mode::Preview);
        share_answers(&asked, &mut results);
        let mut throttled = 0;
        for (mut candidate, result) in std::mem::take(&mut left).into_iter().zip(results) {
            let mark = candidate.marks.first().copied();
            let rejects_mark = mark.is_some_and(|(config, _)| match &result {
                Ok(created) => created.omits(config),
                Err(error) => matches!(error, ClientError::Refused(_)),
            });
            match result {
                _ if rejects_mark => _ = candidate.marks.remove(0),
                Ok(created) if created.is_throttled && candidate.has_records => throttled += 1,
                Ok(created) => {
                    validated.insert(candidate.new.topic.clone(), Validated::new(created, mark));
                    continue;
                }
                Err(error) => {
                    refuse(candidate.step, error)?;
                    continue;
                }
            }
            left.push(candidate);
        }
        if throttled < asked.len() {
            waited = Duration::ZERO;
        } else if waited > MAX_QUOTA_WAIT || client.is_stopping() {
            let reason = "The quota for partitions has let no validation through.";
            return Err(ClientError::refused(ErrorCode::ThrottlingQuotaExceeded, reason).into());
        } else {
            client.pause(QUOTA_PAUSE);
            waited += QUOTA_PAUSE;
        }
    }
    for (own, result) in alter(client, steps, Mode::Preview) {
        result.or_else(|error| refuse(&own[0], error))?;
    }
    Ok(validated)
}

/// Gives a topic that the quota has held back the answer for another one with the same definition.
fn share_answers(asked: &[NewTopic], results: &mut [Result<CreatedTopic, ClientError>]) {
    let mut answers = SortedMap::new();
    for (topic, result) in asked.iter().zip(results) {
        let Ok(created) = result else { continue };
        let definition = (topic.partitions, &topic.configs);
        if !created.is_throttled {
            answers.entry(definition).or_insert_with(|| created.clone());
        } else if let Some(answer) = answers.get(&definition) {
            created.clone_from(answer);
        }
    }
}

impl Validated {
    fn new(
        CreatedTopic { partitions, mut configs, reported, .. }: CreatedTopic,
        mark: Option<Mark>,
    ) -> Self {
        // Some brokers report only their defaults. One that repeats the mark knows better than the request,
        // as a seeded Ottla does about the retention.
        if mark.is_some_and(|(config, value)| reported.get(config).is_some_and(|it| it == value)) {
            configs = reported;
        }
        Self { partitions, configs, mark }
    }
}
