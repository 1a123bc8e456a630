//! The values of `ottla produce --allow`, and the way out that the commands name for each refusal.

use clap::ValueEnum;
use ottla_formats::schemas::Part;
use ottla_operations::write::{Problem, Refusal};

/// Something that `ottla produce` refuses to do, unless the user says that it is meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Allow {
    Merge,
    SplitKeys,
    OldTimestamps,
    Duplicates,
    MixedSchemas,
    Inexact,
    Reversed,
    OddValues,
}

impl Allow {
    /// Returns the refusal, which names this flag after `reason`, unless `allowed` has the flag.
    pub fn require(self, allowed: &[Self], reason: &dyn Fn() -> String) -> Result<(), String> {
        if allowed.contains(&self) { Ok(()) } else { Err(format!("{}. {}", reason(), self.hint())) }
    }

    fn hint(self) -> String {
        let value = self.to_possible_value();
        format!("If you mean it, add --allow {}", value.as_ref().map_or("", |it| it.get_name()))
    }

    /// Returns true if the refusal can occur only with `--json`.
    pub fn needs_json(self) -> bool {
        self != Self::OddValues
    }

    /// Returns the refusals of the write plan that this value turns off.
    pub fn problems(self) -> &'static [Problem] {
        match self {
            Self::Merge => &[Problem::MergedTopics],
            Self::OldTimestamps => {
                &[Problem::Expired, Problem::TimestampInSeconds, Problem::TimestampOutOfRange]
            }
            Self::Inexact => &[Problem::Inexact],
            Self::Reversed => &[Problem::Order, Problem::KeyOrder],
            Self::OddValues => &[Problem::NullText, Problem::OddValue],
            Self::SplitKeys | Self::Duplicates | Self::MixedSchemas => &[],
        }
    }
}

/// Returns the reason for a refusal, followed by the options of `ottla produce` that lead past it.
pub fn with_way_out(Refusal { problem, reason }: Refusal, topic: &str) -> String {
    let prefix = |part| if part == Part::Key { "--key-" } else { "--" };
    let way_out = match problem {
        Problem::Expired => {
            format!("`ottla topics alter {topic} --config retention.ms=-1` prevents that")
        }
        Problem::NullText => "--tombstone writes a real null".into(),
        Problem::NoKey => "Add --key or --key-separator".into(),
        Problem::KeyOrder => "`ottla consume --sort time` puts the records in order".into(),
        Problem::CustomPartitioner | Problem::UnreadKeys => {
            "Name its partition with --partition, or a hash with -X partitioner=, such as java"
                .into()
        }
        Problem::SplitKeys => format!(
            "Use a topic with as many partitions as the source, or let the keys decide with \
             --repartition. {}",
            Allow::SplitKeys.hint()
        ),
        Problem::MixedSchemas(part) => format!(
            "To encode it, add {}subject {}; to write it as it is, add --raw {}",
            prefix(part),
            part.subject(topic),
            part.name()
        ),
        Problem::UnknownSchema(part) => format!(
            "To encode it, add {}subject SUBJECT; to write it as it is, add --raw {}",
            prefix(part),
            part.name()
        ),
        Problem::ForeignId(part) => format!(
            "--schemas-from URL copies the schemas from the source's registry. If the ids are those \
             of this cluster's registry, add --raw {}",
            part.name()
        ),
        Problem::RegistryDown => "To write without a schema, add --raw key,value".into(),
        Problem::Misfit(part) | Problem::OtherSchema(part) => {
            format!("To write it as it is, add --raw {}", part.name())
        }
        Problem::AmbiguousType(part) => format!("{}message chooses one", prefix(part)),
        Problem::MissingPartition(partition) => format!(
            "`ottla topics alter {topic} --partitions {}` adds partitions, and --repartition lets \
             the key decide",
            partition.saturating_add(1)
        ),
        Problem::MissingTopic(Some(partition)) => format!(
            "Run `ottla topics create {topic} --partitions {}` first",
            partition.saturating_add(1)
        ),
        Problem::MissingTopic(None) => format!("Run `ottla topics create {topic}`"),
        _ => String::new(),
    };
    let allow = Allow::value_variants().iter().find(|it| it.problems().contains(&problem));
    let sentences = [reason, way_out].into_iter().chain(allow.map(|it| it.hint()));
    Vec::from_iter(sentences.filter(|it| !it.is_empty())).join(". ")
}
