//! A whole crash test: the order of its runs, their directories, and its output.

mod sweep;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use jiff::tz::Offset;
use ottla_formats::folder::Folder;
use ottla_operations::change::counted;
use ottla_system::sys::clock::wall_now;
use ottla_types::{SortedMap, SortedSet};

use crate::control::Control;
use crate::faults::{Action, Fault};
use crate::input::{Input, InputFile};
use crate::judge::{Context, Expectation, listed};
use crate::options::is_in;
use crate::processes::{Timer, hide_in_logs};
use crate::profile::Profile;
use crate::proxy::Dependency;
use crate::report::{self, Finding, KeptRun, Obstacle, Report};
use crate::run::{LinesGuard, Numbers, Run, Setting, Target, cannot_run_twice};
use crate::steps::{MAX_STEPS, Step};
use crate::timeline::Timeline;
use crate::{Error, Host, Options, checks, keeper};

const BASELINES: [&str; 2] = ["first-run-without-faults", "second-run-without-faults"];
/// A kill that has to be faster than the service gets this many runs.
const RACES: usize = 4;

struct Session<'s> {
    options: &'s Options,
    host: &'s dyn Host,
    timer: Timer,
    /// It has a directory for each run that is kept.
    directory: PathBuf,
    seed: Folder,
    /// These are the topics and files of `--input`, until the first broker has placed their records.
    files: Vec<(&'s str, InputFile)>,
    /// This is the number of partitions that the files name for each topic.
    partitions: SortedMap<&'s str, i32>,
    input: Input,
    numbers: Numbers,
    dependencies: Vec<Dependency>,
    profile: Profile,
    guard: LinesGuard,
    /// These are the last lines of the latest run's service.
    last_lines: Vec<String>,
    /// This is the timeline of the latest run.
    timeline: Timeline,
    /// True if an instance has exited by itself in the latest run.
    has_exits: bool,
    /// This is the number of steps at which the latest run has struck.
    struck: usize,
    /// This is what two instances do without a fault, once that is known.
    twins: Option<Finding>,
    report: Report,
}

/// A trial is one run of a fault.
#[derive(Clone, Copy)]
struct Trial<'t> {
    fault: &'static Fault,
    /// This is the fault's own action, or one that shows whether the fault is to blame.
    action: Action,
    topic: Option<&'t str>,
    steps: &'t [Step],
    /// The name of the run's directory.
    name: &'t str,
    expectation: &'t Expectation,
    progress: &'t dyn Fn() -> String,
}

