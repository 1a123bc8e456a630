//! Media types, and the headers for browsers. `[P]`

use http_body_util::Full;
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use ottla_registry::Response;

use crate::{Answer, BASIC_CHALLENGE};

/// In the order of preference.
const MEDIA_TYPES: [&str; 3] = [
    "application/vnd.schemaregistry.v1+json",
    "application/vnd.schemaregistry+json",
    "application/json",
];

pub fn text(headers: &HeaderMap, name: header::HeaderName) -> &str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// The type that the client likes best; `None` if it accepts none.
pub fn response_type(headers: &HeaderMap) -> Option<&'static str> {
    if text(headers, header::ACCEPT).is_empty() {
        return Some(MEDIA_TYPES[0]);
    }
    let lines = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let offers = lines.flat_map(|line| line.split(',')).filter_map(|range| {
        let mut parts = range.split(';').map(str::trim);
        let name = parts.next()?;
        let is_any = matches!(name, "*/*" | "application/*" | "*");
        let index = MEDIA_TYPES.iter().position(|it| is_any || it.eq_ignore_ascii_case(name))?;
        let weight: f32 = parts.find_map(|it| it.strip_prefix("q=")?.parse().ok()).unwrap_or(1.0);
        (weight > 0.0).then_some((weight, (is_any, index)))
    });
    let (_, (_, index)) = offers.min_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(&b.1)))?;
    Some(MEDIA_TYPES[index])
}

pub fn check_request_type(request: &Parts) -> Result<(), Response> {
    let name = text(&request.headers, header::CONTENT_TYPE).split(';').next().unwrap_or_default();
    let mut known = MEDIA_TYPES.into_iter().chain(["application/octet-stream", ""]);
    let has_body = matches!(request.method, Method::POST | Method::PUT);
    match !has_body || known.any(|it| it.eq_ignore_ascii_case(name.trim())) {
        true => Ok(()),
        false => Err(Response::error(415, "Send the header Content-Type: application/json")),
    }
}

pub fn answer(Response { status, body }: Response, media_type: Option<&'static str>) -> Answer {
    let mut answer = Answer::new(Full::new(body.into()));
    *answer.status_mut() =
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut set = |name, value| answer.headers_mut().insert(name, HeaderValue::from_static(value));
    set(header::CONTENT_TYPE, media_type.unwrap_or(MEDIA_TYPES[0]));
    set(header::X_CONTENT_TYPE_OPTIONS, "nosniff");
    if status == StatusCode::UNAUTHORIZED {
        set(header::WWW_AUTHENTICATE, BASIC_CHALLENGE);
    }
    answer
}

/// The other sites that may use the registry: `access.control.allow.*`.
#[derive(Debug, Default)]
pub struct Cors {
    pub origins: Vec<String>,
    pub methods: Vec<String>,
    pub headers: Vec<String>,
}

impl Cors {
    fn origin<'h>(&self, headers: &'h HeaderMap) -> Option<&'h HeaderValue> {
        let origin = headers.get(header::ORIGIN);
        origin.filter(|origin| self.origins.iter().any(|it| it == "*" || *origin == it))
    }

    pub(super) fn allows(&self, request: &Parts) -> bool {
        let is_listed = |it: &String| it == "*" || it.eq_ignore_ascii_case(request.method.as_str());
        self.origin(&request.headers).is_some()
            && (request.method == Method::OPTIONS || self.methods.iter().any(is_listed))
    }

    pub(super) fn add_headers(&self, request: &HeaderMap, response: &mut HeaderMap) {
        let Some(origin) = self.origin(request) else { return };
        response.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
        response.insert(header::VARY, HeaderValue::from_static("Origin"));
        for (name, list) in [
            (header::ACCESS_CONTROL_ALLOW_METHODS, &self.methods),
            (header::ACCESS_CONTROL_ALLOW_HEADERS, &self.headers),
        ] {
            response.extend(HeaderValue::try_from(list.join(",")).map(|value| (name, value)));
        }
    }
}
