//! Metrics about single clients: their use of quotas, and what they have pushed.
//!
//! Those of quotas have the names that the JMX exporter's example rules give to Kafka's.

use std::fmt;

use ottla_broker::BrokerParts;
use ottla_broker::telemetry::{ClientSeries, OWN_LABELS};
use ottla_security::quota::{QuotaKind, Usage};
use ottla_types::uuid_text;

use super::families::{Families, label};

/// Maximum number of users and client ids for each kind of quota. The busiest are shown.
const MAX_QUOTA_SERIES: usize = 1000;
/// Those with longer names are left out.
const MAX_NAME_BYTES: usize = 512;

/// The values of these metrics.
pub struct Clients {
    quotas: Vec<(QuotaKind, Usage)>,
    pushed: Vec<ClientSeries>,
    instances: usize,
    dropped: u64,
}

impl Clients {
    /// Collects the values.
    pub fn collect(parts: &BrokerParts) -> Self {
        let (now, mut quotas) = (parts.clock.monotonic(), Vec::new());
        for kind in QuotaKind::ALL {
            let usage =
                parts.quotas.of(kind).map(|it| it.usage(MAX_QUOTA_SERIES, MAX_NAME_BYTES, now));
            quotas.extend(usage.into_iter().flatten().map(|usage| (kind, usage)));
        }
        let mut instances = parts.telemetry.instances();
        let pushed = instances.values(now);
        Self { quotas, pushed, instances: instances.count(), dropped: instances.dropped() }
    }

    /// Writes them. A node without quotas and telemetry has none.
    pub fn encode(&self, families: &mut Families<'_>) -> fmt::Result {
        if !self.quotas.is_empty() {
            self.encode_quotas(families)?;
        }
        if self.instances > 0 || self.dropped > 0 {
            self.encode_pushed(families)?;
        }
        Ok(())
    }

    fn encode_quotas(&self, families: &mut Families<'_>) -> fmt::Result {
        use QuotaKind::{ControllerMutation, Fetch, Produce, Request};
        let mut gauge = |name: &str, help: &str, kinds: &[QuotaKind], value: fn(&Usage) -> f64| {
            let shown = self.quotas.iter().filter(|(kind, _)| kinds.contains(kind));
            let series = shown.map(|(kind, usage)| {
                let resource = label("resource", resource(*kind));
                (
                    [resource, label("user", &usage.user), label("clientId", &usage.client_id)],
                    value(usage),
                )
            });
            families.gauge(&format!("kafka_server_quota_{name}"), help, series)
        };
        gauge("byte_rate", "Recent bytes per second.", &[Produce, Fetch], |it| it.rate)?;
        gauge("request_time", "Recent use of a thread, in percent.", &[Request], |it| it.rate)?;
        let help = "Partitions recently created or deleted, per second.";
        gauge("mutation_rate", help, &[ControllerMutation], |it| it.rate)?;
        let help = "Partitions that can be created or deleted at once.";
        gauge("tokens", help, &[ControllerMutation], |it| it.tokens)?;
        let help = "Average of recent throttle times in milliseconds; 0 without any.";
        gauge("throttle_time", help, &QuotaKind::ALL, |it| it.throttle_time.as_secs_f64() * 1000.0)
    }

    fn encode_pushed(&self, families: &mut Families<'_>) -> fmt::Result {
        let help = "Clients that take part in telemetry.";
        families.single("ottla_client_instances", help, self.instances)?;
        let help = "Values that clients have pushed beyond a limit.";
        families.counter("ottla_client_dropped_values", help, [(Vec::new(), self.dropped)])?;
        let help = "The latest value that a client has pushed.";
        families.gauge("ottla_client_gauge", help, self.series(false))?;
        let help = "The sum of the increments that a client has pushed to this broker.";
        families.float_counter("ottla_client_counter", help, self.series(true))
    }

    fn series(&self, counters: bool) -> impl Iterator<Item = (Vec<(&str, String)>, f64)> {
        self.pushed.iter().flat_map(move |client| {
            let shown = client.series.iter().filter(move |(_, it)| it.is_counter == counters);
            shown.map(move |(key, reading)| {
                let (user, client_id) = (client.user.to_string(), client.client_id.to_string());
                let own = [key.name.clone(), user, client_id, uuid_text(client.instance)];
                let mut labels: Vec<(&str, String)> = OWN_LABELS.into_iter().zip(own).collect();
                labels
                    .extend(key.labels.iter().map(|(name, value)| (name.as_str(), value.clone())));
                (labels, reading.value)
            })
        })
    }
}

/// The type of Kafka's MBean.
fn resource(kind: QuotaKind) -> &'static str {
    match kind {
        QuotaKind::Produce => "Produce",
        QuotaKind::Fetch => "Fetch",
        QuotaKind::Request => "Request",
        QuotaKind::ControllerMutation => "ControllerMutation",
    }
}
