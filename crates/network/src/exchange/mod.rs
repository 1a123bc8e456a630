//! The requesting side of a connection: encodes requests, reads responses, negotiates versions. `[P]`
//!
//! Versions are negotiated with ApiVersions as Kafka's clients do it (KIP-35, KIP-511): the first
//! request has the newest version. A node that does not support it responds in version 0 with those
//! that it supports.

mod handshake;

use bytes::Bytes;
use ottla_protocol::apis::Api;
use ottla_protocol::messages::api_versions_request::ApiVersionsRequest;
use ottla_protocol::messages::api_versions_response::{ApiVersion, ApiVersionsResponse};
use ottla_protocol::{DecodeError, EncodeError, ErrorCode, Message, Reader, Writer};

pub use self::handshake::{Handshake, HandshakeError};

/// A response about all partitions can need more memory than a request may. Above this size, its limit
/// grows with its bytes.
const LARGE_RESPONSE_BYTES: usize = 2 << 20;

/// What [`is_tls_alert`] means for a client.
pub const USES_TLS: &str = "the listener uses TLS; the security protocol must be SSL or SASL_SSL";

/// True if the size field of a response is the start of an alert, which is how TLS refuses plain text.
pub fn is_tls_alert(size: u32) -> bool {
    size >> 16 == 0x1503
}

/// The state of a connection to another node, apart from its socket.
#[derive(Clone, Debug)]
pub struct Exchange {
    client_id: String,
    correlation_id: i32,
    versions: ApiVersionsResponse,
    /// Of the last login; 0 if it does not expire.
    session_lifetime_ms: i64,
}

/// Why a response is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResponseError {
    /// It does not belong to the request, so that the other side does not speak this protocol.
    #[error("the response does not belong to the request")]
    Foreign,
    /// The node refuses ApiVersions.
    #[error("ApiVersions failed with error {}", .0.name())]
    Refused(ErrorCode),
    /// The response is malformed.
    #[error("malformed response: {0}")]
    Malformed(#[from] DecodeError),
}

impl Exchange {
    /// A connection whose other side is unknown.
    pub fn new(client_id: String) -> Self {
        let versions = ApiVersionsResponse::default();
        Self { client_id, correlation_id: 0, versions, session_lifetime_ms: 0 }
    }

    /// The first request of a connection, in this version.
    pub fn ask_versions(&mut self, version: i16) -> Result<Bytes, EncodeError> {
        let request = ApiVersionsRequest {
            client_software_name: "ottla".into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            ..Default::default()
        };
        self.request(version, &request)
    }

    /// Reads the response to [`Self::ask_versions`]. Returns the version in which to ask again, if
    /// the node does not support this one.
    fn learn_versions(&mut self, version: i16, frame: Bytes) -> Result<Option<i16>, ResponseError> {
        let mut body = self.response::<ApiVersionsRequest>(version, frame)?;
        let refused = |code| ResponseError::Refused(code);
        let code = ErrorCode::from_code(body.clone().i16()?);
        if code == Some(ErrorCode::UnsupportedVersion) {
            let offer = ApiVersionsResponse::decode(&mut body, 0)?;
            let offered = offer.api_keys.iter().find(|api| api.api_key == Api::ApiVersions.key());
            let next = offered.map_or(0, |api| api.max_version).min(version - 1);
            return if next < 0 {
                Err(refused(ErrorCode::UnsupportedVersion))
            } else {
                Ok(Some(next))
            };
        }
        match code {
            Some(ErrorCode::None) => {}
            code => return Err(refused(code.unwrap_or(ErrorCode::UnknownServerError))),
        }
        self.versions = ApiVersionsResponse::decode(&mut body, version)?;
        Ok(None)
    }

    /// The node's response with its API versions.
    pub fn versions(&self) -> &ApiVersionsResponse {
        &self.versions
    }

    /// The newest version of a request that both sides support.
    pub fn version<Q: Message>(&self) -> Option<i16> {
        self.version_of(Q::KEY?)
    }

    fn version_of(&self, key: i16) -> Option<i16> {
        let api = Api::from_key(key)?;
        let ours = api.versions();
        let offered = |theirs: &&ApiVersion| theirs.api_key == api.key();
        let theirs = self.versions.api_keys.iter().find(offered)?;
        let version = theirs.max_version.min(*ours.end());
        // Older versions are only served: they have other message formats, or other fields.
        let oldest = match api {
            Api::Produce => 3,
            Api::Fetch => 4,
            Api::ListOffsets => 1,
            _ => *ours.start(),
        };
        (version >= theirs.min_version.max(oldest)).then_some(version)
    }

    /// Encodes a request with its length and header.
    pub fn request<Q: Message>(&mut self, version: i16, body: &Q) -> Result<Bytes, EncodeError> {
        self.write_request(version, body).map(Writer::into_bytes)
    }

    /// Does the same as [`Self::request`], for a caller that sends the frame in pieces, without a copy.
    pub fn write_request<Q: Message>(
        &mut self,
        version: i16,
        body: &Q,
    ) -> Result<Writer, EncodeError> {
        let mut writer = self.header(Q::KEY.unwrap_or_default(), version, Q::is_flexible(version));
        body.encode(&mut writer, version)?;
        Ok(writer)
    }

