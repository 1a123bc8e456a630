//! What goes wrong at random in a simulated cluster: processes are killed, stop, stand still and lose
//! their power; disks fill up; clocks are wrong or corrected; messages are late, connections break or
//! are closed, proxies restart, names do not resolve, and nodes are cut off in one or both directions.

use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::cluster::ClusterImage;
use ottla_system::sys::memory_disk::Fault;
use ottla_system::sys::random::Random;
use ottla_system::sys::tasks::simulated::{SlowDisk, simulate};
use ottla_system::testing::fuzz::pick;
use ottla_types::BrokerId;

use super::World;
use super::admin::throttle;
use super::deployment::Hazards;
use super::host::{Host, NODES, Process};
use super::network::{BROKER_PORT, CONTROLLER_PORT};

impl World {
    pub(super) fn disturb(&mut self) {
        let Hazards { surroundings, damage, outages, .. } = self.deployment.hazards;
        if damage || outages {
            self.note_healing();
        }
        if outages {
            self.back_up();
        }
        match if surroundings { self.random.below(24) } else { u64::MAX } {
            0 => self.disturb_proxies(),
            1 | 2 => self.skew_clock(),
            3..9 if damage && self.prepare_loss() => self.damage(),
            9..15 if outages && self.prepare_loss() => self.outage(),
            _ => self.disturb_process_or_network(),
        }
    }

    pub(super) fn disturb_process_or_network(&mut self) {
        let id = match self.random.below(4) {
            0 => self.controller(),
            _ => self.any_node(),
        };
        match self.random.below(27) {
            0..6 => self.repair_nodes(),
            6..10 => self.end(id),
            10 | 11 => {
                self.note(format!("{id} is asked to stop"));
                self.host(id).stop();
            }
            12 | 13 => {
                let until = self.now + self.up_to(15_000);
                self.note(format!("{id} stands still until {until:?}"));
                self.host(id).pause(until);
            }
            14..17 => self.cut(id),
            17 => {
                self.note("the network is bad");
                self.network.disturb(200, 50);
            }
            18 | 19 => self.network.disturb(5, 0),
            // The process ends by it, which the controller cannot tell from a power failure.
            20 | 21 if !self.loses_power => self.fill_disk(id),
            22 => {
                let until = self.now + self.up_to(15_000);
                let hosts = pick(&self.random, &[id..=id, self.deployment.ids()]).clone();
                self.note(format!("the names of {hosts:?} do not resolve until {until:?}"));
                self.network.fail_lookups(hosts, until);
            }
            23 => {
                self.note("idle connections are closed");
                self.network.close_idle(self.up_to(2000));
            }
            24 => (1..=NODES).for_each(|id| {
                self.spawn(throttle(id, self.connection_to(id), self.around.clone()));
            }),
            25 if !self.has_only_groups => self.abandon_transactions(),
            _ => self.set_clocks_forward(self.up_to(120_000)),
        }
    }

    /// Each step on any disk takes up to this time from now on.
    pub(super) fn set_disk_speed(&self, longest: Duration) {
        simulate(Some(SlowDisk { random: Random::from_seed(self.random.next_u64()), longest }));
    }

    pub(super) fn set_clocks_forward(&mut self, by: Duration) {
        self.note(format!("the clocks are set forward by {by:?}"));
        self.ahead += by;
        self.clients.clock.jump(by);
        self.hosts.iter().for_each(|host| host.set_clock_forward(by));
    }

    /// Sets the clock of a node that leads nothing days ahead or back. A leader's clock decides what
    /// expires, as in Kafka.
    fn skew_clock(&mut self) {
        let idle: Vec<_> = self.deployment.ids().filter(|id| !self.leads_anything(*id)).collect();
        if self.skewed.is_none() && !idle.is_empty() {
            let (id, days) = (*pick(&self.random, &idle), *pick(&self.random, &[-8, 2, 8, 400]));
            self.note(format!("the clock of {id} is {days} days ahead"));
            self.host(id).set_skew(days * 86_400_000);
            self.skewed = Some((id, self.now + self.up_to(30_000)));
        }
    }

    /// Corrects the wrong clock when its time is over, or before its node learns that it leads.
    pub(super) fn correct_clock(&mut self) {
        if let Some((id, until)) = self.skewed
            && (self.now >= until || self.leads_anything(id))
        {
            self.note(format!("the clock of {id} is right again"));
            self.host(id).set_skew(0);
            self.skewed = None;
        }
    }

