//! The decisions of waits, and the text of reports.

use super::condition::{is_assigned, is_committed, is_positioned, without_skipped};
use super::counts::Counts;
use super::records::has_records;
use super::state::{
    Commit, Contact, Count, Departure, Exit, Group, Member, Message, OffsetFetch, Presence, Read,
    Write,
};
use super::text::Facts;
use super::*;

fn orders(index: i32) -> PartitionName {
    PartitionName("orders".to_owned(), index)
}

/// Its only member was sent orders-0 at the time 100.
fn group() -> Group {
    let member = Member {
        id: "m".to_owned(),
        client_id: "app".to_owned(),
        is_static: false,
        is_awaited: false,
        topics: None,
        assigned: vec![orders(0)],
        contact: Some(Contact { assigned: 100, first_assigned: Some(100), ..Contact::default() }),
    };
    let name = "billing".to_owned();
    Group { name, state: "Stable".to_owned(), now: 200, members: vec![member], ..Group::default() }
}

fn committed_at(offset: i64) -> Group {
    Group { commits: vec![Commit { partition: orders(0), offset, completed: 0 }], ..group() }
}

fn read(client_id: &str, positioned: i64, to: i64) -> Read {
    let client_id = client_id.to_owned();
    Read {
        client_id,
        partition: orders(0),
        is_open: true,
        is_recent: true,
        began_with_lookup: true,
        positioned,
        first_fetch: Some(positioned),
        last_fetch: positioned,
        lookup_number: None,
        fetched: Some((0, to)),
    }
}

fn asked(time: i64) -> OffsetFetch {
    OffsetFetch {
        client_id: "app".to_owned(),
        partition: orders(0),
        group: group().name,
        time,
        last_time: time,
        ..OffsetFetch::default()
    }
}

/// The first of some times at which the member counts as positioned.
fn positioned_at(offset_fetches: Vec<OffsetFetch>, reads: Vec<Read>) -> Option<i64> {
    let state = State { reads, offset_fetches, ..State::default() };
    [300, 2000, 9000]
        .into_iter()
        .find(|&now| is_positioned(&Group { now, ..group() }, &group().topics(), &state).is_ok())
}

/// For orders-0, which ends at 5.
fn counts(from: i64, records: i64, next: i64) -> Counts {
    let first_record = (records > 0).then_some(from);
    let count =
        Count { records, first_record, next, last_stable: next, log_end: 5, ..Count::default() };
    [((orders(0), from), count)].into_iter().collect()
}

fn report(state: State, counts: Counts) -> String {
    let partitions_of = &|topic: &str| vec![PartitionName(topic.to_owned(), 0)];
    let addresses = vec!["localhost:9092".to_owned()];
    Facts { state, counts, addresses, focus: None, since: 0, partitions_of }.lines().join("\n")
}

#[test]
fn a_group_is_assigned_only_with_running_members_that_have_all_partitions() {
    let with = |change: fn(&mut Group)| {
        let mut group = group();
        change(&mut group);
        is_assigned(&group, 1, &[orders(0)])
    };
    assert_eq!(with(|_| {}), Ok(()));
    assert!(with(|it| it.members.clear()).is_err());
    assert!(with(|it| it.state = "PreparingRebalance".to_owned()).is_err());
    assert!(with(|it| it.members[0].contact = None).is_err());
    assert!(with(|it| it.members[0].contact.as_mut().unwrap().closed = Some(150)).is_err());
    assert!(with(|it| it.members[0].assigned = vec![orders(1)]).is_err());
    assert!(is_assigned(&group(), 1, &[]).is_err());
}

#[test]
fn a_member_is_positioned_by_a_commit_or_its_own_read_after_the_assignment() {
    let check = |group: Group, reads| {
        is_positioned(
            &group,
            &group.topics(),
            &State { reads, offset_fetches: vec![asked(100)], ..State::default() },
        )
        .is_ok()
    };
    assert!(!check(group(), vec![]));
    assert!(check(committed_at(0), vec![]));
    assert!(check(group(), vec![read("app", 101, 0)]));
    assert!(!check(group(), vec![read("other", 101, 0)]));
    assert!(!check(group(), vec![read("app", 99, 0)]));
}

#[test]
fn the_fetches_of_another_group_with_the_same_client_id_do_not_count() {
    let check = |now, asked: &[&str], readers| {
        let offset_fetches =
            asked.iter().map(|name| OffsetFetch { group: (*name).to_owned(), ..self::asked(101) });
        let reads = (0..readers).map(|_| read("app", 102, 0)).collect();
        let state = State { reads, offset_fetches: offset_fetches.collect(), ..State::default() };
        is_positioned(&Group { now, ..group() }, &group().topics(), &state).is_ok()
    };
    assert!(!check(9000, &["other"], 1));
    assert!(!check(3000, &["other", "billing"], 1));
    assert!(check(200, &["other", "billing"], 2));
    assert!(check(9000, &["other", "billing"], 1));
}

