//! Operations and their results as the messages of the share coordinator's five APIs. `[P]`

use std::sync::Arc;

use ottla_protocol::messages::{self, requests};
use ottla_protocol::{ErrorCode, Request};
use ottla_types::{LeaderEpoch, Offset, TopicId};

use super::{Operation, Reply, SharePartitionKey, StateError, StateSummary, StateWrite};

/// The result of an operation.
pub type Outcome = Result<Reply, StateError>;

/// A request for one kind of [`Operation`] on share partitions of one group.
pub trait StateRequest: Request {
    /// The request for operations of its kind, which are sorted by their keys.
    fn of(operations: &[(&SharePartitionKey, &Operation)]) -> Self;

    /// What the request asks for. Nothing if it is incomplete, as in Kafka.
    fn operations(&self) -> Vec<(SharePartitionKey, Operation)>;

    /// The response with these results.
    fn response(outcomes: &[(SharePartitionKey, Outcome)]) -> Self::Response;

    /// The results in a response, by topic and partition.
    fn outcomes(response: &Self::Response) -> Vec<((TopicId, i32), Outcome)>;
}

/// The messages have the same shape, but no type in common. `$fill_*` set the fields of one
/// partition in the request and in the response, and `$operation` and `$reply` read them.
macro_rules! state_request {
    (
        $api:ident, $request:ident::$topic:ident, $response:ident::$result:ident,
        $fill_request:expr, $operation:expr, $fill_response:expr, $reply:expr,
    ) => {
        const _: () = {
            use messages::$request::{PartitionData, $topic};
            use messages::$response::{PartitionResult, $result};

            const FILL_REQUEST: fn(&mut PartitionData, &Operation) = $fill_request;
            const OPERATION: fn(&PartitionData) -> Operation = $operation;
            const FILL_RESPONSE: fn(&mut PartitionResult, &Reply) = $fill_response;
            const REPLY: fn(&PartitionResult) -> Reply = $reply;

            impl StateRequest for requests::$api {
                fn of(operations: &[(&SharePartitionKey, &Operation)]) -> Self {
                    let mut request = Self::default();
                    for same in operations.chunk_by(|a, b| a.0.topic_id == b.0.topic_id) {
                        let mut topic = $topic::default();
                        for (key, operation) in same {
                            let mut data =
                                PartitionData { partition: key.partition, ..Default::default() };
                            FILL_REQUEST(&mut data, operation);
                            topic.topic_id = key.topic_id;
                            topic.partitions.push(data);
                        }
                        request.topics.push(topic);
                    }
                    if let Some((key, _)) = operations.first() {
                        request.group_id = (&key.group_id).into();
                    }
                    request
                }

                fn operations(&self) -> Vec<(SharePartitionKey, Operation)> {
                    let mut operations = Vec::new();
                    if self.group_id.is_empty()
                        || self.topics.iter().any(|topic| topic.partitions.is_empty())
                    {
                        return operations;
                    }
                    let group_id = Arc::<str>::from(&self.group_id);
                    for topic in &self.topics {
                        operations.extend(topic.partitions.iter().map(|data| {
                            let key = SharePartitionKey {
                                group_id: Arc::clone(&group_id),
                                topic_id: topic.topic_id,
                                partition: data.partition,
                            };
                            (key, OPERATION(data))
                        }));
                    }
                    operations
                }

                fn response(outcomes: &[(SharePartitionKey, Outcome)]) -> Self::Response {
                    let mut response = Self::Response::default();
                    for same in outcomes.chunk_by(|a, b| a.0.topic_id == b.0.topic_id) {
                        let mut topic = $result::default();
                        for (key, outcome) in same {
                            let mut result =
                                PartitionResult { partition: key.partition, ..Default::default() };
                            match outcome {
                                Ok(reply) => FILL_RESPONSE(&mut result, reply),
                                Err(error) => {
                                    result.error_code = error.code.code();
                                    result.error_message = Some((*error.message).into());
                                }
                            }
                            topic.topic_id = key.topic_id;
                            topic.partitions.push(result);
                        }
                        response.results.push(topic);
                    }
                    response
                }

                fn outcomes(response: &Self::Response) -> Vec<((TopicId, i32), Outcome)> {
                    let mut outcomes = Vec::new();
                    for topic in &response.results {
                        outcomes.extend(topic.partitions.iter().map(|result| {
                            let checked = check(result.error_code, result.error_message.as_deref());
                            ((topic.topic_id, result.partition), checked.map(|()| REPLY(result)))
                        }));
                    }
                    outcomes
                }
            }
        };
    };
}

