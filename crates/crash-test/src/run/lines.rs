//! Runs `--results` and `--parked`, and checks that `--before-each` has removed the results of the previous run.

use std::time::Duration;

use ottla_types::SortedSet;

use super::Run;
use crate::Error;
use crate::judge::item::Item;
use crate::judge::{Results, Source};

const MIN_INTERVAL: Duration = Duration::from_millis(200);
/// The command may keep failing for this long, because the database can be locked or still starting.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(20);

/// These are the lines that the commands have printed in this run.
#[derive(Default)]
pub struct Lines {
    /// The last lines that each has printed.
    pub items: Results,
    /// The lines before the service started.
    pub initial: Results,
    next_read: Duration,
}

/// The guard knows the lines that the first run has added. If they stayed, a run that loses them would pass.
#[derive(Default)]
pub struct LinesGuard(SortedSet<(Source, Item)>);

impl LinesGuard {
    /// Notes the lines that a run has added. The first can be a table's header, which any query prints once the
    /// service has created the table.
    pub(super) fn remember(&mut self, lines: &Lines) {
        for (source, items) in &lines.items {
            let initial = SortedSet::from_iter(lines.initial.get(source).into_iter().flatten());
            let header = usize::from(items.len() > 1 || *source == Source::Parked);
            let added = items.iter().skip(header).filter(|it| !initial.contains(it));
            self.0.extend(added.map(|it| (source.clone(), it.clone())));
        }
    }
}

impl Run<'_> {
    pub(super) fn run_option(&self, option: &str, command: Option<&str>) -> Result<(), Error> {
        let Some(command) = command else { return Ok(()) };
        self.launcher.shell(option, command, self.setting.timer)?.map(drop).map_err(Error::Unjudged)
    }

    /// Runs `--before-each`, and refuses if results of an earlier run are still there.
    pub(super) fn reset_database(&mut self, guard: &LinesGuard) -> Result<(), Error> {
        let before_each = self.setting.options.before_each.as_deref();
        self.run_option("--before-each", before_each)?;
        // The query can fail until the service has created its table.
        let _ = self.try_lines()?;
        self.lines.initial = self.lines.items.clone();
        let mut initial = self
            .lines
            .initial
            .iter()
            .flat_map(|(source, items)| items.iter().map(|it| (source.clone(), it.clone())));
        let Some((source, left)) = initial.find(|it| guard.0.contains(it)) else { return Ok(()) };
        let advice = match before_each {
            Some(_) => "although --before-each has run. That command must remove them",
            None => "so a run that loses them would pass. Remove them with --before-each",
        };
        Err(Error::Unjudged(format!(
            "{source} still prints results of an earlier run, {advice}. The first is: {left}"
        )))
    }

    fn try_lines(&mut self) -> Result<Result<(), String>, Error> {
        let (options, start, mut failure) = (self.setting.options, self.now(), None);
        let results =
            options.results.iter().enumerate().map(|(index, it)| (Source::Lines(index), it));
        for (source, command) in results.chain(options.parked.iter().map(|it| (Source::Parked, it)))
        {
            match self.launcher.shell(&source.to_string(), command, self.setting.timer)? {
                Ok(text) => self.take_lines(source, Item::of_output(&text)),
                Err(reason) => failure = failure.or(Some(reason)),
            }
        }
        // The queries must leave the service most of the machine.
        self.lines.next_read = self.now() + MIN_INTERVAL.max(2 * self.since(start));
        Ok(failure.map_or(Ok(()), Err))
    }

    fn take_lines(&mut self, source: Source, items: Vec<Item>) {
        // A query without ORDER BY can return the same rows in another order.
        let sorted = |items: &[Item]| (items.len(), SortedSet::from_iter(items.iter().cloned()));
        if sorted(&items) != sorted(&self.lines.items.remove(&source).unwrap_or_default()) {
            self.note_result();
        }
        if !items.is_empty() {
            self.lines.items.insert(source, items);
        }
    }

    /// Runs `--results` if that is due. A failure leaves the last lines in place.
    pub(super) fn poll_lines(&mut self) -> Result<(), Error> {
        if self.now() >= self.lines.next_read {
            let _ = self.try_lines()?;
        }
        Ok(())
    }

    /// Runs `--results` now, for a decision. Returns true if no result has changed meanwhile.
    pub(super) fn confirm_lines(&mut self) -> Result<bool, Error> {
        let (start, last_change) = (self.now(), self.times.result);
        while let Err(reason) = self.try_lines()? {
            if self.since(start) > FAILURE_TIMEOUT {
                return Err(Error::Unjudged(reason));
            }
            self.linger(MIN_INTERVAL, &|_| false)?;
        }
        Ok(self.times.result == last_change)
    }
}
