//! Why a call failed.

use std::io;

use ottla_network::exchange::ResponseError;
use ottla_protocol::{ApiError, DecodeError, EncodeError, ErrorCode, Str};
use ottla_types::HostPort;

use super::READ_ONLY_SETTING;

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The broker refused the request.
    #[error("{}", .0.message.clone().unwrap_or_else(|| text(.0.code)))]
    Refused(ApiError),
    /// Cannot connect to a broker.
    #[error("Connection to {} could not be established: {source}", HostPort(.host, *.port))]
    Unreachable {
        /// The host.
        host: String,
        /// The port.
        port: u16,
        /// The operating system's error.
        source: io::Error,
    },
    /// TLS or the login has failed, and would again. The text has the address and the cause.
    #[error("{0}")]
    Authentication(String),
    /// An advertised address leads to a broker of another cluster.
    #[error("{0}")]
    OtherCluster(String),
    /// An advertised address leads to another broker of the same cluster.
    #[error("{0}")]
    WrongBroker(String),
    /// The connection was lost.
    #[error("The connection to the broker failed: {0}")]
    Io(#[from] io::Error),
    /// The other side is not a Kafka broker.
    #[error("The server does not speak the Kafka protocol")]
    NotKafka,
    /// The broker has responded, but left out a topic, partition or group that it was asked about.
    #[error("The broker's response has no result for it")]
    MissingResult,
    /// There are no bootstrap servers.
    #[error("No bootstrap server is given")]
    NoServers,
    /// The broker does not support the API.
    #[error("The node does not support {0}")]
    Unserved(&'static str),
    /// The request cannot be encoded in the broker's version.
    #[error("The request does not fit the broker's version: {0}")]
    Request(EncodeError),
    /// The response cannot be decoded.
    #[error("The answer cannot be read: {0}")]
    Answer(DecodeError),
    /// The cluster does not serve an idempotent producer, and has responded with this error.
    #[error("{0}")]
    NoIdempotence(Box<Self>),
    /// The client is read-only, and has not sent this change.
    #[error("The client settings have {READ_ONLY_SETTING}=true, which forbids {0}")]
    ReadOnly(&'static str),
    /// The last error of several attempts.
    #[error("Timed out: {0}")]
    TimedOut(Box<Self>),
    /// A change has failed with this error, which leaves open whether the cluster makes it.
    #[error(
        "{}. The change may have been made, or may still be made, so check that before you try again.",
        .0.to_string().trim_end_matches('.')
    )]
    Unconfirmed(Box<Self>),
    /// No broker could be reached in several attempts.
    #[error("Timed out waiting for a broker")]
    NoBroker,
    /// The program was told to stop.
    #[error("Stopped before the broker responded")]
    Stopped,
}

/// One error can be the result of many requests. `io::Error` keeps its kind and text.
impl Clone for ClientError {
    fn clone(&self) -> Self {
        let copy = |error: &io::Error| io::Error::new(error.kind(), error.to_string());
        match self {
            Self::Refused(refusal) => Self::Refused(refusal.clone()),
            Self::Unreachable { host, port, source } => {
                Self::Unreachable { host: host.clone(), port: *port, source: copy(source) }
            }
            Self::Authentication(text) => Self::Authentication(text.clone()),
            Self::OtherCluster(text) => Self::OtherCluster(text.clone()),
            Self::WrongBroker(text) => Self::WrongBroker(text.clone()),
            Self::Io(error) => Self::Io(copy(error)),
            Self::NotKafka => Self::NotKafka,
            Self::MissingResult => Self::MissingResult,
            Self::NoServers => Self::NoServers,
            Self::Unserved(api) => Self::Unserved(api),
            Self::Request(error) => Self::Request(error.clone()),
            Self::Answer(error) => Self::Answer(error.clone()),
            Self::TimedOut(last) => Self::TimedOut(last.clone()),
            Self::Unconfirmed(cause) => Self::Unconfirmed(cause.clone()),
            Self::NoIdempotence(cause) => Self::NoIdempotence(cause.clone()),
            Self::ReadOnly(change) => Self::ReadOnly(change),
            Self::NoBroker => Self::NoBroker,
            Self::Stopped => Self::Stopped,
        }
    }
}

impl From<ResponseError> for ClientError {
    fn from(error: ResponseError) -> Self {
        match error {
            ResponseError::Foreign => Self::NotKafka,
            ResponseError::Refused(code) => code.into(),
            ResponseError::Malformed(error) => Self::Answer(error),
        }
    }
}

impl From<ErrorCode> for ClientError {
    fn from(code: ErrorCode) -> Self {
        Self::Refused(code.into())
    }
}

/// Returns an error if a response's code is one.
pub fn check(code: i16, message: Option<&Str>) -> Result<(), ClientError> {
    let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
    if code == ErrorCode::None {
        return Ok(());
    }
    // Where the field has no default, it is empty and not null.
    let message = message.filter(|message| !message.is_empty()).map(ToString::to_string);
    Err(ClientError::Refused(ApiError { code, message }))
}

impl ClientError {
    /// An error with a message.
    pub fn refused(code: ErrorCode, message: impl Into<String>) -> Self {
        Self::Refused(ApiError::new(code, message))
    }

    /// Returns the error of a change, which says so if the change can have an effect all the same.
    #[must_use]
    pub fn after_change(self) -> Self {
        match &self {
            Self::TimedOut(_)
            | Self::Io(_)
            | Self::Refused(ApiError { code: ErrorCode::RequestTimedOut, .. }) => {
                Self::Unconfirmed(Box::new(self))
            }
            _ => self,
        }
    }

