//! Who sends a request: a user of a SASL listener, or the owner of a client certificate.
//!
//! Each request carries its credentials, and there are no sessions or cookies. So a removed user or an
//! expired token loses access at once, and a browser adds no password to requests of other sites.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::StatusCode;
use hyper::header::{AUTHORIZATION, HeaderMap};
#[cfg(feature = "view")]
use ottla_formats::schemas::RemoteRegistry;
use ottla_network::Authenticator;
use ottla_network::client::Security;
use ottla_security::Principal;
use ottla_security::tls::ServerTls;
use ottla_types::SortedMap;
use parking_lot::Mutex;

use super::Started;

/// Maximum number of failed logins of one address in a [`WINDOW`]. Logins in progress count as failed,
/// so it exceeds the number of requests that run at a time.
const MAX_FAILURES: u32 = 20;
const WINDOW: Duration = Duration::from_secs(60);
/// Maximum number of addresses whose failures are remembered.
const MAX_ADDRESSES: usize = 4096;

/// The other side of a connection.
#[derive(Clone)]
pub struct Peer {
    pub address: SocketAddr,
    /// True if it is on this host, so that its requests cross no network.
    pub is_on_this_host: bool,
    /// The principal of its client certificate.
    pub certificate: Option<Principal>,
}

/// The ways to log in that a node has, and its own credentials.
#[derive(Default)]
pub struct HttpSecurity {
    /// For the page's requests to other brokers.
    pub node: Security,
    /// The schema registry that the page uses in place of the node's own, with the login for it.
    #[cfg(feature = "view")]
    pub other_registry: Option<RemoteRegistry>,
    /// The listener whose users can log in.
    pub users: Option<Arc<Authenticator>>,
    /// The HTTP listener asks for client certificates.
    pub certificates: bool,
    /// Its keys, which the schema registry uses, too.
    pub tls: Option<Arc<ServerTls>>,
    /// The names of the listeners for clients that other hosts can reach.
    pub open_listeners: Vec<String>,
}

/// Why a request has no principal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoginFailure {
    #[error(
        "This broker is secured, and nobody can log in here: that needs a SASL listener (named in \
         ottla.http.login.listener if it requires certificates), or ottla.http.ssl.enable and \
         listener.name.http.ssl.client.auth."
    )]
    Impossible,
    #[error(
        "This broker requires credentials. Log in with a user and password, a token, or a \
        client certificate."
    )]
    Missing,
    #[error("The credentials are not valid.")]
    Invalid,
    #[error("Too many failed logins from this address. Try again in a minute.")]
    TooMany,
}

impl LoginFailure {
    pub fn status(self) -> StatusCode {
        match self {
            Self::Impossible => StatusCode::FORBIDDEN,
            Self::Missing | Self::Invalid => StatusCode::UNAUTHORIZED,
            Self::TooMany => StatusCode::TOO_MANY_REQUESTS,
        }
    }
}

/// Checks credentials, and limits guesses.
#[derive(Default)]
pub struct Logins {
    failures: Mutex<Failures>,
}

impl Logins {
    /// The principal of a request. An `Authorization` header takes precedence over a certificate.
    pub async fn authenticate(
        &self,
        broker: &Started,
        peer: &Peer,
        headers: &HeaderMap,
    ) -> Result<Principal, LoginFailure> {
        let HttpSecurity { users, certificates, .. } = &broker.security;
        if users.is_none() && !certificates {
            return Err(LoginFailure::Impossible);
        }
        if !headers.contains_key(AUTHORIZATION) {
            return peer.certificate.clone().ok_or(LoginFailure::Missing);
        }
        let (users, address) = (users.as_ref().ok_or(LoginFailure::Invalid)?, peer.address);
        let verify = |credentials| async move {
            match credentials {
                Credentials::Password(user, password) => {
                    users.check_password(&user, &password, address).await
                }
                Credentials::Token(token) => {
                    users.check_token(&token, address).await.map(|it| it.0)
                }
            }
        };
        self.check(peer, headers, broker.parts.clock.monotonic(), verify).await
    }

