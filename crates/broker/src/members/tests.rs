//! Tests the table of members with connections that open and close.

use ottla_network::ListenerInfo;
use ottla_protocol::apis::ListenerKind;
use ottla_security::Principal;
use ottla_system::sys::clock::ManualClock;

use super::*;

const SESSION: Duration = Duration::from_secs(40);

/// Returns an empty table for a broker on which `setting` is true, and its clock.
fn members(setting: &str) -> (Arc<Members>, Arc<ManualClock>) {
    let clock = ManualClock::starting_at(Timestamp(1000));
    (Members::new(&Config::from_overrides(&[(setting, "true")]).unwrap(), clock.clone()), clock)
}

fn connect() -> ConnectionInfo {
    let listener = Arc::new(ListenerInfo { name: "PLAINTEXT".into(), kind: ListenerKind::Broker });
    ConnectionInfo::new(listener, Principal::ANONYMOUS, ([127, 0, 0, 1], 1).into())
}

fn heartbeat(members: &Members, connection: &ConnectionInfo, id: &str) {
    members.note(connection, "app", "g", id, MemberRequest::Other);
}

fn keeps(members: &Members, id: &str, is_rebalancing: bool) -> bool {
    members.keeps("g", SilentMember { id, session_timeout: SESSION, is_rebalancing })
}

#[test]
fn a_silent_member_stays_for_an_hour_and_only_with_the_setting() {
    for (setting, stays) in [("ottla.breakpoints.enable", true), ("ottla.dev.enable", false)] {
        let (members, clock) = members(setting);
        let connection = connect();
        heartbeat(&members, &connection, "a");
        clock.advance(Duration::from_secs(3599));
        assert_eq!(keeps(&members, "a", false), stays);
        assert!(!keeps(&members, "never heard", false));
        clock.advance(Duration::from_secs(1));
        assert!(!keeps(&members, "a", false));
    }
}

#[test]
fn a_member_can_reconnect_after_a_breakpoint_and_one_that_was_killed_or_has_left_gains_no_time() {
    let (members, clock) = members("ottla.breakpoints.enable");
    let [stopped, killed] = [connect(), connect()];
    heartbeat(&members, &stopped, "stopped");
    heartbeat(&members, &stopped, "left");
    members.note(&stopped, "app", "g", "left", MemberRequest::Leave);
    heartbeat(&members, &killed, "killed");
    clock.advance(SESSION / 3);
    drop(killed);
    clock.advance(SESSION - SESSION / 3);
    assert!(!keeps(&members, "killed", false) && !keeps(&members, "left", false));
    drop(stopped);
    clock.advance(SESSION / 4);
    assert!(keeps(&members, "stopped", false));
    clock.advance(SESSION / 4);
    assert!(!keeps(&members, "stopped", false));
}

#[test]
fn a_member_that_closes_one_connection_in_a_single_step_stays_until_its_process_ends() {
    let (members, clock) = members("ottla.breakpoints.enable");
    let [coordinator, fetches, same_client_id] = [connect(), connect(), connect()];
    heartbeat(&members, &coordinator, "a");
    members.note_fetch(&fetches, "app");
    members.note_fetch(&same_client_id, "app");
    clock.advance(SESSION);
    assert!(keeps(&members, "a", false));
    drop(coordinator);
    clock.advance(10 * SESSION);
    assert!(keeps(&members, "a", false));
    drop(fetches);
    assert!(!keeps(&members, "a", false));
}

/// Three consumers of one process, of which `idle` has no partitions. They have all been stopped for
/// a session, and a step in the debugger has closed the coordinator connections of two of them.
struct SteppedProcess {
    members: Arc<Members>,
    clock: Arc<ManualClock>,
    sibling: ConnectionInfo,
    fetches: ConnectionInfo,
}

impl SteppedProcess {
    fn new(client_ids: [&str; 3]) -> Self {
        let (members, clock) = members("ottla.breakpoints.enable");
        let connections = [connect(), connect(), connect()];
        let ids = ["debugged", "idle", "sibling"];
        for ((id, client_id), connection) in ids.iter().zip(client_ids).zip(&connections) {
            members.note(connection, client_id, "g", id, MemberRequest::Other);
        }
        let fetches = connect();
        members.note_fetch(&fetches, client_ids[0]);
        clock.advance(Duration::from_secs(1));
        for (id, connection) in ids.iter().zip(&connections) {
            heartbeat(&members, connection, id);
        }
        clock.advance(SESSION);
        assert!(ids.iter().all(|id| keeps(&members, id, false)));
        let [debugged, idle, sibling] = connections;
        drop((debugged, idle));
        clock.advance(SESSION);
        Self { members, clock, sibling, fetches }
    }

    /// Lets the sibling send this many heartbeats, four in each session.
    fn run_sibling(&self, heartbeats: u32) {
        for _ in 0..heartbeats {
            self.clock.advance(SESSION / 4);
            heartbeat(&self.members, &self.sibling, "sibling");
        }
    }

    fn kept(&self) -> [bool; 2] {
        ["debugged", "idle"].map(|id| keeps(&self.members, id, false))
    }
}

