//! A client setting, together with the place where the user gave it. `[P]`
//!
//! The place matters because a file is often an application's own. It was written for another
//! program, and perhaps for another registry, whereas an option was typed for this very command.

/// A `Property` is one `KEY=VALUE` from a file, a variable or the command line.
#[derive(Clone)]
pub struct Property {
    /// The key is as the user wrote it, in Java's spelling or in librdkafka's.
    pub key: String,
    /// The value is not trimmed, and config providers have not been applied to it.
    pub value: String,
    /// The source decides what happens if the command does not use the setting.
    pub source: Source,
}

/// A `Source` says where a setting comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The command itself has set it, or it is on the command line of one of Kafka's tools.
    Command,
    /// The setting follows `-X` in one of Ottla's own commands.
    Typed,
    /// The setting is in a file that an option such as `--command-config` names.
    NamedFile,
    /// The setting is in the file that `OTTLA_COMMAND_CONFIG` names.
    VariableFile,
    /// This address is the value of an option such as `--bootstrap-server`.
    Option,
    /// This address is the value of a variable such as `OTTLA_BOOTSTRAP_SERVER`.
    Variable,
    /// This address is used because nothing names another one.
    Default,
    /// A variable or its file has this address, but is meant for another cluster. It is not used.
    Withheld,
}

impl Property {
    /// Returns a setting that does not come from a file.
    pub fn new(key: impl Into<String>, value: impl Into<String>) -> Self {
        Self { key: key.into(), value: value.into(), source: Source::Command }
    }
}

impl Source {
    /// Returns how messages refer to the file, or `None` if the source is not a file.
    pub fn file(self) -> Option<&'static str> {
        match self {
            Self::NamedFile => Some("the config file"),
            Self::VariableFile => Some("the file of OTTLA_COMMAND_CONFIG"),
            _ => None,
        }
    }
}
