//! A whole crash test: the order of its runs, their directories, and its output.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use jiff::tz::Offset;
use ottla_formats::folder::{Folder, Target};
use ottla_system::sys::clock::wall_now;
use ottla_types::SortedSet;

use crate::control::Control;
use crate::faults::Fault;
use crate::input::Input;
use crate::judge::{Context, Expectation, listed};
use crate::processes::Timer;
use crate::profile::Profile;
use crate::report::{Finding, Obstacle, Outcome, Report, counted, introduction};
use crate::run::{LinesGuard, Run, Setting};
use crate::{Error, Host, Options};

const BASELINES: [&str; 2] = ["first-run-without-faults", "second-run-without-faults"];

struct Session<'s> {
    options: &'s Options,
    host: &'s dyn Host,
    timer: Timer,
    /// It has a directory for each run that is kept.
    directory: PathBuf,
    seed: Folder,
    input: Input,
    profile: Profile,
    guard: LinesGuard,
    /// These are the last lines of the latest run's service.
    last_lines: Vec<String>,
    report: Report,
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
    let faults = options.faults()?;
    let seed = match host.seed_folder() {
        Some(path) => Folder::open(path, ottla_config::table()).map_err(Error::Usage)?,
        None => Folder::empty(),
    };
    let directory = tempfile::Builder::new().prefix("ottla-crash-test-").tempdir()?;
    let mut session = Session {
        options,
        host,
        timer: Timer::new(signal),
        directory: std::path::absolute(directory.path())?,
        seed,
        input: Input::default(),
        profile: Profile { chosen_settle: options.settle, ..Profile::default() },
        guard: LinesGuard::default(),
        last_lines: Vec::new(),
        report: Report::default(),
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
    if report.findings.iter().any(|it| it.kept.is_some())
        || report.obstacle.as_ref().is_some_and(|it| it.kept.is_some())
    {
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
        let (expectation, mut usual) = self.learn()?;
        let topics = listed(self.input.topics().into_iter().map(str::to_owned).collect());
        let input = format!("{} in {topics}", counted(self.input.len(), "record"));
        print(&introduction(&input, &expectation, &self.profile));
        self.report.varying = expectation.varying_fields().into_iter().collect();
        let has_json = self.input.has_json();
        let obstacles = Vec::from_iter(faults.iter().map(|it| it.why_not(&self.profile, has_json)));
        let (total, start, mut done) =
            (obstacles.iter().filter(|it| it.is_none()).count() as u32, self.timer.now(), 0);
        for (fault, obstacle) in faults.iter().zip(obstacles) {
            let finding = if let Some(reason) = obstacle {
                Finding {
                    outcome: Outcome::NotApplicable,
                    evidence: vec![reason.to_owned()],
                    ..Finding::of(fault)
                }
            } else {
                let finding = self.run_fault(fault, &expectation, (done + 1, total), usual)?;
                done += 1;
                usual = self.timer.since(start) / done;
                finding
            };
            print(&finding.row());
            self.report.findings.push(finding);
        }
        Ok(())
    }

    /// Runs the service twice without faults. Returns what it produces, and how long a run takes.
    fn learn(&mut self) -> Result<(Expectation, Duration), Error> {
        let progress = || "Running the service without faults (1 of 2)".to_owned();
        let first =
            self.in_run(BASELINES[0], &progress, &mut |run, guard| run.first_baseline(guard))?;
        let items = self.input.all().iter().map(|it| it.item()).collect();
        let mut context = Context::new(items, self.input.partitions().count() == 1, today());
        (context.mode, context.ignored) = (self.options.compare, self.options.ignore.clone());
        let (progress, start) =
            (|| "Running the service without faults (2 of 2)".to_owned(), self.timer.now());
        let expectation = self.in_run(BASELINES[1], &progress, &mut |run, guard| {
            run.second_baseline(guard, &first, &context)
        })?;
        Ok((expectation, self.timer.since(start)))
    }

    /// `usual` is the time that a run is expected to take.
    fn run_fault(
        &mut self,
        fault: &'static Fault,
        expectation: &Expectation,
        (number, total): (u32, u32),
        usual: Duration,
    ) -> Result<Finding, Error> {
        let (timer, start, profile) = (self.timer.clone(), self.timer.now(), self.profile.clone());
        let progress = || {
            let left = usual * (total - number) + usual.saturating_sub(timer.since(start));
            format!("{} ({number} of {total}), about {} s left", fault.name, left.as_secs() + 1)
        };
        let directory = self.directory.join(fault.id);
        let mut attempt = || {
            let mut has_fired = false;
            let judged = self.in_run(fault.id, &progress, &mut |run, guard| {
                let judged = run.with_fault(fault, guard, expectation);
                has_fired = run.has_fired;
                judged
            });
            (judged, has_fired)
        };
        let judged = match attempt() {
            // On a busy machine a client can hang while it starts. That says nothing about the fault. A fault
            // that has not fired also gets another attempt.
            (Err(Error::Unjudged(_)), false) => {
                std::fs::remove_dir_all(&directory)?;
                attempt().0
            }
            (judged, _) => judged,
        };
        self.profile = profile;
        let mut finding = match judged {
            Err(Error::Unjudged(reason)) => Finding {
                evidence: vec![reason],
                last_lines: self.last_lines.clone(),
                ..Finding::of(fault)
            },
            judged => judged?,
        };
        finding.time = timer.since(start);
        if finding.outcome.is_fine() {
            std::fs::remove_dir_all(directory)?;
        } else {
            finding.kept = Some(directory);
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
            timer: &self.timer,
            on_tick: &on_tick,
        };
        let mut run = Run::new(setting, self.profile.clone(), control, &directory)?;
        let result = work(&mut run, &mut self.guard);
        (self.profile, self.last_lines) = (run.profile.clone(), run.launcher.last_lines());
        result
    }

    /// Starts a broker with the input topics. The first one also tells how to partition the input.
    fn prepare_broker(&mut self, directory: &Path, name: &str) -> Result<Control, Error> {
        std::fs::create_dir(directory)?;
        let mut control = Control::new(self.host.start_broker(&directory.join("data"))?)?;
        self.report.open_options =
            if control.broker.registry.is_some() { "--dev --schema-registry" } else { "--dev" };
        for (topic, file) in &self.options.inputs {
            let partitions = control.ensure_topic(topic)?;
            if name == BASELINES[0] {
                let target = Target {
                    partitions,
                    is_compacted: false,
                    has_append_time: false,
                    max_plain_bytes: usize::MAX,
                };
                self.input.read(&self.seed, topic, file, target)?;
            }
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

/// Returns the current date in the earliest and in the latest time zone, and between them.
fn today() -> Vec<String> {
    let now = jiff::Timestamp::from_millisecond(wall_now().0).unwrap_or_default();
    [-12, 0, 14].map(|hours| Offset::constant(hours).to_datetime(now).date().to_string()).to_vec()
}
