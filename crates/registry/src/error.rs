//! The errors of the REST API. `[P]`

use ottla_schemas::SchemaError;

/// An `error_code`. Its first three digits are the HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    BadRequest = 400,
    NoRoute = 404,
    WrongMethod = 405,
    NoBody = 422,
    Internal = 500,
    Forbidden = 40301,
    NoSubject = 40401,
    NoVersion = 40402,
    NoSchema = 40403,
    SubjectDeleted = 40404,
    SubjectNotDeleted = 40405,
    VersionDeleted = 40406,
    VersionNotDeleted = 40407,
    NoConfig = 40408,
    NoMode = 40409,
    Incompatible = 40901,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    TooLarge = 42209,
    ContextNotEmpty = 42211,
    Store = 50001,
    Timeout = 50002,
}

impl Code {
    pub fn because(self, message: impl Into<String>) -> Error {
        Error { code: self, message: message.into() }
    }

    /// False if newer records cannot change this result.
    pub fn depends_on_state(self) -> bool {
        self as u16 > 999
            && !matches!(self, Self::InvalidVersion | Self::InvalidLevel | Self::InvalidMode)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    pub code: Code,
    pub message: String,
}

impl From<SchemaError> for Error {
    fn from(error: SchemaError) -> Self {
        Code::InvalidSchema.because(format!("Invalid schema: {error}"))
    }
}
