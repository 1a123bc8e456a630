//! One run: a new broker, the service under a supervisor, and the waits that all kinds of run share.
//!
//! Everything happens on one thread. Each wait calls [`Run::tick`], which looks at the broker, and restarts
//! the service if it has ended. `baseline.rs` has the runs without faults, `injection.rs` places a fault,
//! `instances.rs` one with two instances, `sweep.rs` those at steps, `ending.rs` waits for its outcome, `evidence.rs` explains a failure,
//! `lines.rs` runs `--results`, and `sender.rs` runs `--send`.

mod baseline;
mod ending;
mod evidence;
mod injection;
mod instances;
mod lines;
mod sender;
mod supervisor;
mod sweep;

use std::path::Path;
use std::time::Duration;

use ottla_client::groups;
use ottla_operations::change::counted;
use ottla_system::sys::clock::wall_now;
use ottla_types::{SortedMap, SortedSet, TopicPartition};

pub use self::ending::Target;
pub use self::instances::cannot_run_twice;
use self::lines::Lines;
pub use self::lines::LinesGuard;
pub use self::sender::{Numbers, PLACEHOLDER};
use self::sender::{REQUESTS_PER_WAVE, Sender};
use self::supervisor::{FIRST, SECOND, Supervisor};
use crate::control::Control;
use crate::input::{Input, InputRecord, WAVES};
use crate::judge::{Results, Sample, Source};
use crate::processes::{Launcher, Timer};
use crate::profile::Profile;
use crate::proxy::{Dependency, Proxies, StubCall};
use crate::steps::Seen;
use crate::timeline::{Event, Lane, Timeline};
use crate::watch::Watch;
use crate::{Error, Options};

/// The broker is asked this often, and less often once nothing has happened for a second.
const TICK: Duration = Duration::from_millis(20);
const SLOW_TICK: Duration = Duration::from_millis(100);
/// A client that has failed a TLS or SASL handshake gets this long to connect in another way.
const MISMATCH_TIMEOUT: Duration = Duration::from_secs(10);
/// Once the service fetches, its other consumers get this long to find their places.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// A wait ends after this many times its limit, even if the service keeps making progress.
const MAX_EXTENSIONS: u32 = 20;

/// The setting is what all runs of a crash test have in common.
#[derive(Clone, Copy)]
pub struct Setting<'s> {
    /// The user's options.
    pub options: &'s Options,
    /// The records to feed.
    pub input: &'s Input,
    /// The databases and APIs of `--via` and `--stub`.
    pub dependencies: &'s [Dependency],
    /// The numbers for the requests of a producer.
    pub numbers: &'s Numbers,
    /// The time, and the user's interruption.
    pub timer: &'s Timer,
    /// This is called at each tick, to redraw the line of progress.
    pub on_tick: &'s dyn Fn(),
}

/// These are the times at which something last happened, and since which conditions have held.
#[derive(Clone, Copy, Debug, Default)]
struct Times {
    /// Input was fed, fetched for the first time, or committed.
    progress: Duration,
    result: Duration,
    lookup: Duration,
    step: Duration,
    fetched_since: Option<Duration>,
    committed_since: Option<Duration>,
    /// There is input, and nothing has been committed since this time.
    uncommitted_since: Option<Duration>,
    /// This is the longest silence before a result that came after all input was fetched.
    late_after_fetch: Duration,
    /// This is the longest silence before a result that came after all input was committed.
    late_after_commit: Duration,
}

/// A run takes the service through the whole input once.
pub struct Run<'s> {
    setting: Setting<'s>,
    /// A run without faults adds to it.
    pub profile: Profile,
    /// True once the run's fault has fired everywhere.
    pub has_fired: bool,
    /// The number of steps at which it has struck.
    pub struck: usize,
    supervisor: Supervisor,
    proxies: Proxies,
    /// The statements of a run without faults, since its input began.
    seen: Vec<Seen>,
    /// The calls that the stubs have got, apart from those that the idle service makes too.
    calls: Vec<StubCall>,
    launcher: Launcher,
    watch: Watch,
    lines: Lines,
    sender: Sender,
    times: Times,
    /// The number of records or requests that have been fed, and the next wave.
    fed: usize,
    wave: usize,
    /// The input topic that has got all its waves already.
    ahead: Option<String>,
    /// True if the first instance has neither rejoined its group nor exited after it was frozen.
    is_zombie_stuck: bool,
    /// What the run's fault was meant to cover, and has not.
    gaps: Vec<String>,
    control: Control,
}