/// Runs a crash test, prints its report, and returns the exit code.
///
/// `arguments` are the words after `crash-test`. A signal's handler stores its number in `signal`.
///
/// # Errors
/// Fails only with [`Error::Usage`] or [`Error::Interrupted`], or if nothing could be run.
pub fn run(
    options: &Options,
    arguments: &[String],
    host: &dyn Host,
    signal: Arc<AtomicUsize>,
    out: &mut dyn Write,
) -> Result<u8, Error> {
    if options.keeper {
        keeper::keep(&options.command, out)?;
        return Ok(0);
    }
    let (faults, dependencies) = (options.faults()?, Dependency::all(options)?);
    let seed = match host.seed_folder() {
        Some(path) => Folder::open(path, ottla_config::table()).map_err(Error::Usage)?,
        None => Folder::empty(),
    };
    let mut files = Vec::new();
    for (topic, path) in &options.inputs {
        files.push((&**topic, InputFile::read(path, &mut seed.subjects.by_id(topic))?));
    }
    let directory = tempfile::Builder::new().prefix("ottla-crash-test-").tempdir()?;
    let mut session = Session {
        options,
        host,
        timer: Timer::new(signal),
        directory: std::path::absolute(directory.path())?,
        seed,
        partitions: named_partitions(&files),
        files,
        input: Input::default(),
        numbers: Numbers::new(),
        dependencies,
        struck: 0,
        profile: first_profile(options),
        guard: LinesGuard::default(),
        last_lines: Vec::new(),
        timeline: Timeline::default(),
        has_exits: false,
        twins: None,
        report: Report { gaps: options.gaps(), ..Report::default() },
    };
    // A reader that has gone away must not keep the exit code from its caller.
    let mut print = |text: &str| drop(out.write_all(text.as_bytes()).and_then(|()| out.flush()));
    let mut print_text = |text: &str| {
        if !options.json {
            print(text);
        }
    };
    let ended = session.run_all(&faults, &mut print_text);
    session.timer.pause(Duration::ZERO)?;
    let Session { mut report, last_lines, .. } = session;
    match ended {
        Err(error @ (Error::Usage(_) | Error::Interrupted)) => return Err(error),
        Err(error) => {
            let kept = BASELINES
                .iter()
                .rev()
                .map(|it| directory.path().join(it))
                .find(|it| it.join("service.log").exists());
            report.obstacle = Some(Obstacle { reason: error.to_string(), last_lines, kept });
        }
        Ok(()) => {}
    }
    if report.findings.iter().any(|it| !it.outcome.is_fine()) {
        let page = std::path::absolute(directory.path().join("report.html"))?;
        report.page = std::fs::write(&page, report::html(&report, arguments)).ok().map(|()| page);
    }
    if report.page.is_some() || report.kept().next().is_some() {
        hide_in_logs(directory.path())?;
        let _ = directory.keep();
    }
    print_text(&report.details(arguments));
    if options.json {
        print(&format!("{}\n", report.json(arguments)));
    }
    Ok(report.exit_code())
}

