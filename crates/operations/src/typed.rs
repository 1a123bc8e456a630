//! Reads names as people type and paste them. `[P]`

use crate::plan::PlanError;

/// Removes the blanks and invisible characters that come with pasted text.
pub fn trimmed(text: &str) -> &str {
    text.trim_matches(|it: char| {
        it.is_whitespace() || matches!(it, '\u{200b}'..='\u{200f}' | '\u{feff}')
    })
}

/// Returns the name with which a user logs in. Like Kafka, the broker would also store a principal here.
pub(crate) fn user_name(text: &str) -> Result<&str, PlanError> {
    let reason = match trimmed(text) {
        "" => "A name cannot be blank.",
        name if name.starts_with("User:") => {
            "Enter the name with which the user logs in, without “User:”."
        }
        name => return Ok(name),
    };
    Err(PlanError::Invalid(reason.into()))
}
