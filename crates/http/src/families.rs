//! Writes metrics in the text format of Prometheus. `[P]`

use std::fmt;

use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

/// The name and value of a label.
pub type Label = (&'static str, String);

pub fn label(name: &'static str, value: impl ToString) -> Label {
    (name, value.to_string())
}

/// The labels of a partition.
pub fn partition_labels(topic: &str, partition: i32) -> [Label; 2] {
    [label("topic", topic), label("partition", partition)]
}

/// The name and description of a metric, and its value for one series.
pub type Metric<T, V> = (&'static str, &'static str, fn(&T) -> V);

/// Writes metrics with all their series.
pub struct Families<'e>(pub DescriptorEncoder<'e>);

impl Families<'_> {
    /// A metric whose value can decrease.
    pub fn gauge<L: EncodeLabelSet>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (L, f64)>,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (labels, value) in series {
            ConstGauge::new(value).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }

    /// A metric without labels.
    pub fn single(&mut self, name: &str, help: &str, value: usize) -> fmt::Result {
        self.float(name, help, value as f64)
    }

    /// A metric without labels that is no count.
    pub fn float(&mut self, name: &str, help: &str, value: f64) -> fmt::Result {
        let metric = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
        ConstGauge::new(value).encode(metric)
    }

    /// Like [`Self::counter`], for values with fractions.
    pub fn float_counter<L: EncodeLabelSet>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (L, f64)>,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (labels, value) in series {
            ConstCounter::new(value).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }

    /// A metric that only increases; `_total` is appended to its name.
    pub fn counter(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (Vec<Label>, u64)>,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (labels, value) in series {
            ConstCounter::new(value).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}
