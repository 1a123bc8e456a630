//! The findings of a crash test, as text and as JSON. `[P]`

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};

use crate::faults::Fault;
use crate::judge::item::Item;
use crate::judge::{Difference, Expectation, Mode, Source, listed};
use crate::options::{quoted, repeating};
use crate::profile::Profile;

/// This is the width of the table's first column.
const NAME_WIDTH: usize = 28;
/// With a longer delay, a test spends most of its time waiting for commits.
const SLOW_COMMITS: Duration = Duration::from_secs(3);

/// An outcome is the result of one fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The results are those of a run without faults.
    Ok,
    /// A result is missing.
    Lost,
    /// There is a result that no run without faults has.
    Wrong,
    /// There is a duplicate where none is allowed.
    Duplicated,
    /// The service stopped working, and a restart helped.
    StuckUntilRestarted,
    /// The service stopped working, and a restart did not help.
    StuckForGood,
    /// The fault cannot happen to this service.
    NotApplicable,
    /// The run gave no verdict.
    NotJudged,
}

impl Outcome {
    /// Returns the outcome of a run that has ended with this difference.
    pub fn of(difference: &Difference) -> Self {
        if !difference.unexpected.is_empty() {
            Self::Wrong
        } else if !difference.missing.is_empty() {
            Self::Lost
        } else if !difference.forbidden_duplicates.is_empty() {
            Self::Duplicated
        } else {
            Self::Ok
        }
    }

    /// Returns true if there is nothing to explain.
    pub fn is_fine(self) -> bool {
        matches!(self, Self::Ok | Self::NotApplicable)
    }

    fn id(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Lost => "lost",
            Self::Wrong => "wrong",
            Self::Duplicated => "duplicated",
            Self::StuckUntilRestarted | Self::StuckForGood => "stuck",
            Self::NotApplicable => "not-applicable",
            Self::NotJudged => "not-judged",
        }
    }
}

/// A finding is what one fault has shown.
#[derive(Debug)]
pub struct Finding {
    /// The fault.
    pub fault: &'static Fault,
    /// Its outcome.
    pub outcome: Outcome,
    /// How the results differ from the expected ones.
    pub difference: Difference,
    /// The sentences that explain the outcome.
    pub evidence: Vec<String>,
    /// The usual fix, or nothing.
    pub fix: &'static str,
    /// The service's last lines, if they may explain the outcome.
    pub last_lines: Vec<String>,
    /// The directory with the service's log and the broker's data, if it was kept.
    pub kept: Option<PathBuf>,
    /// How long the run took.
    pub time: Duration,
}

/// Returns a number with its noun, such as `1 record` or `2 records`.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

impl Finding {
    /// Returns the finding for a fault that has no verdict yet.
    pub fn of(fault: &'static Fault) -> Self {
        let (difference, evidence, last_lines, kept, time) = Default::default();
        Self {
            fault,
            outcome: Outcome::NotJudged,
            difference,
            evidence,
            fix: "",
            last_lines,
            kept,
            time,
        }
    }

    fn summary(&self) -> String {
        let difference = &self.difference;
        let results = |items: &[(Source, Item)]| {
            let lines = items.iter().filter(|it| it.0 == Source::Lines).count();
            let kinds = [(items.len() - lines, "record"), (lines, "line")];
            Vec::from_iter(kinds.iter().filter(|it| it.0 > 0).map(|it| counted(it.0, it.1)))
                .join(" and ")
        };
        match self.outcome {
            Outcome::Ok => {
                let extras = [
                    (difference.allowed_duplicates, "duplicate"),
                    (difference.dead_letters, "dead letter"),
                ];
                let extras = Vec::from_iter(
                    extras.iter().filter(|it| it.0 > 0).map(|it| counted(it.0, it.1)),
                );
                if extras.is_empty() {
                    "ok".to_owned()
                } else {
                    format!("ok, with {}", extras.join(" and "))
                }
            }
            Outcome::Lost => format!("LOST {}", results(&difference.missing)),
            Outcome::Wrong => format!("WRONG values in {}", results(&difference.unexpected)),
            Outcome::Duplicated => {
                format!("DUPLICATED {}", results(&difference.forbidden_duplicates))
            }
            Outcome::StuckUntilRestarted => "STUCK until restarted".to_owned(),
            Outcome::StuckForGood => "STUCK for good".to_owned(),
            Outcome::NotApplicable => format!("not applicable: {}", self.evidence.concat()),
            Outcome::NotJudged => "NOT JUDGED".to_owned(),
        }
    }

