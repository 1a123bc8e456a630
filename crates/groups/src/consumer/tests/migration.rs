//! Classic members, and the change of a group's protocol. `[P]`

use super::*;
use crate::consumer::migration::encode_assignment;
use crate::{ClassicMember, ClassicState};

/// A classic group in generation 5 whose member `x` has both partitions of `a`.
fn classic_group(shard: &Shard) -> ClassicState {
    let join = shard.classic_request("x", &["a"], &Assignment::default());
    let member = ClassicMember {
        id: join.member,
        instance_id: None,
        client: join.client,
        rebalance_timeout: join.rebalance_timeout,
        session_timeout: join.session_timeout,
        assignment: encode_assignment(&shard.topics, &shard.parse("a-0 a-1"), &join.protocols[0].1),
        protocols: join.protocols,
    };
    let (protocol_type, protocol) = (Some(join.protocol_type), Some("range".into()));
    ClassicState { generation: 5, protocol_type, protocol, members: vec![member] }
}

fn upgrade(shard: &mut Shard, classic: &ClassicState) -> Result<(), ErrorCode> {
    shard.decide(|group, context, out| {
        *group = ConsumerGroup::from_classic("g".into(), classic, context, out)?;
        Ok(())
    })
}

/// The classic `x` and the static `y` have a partition each in epoch 6.
fn mixed() -> Shard {
    let mut shard = Shard::new();
    let classic = classic_group(&shard);
    upgrade(&mut shard, &classic).unwrap();
    assert_eq!(shard.classic_heartbeat("x", 5), ErrorCode::None);
    assert_eq!(shard.beat(as_instance("i", join("y", &["a"]))), "6:");
    for (owned, generation, next) in
        [("a-0 a-1", 5, ErrorCode::RebalanceInProgress), ("a-0", 6, ErrorCode::None)]
    {
        assert_eq!(shard.classic_heartbeat("x", 5), ErrorCode::RebalanceInProgress);
        let request = shard.classic_request("x", &["a"], &shard.parse(owned));
        assert_eq!(shard.classic_join(&request), Ok(generation));
        assert_eq!(shard.classic_sync("x", generation), Ok(shard.parse("a-0")));
        assert_eq!(shard.classic_heartbeat("x", generation), next);
    }
    assert_eq!(shard.beat(at("y", 6)), "6: a-1");
    log::assert_kafka_can_load(&shard.log);
    shard
}

#[test]
fn the_group_is_classic_again_when_the_last_new_member_leaves() {
    let mut shard = mixed();
    shard.beat(at("y", -1));
    let Downgrade { state, rebalance } = shard.downgrade.take().unwrap();
    assert_eq!((state.generation, state.members.len(), rebalance), (6, 1, true));
    assert_eq!(shard.decode(&state.members[0].assignment), shard.parse("a-0"));
}

#[test]
fn an_upgrade_right_after_a_downgrade_hands_out_nothing_that_is_still_owned() {
    let mut shard = Shard::new();
    let classic = classic_group(&shard);
    upgrade(&mut shard, &classic).unwrap();
    // `x` learns of none of this, and keeps both partitions.
    assert_eq!(shard.beat(join("y", &["a"])), "6:");
    shard.beat(at("y", -1));
    let Downgrade { state, .. } = shard.downgrade.take().unwrap();
    upgrade(&mut shard, &state).unwrap();
    assert_eq!(shard.beat(join("z", &["a"])), "7:");
    let request = shard.classic_request("x", &["a"], &Assignment::default());
    assert_eq!(shard.classic_join(&request), Ok(7));
    assert_eq!(shard.beat(at("z", 7)), "7: a-1");
}

#[test]
fn an_upgrade_during_a_cooperative_rebalance_hands_out_nothing_that_is_still_read() {
    let mut shard = Shard::new();
    let mut classic = classic_group(&shard);
    // An interrupted rebalance has cleared the assignment.
    classic.members[0].assignment = Bytes::new();
    classic.members[0].protocols =
        shard.classic_request("x", &["a"], &shard.parse("a-0 a-1")).protocols;
    upgrade(&mut shard, &classic).unwrap();
    assert_eq!(shard.beat(join("y", &["a"])), "6:");
    log::assert_kafka_can_load(&shard.log);
}

