//! The first start: a broker without a metadata log finds its cluster in ZooKeeper, or founds it.

use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use ottla_config::Config;
use ottla_config::images::DEFAULT_CLUSTER_ID;
use ottla_network::client::Pending;
use ottla_system::sys::clock::sleep;
use ottla_types::uuid_text;
use tracing::warn;

use crate::client::{Ensemble, Error, Mode, Session, Tree};
use crate::roster::{self, Cluster, Member, Roster, Standing};
use crate::volume::OldData;
use crate::{Environment, START_AFRESH, brokers, metadata, settings};

/// Has a child for each broker whose data is newer than ZooKeeper's.
const REFUSALS: &str = "/ottla-refusals";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A broker with an empty volume founds only after this time. If ZooKeeper has lost its data, the
/// members of a cluster restore the roster meanwhile.
const FOUNDING_DELAY: Duration = Duration::from_millis(1500);
/// The same while brokers are missing that the settings or the roster suggest. They may never come,
/// or only when this one is healthy.
const LONG_FOUNDING_DELAY: Duration = Duration::from_secs(15);
const FIRST_WARNING: Duration = Duration::from_secs(3);
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

pub struct Admission {
    pub standing: Standing,
    /// ZooKeeper's metadata, if they are those of the old data.
    pub tree: Option<Tree>,
    /// The brokers that start with a founder, itself included.
    pub expected_brokers: usize,
}

enum Obstacle {
    Unreachable(Error),
    /// What the broker waits for.
    Waiting(String),
    Fatal(String),
}

impl From<Error> for Obstacle {
    fn from(error: Error) -> Self {
        Self::Unreachable(error)
    }
}

pub struct Meeting<'a> {
    config: &'a Config,
    env: &'a Environment,
    old: Option<&'a OldData>,
    /// `None` if one is to be generated.
    id: Option<i32>,
    attempt: String,
    /// Why this broker is one of several, and so must not go on without ZooKeeper.
    company: Option<String>,
    /// The ids in the old cluster's assignments.
    old_ids: Option<Vec<i32>>,
    /// ZooKeeper knows all logs of the old data.
    is_fresh: bool,
}

impl<'a> Meeting<'a> {
    pub fn new(config: &'a Config, env: &'a Environment, old: Option<&'a OldData>) -> Self {
        Self {
            config,
            env,
            old,
            id: settings::broker_id(config).or_else(|| old?.broker_id),
            attempt: uuid_text(env.random.uuid()),
            company: settings::sign_of_company(config, old.is_some_and(OldData::has_offsets)),
            old_ids: None,
            is_fresh: false,
        }
    }

    /// For old data, if the settings name no ZooKeeper.
    pub fn skip(self) -> Result<Admission, String> {
        match &self.company {
            None => Ok(self.alone()),
            Some(sign) => Err(format!(
                "the log directory has the data of a broker with ZooKeeper, and of one among \
                 several, because {sign}. To import it, set zookeeper.connect. {START_AFRESH}"
            )),
        }
    }

    /// `called` ends when a quorum takes this broker for one of its voters.
    pub async fn run(
        mut self,
        at: &Ensemble,
        called: Pending<'_, ()>,
    ) -> Result<Admission, String> {
        self.company = self.company.or_else(|| {
            let missing = self.old?.missing_partition()?;
            Some(format!("it lacks {missing} (for a single broker, remove zookeeper.connect)"))
        });
        let mut called = pin!(async {
            if called.await.is_err() {
                pending().await
            }
        });
        let mut last_contact = self.env.clock.monotonic();
        let mut next_warning = last_contact + FIRST_WARNING;
        let mut session = None;
        loop {
            let result = self.try_once(at, &mut session).await;
            let now = self.env.clock.monotonic();
            let awaited = match result {
                Ok(admission) => {
                    if let Some((session, _)) = session {
                        session.close().await;
                    }
                    return Ok(admission);
                }
                Err(Obstacle::Fatal(reason)) => return Err(reason),
                Err(Obstacle::Unreachable(
                    error @ (Error::Denied | Error::TooLarge | Error::InvalidNode(_)),
                )) if self.old.is_some() => {
                    return Err(format!("cannot import from {at}: {error}. {START_AFRESH}"));
                }
                Err(Obstacle::Waiting(awaited)) => {
                    last_contact = now;
                    awaited
                }
                Err(Obstacle::Unreachable(error)) => {
                    session = None;
                    let limit = settings::longest_wait(self.config, at, &error, self.old.is_some());
                    match &self.company {
                        Some(sign) => format!(
                            "{at}: {error}. This broker needs it to find the others, because {sign}"
                        ),
                        None if now - last_contact < limit => format!("{at}: {error}"),
                        None => {
                            warn!("{at} does not answer: {error}. This broker starts without it");
                            return Ok(self.alone());
                        }
                    }
                }
            };
            if now >= next_warning {
                warn!("Waiting for {awaited}");
                next_warning = now + WARNING_INTERVAL;
            }
            tokio::select! {
                biased;
                () = &mut called, if self.company.is_none() && session.is_none() => {
                    self.company = Some("a controller of their cluster has called it".to_owned());
                }
                () = sleep(POLL_INTERVAL) => {}
            }
        }
    }