    /// True if the broker has closed the connection.
    pub(super) fn is_disconnect(&self) -> bool {
        use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
        let Self::Io(error) = self else { return false };
        matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
    }

    /// The broker's error code, if it sent one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused(refusal) => Some(refusal.code),
            Self::TimedOut(last) | Self::Unconfirmed(last) | Self::NoIdempotence(last) => {
                last.code()
            }
            _ => None,
        }
    }

    /// True if a retry can succeed.
    pub fn may_pass(&self) -> bool {
        match self {
            Self::Unreachable { .. } | Self::Io(_) => true,
            Self::Refused(refusal) => matches!(
                refusal.code,
                ErrorCode::LeaderNotAvailable
                    | ErrorCode::NotLeaderOrFollower
                    | ErrorCode::FencedLeaderEpoch
                    | ErrorCode::UnknownLeaderEpoch
                    | ErrorCode::CoordinatorLoadInProgress
                    | ErrorCode::CoordinatorNotAvailable
                    | ErrorCode::NotCoordinator
                    | ErrorCode::NotController
                    | ErrorCode::BrokerNotAvailable
                    | ErrorCode::KafkaStorageError
                    | ErrorCode::OffsetNotAvailable
            ),
            _ => false,
        }
    }
}

/// The message of Kafka's clients for a code without one.
fn text(code: ErrorCode) -> String {
    let text = match code {
        ErrorCode::UnknownServerError => {
            "The server experienced an unexpected error when processing the request."
        }
        ErrorCode::UnknownTopicOrPartition => "This server does not host this topic-partition.",
        ErrorCode::LeaderNotAvailable => {
            "There is no leader for this topic-partition as we are in the middle of a leadership \
             election."
        }
        ErrorCode::MessageTooLarge => {
            "The request included a message larger than the max message size the server will accept."
        }
        ErrorCode::NotEnoughReplicas | ErrorCode::NotEnoughReplicasAfterAppend => {
            "The partition has fewer replicas in sync than min.insync.replicas."
        }
        ErrorCode::InconsistentGroupProtocol => {
            "The group's members use other protocols; see partition.assignment.strategy."
        }
        ErrorCode::RequestTimedOut => "The request timed out.",
        ErrorCode::OffsetOutOfRange => {
            "The requested offset is not within the range of offsets maintained by the server."
        }
        ErrorCode::KafkaStorageError => "Disk error when trying to access log file on the disk.",
        ErrorCode::LogDirNotFound => {
            "The user-specified log directory is not found in the broker config."
        }
        ErrorCode::InvalidProducerEpoch => "Producer attempted to produce with an old epoch.",
        ErrorCode::TransactionalIdNotFound => "The transactionalId could not be found.",
        ErrorCode::NoReassignmentInProgress => "No partition reassignment is in progress.",
        ErrorCode::CoordinatorNotAvailable => "The coordinator is not available.",
        ErrorCode::CoordinatorLoadInProgress => {
            "The coordinator is loading and hence can't process requests."
        }
        ErrorCode::NotCoordinator => "This is not the correct coordinator.",
        ErrorCode::InvalidTopicException => {
            "The request attempted to perform an operation on an invalid topic."
        }
        ErrorCode::InvalidGroupId => "The group id is invalid.",
        ErrorCode::UnknownMemberId => "The coordinator is not aware of this member.",
        ErrorCode::InvalidRecordState => "The records are no longer acquired by this member.",
        ErrorCode::UnsupportedVersion => "The version of API is not supported.",
        ErrorCode::DelegationTokenAuthDisabled => "Delegation Token feature is not enabled.",
        ErrorCode::DelegationTokenNotFound => "Delegation Token is not found on server.",
        ErrorCode::DelegationTokenOwnerMismatch => {
            "Specified Principal is not valid Owner/Renewer."
        }
        ErrorCode::DelegationTokenRequestNotAllowed => {
            "Delegation Token requests are not allowed on PLAINTEXT/1-way SSL channels and on \
             delegation token authenticated channels."
        }
        ErrorCode::DelegationTokenAuthorizationFailed => "Delegation Token authorization failed.",
        ErrorCode::DelegationTokenExpired => "Delegation Token is expired.",
        ErrorCode::TopicDeletionDisabled => "Topic deletion is disabled.",
        ErrorCode::NonEmptyGroup => "The group is not empty.",
        ErrorCode::GroupIdNotFound => "The group id does not exist.",
        ErrorCode::GroupSubscribedToTopic => {
            "Deleting offsets of a topic is forbidden while the consumer group is actively \
             subscribed to it."
        }
        ErrorCode::TopicAuthorizationFailed => "Topic authorization failed.",
        ErrorCode::GroupAuthorizationFailed => "Group authorization failed.",
        ErrorCode::ClusterAuthorizationFailed => "Cluster authorization failed.",
        ErrorCode::TransactionalIdAuthorizationFailed => "Transactional Id authorization failed.",
        ErrorCode::ThrottlingQuotaExceeded => "The throttling quota has been exceeded.",
        ErrorCode::SecurityDisabled => "Security features are disabled.",
        _ => return format!("The broker answered with error {}.", code.name()),
    };
    text.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_message_is_replaced_by_that_of_the_code() {
        let error = check(ErrorCode::GroupAuthorizationFailed.code(), Some(&"".into()));
        assert_eq!(error.unwrap_err().to_string(), "Group authorization failed.");
    }
}