    /// Passes the credentials in `Authorization` to `verify`, if the address has a guess left.
    pub async fn check<F: Future<Output = Option<Principal>>>(
        &self,
        peer: &Peer,
        headers: &HeaderMap,
        now: Duration,
        verify: impl FnOnce(Credentials) -> F,
    ) -> Result<Principal, LoginFailure> {
        let header = headers.get(AUTHORIZATION).ok_or(LoginFailure::Missing)?;
        let credentials = Credentials::parse(header.as_bytes()).ok_or(LoginFailure::Invalid)?;
        // Counted first: a client that disconnects before the response has had its guess, too.
        let network = network_of(peer.address.ip());
        if !self.failures.lock().add(network, now) {
            return Err(LoginFailure::TooMany);
        }
        let principal = verify(credentials).await.ok_or(LoginFailure::Invalid)?;
        self.failures.lock().remove_one(network);
        Ok(principal)
    }
}

pub enum Credentials {
    Password(String, String),
    Token(String),
}

impl Credentials {
    /// Reads the value of `Authorization` (RFC 7617 and 6750).
    fn parse(header: &[u8]) -> Option<Self> {
        let (scheme, value) = str::from_utf8(header).ok()?.split_once(' ')?;
        if scheme.eq_ignore_ascii_case("bearer") {
            return Some(Self::Token(value.trim().to_owned()));
        }
        let value = scheme.eq_ignore_ascii_case("basic").then_some(value.trim())?;
        let pair = String::from_utf8(STANDARD.decode(value).ok()?).ok()?;
        let (user, password) = pair.split_once(':')?;
        Some(Self::Password(user.to_owned(), password.to_owned()))
    }
}

/// One host often has a whole /64 of IPv6.
fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
        address @ IpAddr::V4(_) => address,
    }
}

/// For each address, the end of its window and the failures in it.
#[derive(Default)]
struct Failures(SortedMap<IpAddr, (Duration, u32)>);

impl Failures {
    /// False if the address has no attempt left.
    fn add(&mut self, address: IpAddr, now: Duration) -> bool {
        if self.0.len() >= MAX_ADDRESSES && !self.0.contains_key(&address) {
            let oldest = self.0.iter().min_by_key(|(_, (ends, _))| *ends).map(|(it, _)| *it);
            self.0.retain(|known, (ends, _)| now < *ends && Some(*known) != oldest);
        }
        let window = self.0.entry(address).or_default();
        if now >= window.0 {
            *window = (now + WINDOW, 0);
        }
        let has_attempt = window.1 < MAX_FAILURES;
        window.1 += u32::from(has_attempt);
        has_attempt
    }

    /// A success takes back its own attempt only, so one valid account buys no guesses for others.
    fn remove_one(&mut self, address: IpAddr) {
        self.0.entry(address).and_modify(|(_, count)| *count = count.saturating_sub(1));
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use ottla_system::testing::fuzz::fuzz;

    use super::*;

    #[test]
    fn an_address_has_a_few_guesses_a_minute() {
        let mut failures = Failures::default();
        let address = |text: &str| network_of(text.parse().unwrap());
        for _ in 0..MAX_FAILURES {
            assert!(failures.add(address("2001:db8::1"), Duration::ZERO));
            failures.remove_one(address("2001:db8::1"));
            assert!(failures.add(address("2001:db8::2"), Duration::ZERO));
        }
        assert!(!failures.add(address("2001:db8::3"), WINDOW / 2));
        assert!(failures.add(address("2001:db8:1::1"), WINDOW / 2));
        assert!(failures.add(address("2001:db8::3"), WINDOW));
        for bits in 0..u32::try_from(MAX_ADDRESSES).unwrap() + 10 {
            assert!(failures.add(Ipv4Addr::from_bits(bits).into(), WINDOW));
        }
        assert_eq!(failures.0.len(), MAX_ADDRESSES);
    }

    #[test]
    fn a_password_may_have_colons_and_a_user_none() {
        let header = format!("bAsic {}", STANDARD.encode("zoë:a:b"));
        let parsed = Credentials::parse(header.as_bytes());
        assert!(matches!(parsed, Some(Credentials::Password(a, b)) if a == "zoë" && b == "a:b"));
        fuzz(500, &[header.into(), "Bearer a.b.".into()], |bytes| {
            let parsed = Credentials::parse(bytes);
            assert!(!matches!(parsed, Some(Credentials::Password(user, _)) if user.contains(':')));
        });
    }
}
