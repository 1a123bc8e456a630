//! The node of `single_node.rs` on a disk with Windows' rules.
//!
//! A scanner holds any file for a moment. A backup holds some for longer than the broker waits. Jobs are
//! busy and overtake each other, and the process is killed between any two changes of the disk. The
//! power never fails, and the log directory must not either.
//!
//! `SEEDS=1000 cargo test --profile seeds --lib a_node_on_windows_keeps` runs that many seeds.

use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use ottla_protocol::messages::create_topics_response::CreateTopicsResponse;
use ottla_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use ottla_protocol::messages::metadata_response::MetadataResponse;
use ottla_system::sys::memory_disk::{Fault, Refusal, WindowsRules};
use ottla_system::sys::random::Random;
use ottla_system::sys::removal::Order;
use ottla_system::sys::tasks::simulated::delay_jobs;
use ottla_system::sys::windows_disk::is_unlinked;
use ottla_system::testing::fuzz::pick;

use super::World;
use super::brokers::places;
use super::copies::file_name;
use super::deployment::{Deployment, LONG_QUANTUM};
use super::planted::{Planted, expect_found};
use super::single_node::{Admin, NODE, SETTINGS};
use crate::connection::Connection;
use crate::excuses::each_seed;
use crate::model::RETENTION_MS;
use crate::workload::Workload;

const LIVES: usize = 3;
const SCANS_ONE_IN: u64 = 8;
const BACKUP: Duration = Duration::from_secs(3600);
const DELETE_RETENTION_MS: &str = "3000";

const BUSY_JOBS: &[(&str, &str)] = &[
    ("log.cleaner.delete.retention.ms", DELETE_RETENTION_MS),
    ("log.cleaner.backoff.ms", "500"),
    ("log.retention.check.interval.ms", "1000"),
    ("log.flush.offset.checkpoint.interval.ms", "1000"),
    ("log.flush.start.offset.checkpoint.interval.ms", "1000"),
    ("metadata.log.max.record.bytes.between.snapshots", "1000"),
    ("metadata.log.segment.ms", "2000"),
    ("metadata.max.retention.bytes", "1"),
];

fn deploy(seed: u64, planted: Planted) -> (World, WindowsRules) {
    let random = Random::from_seed(!seed);
    let delay = ("log.segment.delete.delay.ms", *pick(&random, &["0", "3000", "60000"]));
    let settings = [SETTINGS, BUSY_JOBS, &[delay]].concat();
    let mut world = World::deploy(seed, Deployment::with_one_controller(1, planted, &settings));
    let rules = WindowsRules::new(world.disk(NODE), random.clone());
    world.host(NODE).windows = Some(rules.clone());
    delay_jobs(random);
    (world, rules)
}

fn run(seed: u64, planted: Planted) -> World {
    let (mut world, rules) = deploy(seed, planted);
    // The rules for the process's own files must be enough to find that error.
    let has_other_programs = planted != Planted::ExpectsUnix;
    if has_other_programs {
        rules.start_scanner(SCANS_ONE_IN);
    }
    let delete_retention_ms = DELETE_RETENTION_MS.parse().unwrap();
    world.around.model.lock().workload =
        Workload::Compacting { frequent_keys: 2, delete_retention_ms };
    world.spawn_applications();
    for life in 1..=LIVES {
        world.begin_life();
        world.expect_no_unlinked_files();
        for has_backup in [false, has_other_programs] {
            world.run(Duration::from_secs(1) + world.up_to(2000));
            if has_backup {
                world.begin_backup(&rules);
            }
            world.delete_data();
        }
        world.note("no file is held");
        rules.pass(BACKUP);
        world.step_until("all partitions have their logs", |world| {
            world.expect_no_failure();
            let partitions = &world.process(NODE).unwrap().parts.partitions;
            places().all(|(kind, number)| partitions.get(kind.topic(), number).is_ok())
        });
        if life == LIVES {
            world.recover_node();
        }
        world.end_life_with_power();
    }
    world
}

impl World {
    fn delete_data(&mut self) {
        // One request seldom passes a whole segment.
        (0..3).for_each(|_| self.administer(Admin::delete_records));
        self.administer(Admin::recreate_topic);
        self.set_clocks_forward(self.up_to(RETENTION_MS as u64));
        self.run(Duration::from_secs(1) + self.up_to(2000));
        self.expect_no_failure();
        self.administer(Admin::check);
    }

    fn begin_backup(&mut self, rules: &WindowsRules) {
        for file in self.disk(NODE).files(Path::new("/data")) {
            if self.random.below(8) == 0 && !is_needed_to_go_on(&file) {
                self.note(format!("a backup holds {}", file.display()));
                rules.hold(&file, BACKUP);
            }
        }
    }