#[test]
fn a_sibling_that_sends_heartbeats_during_steps_does_not_count_as_running() {
    for client_ids in [["app-0", "app-1", "app-2"], ["app"; 3]] {
        let process = SteppedProcess::new(client_ids);
        process.run_sibling(3);
        assert_eq!(process.kept(), [true, true]);
        assert!(keeps(&process.members, "debugged", true));

        let SteppedProcess { members, clock, sibling, fetches } = process;
        drop((sibling, fetches));
        clock.advance(SESSION);
        assert!(["debugged", "idle", "sibling"].iter().all(|id| !keeps(&members, id, false)));
    }
}

#[test]
fn a_member_counts_as_running_again_after_a_session_of_heartbeats() {
    for (client_ids, has_own_fetches) in [(["app-0", "app-1", "app-2"], true), (["app"; 3], false)]
    {
        let process = SteppedProcess::new(client_ids);
        process.run_sibling(5);
        assert_eq!(process.kept(), [has_own_fetches, false]);
        assert!(!keeps(&process.members, "debugged", true));
    }
}

#[test]
fn a_member_stays_if_one_step_sends_a_heartbeat_and_the_next_closes_its_connection() {
    let (members, clock) = members("ottla.breakpoints.enable");
    let [coordinator, fetches] = [connect(), connect()];
    heartbeat(&members, &coordinator, "a");
    members.note_fetch(&fetches, "app");
    clock.advance(SESSION);
    assert!(keeps(&members, "a", false));
    heartbeat(&members, &coordinator, "a");
    drop(coordinator);
    clock.advance(SESSION);
    assert!(keeps(&members, "a", false));
}

#[test]
fn classic_members_with_two_heartbeats_in_a_session_count_as_running_until_they_pause() {
    for has_paused in [false, true] {
        let (members, clock) = members("ottla.breakpoints.enable");
        let [killed, survivor] = [connect(), connect()];
        let join = MemberRequest::Join {
            session_timeout: Some(SESSION),
            rebalance_timeout: SESSION,
            is_waiting: false,
        };
        members.note(&killed, "app", "g", "killed", join);
        members.note(&survivor, "app", "g", "survivor", join);
        for gap in [SESSION / 2; 5].into_iter().chain(has_paused.then_some(SESSION * 9 / 10)) {
            clock.advance(gap);
            heartbeat(&members, &killed, "killed");
            heartbeat(&members, &survivor, "survivor");
        }
        drop(killed);
        clock.advance(SESSION / 2);
        heartbeat(&members, &survivor, "survivor");
        assert_eq!(keeps(&members, "killed", false), has_paused);
        for _ in 0..2 {
            clock.advance(SESSION / 2);
            heartbeat(&members, &survivor, "survivor");
        }
        assert!(!keeps(&members, "killed", false));
    }
}

#[test]
fn only_a_member_that_runs_and_waits_ends_the_stay_of_another() {
    let (members, clock) = members("ottla.breakpoints.enable");
    let connection = connect();
    for id in ["older", "stopped", "newer"] {
        heartbeat(&members, &connection, id);
        clock.advance(Duration::from_secs(1));
    }
    clock.advance(SESSION);
    assert!(keeps(&members, "stopped", true), "all are in one process");
    heartbeat(&members, &connection, "older");
    assert!(keeps(&members, "stopped", false) && !keeps(&members, "stopped", true));
    heartbeat(&members, &connection, "newer");
    assert!(!keeps(&members, "stopped", false));
}

#[test]
fn fetches_count_as_stopped_when_all_of_a_client_id_end_with_the_member() {
    for (other, has_stopped) in [("app", false), ("another", true)] {
        let (members, _) = members("ottla.dev.enable");
        let running = connect();
        members.note_fetch(&running, other);
        heartbeat(&members, &connect(), "a");
        assert!(!members.status("g", "a").unwrap().has_stopped_fetching);
        members.note_fetch(&connect(), "app");
        assert_eq!(members.status("g", "a").unwrap().has_stopped_fetching, has_stopped);
    }
}

#[test]
fn a_sweep_keeps_members_however_idle_and_forgets_other_ids() {
    let (members, clock) = members("ottla.faults.enable");
    heartbeat(&members, &connect(), "member");
    for id in (0..SPARE_ENTRIES).map(|number| number.to_string()) {
        members.note(&connect(), &id, &id, &id, MemberRequest::Other);
    }
    assert!(members.table.lock().needs_sweep());
    clock.advance(SESSION);
    heartbeat(&members, &connect(), "joining");
    members.sweep(&SortedSet::from_iter([members.key("g", "member")]), clock.wall());
    assert!(members.status("g", "member").is_some() && members.status("g", "joining").is_some());
    let table = members.table.lock();
    assert_eq!((table.members.len(), table.fetches.len()), (2, 1));
}

#[test]
fn a_member_that_begins_with_a_heartbeat_was_assigned_before() {
    let (members, _) = members("ottla.hints.enable");
    heartbeat(&members, &connect(), "restored");
    members.note(&connect(), "app", "g", "restored", MemberRequest::Assignment);
    let restored = members.status("g", "restored").unwrap().membership;
    assert_eq!(restored.first_assigned, Some(Timestamp::NONE));
}
