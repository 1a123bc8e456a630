//! The decisions of waits, and the text of reports.

use super::condition::{is_assigned, is_committed, is_positioned, without_skipped};
use super::counts::Counts;
use super::records::has_records;
use super::state::{
    Commit, Contact, Count, Group, Member, Message, OffsetFetch, Presence, Read, Write,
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
        topics: None,
        assigned: vec![orders(0)],
        contact: Some(Contact { assigned: 100, ..Contact::default() }),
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
        fetched: Some((0, to)),
    }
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
    Facts { state, counts, addresses, focus: None, partitions_of }.lines().join("\n")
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
        is_positioned(&group, &group.topics(), &State { reads, ..State::default() }).is_ok()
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
        let offset_fetches = asked.iter().map(|name| OffsetFetch {
            client_id: "app".to_owned(),
            partition: orders(0),
            group: (*name).to_owned(),
            time: 101,
        });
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
    let reconnected = Read { fetched: Some((5, 5)), began_with_lookup: false, ..read("app", 9, 5) };
    let reads = vec![Read { fetched: Some((3, 5)), ..read("app", 0, 5) }, reconnected];
    let asked = OffsetFetch {
        client_id: "app".to_owned(),
        partition: orders(0),
        group: group().name,
        time: 0,
    };
    let state = State { reads, offset_fetches: vec![asked], ..State::default() };
    let offset = |group| without_skipped(group, &state).offset(&orders(0));
    assert_eq!(offset(group()), 3);
    assert_eq!(offset(committed_at(1)), 1);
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
