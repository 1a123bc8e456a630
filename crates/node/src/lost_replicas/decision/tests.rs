//! Walks all cases of three replicas, of which broker 1 decides.

use std::assert_matches;

use ottla_protocol::messages::partition_change_record::PartitionChangeRecord;
use ottla_types::directory::{LOST, UNASSIGNED};

use super::super::ranking::tests::log;
use super::*;

const NODE: BrokerId = BrokerId(1);
const MINUTE: Duration = Duration::from_secs(60);
const ORDERS: [[i32; 3]; 6] = [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]];
const LIMITS: [WaitLimit; 4] = [
    WaitLimit::Default { is_over: false },
    WaitLimit::Default { is_over: true },
    WaitLimit::After(MINUTE),
    WaitLimit::Never,
];

fn brokers(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

/// The replicas have left the ISR from the last of `order` to the first, which is marked.
fn leaderless(order: [i32; 3], elr: &[i32]) -> PartitionRegistration {
    let mut partition = PartitionRegistration {
        replicas: brokers(&[1, 2, 3]),
        directories: (1..=3).map(|id| if id == order[0] { LOST } else { UNASSIGNED }).collect(),
        isr: brokers(&order),
        elr: brokers(elr),
        last_known_elr: brokers(&order[..1]),
        ..Default::default()
    };
    for size in [2, 1, 0] {
        let isr = Some(order[..size].to_vec());
        partition.merge(&PartitionChangeRecord { isr, ..Default::default() }).unwrap();
    }
    partition
}

fn facts_of(partition: &PartitionRegistration, min_in_sync: usize) -> Facts<'_> {
    Facts {
        node: NODE,
        partition,
        min_in_sync,
        own_loss: Loss::NotShown,
        active: partition.replicas.clone(),
        absent: None,
        waited: Duration::ZERO,
        limit: WaitLimit::Never,
    }
}

fn subsets(all: &[BrokerId]) -> Vec<Vec<BrokerId>> {
    let subset = |bits: u32| (0..).zip(all).filter(move |(at, _)| bits >> at & 1_u32 == 1);
    (0..1 << all.len()).map(|bits| subset(bits).map(|(_, id): (u32, _)| *id).collect()).collect()
}

/// Calls `check` with the facts, the compared replicas, and all replicas from the last leader down.
fn each_case(check: impl Fn(&Facts<'_>, &[BrokerId], &[BrokerId])) {
    for order in ORDERS {
        for (min_in_sync, eligible) in [(1, 0), (2, 0), (2, 1), (3, 0), (3, 1), (3, 2)] {
            let partition = leaderless(order, &order[1..1 + eligible]);
            let mut facts = facts_of(&partition, min_in_sync);
            for active in subsets(&partition.replicas).into_iter().filter(|it| it.contains(&NODE)) {
                facts.absent = partition.replicas.iter().copied().find(|id| !active.contains(id));
                facts.active = active;
                for compared in subsets(&facts.active) {
                    each_moment(&facts, |facts| check(facts, &compared, &brokers(&order)));
                }
            }
        }
    }
}

fn each_moment(facts: &Facts<'_>, check: impl Fn(&Facts<'_>)) {
    for own_loss in [Loss::NotShown, Loss::Unknown, Loss::Shown] {
        for limit in LIMITS {
            for waited in [Duration::ZERO, ACTIVATION_TIME, MINUTE, 2 * MINUTE] {
                check(&Facts { own_loss, limit, waited, ..facts.clone() });
            }
        }
    }
}

fn elects(facts: &Facts<'_>, compared: &[BrokerId]) -> bool {
    matches!(decide(facts, compared, compared), Action::Elect { .. })
}

#[test]
fn a_replica_is_left_out_only_by_the_limit_or_if_each_commit_is_on_enough_others() {
    each_case(|facts, compared, order| {
        let Action::Elect { without } = decide(facts, compared, compared) else { return };
        assert_eq!(without.is_none(), compared.len() == 3, "{facts:?} {compared:?}");
        let has_all = |count| order[..count].iter().all(|id| compared.contains(id));
        let is_allowed = match (facts.limit, facts.own_loss) {
            (WaitLimit::After(limit), _) => facts.waited >= limit && !compared.is_empty(),
            (WaitLimit::Default { is_over: true }, Loss::NotShown | Loss::Unknown) => {
                has_all(facts.min_in_sync)
            }
            _ => false,
        };
        assert!(without.is_none() || is_allowed, "{facts:?} {compared:?}");
    });
}

