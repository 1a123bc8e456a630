//! What IncrementalAlterConfigs and AlterConfigs do alike with their resources.

use std::future::Future;

use ottla_metadata::controller::Results;
use ottla_protocol::{ApiError, ErrorCode, Str};
use ottla_system::sys::hash::HashMap;

use super::alteration::named_twice;
use super::dynamic_addresses;
use crate::RequestContext;
use crate::duplicates::Named;

/// The controller's results for resources in their order. Its response can have another one.
pub fn in_order(
    resources: impl Iterator<Item = (i8, Str)>,
    responses: impl Iterator<Item = ((i8, Str), i16, Option<Str>)>,
) -> Results<()> {
    let responses = responses.map(|(name, code, text)| (name, (code, text)));
    let mut responses: HashMap<_, _> = responses.collect();
    let result = |name| {
        let (code, text) = responses.remove(&name).ok_or(ErrorCode::UnknownServerError)?;
        ApiError::check(code, text.as_deref())
    };
    resources.map(result).collect()
}

/// Makes a command of each resource, passes the valid ones to the controller, and returns the
/// results in the order of the resources. `None` stands for a resource that this broker has already
/// processed. A resource that occurs twice is an error in both places.
pub async fn each_resource<R, C, A>(
    context: &RequestContext<'_>,
    resources: &[R],
    name: impl Fn(&R) -> (i8, Str),
    command: impl Fn(&R) -> Result<Option<C>, ApiError>,
    ask: impl FnOnce(Vec<C>) -> A,
) -> Results<()>
where
    A: Future<Output = Result<Results<()>, ApiError>>,
{
    let names: Named<_> = resources.iter().map(&name).collect();
    let mut wanted = Vec::new();
    let make = |resource| {
        if names.is_repeated(&name(resource)) {
            return Err(named_twice());
        }
        let command = command(resource)?;
        let is_asked = command.is_some();
        wanted.extend(command);
        Ok(is_asked)
    };
    let made: Results<bool> = resources.iter().map(make).collect();
    let count = wanted.len();
    let addresses = dynamic_addresses::stored(context.broker);
    let answers = if count == 0 { Ok(Vec::new()) } else { ask(wanted).await };
    let answers = match answers {
        Ok(results) => {
            context.caught_up().await;
            dynamic_addresses::take_effect(context.broker, addresses).await;
            results
        }
        Err(error) => vec![Err(error); count],
    };
    let mut answers = answers.into_iter();
    let unanswered = || Err(ErrorCode::UnknownServerError.into());
    let each = made.into_iter().map(|made| match made? {
        true => answers.next().unwrap_or_else(unanswered),
        false => Ok(()),
    });
    each.collect()
}
