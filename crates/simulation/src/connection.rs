//! A client's connection without a socket: one request after another goes to the handlers of the
//! broker in charge.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use ottla_broker::BrokerParts;
use ottla_client::fetch::Aborted;
use ottla_network::test_client::{decode, encode};
use ottla_network::{ConnectionInfo, ListenerInfo, Reply};
use ottla_protocol::apis::{Api, ListenerKind};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_protocol::messages::fetch_response::{AbortedTransaction, FetchResponse, PartitionData};
use ottla_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_protocol::messages::list_offsets_response::ListOffsetsResponse;
use ottla_protocol::{Chunk, Message, Records};
use ottla_records::batch::batches;
use ottla_records::compression::stored_records;
use ottla_records::record;
use ottla_security::Principal;
use ottla_system::sys::clock::{Clock, within};

use super::excuses::Excuse;
use super::model::{Kind, Place, Record};

/// How long a client waits for an answer before it closes the connection.
const PATIENCE: Duration = Duration::from_secs(30);

/// What a request is about, which decides who answers it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// All brokers know it.
    Cluster,
    Partition(Place),
    /// The only group.
    Group,
    Transactions,
}

/// An answer in progress; none when the connection is closed.
pub type Answering = Pin<Box<dyn Future<Output = Option<Bytes>> + Send>>;

/// The way to the brokers.
pub trait Route: Send + Sync {
    /// Sends a frame to the broker that is in charge, and returns the answer without its size.
    fn exchange(&self, subject: Subject, frame: Bytes) -> Answering;

    /// Whether a segment of a partition was damaged, so that a broker can send batches that are not sound.
    fn has_damage(&self, _: Place) -> bool {
        false
    }
}

/// A connection to the brokers, as a client library has it.
#[derive(Clone)]
pub struct Connection {
    pub clock: Arc<dyn Clock>,
    route: Arc<dyn Route>,
}

/// The way to the only broker.
struct Direct {
    parts: Arc<BrokerParts>,
    info: Arc<ConnectionInfo>,
}

impl Route for Direct {
    fn exchange(&self, _: Subject, frame: Bytes) -> Answering {
        Box::pin(answer(self.parts.clone(), self.info.clone(), frame.slice(4..)))
    }
}

/// A connection from the client with that number.
pub fn info(kind: ListenerKind, client: u16) -> Arc<ConnectionInfo> {
    info_of(kind, SocketAddr::from((Ipv4Addr::LOCALHOST, client)))
}

/// A connection from that address.
pub fn info_of(kind: ListenerKind, peer: SocketAddr) -> Arc<ConnectionInfo> {
    let name = if kind == ListenerKind::Broker { "PLAINTEXT" } else { "CONTROLLER" };
    let listener = Arc::new(ListenerInfo { name: name.to_owned(), kind });
    Arc::new(ConnectionInfo::new(listener, Principal::ANONYMOUS, peer))
}

/// A broker's answer to a frame, both without their size; none when it closes the connection.
pub async fn answer(
    parts: Arc<BrokerParts>,
    info: Arc<ConnectionInfo>,
    frame: Bytes,
) -> Option<Bytes> {
    let Reply::Answer(chunks) = ottla_handlers::handle(&parts, info, frame).await else {
        return None;
    };
    let mut bytes = BytesMut::new();
    for chunk in chunks {
        match chunk {
            Chunk::Bytes(piece) => bytes.extend_from_slice(&piece),
            Chunk::Region(region) => {
                let mut piece = vec![0; region.len];
                // The disk may have failed meanwhile; the socket would be closed.
                let read = region.file.read_at(&mut piece, region.position).ok()?;
                bytes.extend_from_slice(piece.get(..read).filter(|_| read == region.len)?);
            }
        }
    }
    Some(bytes.freeze().slice(4..))
}

impl Connection {
    /// Connects the client with that number to the only broker.
    pub fn new(parts: &Arc<BrokerParts>, client: u16) -> Self {
        Self::to(ListenerKind::Broker, parts, client)
    }

    /// Connects it to a listener of that kind.
    pub fn to(kind: ListenerKind, parts: &Arc<BrokerParts>, client: u16) -> Self {
        let info = info(kind, client);
        Self::on(Arc::new(Direct { parts: parts.clone(), info }), parts.clock.clone())
    }

    /// Connects a client that has this clock.
    pub fn on(route: Arc<dyn Route>, clock: Arc<dyn Clock>) -> Self {
        Self { clock, route }
    }

    /// Sends a request and waits for its answer; none when the connection is closed or
    /// the client has waited for too long.
    pub async fn call<Q: Message, R: Message>(&self, version: i16, request: &Q) -> Option<R> {
        let subject = match Q::KEY.and_then(Api::from_key)? {
            Api::AddPartitionsToTxn | Api::AddOffsetsToTxn | Api::EndTxn | Api::InitProducerId => {
                Subject::Transactions
            }
            Api::JoinGroup
            | Api::SyncGroup
            | Api::Heartbeat
            | Api::OffsetCommit
            | Api::OffsetFetch
            | Api::TxnOffsetCommit => Subject::Group,
            _ => Subject::Cluster,
        };
        self.call_about(subject, version, request).await
    }

    /// Sends a request to the broker that is in charge of the subject.
    pub async fn call_about<Q: Message, R: Message>(
        &self,
        subject: Subject,
        version: i16,
        request: &Q,
    ) -> Option<R> {
        let frame = encode(1, "test", version, request, 0);
        let answer = within(PATIENCE, self.route.exchange(subject, frame)).await??;
        Some(decode(1, version, answer))
    }

