//! What a copy has done, and why it stops. `[P]`

use ottla_client::ClientError;
use ottla_client::consumer::Losses;
use ottla_formats::placement::CopyPlacement;
use ottla_formats::schemas::{Part, RegistryError, SchemaId};

use super::Ranges;
use crate::write::{Choice, RecordPlace, Refusal, WriteError};

/// What a copy has done, or what it would do in a dry run.
#[derive(Debug, Default)]
pub struct CopyOutcome {
    /// The target has acknowledged this many records.
    pub copied: u64,
    /// This many records were passed to the producer.
    pub sent: u64,
    /// The target has refused these records, or has not acknowledged them.
    pub failed: Vec<RecordPlace>,
    /// The target may have some of the failed records all the same.
    pub may_be_stored: bool,
    /// This many records may have been stored twice, which happens only without idempotence.
    pub possible_duplicates: usize,
    /// The target was created with this many partitions.
    pub created_partitions: Option<i32>,
    /// The new topic has the broker's defaults, because the source's configs cannot be read.
    pub lacks_source_configs: bool,
    /// This many versions of subjects were added to the target's registry.
    pub registered_schemas: usize,
    /// This many keys or values begin like a schema id that neither registry has, and are unchanged.
    pub unknown_ids: u64,
    /// The keys were placed in this way. It is `None` for a target with one partition.
    pub placement: Option<CopyPlacement>,
    /// The write plan has made these choices.
    pub choices: Vec<Choice>,
    /// A dry run has found partitions that take no records at present, and says so in this sentence.
    pub outage: Option<String>,
    /// The write plan was asked to collect its refusals, and has found these.
    pub refusals: Vec<Refusal>,
    /// These partitions of the source have lost records while they were read.
    pub losses: Losses,
    /// These offsets have not been read.
    pub rest: Ranges,
    /// The copy has stopped early for this reason.
    pub error: Option<CopyError>,
}

/// Why a copy does not begin, or stops.
#[derive(Debug)]
pub enum CopyError {
    /// The source and the target are the same topic.
    SameTopic,
    /// The write plan refuses this record, or all of them.
    Refused(Option<RecordPlace>, Refusal),
    /// This subject of the target would get another latest version.
    ProtectedSubject(String),
    /// Only the target's registry has this id, so the record would be read with a wrong schema.
    ForeignId(Part, SchemaId),
    /// Most records have an id in this part, such as this one, and the source's registry has none of them.
    UnknownIds(Part, SchemaId),
    /// The schema of this part cannot be copied.
    Registry(Part, RegistryError),
    /// The source cannot be read.
    Source(ClientError),
    /// The target cannot be created or written.
    Target(ClientError),
    /// A client was told to stop.
    Interrupted,
}

impl CopyError {
    pub(super) fn of_source(error: ClientError) -> Self {
        if matches!(error, ClientError::Stopped) { Self::Interrupted } else { Self::Source(error) }
    }

    pub(super) fn of_target(error: ClientError) -> Self {
        if matches!(error, ClientError::Stopped) { Self::Interrupted } else { Self::Target(error) }
    }

    pub(super) fn at(place: RecordPlace, error: WriteError) -> Self {
        match error {
            WriteError::Refused(refusal) => Self::Refused(Some(place), refusal),
            error => error.into(),
        }
    }
}

impl From<WriteError> for CopyError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Refused(refusal) => Self::Refused(None, refusal),
            WriteError::Client(error) => Self::of_target(error),
        }
    }
}
