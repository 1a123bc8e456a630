//! Carries out the plan for a folder.

use std::time::Duration;

use ottla_client::ClientError;
use ottla_formats::apply::{NewTopic, Risk, Step};
use ottla_types::SortedMap;

use super::topics::{self, creations, with_mark};
use super::{ApplyError, ApplyPlan, Event, Outcome, Session, records};
use crate::configs::{self, Resource};
use crate::plan::Mode;
use crate::topics::requests;

/// The pause before a registry is asked again for a schema that it has just taken.
const FOLLOWER_PAUSE: Duration = Duration::from_millis(100);

impl ApplyPlan {
    /// Makes the steps, unless the plan has [refusals](Self::refusals). If somebody else has made one of them
    /// first, it compares the folder with the cluster again, so success means that all steps are made.
    pub fn run(
        mut self,
        session: &mut Session<'_>,
        accepted: &[Risk],
        report: &mut dyn FnMut(Event<'_>),
    ) -> Result<Outcome, ApplyError> {
        loop {
            let refusals = self.refusals(accepted);
            if !refusals.is_empty() {
                return Err(ApplyError::Refused(refusals));
            }
            let lost = self.races.count();
            let may_lack_configs =
                self.carry_out(session, &mut |step| report(Event::Done(step)))?;
            if self.races.count() == lost && !may_lack_configs {
                return Ok(self.outcome());
            }
            self = Self::after(self.races, session, report)?;
        }
    }

    /// Returns true if the cluster has left out a config in its description of a new topic.
    fn carry_out(
        &mut self,
        session: &mut Session<'_>,
        done: &mut dyn FnMut(&Step),
    ) -> Result<bool, ApplyError> {
        let (client, steps) = (&session.client, self.plan.steps.clone());
        let pause = |failures: u32| {
            client.pause(FOLLOWER_PAUSE);
            FOLLOWER_PAUSE * failures < client.api_timeout() && !client.is_stopping()
        };
        // The schemas come first, because records need their ids.
        self.plan.schemas.carry_out(&steps, &session.registry, &pause, done)?;
        session.folder.use_schema_ids(self.plan.schemas.ids());
        if session.client.is_stopping() {
            return Err(ClientError::Stopped.into());
        }
        let mut failures = Vec::new();
        for (own, result) in topics::alter(&mut session.client, &steps, Mode::Run) {
            match result {
                Ok(()) => own.iter().for_each(&mut *done),
                Err(error) => {
                    failures.extend(self.races.judge(&own[0].action, error.after_change())?)
                }
            }
        }
        if !failures.is_empty() {
            return Err(ApplyError::Failed(failures));
        }
        // Names such as `a.b` and `a_b` collide, so they can only be created in the same request.
        let key = |new: &NewTopic| new.topic.replace('.', "_");
        let loaded = creations(&steps).filter(|(_, new)| new.records > 0);
        let mut loads = SortedMap::from_iter(loaded.map(|(_, new)| (key(new), Vec::new())));
        let mut others = Vec::new();
        for (step, new) in creations(&steps) {
            loads.get_mut(&key(new)).unwrap_or(&mut others).push((step, new));
        }
        let mut may_lack_configs = false;
        // One topic at a time, so that an interruption leaves no other without its records.
        for some in [others].into_iter().chain(loads.into_values()) {
            may_lack_configs |= self.create_and_load(session, &some, done)?;
        }
        Ok(may_lack_configs)
    }

    fn create_and_load(
        &mut self,
        session: &mut Session<'_>,
        topics: &[(&Step, &NewTopic)],
        done: &mut dyn FnMut(&Step),
    ) -> Result<bool, ApplyError> {
        let Session { folder, client, producer, .. } = session;
        if client.is_stopping() {
            return Err(ClientError::Stopped.into());
        }
        let mark = |new: &NewTopic| self.marks.get(&new.topic).copied();
        let asked = Vec::from_iter(topics.iter().map(|(_, new)| with_mark(new, mark(new))));
        let (mut created, mut errors, mut may_lack_configs) = (Vec::new(), Vec::new(), false);
        for (&(step, new), result) in topics.iter().zip(requests::create(client, &asked, Mode::Run))
        {
            match result {
                Ok(topic) => {
                    may_lack_configs |= new.configs.keys().any(|config| topic.omits(config));
                    created.push((step, new));
                }
                Err(error) => errors.push((step, error)),
            }
        }
        for (index, (step, new)) in created.iter().enumerate() {
            if new.records > 0 {
                records::load(folder, new, client, producer).map_err(|reason| {
                    let unloaded = created[index..].iter().map(|it| it.1.topic.clone()).collect();
                    ApplyError::Load { topic: new.topic.clone(), reason, unloaded }
                })?;
            }
            if let Some((config, _)) = mark(new) {
                let removal = (Resource::Topic(new.topic.clone()), vec![(config.to_owned(), None)]);
                // A user who may not change configs leaves the mark, which a topic with all its records can keep.
                configs::alter_each(client, &[removal], Mode::Run);
            }
            done(step);
        }
        let mut failures = Vec::new();
        for (step, error) in errors {
            failures.extend(self.races.judge(&step.action, error.after_change())?);
        }
        if failures.is_empty() { Ok(may_lack_configs) } else { Err(ApplyError::Failed(failures)) }
    }
}
