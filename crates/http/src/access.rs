//! Who may see the data.
//!
//! The page must not show more than its user can read as a client. So it needs a login if the broker
//! has an authorizer or a client listener other than PLAINTEXT. That of `--sasl-ssl` does not count: it
//! is there to suit an application's settings, and protects nothing unless `--host` has opened it alone.
//!
//! Besides, other sites must not read the data through the browser of a person who can reach the
//! broker. A browser lets them neither read responses nor add a header to requests, unless the name of
//! the site leads to the broker (DNS rebinding). So requests need a header, and a host name that nobody
//! else can own. Any host on the local network can claim a name such as `a.local`, so a developer's
//! broker accepts only the names of its own computer.

use std::net::{IpAddr, SocketAddr};

use hyper::StatusCode;
use hyper::header::{HOST, HeaderMap, ORIGIN};
use hyper::http::uri::Authority;
use ottla_broker::BrokerParts;
use ottla_config::added_listeners::is_sasl_ssl;
use ottla_config::ignored::SUPER_USERS;
use ottla_config::listeners::SecurityProtocol;
use ottla_config::private::is_host_for_containers;
use ottla_config::{Config, host_name, keys};
use ottla_metadata::cluster::ClusterImage;
use ottla_security::Principal;
use ottla_types::JavaTrim as _;

use super::Started;
use super::login::{Logins, Peer};
use super::responses::Refusal;

/// Endings that do not exist in the public DNS.
const PRIVATE_ENDINGS: [&str; 5] = [".localhost", ".local", ".internal", ".home.arpa", ".test"];

/// Which host names a server accepts, besides addresses and the names that are advertised or listed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum HostRule {
    /// The names of this computer. It is `ottla.http.host.check.enable`.
    ThisComputer,
    /// All names that do not exist in the public DNS, such as those of Compose and Kubernetes.
    NotPublic,
}

impl HostRule {
    /// Returns the rule for a value of `ottla.http.host.check.enable`.
    pub fn of(checks_host: bool) -> Self {
        if checks_host { Self::ThisComputer } else { Self::NotPublic }
    }
}

/// The header that the page adds to its requests.
const HEADER: &str = "ottla-view";

static ANONYMOUS: Principal = Principal::ANONYMOUS;

/// The sender of a request.
#[derive(Clone)]
pub struct User {
    /// `None` on a broker without security.
    pub login: Option<Principal>,
    pub address: SocketAddr,
}

impl User {
    pub fn principal(&self) -> &Principal {
        self.login.as_ref().unwrap_or(&ANONYMOUS)
    }
}

/// The sender of a request, if it may use the page.
pub async fn check(
    broker: &Started,
    logins: &Logins,
    peer: &Peer,
    headers: &HeaderMap,
) -> Result<User, Refusal> {
    // First, so that other sites cannot make a browser guess passwords.
    check_site(broker, headers)?;
    identify(broker, logins, peer, headers).await
}

/// The sender of a request, who must log in if the broker is secured.
pub async fn identify(
    broker: &Started,
    logins: &Logins,
    peer: &Peer,
    headers: &HeaderMap,
) -> Result<User, Refusal> {
    if !needs_credentials(&broker.parts.config.current()) && !broker.security.certificates {
        return Ok(User { login: None, address: peer.address });
    }
    log_in(broker, logins, peer, headers).await
}

/// The sender of a request that needs a login.
pub async fn log_in(
    broker: &Started,
    logins: &Logins,
    peer: &Peer,
    headers: &HeaderMap,
) -> Result<User, Refusal> {
    match logins.authenticate(broker, peer, headers).await {
        Ok(principal) => Ok(User { login: Some(principal), address: peer.address }),
        Err(failure) => Err(Refusal::new(failure.status(), failure.to_string())),
    }
}

fn check_site(broker: &Started, headers: &HeaderMap) -> Result<(), Refusal> {
    let forbidden = |reason: &str| Err(Refusal::new(StatusCode::FORBIDDEN, reason));
    let config = broker.parts.config.current();
    if !config.get(keys::OTTLA_HTTP_VIEW_ENABLE) {
        return forbidden("The web UI is turned off, because ottla.http.view.enable is false.");
    }
    if is_cross_origin(headers) || !headers.contains_key(HEADER) {
        return forbidden("Only the page of this broker can use this data.");
    }
    let host = check_host(headers, Some(&broker.parts));
    host.map_err(|(status, reason)| Refusal::new(status, reason))
}

