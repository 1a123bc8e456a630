//! The table of faults and checks. `[P]`

use std::time::Duration;

use ottla_protocol::ErrorCode;

use crate::profile::Profile;
use crate::steps::Step;

/// A moment is the point in a service's work at which a fault strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// The service has fetched its first records, and has not committed them.
    BeforeFirstCommit,
    /// The broker has received a write, and has not stored it.
    DuringWrite,
    /// The broker has received a commit, and has not stored it.
    BeforeCommit,
    /// The broker has stored a commit, and has not responded.
    AfterCommit,
    /// The service waits for a write or, if it writes nothing, for a commit.
    InBatch,
}

/// A bad record is one that a service does not expect in its input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadRecord {
    /// Its value is neither JSON nor encoded with a schema.
    Garbage,
    /// Its value is `{}`.
    Empty,
    /// Its value is null.
    Tombstone,
}

/// An effect is what a fault rule does to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The request waits until the rule is removed.
    Hold,
    /// Its connection is closed.
    Disconnect,
    /// It is carried out, and its response waits.
    Delay(Duration),
    /// It is refused.
    Error(ErrorCode),
    /// It is carried out, and gets an error all the same.
    ErrorAfter(ErrorCode),
}

/// A strike is what happens at a step, which is a statement to a database or a call to an API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strike {
    /// The step is carried out, its response is withheld, and the service is killed.
    KillAfter,
    /// The connection closes, and the step is not carried out.
    CutBefore,
    /// The step is carried out, and the connection closes instead of its response.
    CutAfter,
    /// The step waits for longer than a commit takes, and the service is then killed.
    Hold,
    /// The call gets the status 503, and is not carried out.
    Unavailable,
    /// The dependency closes its connections, and takes no new ones for a while.
    Refuse,
}

impl Strike {
    /// Returns true if the step is carried out first.
    pub fn is_after(self) -> bool {
        matches!(self, Self::KillAfter | Self::CutAfter)
    }

    /// Returns true if the service is killed.
    pub fn kills(self) -> bool {
        matches!(self, Self::KillAfter | Self::Hold)
    }

    /// Returns the name of its row in the table of results.
    pub fn title(self, step: &str) -> String {
        match self {
            Self::KillAfter => format!("killed after {step}"),
            Self::CutBefore => format!("cut before {step}"),
            Self::CutAfter => format!("cut after {step}"),
            Self::Hold => format!("killed during {step}"),
            Self::Unavailable => format!("{step} answers 503"),
            Self::Refuse => format!("{step} away"),
        }
    }

    /// Returns the steps that it happens at. `dependencies` are the names of the proxies and stubs.
    pub fn steps(self, all: &[Step], dependencies: &[String]) -> Vec<Step> {
        let dependencies = dependencies.iter().enumerate();
        match self {
            Self::KillAfter | Self::CutBefore | Self::CutAfter => all.to_vec(),
            Self::Hold => dependencies
                .filter_map(|(index, _)| all.iter().find(|it| it.dependency == index))
                .cloned()
                .collect(),
            Self::Unavailable => all.iter().filter(|it| it.is_call).cloned().collect(),
            Self::Refuse => dependencies.map(|(index, name)| Step::any_of(index, name)).collect(),
        }
    }
}

/// A check judges the runs without faults, and has no run of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// The results are written with `acks=all`.
    Acks,
    /// The input is read with `read_committed`.
    IsolationLevel,
    /// No consumer exceeds its `max.poll.interval.ms`.
    PollInterval,
    /// The results of each key have the same order in both runs.
    Order,
}

/// An action is what a fault does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// The requests of the runs without faults are judged.
    Check(Check),
    /// The service gets SIGKILL, and is restarted.
    Kill(Moment),
    /// The service is killed and restarted each time that it has committed a whole wave.
    KillWhenCaughtUp,
    /// One input topic gets all its records before the others get their next ones.
    FeedAhead {
        /// True if the service is killed in between.
        kills: bool,
    },
    /// The service gets SIGTERM in the middle of a batch, and is restarted.
    Stop,
    /// The service's sessions expire in the middle of a batch.
    Expel,
    /// One write to each of the run's output topics gets this effect.
    FailWrite(Effect),
    /// Every write gets this error for a while.
    FailAllWrites(ErrorCode),
    /// The first of several waiting writes has to be retried.
    RetryFirstWrite,
    /// The broker serves no request for a second.
    BrokerAway,
    /// The user's commands stop and start the database.
    DatabaseAway,
    /// This happens at each step that it applies to, one after the other.
    Sweep(Strike),
    /// The input gets one more record.
    Insert(BadRecord),
    /// Each wave of the input arrives twice.
    RepeatInput,
    /// A second instance starts and stops again.
    Scale,
    /// The first instance freezes, is replaced by a second one, and wakes up.
    Zombie,
    /// Two instances share the work, and nothing else happens.
    RunTwo,
}

