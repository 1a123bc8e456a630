//! Responses: length, header and body as one frame. `[P]`

use crate::apis::Api;
use crate::codec::{EncodeError, Message};
use crate::subjects::ItemError;
use crate::writer::{Chunk, Writer};

/// The response of an API.
pub trait Response: Message {
    /// Tells the client how long a quota delays it. APIs and versions without that field ignore it.
    fn set_throttle_time_ms(&mut self, _ms: i32) {}

    /// The first error with a `wanted` code, in the order of the fields.
    fn find_error(&self, _wanted: fn(i16) -> bool) -> Option<ItemError<'_>> {
        None
    }
}

/// A response without its type, so that the code around its fields is compiled once.
pub trait AnyResponse {
    /// As [`Response::set_throttle_time_ms`].
    fn throttle(&mut self, ms: i32);
    /// As [`Response::find_error`].
    fn error(&self, wanted: fn(i16) -> bool) -> Option<ItemError<'_>>;
    /// As [`Message::encode`].
    fn encode_body(&self, writer: &mut Writer, version: i16) -> Result<(), EncodeError>;
}

impl<R: Response> AnyResponse for R {
    fn throttle(&mut self, ms: i32) {
        self.set_throttle_time_ms(ms);
    }

    fn error(&self, wanted: fn(i16) -> bool) -> Option<ItemError<'_>> {
        self.find_error(wanted)
    }

    fn encode_body(&self, writer: &mut Writer, version: i16) -> Result<(), EncodeError> {
        self.encode(writer, version)
    }
}

/// Starts a response: space for the length, and the header. The header of ApiVersions is never
/// flexible, so that every client can read it (KIP-511).
pub fn begin(api: Api, api_version: i16, correlation_id: i32) -> Writer {
    let mut writer = Writer::framed();
    writer.put(&correlation_id.to_be_bytes());
    if api.is_flexible(api_version) && api != Api::ApiVersions {
        writer.put_u8(0);
    }
    writer
}

/// Encodes a whole response.
///
/// # Errors
/// Those of [`Message::encode`]; or the response is too long for the length field.
pub fn encode(
    api: Api,
    api_version: i16,
    correlation_id: i32,
    body: &dyn AnyResponse,
) -> Result<Vec<Chunk>, EncodeError> {
    let mut writer = begin(api, api_version, correlation_id);
    body.encode_body(&mut writer, api_version)?;
    if writer.len() > i32::MAX as usize {
        return Err(EncodeError::TooLong);
    }
    Ok(writer.finish())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::requests;
    use crate::{Reader, Request};

    fn throttled<Q: Request>(version: i16) -> Q::Response {
        let (mut response, mut writer) = (Q::Response::default(), Writer::new());
        response.set_throttle_time_ms(7);
        response.encode(&mut writer, version).unwrap();
        Q::Response::decode(&mut Reader::new(writer.into_bytes()), version).unwrap()
    }

    #[test]
    fn the_throttle_time_is_sent_where_there_is_a_field_for_it() {
        assert_eq!(throttled::<requests::Metadata>(3).throttle_time_ms, 7);
        assert_eq!(throttled::<requests::Metadata>(2).throttle_time_ms, 0);
        assert_eq!(throttled::<requests::Vote>(0), Default::default());
    }

    #[test]
    fn an_error_is_found_with_the_names_of_the_structs_around_it() {
        use crate::messages::produce_response::*;
        let part = |index, error_code| PartitionProduceResponse {
            index,
            error_code,
            error_message: Some("why".into()),
            ..Default::default()
        };
        let topic = |name: &str, partition_responses| TopicProduceResponse {
            name: name.into(),
            partition_responses,
            ..Default::default()
        };
        let responses =
            vec![topic("a", vec![part(0, 0), part(1, 6)]), topic("b", vec![part(7, 87)])];
        let response = ProduceResponse { responses, ..Default::default() };
        let found = |wanted| {
            let it = response.find_error(wanted)?;
            Some((it.code, it.topic?.as_str(), *it.partition?, it.message?.as_str()))
        };
        assert_eq!(found(|_| true), Some((6, "a", 1, "why")));
        assert_eq!(found(|code| code != 6), Some((87, "b", 7, "why")));
        assert_eq!(found(|_| false), None);
    }
}
