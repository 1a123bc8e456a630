//! What a broker logs while many partitions wait because of damage.

use super::super::warnings::warnings_of;
use super::*;

const PARTITIONS: i32 = 22;

/// Node 1 knows of a damaged batch in each partition. Node 2 is stopped, and has no records.
fn damaged_on_the_leader() -> World {
    let mut world = World::idle();
    world.create_copied(PARTITIONS, &[1, 2], 1);
    world.stop_and_wait(2);
    world.run(Duration::from_secs(3));
    (0..PARTITIONS).for_each(|partition| world.fill_copied(partition, 3, 10));
    world.history.may_have_lost_records(1);
    for partition in 0..PARTITIONS {
        let segment = format!("/data/{TOPIC}-{partition}/{:020}.log", 0);
        world.disk(1).tamper(segment.as_ref(), |bytes| bytes[78 + 70] ^= 1);
        world.parts(1).partitions.get(TOPIC, partition).unwrap().check_around(Offset(1)).unwrap();
    }
    world
}

#[track_caller]
fn expect_few_lines_to_name_all(world: &mut World, text: &str) {
    let mut lines = warnings_of(|| world.run(Duration::from_secs(80)));
    lines.retain(|line| line.contains(text));
    assert_eq!(lines.len(), 3, "{:?}", lines.first());
    for partition in 0..PARTITIONS {
        let name = format!("{TOPIC}-{partition} ");
        assert!(lines.iter().any(|line| line.contains(&name)), "{name}: {lines:#?}");
    }
}

#[test]
fn a_blocked_follower_logs_one_line_for_all_partitions() {
    let mut world = damaged_on_the_leader();
    world.start(2);
    expect_few_lines_to_name_all(&mut world, "will fetch again");
}

#[test]
fn waiting_repairs_are_named_in_turn() {
    expect_few_lines_to_name_all(&mut damaged_on_the_leader(), "The repair of");
}
