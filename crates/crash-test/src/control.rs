//! The calls with which a crash test feeds its broker, places faults and reads the broker's state.

use std::any::Any;
use std::time::Duration;

use hyper::header::{CONTENT_TYPE, HOST};
use hyper::{Method, Request, StatusCode};
use ottla_client::producer::{NewRecord, ProducerSettings};
use ottla_client::{Client, ClientSettings, offsets};
use ottla_formats::schemas::login::Login;
use ottla_formats::schemas::{Decoder, RegistryClient, RemoteRegistry, Server};
use ottla_network::HttpClient;
use ottla_operations::plan::Mode;
use ottla_operations::topics::NewTopic;
use ottla_operations::topics::requests::create_one;
use ottla_operations::write::{Producer, RecordPlace};
use ottla_protocol::ErrorCode;
use ottla_system::sys::clock::{SystemClock, wall_now, within};
use ottla_types::{SortedMap, TopicPartition};
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};

use crate::Error;
use crate::faults::Effect;
use crate::input::InputRecord;

/// Fault rules skip this client id, and the list of requests leaves it out.
const CLIENT_ID: &str = "ottla-faults";
const TIMEOUT: Duration = Duration::from_secs(60);
const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// An input topic that the seed does not define gets at least this many partitions.
const PARTITIONS: i32 = 3;

/// This is a running broker with fault injection.
pub struct Broker {
    /// The `HOST:PORT` of its plaintext listener.
    pub servers: String,
    /// Says how a service in a container reaches it. It is empty, or begins with a space.
    pub advice_for_containers: String,
    /// The `HOST:PORT` of its HTTP listener.
    pub http: String,
    /// The URL of its schema registry, with credentials if it needs some.
    pub registry: Option<String>,
    /// The environment variables that lead a service to it.
    pub variables: Vec<(String, String)>,
    /// Dropping this stops the broker.
    pub process: Box<dyn Any>,
}

/// A rule makes the requests of one API fail.
#[derive(Clone, Copy, Debug)]
pub struct Rule<'r> {
    /// The name of the API, or `all`.
    pub api: &'r str,
    /// The topic that a request must have.
    pub topic: Option<&'r str>,
    /// What happens to the request.
    pub effect: Effect,
    /// True if it fires only once.
    pub is_once: bool,
}

/// A `Control` has the connections to one broker.
pub struct Control {
    /// The Kafka client.
    pub client: Client,
    producers: SortedMap<String, Producer>,
    runtime: Runtime,
    /// It comes last, so that the connections close before it stops.
    pub broker: Broker,
}

fn host_and_port(address: &str) -> Result<(&str, u16), Error> {
    let parts = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    parts.ok_or_else(|| Error::Failed(format!("The broker's address {address} has no port.")))
}

impl Control {
    /// Prepares the connections.
    pub fn new(broker: Broker) -> Result<Self, Error> {
        let (host, port) = host_and_port(&broker.servers)?;
        let settings = ClientSettings {
            bootstrap_servers: vec![(host.to_owned(), port)],
            address_map: SortedMap::new(),
            controllers: false,
            client_id: CLIENT_ID.to_owned(),
            request_timeout: TIMEOUT,
            api_timeout: TIMEOUT,
            security: Default::default(),
            local: None,
            is_read_only: false,
        };
        let client = Client::new(settings, SystemClock::shared(), Box::new(|_| {}));
        let runtime = Builder::new_current_thread().enable_all().build()?;
        Ok(Self { client, producers: SortedMap::new(), runtime, broker })
    }