    /// The first offset that can be read.
    pub async fn log_start(&self, place: Place) -> Option<i64> {
        const EARLIEST: i64 = -2;
        let partition = ListOffsetsPartition {
            partition_index: place.1,
            timestamp: EARLIEST,
            ..Default::default()
        };
        let topic = ListOffsetsTopic {
            name: place.0.topic().into(),
            partitions: vec![partition],
            ..Default::default()
        };
        let request =
            ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
        let subject = Subject::Partition(place);
        let response: ListOffsetsResponse = self.call_about(subject, 7, &request).await?;
        let found = response.topics.first()?.partitions.first()?;
        (found.error_code == 0).then_some(found.offset)
    }

    /// Reads a partition from an offset on, as far as one answer goes; none when there is an
    /// error. Records of open and aborted transactions are left out if only committed ones are
    /// wanted.
    pub async fn fetch(&self, place: Place, from: i64, committed: bool) -> Option<Fetched> {
        self.fetch_all(&BTreeMap::from([(place, from)]), committed).await?.remove(&place)
    }

    /// Reads several partitions with one request. Those with an error are left out.
    pub async fn fetch_all(
        &self,
        from: &BTreeMap<Place, i64>,
        committed: bool,
    ) -> Option<BTreeMap<Place, Fetched>> {
        let partition = |(place, offset): (&Place, &i64)| FetchPartition {
            partition: place.1,
            fetch_offset: *offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let topic = |kind: Kind| FetchTopic {
            topic: kind.topic().into(),
            partitions: from.range((kind, 0)..=(kind, i32::MAX)).map(partition).collect(),
            ..Default::default()
        };
        let topics = Kind::ALL.into_iter().map(topic);
        let request = FetchRequest {
            min_bytes: 1,
            isolation_level: i8::from(committed),
            topics: topics.filter(|topic| !topic.partitions.is_empty()).collect(),
            ..Default::default()
        };
        let subject = from.keys().next().map_or(Subject::Cluster, |it| Subject::Partition(*it));
        let response: FetchResponse = self.call_about(subject, 12, &request).await?;
        let mut all = BTreeMap::new();
        for topic in response.responses {
            let kind = Kind::ALL.into_iter().find(|kind| *kind.topic() == *topic.topic)?;
            for data in topic.partitions.into_iter().filter(|data| data.error_code == 0) {
                let place = (kind, data.partition_index);
                if self.route.has_damage(place) && !is_sound(&data) {
                    Excuse::FlipInFetchedBatch.applies();
                    continue;
                }
                all.insert(place, Fetched::of(&data, *from.get(&place)?));
            }
        }
        Some(all)
    }
}

/// False if a client would report an error or fetch again: a checksum is wrong, or no batch is whole.
fn is_sound(data: &PartitionData) -> bool {
    let bytes = data.records.as_ref().and_then(Records::bytes).cloned().unwrap_or_default();
    let mut whole = batches(&bytes).map_while(Result::ok).peekable();
    bytes.is_empty() || whole.peek().is_some() && whole.all(|batch| batch.check_crc().is_ok())
}

/// What a fetch brought.
#[derive(Debug)]
pub struct Fetched {
    /// First offset that can be read.
    pub log_start: i64,
    pub last_stable: i64,
    /// Where the next fetch goes on.
    pub next: i64,
    pub records: BTreeMap<i64, Record>,
}

impl Fetched {
    fn of(data: &PartitionData, from: i64) -> Self {
        let bytes = data.records.as_ref().and_then(Records::bytes).cloned();
        let aborted = data.aborted_transactions.as_deref().unwrap_or_default();
        let mut records = BTreeMap::new();
        let next = each_visible(&bytes.unwrap_or_default(), aborted, &mut |record| {
            records.extend((record.offset.0 >= from).then(|| (record.offset.0, parse(record))));
        });
        let (last_stable, log_start) = (data.last_stable_offset, data.log_start_offset);
        Self { last_stable, log_start, next: next.unwrap_or(from), records }
    }
}

/// Passes on the records that a consumer gets of a response. Returns the offset after its last batch.
pub fn each_visible(
    bytes: &[u8],
    aborted: &[AbortedTransaction],
    take: &mut dyn FnMut(&record::Record<'_>),
) -> Option<i64> {
    let (mut aborted, mut next) = (Aborted::new(aborted), None);
    // The last one may be cut short.
    for batch in batches(bytes).map_while(Result::ok) {
        batch.check_crc().unwrap();
        next = Some(batch.header().next_offset().0);
        if !aborted.hides(&batch) {
            let plain = stored_records(&batch).unwrap();
            record::Records::new(batch.header(), &plain).for_each(|it| take(&it.unwrap()));
        }
    }
    next
}

/// A record of one of the simulated producers.
pub fn parse(record: &record::Record<'_>) -> Record {
    let id = record.value.or_else(|| record.headers.iter().next()?.1);
    let (producer, number) = str::from_utf8(id.unwrap()).unwrap().split_once(':').unwrap();
    Record {
        key: str::from_utf8(record.key.unwrap()).unwrap().to_owned(),
        producer: producer.parse().unwrap(),
        number: number.parse().unwrap(),
        timestamp: record.timestamp.0,
        is_tombstone: record.value.is_none(),
    }
}
