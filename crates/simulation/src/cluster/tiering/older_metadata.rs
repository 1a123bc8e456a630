//! All nodes get an older copy of the cluster's metadata, while their logs and the store stay.
//!
//! The cluster then forgets topics and settings that it has acknowledged, so the model of the clients
//! no longer holds, and this comes last in a seed. The rule of `orders.rs` does hold.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_storage::log::file_names::METADATA_LOG;
use ottla_system::sys::memory_disk::Snapshot;
use ottla_system::testing::fuzz::pick;

use super::super::brokers::{Brokers, create_topics, delete};
use super::super::invariants::History;
use super::super::network::CLIENTS;
use super::{SWITCH_OFF, World};
use crate::clients::Batch;
use crate::connection::Subject;
use crate::model::{Kind, Record};

impl World {
    /// An operator works with topics, and at some time puts the metadata of an earlier time back.
    pub(super) fn live_with_older_metadata(&mut self) {
        self.work_with_topics();
        let copies = self.copy_metadata();
        self.work_with_topics();
        self.restore_metadata(copies);
        self.work_with_topics();
        self.run_idle(Duration::from_secs(15));
        self.expect_no_failure();
    }

    fn work_with_topics(&mut self) {
        for _ in 0..self.random.below(8) {
            let kind = *pick(&self.random, &[Kind::Kept, Kind::Recreated]);
            if self.brokers.image().topic(kind.topic()).is_none() {
                self.create_topic(kind);
            }
            match self.random.below(8) {
                0 => self.delete_topic(kind),
                1 | 2 => self.set_topic(kind, SWITCH_OFF),
                3..7 => self.set_topic(kind, &self.draw_tiering()),
                _ => {}
            }
            self.fill(kind);
            self.run_idle(self.up_to(8000));
        }
    }

    pub(super) fn create_topic(&mut self, kind: Kind) {
        let (connection, replicas) = (self.connection(), self.deployment.replicas());
        self.finish("a topic is created", async move {
            create_topics(connection, &[kind], replicas).await;
        });
    }

    pub(super) fn delete_topic(&mut self, kind: Kind) {
        let (connection, brokers) = (self.connection(), self.brokers.clone());
        self.finish("a topic is deleted", async move {
            while brokers.image().topic(kind.topic()).is_some() {
                delete(&connection, kind.topic()).await;
            }
        });
    }

    pub(super) fn set_topic(&mut self, kind: Kind, settings: &str) {
        self.finish("a topic is changed", self.alter_topic(kind, settings.to_owned()));
    }

    /// Sends some segments of records to the first partition. The model knows nothing of them.
    pub(super) fn fill(&mut self, kind: Kind) {
        let (connection, place) = (self.connection(), (kind, 0));
        self.finish("records are sent", async move {
            let timestamp = connection.clock.wall().0;
            let record = Record { key: "k".repeat(400), timestamp, ..Record::default() };
            let batch =
                Batch { place, sequence: -1, records: vec![record], transactional_id: None };
            for _ in 0..5 {
                let request = batch.request((-1, -1));
                let _: Option<ProduceResponse> =
                    connection.call_about(Subject::Partition(place), 9, &request).await;
            }
        });
    }

    pub(super) fn copy_metadata(&self) -> Vec<Snapshot> {
        self.note("the metadata of all nodes are copied");
        self.deployment.ids().map(|id| self.disk(id).snapshot()).collect()
    }

    pub(super) fn restore_metadata(&mut self, copies: Vec<Snapshot>) {
        self.note("all nodes get the older metadata");
        for (id, copy) in self.deployment.ids().zip(copies) {
            self.kill(id);
            let folder = Path::new(&self.deployment.node(id).metadata_dir).join(METADATA_LOG);
            self.disk(id).restore(copy, &folder);
        }
        self.end_orders("");
        self.history = History::new(self.deployment.min_isr());
        let (network, replicas) = (self.network.of(CLIENTS), self.deployment.replicas());
        self.brokers =
            Arc::new(Brokers::new(network, replicas, self.random.clone(), self.flips.clone()));
        self.start_in_any_order();
        self.wait_until(Self::check_health);
    }
}
