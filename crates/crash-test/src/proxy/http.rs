//! Splits what an HTTP/1 client sends into requests, and turns each into a step and a result. `[P]`

use std::hash::Hash as _;

use httparse::Status;
use percent_encoding::percent_decode;
use serde_json::Value;

use super::wire::{MAX_BUFFERED_BYTES, Message, Problem};
use crate::judge::hash_of;
use crate::judge::item::{Item, text_of};
use crate::steps::Statement;

const MAX_HEADERS: usize = 200;
const METHODS: [&str; 7] = ["GET", "HEAD", "OPTIONS", "POST", "PUT", "PATCH", "DELETE"];
/// The first so many of those change nothing.
const READS: usize = 3;

/// This is the response of a stub, without its body `{}`.
pub const OK: &[u8] =
    b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n";
/// This is the response of a server that is overloaded.
pub const UNAVAILABLE: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
const CONTINUE: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";

/// A call is one HTTP request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// Its result, unless it only reads. The key has the method and the target, and the value has the body.
    pub item: Option<Item>,
    /// The value of its header `Idempotency-Key`.
    pub idempotency_key: Option<Vec<u8>>,
    /// True if its response has no body.
    pub is_head: bool,
    /// True if the client expects the connection to close after the response.
    pub is_last: bool,
}

/// This is the state of one connection.
#[derive(Default)]
pub struct Http {
    /// True once the client has been told to send the body of its current request.
    has_continued: bool,
}

/// Returns true if a connection that begins with these bytes speaks HTTP/1, or `None` if that is not clear yet.
pub fn is_start(bytes: &[u8]) -> Option<bool> {
    let starts = METHODS.map(|it| format!("{it} /"));
    let is_open =
        starts.iter().any(|it| it.len() > bytes.len() && it.as_bytes().starts_with(bytes));
    (!is_open).then(|| starts.iter().any(|it| bytes.starts_with(it.as_bytes())))
}

/// Returns true if the server's bytes only tell the client to go on.
pub fn is_interim(bytes: &[u8]) -> bool {
    bytes.starts_with(&CONTINUE[..12]) && memchr::memmem::find(&bytes[12..], b"HTTP/1.").is_none()
}

/// Returns a chunked body and the number of its bytes on the wire, once all of it is there.
fn dechunked(bytes: &[u8]) -> Result<Option<(Vec<u8>, usize)>, Problem> {
    let (mut body, mut at) = (Vec::new(), 0);
    loop {
        let rest = bytes.get(at..).unwrap_or_default();
        let Status::Complete((head, size)) =
            httparse::parse_chunk_size(rest).map_err(|_| Problem::Malformed)?
        else {
            return Ok(None);
        };
        if size == 0 {
            // Trailers can follow, up to an empty line.
            let end = memchr::memmem::find(&rest[head - 2..], b"\r\n\r\n");
            return Ok(end.map(|it| (body, at + head + it + 2)));
        } else if size > MAX_BUFFERED_BYTES as u64 {
            return Err(Problem::TooLarge);
        }
        let Some(chunk) = rest.get(head..head + size as usize) else { return Ok(None) };
        body.extend(chunk);
        at += head + chunk.len() + 2;
    }
}

/// Returns a path with `{id}` for each segment that seems to differ between calls.
fn pattern(target: &str) -> String {
    let is_version =
        |it: &str| it.strip_prefix('v').is_some_and(|it| it.len() < 3 && it.parse::<u8>().is_ok());
    let is_id = |it: &str| {
        it.contains(|it: char| it.is_ascii_digit() || "%@".contains(it)) && !is_version(it)
    };
    let path = target.split('?').next().unwrap_or_default();
    Vec::from_iter(path.split('/').map(|it| if is_id(it) { "{id}" } else { it })).join("/")
}

/// Returns a body as text. The fields of a form become JSON, so that each is compared on its own.
fn body_text(body: &[u8], content_type: &[u8]) -> String {
    let is_form =
        content_type.starts_with(b"application/x-www-form-urlencoded") && !body.starts_with(b"{");
    let json = match serde_urlencoded::from_bytes::<Vec<(String, String)>>(body) {
        Ok(fields) if is_form => {
            // Collecting them would compile another copy of the standard library's sort.
            let mut object = serde_json::Map::new();
            for (name, value) in fields {
                let earlier = object.get(&name).and_then(Value::as_str).map(|it| format!("{it},"));
                object.insert(name, (earlier.unwrap_or_default() + &value).into());
            }
            Some(object.into())
        }
        _ => serde_json::from_slice(body).ok(),
    };
    json.map_or_else(|| text_of(body), |it: Value| it.to_string())
}

/// Returns a number that is equal for calls that differ only in values with digits, such as times, counts and ids.
fn kind(item: &Item) -> u64 {
    let mut fields = item.fields();
    fields.remove("key");
    fields.values_mut().filter(|it| it.contains(char::is_numeric)).for_each(String::clear);
    hash_of(&|hasher| fields.iter().for_each(|it| it.hash(hasher)))
}

