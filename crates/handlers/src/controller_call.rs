//! Calls to the controller, with the client's timeout, and the conversion of its errors.

use std::future::Future;
use std::time::Duration;

use ottla_metadata::controller::{ControllerMachine, Results};
use ottla_metadata::replicated::TypedCommand;
use ottla_protocol::{ApiError, ErrorCode, Str};
use ottla_system::sys::clock;

use super::RequestContext;

/// Refuses a request that addresses a standby controller, as Kafka does. Passed on to the active
/// one, it would seem to come from this node, and its sender would go on depending on both.
pub fn check_active(context: &RequestContext<'_>) -> Result<(), ApiError> {
    if context.is_for_controller() && !context.broker.controller.is_active() {
        return Err(ErrorCode::NotController.into());
    }
    Ok(())
}

/// Waits for the controller's answer, and until the change has taken effect on this broker; at most
/// `timeout_ms`. Without a timeout the request is an error and changes nothing, as in Kafka.
pub async fn within<T>(
    context: &RequestContext<'_>,
    timeout_ms: i32,
    answer: impl Future<Output = Result<T, ApiError>>,
) -> Result<T, ApiError> {
    let timed_out = || ApiError::from(ErrorCode::RequestTimedOut);
    let millis = u64::try_from(timeout_ms).ok().filter(|millis| *millis > 0);
    // A change that has started gets at least this much time.
    let timeout = Duration::from_millis(millis.ok_or_else(timed_out)?.max(1000));
    let answer = async {
        let answer = answer.await?;
        context.caught_up().await;
        Ok(answer)
    };
    clock::within(timeout, answer).await.unwrap_or_else(|| Err(timed_out()))
}

/// Waits for the controller's answer, and until the change has taken effect on this broker.
pub async fn applied<C: TypedCommand<ControllerMachine>>(
    context: &RequestContext<'_>,
    command: C,
) -> Result<C::Answer, ApiError> {
    let answer = context.broker.controller.submit(command).await?;
    context.caught_up().await;
    Ok(answer)
}

/// The results of `count` items. If their command has failed, each has its error.
pub fn for_each<T: Clone>(answer: Result<Results<T>, ApiError>, count: usize) -> Results<T> {
    answer.unwrap_or_else(|error| vec![Err(error); count])
}

/// Code and message of a result.
pub fn code_and_text<T>(result: &Result<T, ApiError>) -> (i16, Option<Str>) {
    result.as_ref().err().map_or_default(ApiError::to_fields)
}