impl Action {
    /// Returns true if it needs no input topic and no group.
    pub fn applies_to_producers(self) -> bool {
        matches!(
            self,
            Self::Check(Check::Acks)
                | Self::Kill(Moment::DuringWrite)
                | Self::Stop
                | Self::FailWrite(_)
                | Self::FailAllWrites(_)
                | Self::BrokerAway
                | Self::DatabaseAway
                | Self::Sweep(_)
        )
    }

    /// Returns true if a second instance runs.
    pub fn needs_two(self) -> bool {
        matches!(self, Self::Scale | Self::Zombie | Self::RunTwo)
    }
}

/// A fault is one row in the results of a crash test, or one for each step.
#[derive(Debug)]
pub struct Fault {
    /// The name for `--only`, `--skip`, `--accept` and JSON.
    pub id: &'static str,
    /// The name in the table of results.
    pub name: &'static str,
    /// What happens to the service.
    pub action: Action,
    /// The usual fix if the service loses records, and the evidence suggests no other.
    pub fix: &'static str,
}

/// Every client retries a write that gets this error.
pub const RETRIABLE: ErrorCode = ErrorCode::NotEnoughReplicas;
/// No client retries this error. An authorization error would stick in librdkafka.
const REFUSAL: ErrorCode = ErrorCode::InvalidRecord;

const COMMIT_LAST: &str = "Commit an offset only after the record's results are safe.";
const HANDLE_FAILED_STEPS: &str = "If a statement or a call fails, retry it or exit without committing. Do not log the error and go on.";
const HANDLE_BAD_RECORDS: &str = "Catch the error for each record, write the record to a dead letter topic or skip it, and go on.";

/// These are all checks and faults, in the order in which they run.
pub const FAULTS: &[Fault] = &[
    Fault {
        id: "acks",
        name: "acks of the writes",
        action: Action::Check(Check::Acks),
        fix: "Set acks=all.",
    },
    Fault {
        id: "isolation-level",
        name: "isolation level",
        action: Action::Check(Check::IsolationLevel),
        fix: "Set isolation.level=read_committed.",
    },
    Fault {
        id: "poll-interval",
        name: "time between polls",
        action: Action::Check(Check::PollInterval),
        fix: "Raise max.poll.interval.ms, take fewer records with each poll, or pause the partitions and keep polling during long work.",
    },
    Fault {
        id: "order",
        name: "order without faults",
        action: Action::Check(Check::Order),
        fix: "Process the records of a key one after the other, and write them to one partition.",
    },
    Fault {
        id: "killed-before-first-commit",
        name: "killed before first commit",
        action: Action::Kill(Moment::BeforeFirstCommit),
        fix: COMMIT_LAST,
    },
    Fault {
        id: "killed-while-writing",
        name: "killed while writing",
        action: Action::Kill(Moment::DuringWrite),
        fix: "Commit an offset only after the record's writes are acknowledged.",
    },
    Fault {
        id: "killed-before-commit",
        name: "killed before a commit",
        action: Action::Kill(Moment::BeforeCommit),
        fix: COMMIT_LAST,
    },
    Fault {
        id: "killed-after-commit",
        name: "killed after a commit",
        action: Action::Kill(Moment::AfterCommit),
        fix: "Flush buffered results before you commit.",
    },
    Fault {
        id: "killed-when-caught-up",
        name: "killed when caught up",
        action: Action::KillWhenCaughtUp,
        fix: "Commit an offset only when the results of all records before it are safe, including those in workers and buffers.",
    },
    Fault {
        id: "killed-with-input-ahead",
        name: "killed with one input ahead",
        action: Action::FeedAhead { kills: true },
        fix: "Keep the records that wait for their partners in a store that survives a restart, or do not commit them yet.",
    },
    Fault {
        id: "write-refused",
        name: "write refused",
        action: Action::FailWrite(Effect::Error(REFUSAL)),
        fix: "Check the result of every write. If one fails, retry it, write the record to a dead letter topic, or exit without committing.",
    },
    Fault {
        id: "all-writes-refused",
        name: "all writes refused",
        action: Action::FailAllWrites(REFUSAL),
        fix: "Check the result of every write, also to a dead letter topic. If that fails too, retry or exit without committing.",
    },
    Fault {
        id: "write-timed-out",
        name: "write timed out",
        action: Action::FailWrite(Effect::ErrorAfter(ErrorCode::RequestTimedOut)),
        fix: "Let the producer retry, with enable.idempotence=true.",
    },
    Fault {
        id: "writes-failing",
        name: "writes failing for a while",
        action: Action::FailAllWrites(RETRIABLE),
        fix: "When the retries of a write are used up, exit without committing. Do not drop the record.",
    },
    Fault {
        id: "write-overtaken",
        name: "write overtaken",
        action: Action::RetryFirstWrite,
        fix: "Let the producer retry, with enable.idempotence=true.",
    },
    Fault {
        id: "expelled",
        name: "expelled from the group",
        action: Action::Expel,
        fix: COMMIT_LAST,
    },
    Fault {
        id: "stopped",
        name: "stopped with SIGTERM",
        action: Action::Stop,
        fix: "On shutdown, finish the records in progress and flush the producer before you close the consumer, which may commit.",
    },
    Fault {
        id: "broker-away",
        name: "broker away",
        action: Action::BrokerAway,
        fix: "Let the producer retry, and commit only after the writes are acknowledged.",
    },
    Fault {
        id: "garbage-record",
        name: "garbage record",
        action: Action::Insert(BadRecord::Garbage),
        fix: HANDLE_BAD_RECORDS,
    },
    Fault {
        id: "empty-record",
        name: "empty JSON object",
        action: Action::Insert(BadRecord::Empty),
        fix: HANDLE_BAD_RECORDS,
    },
    Fault {
        id: "tombstone",
        name: "tombstone",
        action: Action::Insert(BadRecord::Tombstone),
        fix: HANDLE_BAD_RECORDS,
    },
    Fault {
        id: "repeated-input",
        name: "repeated input",
        action: Action::RepeatInput,
        fix: "Recognize a repeated record by an id in it, and skip it. Transactions do not help, because its offset is new.",
    },
    Fault {
        id: "database-away",
        name: "database away",
        action: Action::DatabaseAway,
        fix: "If the database fails, retry or exit without committing. Do not log the error and go on.",
    },
    Fault {
        id: "killed-after-step",
        name: "killed after each step",
        action: Action::Sweep(Strike::KillAfter),
        fix: "Mark a record as done only after its other steps, or in the same database transaction.",
    },
    Fault {
        id: "cut-before-step",
        name: "cut before each step",
        action: Action::Sweep(Strike::CutBefore),
        fix: HANDLE_FAILED_STEPS,
    },
    Fault {
        id: "cut-after-step",
        name: "cut after each step",
        action: Action::Sweep(Strike::CutAfter),
        fix: "A step that has got no response may have succeeded. Retry the whole record, and mark it as done only with its last step.",
    },
    Fault {
        id: "step-held",
        name: "killed during first steps",
        action: Action::Sweep(Strike::Hold),
        fix: "Wait for the response to each step before you commit the record's offset.",
    },
    Fault {
        id: "call-fails",
        name: "each call answers 503",
        action: Action::Sweep(Strike::Unavailable),
        fix: "Check the status of every response. After a 503, retry the call or exit without committing.",
    },
    Fault {
        id: "connections-refused",
        name: "each dependency away",
        action: Action::Sweep(Strike::Refuse),
        fix: HANDLE_FAILED_STEPS,
    },
    Fault {
        id: "scaled",
        name: "scaled up and down",
        action: Action::Scale,
        fix: "When partitions are revoked, finish their records before you commit, or drop them without committing.",
    },
    Fault { id: "zombie", name: "zombie instance", action: Action::Zombie, fix: COMMIT_LAST },
];

