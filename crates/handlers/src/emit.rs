//! The one way on which handlers tell what has happened.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_broker::events::{Event, Origin};
use ottla_network::ConnectionInfo;
use ottla_protocol::apis::Api;

use super::{Call, RequestContext};

impl RequestContext<'_> {
    /// If nothing observes the broker, this costs a branch.
    #[inline]
    pub fn emit<'e>(&self, event: impl FnOnce() -> Event<'e>) {
        if self.broker.is_observed {
            self.broker.observer.request(&self.origin(), event());
        }
    }

    #[inline]
    pub(super) fn origin(&self) -> Origin<'_> {
        let Self {
            broker, connection, client_id, api, api_version, received, is_forwarded, ..
        } = *self;
        Origin { broker, connection, client_id, api, api_version, received, is_forwarded }
    }

    /// For work that goes on when the client has disconnected.
    pub(super) fn detach(&self) -> Emitter {
        // A copy of the connection would delay what must happen at its end.
        let ConnectionInfo { listener, principal, peer, .. } = self.connection;
        self.emitter(Arc::new(ConnectionInfo::new(Arc::clone(listener), principal.clone(), *peer)))
    }

    fn emitter(&self, connection: Arc<ConnectionInfo>) -> Emitter {
        let Self { api, api_version, received, is_forwarded, .. } = *self;
        let (broker, client_id) = (Arc::clone(self.broker), self.client_id.to_owned());
        Emitter { broker, connection, client_id, api, api_version, received, is_forwarded }
    }
}

impl Call {
    /// For a step of dispatch that passes the call on.
    pub(super) fn emitter(&self) -> Emitter {
        self.context().emitter(Arc::clone(&self.connection))
    }
}

/// Emits the events of a request without its context.
pub(super) struct Emitter {
    pub broker: Arc<BrokerParts>,
    pub connection: Arc<ConnectionInfo>,
    client_id: String,
    api: Api,
    api_version: i16,
    pub received: Duration,
    is_forwarded: bool,
}

impl Emitter {
    pub fn emit<'e>(&self, event: impl FnOnce() -> Event<'e>) {
        let Self {
            ref broker,
            ref connection,
            ref client_id,
            api,
            api_version,
            received,
            is_forwarded,
        } = *self;
        if broker.is_observed {
            let origin =
                Origin { broker, connection, client_id, api, api_version, received, is_forwarded };
            broker.observer.request(&origin, event());
        }
    }
}
