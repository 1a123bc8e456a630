//! Puts the outcome of `ottla copy` into words, or into JSON.

use ottla_formats::escape::{append_json, visible};
use ottla_formats::placement::CopyPlacement;
use ottla_formats::schemas::RegistryError;
use ottla_operations::change::counted;
use ottla_operations::copy::{CopyError, CopyOutcome};
use ottla_operations::write::RecordPlace;
use ottla_operations::write::{Choice, Problem, Refusal};
use serde_json::Value;

use super::Options;
use crate::json_output::object;
use crate::records::line_writer::sentence;
use crate::{Console, Failure};

pub(super) struct Report<'r> {
    pub options: &'r Options,
    /// The settings name a partitioner, so the plan has chosen no hash.
    pub has_partitioner: bool,
}

impl Report<'_> {
    /// Prints what was done. It fails if the copy has stopped early.
    pub fn print(
        &self,
        mut outcome: CopyOutcome,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let is_in_summary =
            |it: &&Choice| matches!(it, Choice::OriginalPartitions | Choice::TopicHash(_));
        for choice in outcome.choices.iter().filter(|it| !is_in_summary(it)) {
            console.note(&visible(&choice.to_string()));
        }
        if let Some(outage) = &outcome.outage {
            console.note(outage);
        }
        if outcome.lacks_source_configs {
            console.note("The new topic has the broker's defaults, because the source's configs cannot be read.");
        }
        if outcome.unknown_ids > 0 {
            console.note(&format!(
                "In {}, bytes that begin like a schema id stay unchanged, because neither registry has that id.",
                counted(outcome.unknown_ids, "case")
            ));
        }
        let failure = outcome.error.take().map(|error| self.failure(error, &outcome));
        let mut text = Vec::new();
        match self.options.json {
            true => {
                let is_complete = failure.is_none() && !console.has_failed;
                append_json(&format!("{}\n", self.json(&outcome, is_complete)), &mut text);
            }
            // The message of the failure says what was done.
            false if failure.is_some() => {}
            false => text = format!("{}\n", visible(&self.summary(&outcome))).into(),
        }
        let printed = console.out.write_all(&text);
        failure.map_or_else(|| Ok(printed?), Err)
    }

    fn summary(&self, outcome: &CopyOutcome) -> String {
        let Options { source, target, dry_run, .. } = self.options;
        let verb = |done: &str, planned: &str| {
            if *dry_run { format!("Would {planned}") } else { done.into() }
        };
        let mut sentences = Vec::new();
        if let Some(count) = outcome.created_partitions {
            let partitions = counted(count.unsigned_abs().into(), "partition");
            sentences
                .push(format!("{} topic {target} with {partitions}.", verb("Created", "create")));
        }
        if outcome.registered_schemas > 0 {
            let schemas = counted(outcome.registered_schemas as u64, "schema");
            sentences.push(format!("{} {schemas}.", verb("Registered", "register")));
        }
        let ends = match outcome.created_partitions {
            Some(_) => String::new(),
            None => format!(" from {source} to {target}"),
        };
        let placed = match self.hash(outcome) {
            _ if outcome.choices.contains(&Choice::OriginalPartitions) => {
                ", with each dead letter in its original partition".into()
            }
            Some(client) => format!(", placed by {client}'s hash"),
            None => String::new(),
        };
        let records = counted(outcome.copied, "record");
        sentences.push(format!("{} {records}{ends}{placed}.", verb("Copied", "copy")));
        sentences.join(" ")
    }

    /// Returns the client whose hash has placed the keys.
    fn hash(&self, outcome: &CopyOutcome) -> Option<&'static str> {
        match outcome.placement {
            Some(CopyPlacement::Hashed(hash)) if !self.has_partitioner => Some(hash.client()),
            _ => None,
        }
    }

    /// Returns a sentence for each change, in the order in which they are made.
    fn steps(&self, outcome: &CopyOutcome) -> Vec<String> {
        let Options { source, target, .. } = self.options;
        let mut steps = Vec::new();
        if outcome.registered_schemas > 0 {
            let schemas = counted(outcome.registered_schemas as u64, "schema");
            steps.push(format!("Register {schemas}."));
        }
        if let Some(count) = outcome.created_partitions {
            let partitions = counted(count.unsigned_abs().into(), "partition");
            steps.push(format!("Create the topic {target} with {partitions}."));
        }
        let records = counted(outcome.copied, "record");
        steps.push(format!("Copy {records} from {source} to {target}."));
        steps
    }

    fn json(&self, outcome: &CopyOutcome, is_complete: bool) -> Value {
        object(vec![
            ("dry_run", self.options.dry_run.into()),
            ("steps", self.steps(outcome).into()),
            ("source", self.options.source.to_string().into()),
            ("target", self.options.target.to_string().into()),
            ("complete", is_complete.into()),
            ("records", outcome.copied.into()),
            ("created_partitions", outcome.created_partitions.into()),
            ("registered_schemas", outcome.registered_schemas.into()),
            ("hash", self.hash(outcome).map(str::to_lowercase).into()),
        ])
    }

    /// Says why a copy has stopped, and what it has left behind.
    fn failure(&self, error: CopyError, outcome: &CopyOutcome) -> Failure {
        let first_failed =
            outcome.failed.iter().min().filter(|_| matches!(error, CopyError::Target(_)));
        let mut sentences = vec![self.reason(error)];
        sentences.extend(
            first_failed
                .map(|place| format!("The first such record is at {}.", self.place(*place))),
        );
        if self.options.dry_run {
            sentences.push("Nothing was copied.".into());
            return Failure::Message(sentences.join(" "));
        }
        sentences.push(visible(&self.summary(outcome)));
        if let unconfirmed @ 1.. = outcome.sent - outcome.copied {
            sentences.push(format!(
                "The target has not confirmed {}.",
                counted(unconfirmed, "other record")
            ));
        }
        if outcome.sent > 0 {
            sentences.push(
                "A second run starts from the beginning, and writes these records again.".into(),
            );
        }
        Failure::Message(sentences.join(" "))
    }

    fn place(&self, RecordPlace { partition, offset }: RecordPlace) -> String {
        format!("offset {offset} of {}-{partition}", self.options.source)
    }

    /// Returns the sentences that say what is wrong, and how to get past it.
    pub fn reason(&self, error: CopyError) -> String {
        let Options { source, target, .. } = self.options;
        let text = match error {
            CopyError::SameTopic => format!(
                "The source and the target are the same topic, so {target} would have each record twice. \
                 If you mean it, add --allow same-topic"
            ),
            CopyError::Refused(place, Refusal { problem, reason }) => {
                let place = place.map_or_default(|it| format!("At {}: ", self.place(it)));
                format!("{place}{reason}. {}", self.way_out(problem))
            }
            CopyError::ProtectedSubject(subject) => format!(
                "The subject {subject} of the target lacks a schema of these records, which would become \
                 its latest version. If you mean it, add --allow new-versions"
            ),
            CopyError::ForeignId(part, id) => format!(
                "A {0} has the schema id {id}, which only the target's registry has, so it would be read \
                 with a wrong schema. To copy {0}s unchanged, add --raw {0}",
                part.name()
            ),
            CopyError::UnknownIds(part, id) => format!(
                "The {0}s begin like schema ids, such as {id}, but the source's registry has none of them. \
                 Check that it is the right registry. If the {0}s have no schema, add --raw {0}",
                part.name()
            ),
            CopyError::Registry(part, error) => {
                let advice = match error {
                    RegistryError::Refused { status: 409, .. } => {
                        "Lower the subject's compatibility level in the target".into()
                    }
                    _ => format!(
                        "Each cluster needs a registry: its broker's own (`ottla --schema-registry`), or \
                         the one in schema.registry.url. To copy {0}s unchanged, add --raw {0}",
                        part.name()
                    ),
                };
                let error = error.to_string();
                format!(
                    "Cannot copy the schema of a {}: {}. {advice}",
                    part.name(),
                    error.trim_end_matches('.')
                )
            }
            CopyError::Source(error) => format!("Cannot read {source}: {error}"),
            CopyError::Target(error) => format!("Cannot write to {target}: {error}"),
            CopyError::Interrupted => "The copy was interrupted".into(),
        };
        sentence(&format!("{}.", text.trim_end_matches(['.', ' '])))
    }

    fn way_out(&self, problem: Problem) -> String {
        let topic = &self.options.target.topic;
        match problem {
            Problem::Expired => format!("Add --current-time, or set retention.ms=-1 for {topic}"),
            Problem::TimestampOutOfRange => "Add --current-time".into(),
            Problem::KeyOrder => "Copy one partition after the other, with --partition".into(),
            Problem::CustomPartitioner | Problem::SplitKeys => {
                "Copy to a new topic, or name a hash with -X partitioner=, such as java".into()
            }
            Problem::MixedSchemas(part) | Problem::OtherSchema(part) => {
                format!("If you mean it, add --raw {}", part.name())
            }
            Problem::RegistryDown => "To copy without this check, add --raw key,value".into(),
            Problem::TooLarge => {
                "Raise that limit, or compress the records with --compression".into()
            }
            _ => String::new(),
        }
    }
}
