//! The responses of the web UI, and of the routes that return JSON.

use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderName, HeaderValue, WWW_AUTHENTICATE};
use hyper::{Response, StatusCode};
use serde_json::{Value, json};

use super::Answer;

/// Headers of every response. The page may only use its own files and data, and the browser refuses
/// to interpret text as markup. Responses are not stored, because records may be confidential.
const HEADERS: [(HeaderName, &str); 6] = [
    (CACHE_CONTROL, "no-store"),
    (
        hyper::header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'; trusted-types 'none'",
    ),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    (hyper::header::REFERRER_POLICY, "no-referrer"),
    (hyper::header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
];

/// An error response.
#[derive(Debug)]
pub struct Refusal {
    pub status: StatusCode,
    pub reason: String,
}

impl Refusal {
    pub fn missing(field: &str) -> Self {
        Self::new(StatusCode::BAD_REQUEST, format!("The field {field} is missing."))
    }

    pub fn new(status: StatusCode, reason: impl Into<String>) -> Self {
        Self { status, reason: reason.into() }
    }

    pub fn not_found(reason: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, reason)
    }
}

pub fn json_result(result: Result<Value, Refusal>) -> Answer {
    match result {
        Ok(json) => json_answer(StatusCode::OK, json.to_string()),
        Err(it) => json_answer(it.status, json!({ "error": it.reason }).to_string()),
    }
}

pub fn json_answer(status: StatusCode, json: impl Into<hyper::body::Bytes>) -> Answer {
    let mut answer = answer(status, "application/json", json);
    if status == StatusCode::UNAUTHORIZED {
        // With Basic, browsers would show a dialog of their own, and keep the password.
        answer.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    answer
}

pub fn answer(
    status: StatusCode,
    kind: &'static str,
    body: impl Into<hyper::body::Bytes>,
) -> Answer {
    let mut answer = Response::new(http_body_util::Full::new(body.into()));
    *answer.status_mut() = status;
    let headers = answer.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    headers.extend(HEADERS.map(|(name, value)| (name, HeaderValue::from_static(value))));
    answer
}
