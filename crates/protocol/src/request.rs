//! The header of requests, and whether the request is supported. `[P]`

use crate::apis::Api;
use crate::codec::{DecodeError, Field as _, Message};
use crate::reader::Reader;
use crate::response::Response;
use crate::subjects::Subject;
use crate::values::{RawTaggedField, Str};

/// The request of an API.
pub trait Request: Message {
    /// The API that has this message's key.
    const API: Api;
    /// What a node returns for it, in the same version.
    type Response: Response;

    /// `None` if it names no group or transactional id.
    fn subject(&self) -> Option<Subject> {
        None
    }
}

/// The header of a request, in the version that the API requires.
#[derive(Clone, Debug, PartialEq)]
pub struct RequestHeader {
    /// The API.
    pub api: Api,
    /// The version of the request, which may not be supported.
    pub api_version: i16,
    /// The client's number for the request, repeated in the response.
    pub correlation_id: i32,
    /// The client id.
    pub client_id: Option<Str>,
    /// Tagged fields; Kafka has none.
    pub unknown_tagged_fields: Vec<RawTaggedField>,
}

/// Why a request cannot be processed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// Header or body are malformed.
    #[error("malformed request: {0}")]
    Malformed(#[from] DecodeError),
    /// The API is unknown.
    #[error("unknown API key {0}")]
    UnknownApi(i16),
    /// The version is not supported.
    #[error("{api} version {version} is not supported")]
    UnsupportedVersion {
        /// The API.
        api: Api,
        /// The version.
        version: i16,
    },
}

impl RequestHeader {
    /// Decodes the header; the reader is then at the body. An unsupported version is not an error,
    /// because ApiVersions has a response for it.
    pub fn decode(reader: &mut Reader) -> Result<Self, RequestError> {
        let key = reader.i16()?;
        let api_version = reader.i16()?;
        let api = Api::from_key(key).ok_or(RequestError::UnknownApi(key))?;
        let correlation_id = reader.i32()?;
        let client_id = Option::<Str>::read(reader, api_version, false)?;
        let mut unknown_tagged_fields = Vec::new();
        if api.is_flexible(api_version) {
            reader.tagged_fields(&mut |tag, payload| {
                unknown_tagged_fields.push(payload.raw_tagged_field(tag));
                Ok(())
            })?;
        }
        Ok(Self { api, api_version, correlation_id, client_id, unknown_tagged_fields })
    }

    /// Decodes the body. Following bytes are ignored, as in Kafka. `unstable` returns whether
    /// [`Api::unstable_version`] is accepted.
    pub fn body<M: Message>(
        &self,
        reader: &mut Reader,
        unstable: impl FnOnce() -> bool,
    ) -> Result<M, RequestError> {
        let is_enabled = || self.api.unstable_version() == Some(self.api_version) && unstable();
        if !self.api.versions().contains(&self.api_version) && !is_enabled() {
            return Err(RequestError::UnsupportedVersion {
                api: self.api,
                version: self.api_version,
            });
        }
        Ok(M::decode(reader, self.api_version)?)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn the_client_id_is_never_compact() {
        let mut reader = Reader::new(Bytes::from_static(b"\0\x12\0\x03\0\0\0\x07\0\x02me\0rest"));
        let header = RequestHeader::decode(&mut reader).unwrap();
        assert_eq!(
            (header.api, header.api_version, header.correlation_id),
            (Api::ApiVersions, 3, 7)
        );
        assert_eq!(header.client_id.as_deref(), Some("me"));
        assert_eq!(reader.remaining(), 4);
    }

    #[test]
    fn short_frames_and_unknown_keys_have_different_errors() {
        let decode = |bytes: &'static [u8]| {
            RequestHeader::decode(&mut Reader::new(Bytes::from_static(bytes)))
        };
        assert_eq!(decode(b"\0"), Err(RequestError::Malformed(DecodeError::Truncated)));
        assert_eq!(decode(b"\x7f\x00\0\0\0\0\0\0\xff\xff"), Err(RequestError::UnknownApi(0x7f00)));
    }
}