impl<'s> Run<'s> {
    /// Prepares a run on a broker that has the input topics.
    pub fn new(
        setting: Setting<'s>,
        profile: Profile,
        mut control: Control,
        directory: &Path,
    ) -> Result<Self, Error> {
        let inputs = setting.input.topics().into_iter().map(str::to_owned).collect();
        let mut watch = Watch::new(
            &mut control,
            inputs,
            [&setting.options.ignore_topic[..], &profile.unrelated].concat(),
        )?;
        // A commit whose response is delayed is not in the list of requests yet.
        watch.committers.extend(profile.committed.iter().map(|it| it.0.clone()));
        let real = setting
            .dependencies
            .iter()
            .filter_map(|it| Some((it.name.clone(), it.server.as_ref()?.value.clone()?)));
        let launcher = Launcher::new(
            directory,
            control.broker.variables.iter().cloned().chain(real).collect(),
        )?;
        let proxies = Proxies::start(setting.dependencies, profile.idle.clone())?;
        let (supervisor, seen, calls, lines, sender, times) = Default::default();
        Ok(Self {
            setting,
            profile,
            has_fired: false,
            struck: 0,
            supervisor,
            proxies,
            seen,
            calls,
            launcher,
            watch,
            lines,
            sender,
            times,
            fed: 0,
            wave: 0,
            ahead: None,
            is_zombie_stuck: false,
            gaps: Vec::new(),
            control,
        })
    }

    /// Returns the last lines of the instance that has most likely failed.
    pub fn last_lines(&self) -> Vec<String> {
        let [first, second] = &self.supervisor.instances;
        let is_missing =
            self.supervisor.has_second() && !second.is_absent && !self.watch.has_member_of(SECOND);
        let is_second = second.exit_count > first.exit_count || is_missing && first.exit_count == 0;
        self.launcher.last_lines(if is_second && !self.is_zombie_stuck { SECOND } else { FIRST })
    }

    /// Returns true if an instance has exited by itself.
    pub fn has_exits(&self) -> bool {
        self.supervisor.exit_count() > 0
    }

    /// Returns what has happened so far.
    pub fn timeline(&self) -> &Timeline {
        &self.watch.timeline
    }

    /// Tells the readers of the logs and of the timeline what is happening to the service.
    fn note(&mut self, text: &str) {
        self.launcher.note(text);
        self.watch.timeline.add(Event::at(wall_now().0, Lane::Note, text.to_owned()));
    }

    fn now(&self) -> Duration {
        self.setting.timer.now()
    }

    fn since(&self, earlier: Duration) -> Duration {
        self.setting.timer.since(earlier)
    }

    /// Waits a moment, and looks at the broker and the service.
    fn tick(&mut self) -> Result<(), Error> {
        let is_idle = self.since(self.times.progress.max(self.times.result).max(self.times.lookup))
            > Duration::from_secs(1);
        self.setting.timer.pause(if is_idle { SLOW_TICK } else { TICK })?;
        self.observe()
    }

    fn observe(&mut self) -> Result<(), Error> {
        (self.setting.on_tick)();
        self.launcher.limit_logs()?;
        // What an instance did before it ended must be known when its end is judged.
        let exits = self.supervisor.take_exits();
        self.drive_requests()?;
        self.look()?;
        exits.into_iter().enumerate().try_for_each(|(index, exit)| self.supervise(index, exit))
    }

    fn look(&mut self) -> Result<(), Error> {
        let news = self.watch.update(&mut self.control, &mut |port| self.supervisor.owner(port))?;
        self.read_traffic()?;
        let now = self.now();
        if news.result {
            self.note_result();
        }
        if news.lookup {
            self.times.lookup = now;
        }
        if news.commit || news.fetch {
            self.times.progress = now;
            self.supervisor.note_progress();
        }
        let (is_fetched, is_committed) = (self.is_fetched(), self.is_committed());
        let times = &mut self.times;
        if news.commit
            && let Some(since) = times.uncommitted_since
        {
            self.profile.commit_delay = self
                .profile
                .commit_delay
                .max(if self.supervisor.is_faultless { now - since } else { Duration::ZERO });
            times.uncommitted_since = (!is_committed).then_some(now);
        }
        times.fetched_since = is_fetched.then(|| times.fetched_since.unwrap_or(now));
        times.committed_since = is_committed.then(|| times.committed_since.unwrap_or(now));
        Ok(())
    }

    fn note_result(&mut self) {
        let (now, times) = (self.now(), &mut self.times);
        let silence =
            |since: Option<Duration>| since.map_or(Duration::ZERO, |it| now - it.max(times.result));
        (times.late_after_fetch, times.late_after_commit) = (
            times.late_after_fetch.max(silence(times.fetched_since)),
            times.late_after_commit.max(silence(times.committed_since)),
        );
        times.result = now;
    }

