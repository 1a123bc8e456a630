//! Properties of the assignors. `[P]`

pub mod histories;

use indexmap::IndexSet;
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use self::histories::{Group, Shape, Target, score, to_assignment, to_target, topic_id};
use super::*;
use ottla_types::SortedSet;

/// A group with one member for each entry of `members`, which names its subscription.
fn group(partitions: &[i32], subscriptions: Vec<Vec<usize>>, members: &[usize]) -> GroupSpec {
    let topic = |(topic, &partitions)| TopicSpec { id: topic_id(topic), partitions };
    let member = |(index, &subscription): (usize, &usize)| MemberSpec {
        id: format!("member-{index:04}").into(),
        instance_id: None,
        subscription,
        target: Assignment::default(),
    };
    GroupSpec {
        topics: partitions.iter().enumerate().map(topic).collect(),
        subscriptions,
        members: members.iter().enumerate().map(member).collect(),
    }
}

/// Assigns, and returns how many partitions were taken from their members.
fn reassign(assignor: Assignor, group: &mut GroupSpec) -> usize {
    let assignments = assignor.assign(group);
    let mut moves = 0;
    for (member, new) in group.members.iter_mut().zip(assignments) {
        moves += member.target.iter().filter(|(id, index)| !new.contains(*id, *index)).count();
        member.target = new;
    }
    moves
}

fn subscribes(group: &GroupSpec, member: &MemberSpec, id: Uuid) -> bool {
    group.subscriptions[member.subscription].contains(&(id.as_u128() as usize - 1))
}

fn assert_each_partition_has_one_subscriber(group: &GroupSpec) {
    let mut assigned = Vec::new();
    for member in &group.members {
        assert!(member.target.iter().all(|(id, _)| subscribes(group, member, id)));
        assigned.extend(member.target.iter());
    }
    assigned.sort_unstable();
    let wanted =
        |topic: &&TopicSpec| group.members.iter().any(|it| subscribes(group, it, topic.id));
    let topics = group.topics.iter().filter(wanted);
    let all = topics.flat_map(|topic| (0..topic.partitions).map(|index| (topic.id, index)));
    assert_eq!(assigned, all.collect::<Vec<_>>());
}

fn assert_no_move_helps(group: &GroupSpec) {
    let mut least = vec![usize::MAX; group.topics.len()];
    for member in &group.members {
        for topic in &group.subscriptions[member.subscription] {
            least[*topic] = least[*topic].min(member.target.len());
        }
    }
    for member in &group.members {
        for (id, _) in member.target.iter() {
            assert!(member.target.len() <= least[id.as_u128() as usize - 1] + 1);
        }
    }
}

