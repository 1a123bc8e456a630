//! Who may use the registry. In a broker, logins are those of the web UI, and a subject has the ACLs of
//! its topic. Alone, each user of the password file may do everything.

use std::sync::Arc;
use std::time::Duration;

use hyper::header::{ORIGIN, USER_AGENT};
use hyper::http::request::Parts;
use ottla_broker::BrokerParts;
use ottla_config::added_listeners;
use ottla_registry::{Response, Right, Rights};
use ottla_security::Principal;
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

use super::headers::text;
use super::{Cors, PasswordFile};
use crate::Started;
use crate::access::{self, HostRule, User};
use crate::login::{Credentials, Logins, Peer};

pub enum Access {
    Broker(Arc<Started>, HostRule),
    Standalone(Standalone),
}

#[derive(Default)]
pub struct Standalone {
    pub users: Option<PasswordFile>,
    /// Paths that need no login; `/*` at the end stands for all below.
    pub open_paths: Vec<String>,
    /// Further host names by which browsers may reach it.
    pub hosts: Vec<String>,
    /// Every request must use one of those names, or a name of this computer.
    pub checks_host: bool,
    pub cors: Cors,
}

impl Access {
    /// Keeps other sites out. Unless the registry accepts only the names of this computer, programs may
    /// use any host name: a browser adds `Origin` to each request that could change something, and no
    /// page can prevent that.
    pub(super) fn check_site(&self, request: &Parts) -> Result<(), Response> {
        let headers = &request.headers;
        let (rule, is_allowed_site) = match self {
            Self::Broker(_, rule) => (*rule, false),
            Self::Standalone(own) => (HostRule::of(own.checks_host), own.cors.allows(request)),
        };
        if !is_allowed_site && access::is_cross_origin(headers) {
            return Err(Response::error(403, "Other web sites cannot use this registry"));
        }
        let is_browser =
            headers.contains_key(ORIGIN) || text(headers, USER_AGENT).starts_with("Mozilla/");
        if rule == HostRule::NotPublic && (is_allowed_site || !is_browser) {
            return Ok(());
        }
        let host = match self {
            Self::Standalone(own) => access::check_host_among(headers, rule, &own.hosts, None),
            Self::Broker(broker, _) => access::check_host_by(headers, rule, &broker.parts),
        };
        host.map_err(|(status, reason)| Response::error(status.as_u16(), reason))
    }

    pub(super) async fn identify(
        &self,
        logins: &Logins,
        peer: &Peer,
        request: &Parts,
        now: Duration,
    ) -> Result<Sender, Response> {
        match self {
            Self::Broker(broker, _) => {
                // Unlike the web UI, it serves the application, whose login is to be tested.
                let user = match added_listeners::login(&broker.parts.config.current()) {
                    Some(_) => access::log_in(broker, logins, peer, &request.headers).await,
                    None => access::identify(broker, logins, peer, &request.headers).await,
                };
                match user {
                    Ok(user) => Ok(Sender::OfBroker(Arc::clone(&broker.parts), user)),
                    Err(refusal) => Err(Response::error(refusal.status.as_u16(), &refusal.reason)),
                }
            }
            Self::Standalone(own @ Standalone { users: Some(users), .. })
                if !own.is_open(request.uri.path()) =>
            {
                let verify = |credentials| {
                    std::future::ready(match credentials {
                        Credentials::Password(user, password) => {
                            users.admits(&user, &password).then(|| Principal::user(user))
                        }
                        Credentials::Token(_) => None,
                    })
                };
                match logins.check(peer, &request.headers, now, verify).await {
                    Ok(_) => Ok(Sender::Unrestricted),
                    Err(failure) => {
                        Err(Response::error(failure.status().as_u16(), &failure.to_string()))
                    }
                }
            }
            Self::Standalone(_) => Ok(Sender::Unrestricted),
        }
    }
}

impl Standalone {
    fn is_open(&self, path: &str) -> bool {
        self.open_paths.iter().any(|open| match open.strip_suffix("/*") {
            Some(top) => {
                path.strip_prefix(top).is_some_and(|it| it.is_empty() || it.starts_with('/'))
            }
            None => path == open,
        })
    }
}

/// The sender of a request.
pub enum Sender {
    Unrestricted,
    OfBroker(Arc<BrokerParts>, User),
}

impl Rights for Sender {
    fn check(&self, right: Right<'_>) -> Result<(), String> {
        let Self::OfBroker(parts, user) = self else { return Ok(()) };
        let of_topic = |operation, subject| (operation, ResourceType::Topic, topic_of(subject));
        let (operation, kind, name) = match right {
            Right::Read(subject) => of_topic(Operation::Describe, subject),
            Right::Register(subject) => of_topic(Operation::Write, subject),
            Right::Delete(subject) => of_topic(Operation::Delete, subject),
            Right::Configure(subject) => of_topic(Operation::AlterConfigs, subject),
            Right::Administer => (Operation::AlterConfigs, ResourceType::Cluster, CLUSTER_NAME),
        };
        let principal = user.principal();
        match parts.allows(principal, user.address.ip(), operation, kind, name) {
            true => Ok(()),
            false => Err(format!("{principal} lacks the right {operation:?} on {kind:?} {name}")),
        }
    }
}

/// The topic whose ACLs apply to a subject. It need not exist.
pub fn topic_of(subject: &str) -> &str {
    subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key")).unwrap_or(subject)
}