    fn leads_anything(&self, id: i32) -> bool {
        let leads = |image: Arc<ClusterImage>| {
            let mut partitions = image.topics.values().flat_map(|topic| &topic.partitions);
            partitions.any(|partition| partition.leader == Some(BrokerId(id)))
        };
        let is_leader = |it: &Process| {
            it.parts.controller.is_active() || leads(it.parts.image.borrow().clone())
        };
        leads(self.brokers.image()) || self.process(id).is_some_and(is_leader)
    }

    /// The proxies of one node restart, or those of all.
    fn disturb_proxies(&self) {
        let (id, until) = (self.any_node(), self.now + self.up_to(5000));
        let ports = [&[BROKER_PORT][..], &[CONTROLLER_PORT], &[BROKER_PORT, CONTROLLER_PORT]];
        let ports = *pick(&self.random, &ports);
        for id in pick(&self.random, &[id..=id, self.deployment.ids()]).clone() {
            ports.iter().for_each(|port| self.restart_proxy(id, *port, until));
        }
    }

    pub(super) fn restart_proxy(&self, id: i32, port: u16, until: Duration) {
        self.note(format!("the proxy for port {port} of {id} is away until {until:?}"));
        self.network.restart_proxy(id, port, until);
    }

    /// Ends the faults of the network, of clocks, of space and of the store.
    pub(super) fn heal(&mut self) {
        self.network.heal();
        self.repair_store();
        self.little_room.iter_mut().for_each(|room| room.until = self.now);
        self.skewed = self.skewed.map(|(id, _)| (id, self.now));
    }

    /// All directories of a node fill up, or one of them.
    fn fill_disk(&mut self, id: i32) {
        let one = pick(&self.random, &self.deployment.node(id).log_dirs);
        let dir = if self.random.below(3) == 0 { "/".to_owned() } else { one.clone() };
        self.note(format!("{dir} of {id} fills up"));
        let fault = Fault::full(self.random.below(30)).under(dir);
        self.host(id).break_disk(fault);
    }

    /// Makes room on full disks, stops nodes that have given up a directory, and starts those that
    /// have ended.
    pub(super) fn repair_nodes(&mut self) {
        for id in self.deployment.ids() {
            self.host(id).disk.repair();
            let store = self.process(id).map(|process| &process.parts.log_store);
            if store.is_some_and(|store| store.online().count() < store.directories().len()) {
                self.host(id).stop();
            }
            self.start(id);
        }
        self.replace_voters();
    }

    pub(super) fn up_to(&self, millis: u64) -> Duration {
        Duration::from_millis(self.random.below(millis))
    }

    /// Cuts a node off, from another one or all, in one or both directions.
    pub(super) fn cut(&mut self, id: i32) {
        let until = self.now + self.up_to(15_000);
        let (from, to) = (self.random.below(3) > 0, self.random.below(3) > 0);
        let other = self.any_node();
        let is_alone = self.random.below(2) == 0;
        for other in
            (0..=self.hosts.len() as i32).filter(|it| *it != id && (is_alone || *it == other))
        {
            if from {
                self.network.cut(id, other, until);
            }
            if to {
                self.network.cut(other, id, until);
            }
        }
        let others = if is_alone { "all".to_owned() } else { other.to_string() };
        self.note(format!("{id} is cut off from {others} until {until:?} ({from}, {to})"));
    }

    pub(super) fn end(&mut self, id: i32) {
        if self.host(id).process.is_none() || self.loses_power && !self.may_lose_records(id) {
            return;
        }
        if self.loses_power {
            self.cut_power(id);
        } else {
            self.kill(id);
        }
    }

    /// The records of a node exist elsewhere, and the controller knows which nodes have them.
    fn may_lose_records(&self, id: i32) -> bool {
        let image = self.brokers.image();
        let is_known = |host: &Host| {
            let registration = image.broker(BrokerId(host.id));
            let incarnation = host.process.as_ref().map(|process| process.parts.incarnation_id);
            registration.map(|broker| broker.incarnation_id) == incarnation && incarnation.is_some()
        };
        let others = self.hosts[..NODES as usize].iter().filter(|host| host.id != id).all(is_known);
        let partitions = image.topics.iter().flat_map(|(_, topic)| topic.partitions.iter());
        others && {
            let mut all = partitions;
            all.all(|it| it.isr.iter().chain(&it.elr).any(|member| member.0 != id))
        }
    }
}
