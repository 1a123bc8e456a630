//! Reads the fields of a query or a form.

use hyper::StatusCode;
use serde::de::DeserializeOwned;

use super::Refusal;

/// An error begins with "The field" and its name, which the page replaces with the field's label.
pub fn parsed<T: DeserializeOwned>(query: &str) -> Result<T, Refusal> {
    let fields = serde_urlencoded::Deserializer::new(form_urlencoded::parse(query.as_bytes()));
    serde_path_to_error::deserialize(fields).map_err(|error| {
        let (field, cause) = (error.path(), error.inner().to_string());
        if let Some(name) = cause.strip_prefix("missing field ") {
            return Refusal::missing(name.trim_matches('`'));
        }
        let reason = match &*cause {
            _ if field.iter().next().is_none() => format!("Invalid query: {cause}."),
            "invalid digit found in string" | "cannot parse integer from empty string" => {
                format!("The field {field} must be a whole number, written in digits.")
            }
            _ if cause.starts_with("number too ") => format!("The field {field} is out of range."),
            _ => format!("The field {field} is not valid: {cause}."),
        };
        Refusal::new(StatusCode::BAD_REQUEST, reason)
    })
}
