//! The option `--zookeeper` of Kafka's tools before 3.0: the brokers are looked up there.

use std::ffi::OsString;
use std::time::Duration;

use ottla_config::listeners::SecurityProtocol;
use ottla_config::{Sources, java_options};
use ottla_network::client::Tcp;
use ottla_security::credentials::parse_password;
use ottla_security::sasl::{ScramCredential, ScramHash, random_salt};
use ottla_system::sys::clock::{SystemClock, sleep, within};
use ottla_types::SortedMap;
use ottla_zookeeper::client::{Ensemble, Error, Session};
use ottla_zookeeper::{brokers, users};

use crate::Failure;

/// The tools that take the option. `cub kafka-ready` uses the first.
pub const TOOLS: [&str; 4] = ["broker-api-versions", "configs", "reassign-partitions", "topics"];

/// Marks a value of `--bootstrap-server` as the address of ZooKeeper.
pub const PREFIX: &str = "zookeeper://";

/// As in Kafka's old tools. Jobs often start together with ZooKeeper and the brokers.
const TIMEOUT: Duration = Duration::from_secs(30);
/// For a host name that is not known. The service has probably been removed.
const UNKNOWN_HOST_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Turns `--zookeeper` into a value of `--bootstrap-server`.
pub fn rewrite(arguments: &[OsString]) -> Vec<OsString> {
    let mut rest = arguments.iter();
    let mut rewritten = Vec::new();
    while let Some(argument) = rest.next() {
        let text = argument.to_str().unwrap_or_default();
        let address = match text.split_once('=').map_or((text, None), |(name, it)| (name, Some(it)))
        {
            ("--zookeeper" | "-zookeeper", value) => value.or_else(|| rest.next()?.to_str()),
            _ => None,
        };
        let servers = address.map(|address| format!("--bootstrap-server={PREFIX}{address}").into());
        rewritten.push(servers.unwrap_or_else(|| argument.clone()));
    }
    rewritten
}

/// The addresses of the running brokers' listeners with this protocol, separated by commas.
pub fn find_brokers(address: &str, protocol: SecurityProtocol) -> Result<String, Failure> {
    let brokers = retry(address, async |session| {
        Ok(Some(brokers::list(session).await?).filter(|all| !all.is_empty()))
    })?;
    let endpoints = brokers.iter().flat_map(|broker| &broker.endpoints);
    let fitting: Vec<_> = endpoints.filter(|it| it.1 == protocol).map(|it| &*it.0).collect();
    if fitting.is_empty() {
        return Err(Failure::Message(format!(
            "--zookeeper only finds the brokers, and they have no {} listener. Name a file with \
             security.protocol and a login with --command-config.",
            protocol.name()
        )));
    }
    Ok(fitting.join(","))
}

/// Leaves a user's credentials for the first broker; false if they must be sent to a running one.
pub fn store_user(
    address: &str,
    user: &str,
    added: &SortedMap<String, String>,
) -> Result<bool, Failure> {
    let mut credentials = Vec::new();
    for (key, text) in added {
        let Some(hash) = ScramHash::from_name(key) else { return Ok(false) };
        let (iterations, password) = parse_password(hash, text).map_err(Failure::Message)?;
        let salt = random_salt();
        let salted = hash.salted_password(password.as_bytes(), &salt, iterations);
        let stored_key = hash.stored_key(&salted);
        let server_key = hash.server_key(&salted);
        credentials.push((hash, ScramCredential { salt, stored_key, server_key, iterations }));
    }
    retry(address, async |session| {
        users::store_for_import(session, user, &credentials).await.map(Some)
    })
}

/// Repeats `attempt` until it has a result. `None` means that no broker runs yet.
fn retry<T>(
    address: &str,
    attempt: impl AsyncFn(&mut Session) -> Result<Option<T>, Error>,
) -> Result<T, Failure> {
    let java = java_options::properties(&Sources::from_process(None, Vec::new()).env);
    let ensemble = Ensemble::new(address, &|name| java.get(name).cloned());
    let mut ensemble =
        ensemble.map_err(|reason| Failure::Message(format!("--zookeeper: {reason}")))?;
    ensemble.restricts_nodes = true;
    let mut obstacle = Error::TimedOut.to_string();
    let clock = SystemClock::shared();
    let start = clock.monotonic();
    let repeated = async {
        loop {
            let result = async {
                let mut session = ensemble.connect(&Tcp).await?;
                let mut found = attempt(&mut session).await?;
                while found.is_none() {
                    "no broker is registered".clone_into(&mut obstacle);
                    sleep(RETRY_INTERVAL).await;
                    found = attempt(&mut session).await?;
                }
                session.close().await;
                Ok::<_, Error>(found)
            };
            match result.await {
                Ok(found) => return found,
                Err(error) => {
                    obstacle = error.to_string();
                    if matches!(error, Error::UnknownHost)
                        && clock.monotonic() > start + UNKNOWN_HOST_TIMEOUT
                    {
                        return None;
                    }
                }
            }
            sleep(RETRY_INTERVAL).await;
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let found = runtime.block_on(within(TIMEOUT, repeated)).flatten();
    // A name lookup may still run.
    runtime.shutdown_background();
    found.ok_or_else(|| Failure::Message(format!("Timed out waiting for {ensemble}: {obstacle}")))
}