    fn end_life_with_power(&mut self) {
        if self.random.below(4) == 0 {
            self.note("the node is asked to stop");
            self.host(NODE).stop();
            self.step_until("the node stops", |world| world.process(NODE).is_none());
        } else {
            let fault = Fault { reads: false, ..Fault::stop(self.random.below(300)) };
            self.host(NODE).break_disk(fault);
            self.step_until("the last change is made", |world| {
                // A node that has failed makes no more changes, and its error says more than a timeout.
                world.expect_no_failure();
                world.hosts[0].has_disk_fault()
            });
        }
        self.kill(NODE);
        self.expect_no_failure();
        // The last responses arrive.
        self.run(2 * LONG_QUANTUM);
    }

    fn expect_no_unlinked_files(&self) {
        let mut files = self.disk(NODE).files(Path::new("/data"));
        files.retain(|file| is_unlinked(file_name(file)));
        // Those go with their folder.
        files.retain(|file| !file_name(file.parent().unwrap()).ends_with("-delete"));
        assert_eq!(files, Vec::<PathBuf>::new(), "the start has left files of a killed process");
    }
}

/// The node stops if it cannot open a segment of the metadata log, or write down an aborted transaction.
fn is_needed_to_go_on(file: &Path) -> bool {
    let name = file_name(file);
    let is_of_segment = name.ends_with(".log") || name.ends_with("index");
    name.ends_with(".txnindex") || is_of_segment && file.starts_with("/data/__cluster_metadata-0")
}

#[test]
fn a_node_on_windows_keeps_what_it_has_acknowledged() {
    let mut refusals =
        [Refusal::FolderInUse, Refusal::TargetInUse, Refusal::Held].map(|rule| (rule, 0));
    let mut removals = [
        (Order::TopicDeleted, "recreated-0", 0),
        (Order::Retention, ".log", 0),
        (Order::LogStart, ".log", 0),
        (Order::Replaced, ".log", 0),
        (Order::Replaced, ".checkpoint.deleted", 0),
    ];
    each_seed(1, |seed| {
        let rules = run(seed, Planted::Nothing).host(NODE).windows.take().unwrap();
        assert_eq!(rules.refusals(Refusal::InvalidName), 0);
        for (rule, count) in &mut refusals {
            *count += rules.refusals(*rule);
        }
        for (path, why) in rules.orders() {
            // Snapshots move the start of the metadata log, which says nothing about DeleteRecords.
            if why == Order::LogStart && path.starts_with("/data/__cluster_metadata-0") {
                continue;
            }
            for (order, suffix, count) in &mut removals {
                *count += u64::from(why == *order && file_name(&path).ends_with(*suffix));
            }
        }
    });
    println!("refused: {refusals:?}\nremoved: {removals:?}");
    assert!(refusals.iter().all(|(_, count)| *count > 0), "a rule has refused nothing");
    assert!(removals.iter().all(|(_, _, count)| *count > 0), "a job has removed nothing");
}

#[test]
fn a_node_that_expects_unix_fails_on_windows() {
    expect_found(&[(Planted::ExpectsUnix, 5)], &["os error"], run);
}

async fn create_topics(
    connection: &Connection,
    names: &[&str],
    validate_only: bool,
) -> CreateTopicsResponse {
    let topic = |name: &&str| CreatableTopic {
        name: (*name).to_owned().into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let topics = names.iter().map(topic).collect();
    let request =
        CreateTopicsRequest { topics, validate_only, timeout_ms: 5000, ..Default::default() };
    connection.call(7, &request).await.unwrap()
}

#[test]
fn a_topic_that_windows_cannot_have_is_refused_and_harms_no_other() {
    let (mut world, _) = deploy(0, Planted::Nothing);
    world.begin_life();
    let connection = world.connection_to(NODE);
    world.finish("topics are refused", async move {
        let invalid = ErrorCode::InvalidTopicException.code();
        for validate_only in [true, false] {
            let names = ["con.events", "con", "dot."];
            for topic in create_topics(&connection, &names, validate_only).await.topics {
                let is_refused = &*topic.name == "con.events";
                let reason = topic.error_message.unwrap_or_default();
                assert_eq!(topic.error_code, if is_refused { invalid } else { 0 });
                assert_eq!(reason.contains("Windows cannot have a folder"), is_refused);
            }
        }
        let topic = MetadataRequestTopic { name: Some("NUL.x".into()), ..Default::default() };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: true,
            ..Default::default()
        };
        let response: MetadataResponse = connection.call(12, &request).await.unwrap();
        assert_eq!(response.topics[0].error_code, invalid);
    });
    world.run(Duration::from_secs(1));
    let parts = &world.process(NODE).unwrap().parts;
    let image = parts.controller.image();
    assert!(["con", "dot."].iter().all(|name| parts.partitions.get(name, 0).is_ok()));
    assert!(["con.events", "NUL.x"].iter().all(|name| image.topic(name).is_none()));
}
