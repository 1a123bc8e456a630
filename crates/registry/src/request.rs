//! Requests and responses, without HTTP's headers. `[P]`

use bytes::Bytes;
use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};

use crate::content::{Metadata, scalar_text};
use crate::error::{Code, Error};
use crate::record::to_json;
use crate::subject::parse_context;

/// A look-up with a larger body leaves the thread that serves connections.
const SMALL_BODY_BYTES: usize = 32 << 10;

/// What a request does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right<'a> {
    /// Reads the schemas and settings of a subject.
    Read(&'a str),
    /// Adds a version to a subject.
    Register(&'a str),
    /// Deletes a subject or its versions.
    Delete(&'a str),
    /// Changes the settings of a subject.
    Configure(&'a str),
    /// Changes modes, contexts, or the settings of a context; or chooses an id.
    Administer,
}

/// The rights of the sender of a request.
pub trait Rights {
    /// The error tells the sender what it lacks. It must not block.
    fn check(&self, right: Right<'_>) -> Result<(), String>;
}

/// A request of the REST API.
#[derive(Debug)]
pub struct Request {
    pub(crate) method: String,
    /// From a path that begins with `/contexts/NAME/`.
    pub(crate) context: Option<String>,
    /// The other segments, decoded.
    pub(crate) path: Vec<String>,
    query: Vec<(String, String)>,
    body: Bytes,
}

impl Request {
    /// `target` is the path with the query.
    pub fn new(method: &str, target: &str, body: Bytes) -> Result<Self, Response> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let decode = |segment| {
            let text = percent_decode_str(segment).decode_utf8().ok()?;
            (!text.contains(|c: char| c.is_ascii_control())).then(|| text.into_owned())
        };
        // An empty subject must not turn the path into that of another route.
        let segments = path.trim_start_matches('/').split_terminator('/');
        let path: Option<Vec<_>> =
            segments.map(|it| decode(it).filter(|it| !it.is_empty())).collect();
        let (Some(mut path), Ok(query)) = (path, serde_urlencoded::from_str(query)) else {
            let reason = "The path must be UTF-8, without control characters and empty segments";
            return Err(Code::BadRequest.because(reason).into());
        };
        let has_context = path.len() > 2 && path[0] == "contexts";
        let context = has_context.then(|| parse_context(&path[1]));
        path.drain(..if has_context { 2 } else { 0 });
        let method = if method == "HEAD" { "GET" } else { method }.to_owned();
        Ok(Self { method, context, path, query, body })
    }

    pub(crate) fn only_reads(&self) -> bool {
        self.method == "GET" || (self.method == "POST" && self.path.len() == 2)
    }

    /// True if it only reads, and not all schemas.
    pub(crate) fn is_look_up(&self) -> bool {
        self.only_reads() && self.body.len() <= SMALL_BODY_BYTES && self.path != ["schemas"]
    }

    pub(crate) fn parameters(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.query.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn parameter(&self, name: &'static str) -> Option<&str> {
        self.parameters(name).next()
    }

    pub(crate) fn flag(&self, name: &'static str) -> bool {
        self.parameter(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// The items that `offset` and `limit` select.
    pub(crate) fn page<T>(&self, items: impl Iterator<Item = T>) -> Result<Vec<T>, Error> {
        let number =
            |name| match self.parameter(name).filter(|it| !it.is_empty()).map(str::parse::<i32>) {
                Some(Err(_)) => Err(Code::NoRoute.because(format!("{name} is not a number"))),
                Some(Ok(number @ 1..)) => Ok(usize::try_from(number).ok()),
                _ => Ok(None),
            };
        let items = items.skip(number("offset")?.unwrap_or(0));
        Ok(items.take(number("limit")?.unwrap_or(usize::MAX)).collect())
    }

    pub(crate) fn fields(&self) -> Result<Fields, Error> {
        let json = if self.body.trim_ascii().is_empty() { b"null" } else { &self.body[..] };
        match serde_json::from_slice(json) {
            Ok(Value::Object(fields)) => Ok(Fields(fields)),
            Ok(Value::Null) => Err(Code::NoBody.because("The request needs a body")),
            Ok(_) => Err(Code::BadRequest.because("The body is not a JSON object")),
            Err(error) => Err(Code::BadRequest.because(format!("The body is not JSON: {error}"))),
        }
    }
}

/// A JSON object of a request. Null counts as missing, and scalars convert to each other.
pub struct Fields(pub Map<String, Value>);

impl Fields {
    pub fn get<T>(&self, name: &str, convert: fn(&Value) -> Option<T>) -> Result<Option<T>, Error> {
        let wrong = || Code::BadRequest.because(format!("The field {name} has the wrong type"));
        let value = self.0.get(name).filter(|value| !value.is_null());
        value.map(|value| convert(value).ok_or_else(wrong)).transpose()
    }

    pub fn text(&self, name: &str) -> Result<Option<String>, Error> {
        self.get(name, scalar_text)
    }

    pub fn number(&self, name: &str) -> Result<Option<i32>, Error> {
        self.get(name, |value| scalar_text(value)?.parse().ok())
    }

    pub fn flag(&self, name: &str) -> Result<Option<bool>, Error> {
        self.get(name, |value| scalar_text(value)?.to_ascii_lowercase().parse().ok())
    }

    pub fn metadata(&self, name: &str) -> Result<Option<Metadata>, Error> {
        self.get(name, Metadata::from_json)
    }
}

/// An HTTP status with JSON, or with the bare text of a schema.
#[derive(Debug)]
pub struct Response {
    pub status: u16,
    pub body: Vec<u8>,
}

impl Response {
    /// `code` is a status, or one with two more digits.
    pub fn error(code: u16, message: &str) -> Self {
        let body = to_json(&json!({ "error_code": code, "message": message }));
        Self { status: if code > 999 { code / 100 } else { code }, body }
    }
}

impl From<Error> for Response {
    fn from(error: Error) -> Self {
        Self::error(error.code as u16, &error.message)
    }
}