#[test]
fn by_default_only_the_replica_that_kafka_would_elect_goes_on_and_it_does() {
    each_case(|facts, compared, order| {
        if facts.limit == (WaitLimit::Default { is_over: true })
            && facts.waited >= MINUTE
            && facts.own_loss == Loss::NotShown
            && compared.len() < 3
            && order[..facts.min_in_sync].iter().all(|id| compared.contains(id))
        {
            let is_kafkas_choice = order[0] == NODE && facts.partition.elr.is_empty();
            assert_eq!(elects(facts, compared), is_kafkas_choice, "{facts:?} {compared:?}");
        }
    });
}

#[test]
fn only_the_default_election_without_a_replica_needs_an_intact_one_that_was_last_in_sync() {
    each_case(|facts, compared, order| {
        let if_all_are_intact = decide(facts, compared, compared);
        let needs_one = matches!(facts.limit, WaitLimit::Default { .. })
            && matches!(if_all_are_intact, Action::Elect { without: Some(_) });
        for intact in subsets(compared) {
            let action = decide(facts, compared, &intact);
            if needs_one && !order[..facts.min_in_sync].iter().any(|id| intact.contains(id)) {
                assert_matches!(action, Action::WaitAndWarn(_), "{facts:?} {intact:?}");
            } else {
                assert_eq!(action, if_all_are_intact, "{facts:?} {compared:?} {intact:?}");
            }
        }
    });
}

#[test]
fn the_last_leader_elects_at_once_if_all_respond_and_any_replica_after_the_limit() {
    each_case(|facts, compared, order| {
        let is_complete = compared.len() == 3 && order[0] == NODE;
        let is_overdue = facts.limit == WaitLimit::After(MINUTE) && facts.waited > MINUTE;
        if is_complete || is_overdue && !compared.is_empty() {
            assert!(elects(facts, compared), "{facts:?} {compared:?}");
        }
    });
}

#[test]
fn a_wait_ends_by_itself_or_has_a_warning_that_names_a_missing_broker() {
    each_case(|facts, compared, order| match decide(facts, compared, compared) {
        Action::Wait => {
            let limit = WaitLimit::Default { is_over: true };
            let later = Facts { limit, waited: MINUTE, ..facts.clone() };
            let another_decides = order[0] != NODE && facts.active.contains(&order[0]);
            assert!(another_decides || elects(&later, compared), "{facts:?} {compared:?}");
        }
        Action::WaitAndWarn(Obstacle::Absent(id)) => assert!(!facts.active.contains(&id)),
        Action::WaitAndWarn(obstacle) => {
            assert_matches!(obstacle, Obstacle::Silent(id) if !compared.contains(&id));
        }
        Action::Elect { .. } => {}
    });
}

#[test]
fn the_best_log_is_complete_exactly_if_enough_and_at_least_two_copies_show_no_loss() {
    each_case(|facts, compared, order| {
        let has_all = order[..facts.min_in_sync.max(2)].iter().all(|id| {
            let shows_loss =
                if *id == NODE { facts.own_loss != Loss::NotShown } else { *id == order[0] };
            compared.contains(id) && !shows_loss
        });
        assert_eq!(facts.best_is_complete(compared), has_all, "{facts:?} {compared:?}");
    });
}

/// So nobody needs to be asked while the responses of all would not be enough.
#[test]
fn more_responses_never_prevent_an_election() {
    each_case(|facts, compared, _| {
        assert!(!elects(facts, compared) || elects(facts, &facts.active), "{facts:?}");
    });
}

#[test]
fn a_log_that_has_diverged_wins_only_if_none_can_be_complete() {
    let partition = leaderless([1, 2, 3], &[]);
    let leader = |min_in_sync, own_loss| {
        let ends = [log(&[1, 1], 0), log(&[1, 1, 1], 0), log(&[1, 2], 0)];
        let logs = partition.replicas.iter().copied().zip(ends).collect();
        choose(&Facts { own_loss, ..facts_of(&partition, min_in_sync) }, logs)[0].0
    };
    assert_eq!(leader(1, Loss::NotShown), 2);
    assert_eq!(leader(2, Loss::Shown), 2);
    assert_eq!(leader(1, Loss::Shown), 3);
}

#[test]
fn a_follower_that_has_shown_a_loss_is_no_second_copy() {
    for (directory, goes_on) in [(UNASSIGNED, true), (LOST, false)] {
        let mut partition = leaderless([1, 2, 3], &[]);
        partition.directories[1] = directory;
        let facts = Facts {
            active: brokers(&[1, 2]),
            absent: Some(BrokerId(3)),
            waited: MINUTE,
            limit: WaitLimit::Default { is_over: true },
            ..facts_of(&partition, 2)
        };
        assert_eq!(elects(&facts, &facts.active), goes_on);
    }
}
