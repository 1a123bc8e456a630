//! The findings of a crash test, as text, as JSON and as a page. `[P]`

mod finding;
mod page;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_operations::change::counted;
use serde_json::{Value, json};

pub use self::finding::{Finding, KeptRun, Outcome};
pub use self::page::html;
use crate::faults::Strike;
use crate::judge::{Expectation, Mode, Source, listed};
use crate::options::{quoted, repeating};
use crate::profile::Profile;

/// This is the least width of the table's first column.
const NAME_WIDTH: usize = 28;
/// With a longer delay, a test spends most of its time waiting for commits.
const SLOW_COMMITS: Duration = Duration::from_secs(3);

/// Returns a line of the table.
pub fn row(name: &str, result: &str, profile: &Profile) -> String {
    let titles = profile.steps.iter().map(|it| Strike::Hold.title(&it.name).chars().count());
    let width = titles.fold(NAME_WIDTH, usize::max);
    format!("{name:width$} {result}\n")
}

/// Returns the lines above the table. `input` is the number of records with their topics.
pub fn introduction(input: &str, expectation: &Expectation, profile: &Profile) -> String {
    let results =
        expectation.sources.iter().map(|(source, expected)| match (source, expected.mode) {
            (Source::Lines(_) | Source::Parked, _) => {
                format!("{} of {source}", counted(expected.items.len() as u64, "row"))
            }
            (Source::Calls { .. }, _) => {
                format!("{} to {source}", counted(expected.items.len() as u64, "call"))
            }
            (_, Mode::All) => {
                format!("{} in {source}", counted(expected.items.len() as u64, "record"))
            }
            (_, Mode::Last) => {
                format!(
                    "the last values of {} in {source}",
                    counted(expected.items.len() as u64, "key")
                )
            }
        });
    let mut text = format!(
        "Without faults, the service turns {input} into {}.\n",
        Vec::from_iter(results).join(" and ")
    );
    if !profile.steps.is_empty() {
        let unit = if profile.is_producer { "request" } else { "record" };
        let names = Vec::from_iter(profile.steps.iter().map(|it| &*it.name)).join(", ");
        let _ = writeln!(
            text,
            "Each {unit} takes {}: {names}.",
            counted(profile.steps.len() as u64, "step")
        );
    }
    let varying = expectation.varying_fields();
    if !varying.is_empty() {
        let _ =
            writeln!(text, "Not compared, because they differ between runs: {}.", listed(varying));
    }
    let counters = expectation.attempt_counters();
    if !counters.is_empty() {
        let _ = writeln!(text, "Not compared, because they count attempts: {}.", listed(counters));
    }
    if let Some(keys @ [_, ..]) = expectation.disorder().as_deref() {
        let _ = writeln!(
            text,
            "Even without faults, the results of {} come in different orders.",
            counted(keys.len() as u64, "key")
        );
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
    text
}

/// The report has everything that a crash test has found.
#[derive(Debug, Default)]
pub struct Report {
    /// The lines that say what the service does without faults.
    pub introduction: String,
    /// The fields that are not compared.
    pub varying: Vec<String>,
    /// The findings so far.
    pub findings: Vec<Finding>,
    /// The reason why the test ended early.
    pub obstacle: Option<Obstacle>,
    /// What the options leave out.
    pub gaps: Vec<String>,
    /// The path of `report.html`, if it has been written.
    pub page: Option<PathBuf>,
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
    /// Returns the findings that decide the verdict.
    fn gating(&self) -> impl Iterator<Item = &Finding> + Clone {
        self.findings.iter().filter(|it| !it.is_accepted || it.outcome.is_fine())
    }

    fn has_failed(&self) -> bool {
        self.gating().any(|it| it.outcome.is_failure())
    }

    /// Returns the reason why the service may not pass although nothing has failed.
    fn doubt(&self) -> Option<String> {
        let open = Vec::from_iter(self.gating().filter(|it| it.outcome == Outcome::NotJudged));
        if let Some(obstacle) = &self.obstacle {
            Some(obstacle.reason.clone())
        } else if let Some(first) = open.first() {
            let names = ids(open.iter().copied());
            let reason = first.evidence.first().and_then(|it| it.split_inclusive(". ").next());
            Some(
                format!("There is no verdict for {names}. {}", reason.unwrap_or_default())
                    .trim_end()
                    .to_owned(),
            )
        } else if self
            .findings
            .iter()
            .all(|it| matches!(it.outcome, Outcome::NotApplicable | Outcome::NotJudged))
        {
            Some("None of the chosen faults applies to it.".to_owned())
        } else {
            None
        }
    }

    /// Returns 0 for a pass, 1 for a failure, and 3 if there is no verdict.
    pub fn exit_code(&self) -> u8 {
        match (self.has_failed(), self.doubt()) {
            (false, None) => 0,
            (false, Some(_)) => 3,
            (true, _) => 1,
        }
    }

    /// Returns all that a pass says nothing about.
    fn not_covered(&self) -> Vec<String> {
        let accepted = self.findings.iter().filter(|it| it.is_accepted && !it.outcome.is_fine());
        let accepted = ids(accepted);
        let mut gaps = self.gaps.clone();
        for gap in self.findings.iter().flat_map(|it| &it.gaps) {
            if !gaps.contains(gap) {
                gaps.push(gap.clone());
            }
        }
        if self.findings.iter().any(|it| it.difference.has_allowed_repeated_call()) {
            gaps.push(
                "the calls that were repeated without an idempotency key (--exactly-once)"
                    .to_owned(),
            );
        }
        gaps.extend((!accepted.is_empty()).then(|| format!("accepted failures ({accepted})")));
        gaps
    }

    /// Returns the lines that sum up the table.
    fn verdict(&self) -> String {
        let judged =
            self.gating().filter(|it| it.outcome == Outcome::Ok || it.outcome.is_failure());
        let tally = |is_check, noun| {
            let all = judged.clone().filter(|it| it.fault.is_check() == is_check);
            (all.clone().filter(|it| it.outcome.is_failure()).count(), all.count(), noun)
        };
        let tallies = [tally(false, "fault"), tally(true, "check")];
        let mut text = String::new();
        if self.has_failed() {
            let failed = tallies
                .iter()
                .filter(|it| it.0 > 0)
                .map(|it| format!("{} of {}", it.0, counted(it.1 as u64, it.2)));
            let _ = writeln!(
                text,
                "The service failed under {}.",
                Vec::from_iter(failed).join(" and ")
            );
        } else if self.doubt().is_none() {
            let passed = tallies
                .iter()
                .filter(|it| it.1 > 0 || it.2 == "fault")
                .map(|it| counted(it.1 as u64, it.2));
            let _ = writeln!(
                text,
                "The service passed under {}.",
                Vec::from_iter(passed).join(" and ")
            );
        }
        if let Some(doubt) = self.doubt() {
            let start = if self.has_failed() {
                "The test is not complete."
            } else {
                "The service cannot be judged."
            };
            let _ = writeln!(text, "{start} {doubt}");
        }
        text
    }

    /// Returns the directory of each run that is kept.
    pub fn kept(&self) -> impl Iterator<Item = &PathBuf> {
        let runs = self.findings.iter().flat_map(|it| &it.kept).map(|it| &it.directory);
        runs.chain(self.obstacle.iter().flat_map(|it| &it.kept))
    }

    /// Returns the text below the table. `arguments` are those after `crash-test`.
    pub fn details(&self, arguments: &[String]) -> String {
        let mut text = String::new();
        for finding in self.findings.iter().filter(|it| !it.outcome.is_fine()) {
            let _ = write!(text, "\n{}: {}\n", finding.name, finding.evidence.join("\n  "));
            text += &last_lines(&finding.last_lines);
            if !finding.fix.is_empty() {
                let _ = writeln!(text, "  {}", finding.fix);
            }
            let _ = writeln!(text, "  Repeat it with: {}", repeating(arguments, finding.fault.id));
        }
        if !self.findings.is_empty() {
            text.push('\n');
        }
        text += &self.verdict();
        text.extend(self.obstacle.iter().map(|it| last_lines(&it.last_lines)));
        let path = |path: &Path| quoted(&path.to_string_lossy());
        if let Some(all) = self.kept().next().and_then(|it| it.parent()) {
            let _ = writeln!(
                text,
                "The service's output and the broker's data are kept in {}.",
                path(all)
            );
        }
        if let Some(page) = &self.page {
            let _ =
                writeln!(text, "For the timelines and all affected results, open {}", path(page));
        }
        if self.exit_code() == 0 {
            let _ = writeln!(text, "Not covered: {}.", self.not_covered().join(", "));
        }
        text
    }

    /// Returns the whole report for programs.
    pub fn json(&self, arguments: &[String]) -> Value {
        let shown = |path: Option<&PathBuf>| path.map(|it| it.to_string_lossy().into_owned());
        let faults = self.findings.iter().map(|finding| {
            let difference = &finding.difference;
            let reason = (finding.outcome == Outcome::NotApplicable).then_some(&finding.detail);
            json!({
                "id": finding.fault.id,
                "name": finding.name,
                "result": finding.outcome.id(),
                "summary": finding.summary(),
                "accepted": finding.is_accepted,
                "lost": difference.missing.len(),
                "wrong": difference.unexpected.len(),
                "duplicates": difference.allowed_duplicates.len() + difference.forbidden_duplicates.len(),
                "keys_out_of_order": difference.out_of_order.len(),
                "dead_letters": difference.dead_letters,
                "evidence": Vec::from_iter(reason.into_iter().chain(&finding.evidence)),
                "fix": Some(&finding.fix).filter(|it| !it.is_empty()),
                "last_lines": finding.last_lines,
                "repeat": repeating(arguments, finding.fault.id),
                "directory": shown(finding.kept.first().map(|it| &it.directory)),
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
            "directory": self.obstacle.as_ref().and_then(|it| shown(it.kept.as_ref())),
            "report": shown(self.page.as_ref()),
            "ignored": self.varying,
            "not_covered": self.not_covered(),
            "faults": Vec::from_iter(faults),
        })
    }
}

/// Lists the faults of some findings, each once.
fn ids<'f>(findings: impl Iterator<Item = &'f Finding>) -> String {
    let mut ids = Vec::from_iter(findings.map(|it| it.fault.id));
    ids.dedup();
    ids.join(", ")
}

fn last_lines(lines: &[String]) -> String {
    let title = (!lines.is_empty()).then(|| "  The service's last lines:\n".to_owned());
    title.into_iter().chain(lines.iter().map(|line| format!("    {line}\n"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::FAULTS;

    fn report(rows: &[(&str, Outcome, bool)]) -> Report {
        let finding = |&(id, outcome, is_accepted): &(&str, Outcome, bool)| Finding {
            outcome,
            is_accepted,
            ..Finding::of(FAULTS.iter().find(|it| it.id == id).unwrap())
        };
        Report {
            findings: rows.iter().map(finding).collect(),
            gaps: vec!["calls".into()],
            ..Report::default()
        }
    }

    #[test]
    fn an_accepted_fault_does_not_decide_the_verdict_and_is_named_in_the_last_line() {
        let ok = ("expelled", Outcome::Ok, false);
        for outcome in [Outcome::Lost, Outcome::NotJudged] {
            let accepted = report(&[ok, ("zombie", outcome, true)]);
            assert_eq!(accepted.exit_code(), 0);
            assert!(accepted.details(&[]).ends_with(
                "passed under 1 fault.\nNot covered: calls, accepted failures (zombie).\n"
            ));
        }
        assert_eq!(report(&[ok, ("zombie", Outcome::NotJudged, false)]).exit_code(), 3);
        assert_eq!(report(&[("zombie", Outcome::NotJudged, true)]).exit_code(), 3);
        let failed = report(&[
            ("acks", Outcome::Unsafe, false),
            ("zombie", Outcome::NotJudged, false),
            ("scaled", Outcome::Lost, true),
        ]);
        assert_eq!(failed.exit_code(), 1);
        assert!(
            failed
                .verdict()
                .starts_with("The service failed under 1 of 1 check.\nThe test is not complete.")
        );
    }
}
