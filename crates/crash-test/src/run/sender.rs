//! Runs `--send`, one request after the other, while the run goes on.

use std::cell::Cell;
use std::time::Duration;

use ottla_system::sys::clock::wall_now;
use ottla_system::sys::random::Random;

use super::Run;
use crate::Error;
use crate::judge::{BLOCK, Request};
use crate::processes::Shell;
use crate::timeline::{Event, Lane};

/// This is replaced by the number of a request.
pub const PLACEHOLDER: &str = "{id}";
/// Each wave has this many successful requests.
pub const REQUESTS_PER_WAVE: usize = 3;
/// A request that takes longer is ended, and has failed.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Each failure in a row delays the next request by this much more, up to five times as much.
const BACKOFF: Duration = Duration::from_millis(100);

/// This hands out the numbers of all requests in a crash test. They are new in each test, so that the rows of earlier
/// ones do no harm.
pub struct Numbers(Cell<u32>);

impl Numbers {
    /// Chooses a block at random. It does not begin with 1, as times do.
    pub fn new() -> Self {
        Self(Cell::new((2100 + Random::from_system().below(7900) as u32) * BLOCK))
    }

    fn take(&self) -> Result<u32, Error> {
        let number = self.0.replace(self.0.get() + 1) + 1;
        if (number + 1).is_multiple_of(BLOCK) {
            return Err(Error::Failed(format!("The test needs more than {BLOCK} requests.")));
        }
        Ok(number)
    }
}

/// The sender has the requests of one run. A request is never repeated: one with a new number follows a failure.
#[derive(Default)]
pub struct Sender {
    /// The requests that have ended.
    pub requests: Vec<Request>,
    /// The number of requests that still have to succeed.
    pub owed: usize,
    /// How the latest request has failed, if it has.
    pub failure: Option<String>,
    /// The number, the start in milliseconds since 1970, and the process of the request that is running.
    running: Option<(u32, i64, Shell)>,
    next_start: Duration,
}

impl Sender {
    /// Returns the number of requests that have been started.
    pub fn started(&self) -> usize {
        self.requests.len() + usize::from(self.running.is_some())
    }

    /// Returns the number of requests that have succeeded.
    pub fn successes(&self) -> usize {
        self.requests.iter().filter(|it| it.has_succeeded).count()
    }
}

impl Run<'_> {
    /// Sends requests from now on, until this many more have succeeded.
    pub(super) fn send(&mut self, count: usize) {
        self.sender.owed += count;
        self.fed += count;
        self.times.progress = self.now();
        (self.times.fetched_since, self.times.committed_since) = (None, None);
    }

    fn next_request(&self) -> Result<(u32, String), Error> {
        let number = self.setting.numbers.take()?;
        let command = self.setting.options.send.as_deref().unwrap_or_default();
        Ok((number, command.replace(PLACEHOLDER, &number.to_string())))
    }

    /// Notes the end of the running request, and starts the next one when that is due.
    pub(super) fn drive_requests(&mut self) -> Result<(), Error> {
        if let Some((number, time_ms, shell)) = &mut self.sender.running {
            let (number, time_ms) = (*number, *time_ms);
            let failure = match shell.poll(self.setting.timer)? {
                Some(output) => output.err(),
                None if shell.age(self.setting.timer) < TIMEOUT => return Ok(()),
                None => Some(format!("--send has not ended within {} s.", TIMEOUT.as_secs())),
            };
            let is_unknown = shell.is_unknown_command();
            self.sender.running = None;
            let is_unexpected = self.supervisor.is_faultless && self.sender.successes() > 0;
            self.end_request(Request { number, has_succeeded: failure.is_none() }, time_ms);
            self.sender.failure.clone_from(&failure);
            match failure {
                Some(failure) if is_unknown => return Err(Error::Unjudged(failure)),
                Some(failure) if is_unexpected => {
                    return Err(Error::Unjudged(format!(
                        "A request has failed without a fault, after others had succeeded. Put {PLACEHOLDER} into each value that must be unique. {failure}"
                    )));
                }
                _ => {}
            }
        }
        if self.sender.owed > 0 && self.now() >= self.sender.next_start {
            let (number, command) = self.next_request()?;
            let shell = self.launcher.start_shell("--send", &command, self.setting.timer)?;
            self.sender.running = Some((number, wall_now().0, shell));
        }
        Ok(())
    }

    fn end_request(&mut self, request: Request, time_ms: i64) {
        let Request { number, has_succeeded } = request;
        self.watch.timeline.add(Event {
            lane: Lane::Input,
            time_ms,
            duration_ms: (wall_now().0 - time_ms).max(0),
            text: format!(
                "Request {number} {}",
                if has_succeeded { "succeeded" } else { "failed" }
            ),
            has_failed: !has_succeeded,
        });
        self.sender.requests.push(request);
        let failures =
            self.sender.requests.iter().rev().take(5).take_while(|it| !it.has_succeeded).count();
        self.sender.next_start = self.now() + BACKOFF * failures as u32;
        if has_succeeded {
            self.sender.owed -= 1;
            self.times.progress = self.now();
            self.supervisor.note_progress();
        }
    }

    /// Waits until a producer that has just been started serves a request.
    pub(super) fn await_serving(&mut self) -> Result<(), Error> {
        self.send(1);
        let limit = self.setting.options.start_timeout;
        if self.wait(limit, &mut |run| Ok(run.sender.owed == 0))? {
            return Ok(());
        }
        Err(Error::Unjudged(format!(
            "No request has succeeded within {} s. If the service needs longer to start, raise --start-timeout. {}",
            limit.as_secs_f64(),
            self.sender.failure.as_deref().unwrap_or("--send has not ended.")
        )))
    }

    /// Returns true if the service is a producer, and one more request succeeds.
    pub(super) fn is_serving(&self) -> Result<bool, Error> {
        Ok(self.profile.is_producer
            && self.launcher.shell("--send", &self.next_request()?.1, self.setting.timer)?.is_ok())
    }
}
