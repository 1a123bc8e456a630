//! The last minutes of the whole cluster: the reports of all brokers, added up.

use ottla_diagnostics::charts::{Measure, Query, Report, STEP, TAG, Viewer};
use ottla_protocol::RawTaggedField;
use ottla_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use ottla_protocol::messages::describe_cluster_response::DescribeClusterResponse;
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use serde::Serialize;

use super::{Refusal, Source};

/// Brokers that have started together can differ by this many points.
const START_SPREAD: usize = 2;

#[derive(Serialize)]
pub struct History {
    #[serde(flatten)]
    report: Report,
    /// Seconds between two points.
    step: u64,
    /// The brokers that are not counted: they are down, or have no web UI.
    missing: Vec<i32>,
    /// The brokers that lack the earlier points, as after a restart.
    recent: Vec<i32>,
}

pub fn describe(source: &Source<'_>, mut query: Query) -> Result<History, Refusal> {
    // As for the metrics. Notices and hints are any text, which can name more than their subject.
    source.require(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME)?;
    for (kind, name) in [(ResourceType::Topic, &query.topic), (ResourceType::Group, &query.group)] {
        name.iter().try_for_each(|name| source.require(Operation::Describe, kind, name))?;
    }
    let user = source.user.principal().name.to_string();
    query.viewer = Some(Viewer { user, address: source.user.address.ip() });
    let (parts, query) = (&source.broker.parts, &query);
    let unknown_tagged_fields = vec![RawTaggedField { tag: TAG, data: super::json(query)?.into() }];
    let request = DescribeClusterRequest { unknown_tagged_fields, ..Default::default() };
    let others = source.image.unfenced_brokers().filter(|it| it.id != parts.node_id);
    let requests = others.map(|it| (it.id, request.clone())).collect();
    let responses = source.runtime.block_on(source.others.call(parts, &source.image, requests));
    let mut report = source.runtime.block_on(Report::of(parts, query));
    let mut counted = vec![(parts.node_id, points(&report))];
    for (id, DescribeClusterResponse { unknown_tagged_fields: fields, .. }) in responses {
        let field = fields.iter().find(|it| it.tag == TAG);
        let other = field.and_then(|it| serde_json::from_slice::<Report>(&it.data).ok());
        counted.extend(other.as_ref().filter(|it| it.has_history).map(|it| (id, points(it))));
        report.add(other.unwrap_or_default());
    }
    let may_see_group = |name: &str| source.allows(Operation::Describe, ResourceType::Group, name);
    report.flows.retain(|it| {
        source.image.topic(&it.topic).is_some()
            && source.may_describe_topic(&it.topic)
            && (it.measure == Measure::Writes || may_see_group(&it.name))
    });
    report.hints.retain(|it| {
        it.topic.as_deref().is_none_or(|name| source.may_describe_topic(name))
            && it.group.as_deref().is_none_or(may_see_group)
    });
    let missing = source.image.brokers.keys().filter(|id| counted.iter().all(|it| it.0 != **id));
    let missing = missing.map(|id| id.0).collect();
    let recent = counted.iter().filter(|it| it.1 + START_SPREAD < points(&report));
    let recent = recent.map(|(id, _)| id.0).collect();
    Ok(History { report, step: STEP.as_secs(), missing, recent })
}

fn points(report: &Report) -> usize {
    report.series.get(&Measure::Requests).map_or(0, Vec::len)
}