fn check(code: i16, message: Option<&str>) -> Result<(), StateError> {
    match (ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError), message) {
        (ErrorCode::None, _) => Ok(()),
        (code, None | Some("")) => Err(code.into()),
        (code, Some(message)) => Err(StateError::new(code, message.to_owned())),
    }
}

state_request! {
    InitializeShareGroupState,
    initialize_share_group_state_request::InitializeStateData,
    initialize_share_group_state_response::InitializeStateResult,
    |data, operation| {
        if let Operation::Initialize { state_epoch, start_offset } = operation {
            (data.state_epoch, data.start_offset) = (*state_epoch, start_offset.0);
        }
    },
    |data| Operation::Initialize {
        state_epoch: data.state_epoch,
        start_offset: Offset(data.start_offset),
    },
    |_, _| {},
    |_| Reply::default(),
}

state_request! {
    ReadShareGroupState,
    read_share_group_state_request::ReadStateData,
    read_share_group_state_response::ReadStateResult,
    |data, operation| {
        if let Operation::Read(leader_epoch) = operation {
            data.leader_epoch = leader_epoch.0;
        }
    },
    |data| Operation::Read(LeaderEpoch(data.leader_epoch)),
    |result, Reply { summary, batches }| {
        (result.state_epoch, result.start_offset) = (summary.state_epoch, summary.start_offset.0);
        result.state_batches = batches.iter().map(Into::into).collect();
    },
    |result| Reply {
        summary: StateSummary {
            state_epoch: result.state_epoch,
            start_offset: Offset(result.start_offset),
            ..StateSummary::default()
        },
        batches: result.state_batches.iter().map(Into::into).collect(),
    },
}

state_request! {
    WriteShareGroupState,
    write_share_group_state_request::WriteStateData,
    write_share_group_state_response::WriteStateResult,
    |data, operation| {
        if let Operation::Write(write) = operation {
            (data.state_epoch, data.leader_epoch) = (write.state_epoch, write.leader_epoch.0);
            data.start_offset = write.start_offset.0;
            data.delivery_complete_count = write.delivery_complete_count;
            data.state_batches = write.batches.iter().map(Into::into).collect();
        }
    },
    |data| Operation::Write(StateWrite {
        state_epoch: data.state_epoch,
        leader_epoch: LeaderEpoch(data.leader_epoch),
        start_offset: Offset(data.start_offset),
        delivery_complete_count: data.delivery_complete_count,
        batches: data.state_batches.iter().map(Into::into).collect(),
    }),
    |_, _| {},
    |_| Reply::default(),
}

state_request! {
    DeleteShareGroupState,
    delete_share_group_state_request::DeleteStateData,
    delete_share_group_state_response::DeleteStateResult,
    |_, _| {},
    |_| Operation::Delete,
    |_, _| {},
    |_| Reply::default(),
}

state_request! {
    ReadShareGroupStateSummary,
    read_share_group_state_summary_request::ReadStateSummaryData,
    read_share_group_state_summary_response::ReadStateSummaryResult,
    |_, _| {},
    |_| Operation::ReadSummary,
    |result, Reply { summary, .. }| {
        (result.state_epoch, result.leader_epoch) = (summary.state_epoch, summary.leader_epoch.0);
        result.start_offset = summary.start_offset.0;
        result.delivery_complete_count = summary.delivery_complete_count;
    },
    |result| Reply {
        summary: StateSummary {
            state_epoch: result.state_epoch,
            leader_epoch: LeaderEpoch(result.leader_epoch),
            start_offset: Offset(result.start_offset),
            delivery_complete_count: result.delivery_complete_count,
        },
        batches: Vec::new(),
    },
}
