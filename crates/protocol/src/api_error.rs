//! The error that a response carries: a code and a message.

use crate::{ErrorCode, Str};

/// The longest string that every version of a response can encode, in bytes.
const MAX_MESSAGE_BYTES: usize = i16::MAX as usize;

/// Why a request, or one item of it, failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code}{}", .message.as_ref().map_or_default(|text| format!(": {text}")))]
pub struct ApiError {
    /// Kafka's error code.
    pub code: ErrorCode,
    /// The message; `None` if Kafka sends none.
    pub message: Option<String>,
}

impl ApiError {
    /// An error with a message. One that quotes long input is cut off, so that it can be encoded.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self::with_message(code, message.into())
    }

    /// Not generic, so that it is compiled once.
    fn with_message(code: ErrorCode, mut message: String) -> Self {
        message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
        Self { code, message: Some(message) }
    }

    /// Reads the fields of a response. A code that is not known counts as `UNKNOWN_SERVER_ERROR`.
    pub fn check(code: i16, message: Option<&str>) -> Result<(), Self> {
        match ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => Ok(()),
            code => Err(Self { code, message: message.map(str::to_owned) }),
        }
    }

    /// `error_code` and `error_message` of a response.
    pub fn to_fields(&self) -> (i16, Option<Str>) {
        (self.code.code(), self.message.as_deref().map(Str::from))
    }
}

impl From<ErrorCode> for ApiError {
    fn from(code: ErrorCode) -> Self {
        Self { code, message: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_message_is_cut_between_characters() {
        let error = ApiError::new(ErrorCode::GroupIdNotFound, "é".repeat(20_000));
        assert_eq!(error.message, Some("é".repeat(16_383)));
    }
}