    /// Waits until a condition holds. Returns false if the service makes no progress for `limit`, or keeps exiting.
    fn wait(
        &mut self,
        limit: Duration,
        is_done: &mut dyn FnMut(&mut Self) -> Result<bool, Error>,
    ) -> Result<bool, Error> {
        let start = self.now();
        loop {
            self.tick()?;
            if is_done(self)? {
                return Ok(true);
            }
            let silence = self.since(self.times.progress.max(start));
            if silence > limit
                || self.since(start) > limit * MAX_EXTENSIONS
                || self.supervisor.keeps_exiting()
            {
                return Ok(false);
            }
        }
    }

    /// Waits until a condition holds, but no longer than `limit`.
    fn linger(
        &mut self,
        limit: Duration,
        is_done: &dyn Fn(&mut Self) -> bool,
    ) -> Result<(), Error> {
        let start = self.now();
        while !is_done(self) && self.since(start) < limit {
            self.tick()?;
        }
        Ok(())
    }

    fn feed(&mut self, records: &[&InputRecord]) -> Result<(), Error> {
        let text = format!("Fed {}", counted(records.len() as u64, "record"));
        self.watch.timeline.add(Event::at(wall_now().0, Lane::Input, text));
        self.control.produce(records)?;
        self.fed += records.len();
        let now = self.now();
        self.times.progress = now;
        self.times.uncommitted_since.get_or_insert(now);
        (self.times.fetched_since, self.times.committed_since) = (None, None);
        Ok(())
    }

    /// Feeds the waves before this one that have not been fed yet.
    fn feed_waves_before(&mut self, end: usize) -> Result<(), Error> {
        debug_assert!(end <= WAVES);
        let input = self.setting.input;
        let mut records = Vec::from_iter((self.wave..end).flat_map(|wave| input.wave(wave)));
        records.retain(|it| Some(&*it.partition.topic) != self.ahead.as_deref());
        if self.profile.is_producer && self.wave < end {
            self.send(REQUESTS_PER_WAVE * (end - self.wave));
        }
        self.wave = self.wave.max(end);
        if records.is_empty() { Ok(()) } else { self.feed(&records) }
    }

    /// Returns the offset up to which the service's current processes have fetched a partition.
    fn position(&self, partition: &TopicPartition) -> Option<i64> {
        let fetches = self.watch.fetches.iter().filter(|it| it.partition == *partition);
        fetches.filter(|it| self.supervisor.is_current(it)).map(|it| it.next).max()
    }

