//! What an operator finds in the log: no warning for routine work, and one for a lasting cause.

use std::io;

use parking_lot::Mutex;
use tracing::level_filters::LevelFilter;
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, dispatcher};

use super::replicas::TOPIC;
use super::*;

const PARTITIONS: i32 = 6;

#[derive(Default)]
struct Lines(Mutex<Vec<String>>);

impl io::Write for &Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.lock().push(String::from_utf8_lossy(line).into_owned());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub fn warnings_of(work: impl FnOnce()) -> Vec<String> {
    let lines = Arc::<Lines>::default();
    // With only one subscriber, tracing lets the thread of another test decide which events exist.
    let _second = Dispatch::new(NoSubscriber::new());
    let format = tracing_subscriber::fmt().with_max_level(LevelFilter::WARN);
    dispatcher::with_default(&format.with_writer(Arc::clone(&lines)).finish().into(), work);
    std::mem::take(&mut lines.0.lock())
}

fn move_to(world: &mut World, replicas: [i32; 2]) {
    let moved = |partition| Reassignment {
        at: PartitionRef { topic: TOPIC.into(), partition },
        replicas: Some(replicas.map(BrokerId).to_vec()),
    };
    let wanted = (0..PARTITIONS).map(moved).collect();
    let active = world.controller();
    let controller = world.parts(active).controller.clone();
    let request = AlterReassignments { wanted, may_change_factor: true };
    world.on(active, async move { controller.submit(request).await }).unwrap();
    world.expect_within(10_000, |world| {
        (0..PARTITIONS).all(|partition| *world.copied(partition).replicas == replicas.map(BrokerId))
    });
    world.run(Duration::from_secs(1));
}

#[test]
fn routine_work_logs_no_warning() {
    let mut world = World::idle();
    world.create_copied(PARTITIONS, &[1, 2], 1);
    (0..PARTITIONS).for_each(|partition| world.fill_copied(partition, 10, 10));
    let warnings = warnings_of(|| {
        for replicas in [[1, 3], [2, 3], [2, 1], [3, 1]] {
            move_to(&mut world, replicas);
        }
        for id in 1..=NODES {
            world.host(id).stop();
            world.expect_within(15_000, |world| world.process(id).is_none());
            world.start(id);
            world.wait_until(World::check_health);
        }
        let active = world.controller();
        let controller = world.parts(active).controller.clone();
        let request = DeleteTopics(vec![TopicRef::Name(TOPIC.into())]);
        world.on(active, async move { controller.submit(request).await }).unwrap();
        world.run(Duration::from_secs(2));
    });
    assert_eq!(warnings, [""; 0]);
}

#[test]
fn a_broker_that_stops_without_a_quorum_says_so_once() {
    let mut world = World::idle();
    let id = world.standby();
    (1..=NODES).filter(|other| *other != id).for_each(|other| world.kill(other));
    let warnings = warnings_of(|| {
        world.run(Duration::from_secs(10));
        world.host(id).stop();
        world.expect_within(60_000, |world| world.process(id).is_none());
    });
    let count = warnings.iter().filter(|line| line.contains("BrokerLifecycleManager")).count();
    assert_eq!(count, 1, "{warnings:#?}");
}