    /// Returns a client for the broker's schema registry, if it has one.
    pub fn registry(&self) -> Option<RegistryClient<'static>> {
        let server = Server::parse(self.broker.registry.as_ref()?)?;
        let registry = RemoteRegistry::new(vec![server], Login::default(), None, None);
        Some(RegistryClient::remote(registry, TIMEOUT))
    }

    /// Returns a decoder for a topic's records, if the broker has a schema registry.
    pub fn decoder(&self, topic: &str) -> Option<Decoder<'static>> {
        Some(Decoder::new(self.registry()?, topic, SystemClock::shared()))
    }

    /// Returns the producer for a topic of [`Self::ensure_topic`].
    pub fn producer(&mut self, topic: &str) -> Result<&mut Producer, Error> {
        self.producers
            .get_mut(topic)
            .ok_or_else(|| Error::Failed(format!("There is no input topic {topic}.")))
    }

    /// Creates an input topic with at least this many partitions, unless it exists.
    pub fn ensure_topic(&mut self, name: &str, partitions: i32) -> Result<(), Error> {
        let partitions = Some(partitions.max(PARTITIONS));
        let topic = NewTopic { partitions, ..NewTopic::named(name) };
        if let Err(error) = create_one(&mut self.client, &topic, Mode::Run)
            && error.code() != Some(ErrorCode::TopicAlreadyExists)
        {
            let text = format!("the topic {name:?} of --input cannot be created: {error}");
            return Err(Error::Usage(text));
        }
        let settings = ProducerSettings {
            is_idempotent: false,
            retries: 0,
            max_request_size: MAX_RESPONSE_BYTES,
            buffer_memory: MAX_RESPONSE_BYTES,
            ..Default::default()
        };
        let mut producer = Producer::new(self.client.fork(), name, settings)?;
        producer.connect()?;
        self.producers.insert(name.to_owned(), producer);
        Ok(())
    }

    /// Writes records to topics of [`Self::ensure_topic`], and returns when the broker has them.
    pub fn produce(&mut self, records: &[&InputRecord]) -> Result<(), Error> {
        let now = wall_now();
        for (topic, producer) in &mut self.producers {
            for record in records.iter().filter(|it| *it.partition.topic == **topic) {
                let headers =
                    record.headers.iter().map(|it| (&it.0[..], it.1.as_deref())).collect();
                let new = NewRecord {
                    key: record.key.as_deref(),
                    value: record.value.as_deref(),
                    headers,
                };
                producer.send_to(
                    Some(record.partition.partition),
                    &new,
                    record.timestamp.unwrap_or(now),
                    RecordPlace::of_number(0),
                )?;
            }
            producer.flush()?;
            if let Some(error) = producer.outcomes().into_iter().find_map(|it| it.offset.err()) {
                return Err(Error::Usage(format!(
                    "the broker refuses the input for {topic}: {error}"
                )));
            }
        }
        Ok(())
    }

    /// Makes an empty partition begin at offset 1, by writing a record and deleting it.
    pub fn skip_an_offset(&mut self, record: &InputRecord) -> Result<(), Error> {
        self.produce(&[record])?;
        let ends = SortedMap::<TopicPartition, i64>::from([(record.partition.clone(), 1)]);
        for (_, start) in offsets::delete_records(&mut self.client, &ends)? {
            start?;
        }
        Ok(())
    }

    fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(StatusCode, Value), Error> {
        let address = &self.broker.http;
        let (host, port) = host_and_port(address)?;
        let head = Request::builder().method(method).uri(path);
        let head = head.header(HOST, address).header(CONTENT_TYPE, "application/json");
        let client = HttpClient { host, port, tls: None, max_body_bytes: MAX_RESPONSE_BYTES };
        let body = body.map_or_default(Value::to_string);
        let failed = |reason: &dyn ToString| {
            Error::Failed(format!(
                "The broker does not respond at {address}: {}.",
                reason.to_string()
            ))
        };
        let response =
            self.runtime.block_on(async { within(TIMEOUT, client.send(head, body.into())).await });
        let (status, body) =
            response.ok_or_else(|| failed(&"timed out"))?.map_err(|it| failed(&it))?;
        Ok((status, serde_json::from_slice(&body).map_err(|it| failed(&it))?))
    }

    fn call(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value, Error> {
        match self.send(method, &format!("/faults/{path}"), body)? {
            (StatusCode::OK, json) => Ok(json),
            (_, json) => Err(refused(path, &json)),
        }
    }

    /// Returns the list of a route below `/faults/`, such as `requests`.
    pub fn list(&self, name: &str, query: &str) -> Result<Vec<Value>, Error> {
        let mut response = self.call(Method::GET, &format!("{name}{query}"), None)?;
        Ok(response[name].as_array_mut().map_or_default(std::mem::take))
    }

    /// Adds a fault rule, and returns its id.
    pub fn add_rule(&self, rule: Rule<'_>) -> Result<u64, Error> {
        let (effect, error, delay_ms) = match rule.effect {
            Effect::Hold => ("hold", None, None),
            Effect::Disconnect => ("disconnect", None, None),
            Effect::Delay(delay) => ("delay", None, Some(delay.as_millis() as u64)),
            Effect::Error(error) => ("error", Some(error.name()), None),
            Effect::ErrorAfter(error) => ("error_after", Some(error.name()), None),
        };
        let times = rule.is_once.then_some(1);
        let fields = json!({ "api": rule.api, "topic": rule.topic, "effect": effect, "error": error, "delay_ms": delay_ms, "times": times });
        Ok(self.call(Method::POST, "rules", Some(&fields))?["id"].as_u64().unwrap_or_default())
    }

    /// Returns how often the current rules have fired.
    pub fn hits(&self) -> Result<u64, Error> {
        Ok(self.list("rules", "")?.iter().filter_map(|rule| rule["hits"].as_u64()).sum())
    }

    /// Removes rules, and returns how often they have fired.
    pub fn remove_rules(&self, ids: &[u64]) -> Result<u64, Error> {
        let remove = |id| self.call(Method::DELETE, &format!("rules/{id}"), None);
        ids.iter().map(|id| Ok(remove(id)?["hits"].as_u64().unwrap_or_default())).sum()
    }

    /// Removes all rules.
    pub fn clear_rules(&self) -> Result<(), Error> {
        self.call(Method::DELETE, "rules", None).map(drop)
    }

    /// Ends the session of one member of a group, or of all. Returns false if there is none.
    pub fn expire_members(&self, group: &str, member: Option<&str>) -> Result<bool, Error> {
        self.act("expire-member", &json!({ "group": group, "member": member }))
    }

    /// Aborts a transaction as its timeout would, unless it has ended.
    pub fn time_out_transaction(&self, id: &str) -> Result<bool, Error> {
        self.act("time-out-transaction", &json!({ "transactional_id": id }))
    }

    fn act(&self, action: &str, fields: &Value) -> Result<bool, Error> {
        match self.send(Method::POST, &format!("/faults/actions/{action}"), Some(fields))? {
            (StatusCode::OK, _) => Ok(true),
            (StatusCode::NOT_FOUND | StatusCode::CONFLICT, _) => Ok(false),
            (_, json) => Err(refused(action, &json)),
        }
    }

    /// Returns the broker's hint about a client that uses TLS or SASL on the wrong listener, if it has one.
    pub fn mismatch(&self) -> Option<String> {
        let (_, response) = self.send(Method::GET, "/hints", None).ok()?;
        let mut hints = response["hints"].as_array()?.iter();
        let hint = hints.find(|it| it["kind"] == "tls" || it["kind"] == "sasl")?;
        hint["text"].as_str().map(str::to_owned)
    }

    /// Returns a group from which a consumer has dropped out, and the `max.poll.interval.ms` that it has exceeded.
    pub fn late_poll(&self) -> Result<Option<(String, i64)>, Error> {
        let report = match self.send(Method::GET, "/report?details=true", None)? {
            (StatusCode::OK, report) => report,
            (_, json) => return Err(refused("report", &json)),
        };
        let late = |group: &Value| {
            Some((group["name"].as_str()?.to_owned(), group["exceeded_poll_interval_ms"].as_i64()?))
        };
        Ok(report["groups"].as_array().into_iter().flatten().find_map(late))
    }

    /// Waits a few seconds at most until a group's consumers know where they start to read a topic.
    pub fn await_assignment(&self, group: &str, topic: &str) -> Result<(), Error> {
        let fields = [("group", group), ("topic", topic), ("timeout_ms", "5000")];
        let query = serde_urlencoded::to_string(fields).unwrap_or_default();
        self.send(Method::GET, &format!("/wait/assigned?{query}"), None).map(drop)
    }
}

fn refused(route: &str, response: &Value) -> Error {
    let reason = response["error"].as_str().unwrap_or_default();
    Error::Failed(format!("The broker refuses the call {route}: {reason}"))
}
