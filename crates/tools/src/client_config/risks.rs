//! Warns when a setting in a file changes the result of a command in a way that is easy to miss.
//!
//! `acks=1` or `auto.offset.reset=latest` may be right for the application that owns the file, but
//! someone who copies a topic with that file does not expect to lose records. The settings still
//! take effect. A setting that the user typed gets no warning.

use super::ClientConfig;
use super::property::Source;

/// A `Risk` is a kind of harm that settings can do. Each kind gets at most one warning.
pub struct Risk {
    /// This completes the sentence "SETTING in FILE makes this command …".
    consequence: &'static str,
    settings: &'static [RiskySetting],
}

struct RiskySetting {
    key: &'static str,
    /// The warning advises this value.
    safe_value: &'static str,
    /// This function gets the value in lower case.
    is_risky: fn(&str) -> bool,
}

/// These settings make a consumer start after the first record of a partition.
pub const SKIPPED_RECORDS: Risk = Risk {
    consequence: "skip records that are already in the topic",
    settings: &[RiskySetting {
        key: "auto.offset.reset",
        safe_value: "earliest",
        is_risky: |value| value == "latest" || value.starts_with("by_duration:"),
    }],
};

/// These settings make a consumer print records that a copy of the topic must not have.
pub const ABORTED_RECORDS: Risk = Risk {
    consequence: "print the records of aborted transactions",
    settings: &[RiskySetting {
        key: "isolation.level",
        safe_value: "read_committed",
        is_risky: |value| value == "read_uncommitted",
    }],
};

/// These settings keep a member of a group from committing.
pub const NO_COMMITS: Risk = Risk {
    consequence: "commit no offsets",
    settings: &[RiskySetting { key: "enable.auto.commit", safe_value: "true", is_risky: is_false }],
};

/// These settings give a producer weaker guarantees than the defaults do.
pub const WEAK_WRITES: Risk = Risk {
    consequence: "risk losing or duplicating records if a leader changes",
    settings: &[
        RiskySetting {
            key: "acks",
            safe_value: "all",
            is_risky: |value| matches!(value, "0" | "1"),
        },
        RiskySetting { key: "enable.idempotence", safe_value: "true", is_risky: is_false },
        RiskySetting {
            key: "retries",
            safe_value: "2147483647",
            is_risky: |value| value.parse().is_ok_and(|retries: i32| retries < i32::MAX),
        },
        RiskySetting {
            key: "delivery.timeout.ms",
            safe_value: "120000",
            is_risky: |value| matches!(value.parse(), Ok(1..120_000)),
        },
    ],
};

fn is_false(value: &str) -> bool {
    super::boolean(value) == Some(false)
}

impl ClientConfig {
    /// Adds a warning if a file has settings with this risk. Ottla's own commands call this.
    pub fn warn_of(&mut self, risk: &Risk) {
        self.warn_of_file(risk, Source::NamedFile, "-X");
        self.warn_of_file(risk, Source::VariableFile, "-X");
    }

    /// Does the same for Kafka's tools. A file on their command line was written for them, so only
    /// the file of `OTTLA_COMMAND_CONFIG` gets the warning.
    pub fn warn_of_inherited(&mut self, risk: &Risk) {
        self.warn_of_file(risk, Source::VariableFile, "--command-property");
    }

    fn warn_of_file(&mut self, risk: &Risk, source: Source, option: &str) {
        let mut found = Vec::new();
        let mut overrides = Vec::new();
        for RiskySetting { key, safe_value, is_risky } in risk.settings {
            if self.source(key) == source
                && let Some(value) = self.text(key)
                && is_risky(&value.to_ascii_lowercase())
            {
                found.push(format!("{key}={value}"));
                overrides.push(format!("{option} {key}={safe_value}"));
            }
        }
        if let (Some(file), Some((last, others))) = (source.file(), found.split_last()) {
            let (settings, verb) = match others {
                [] => (last.clone(), "makes"),
                _ => (format!("{} and {last}", others.join(", ")), "make"),
            };
            self.warnings.push(format!(
                "{settings} in {file} {verb} this command {}. To override the file, add {}.",
                risk.consequence,
                overrides.join(" ")
            ));
        }
    }

    /// Drops a file's `auto.offset.reset` if no record could be read with it. This is for a consumer
    /// without a group that stops at the current end of each partition.
    pub fn ignore_reset_to_end(&mut self) {
        const KEY: &str = "auto.offset.reset";
        if self.source(KEY) != Source::Command && matches!(self.text(KEY), Some("latest" | "none"))
        {
            self.properties.remove(KEY);
        }
    }
}