    /// `session` has the time at which it began.
    async fn try_once(
        &mut self,
        at: &Ensemble,
        session: &mut Option<(Session, Duration)>,
    ) -> Result<Admission, Obstacle> {
        let (session, since) = match session {
            Some(open) => open,
            None => session
                .insert((at.connect(&*self.env.transport).await?, self.env.clock.monotonic())),
        };
        let old_ids = self.read_old_ids(session).await?;
        let (before, _) = roster::read(session).await?;
        let waited = self.env.clock.monotonic() - *since;
        let (_, needed) = settings::most_replicas(self.config, false);
        // A new container of a single broker has neither the volume nor the address of the last one.
        if self.id.is_none() && needed <= 1 && old_ids.len() <= 1 && waited >= LONG_FOUNDING_DELAY {
            self.id = before.predecessor(&self.attempt);
        }
        let address = settings::address(self.config);
        let id_in = |roster: &Roster, known: Option<i32>| {
            known.unwrap_or_else(|| roster.generate_id(&address, &old_ids))
        };
        let id = id_in(&before, self.id);
        if old_ids.len() > 1 || before.members.iter().any(|member| member.id != id) {
            self.company.get_or_insert_with(|| "ZooKeeper has named others".to_owned());
        }
        self.check_running_brokers(session, id).await?;
        let origin = self.read_origin(session, at).await?;
        self.check_freshness(session, id, origin.is_some()).await?;
        let delay =
            if before.members.len() < needed { LONG_FOUNDING_DELAY } else { FOUNDING_DELAY };
        // Kafka takes seconds to register, so brokers that ZooKeeper's data name may be starting.
        let is_absent = |old: &i32| *old != id && before.members.iter().all(|it| it.id != *old);
        let may_found = match old_ids.len() > 1 && old_ids.iter().any(is_absent) {
            true => waited >= LONG_FOUNDING_DELAY,
            false => self.old.is_some() || waited >= delay,
        };
        // The volumes of a lost cluster may turn up again, so its successor gets another id.
        let old_id = origin.as_ref().filter(|_| before.cluster.is_none() || self.old.is_some());
        let imported = origin.as_ref().map(metadata::run_of);
        let proposal = self.cluster(old_id.map(|(id, _)| &**id), imported);
        let mut apply = |roster: &mut Roster| {
            roster.apply(&self.member(id_in(roster, self.id)), may_found.then_some(&proposal));
        };
        let roster = roster::update(session, &mut apply).await?;
        let standing = roster.standing(&self.attempt).ok_or_else(|| wait_for_members(&roster))?;
        let fits = origin.is_some() && standing.cluster.imported == proposal.imported;
        if self.old.is_some() && !fits && !standing.is_founder() {
            return Err(Obstacle::Fatal(format!(
                "the brokers of {at} have formed a cluster that does not continue this broker's old \
                 data. To import again, stop them, and remove Ottla's data from each. To join \
                 without the old data, give this broker an empty volume"
            )));
        }
        if standing.is_founder() && before.cluster.is_some() {
            warn!(
                "No broker has the data of the last cluster. Topics, users and ACLs are again those in ZooKeeper"
            );
        }
        let needs_tree = if self.old.is_some() { fits } else { standing.is_founder() };
        let tree =
            if needs_tree { Some(session.read_trees(&metadata::ROOTS).await?) } else { None };
        let expected_brokers = if standing.is_founder() { roster.members.len() } else { 0 };
        Ok(Admission { standing, tree, expected_brokers })
    }

    async fn read_old_ids(&mut self, session: &mut Session) -> Result<Vec<i32>, Obstacle> {
        if self.old_ids.is_none() {
            let tree = session.read_trees(&[metadata::TOPICS]).await?;
            self.old_ids = Some(metadata::broker_ids(&tree).map_err(Obstacle::Fatal)?);
        }
        Ok(self.old_ids.clone().unwrap_or_default())
    }