/// Groups whose previous assignment has unknown topics and partitions, and partitions twice.
fn any_group() -> impl Strategy<Value = GroupSpec> {
    let member = (0..4_usize, vec((0..6_usize, -1..14), 0..20));
    (vec(0..12, 5), vec(btree_set(0..5_usize, 0..5), 4), vec(member, 0..9)).prop_map(
        |(partitions, subscriptions, members)| {
            let chosen: Vec<usize> = members.iter().map(|(it, _)| *it).collect();
            let subscriptions = subscriptions.into_iter().map(Vec::from_iter).collect();
            let mut group = group(&partitions, subscriptions, &chosen);
            for (member, (_, had)) in group.members.iter_mut().zip(members) {
                member.target = had.into_iter().map(|(it, index)| (topic_id(it), index)).collect();
            }
            group
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(848),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn uniform_is_complete_balanced_and_stable(mut group in any_group()) {
        reassign(Assignor::Uniform, &mut group);
        assert_each_partition_has_one_subscriber(&group);
        assert_no_move_helps(&group);
        assert_eq!(reassign(Assignor::Uniform, &mut group), 0);
    }

    #[test]
    fn uniform_moves_only_what_a_change_needs(partitions in vec(0..30, 3), size in 1..9_usize) {
        let mut group = group(&partitions, vec![vec![0, 1, 2]], &vec![0; size + 1]);
        let newcomer = group.members.pop().unwrap();
        reassign(Assignor::Uniform, &mut group);
        group.members.push(newcomer);
        let share = partitions.iter().sum::<i32>() as usize / (size + 1);
        assert_eq!(reassign(Assignor::Uniform, &mut group), share);
        group.members.remove(0);
        assert_eq!(reassign(Assignor::Uniform, &mut group), 0);
    }

    #[test]
    fn range_splits_each_topic_evenly_and_in_order(mut group in any_group()) {
        reassign(Assignor::Range, &mut group);
        assert_each_partition_has_one_subscriber(&group);
        for topic in &group.topics {
            let subscribers = group.members.iter().filter(|it| subscribes(&group, it, topic.id));
            let ranges: Vec<Vec<_>> = subscribers
                .map(|it| it.target.iter().filter(|(id, _)| *id == topic.id).collect())
                .collect();
            assert!(ranges.concat().is_sorted());
            assert!(ranges.is_sorted_by_key(|range| std::cmp::Reverse(range.len())));
            assert!(ranges.iter().all(|range| range.len() + 1 >= ranges[0].len()));
        }
    }
}

#[test]
fn range_gives_static_members_the_same_partitions_of_each_topic_after_a_restart() {
    let mut group = group(&[5, 5], vec![vec![0, 1]], &[0, 0, 0]);
    group.members[1].instance_id = Some("b".into());
    group.members[2].instance_id = Some("a".into());
    reassign(Assignor::Range, &mut group);
    let ranges = group.members.iter().map(|member| {
        Vec::from_iter(SortedSet::from_iter(member.target.by_topic().map(|(_, range)| range)))
    });
    assert_eq!(ranges.collect::<Vec<_>>(), [[vec![4]], [vec![2, 3]], [vec![0, 1]]]);
    group.members[1].id = "another".into();
    assert_eq!(reassign(Assignor::Range, &mut group), 0);
}

#[test]
fn uniform_balances_a_thousand_different_subscriptions() {
    let subscription = |member: usize| {
        Vec::from_iter(SortedSet::from_iter((0..8).map(|it| (member + it * (member / 100)) % 100)))
    };
    let members: Vec<usize> = (0..1000).collect();
    let mut group = group(&[100; 100], (0..1000).map(subscription).collect(), &members);
    let newcomer = group.members.pop().unwrap();
    reassign(Assignor::Uniform, &mut group);
    group.members.push(newcomer);
    // The newcomer gets ten, and each of those that gave one is refilled by way of a third member.
    assert!(reassign(Assignor::Uniform, &mut group) <= 30);
    assert!(group.members.iter().filter(|member| member.target.len() != 10).count() <= 2);
    assert_eq!(reassign(Assignor::Uniform, &mut group), 0);
    assert_each_partition_has_one_subscriber(&group);
    assert_no_move_helps(&group);
}

fn assign_in_history(assignor: Assignor, history: &Group) -> Vec<Target> {
    let partitions = Vec::from_iter(history.topics.iter().map(|(partitions, _)| *partitions));
    let mut subscriptions = IndexSet::new();
    let members = history.members.iter().map(|it| subscriptions.insert_full(it.topics.clone()).0);
    let members = Vec::from_iter(members);
    let mut group = group(&partitions, Vec::from_iter(subscriptions), &members);
    for (member, known) in group.members.iter_mut().zip(&history.members) {
        member.target = to_assignment(&known.target);
    }
    assignor.assign(&group).iter().map(to_target).collect()
}

#[test]
fn uniform_and_range_are_as_good_as_kafkas() {
    for (assignor, shape, kafka) in [
        (Assignor::Uniform, Shape::EqualSubscriptions, [828, 828, 14873, 5325, 0, 0]),
        (Assignor::Uniform, Shape::MixedSubscriptions, [2374, 2374, 10652, 5442, 0, 0]),
        (Assignor::Range, Shape::EqualSubscriptions, [2509, 2509, 0, 14945, 0, 0]),
        (Assignor::Range, Shape::MixedSubscriptions, [9413, 9413, 0, 9683, 0, 0]),
    ] {
        score(shape, 40, &mut |group| assign_in_history(assignor, group)).assert_within(kafka);
    }
}

#[test]
fn uniform_evens_out_members_that_share_no_topic() {
    let mut group = group(&[4, 2], vec![vec![0], vec![0, 1], vec![1]], &[0, 1, 2]);
    let had = [vec![(0, 0), (0, 1), (0, 2)], vec![(0, 3), (1, 0)], vec![(1, 1)]];
    for (member, had) in group.members.iter_mut().zip(had) {
        member.target = had.into_iter().map(|(topic, index)| (topic_id(topic), index)).collect();
    }
    assert_eq!(reassign(Assignor::Uniform, &mut group), 2);
    assert!(group.members.iter().all(|member| member.target.len() == 2));
}

#[test]
fn the_setting_takes_short_names_and_kafkas_classes() {
    let class = "org.apache.kafka.coordinator.group.assignor.RangeAssignor";
    let found = [class, "uniform", "com.example.Own"].map(Assignor::from_setting);
    assert_eq!(found, [Some(Assignor::Range), Some(Assignor::Uniform), None]);
    assert_eq!(Assignor::from_name(class), None);
}