impl Session<'_> {
    fn run_all(
        &mut self,
        faults: &[&'static Fault],
        print: &mut dyn FnMut(&str),
    ) -> Result<(), Error> {
        let (expectation, mut usual) = match self.learn() {
            Err(error @ Error::Unjudged(_)) => {
                self.check_without_results(faults, print);
                return Err(error);
            }
            learned => learned?,
        };
        let topics = listed(self.input.topics().into_iter().map(str::to_owned).collect());
        let input = match self.profile.is_producer {
            true => "each request".to_owned(),
            false => format!("{} in {topics}", counted(self.input.len() as u64, "record")),
        };
        self.report.introduction = report::introduction(&input, &expectation, &self.profile);
        if self.options.kill.is_some() && !self.profile.member_of.is_empty() {
            self.report.introduction +=
                "Only one instance runs, because --kill cannot tell two apart.\n";
        }
        print(&format!("{}\n", self.report.introduction));
        self.report.varying = expectation
            .varying_fields()
            .into_iter()
            .chain(expectation.attempt_counters())
            .collect();
        self.report.gaps.extend(expectation.gap());
        if !self.profile.idle_calls.is_empty() {
            let calls = listed(self.profile.idle_calls.clone());
            self.report.gaps.push(format!("calls that the service makes without input ({calls})"));
        }
        if let excess @ 1.. = self.profile.excess_steps {
            self.report
                .gaps
                .push(format!("{} beyond the first {MAX_STEPS}", counted(excess as u64, "step")));
        }
        let has_json = self.input.has_json();
        let obstacles = Vec::from_iter(faults.iter().map(|it| it.why_not(&self.profile, has_json)));
        let total =
            faults.iter().zip(&obstacles).filter(|it| !it.0.is_check() && it.1.is_none()).count()
                as u32;
        let (start, mut done) = (self.timer.now(), 0);
        for (fault, obstacle) in faults.iter().zip(obstacles) {
            if let Some(reason) = obstacle {
                self.add(Finding::not_applicable(fault, reason), print);
            } else if let Action::Check(check) = fault.action {
                self.add(checks::judge(fault, check, &self.profile, Some(&expectation)), print);
            } else {
                let (begun, first) = (self.timer.now(), self.report.findings.len());
                self.run_fault(fault, &expectation, (done + 1, total), usual, print)?;
                let findings = &mut self.report.findings[first..];
                let time = self.timer.since(begun) / findings.len().max(1) as u32;
                findings.iter_mut().for_each(|it| it.time = time);
                done += 1;
                usual = self.timer.since(start) / done;
            }
        }
        Ok(())
    }

    /// Reports the checks that fail for a service that cannot be judged otherwise. One of them can be the cause.
    fn check_without_results(&mut self, faults: &[&'static Fault], print: &mut dyn FnMut(&str)) {
        for fault in faults {
            let Action::Check(check) = fault.action else { continue };
            let finding = checks::judge(fault, check, &self.profile, None);
            if finding.outcome.is_failure() {
                self.add(finding, print);
            }
        }
    }

    fn add(&mut self, mut finding: Finding, print: &mut dyn FnMut(&str)) {
        if self.report.findings.is_empty() {
            print(&report::row("FAULT", "RESULT", &self.profile));
        }
        finding.is_accepted = is_in(&self.options.accept, finding.fault);
        print(&report::row(&finding.name, &finding.summary(), &self.profile));
        self.report.findings.push(finding);
    }

    /// Runs the service twice without faults. Returns what it produces, and how long a run takes.
    fn learn(&mut self) -> Result<(Expectation, Duration), Error> {
        let progress = || "Running the service without faults (1 of 2)".to_owned();
        let first = self.in_run(BASELINES[0], &progress, &mut |run, guard| {
            let results = run.first_baseline(guard);
            let learned = run.learn_settings();
            results.and_then(|it| learned.map(|()| it))
        })?;
        let items = self.input.all().iter().map(|it| it.item()).collect();
        let mut context = Context::new(items, self.input.partitions().count() == 1, today());
        (context.mode, context.ignored) = (self.options.compare, self.options.ignore.clone());
        (context.partitions, context.queries) =
            (self.input.partition_numbers(), self.options.results.clone());
        let (progress, start) =
            (|| "Running the service without faults (2 of 2)".to_owned(), self.timer.now());
        let expectation = self.in_run(BASELINES[1], &progress, &mut |run, guard| {
            let expectation = run.second_baseline(guard, &first, &context);
            let learned = run.learn_settings();
            expectation.and_then(|it| learned.map(|()| it))
        })?;
        Ok((expectation, self.timer.since(start)))
    }

    /// Adds the findings of a fault. `usual` is the time that a fault is expected to take.
    fn run_fault(
        &mut self,
        fault: &'static Fault,
        expectation: &Expectation,
        (number, total): (u32, u32),
        usual: Duration,
        print: &mut dyn FnMut(&str),
    ) -> Result<(), Error> {
        let (timer, start) = (self.timer.clone(), self.timer.now());
        let progress = || {
            let left = usual * (total - number) + usual.saturating_sub(timer.since(start));
            format!("{} ({number} of {total}), about {} s left", fault.name, left.as_secs() + 1)
        };
        let trial = Trial {
            fault,
            action: fault.action,
            topic: None,
            steps: &[],
            name: fault.id,
            expectation,
            progress: &progress,
        };
        if let Action::Sweep(strike) = fault.action {
            let names = Vec::from_iter(self.dependencies.iter().map(|it| it.name.clone()));
            return self.sweep(
                Trial { steps: &strike.steps(&self.profile.steps, &names), ..trial },
                strike,
                print,
            );
        }
        let inputs = Vec::from_iter(self.input.topics().into_iter().map(str::to_owned));
        let (written, mut findings) = (self.profile.written.clone(), Vec::new());
        for (index, topic) in fault.topics(&written, &inputs).into_iter().enumerate() {
            let name = if index == 0 {
                fault.id.to_owned()
            } else {
                format!("{}-{}", fault.id, index + 1)
            };
            let trial = Trial { topic, name: &name, ..trial };
            findings.push(match fault.action {
                Action::FeedAhead { .. } => self.try_input_ahead(trial)?,
                Action::KillWhenCaughtUp => self.try_race(trial)?,
                action if action.needs_two() => self.try_two_instances(trial)?,
                _ => self.attempt(trial)?,
            });
        }
        self.add(
            findings.into_iter().reduce(Finding::merged).unwrap_or_else(|| Finding::of(fault)),
            print,
        );
        Ok(())
    }

    /// Repeats a run that has passed only with a gap, because the service was faster than its kill.
    fn try_race(&mut self, trial: Trial<'_>) -> Result<Finding, Error> {
        for _ in 1..RACES {
            let finding = self.attempt(trial)?;
            if !finding.outcome.is_fine() || finding.gaps.is_empty() {
                return Ok(finding);
            }
        }
        self.attempt(trial)
    }

    /// A join with a table rightly has other results if the stream comes first. So the kill is blamed only if the
    /// same order of input does no harm without it.
    fn try_input_ahead(&mut self, trial: Trial<'_>) -> Result<Finding, Error> {
        let finding = self.attempt(trial)?;
        if !finding.outcome.is_failure() {
            return Ok(finding);
        }
        let name = format!("{}-without-kill", trial.name);
        let control = self.attempt(Trial {
            action: Action::FeedAhead { kills: false },
            name: &name,
            ..trial
        })?;
        if !control.outcome.is_failure() {
            return Ok(if control.outcome.is_fine() { finding } else { control });
        }
        for run in finding.kept.iter().chain(&control.kept) {
            std::fs::remove_dir_all(&run.directory)?;
        }
        let gap = format!(
            "{} ahead of the other input (the results differ even without a kill)",
            trial.topic.unwrap_or_default()
        );
        Ok(Finding {
            gaps: vec![gap],
            ..Finding::not_applicable(trial.fault, "the results depend on which input comes first")
        })
    }

    /// Two instances can get in each other's way only because they have the same ids or ports. So after a failure or
    /// an exit, they must show that they work together without a fault.
    fn try_two_instances(&mut self, trial: Trial<'_>) -> Result<Finding, Error> {
        let Trial { fault, .. } = trial;
        if self.profile.exits_when_done {
            let reason = cannot_run_twice("It exits when it has read its input.").to_string();
            return Ok(Finding { evidence: vec![reason], ..Finding::of(fault) });
        } else if let Some(twins) = self.twins.as_ref().filter(|it| !it.outcome.is_fine()) {
            return Ok(Finding { fault, name: fault.name.to_owned(), ..twins.clone() });
        }
        let finding = self.attempt(trial)?;
        if self.twins.is_none() && (finding.outcome.is_failure() || self.has_exits) {
            let twins = self.attempt(Trial {
                action: Action::RunTwo,
                name: "two-instances-without-faults",
                ..trial
            })?;
            if !twins.outcome.is_fine() {
                return Ok(self.twins.insert(twins).clone());
            }
            self.twins = Some(twins);
        }
        Ok(finding)
    }

    /// Makes one run, or two if the fault did not fire in the first.
    fn attempt(&mut self, trial: Trial<'_>) -> Result<Finding, Error> {
        let Trial { fault, action, topic, steps, .. } = trial;
        let (directory, profile) = (self.directory.join(trial.name), self.profile.clone());
        let mut attempt = || {
            let mut has_fired = false;
            let judged = self.in_run(trial.name, trial.progress, &mut |run, guard| {
                let judged = run.with_fault(
                    fault,
                    Target { action, topic, steps },
                    guard,
                    trial.expectation,
                );
                has_fired = run.has_fired;
                judged
            });
            (judged, has_fired)
        };
        let judged = match attempt() {
            // On a busy machine a client can hang while it starts. That says nothing about the fault. A fault
            // that has not fired also gets another attempt.
            (Err(Error::Unjudged(_) | Error::NotTwice(_)), false) => {
                std::fs::remove_dir_all(&directory)?;
                attempt().0
            }
            (judged, _) => judged,
        };
        self.profile = profile;
        let is_not_twice = matches!(judged, Err(Error::NotTwice(_)));
        let mut finding = match judged {
            Err(Error::Unjudged(reason) | Error::NotTwice(reason)) => Finding {
                evidence: vec![reason],
                last_lines: self.last_lines.clone(),
                ..Finding::of(fault)
            },
            judged => judged?,
        };
        if finding.outcome.is_fine() {
            std::fs::remove_dir_all(directory)?;
        } else {
            finding.kept.push(KeptRun { directory, timeline: std::mem::take(&mut self.timeline) });
        }
        if is_not_twice {
            self.twins = Some(finding.clone());
        }
        Ok(finding)
    }

    /// Starts a broker, lets `work` run the service on it, and stops both.
    fn in_run<T>(
        &mut self,
        name: &str,
        progress: &dyn Fn() -> String,
        work: &mut dyn FnMut(&mut Run<'_>, &mut LinesGuard) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.last_lines.clear();
        let directory = self.directory.join(name);
        let control = self.prepare_broker(&directory, name)?;
        let on_tick = || self.host.show_progress(&progress());
        let setting = Setting {
            options: self.options,
            input: &self.input,
            dependencies: &self.dependencies,
            numbers: &self.numbers,
            timer: &self.timer,
            on_tick: &on_tick,
        };
        let mut run = Run::new(setting, self.profile.clone(), control, &directory)?;
        let result = work(&mut run, &mut self.guard);
        (self.profile, self.last_lines) = (run.profile.clone(), run.last_lines());
        (self.timeline, self.has_exits) = (run.timeline().clone(), run.has_exits());
        self.struck = run.struck;
        result
    }

    /// Starts a broker with the input topics. The first one also tells how to partition the input.
    fn prepare_broker(&mut self, directory: &Path, name: &str) -> Result<Control, Error> {
        std::fs::create_dir(directory)?;
        let mut control = Control::new(self.host.start_broker(&directory.join("data"))?)?;
        for (topic, partitions) in &self.partitions {
            control.ensure_topic(topic, *partitions)?;
        }
        for (topic, file) in std::mem::take(&mut self.files) {
            let hash = self.seed.topics.get(topic).and_then(|it| it.hash);
            self.input.add(&mut control, topic, &file, hash)?;
        }
        self.input.check_size()?;
        if name == BASELINES[1] {
            // A bad record moves the offsets of those after it, so a result may not depend on them.
            let mut seen = SortedSet::new();
            for record in
                self.input.all().into_iter().filter(|it| seen.insert(it.partition.clone()))
            {
                let seeded = self.seed.topics.get(&*record.partition.topic);
                let is_plain = seeded.is_none_or(|it| {
                    !it.has_records()
                        && it.definition.settings.iter().all(|it| it.0 != "cleanup.policy")
                });
                if is_plain {
                    control.skip_an_offset(record)?;
                }
            }
        }
        Ok(control)
    }
}

/// Returns what the options say about a service before it has run.
fn first_profile(options: &Options) -> Profile {
    Profile {
        is_producer: options.send.is_some(),
        chosen_settle: options.settle,
        promises_exactly_once: options.exactly_once,
        ..Profile::default()
    }
}

/// Returns the number of partitions that the files name for each topic.
fn named_partitions<'t>(files: &[(&'t str, InputFile)]) -> SortedMap<&'t str, i32> {
    let mut partitions = SortedMap::new();
    for (topic, file) in files {
        let count = partitions.entry(*topic).or_insert(0);
        *count = file.partitions().max(*count);
    }
    partitions
}

/// Returns the current date in the earliest and in the latest time zone, and between them.
fn today() -> Vec<String> {
    let now = jiff::Timestamp::from_millisecond(wall_now().0).unwrap_or_default();
    [-12, 0, 14].map(|hours| Offset::constant(hours).to_datetime(now).date().to_string()).to_vec()
}