    /// Returns the finding's line in the table.
    pub fn row(&self) -> String {
        format!("{:NAME_WIDTH$} {}\n", self.fault.name, self.summary())
    }
}

/// Returns the lines above the table's rows. `input` is the number of records with their topics.
pub fn introduction(input: &str, expectation: &Expectation, profile: &Profile) -> String {
    let results =
        expectation.sources.iter().map(|(source, expected)| match (source, expected.mode) {
            (Source::Lines, _) => format!("{} of --results", counted(expected.items.len(), "line")),
            (_, Mode::All) => format!("{} in {source}", counted(expected.items.len(), "record")),
            (_, Mode::Last) => {
                format!("the last values of {} in {source}", counted(expected.items.len(), "key"))
            }
        });
    let mut text = format!(
        "Without faults, the service turns {input} into {}.\n",
        Vec::from_iter(results).join(" and ")
    );
    let varying = expectation.varying_fields();
    if !varying.is_empty() {
        let _ =
            writeln!(text, "Not compared, because they differ between runs: {}.", listed(varying));
    }
    if !profile.unrelated.is_empty() {
        let topics = profile.unrelated.join(", ");
        let _ = writeln!(
            text,
            "Not compared, because the service writes there only when it starts: {topics}."
        );
    }
    if profile.commit_delay > SLOW_COMMITS {
        let setting = if profile.is_streams || profile.commit_delay > 5 * SLOW_COMMITS {
            "commit.interval.ms"
        } else {
            "auto.commit.interval.ms"
        };
        let seconds = profile.commit_delay.as_secs_f64().round();
        let _ = writeln!(
            text,
            "The service takes up to {seconds} s to commit. If that is its {setting}, a lower value makes this test faster."
        );
    }
    format!("{text}\n{:NAME_WIDTH$} RESULT\n", "FAULT")
}

/// The report has everything that a crash test has found.
#[derive(Debug, Default)]
pub struct Report {
    /// The fields that are not compared.
    pub varying: Vec<String>,
    /// The findings so far.
    pub findings: Vec<Finding>,
    /// The reason why the test ended early.
    pub obstacle: Option<Obstacle>,
    /// The options with which `ottla` opens the data of a run.
    pub open_options: &'static str,
}

/// An obstacle keeps a crash test from judging the service.
#[derive(Debug, Default)]
pub struct Obstacle {
    /// The reason, with what helps.
    pub reason: String,
    /// The service's last lines.
    pub last_lines: Vec<String>,
    /// The directory with the service's log and the broker's data.
    pub kept: Option<PathBuf>,
}

impl Report {
    fn failures(&self) -> usize {
        self.findings
            .iter()
            .filter(|it| !it.outcome.is_fine() && it.outcome != Outcome::NotJudged)
            .count()
    }

    /// Returns the reason why the service may not pass although nothing has failed.
    fn doubt(&self) -> Option<String> {
        let count = |outcome| self.findings.iter().filter(|it| it.outcome == outcome).count();
        match (&self.obstacle, count(Outcome::NotJudged), count(Outcome::Ok) + self.failures()) {
            (Some(obstacle), _, _) => Some(obstacle.reason.clone()),
            (None, 0, 0) => Some("None of the chosen faults applies to it.".to_owned()),
            (None, 0, _) => None,
            (None, count, _) => {
                Some(format!("There is no verdict for {}.", counted(count, "fault")))
            }
        }
    }

