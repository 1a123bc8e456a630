//! Failures on demand, which came with commit 6d301f9.

use std::fmt::Debug;
use std::net::SocketAddr;
use std::time::Duration;

use ottla::Broker;
use ottla::faults::{
    Effect, FaultError, Faults, PartitionOffsets, RecentRequest, Rule, RuleStatus,
};

use crate::has_type;

fn _rules(faults: &Faults) {
    has_type::<fn(&Broker) -> Result<Faults, FaultError>>(Broker::faults);
    let rule = Rule::new("Produce", Effect::error("NOT_ENOUGH_REPLICAS")).topic("t").partition(0);
    let rule = rule.group("g").transactional_id("x").client_id("c").times(1).probability(0.5, 1);
    has_type::<Result<u64, FaultError>>(faults.add_rule(rule));
    has_type::<Vec<RuleStatus>>(faults.rules());
    has_type::<[Result<RuleStatus, FaultError>; 2]>([faults.rule(1), faults.remove_rule(1)]);
    has_type::<Result<u64, FaultError>>(faults.hits(1));
    has_type::<[Vec<RecentRequest>; 2]>([faults.requests(), faults.requests_after(1)]);
    has_type::<[fn(&Faults); 2]>([Faults::clear_rules, Faults::clear_requests]);
    let effects = [Effect::Error(String::new()), Effect::Delay(Duration::ZERO)];
    has_type((effects, Effect::Disconnect, Effect::LoseResponse));
    implements!(Faults: Clone + Debug + Send + Sync);
    implements!(Rule: Clone + Debug + PartialEq);
    implements!(Effect: Clone + Debug + Eq);
}

fn _later_rules() -> Rule {
    has_type(Effect::ErrorAfter(String::new()));
    Rule::new("all", Effect::error_after("REQUEST_TIMED_OUT")).node(1).skip(1)
}

async fn _actions(faults: &Faults) -> Result<(), FaultError> {
    faults.rebalance("g").await?;
    has_type::<Vec<String>>(faults.expire_member("g", Some("m")).await?);
    faults.time_out_transaction("x").await?;
    has_type::<Vec<PartitionOffsets>>(faults.run_retention(Some("t")).await?);
    has_type::<Vec<PartitionOffsets>>(faults.run_compaction(Some("t")).await?);
    has_type::<i32>(faults.move_leader("t", 0, Some(1)).await?);
    faults.reset_keeping_topics().await?;
    faults.reset().await
}

fn _results(status: RuleStatus, offsets: PartitionOffsets, request: RecentRequest) {
    has_type::<(u64, Rule, u64)>((status.id, status.rule, status.hits));
    let PartitionOffsets { topic, partition, start_offset, end_offset, .. } = offsets;
    has_type::<(String, i32, i64, i64)>((topic, partition, start_offset, end_offset));
    let RecentRequest { id, time_ms, client_id, address, api, version, .. } = request;
    has_type::<(u64, i64, String, SocketAddr)>((id, time_ms, client_id, address));
    has_type::<(&'static str, i16, Vec<String>)>((api, version, request.topics));
    has_type::<(Option<String>, Option<&'static str>)>((request.group, request.error));
    has_type::<(Duration, Option<u64>, bool)>((request.duration, request.rule, request.responded));
    let with_text = [FaultError::Invalid, FaultError::NotFound, FaultError::Conflict];
    has_type::<[fn(String) -> FaultError; 3]>(with_text);
    has_type([FaultError::Disabled, FaultError::Unavailable(String::new())]);
    has_type(FaultError::OtherNode { node: 1, message: String::new() });
    implements!(RuleStatus: Clone + Debug + PartialEq);
    implements!(PartitionOffsets: Clone + Debug + Eq + serde::Serialize);
    implements!(RecentRequest: Clone + Debug + Eq);
    implements!(FaultError: Clone + Eq + std::error::Error + Send + Sync);
}
