//! The options that select what an export takes. The folder stores them in `selection.json` for `--again`.
//!
//! They include no addresses and no credentials, so that the file can be shared.

use std::path::Path;

use clap::{Args, Command, FromArgMatches as _, value_parser};
use ottla_formats::folder::{SELECTION, in_file};
use serde::Serialize;
use serde_json::{Map, Value};

use super::plan::Extent;
use super::records::Extents;
use super::topics::Topics;
use crate::Failure;
use crate::records::consume::{MAX_LAST, time};
use crate::text_file::read_text;
use crate::topics::names::TopicPattern;

// The options that select what an export takes. In `selection.json`, each field has the name of its
// option. This is no doc comment, because clap would show one in the command's help.
#[derive(Clone, Debug, Args, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Selection {
    /// Export only this topic; may be repeated.
    #[arg(short, long, value_name = "NAME")]
    pub topic: Vec<String>,
    /// Export only topics whose whole name matches, plus any named with --topic; may be repeated.
    #[arg(long, value_name = "REGEX")]
    pub include: Vec<String>,
    /// Skip topics whose whole name matches.
    #[arg(long, value_name = "REGEX")]
    pub exclude: Option<String>,
    /// Export the last N records of each partition.
    #[arg(long, group = "records", value_name = "N", value_parser = value_parser!(u32).range(..=MAX_LAST))]
    last: Option<u32>,
    /// Export the records since this time: 10m, 2h30m or 7d ago, 2026-01-31T12:00Z, or milliseconds
    /// since 1970.
    #[arg(long, group = "records", value_name = "TIME", value_parser = time_as_written)]
    since: Option<String>,
    /// Export all records.
    #[arg(long, group = "records")]
    all_records: bool,
    /// Export records only from topics whose whole name matches.
    #[arg(long, value_name = "REGEX", requires = "records")]
    records_of: Option<String>,
    /// Export all records of topics whose whole name matches, regardless of --last and --since; may
    /// be repeated.
    #[arg(long, value_name = "REGEX")]
    all_records_of: Vec<String>,
    /// Export the committed offsets of all consumer groups.
    #[arg(long)]
    pub groups: bool,
    /// Export the committed offsets of this group; may be repeated.
    #[arg(short, long, value_name = "NAME", conflicts_with = "groups")]
    pub group: Vec<String>,
    /// Decode keys and values that have a schema to JSON, so that you can read and edit them. Binary
    /// data that cannot be decoded needs --partial.
    #[arg(long, conflicts_with = "no_schemas")]
    pub decode: bool,
    /// Do not export schemas, even if a schema registry is configured or the records have schema ids.
    #[arg(long)]
    pub no_schemas: bool,
}

/// Checks a time but keeps its text, so that `2d` means two days before each repeated export.
fn time_as_written(text: &str) -> Result<String, String> {
    time(text).map(|_| text.to_owned())
}

impl Selection {
    /// Reads the selection of the folder's last export.
    pub fn remembered(folder: &Path) -> Result<Self, Failure> {
        let path = &folder.join(SELECTION);
        if !path.exists() {
            let reason = "it does not exist, so --again has nothing to repeat. Export once with the options.";
            return Err(Failure::Message(in_file(path, reason)));
        }
        Self::parse(&read_text(path)?).map_err(|reason| Failure::Message(in_file(path, reason)))
    }

    /// Parses `selection.json` with the parser of the command line, so that both follow the same rules.
    fn parse(text: &str) -> Result<Self, String> {
        let fields = serde_json::from_str(text).map_err(|error| error.to_string())?;
        let command = Command::new("export").no_binary_name(true).disable_help_flag(true);
        let matches = Self::augment_args(command).try_get_matches_from(words(&fields));
        matches.and_then(|it| Self::from_arg_matches(&it)).map_err(|error| {
            let text = error.to_string();
            let reason = text.split("\n\n").next().unwrap_or_default();
            reason.trim_start_matches("error: ").to_owned()
        })
    }

    /// Returns the options that are set, by name.
    fn fields(&self) -> Map<String, Value> {
        let Ok(Value::Object(mut fields)) = serde_json::to_value(self) else { return Map::new() };
        fields.retain(|_, value| match value {
            Value::Null | Value::Bool(false) => false,
            Value::Array(items) => !items.is_empty(),
            _ => true,
        });
        fields
    }

    /// Returns the contents of `selection.json`.
    pub fn to_file(&self) -> String {
        format!("{:#}\n", Value::Object(self.fields()))
    }

