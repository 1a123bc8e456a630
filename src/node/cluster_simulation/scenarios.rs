//! Single events in a simulated cluster that is otherwise undisturbed.

use super::*;
use crate::coordinator::transaction::Cluster as _;

impl World {
    /// Three nodes with topics and without clients.
    fn idle() -> Self {
        let mut world = Self::new(0, Planted::Nothing);
        world.start_nodes();
        world.run(Duration::from_secs(1));
        world
    }

    /// Runs until something holds, which it must within so many milliseconds.
    #[track_caller]
    fn expect_within(&mut self, millis: u64, holds: impl Fn(&Self) -> bool) {
        let end = self.now + Duration::from_millis(millis);
        while !holds(self) {
            assert!(self.now < end, "not within {millis} ms");
            self.step();
        }
    }

    fn parts(&self, id: i32) -> Arc<BrokerParts> {
        self.hosts[id as usize - 1].process.as_ref().unwrap().parts.clone()
    }
}

#[test]
fn a_coordinator_gets_producer_ids_without_a_request() {
    World::idle().expect_within(200, |it| it.parts(1).producer_ids.new_producer_id().is_some());
}