fn host(headers: &HeaderMap) -> &str {
    headers.get(HOST).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// True if a browser says that a page of another origin has sent the request.
pub fn is_cross_origin(headers: &HeaderMap) -> bool {
    headers.get(ORIGIN).is_some_and(|origin| {
        let origin = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
        origin.is_none_or(|(_, origin)| origin != host(headers))
    })
}

/// Refuses a host name that another site could own, unless the settings of `broker` allow it.
/// Without a broker, only the names of this computer pass.
pub fn check_host(
    headers: &HeaderMap,
    broker: Option<&BrokerParts>,
) -> Result<(), (StatusCode, &'static str)> {
    let Some(broker) = broker else {
        return check_host_among(headers, HostRule::ThisComputer, &[], None);
    };
    let rule = HostRule::of(broker.config.current().get(keys::OTTLA_HTTP_HOST_CHECK_ENABLE));
    check_host_by(headers, rule, broker)
}

/// Does the same as [`check_host`], with another rule than that of the settings.
pub fn check_host_by(
    headers: &HeaderMap,
    rule: HostRule,
    broker: &BrokerParts,
) -> Result<(), (StatusCode, &'static str)> {
    let allowed = broker.config.current().get(keys::OTTLA_HTTP_ALLOWED_HOSTS);
    let image = broker.image.borrow().clone();
    check_host_among(headers, rule, &allowed, Some(&image))
}

/// The same with these names, and those that the brokers of `image` advertise.
pub fn check_host_among(
    headers: &HeaderMap,
    rule: HostRule,
    allowed: &[String],
    image: Option<&ClusterImage>,
) -> Result<(), (StatusCode, &'static str)> {
    let is_allowed = |host: &str| {
        let mut names = allowed.iter().map(|name| name.trim_end_matches('.'));
        names.any(|name| name.eq_ignore_ascii_case(host.trim_end_matches('.')))
    };
    match host(headers).parse::<Authority>() {
        Ok(host) if is_own(host.host(), rule, image) || is_allowed(host.host()) => Ok(()),
        // Health checks with `nc` name no host. A browser always does.
        _ if !headers.contains_key(HOST) => Ok(()),
        _ => Err((
            StatusCode::MISDIRECTED_REQUEST,
            "The broker does not know this host name, which could belong to another site. Use \
             localhost, an IP address, or a name in advertised.listeners or \
             ottla.http.allowed.hosts.",
        )),
    }
}

/// Where there is a login, only `super.users` pass, with or without an authorizer.
pub fn require_super_user(broker: &Started, user: &User) -> Result<(), Refusal> {
    let Some(principal) = &user.login else { return Ok(()) };
    let config = broker.parts.config.current();
    if super_users(&config).any(|it| it == (&*principal.kind, &*principal.name)) {
        return Ok(());
    }
    let reason = format!(
        "Fault injection needs a user in {SUPER_USERS}, and {principal} is not \
        listed there."
    );
    Err(Refusal::new(StatusCode::FORBIDDEN, reason))
}

/// The type and name of each.
pub fn super_users(config: &Config) -> impl Iterator<Item = (&str, &str)> {
    let setting = config.others().find(|(name, ..)| *name == SUPER_USERS);
    setting
        .map_or("", |(_, text, _)| text)
        .split(';')
        .filter_map(|it| it.java_trim().split_once(':'))
}

pub fn needs_credentials(config: &Config) -> bool {
    let mut own = config.node().listeners.iter().filter(|it| !is_sasl_ssl(config, &it.listener));
    !config.get(keys::AUTHORIZER_CLASS_NAME).is_empty()
        || own.any(|endpoint| endpoint.protocol != SecurityProtocol::Plaintext)
        || config.has_web_ui_beside_open_sasl_ssl()
}

/// True for hosts that no stranger can give to a site: addresses, the names of the rule, and those
/// that brokers advertise.
fn is_own(host: &str, rule: HostRule, image: Option<&ClusterImage>) -> bool {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    let is_advertised = || {
        let brokers = image.iter().flat_map(|image| image.brokers.values());
        let mut endpoints = brokers.flat_map(|broker| &broker.endpoints);
        endpoints.any(|endpoint| endpoint.host.eq_ignore_ascii_case(&host))
    };
    let is_of_rule = || match rule {
        HostRule::ThisComputer => {
            host == "localhost"
                || is_host_for_containers(&host)
                || host_name().eq_ignore_ascii_case(&host)
        }
        HostRule::NotPublic => {
            !host.contains('.') || PRIVATE_ENDINGS.iter().any(|ending| host.ends_with(ending))
        }
    };
    host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok() || is_of_rule() || is_advertised()
}

#[cfg(test)]
mod tests {
    use ottla_metadata::cluster::{BrokerRegistration, Endpoint};
    use ottla_types::BrokerId;

    use super::*;

    #[test]
    fn hosts_that_others_can_own_are_refused() {
        let mut image = ClusterImage::empty("cluster");
        let endpoint = Endpoint {
            listener: "PLAINTEXT".into(),
            host: "kafka.example.com".into(),
            port: 9092,
            security_protocol: ottla_metadata::cluster::SecurityProtocol::Plaintext,
        };
        let broker = BrokerRegistration {
            id: BrokerId(1),
            epoch: 0,
            incarnation_id: uuid::Uuid::nil(),
            endpoints: vec![endpoint],
            features: ottla_types::SortedMap::new(),
            rack: None,
            fenced: false,
            in_controlled_shutdown: false,
            directories: Vec::new(),
            cordoned_directories: None,
        };
        image.brokers.insert(BrokerId(1), std::sync::Arc::new(broker));
        let by_rule = |host: &str| {
            [HostRule::ThisComputer, HostRule::NotPublic].map(|it| is_own(host, it, Some(&image)))
        };
        for own in ["localhost", "127.0.0.1", "[::1]", "host.docker.internal", "Kafka.Example.com."]
        {
            assert_eq!(by_rule(own), [true, true], "{own}");
        }
        assert!(by_rule(&host_name())[0]);
        for claimable in ["a-printer", "a-printer.local", "a.localhost", "a.docker.internal"] {
            assert_eq!(by_rule(claimable), [false, true], "{claimable}");
        }
        for foreign in ["example.com", "127.0.0.1.example.com", "kafka.example.com.org"] {
            assert_eq!(by_rule(foreign), [false, false], "{foreign}");
        }
    }

    #[test]
    fn an_authorizer_or_any_secured_listener_calls_for_a_login() {
        let needs = |settings: &[(&str, &str)]| {
            needs_credentials(&Config::from_overrides(settings).unwrap())
        };
        assert!(!needs(&[]));
        assert!(needs(&[("authorizer.class.name", "any.Authorizer")]));
        let listeners =
            ("listeners", "PLAINTEXT://:9092,SASL_PLAINTEXT://:9094,CONTROLLER://:9093");
        let map = "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT";
        assert!(needs(&[listeners, ("listener.security.protocol.map", map)]));
    }
}