#[test]
fn records_before_the_first_fetch_need_no_commit() {
    let reconnected =
        Read { fetched: Some((5, 5)), began_with_lookup: false, ..read("app", 109, 5) };
    let reads = vec![Read { fetched: Some((3, 5)), ..read("app", 100, 5) }, reconnected];
    let state = State { reads, offset_fetches: vec![asked(100)], ..State::default() };
    let offset = |group| without_skipped(group, &state, 0).offset(&orders(0));
    assert_eq!(offset(group()), 3);
    assert_eq!(offset(committed_at(1)), 1);
}

#[test]
fn a_read_out_of_the_order_of_a_members_steps_can_be_anothers() {
    let at = |time| read("app", time, 0);
    assert_eq!(positioned_at(vec![asked(110)], vec![at(120)]), Some(300));
    // Before the assignment, before the group's offset, and while a rule delays that.
    assert_eq!(positioned_at(vec![], vec![at(50)]), None);
    assert_eq!(positioned_at(vec![asked(110)], vec![at(105)]), Some(2000));
    assert_eq!(positioned_at(vec![asked(i64::MAX)], vec![at(120)]), None);
    let old_reader = Read { first_fetch: Some(50), ..at(120) };
    assert_eq!(positioned_at(vec![asked(110)], vec![old_reader]), Some(2000));
    let without_lookup = Read { began_with_lookup: false, ..at(120) };
    assert_eq!(positioned_at(vec![asked(110)], vec![without_lookup]), Some(2000));
    for (number, time) in [(3, 2000), (9, 300)] {
        let java = OffsetFetch { number: Some(7), ..asked(110) };
        let read = Read { lookup_number: Some(number), ..at(120) };
        assert_eq!(positioned_at(vec![java], vec![read]), Some(time));
    }
    let librdkafka = || vec![OffsetFetch { is_librdkafka: true, ..asked(110) }];
    assert_eq!(positioned_at(librdkafka(), vec![at(120)]), Some(2000));
    assert_eq!(positioned_at(librdkafka(), vec![at(120), at(210)]), Some(300));
}

#[test]
fn a_member_that_seeks_or_begins_again_is_positioned() {
    assert_eq!(positioned_at(vec![], vec![read("app", 120, 0)]), Some(2000));
    let again = Read { first_fetch: Some(20), ..read("app", 120, 0) };
    assert_eq!(
        positioned_at(vec![OffsetFetch { last_time: 110, ..asked(10) }], vec![again]),
        Some(300)
    );
    let mut java = group();
    java.members[0].client_id = "consumer-billing-1".to_owned();
    let state = State { reads: vec![read("consumer-billing-1", 120, 0)], ..State::default() };
    assert_eq!(is_positioned(&java, &java.topics(), &state), Ok(()));
}

#[test]
fn the_start_of_an_earlier_consumer_counts_while_it_is_connected_or_its_test_runs() {
    let offset = |group, is_closed: bool, has_begun: bool, since| {
        let mut reads =
            vec![Read { is_open: !is_closed, fetched: Some((1, 2)), ..read("app", 20, 0) }];
        reads.extend(has_begun.then(|| Read { fetched: Some((3, 3)), ..read("app", 120, 0) }));
        let offset_fetches = vec![OffsetFetch { is_closed, ..asked(10) }, asked(110)];
        without_skipped(group, &State { reads, offset_fetches, ..State::default() }, since)
            .offset(&orders(0))
    };
    let joined_at = |time| {
        let mut group = group();
        group.members[0].contact.as_mut().unwrap().first_request = time;
        group
    };
    assert_eq!(offset(joined_at(90), true, true, 50), 3);
    assert_eq!(offset(Group { members: Vec::new(), ..group() }, true, true, 50), 3);
    assert_eq!(offset(joined_at(90), false, true, 50), 1);
    assert_eq!(offset(joined_at(90), true, false, 50), 0);
    // It has lost a record in this test, or it is the owner and has only lost a connection.
    assert_eq!(offset(joined_at(90), true, true, 5), 1);
    assert_eq!(offset(joined_at(5), true, true, 50), 1);
}

#[test]
fn a_paused_member_keeps_its_start_when_its_connection_closes() {
    let reads = vec![Read { is_open: false, fetched: Some((3, 3)), ..read("app", 120, 0) }];
    let state = State { reads, offset_fetches: vec![asked(110)], ..State::default() };
    assert_eq!(without_skipped(group(), &state, 0).offset(&orders(0)), 3);
}

#[test]
fn a_report_names_the_member_that_blocks_a_rebalance_or_keeps_a_partition() {
    let with = |state: &str, is_awaited| {
        let mut group = Group { state: state.to_owned(), ..committed_at(2) };
        group.members[0].is_awaited = is_awaited;
        let contact = Some(Contact { first_request: 5000, ..Contact::default() });
        group.members.insert(0, Member { contact, ..Member::default() });
        report(
            State { reads: vec![read("app", 0, 5)], groups: vec![group], ..State::default() },
            counts(2, 3, 5),
        )
    };
    let text = with("PreparingRebalance", true);
    assert!(text.contains("waits for member \"m\"") && !text.contains("was fetched"), "{text}");
    assert!(with("Stable", false).contains("member \"m\" (client \"app\"), which joined 5.0 s"));
}

