//! The time that a request has to create, extend or delete topics.

use ottla_broker::events::Event;

use crate::RequestContext;

/// Below the request timeouts of clients. A change that has begun goes on after it.
const IN_PLACE_OF_ZERO_MS: i32 = 5000;

/// With ZooKeeper, a timeout of 0 or less meant that the client does not wait for the change.
pub fn effective(context: &RequestContext<'_>, timeout_ms: i32) -> i32 {
    if timeout_ms > 0 {
        return timeout_ms;
    }
    if context.broker.config.current().behavior().accepts_zero_timeout {
        return IN_PLACE_OF_ZERO_MS;
    }
    context.emit(|| Event::ExpiredAtOnce);
    timeout_ms
}