#[test]
fn an_upgrade_assigns_the_partitions_that_have_no_member() {
    let mut shard = Shard::new();
    let mut classic = classic_group(&shard);
    let member = &mut classic.members[0];
    member.assignment =
        encode_assignment(&shard.topics, &shard.parse("a-0"), &member.protocols[0].1);
    upgrade(&mut shard, &classic).unwrap();
    assert_eq!(shard.classic_heartbeat("x", 5), ErrorCode::RebalanceInProgress);
    let request = shard.classic_request("x", &["a"], &shard.parse("a-0"));
    assert_eq!(shard.classic_join(&request), Ok(6));
    assert_eq!(shard.classic_sync("x", 6), Ok(shard.parse("a-0 a-1")));
}

#[test]
fn a_static_member_that_returns_to_the_classic_protocol_keeps_its_partitions() {
    let mut shard = mixed();
    let request = shard.classic_request("z", &["a"], &Assignment::default());
    let request = ClassicJoin { is_new: true, instance_id: Some("i".into()), ..request };
    assert_eq!(shard.classic_join(&request), Ok(6));
    let Downgrade { state, rebalance } = shard.downgrade.take().unwrap();
    assert_eq!((&*state.members[1].id, rebalance), ("z", false));
    assert_eq!(shard.decode(&state.members[1].assignment), shard.parse("a-1"));
}

#[test]
fn without_a_downgrade_classic_members_take_over_the_partitions() {
    let mut shard = mixed();
    shard.settings.consumer.allows_downgrade = false;
    let leavers = [("", Some("i")), ("z", None), ("x", Some("i"))];
    let errors =
        shard.decide(|group, context, out| Ok(group.classic_leave(context, &leavers, out)));
    assert_eq!(
        errors,
        Ok(vec![ErrorCode::None, ErrorCode::UnknownMemberId, ErrorCode::FencedInstanceId])
    );
    assert_eq!(shard.classic_heartbeat("x", 6), ErrorCode::RebalanceInProgress);
    let request = shard.classic_request("x", &["a"], &shard.parse("a-0"));
    assert_eq!(shard.classic_join(&request), Ok(7));
    assert_eq!(shard.classic_sync("x", 7), Ok(shard.parse("a-0 a-1")));
}

#[test]
fn a_classic_member_must_join_and_sync_in_time() {
    for joins in [false, true] {
        let mut shard = mixed();
        shard.beat(join("z", &["b"]));
        assert_eq!(shard.classic_heartbeat("x", 6), ErrorCode::RebalanceInProgress);
        if joins {
            let request = shard.classic_request("x", &["a"], &shard.parse("a-0"));
            assert_eq!(shard.classic_join(&request), Ok(7));
        }
        shard.pass(REBALANCE_TIMEOUT);
        assert_eq!(shard.classic_heartbeat("x", 6), ErrorCode::UnknownMemberId);
    }
}

#[test]
fn a_classic_member_needs_a_common_protocol_that_can_be_read() {
    let mut shard = mixed();
    let request = shard.classic_request("z", &["a"], &Assignment::default());
    let subscription = request.protocols[0].1.clone();
    for request in [
        ClassicJoin { protocol_type: "connect".into(), ..request.clone() },
        ClassicJoin { protocols: vec![("other".into(), subscription.clone())], ..request.clone() },
        ClassicJoin {
            protocols: vec![("range".into(), subscription.slice(..5))],
            ..request.clone()
        },
    ] {
        assert_eq!(shard.classic_join(&request), Err(ErrorCode::InconsistentGroupProtocol));
    }
    let new = ClassicJoin { is_new: true, ..request };
    assert_eq!(shard.classic_join(&new), Err(ErrorCode::MemberIdRequired));
}

#[test]
fn a_group_whose_assignment_would_be_lost_is_not_upgraded() {
    let mut shard = Shard::new();
    let changes: [fn(&mut ClassicState); 4] = [
        |group| group.protocol_type = Some("connect".into()),
        |group| group.members[0].assignment = Bytes::from_static(b"\0\0\0\0\0\0\0\0\0\x01u"),
        |group| group.members[0].assignment = Bytes::from_static(b"\0"),
        |group| group.members.push(ClassicMember { id: "y".into(), ..group.members[0].clone() }),
    ];
    for change in changes {
        let mut classic = classic_group(&shard);
        change(&mut classic);
        assert_eq!(upgrade(&mut shard, &classic), Err(ErrorCode::GroupIdNotFound));
    }
}