    /// Fails if this broker has logs that ZooKeeper lacks. A node there tells the others, which cannot
    /// see that, and must not found a cluster without these topics.
    async fn check_freshness(
        &mut self,
        session: &mut Session,
        id: i32,
        is_known: bool,
    ) -> Result<(), Obstacle> {
        let own = format!("{REFUSALS}/{id}");
        if !self.is_fresh {
            let logs = self.old.filter(|_| is_known).map_or_default(OldData::used_logs);
            let tree = session.read_trees(&[metadata::TOPICS, metadata::DELETED_TOPICS]).await?;
            if let Err(reason) = metadata::check_all_known(&tree, &logs) {
                session.create(&own, &[], Mode::Persistent).await?;
                return Err(Obstacle::Fatal(format!(
                    "{reason}, and import again on all brokers. If these topics are no longer needed, \
                     move their folders away. A single broker can also import its folders alone, with \
                     an empty zookeeper.connect. {START_AFRESH}"
                )));
            }
            if session.get(&own).await?.is_some() {
                session.delete(&own).await?;
            }
            self.is_fresh = true;
        }
        match &session.children(REFUSALS).await?[..] {
            [] => Ok(()),
            ids => Err(Obstacle::Waiting(format!(
                "the brokers {ids:?}, which have newer data than ZooKeeper. Their logs say what to do. \
                 To go on without them, delete the node {REFUSALS} in ZooKeeper"
            ))),
        }
    }

    /// A running Kafka would go on changing what is imported. The one that had the old data does not
    /// run, since this broker has its lock.
    async fn check_running_brokers(&self, session: &mut Session, id: i32) -> Result<(), Obstacle> {
        for broker in brokers::list(session).await? {
            let awaited = match (broker.is_ottla, broker.id == id) {
                (true, false) => continue,
                (false, true) if self.old.is_some() => continue,
                (true, true) => "Each broker needs an id and an advertised address of its own",
                (false, _) => "Stop all of Kafka's brokers; they cannot be replaced one by one",
            };
            return Err(Obstacle::Waiting(format!(
                "the session of broker {} in ZooKeeper to end, which takes some seconds after a \
                 kill. {awaited}",
                broker.id
            )));
        }
        Ok(())
    }

    /// Id and controller epoch of the old cluster, if ZooKeeper has the one of this broker's data.
    async fn read_origin(
        &self,
        session: &mut Session,
        at: &Ensemble,
    ) -> Result<Option<(String, String)>, Obstacle> {
        let origin = metadata::origin(&session.read_trees(&metadata::ORIGIN).await?);
        let Some(old) = self.old else { return Ok(origin) };
        let origin = origin.filter(|(id, _)| old.cluster_id.as_ref().is_none_or(|own| own == id));
        match (&origin, &self.company) {
            (None, Some(sign)) => Err(Obstacle::Fatal(format!(
                "{at} does not know the cluster of this broker's data. The folders alone cannot be \
                 imported: the broker is one of several, because {sign}. Give ZooKeeper its old \
                 volume. {START_AFRESH}"
            ))),
            _ => Ok(origin),
        }
    }

    fn alone(&self) -> Admission {
        let me = Member { is_admitted: true, ..self.member(self.id.unwrap_or(1)) };
        let standing = Standing { cluster: self.cluster(None, None), me, others: Vec::new() };
        Admission { standing, tree: None, expected_brokers: 1 }
    }

    fn cluster(&self, old_id: Option<&str>, imported: Option<String>) -> Cluster {
        let given = self.config.cluster_id().filter(|id| *id != DEFAULT_CLUSTER_ID);
        let id = old_id.or_else(|| self.old?.cluster_id.as_deref()).or(given);
        let id = id.unwrap_or(&self.attempt).to_owned();
        Cluster { id, founder: self.attempt.clone(), imported }
    }

    fn member(&self, id: i32) -> Member {
        Member {
            id,
            attempt: self.attempt.clone(),
            address: settings::address(self.config),
            former_addresses: Vec::new(),
            is_admitted: false,
        }
    }
}

fn wait_for_members(roster: &Roster) -> Obstacle {
    let ids: Vec<_> = roster.admitted().map(|member| member.id).collect();
    Obstacle::Waiting(match ids.is_empty() {
        true => "other brokers to show up in ZooKeeper".to_owned(),
        false => format!(
            "the brokers {ids:?}, which have the metadata of this ZooKeeper's cluster. Start them. \
             If a majority has lost its volumes, see docs/migrate/from-kafka-3.md. To begin an \
             empty cluster, delete the node {} in ZooKeeper, or remove all volumes \
             (`docker compose down -v`)",
            roster::PATH
        ),
    })
}