impl Fault {
    /// Returns the reason why this fault cannot apply to a service, if there is one.
    pub fn why_not(&self, profile: &Profile, has_json_input: bool) -> Option<&'static str> {
        match self.action {
            Action::Kill(Moment::DuringWrite)
            | Action::FailWrite(_)
            | Action::FailAllWrites(_)
            | Action::RetryFirstWrite
            | Action::Check(Check::Acks)
                if profile.written.is_empty() =>
            {
                Some("the service writes to no topic")
            }
            Action::Kill(Moment::BeforeCommit | Moment::AfterCommit) | Action::KillWhenCaughtUp
                if profile.committed.is_empty() =>
            {
                Some("the service commits no offsets")
            }
            Action::Expel | Action::Scale | Action::Zombie | Action::Check(Check::PollInterval)
                if profile.member_of.is_empty() =>
            {
                Some("the service joins no group")
            }
            Action::Check(Check::IsolationLevel) if !profile.is_exactly_once() => {
                Some("the service uses no transactions")
            }
            Action::Sweep(Strike::Unavailable) if !profile.steps.iter().any(|it| it.is_call) => {
                Some("no step is an HTTP call")
            }
            Action::Insert(BadRecord::Empty) if !has_json_input => {
                Some("the input is not plain JSON")
            }
            _ => None,
        }
    }

    /// Returns the topic of each run that this fault needs. One topic's failure could hide another's.
    pub fn topics<'t>(&self, written: &'t [String], inputs: &'t [String]) -> Vec<Option<&'t str>> {
        match self.action {
            Action::FailWrite(Effect::Error(_)) => written.iter().map(|it| Some(&**it)).collect(),
            Action::FeedAhead { .. } => inputs.iter().map(|it| Some(&**it)).collect(),
            _ => vec![None],
        }
    }

    /// Returns true if it needs no run of its own.
    pub fn is_check(&self) -> bool {
        matches!(self.action, Action::Check(_))
    }
}