    /// Returns an input partition that the service's current processes have not fetched at all.
    fn unread_partition(&self) -> Option<&'s TopicPartition> {
        self.setting.input.partitions().find(|it| self.position(it).is_none())
    }

    /// Returns true if the service's current processes have fetched all input so far, or served all requests.
    fn is_fetched(&self) -> bool {
        let end = |partition| self.watch.logs.get(partition).map_or(0, |log| log.end);
        self.sender.owed == 0
            && self.setting.input.partitions().all(|it| self.position(it) >= Some(end(it)))
    }

    /// Returns a value that changes whenever the service gets new input.
    fn intake(&self) -> (SortedMap<TopicPartition, i64>, usize) {
        (self.watch.fetched.clone(), self.sender.started())
    }

    /// Returns the groups and topics for which commits are expected.
    fn committed_topics(&self) -> SortedSet<(String, String)> {
        let mut topics = self.watch.committed_topics();
        topics.extend(self.profile.committed.iter().cloned());
        topics
    }

    /// Returns true if each group has committed all records of its topics, and no transaction is open.
    fn is_committed(&self) -> bool {
        let topics = self.committed_topics();
        let written = self.watch.logs.iter().filter(|it| it.1.records > 0).map(|it| &*it.0.topic);
        let repartitioned =
            written.filter(|it| it.ends_with("-repartition") && self.watch.is_of_streams(it));
        let mut to_read = self.setting.input.topics().into_iter().chain(repartitioned);
        self.sender.owed == 0
            && to_read.all(|topic| topics.iter().any(|it| it.1 == topic))
            && self.watch.uncommitted(&topics).next().is_none()
            && self.watch.open_transactions.is_empty()
    }

    /// Returns the time since which the service has done all that it does with its input in Kafka.
    fn caught_up_since(&self) -> Option<Duration> {
        if self.profile.commits_to_end {
            self.times.committed_since
        } else {
            self.times.fetched_since.filter(|_| self.watch.open_transactions.is_empty())
        }
    }

    /// Returns true if all groups that the service joins have their members and are not rebalancing.
    fn are_groups_stable(&mut self) -> bool {
        let mut all = self.watch.member_of.iter().chain(&self.profile.member_of);
        all.all(|group| {
            let described = groups::describe_any(&mut self.control.client, group);
            described.is_ok_and(|it| it.state == "Stable" && !it.members.is_empty())
        })
    }

    /// Runs `--before-each`, starts the service, and waits until it would notice a new record.
    ///
    /// The input comes only then, because a consumer that starts at `latest` skips what is there already.
    fn begin(&mut self, guard: &mut LinesGuard, quiet: Duration) -> Result<(), Error> {
        self.reset_database(guard)?;
        let start = self.now();
        self.start_instance(FIRST)?;
        if self.profile.is_producer {
            self.await_serving()?;
        }
        // A service that ends when it has read everything need not fetch from an empty topic.
        let has_finished = |run: &Self| run.supervisor.has_finished() && !run.watch.apis.is_empty();
        let is_refused = |run: &Self| {
            run.watch.fetches.is_empty()
                && run.since(start) > MISMATCH_TIMEOUT
                && run.control.mismatch().is_some()
        };
        self.wait(self.setting.options.start_timeout, &mut |run| {
            Ok(run.unread_partition().is_none()
                || has_finished(run)
                || run.skips_a_partition()
                || is_refused(run))
        })?;
        if self.unread_partition().is_some() && !has_finished(self) {
            return Err(Error::Unjudged(self.why_not_reading()));
        }
        self.profile.startup = self.profile.startup.max(self.since(start));
        let is_ready = |run: &mut Self| {
            has_finished(run) || run.since(run.times.lookup) >= quiet && run.are_groups_stable()
        };
        self.linger(LOOKUP_TIMEOUT + self.profile.startup, &is_ready)?;
        // The fetches do not tell which of two groups they are for.
        for topic in self.setting.input.topics() {
            let readers = self
                .profile
                .committed
                .iter()
                .filter(|it| it.1 == topic && self.profile.member_of.contains(&it.0));
            if readers.clone().count() > 1 {
                readers
                    .into_iter()
                    .try_for_each(|(group, _)| self.control.await_assignment(group, topic))?;
            }
        }
        Ok(())
    }

    /// Returns true if the service has long been reading some of the input, and so is not just slow to start.
    fn skips_a_partition(&self) -> bool {
        !self.watch.fetches.is_empty() && self.since(self.times.progress) > self.profile.patience()
    }

    fn why_not_reading(&self) -> String {
        let servers = &self.control.broker.servers;
        let partition = self.unread_partition().map_or_default(ToString::to_string);
        let address = format!(
            "To put the broker's address into the environment variable that it reads, use --env NAME. If its address is fixed, use --port.{}",
            self.control.broker.advice_for_containers
        );
        let seconds = self.setting.options.start_timeout.as_secs_f64();
        let timeout = "If it needs longer to start, raise --start-timeout.";
        let is_failure = |line: &String| {
            let line = line.to_lowercase();
            [
                "refused",
                "resolve",
                "unreachable",
                "disconnected",
                "not be established",
                "no brokers",
            ]
            .iter()
            .any(|it| line.contains(it))
        };
        let may_be_starting = !self.profile.is_producer
            && !self.has_exits()
            && !self.last_lines().iter().any(is_failure);
        if let Some(hint) = self.control.mismatch() {
            format!(
                "The service reached the broker, but its handshake failed. {hint} For a listener with TLS and SASL, use --sasl-ssl."
            )
        } else if self.watch.apis.is_empty() && may_be_starting {
            format!(
                "The service is running, but has not connected to {servers} within {seconds} s. {timeout} Otherwise it uses another address. {address}"
            )
        } else if self.watch.apis.is_empty() {
            format!("The service never connected to {servers}. {address}")
        } else if self.watch.apis.contains("ShareFetch") {
            "The service uses a share group, and a crash test can judge only consumers with offsets.".to_owned()
        } else if may_be_starting
            && !self.watch.apis.contains("Fetch")
            && self.watch.member_of.is_empty()
        {
            format!(
                "The service has connected, but has not begun to read within {seconds} s. {timeout}"
            )
        } else {
            format!(
                "The service never fetched {partition}. Check the topic in --input. If the service needs other topics or another number of partitions, define them with --seed."
            )
        }
    }

    /// Returns the results so far.
    fn results(&self) -> Results {
        let topics = self
            .watch
            .records
            .iter()
            .map(|(topic, items)| (Source::Topic(topic.clone()), items.clone()));
        let mut results = Results::from_iter(topics.chain(self.lines.items.clone()));
        for (source, item) in self.calls.iter().map(|it| it.result.clone()) {
            results.entry(source).or_default().push(item);
        }
        results
    }

    /// Returns all that the judge needs to know about the run so far.
    fn sample(&self) -> Sample {
        let (requests, initial) = (self.sender.requests.clone(), self.lines.initial.clone());
        Sample { results: self.results(), requests, initial }
    }
}

impl Drop for Run<'_> {
    fn drop(&mut self) {
        let _ = [FIRST, SECOND].map(|index| self.kill_instance(index));
    }
}
