//! A client setting, together with the place where the user gave it. `[P]`
//!
//! The place matters because a file is often an application's own. It was written for another
//! program, and perhaps for another registry, whereas an option was typed for this very command.

/// A `Property` is one `KEY=VALUE` from a file or from the command line.
#[derive(Clone)]
pub struct Property {
    /// The key is as the user wrote it, in Java's spelling or in librdkafka's.
    pub key: String,
    /// The value is not trimmed, and config providers have not been applied to it.
    pub value: String,
    /// The source decides which warnings the setting can get.
    pub source: Source,
}

/// A `Source` says where a setting comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The setting comes from an option such as `-X`, or is a default of the command itself.
    Command,
    /// The setting is in a file that an option such as `--command-config` names.
    NamedFile,
    /// The setting is in the file that `OTTLA_COMMAND_CONFIG` names.
    VariableFile,
}

impl Property {
    /// Returns a setting that does not come from a file.
    pub fn new(key: impl Into<String>, value: impl Into<String>) -> Self {
        Self { key: key.into(), value: value.into(), source: Source::Command }
    }

    /// Returns true if the commands treat this setting as absent.
    ///
    /// The variable usually names an application's file. If a command joined that application's
    /// group, a look at a topic would move the application's committed offsets.
    pub fn is_ignored(&self) -> bool {
        self.source == Source::VariableFile
            && matches!(self.key.as_str(), "group.id" | "group.instance.id")
    }
}

impl Source {
    /// Returns how messages refer to the file, or `None` if the source is not a file.
    pub fn file(self) -> Option<&'static str> {
        match self {
            Self::Command => None,
            Self::NamedFile => Some("the config file"),
            Self::VariableFile => Some("the file of OTTLA_COMMAND_CONFIG"),
        }
    }
}