impl Http {
    /// Reads the client's next request, if `bytes` begins with a whole one.
    pub fn request(&mut self, bytes: &[u8]) -> Result<Option<Message>, Problem> {
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut request = httparse::Request::new(&mut headers);
        let Status::Complete(head) = request.parse(bytes).map_err(|_| Problem::Malformed)? else {
            return Ok(None);
        };
        let header = |name: &str| {
            request.headers.iter().find(|it| it.name.eq_ignore_ascii_case(name)).map(|it| it.value)
        };
        let has = |name, value: &str| {
            header(name).is_some_and(|it| it.eq_ignore_ascii_case(value.as_bytes()))
        };
        let body = if header("transfer-encoding").is_some() {
            dechunked(&bytes[head..])?
        } else {
            let length = str::from_utf8(header("content-length").unwrap_or(b"0"))
                .ok()
                .and_then(|it| it.parse().ok());
            let length: usize = length.ok_or(Problem::Malformed)?;
            bytes[head..].get(..length).map(|it| (it.to_vec(), length))
        };
        let Some((body, length)) = body else {
            let is_waiting =
                has("expect", "100-continue") && !std::mem::replace(&mut self.has_continued, true);
            return Ok(is_waiting.then(|| Message { reply: Some(CONTINUE), ..Message::default() }));
        };
        self.has_continued = false;
        let (method, target) =
            (request.method.unwrap_or_default(), request.path.unwrap_or_default());
        let (is_write, name) =
            (!METHODS[..READS].contains(&method), format!("{method} {}", pattern(target)));
        let item = is_write.then(|| Item {
            key: Some(format!(
                "{method} {}",
                percent_decode(target.as_bytes()).decode_utf8_lossy()
            )),
            value: Some(body_text(&body, header("content-type").unwrap_or_default())),
        });
        let variant = Some(item.as_ref().map_or(0, kind));
        let call = Call {
            item,
            idempotency_key: header("idempotency-key").map(<[u8]>::to_vec),
            is_head: method == "HEAD",
            is_last: has("connection", "close") || request.version == Some(0),
        };
        let statement =
            Statement { variant, is_call: true, ..Statement::new(&name, &name, is_write) };
        Ok(Some(Message {
            length: head + length,
            statement: Some(statement),
            call: Some(call),
            reply: None,
        }))
    }
}

#[cfg(test)]
mod tests {
    use ottla_system::sys::random::Random;
    use ottla_system::testing::fuzz::{each_seed, fuzz};

    use super::*;
    use crate::proxy::wire::Wire;
    use crate::proxy::wire::tests::read_in_pieces;

    /// Each request has the name of its step, and its result.
    const REQUESTS: [(&str, &str, &str); 5] = [
        (
            "GET /v1/users/7?a=b HTTP/1.1\r\nAuthorization: Bearer s3cret\r\n\r\n",
            "GET /v1/users/{id}",
            "",
        ),
        (
            "POST /charges HTTP/1.1\r\nidempotency-key: k\r\nExpect: 100-continue\r\nContent-Length: 22\r\n\r\n{\"password\": \"s3cret\"}",
            "POST /charges",
            r#"key "POST /charges", {"password":"[hidden]"}"#,
        ),
        (
            "PUT /a?api_key=s3cret HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n2;x\r\nGE\r\n3\r\nT /\r\n0\r\nA: b\r\n\r\n",
            "PUT /a",
            r#"key "PUT /a?api_key=[hidden]", GET /"#,
        ),
        (
            "PATCH /a HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n",
            "PATCH /a",
            r#"key "PATCH /a", x"#,
        ),
        (
            "POST /b HTTP/1.1\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: 9\r\n\r\na=1&b=x+y",
            "POST /b",
            r#"key "POST /b", {"a":"1","b":"x y"}"#,
        ),
    ];

    #[test]
    fn the_calls_do_not_depend_on_how_the_bytes_are_split() {
        each_seed(500, |seed| {
            let (dice, mut wire) = (Random::from_seed(seed), Wire::default());
            let sent =
                Vec::from_iter((0..=dice.below(5)).map(|_| REQUESTS[dice.below(5) as usize]));
            let bytes = String::from_iter(sent.iter().map(|it| it.0));
            let mut messages =
                read_in_pieces(bytes.as_bytes(), &dice, &mut |it| wire.request(it)).unwrap();
            messages.retain(|it| it.reply != Some(CONTINUE));
            assert_eq!(messages.len(), sent.len());
            for (message, (text, name, result)) in messages.into_iter().zip(sent) {
                let call = message.call.unwrap();
                assert_eq!((message.length, &*message.statement.unwrap().name), (text.len(), name));
                assert_eq!(call.item.map_or_default(|it| it.to_string()), result);
                assert_eq!(call.idempotency_key.is_some(), text.contains("idempotency-key"));
            }
        });
    }

    #[test]
    fn calls_with_other_secrets_are_other_results_and_look_the_same() {
        for (target, body) in [("/a", r#"{"token":"§"}"#), ("/a", "token=§"), ("/a?token=§", "")]
        {
            let [right, wrong] = ["right", "wrong"].map(|token| {
                let [target, body] = [target, body].map(|it| it.replace('§', token));
                let bytes = format!(
                    "POST {target} HTTP/1.1\r\nContent-Length: {}\r\n\r\n{body}",
                    body.len()
                );
                Http::default()
                    .request(bytes.as_bytes())
                    .unwrap()
                    .unwrap()
                    .call
                    .unwrap()
                    .item
                    .unwrap()
            });
            assert_ne!(right.fields(), wrong.fields());
            assert_eq!(right.to_string(), wrong.to_string());
        }
    }

    #[test]
    fn any_bytes_are_read_or_refused() {
        let dice = Random::from_seed(1);
        fuzz(3000, &REQUESTS.map(|it| it.0.into()), |bytes| {
            let mut http = Http::default();
            drop(read_in_pieces(bytes, &dice, &mut |it| http.request(it)));
        });
    }
}
