//! The place in a record that an error is about. `[P]`

use std::fmt::Display;

use crate::{Budget, Result, SchemaError};

/// Puts a field or an index in front of an error's path, as in `/lines/0/price: expected a number`.
/// Paths are built only on the way out, so that valid records do not pay for them.
pub fn within(error: SchemaError, step: &dyn Display) -> SchemaError {
    let SchemaError::Invalid(message) = error else { return error };
    let separator = if message.starts_with('/') { "" } else { ": " };
    SchemaError::Invalid(format!("/{step:.100}{separator}{message}"))
}

/// Splits the result of trying one alternative. A limit ends the search; a mismatch is returned.
pub fn mismatch(result: Result<()>, budget: &mut Budget) -> Result<Option<String>> {
    match result {
        Ok(()) => Ok(None),
        Err(SchemaError::Invalid(message)) => budget.spend_on(&message).map(|()| Some(message)),
        Err(limit) => Err(limit),
    }
}
