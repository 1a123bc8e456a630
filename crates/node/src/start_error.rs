//! Why a broker does not start.

use std::io;
use std::path::PathBuf;

use ottla_broker::tls::ListenerTlsError;
use ottla_metadata::controller::ControllerStartError;
use ottla_metadata::controller::bootstrap::FormatError;
use ottla_network::BindError;
use ottla_protocol::ApiError;
use ottla_storage::log_manager::StoreError;
use ottla_storage::log_manager::meta_properties::MetaPropertiesError;
use thiserror::Error;

/// Why a broker does not start. The message tells the user what to do.
#[derive(Debug, Error)]
pub enum StartError {
    /// A listener uses a security protocol that is not supported yet.
    #[error("listener {listener} uses {protocol}, which is not supported yet")]
    UnservedProtocol {
        /// The listener's name.
        listener: String,
        /// `SSL`, `SASL_PLAINTEXT` or `SASL_SSL`.
        protocol: &'static str,
    },
    /// A listener cannot be bound, or its security settings cannot be used.
    #[error("{0}")]
    Bind(String),
    /// A directory cannot be formatted.
    #[error("cannot format {}: {source}", .dir.display())]
    Format {
        /// The directory.
        dir: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The log directories or the metadata log cannot be used.
    #[error("{0}")]
    Storage(String),
    /// The controller stopped before it was ready.
    #[error("the controller does not respond: {0}")]
    Controller(String),
    /// No controller was found, or it rejected the registration.
    #[error("registration of the broker failed: {0}")]
    Unregistered(String),
    /// The controller does not unfence the broker in time.
    #[error("the controller did not unfence the broker in time")]
    StaysFenced,
    /// A topic of `ottla.create.topics` cannot be created.
    #[error("topic {name} cannot be created: {reason}")]
    Topic {
        /// The topic.
        name: String,
        /// The controller's error.
        reason: ApiError,
    },
    /// A thread or runtime cannot be started.
    #[error(
        "cannot start a thread or its runtime: {0}. Check the limits of processes (`ulimit -u`, a container's pids) and of open files"
    )]
    Thread(#[source] io::Error),
}

/// Errors of the layers below are kept as text, because callers can only print them.
macro_rules! told {
    ($($error:ty => $variant:ident;)*) => {
        $(impl From<$error> for StartError {
            fn from(error: $error) -> Self {
                Self::$variant(error.to_string())
            }
        })*
    };
}

told! {
    BindError => Bind;
    ListenerTlsError => Bind;
    StoreError => Storage;
    MetaPropertiesError => Storage;
    FormatError => Storage;
    ControllerStartError => Storage;
    ApiError => Controller;
}

/// A [`StartError`] with what the program needs for its advice. That type is public, and can get neither
/// a variant nor a field.
#[derive(Debug, Error)]
#[error("{error}")]
pub struct StartFailure {
    pub error: StartError,
    /// Another process has a port for Kafka's protocol, or a directory.
    pub is_taken: bool,
    /// The port that another process has, also if it is one for HTTP.
    pub taken_port: Option<u16>,
}

impl StartFailure {
    /// Returns the failure to bind a port for HTTP, for which a second broker's `--port` is no remedy.
    pub fn of_http(error: BindError) -> Self {
        Self { is_taken: false, ..error.into() }
    }
}

impl From<StartError> for StartFailure {
    fn from(error: StartError) -> Self {
        Self { error, is_taken: false, taken_port: None }
    }
}

impl From<BindError> for StartFailure {
    fn from(error: BindError) -> Self {
        let taken_port = error.port_in_use();
        Self { is_taken: taken_port.is_some(), taken_port, error: error.into() }
    }
}

impl From<StoreError> for StartFailure {
    fn from(error: StoreError) -> Self {
        Self {
            is_taken: matches!(error, StoreError::Locked(_)),
            taken_port: None,
            error: error.into(),
        }
    }
}
