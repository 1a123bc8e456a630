//! The differences between a folder and a cluster that a plan leaves, because no step can remove them. `[P]`

use std::fmt;

use serde::Serialize;

use super::topics::can_delete_records;

/// A difference that stays after all steps. `ottla apply --json` prints these fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "action")]
pub enum Difference {
    /// The topic has a config that its line lacks.
    #[serde(rename = "leave-config")]
    Config { topic: String, config: String, value: String },
    /// The topic may have such configs, but the user may not read them.
    #[serde(rename = "leave-unread-configs")]
    UnreadConfigs { topic: String },
    /// The cluster accepts a config of the topic's line, but does not store it.
    #[serde(rename = "leave-ignored-config")]
    IgnoredConfig { topic: String, config: String },
    /// The topic has had fewer records than its file has.
    #[serde(rename = "leave-records")]
    Records { topic: String, written: u64, records: u64 },
    /// The folder's latest schema is this version of the subject, which has these newer ones.
    #[serde(rename = "leave-versions")]
    Versions { subject: String, version: i32, newer: Vec<i32> },
}

impl Difference {
    /// Returns the name of the topic or subject.
    pub fn name(&self) -> &str {
        match self {
            Self::Config { topic, .. }
            | Self::UnreadConfigs { topic }
            | Self::IgnoredConfig { topic, .. }
            | Self::Records { topic, .. } => topic,
            Self::Versions { subject, .. } => subject,
        }
    }
}

/// Returns a name as the last argument of a shell command.
pub fn last_argument(name: &str) -> String {
    let dashes = if name.starts_with('-') { "-- " } else { "" };
    match name.chars().all(|it| it.is_ascii_alphanumeric() || "._-:/".contains(it)) {
        true => format!("{dashes}{name}"),
        false => format!("{dashes}'{}'", name.replace('\'', r"'\''")),
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let argument = last_argument(self.name());
        match self {
            Self::Config { topic, config, value } => {
                // The default that then applies is unknown, so this assumes the worst.
                let harm = match can_delete_records(config, None, "0") {
                    true => ", which may let the broker delete records",
                    false => "",
                };
                write!(
                    f,
                    "Topic {topic} has {config}={value}, which its line lacks. To remove it, run \
                     `ottla topics alter --delete-config {config} {argument}`{harm}"
                )
            }
            Self::UnreadConfigs { topic } => write!(
                f,
                "Topic {topic} may have configs that its line lacks. To compare them, you need \
                 the permission DescribeConfigs"
            ),
            Self::IgnoredConfig { topic, config } => write!(
                f,
                "Topic {topic} lacks {config}, because this cluster accepts that config and ignores it"
            ),
            Self::Records { topic, written, records } => write!(
                f,
                "Topic {topic} has had only {written} of the {records} records in its file. To \
                 replace its records with those, run `ottla topics delete {argument}` and apply \
                 the folder again"
            ),
            Self::Versions { subject, version, newer } => {
                let delete = |it| format!("`ottla schemas delete --version {it} {argument}`");
                write!(
                    f,
                    "The folder's schema is version {version} of {subject}, which is not the \
                     latest. To make it the latest, run {}",
                    Vec::from_iter(newer.iter().map(delete)).join(" and ")
                )
            }
        }
    }
}
