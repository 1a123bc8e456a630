//! What the broker knows about one member of a group, from its requests and its connection. `[P]`

use std::time::Duration;

use ottla_types::Timestamp;

/// The purpose of a request that a member has sent.
#[derive(Clone, Copy, Debug)]
pub enum MemberRequest {
    /// The member joins the group, or joins it again.
    Join {
        /// The session timeout that a classic member asks for. Other members use the broker's.
        session_timeout: Option<Duration>,
        /// The rebalance timeout, for which Java and librdkafka send their `max.poll.interval.ms`.
        rebalance_timeout: Duration,
        /// True while the member waits for the response, which comes when the rebalance ends.
        is_waiting: bool,
    },
    /// The response to the request gives the member its partitions.
    Assignment,
    /// The member leaves the group, or a tool removes it.
    Leave,
    /// The request changes nothing. It is usually a heartbeat.
    Other,
}

impl MemberRequest {
    /// Classifies a heartbeat by whether its response contains an assignment.
    pub fn heartbeat(has_assignment: bool) -> Self {
        if has_assignment { Self::Assignment } else { Self::Other }
    }
}

/// A summary of the requests that a member has sent to this broker.
///
/// Offset commits are not included. Some clients commit on a connection that they close afterwards,
/// and librdkafka commits under a member id that it is about to give up.
#[derive(Clone, Copy, Debug)]
pub struct Membership {
    /// The time of the member's first request.
    pub first_request: Timestamp,
    /// The time of the member's latest request.
    pub last_request: Timestamp,
    /// How long the member was silent before each of its last two heartbeats, the older one first.
    pub heartbeat_gaps_ms: [i64; 2],
    /// The time of the member's first request after it last lost its connection.
    pub connected_since: Timestamp,
    /// The time at which the member first got partitions, or `None` if it has not got any yet.
    pub first_assigned: Option<Timestamp>,
    /// The time at which the member last joined or was sent its partitions.
    pub last_assigned: Timestamp,
    /// The session timeout that a classic member has asked for. Other members use the broker's.
    pub session_timeout: Option<Duration>,
    /// The rebalance timeout of the member's last join, or `None` if this broker has seen no join.
    pub rebalance_timeout: Option<Duration>,
    /// True while the member waits for the response to its JoinGroup.
    pub is_joining: bool,
    /// True if the member has left. A static member then stays in its group until its session ends.
    pub has_left: bool,
    /// True if the member's session has ended and `--breakpoints` keeps it, or would have kept it.
    pub is_stopped: bool,
    /// The time of the member's first request after its latest stop, or `None` if it has not been
    /// stopped. A classic member also counts as stopped after an unusual pause of half a session.
    pub resumed: Option<Timestamp>,
}

/// A snapshot of a member's requests and of the connection that carried the latest one.
#[derive(Clone, Copy, Debug)]
pub struct MemberStatus {
    /// The summary of the member's requests.
    pub membership: Membership,
    /// The time at which the connection closed, or `None` if it is open.
    pub closed: Option<Timestamp>,
    /// True if the broker caused the close, by fault injection or by sending the client to another
    /// coordinator.
    pub was_cut_off: bool,
    /// True if all connections that fetched with the member's client id closed together with the
    /// member's own connection.
    pub has_stopped_fetching: bool,
    /// True if the member's connection has closed, while all connections that fetch with its client
    /// id have stayed open.
    pub has_open_fetches: bool,
    /// A hash of the member's client id, which is equal for members that share an id.
    pub client_id_hash: u64,
}

impl MemberStatus {
    /// Returns the time at which the client closed the connection, unless the broker caused that.
    pub fn disconnected(&self) -> Option<Timestamp> {
        if self.was_cut_off { None } else { self.closed }
    }
}

impl Membership {
    /// Creates the summary for a member's first request. Call [`Self::update`] with it next.
    pub(super) fn new(now: Timestamp, first: MemberRequest) -> Self {
        let first_assigned = match first {
            MemberRequest::Join { .. } => None,
            // The member got its partitions before this coordinator knew it.
            _ => Some(Timestamp::NONE),
        };
        Self {
            first_request: now,
            last_request: now,
            heartbeat_gaps_ms: [0; 2],
            connected_since: now,
            first_assigned,
            last_assigned: Timestamp::NONE,
            session_timeout: None,
            rebalance_timeout: None,
            is_joining: false,
            has_left: false,
            is_stopped: false,
            resumed: None,
        }
    }

    /// Returns true if a classic member has been silent for half a session, and clearly longer than
    /// usual. Half a session alone is normal with `session.timeout.ms=6000` and default heartbeats.
    fn is_pause(&self, gap_ms: i64) -> bool {
        let gap = Duration::from_millis(gap_ms.try_into().unwrap_or(0));
        let usual_ms = self.heartbeat_gaps_ms[0].min(self.heartbeat_gaps_ms[1]);
        self.session_timeout.is_some_and(|timeout| gap >= timeout / 2) && gap_ms > usual_ms * 3 / 2
    }

    /// Adds a request to the summary.
    pub(super) fn update(&mut self, now: Timestamp, request: MemberRequest) {
        let gap_ms = now.0 - self.last_request.0;
        let is_late_heartbeat = matches!(request, MemberRequest::Other) && self.is_pause(gap_ms);
        if self.is_stopped || is_late_heartbeat {
            self.resumed = Some(now);
        }
        match request {
            MemberRequest::Join { session_timeout, rebalance_timeout, is_waiting } => {
                self.session_timeout = session_timeout;
                self.rebalance_timeout = Some(rebalance_timeout);
                self.is_joining = is_waiting;
                // The group can be stable before this member has asked for its new partitions.
                self.last_assigned = now;
            }
            MemberRequest::Assignment => {
                self.last_assigned = now;
                self.first_assigned.get_or_insert(now);
            }
            MemberRequest::Other => self.heartbeat_gaps_ms = [self.heartbeat_gaps_ms[1], gap_ms],
            MemberRequest::Leave => {
                debug_assert!(false, "a leave does not show that a member runs")
            }
        }
        self.last_request = now;
        self.has_left = false;
        self.is_stopped = false;
    }
}
