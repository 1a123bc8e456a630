//! Writes `report.html`, which has no script and loads nothing. `[P]`

use std::fmt::Write as _;

use ottla_formats::escape::visible;
use ottla_types::{Sort as _, SortedSet};

use super::{Finding, Report};
use crate::judge::Source;
use crate::judge::item::Item;
use crate::options::repeating;
use crate::timeline::{Activity, Event, Lane, Timeline};

const HEAD: &str = concat!(
    "<!DOCTYPE html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n",
    "<meta name=\"viewport\" content=\"width=device-width\">\n",
    "<meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\n",
    "<title>Crash test report</title>\n<style>\n",
    include_str!("page.css"),
    "</style>\n"
);

/// These are the measures of a timeline, in pixels.
const LABEL_WIDTH: f64 = 150.0;
const PLOT_WIDTH: f64 = 820.0;
const LANE_HEIGHT: f64 = 22.0;
const MARK_WIDTH: f64 = 4.0;
/// The events of a long run get at least this much room on average, and the picture scrolls.
const MIN_STEP: f64 = 3.0;

/// Returns a user's text so that it stays text in an element.
fn escaped(text: &str) -> String {
    visible(text).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// Returns the page. `arguments` are those after `crash-test`.
pub fn html(report: &Report, arguments: &[String]) -> String {
    let mut page = format!("{HEAD}<h1>Crash test report</h1>\n");
    for line in report.verdict().lines().chain(report.introduction.lines()) {
        let _ = writeln!(page, "<p>{}</p>", escaped(line));
    }
    page += "<table>\n<tr><th>Fault<th>Result\n";
    for (index, finding) in report.findings.iter().enumerate() {
        let (name, summary) = (escaped(&finding.name), escaped(&finding.summary()));
        let _ = match finding.outcome.is_fine() {
            true => writeln!(page, "<tr><td>{name}<td>{summary}"),
            false => writeln!(
                page,
                "<tr><td><a href=\"#row-{index}\">{name}</a><td class=\"failed\">{summary}"
            ),
        };
    }
    page += "</table>\n";
    for (index, finding) in report.findings.iter().enumerate().filter(|it| !it.1.outcome.is_fine())
    {
        section(index, finding, arguments, &mut page);
    }
    page + "</html>\n"
}

fn section(index: usize, finding: &Finding, arguments: &[String], page: &mut String) {
    let Finding { fault, difference, .. } = finding;
    let _ = writeln!(
        page,
        "<section id=\"row-{index}\">\n<h2>{}: <span class=\"failed\">{}</span></h2>",
        escaped(&finding.name),
        escaped(&finding.summary())
    );
    for sentence in &finding.evidence {
        let _ = writeln!(page, "<p>{}</p>", escaped(sentence));
    }
    if !finding.fix.is_empty() {
        let _ = writeln!(page, "<p><b>Fix:</b> {}</p>", escaped(&finding.fix));
    }
    for run in &finding.kept {
        timeline(&run.timeline, page);
    }
    let lines = |items: &[(Source, Item)]| {
        let line = |(source, item): &(Source, Item)| {
            let item = item.hidden();
            let key = item.key.as_ref().map_or_default(|it| format!("key \"{it}\", "));
            format!("{source}: {key}{}", item.value.as_deref().unwrap_or("no value"))
        };
        Vec::from_iter(items.iter().map(line))
    };
    for (title, lines) in [
        ("Missing results", lines(&difference.missing)),
        ("Wrong results", lines(&difference.unexpected)),
        ("Duplicated results", lines(&difference.forbidden_duplicates)),
        ("Duplicates that are allowed", lines(&difference.allowed_duplicates)),
        ("Results that came too early, one for each key", lines(&difference.out_of_order)),
        ("The service's last lines", finding.last_lines.clone()),
    ] {
        if !lines.is_empty() {
            let text = Vec::from_iter(lines.iter().map(|it| escaped(it))).join("\n");
            let _ = writeln!(page, "<h3>{title} ({})</h3>\n<pre>{text}</pre>", lines.len());
        }
    }
    let command = escaped(&repeating(arguments, fault.id));
    let _ = writeln!(page, "<h3>Repeat it</h3>\n<pre>{command}</pre>\n</section>");
}

/// Returns a lane's label, and the class of its events.
fn style(lane: Lane) -> (String, &'static str) {
    let (instance, name) = match lane {
        Lane::Note => return ("Crash test".to_owned(), "note"),
        Lane::Input => return ("Input".to_owned(), "input"),
        Lane::Steps => return ("Steps".to_owned(), "steps"),
        Lane::Offsets => return ("Committed offsets".to_owned(), "commits"),
        Lane::Instance(instance, Activity::Fetch) => (instance, "fetches"),
        Lane::Instance(instance, Activity::Write) => (instance, "writes"),
        Lane::Instance(instance, Activity::Commit) => (instance, "commits"),
        Lane::Instance(instance, Activity::Group) => (instance, "group"),
    };
    (format!("Instance {}: {name}", instance + 1), name)
}

/// The axis places the moments of a run. A run has bursts within milliseconds and pauses of many seconds, so the
/// distance between two moments grows only with the logarithm of the time between them.
struct Axis {
    /// Each moment in milliseconds, with its distance from the first.
    moments: Vec<(i64, f64)>,
    width: f64,
}

impl Axis {
    fn of(events: &[&Event]) -> Self {
        let times = SortedSet::from_iter(
            events.iter().flat_map(|it| [it.time_ms, it.time_ms + it.duration_ms]),
        );
        let mut moments = Vec::<(i64, f64)>::new();
        for time in times {
            let place = moments
                .last()
                .map_or(0.0, |(last, place)| place + ((time - last) as f64).ln_1p().powi(2));
            moments.push((time, place));
        }
        let width = PLOT_WIDTH.max(MIN_STEP * events.len() as f64);
        let scale = width / moments.last().map_or(1.0, |it| it.1.max(1.0));
        moments.iter_mut().for_each(|it| it.1 *= scale);
        Self { moments, width }
    }

    fn x(&self, time_ms: i64) -> f64 {
        let index = self.moments.partition_point(|it| it.0 < time_ms);
        LABEL_WIDTH + self.moments.get(index).map_or(0.0, |it| it.1)
    }

    fn seconds(&self, time_ms: i64) -> String {
        format!("{:.3} s", (time_ms - self.moments.first().map_or(0, |it| it.0)) as f64 / 1000.0)
    }
}

fn timeline(timeline: &Timeline, page: &mut String) {
    let mut events = Vec::from_iter(&timeline.events);
    if events.is_empty() {
        return;
    }
    events.order_by_key(|it| it.time_ms);
    let axis = Axis::of(&events);
    *page += "<figure>\n<div class=\"scroll\">";
    draw(&events, &axis, page);
    *page += "</div>\n<ol>\n";
    for note in events.iter().filter(|it| it.lane == Lane::Note) {
        let _ = writeln!(
            page,
            "<li><time>{}</time> {}",
            axis.seconds(note.time_ms),
            escaped(&note.text)
        );
    }
    let cut = if timeline.is_cut { " Events far from the fault are left out." } else { "" };
    let _ = writeln!(
        page,
        "</ol>\n<figcaption>Time runs from left to right, and pauses are shortened. A red request has failed, and a wide one has waited. Point at a mark to see what it is.{cut}</figcaption>\n</figure>"
    );
    *page += "<details><summary>All events as text</summary>\n<pre>";
    for event in &events {
        let _ = writeln!(
            page,
            "{:>9}  {:20} {}",
            axis.seconds(event.time_ms),
            style(event.lane).0,
            escaped(&event.text)
        );
    }
    *page += "</pre></details>\n";
}

fn draw(events: &[&Event], axis: &Axis, page: &mut String) {
    let lanes =
        Vec::from_iter(SortedSet::from_iter(events.iter().map(|it| it.lane).chain([Lane::Note])));
    // The numbers of the notes take turns in two rows, because they can be close together.
    let top = |lane: Lane| LANE_HEIGHT * (1 + lanes.partition_point(|it| *it < lane)) as f64;
    let (width, height) =
        (LABEL_WIDTH + axis.width + LANE_HEIGHT, LANE_HEIGHT * (1 + lanes.len()) as f64);
    let _ = writeln!(
        page,
        "<svg width=\"{width}\" height=\"{height}\" role=\"img\" aria-label=\"Timeline\">"
    );
    for lane in lanes.iter().filter(|it| **it != Lane::Note) {
        let class = if let Lane::Instance(instance, _) = lane {
            format!("instance-{}", instance + 1)
        } else {
            "broker".to_owned()
        };
        let y = top(*lane);
        let _ = writeln!(
            page,
            "<rect class=\"{class}\" y=\"{y}\" width=\"{width}\" height=\"{}\"/><text x=\"6\" y=\"{}\">{}</text>",
            LANE_HEIGHT - 1.0,
            y + 15.0,
            style(*lane).0
        );
    }
    for (index, note) in events.iter().filter(|it| it.lane == Lane::Note).enumerate() {
        let (x, y) = (axis.x(note.time_ms), 11.0 + 20.0 * (index % 2) as f64);
        let _ = writeln!(
            page,
            "<g class=\"note\"><title>{}</title><path d=\"M{x:.1} {y}V{height}\"/><circle cx=\"{x:.1}\" cy=\"{y}\" r=\"9\"/><text x=\"{x:.1}\" y=\"{}\">{}</text></g>",
            escaped(&note.text),
            y + 4.0,
            index + 1
        );
    }
    // Failures come last, so that nothing covers them.
    let marks = events.iter().filter(|it| it.lane != Lane::Note);
    for event in marks.clone().filter(|it| !it.has_failed).chain(marks.filter(|it| it.has_failed)) {
        let x = axis.x(event.time_ms);
        let _ = writeln!(
            page,
            "<rect class=\"{}\" x=\"{x:.1}\" y=\"{}\" width=\"{:.1}\" height=\"{}\"><title>{}: {}</title></rect>",
            if event.has_failed { "failure" } else { style(event.lane).1 },
            top(event.lane) + 4.0,
            MARK_WIDTH.max(axis.x(event.time_ms + event.duration_ms) - x),
            LANE_HEIGHT - 9.0,
            axis.seconds(event.time_ms),
            escaped(&event.text)
        );
    }
    *page += "</svg>";
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::FAULTS;
    use crate::report::{KeptRun, Outcome};

    #[test]
    fn the_page_has_every_result_in_full_and_as_text() {
        let markup = "</pre></title><script>alert(1)</script>&amp;";
        let item = |index| Item {
            key: Some(format!("k{index}")),
            value: Some(format!("{}{markup}", "x".repeat(300))),
        };
        let mut timeline = Timeline::default();
        for lane in [Lane::Note, Lane::Instance(1, Activity::Write)] {
            timeline.add(Event::at(7, lane, markup.to_owned()));
        }
        let mut finding = Finding {
            outcome: Outcome::Lost,
            detail: markup.to_owned(),
            evidence: vec![markup.to_owned()],
            last_lines: vec![markup.to_owned()],
            kept: vec![KeptRun { directory: "run".into(), timeline }],
            ..Finding::of(&FAULTS[5])
        };
        finding.difference.missing.extend((0..500).map(|it| (Source::Lines(0), item(it))));
        let report = Report {
            findings: vec![finding],
            introduction: markup.to_owned(),
            ..Report::default()
        };
        let page = html(&report, &[markup.to_owned()]);
        assert!(!page.contains("<script") && !page.contains("NaN"));
        assert_eq!(
            page.matches(
                "x&lt;/pre&gt;&lt;/title&gt;&lt;script&gt;alert(1)&lt;/script&gt;&amp;amp;"
            )
            .count(),
            500
        );
        assert!(page.contains("Instance 2: writes"));
    }
}
