//! What rules need to know about an API, and the table of the APIs that they apply to.

use std::io;

use bytes::Bytes;
use ottla_broker::BrokerParts;
use ottla_broker::faults::recent::Summary;
use ottla_broker::faults::rule::Part;
use ottla_config::keys;
use ottla_network::Reply;
use ottla_protocol::apis::Api;
use ottla_protocol::messages::requests;
use ottla_protocol::request::RequestError;
use ottla_protocol::{
    Chunk, ErrorCode, ErrorResponse, Message, Reader, Response as _, Writer, response,
};

use super::{Header, cannot_inject};
use crate::{Call, RequestContext};

/// Is called for each part of a request, and returns whether it stays.
pub type Keep<'k> = &'k mut dyn FnMut(Part<'_>) -> bool;

/// Runs when the rest of a request has been served.
pub type Afterwards = Box<dyn FnOnce(&BrokerParts) + Send>;

/// A request that rules can make fail.
pub trait Target: ErrorResponse + Clone + Send + 'static {
    /// False if it can only fail as a whole.
    const IS_DIVISIBLE: bool = true;

    /// Removes parts, and returns whether any are left.
    fn retain(&mut self, version: i16, keep: Keep<'_>) -> bool;

    /// The response in which all its parts have this error. It may be merged with that for others.
    fn failed(&self, version: i16, error: ErrorCode) -> Self::Response {
        self.error_response(version, &error.into())
    }

    /// The response if this error, or the choice of parts, makes a divisible request fail as a whole.
    fn failed_whole(
        &self,
        _version: i16,
        _error: ErrorCode,
        _fails: &dyn Fn(Part<'_>) -> bool,
    ) -> Option<Self::Response> {
        None
    }

    /// Puts the results of failed parts into a response, in place of any that it has for them.
    fn merge(served: &mut Self::Response, failed: Self::Response) {
        *served = failed;
    }

    /// The request with all its parts, if it concerns some that it does not name.
    fn expanded(&self, _context: &RequestContext<'_>) -> Option<Self> {
        None
    }

    /// What is still carried out if the parts that do not stay get this error.
    fn rest(mut self, version: i16, _error: ErrorCode, keep: Keep<'_>) -> Option<Self> {
        self.retain(version, keep).then_some(self)
    }

    /// Keeps the parts of this request from being served with `rest`, which need not name them.
    fn withhold(&self, _rest: &mut Self) -> Option<Afterwards> {
        None
    }

    /// Lets the broker remember that it has refused all parts of this request.
    fn note_refusal(&self, _context: &RequestContext<'_>) {}

    /// Notes the client's settings that the request shows.
    fn note_settings(&self, _summary: &mut Summary) {}

    fn has_response(&self) -> bool {
        true
    }

    fn is_of_follower(&self) -> bool {
        false
    }
}

/// How a request fails.
pub enum Failure {
    Whole(Reply),
    /// The bodies of a request for the parts that are served, and of a response for the others.
    Partial {
        rest: Bytes,
        failed: Bytes,
        afterwards: Option<Afterwards>,
    },
}

/// A request of any API, so that the step is compiled once.
pub trait Parsed: Send {
    fn for_each_part(&mut self, visit: &mut dyn FnMut(Part<'_>));
    fn note_settings(&self, summary: &mut Summary);
    fn has_response(&self) -> bool;
    fn is_of_follower(&self) -> bool;
    /// With `is_served`, the caller carries out the whole request nevertheless.
    fn fail(
        self: Box<Self>,
        call: &Call,
        error: ErrorCode,
        is_served: bool,
        fails: &dyn Fn(Part<'_>) -> bool,
    ) -> Failure;
}

struct Typed<Q> {
    request: Q,
    expanded: Option<Q>,
    version: i16,
}

impl<Q: Target> Parsed for Typed<Q> {
    fn for_each_part(&mut self, visit: &mut dyn FnMut(Part<'_>)) {
        self.expanded.as_mut().unwrap_or(&mut self.request).retain(self.version, &mut |part| {
            visit(part);
            true
        });
    }

    fn note_settings(&self, summary: &mut Summary) {
        self.request.note_settings(summary);
    }

    fn has_response(&self) -> bool {
        self.request.has_response()
    }

    fn is_of_follower(&self) -> bool {
        self.request.is_of_follower()
    }

    fn fail(
        self: Box<Self>,
        call: &Call,
        error: ErrorCode,
        is_served: bool,
        fails: &dyn Fn(Part<'_>) -> bool,
    ) -> Failure {
        let Self { request, expanded, version } = *self;
        if !Q::IS_DIVISIBLE {
            return Failure::Whole(call.reply(&mut request.refused(version, error)));
        }
        if let Some(mut failed) = request.failed_whole(version, error, fails) {
            return Failure::Whole(call.reply(&mut failed));
        }
        let mut failing = expanded.unwrap_or_else(|| request.clone());
        failing.retain(version, &mut |part| fails(part));
        if !is_served {
            failing.note_refusal(&call.context());
        }
        let mut failed = failing.failed(version, error);
        match request.rest(version, error, &mut |part| !fails(part)) {
            None if failing.has_response() => Failure::Whole(call.reply(&mut failed)),
            None => Failure::Whole(Reply::Close),
            Some(mut rest) => {
                let afterwards = failing.withhold(&mut rest);
                match (encode(&rest, version), encode(&failed, version)) {
                    (Ok(rest), Ok(failed)) => Failure::Partial { rest, failed, afterwards },
                    (Err(error), _) | (_, Err(error)) => {
                        Failure::Whole(cannot_inject(Q::API, &error))
                    }
                }
            }
        }
    }
}

fn encode(message: &impl Message, version: i16) -> io::Result<Bytes> {
    let mut writer = Writer::new();
    message.encode(&mut writer, version).map_err(io::Error::other)?;
    Ok(writer.into_bytes())
}

type Parse = fn(&Call, &mut Reader) -> Result<Box<dyn Parsed>, RequestError>;

/// The functions that depend on the types of an API.
#[derive(Clone, Copy)]
pub struct Codec {
    pub parse: Parse,
    /// Reads the body of a response in a version.
    pub first_error: fn(&mut Reader, i16) -> Option<i16>,
    /// Reads the bodies of the responses for the served and the failed parts.
    pub merge: fn(Header, Reader, Reader) -> io::Result<Vec<Chunk>>,
}

fn parse<Q: Target>(call: &Call, body: &mut Reader) -> Result<Box<dyn Parsed>, RequestError> {
    let unstable = || call.parts.config.current().get(keys::UNSTABLE_API_VERSIONS_ENABLE);
    let request: Q = call.header.body(body, unstable)?;
    let expanded = request.expanded(&call.context());
    Ok(Box::new(Typed { request, expanded, version: call.header.api_version }))
}

fn merge<Q: Target>(
    header: Header,
    mut served: Reader,
    mut failed: Reader,
) -> io::Result<Vec<Chunk>> {
    if !Q::IS_DIVISIBLE {
        return Err(io::ErrorKind::Unsupported.into());
    }
    let decode = |body| Q::Response::decode(body, header.version).map_err(io::Error::other);
    let mut merged = decode(&mut served)?;
    Q::merge(&mut merged, decode(&mut failed)?);
    response::encode(Q::API, header.version, header.correlation_id, &merged)
        .map_err(io::Error::other)
}

fn first_error<Q: Target>(body: &mut Reader, version: i16) -> Option<i16> {
    Some(Q::Response::decode(body, version).ok()?.find_error(|_| true)?.code)
}

macro_rules! codecs {
    ($($api:ident)+) => {
        /// `None` for an API that rules do not apply to.
        pub fn codec(api: Api) -> Option<Codec> {
            match api {
                $(Api::$api => Some(Codec {
                    parse: parse::<requests::$api>,
                    first_error: first_error::<requests::$api>,
                    merge: merge::<requests::$api>,
                }),)+
                _ => None,
            }
        }
    };
}

codecs! {
    Produce Fetch ShareAcknowledge AlterPartitionReassignments AlterShareGroupOffsets ShareFetch
    ListOffsets OffsetCommit TxnOffsetCommit OffsetForLeaderEpoch DeleteRecords DescribeProducers
    Metadata DescribeTopicPartitions OffsetDelete DescribeQuorum OffsetFetch
    DescribeShareGroupOffsets DeleteShareGroupOffsets FindCoordinator LeaveGroup AddPartitionsToTxn
    DescribeTransactions DescribeGroups ConsumerGroupDescribe ShareGroupDescribe
    StreamsGroupDescribe CreateTopics DeleteTopics AlterConfigs IncrementalAlterConfigs
    CreatePartitions DeleteGroups DescribeConfigs CreateAcls AlterUserScramCredentials
    DescribeLogDirs DescribeUserScramCredentials UpdateFeatures DeleteAcls AlterClientQuotas
    AlterReplicaLogDirs ElectLeaders ApiVersions JoinGroup SyncGroup Heartbeat ListGroups
    ConsumerGroupHeartbeat ShareGroupHeartbeat StreamsGroupHeartbeat
    StreamsGroupTopologyDescriptionUpdate InitProducerId AddOffsetsToTxn EndTxn ListTransactions
    ListConfigResources DescribeCluster AddRaftVoter RemoveRaftVoter UnregisterBroker
    UnregisterController ListPartitionReassignments DescribeAcls DescribeClientQuotas
    CreateDelegationToken RenewDelegationToken ExpireDelegationToken DescribeDelegationToken
    GetTelemetrySubscriptions PushTelemetry
}