    /// Returns 0 for a pass, 1 for a failure, and 3 if there is no verdict.
    pub fn exit_code(&self) -> u8 {
        match (self.failures(), self.doubt()) {
            (0, None) => 0,
            (0, Some(_)) => 3,
            _ => 1,
        }
    }

    /// Returns the text below the table. `arguments` are those after `crash-test`.
    pub fn details(&self, arguments: &[String]) -> String {
        let mut text = String::new();
        let failed = Vec::from_iter(self.findings.iter().filter(|it| !it.outcome.is_fine()));
        for finding in &failed {
            let _ = write!(text, "\n{}: {}\n", finding.fault.name, finding.evidence.join("\n  "));
            text += &last_lines(&finding.last_lines);
            if !finding.fix.is_empty() {
                let _ = writeln!(text, "  {}", finding.fix);
            }
            let _ = writeln!(text, "  Repeat it with: {}", repeating(arguments, finding.fault.id));
        }
        if !self.findings.is_empty() {
            text.push('\n');
        }
        let judged =
            self.failures() + self.findings.iter().filter(|it| it.outcome == Outcome::Ok).count();
        if self.failures() > 0 {
            let _ = writeln!(
                text,
                "The service failed under {} of {}.",
                self.failures(),
                counted(judged, "fault")
            );
        } else if self.doubt().is_none() {
            let _ = writeln!(text, "The service passed under {}.", counted(judged, "fault"));
        }
        if let Some(doubt) = self.doubt() {
            let start = if self.failures() > 0 {
                "The test is not complete."
            } else {
                "The service cannot be judged."
            };
            let _ = writeln!(text, "{start} {doubt}");
        }
        text.extend(self.obstacle.iter().map(|it| last_lines(&it.last_lines)));
        let mut kept = failed
            .iter()
            .map(|it| &it.kept)
            .chain(self.obstacle.iter().map(|it| &it.kept))
            .flatten();
        if let Some(first) = kept.next() {
            let path = |path: &Path| quoted(&path.to_string_lossy());
            let (all, data) = (path(first.parent().unwrap_or(first)), path(&first.join("data")));
            let _ = writeln!(text, "The service's output and the broker's data are kept in {all}.");
            let _ = writeln!(
                text,
                "To see a run in the web UI, use: ottla {} --data-dir {data}",
                self.open_options
            );
        }
        text
    }

    /// Returns the whole report for programs.
    pub fn json(&self, arguments: &[String]) -> Value {
        let shown =
            |path: &Option<PathBuf>| path.as_ref().map(|it| it.to_string_lossy().into_owned());
        let faults = self.findings.iter().map(|finding| {
            let difference = &finding.difference;
            json!({
                "id": finding.fault.id,
                "result": finding.outcome.id(),
                "summary": finding.summary(),
                "lost": difference.missing.len(),
                "wrong": difference.unexpected.len(),
                "duplicates": difference.allowed_duplicates + difference.forbidden_duplicates.len(),
                "dead_letters": difference.dead_letters,
                "evidence": finding.evidence,
                "fix": Some(finding.fix).filter(|it| !it.is_empty()),
                "last_lines": finding.last_lines,
                "repeat": repeating(arguments, finding.fault.id),
                "directory": shown(&finding.kept),
                "seconds": finding.time.as_millis() as f64 / 1000.0,
            })
        });
        let verdict = match self.exit_code() {
            0 => "pass",
            1 => "fail",
            _ => "cannot-judge",
        };
        json!({
            "verdict": verdict,
            "reason": self.doubt(),
            "last_lines": self.obstacle.as_ref().map_or(&[][..], |it| &it.last_lines),
            "directory": self.obstacle.as_ref().and_then(|it| shown(&it.kept)),
            "ignored": self.varying,
            "faults": Vec::from_iter(faults),
        })
    }
}

fn last_lines(lines: &[String]) -> String {
    let title = (!lines.is_empty()).then(|| "  The service's last lines:\n".to_owned());
    title.into_iter().chain(lines.iter().map(|line| format!("    {line}\n"))).collect()
}
