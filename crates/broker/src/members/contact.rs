//! What a broker has heard from a member. `[P]`

use std::time::Duration;

use ottla_types::Timestamp;

/// What a request of a member was about.
#[derive(Clone, Copy, Debug)]
pub enum MemberRequest {
    Join {
        /// Only a classic member names its own.
        session_timeout: Option<Duration>,
        /// Java and librdkafka send their `max.poll.interval.ms`.
        rebalance_timeout: Duration,
        /// It has done its part in a rebalance that has not ended.
        is_waiting: bool,
    },
    Assignment,
    Leave,
    Other,
}

impl MemberRequest {
    pub fn heartbeat(has_assignment: bool) -> Self {
        if has_assignment { Self::Assignment } else { Self::Other }
    }
}

/// A member's requests. Commits do not count: some clients send them on a connection that they close
/// afterwards, and librdkafka under an id that it is about to give up.
#[derive(Clone, Copy, Debug)]
pub struct Membership {
    pub first_request: Timestamp,
    pub last_request: Timestamp,
    /// The times without a request before its last two heartbeats.
    pub pauses_ms: [i64; 2],
    /// Its first request since it has last lost its connection.
    pub connected: Timestamp,
    pub first_assigned: Option<Timestamp>,
    /// When it was last sent its partitions.
    pub assigned: Timestamp,
    /// Only a classic member names its own.
    pub session_timeout: Option<Duration>,
    pub rebalance_timeout: Option<Duration>,
    /// It waits for the response to its JoinGroup.
    pub is_joining: bool,
    /// A static member that has left stays in its group until its session ends.
    pub has_left: bool,
    /// Its session has ended, and `--breakpoints` keeps it, or would have.
    pub is_stopped: bool,
}

/// A member, and the connection of its last request, at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Contact {
    pub membership: Membership,
    pub closed: Option<Timestamp>,
    /// A rule has closed its connection, or the broker has sent it away.
    pub was_cut_off: bool,
    /// Connections with its client id were fetching, and all of them have closed with its own.
    pub has_stopped_fetching: bool,
    /// Its connection has closed, and those that fetch with its client id have all stayed open.
    pub has_open_fetches: bool,
}

impl Contact {
    /// When the client has closed the connection, unless the broker has caused that.
    pub fn disconnected(&self) -> Option<Timestamp> {
        self.closed.filter(|_| !self.was_cut_off)
    }
}

impl Membership {
    pub(super) fn new(now: Timestamp, first: MemberRequest) -> Self {
        Self {
            first_request: now,
            last_request: now,
            pauses_ms: [0; 2],
            connected: now,
            // Without a join, it had its partitions before this coordinator knew it.
            first_assigned: (!matches!(first, MemberRequest::Join { .. }))
                .then_some(Timestamp::NONE),
            assigned: Timestamp::NONE,
            session_timeout: None,
            rebalance_timeout: None,
            is_joining: false,
            has_left: false,
            is_stopped: false,
        }
    }

    pub(super) fn update(&mut self, now: Timestamp, request: MemberRequest) {
        match request {
            MemberRequest::Join { session_timeout, rebalance_timeout, is_waiting } => {
                self.session_timeout = session_timeout;
                self.rebalance_timeout = Some(rebalance_timeout);
                self.is_joining = is_waiting;
                // The group can be stable before this member has asked for its new partitions.
                self.assigned = now;
            }
            MemberRequest::Assignment => {
                self.assigned = now;
                self.first_assigned.get_or_insert(now);
            }
            MemberRequest::Other => {
                self.pauses_ms = [self.pauses_ms[1], now.0 - self.last_request.0]
            }
            MemberRequest::Leave => debug_assert!(false, "a leave is no sign of life"),
        }
        self.last_request = now;
        self.has_left = false;
        self.is_stopped = false;
    }
}