    fn header(&mut self, key: i16, version: i16, has_tags: bool) -> Writer {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let mut writer = Writer::framed();
        writer.put(&key.to_be_bytes());
        writer.put(&version.to_be_bytes());
        writer.put(&self.correlation_id.to_be_bytes());
        writer.put(&i16::try_from(self.client_id.len()).unwrap_or(0).to_be_bytes());
        writer.put(self.client_id.as_bytes());
        if has_tags {
            writer.put_u8(0);
        }
        writer
    }

    /// The correlation id of the last request.
    pub fn correlation_id(&self) -> i32 {
        self.correlation_id
    }

    /// Reads the header of the response to the last request; the reader is then at the body.
    /// `frame` has no length field.
    pub fn response<Q: Message>(
        &self,
        version: i16,
        frame: Bytes,
    ) -> Result<Reader, ResponseError> {
        Self::response_to::<Q>(self.correlation_id, version, frame)
    }

    /// The same for an earlier request.
    pub fn response_to<Q: Message>(
        correlation_id: i32,
        version: i16,
        frame: Bytes,
    ) -> Result<Reader, ResponseError> {
        // Every client must be able to read the header of ApiVersions.
        let has_tags = Q::is_flexible(version) && Q::KEY != Some(Api::ApiVersions.key());
        read_header(correlation_id, has_tags, frame)
    }
}

fn read_header(correlation_id: i32, has_tags: bool, frame: Bytes) -> Result<Reader, ResponseError> {
    let memory = (frame.len() > LARGE_RESPONSE_BYTES).then(|| frame.len().saturating_mul(16));
    let mut reader = Reader::new(frame);
    reader.restart(0, memory);
    if reader.i32()? != correlation_id {
        return Err(ResponseError::Foreign);
    }
    if has_tags {
        reader.tagged_fields(&mut |_, _| Ok(()))?;
    }
    Ok(reader)
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::fetch_request::FetchRequest;
    use ottla_protocol::{Chunk, response};

    use super::*;

    fn frame(chunks: Vec<Chunk>) -> Bytes {
        let mut bytes = Vec::new();
        for chunk in chunks {
            match chunk {
                Chunk::Bytes(part) => bytes.extend_from_slice(&part),
                Chunk::Region(_) => unreachable!("no records here"),
            }
        }
        Bytes::from(bytes).slice(4..)
    }

    fn offer(low: i16, high: i16) -> ApiVersion {
        ApiVersion { api_key: 1, min_version: low, max_version: high, ..Default::default() }
    }

    #[test]
    fn an_older_node_is_asked_in_its_own_version() {
        let mut exchange = Exchange::new("me".to_owned());
        exchange.ask_versions(5).unwrap();
        let own = ApiVersion { api_key: 18, max_version: 2, ..Default::default() };
        let body =
            ApiVersionsResponse { error_code: 35, api_keys: vec![own], ..Default::default() };
        let refusal = frame(response::encode(Api::ApiVersions, 0, 1, &body).unwrap());
        assert_eq!(exchange.learn_versions(5, refusal), Ok(Some(2)));

        exchange.ask_versions(2).unwrap();
        let body = ApiVersionsResponse { api_keys: vec![offer(4, 12)], ..Default::default() };
        let answer = frame(response::encode(Api::ApiVersions, 2, 2, &body).unwrap());
        assert_eq!(exchange.learn_versions(2, answer), Ok(None));
        assert_eq!(exchange.version::<FetchRequest>(), Some(12));
    }

    #[test]
    fn a_follower_can_read_a_response_about_150_000_topics() {
        use ottla_protocol::messages::fetch_response::{FetchResponse, FetchableTopicResponse};
        let partitions = vec![Default::default()];
        let topic = FetchableTopicResponse { partitions, ..Default::default() };
        let body = FetchResponse { responses: vec![topic; 150_000], ..Default::default() };
        let frame = frame(response::encode(Api::Fetch, 17, 1, &body).unwrap());
        let mut reader = Exchange::response_to::<FetchRequest>(1, 17, frame).unwrap();
        assert_eq!(FetchResponse::decode(&mut reader, 17).unwrap().responses.len(), 150_000);
    }

    #[test]
    fn there_may_be_no_common_version() {
        let mut exchange = Exchange::new(String::new());
        assert_eq!(exchange.version::<FetchRequest>(), None);
        exchange.versions.api_keys = vec![offer(0, 3)];
        assert_eq!(exchange.version::<FetchRequest>(), None);
    }

    #[test]
    fn a_response_to_another_request_is_refused() {
        let mut exchange = Exchange::new(String::new());
        exchange.ask_versions(0).unwrap();
        let other = frame(response::begin(Api::ApiVersions, 0, 9).finish());
        let error = exchange.response::<ApiVersionsRequest>(0, other).unwrap_err();
        assert_eq!(error, ResponseError::Foreign);
    }
}