#[test]
fn the_poll_interval_is_blamed_only_with_evidence() {
    let is_blamed = |exit, time, closed| {
        let contact =
            Some(Contact { rebalance_timeout_ms: Some(6000), closed, ..Contact::default() });
        let departure = Some(Departure { exit, time, contact, ..Departure::default() });
        let group = Group { now: 20_000, departure, ..Group::default() };
        let is_blamed = causes::of(&group, None, 0).unwrap().contains("max.poll.interval.ms");
        assert_eq!(causes::exceeded_poll_interval(&group), is_blamed.then_some(6000));
        is_blamed
    };
    assert!(is_blamed(Exit::TooSlow, 7000, Some(7001)));
    assert!(is_blamed(Exit::Left, 7000, None));
    assert!(is_blamed(Exit::Left, 7000, Some(15_000)));
    assert!(!is_blamed(Exit::Left, 7000, Some(7001)));
    assert!(!is_blamed(Exit::Left, 2000, None));
    assert!(!is_blamed(Exit::SessionExpired, 7000, Some(100)));

    let is_silent = |last_request, interval, closed| {
        let mut group = Group { now: 20_000, ..group() };
        let rebalance_timeout_ms = Some(interval);
        group.members[0].contact =
            Some(Contact { last_request, rebalance_timeout_ms, closed, ..Contact::default() });
        causes::of(&group, None, 0).is_some()
    };
    assert!(is_silent(7000, 6000, None));
    assert!(!is_silent(15_000, 6000, None));
    assert!(!is_silent(7000, 300_000, None));
    assert!(!is_silent(7000, 6000, Some(7001)));
}

#[test]
fn markers_are_no_lag_and_what_is_open_or_unknown_is() {
    let check = |counts| is_committed(&committed_at(2), &[orders(0)], &counts);
    assert_eq!(check(counts(2, 0, 5)), Ok(()));
    assert_eq!(
        check(counts(2, 1, 5)).unwrap_err(),
        "it has 1 unread record, from offset 2 of orders-0"
    );
    assert_eq!(check(counts(2, 0, 3)).unwrap_err(), "it has 2 unread records");
    assert!(check(Counts::new()).unwrap_err().contains("no leader"));
    assert_eq!(has_records(3, &[orders(0)], &counts(0, 2, 3)).unwrap_err(), "it has 2");
    assert_eq!(has_records(2, &[orders(0), orders(1)], &counts(0, 2, 3)), Ok(()));
}

#[test]
fn a_report_names_the_record_at_which_a_consumer_is_stuck_unless_clients_share_an_id() {
    let with = |reads| {
        report(State { reads, groups: vec![committed_at(2)], ..State::default() }, counts(2, 3, 5))
    };
    let line = "committed 2, fetched up to 5, end 5, 3 unread records. Offset 2 was fetched and not committed.";
    assert!(with(vec![read("app", 0, 5)]).ends_with(line));
    assert!(
        with(vec![read("app", 0, 5), read("app", 0, 1)])
            .ends_with("committed 2, end 5, 3 unread records.")
    );
}

#[test]
fn a_report_denies_nothing_that_a_silent_node_may_have_seen() {
    assert_eq!(
        report(State::default(), Counts::new()),
        "No client has connected to localhost:9092."
    );
    let state =
        State { gaps: vec!["A gap.".to_owned()], groups: vec![group()], ..State::default() };
    let text = report(state, Counts::new());
    assert!(text.contains("unread records unknown") && !text.contains("has connected"), "{text}");
}

#[test]
fn a_report_stays_short_and_names_stay_in_their_lines() {
    let mut state = State::default();
    for number in 0..300 {
        let name = || format!("{number}\n\u{1b}[2J");
        state.clients.push((name(), Presence::Active));
        state.writes.push(Write { client_id: name(), topic: name(), least: 1, most: 1, last: 0 });
        state.groups.push(Group { name: name(), ..group() });
        let text = number.to_string();
        state.messages.push(Message {
            kind: MessageKind::Refusal,
            text,
            count: 1,
            resources: Vec::new(),
        });
    }
    let text = report(state, Counts::new());
    assert!(text.lines().count() < 40 && !text.contains('\u{1b}'), "{text}");
    assert!(text.contains("... and 290 more topics"), "{text}");
}

#[test]
fn a_share_group_may_have_read_records() {
    for (kind, is_denied) in [("classic", true), ("share", false)] {
        let groups = vec![Group { kind: kind.to_owned(), ..group() }];
        let clients = vec![("app".to_owned(), Presence::Active)];
        let text = report(State { clients, groups, ..State::default() }, counts(0, 5, 5));
        assert_eq!(text.contains("No records were written or read."), is_denied, "{text}");
    }
}
