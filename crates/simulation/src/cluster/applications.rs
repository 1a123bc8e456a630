//! The applications that use a simulated cluster. They can be stopped and started again.

use std::sync::Arc;

use ottla_coordinator::GROUP_TOPIC;
use ottla_coordinator::transaction::TRANSACTION_TOPIC;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::World;
use super::brokers::{change_topics, check_always, move_replicas, places};
use crate::clients::{Member, Producer, Surroundings, consume, produce};
use crate::transactions::{TransactionalProducer, abandon, transact};

pub struct Applications {
    pub producers: Vec<Arc<Mutex<Producer>>>,
    pub members: Vec<Arc<Mutex<Member>>>,
    pub transactional: Vec<Arc<Mutex<TransactionalProducer>>>,
    tasks: Mutex<JoinSet<()>>,
}

impl Applications {
    pub fn new() -> Self {
        fn several<T>(count: usize, new: fn(usize) -> T) -> Vec<Arc<Mutex<T>>> {
            (0..count).map(|number| Arc::new(Mutex::new(new(number)))).collect()
        }
        Self {
            producers: several(3, Producer::new),
            members: several(3, Member::new),
            transactional: several(2, TransactionalProducer::new),
            tasks: Mutex::default(),
        }
    }

    /// Ends all applications without a word to the brokers.
    pub fn stop(&self, around: &Surroundings) {
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        while let Some(ended) = tasks.try_join_next() {
            ended.expect("a client has panicked");
        }
        for producer in &self.transactional {
            producer.lock().restart(&mut around.model.lock());
        }
    }
}

impl World {
    pub(super) fn spawn(&self, client: impl Future<Output = ()> + Send + 'static) {
        self.applications.tasks.lock().spawn_on(client, self.clients.runtime.handle());
    }

    pub(super) fn spawn_producers(&self) {
        for producer in &self.applications.producers {
            self.spawn(produce(producer.clone(), self.connection(), self.around.clone()));
        }
    }

    /// Reassigns these partitions and elects their leaders, again and again.
    pub(super) fn spawn_moves(&self, moved: Vec<(&'static str, i32)>) {
        // The model promises to survive a loss only with three replicas.
        let hazards = self.deployment.hazards;
        let removes = hazards.beyond_model || !hazards.destroy_copies();
        self.spawn(move_replicas(moved, removes, self.connection(), self.around.clone()));
    }

    /// Producers with and without transactions, and the members of a group.
    pub(super) fn spawn_applications(&self) {
        let Applications { members, transactional, .. } = &self.applications;
        let (connection, around) = (|| self.connection(), || self.around.clone());
        self.spawn_producers();
        for member in members {
            self.spawn(consume(member.clone(), connection(), around()));
        }
        for producer in transactional {
            let connection = self.connection_of(&producer.lock().name());
            self.spawn(transact(producer.clone(), connection, around()));
        }
    }

    /// The applications, and clients that check records, change topics and move replicas.
    pub(super) fn spawn_clients(&self) {
        let (connection, around) = (|| self.connection(), || self.around.clone());
        self.spawn_applications();
        self.spawn(check_always(self.applications.transactional.clone(), connection(), around()));
        let (topics, brokers) = (self.topics.clone(), self.brokers.clone());
        self.spawn(change_topics(connection(), around(), topics, brokers));
        let moved = places().map(|(kind, number)| (kind.topic(), number));
        let moved = moved.chain([(GROUP_TOPIC, 0), (TRANSACTION_TOPIC, 0)]).collect();
        self.spawn_moves(moved);
    }

    /// Many instances of an application begin transactions and die. Long ids make the coordinator
    /// write as much as it would for hundreds.
    pub(super) fn abandon_transactions(&self) {
        self.note("transactions are abandoned");
        for number in 0..16 {
            let name = format!("abandoned-{number:-<1000}");
            let connection = self.connection_of(&name);
            self.spawn(abandon(name.into(), connection, self.around.clone()));
        }
    }
}
