//! Subjects and their versions, from this node's registry or from the one in the settings.
//!
//! Nothing is kept between requests, so no user sees what was fetched with the rights of another.

use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use ottla_registry::{Right, Rights as _};
use ottla_tools::schemas::{RegistryClient, RegistryError, SchemaVersion};
use serde::{Deserialize, Serialize};

use super::list::{List, ListQuery};
use super::{Refusal, Source, TIMEOUT};
use crate::http::registry;
use crate::http::registry::access::Sender;

/// After this time, the other subjects of a page are listed only by name.
const DETAILS_TIMEOUT: Duration = Duration::from_secs(2);

impl<'a> Source<'a> {
    pub(super) fn has_registry(&self) -> bool {
        self.broker.security.other_registry.is_some() || self.broker.registry.get().is_some()
    }

    /// A client with the user's rights, whose calls together take at most [`TIMEOUT`].
    pub(super) fn registry(&self) -> Result<RegistryClient<'a>, Refusal> {
        const NONE: &str = "There is no schema registry. Start the broker with --schema-registry, \
                            or set ottla.http.view.schema.registry.url.";
        if !self.has_registry() {
            return Err(Refusal::not_found(NONE));
        }
        let broker = self.broker;
        let user = self.user.clone();
        let deadline = broker.parts.clock.monotonic() + TIMEOUT;
        let client = RegistryClient::new(Box::new(move |method, path, body| {
            let left = deadline.checked_sub(broker.parts.clock.monotonic());
            let left = left.ok_or("the schema registry takes too long")?;
            match &broker.security.other_registry {
                Some(other) => other.send(method, path, body, left),
                None => {
                    registry::call(broker, &user, method, path, body).ok_or_else(|| NONE.into())
                }
            }
        }));
        if broker.security.other_registry.is_none() || !self.has_authorizer() {
            return Ok(client);
        }
        // That registry sees the node's login, so the rules of the node's own are applied here.
        let sender = Sender::OfBroker(Arc::clone(&broker.parts), self.user.clone());
        Ok(client.restricted_to(Box::new(move |name| sender.check(Right::Read(name)).is_ok())))
    }
}

impl From<RegistryError> for Refusal {
    fn from(error: RegistryError) -> Self {
        let status = match error {
            RegistryError::Refused { status: 403, .. } | RegistryError::Denied(_) => {
                StatusCode::FORBIDDEN
            }
            RegistryError::Refused { status: 404, .. } => StatusCode::NOT_FOUND,
            RegistryError::Refused { status: 422, .. } | RegistryError::Invalid(_) => {
                StatusCode::BAD_REQUEST
            }
            // Also its 401, which is about the node's login and must not end the user's.
            _ => StatusCode::BAD_GATEWAY,
        };
        Self::new(status, format!("Cannot read schemas: {error}."))
    }
}

/// A subject with its latest version.
#[derive(Default, Serialize)]
pub struct Row {
    name: String,
    format: Option<String>,
    version: Option<i32>,
    id: Option<i32>,
}

pub fn list(source: &Source<'_>, query: &ListQuery) -> Result<List<Row>, Refusal> {
    let registry = source.registry()?;
    let rows = registry.subjects()?.into_iter().map(|name| Row { name, ..Row::default() });
    let mut list = query.page(rows.collect(), |row| row.name.clone());
    let clock = &source.broker.parts.clock;
    let deadline = clock.monotonic() + DETAILS_TIMEOUT;
    for row in list.rows.iter_mut().take_while(|_| clock.monotonic() < deadline) {
        if let Ok(latest) = registry.version(&row.name, None) {
            row.format = Some(latest.schema_type);
            row.version = latest.version;
            row.id = latest.id;
        }
    }
    Ok(list)
}

#[derive(Deserialize)]
pub struct Query {
    name: String,
    version: Option<i32>,
}

#[derive(Serialize)]
pub struct Subject {
    versions: Vec<i32>,
    /// `None` if the registry does not tell it to this user.
    compatibility: Option<String>,
    shown: SchemaVersion,
}

pub fn describe(source: &Source<'_>, query: &Query) -> Result<Subject, Refusal> {
    let registry = source.registry()?;
    Ok(Subject {
        shown: registry.version(&query.name, query.version)?,
        versions: registry.versions(&query.name)?,
        compatibility: registry.compatibility(&query.name).ok(),
    })
}
