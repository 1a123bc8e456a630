//! The running brokers: ephemeral nodes in `/brokers/ids`, in Kafka's format.

use ottla_config::listeners::{Endpoint, SecurityProtocol};
use ottla_types::{HostPort, Timestamp};
use serde_json::{Map, Value, json};

use crate::client::{Error, Mode, Session};

const PATH: &str = "/brokers/ids";
const CONTROLLER: &str = "/controller";
/// The field that tells Ottla's registrations from Kafka's.
const MARK: &str = "ottla";

pub struct Broker {
    pub id: i32,
    pub is_ottla: bool,
    /// `HOST:PORT` and protocol of each listener.
    pub endpoints: Vec<(String, SecurityProtocol)>,
}

pub async fn list(session: &mut Session) -> Result<Vec<Broker>, Error> {
    let mut brokers = Vec::new();
    for name in session.children(PATH).await? {
        let Ok(id) = name.parse() else { continue };
        brokers.extend(session.get(&format!("{PATH}/{id}")).await?.map(|it| parse(id, &it.data)));
    }
    Ok(brokers)
}

fn parse(id: i32, data: &[u8]) -> Broker {
    let fields: Value = serde_json::from_slice(data).unwrap_or_default();
    let endpoint = |text: &Value| {
        let (listener, address) = text.as_str()?.split_once("://")?;
        let protocol = fields["listener_security_protocol_map"][listener].as_str();
        Some((address.to_owned(), SecurityProtocol::from_name(protocol.unwrap_or(listener))?))
    };
    let endpoints = fields["endpoints"].as_array().into_iter().flatten().filter_map(endpoint);
    Broker { id, is_ottla: fields[MARK] == true, endpoints: endpoints.collect() }
}

pub(crate) fn registration(endpoints: &[Endpoint], rack: Option<&str>, now: Timestamp) -> String {
    let url = |Endpoint { listener, host, port, .. }: &Endpoint| {
        format!("{listener}://{}", HostPort(host.as_deref().unwrap_or_default(), *port))
    };
    let protocols = endpoints.iter().map(|it| (it.listener.clone(), it.protocol.name().into()));
    let plain = endpoints.iter().find(|it| it.protocol == SecurityProtocol::Plaintext);
    let fields = json!({
        "version": 4,
        "endpoints": endpoints.iter().map(url).collect::<Vec<_>>(),
        "listener_security_protocol_map": protocols.collect::<Map<_, _>>(),
        "host": plain.map(|it| &it.host),
        "port": plain.map_or(-1, |it| i32::from(it.port)),
        "rack": rack,
        "jmx_port": -1,
        "timestamp": now.0.to_string(),
        MARK: true,
    });
    fields.to_string()
}

/// Takes the place of Kafka's controller until the session ends, so that none of Kafka's brokers can
/// lead a partition. Returns the id of Kafka's broker if one has that place.
pub(crate) async fn hold_controller(session: &mut Session, id: i32) -> Result<Option<i32>, Error> {
    let Some(node) = session.get(CONTROLLER).await? else {
        let fields = json!({"version": 1, "brokerid": id, "timestamp": "0", MARK: true});
        session.create(CONTROLLER, fields.to_string().as_bytes(), Mode::Ephemeral).await?;
        return Ok(None);
    };
    let fields: Value = serde_json::from_slice(&node.data).unwrap_or_default();
    let holder = fields["brokerid"].as_i64().and_then(|id| i32::try_from(id).ok());
    Ok(holder.filter(|_| fields[MARK] != true))
}

/// Registers a broker until the session ends. False while the node of a killed Kafka has not expired.
pub(crate) async fn register(session: &mut Session, id: i32, data: &str) -> Result<bool, Error> {
    let path = format!("{PATH}/{id}");
    if session.get(&path).await?.is_some_and(|node| parse(id, &node.data).is_ottla) {
        session.delete(&path).await?;
    }
    session.create(&path, data.as_bytes(), Mode::Ephemeral).await
}