    /// Returns the options as a user would type them, for use in a message.
    pub fn to_options(&self) -> String {
        let quoted = |word: String| match word.split_once('=') {
            Some((name, value)) if value.contains(|it: char| !it.is_alphanumeric()) => {
                format!("{name} '{value}'")
            }
            _ => word.replacen('=', " ", 1),
        };
        match Vec::from_iter(words(&self.fields()).into_iter().map(quoted)).as_slice() {
            [] => "no options".to_owned(),
            options => options.join(" "),
        }
    }

    /// Refuses options that could have no effect.
    pub fn refuse_ignored(&self) -> Result<(), Failure> {
        let has_records = self.last.is_some()
            || self.since.is_some()
            || self.all_records
            || !self.all_records_of.is_empty();
        let reason = if self.decode && !has_records {
            "--decode needs records: add --last, --since, --all-records or --all-records-of"
        } else if self.exclude.is_some() && !self.topic.is_empty() && self.include.is_empty() {
            "--exclude has no effect on the topics that --topic names; remove one of them"
        } else {
            return Ok(());
        };
        Err(Failure::Usage(reason.into()))
    }

    /// Returns true if an option names this topic exactly, and not just by a pattern.
    pub fn names_topic(&self, name: &str) -> bool {
        let mut given = self.topic.iter().chain(&self.records_of).chain(&self.all_records_of);
        given.any(|it| it == name)
    }

    /// Returns true if the offsets of any group are selected.
    pub fn has_groups(&self) -> bool {
        self.groups || !self.group.is_empty()
    }

    /// Returns which records to export from each topic. Topics that are exported without records are omitted.
    pub fn extents(&self, topics: &Topics) -> Result<Extents, Failure> {
        let since = self.since.as_deref().map(time).transpose().map_err(Failure::message)?;
        let usual = self.last.map(Extent::Last).or_else(|| since.map(Extent::Since));
        let usual = usual.or_else(|| self.all_records.then_some(Extent::All));
        let mut chosen = Extents::new();
        // Each rule is an optional pattern with an extent, and a later rule overrides an earlier one.
        let mut rules = Vec::new();
        if let Some(extent) = usual {
            rules.push((self.records_of.as_ref(), extent));
        }
        rules.extend(self.all_records_of.iter().map(|text| (Some(text), Extent::All)));
        for (text, extent) in rules {
            let existing = topics.ids.keys().map(String::as_str);
            let pattern = text.map(|it| TopicPattern::new(it)).transpose()?;
            let pattern = pattern.map(|it| it.among(existing));
            let names = topics
                .partitions
                .keys()
                .filter(|name| pattern.as_ref().is_none_or(|it| it.is_match(name)));
            if let (Some(text), None) = (text, names.clone().next()) {
                return Err(Failure::Message(format!("No topic matches {text}.")));
            }
            chosen.extend(names.map(|name| (name.clone(), extent)));
        }
        Ok(chosen)
    }
}

/// Turns the fields of `selection.json` into command-line arguments.
fn words(fields: &Map<String, Value>) -> Vec<String> {
    let mut words = Vec::new();
    for (name, value) in fields {
        for item in value.as_array().map_or_else(|| std::slice::from_ref(value), Vec::as_slice) {
            match item {
                Value::Null | Value::Bool(false) => {}
                Value::Bool(true) => words.push(format!("--{name}")),
                Value::String(text) => words.push(format!("--{name}={text}")),
                other => words.push(format!("--{name}={other}")),
            }
        }
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_gives_the_same_options_back() {
        let text = r#"{"since": "2d", "topic": ["a", "-b"], "exclude": "x=y|z", "groups": true}"#;
        let options =
            Selection::parse(&Selection::parse(text).unwrap().to_file()).unwrap().to_options();
        for part in ["--since 2d", "--topic a --topic '-b'", "--exclude 'x=y|z'", "--groups"] {
            assert!(options.contains(part), "{options}");
        }
    }

    #[test]
    fn the_file_cannot_say_more_than_a_selection() {
        for (text, reason) in [
            (r#"{"bootstrap-server": "other:9092"}"#, "--bootstrap-server"),
            (r#"{"last": 1, "all-records": true}"#, "cannot be used with"),
            (r#"{"since": "yesterday noon"}"#, "--since"),
            ("[]", "line 1"),
        ] {
            let error = Selection::parse(text).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }
}
