//! The table of faults. `[P]`

use crate::profile::Profile;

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

/// An action is what a fault does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// The service gets SIGKILL, and is restarted.
    Kill(Moment),
    /// The service gets SIGTERM in the middle of a batch, and is restarted.
    Stop,
    /// The service's sessions expire in the middle of a batch.
    Expel,
    /// One write to each output topic gets a fault rule's effect with this error.
    FailWrite {
        /// The rule's effect.
        effect: &'static str,
        /// The rule's error.
        error: &'static str,
    },
    /// The broker serves no request for a second.
    BrokerAway,
    /// The user's commands stop and start the database.
    DatabaseAway,
    /// The input gets one more record.
    Insert(BadRecord),
}

/// A fault is one run of a crash test.
#[derive(Debug)]
pub struct Fault {
    /// The name for `--only`, `--skip` and JSON.
    pub id: &'static str,
    /// The name in the table of results.
    pub name: &'static str,
    /// What happens to the service.
    pub action: Action,
    /// The usual fix if the service loses records.
    pub fix: &'static str,
}

const COMMIT_LAST: &str =
    "Commit an offset only after the record's results are safe, and turn off enable.auto.commit.";
const HANDLE_BAD_RECORDS: &str = "Catch the error for each record, write the record to a dead letter topic or skip it, and go on.";

/// These are all faults, in the order in which they run.
pub const FAULTS: [Fault; 13] = [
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
        fix: "Commit, or mark a record as seen, only after its writes are acknowledged, and turn off enable.auto.commit.",
    },
    Fault {
        id: "killed-before-commit",
        name: "killed before a commit",
        action: Action::Kill(Moment::BeforeCommit),
        fix: "Mark a record as seen only after its results are safe.",
    },
    Fault {
        id: "killed-after-commit",
        name: "killed after a commit",
        action: Action::Kill(Moment::AfterCommit),
        fix: "Flush buffered results before you commit, and turn off enable.auto.commit.",
    },
    Fault {
        id: "write-refused",
        name: "write refused",
        // An authorization error would stick in librdkafka.
        action: Action::FailWrite { effect: "error", error: "INVALID_RECORD" },
        fix: "Check the result of every write. If one fails, retry it, write the record to a dead letter topic, or exit without committing.",
    },
    Fault {
        id: "write-timed-out",
        name: "write timed out",
        action: Action::FailWrite { effect: "error_after", error: "REQUEST_TIMED_OUT" },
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
        fix: "Let the producer retry, with acks=all, and commit only after the writes are acknowledged.",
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
        id: "database-away",
        name: "database away",
        action: Action::DatabaseAway,
        fix: "If the database fails, retry or exit without committing. Do not log the error and go on.",
    },
];

impl Fault {
    /// Returns the reason why this fault cannot apply to a service, if there is one.
    pub fn why_not(&self, profile: &Profile, has_json_input: bool) -> Option<&'static str> {
        match self.action {
            Action::Kill(Moment::DuringWrite) | Action::FailWrite { .. }
                if profile.written.is_empty() =>
            {
                Some("the service writes to no topic")
            }
            Action::Kill(Moment::BeforeCommit | Moment::AfterCommit)
                if profile.committed.is_empty() =>
            {
                Some("the service commits no offsets")
            }
            Action::Expel if profile.member_of.is_empty() => Some("the service joins no group"),
            Action::Insert(BadRecord::Empty) if !has_json_input => {
                Some("the input is not plain JSON")
            }
            _ => None,
        }
    }
}
