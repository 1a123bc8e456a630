//! The values of `ottla produce --allow`, each of which turns off one refusal.

use clap::ValueEnum;

/// Something that `ottla produce` refuses to do, unless the user says that it is meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Allow {
    Merge,
    SplitKeys,
    OldTimestamps,
    NewTimestamps,
    Duplicates,
    MixedSchemas,
    Inexact,
    Reversed,
    OddValues,
}

impl Allow {
    /// Returns the refusal, which names this flag after `reason`, unless `allowed` has the flag.
    pub fn require(self, allowed: &[Self], reason: &dyn Fn() -> String) -> Result<(), String> {
        match self.to_possible_value().filter(|_| !allowed.contains(&self)) {
            Some(value) => {
                Err(format!("{}. If you mean it, add --allow {}", reason(), value.get_name()))
            }
            None => Ok(()),
        }
    }

    /// Returns true if the refusal can occur only with `--json`.
    pub fn needs_json(self) -> bool {
        !matches!(self, Self::MixedSchemas | Self::OddValues)
    }
}
