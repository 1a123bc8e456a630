//! What became of the transactions of records, so that the page can mark those that consumers with
//! `read_committed` do not get.

use ottla_client::consumer::RangeReader;
use ottla_client::fetch::{Aborted, Fetched};
use ottla_client::{Client, ClientError, transactions};
use ottla_records::batch::{BatchHeader, batches};
use ottla_records::control::EndTransactionMarker;
use ottla_types::{SortedMap, SortedSet};
use serde::Serialize;

/// The state of a record's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    Committed,
    Aborted,
    /// It begins at this offset.
    Open(#[serde(skip)] i64),
    /// It has ended, but the broker tells how only when an earlier one has ended, too.
    Unknown,
}

/// The status of each transactional batch by its first offset, for a fetch without `read_committed`.
pub fn statuses(
    fetched: &Fetched,
    reader: &mut RangeReader,
    client: &mut Client,
) -> Result<SortedMap<i64, Status>, ClientError> {
    let mut statuses = SortedMap::new();
    // The batches of each producer whose marker is not in this response.
    let mut undecided = SortedMap::<i64, Vec<i64>>::new();
    for batch in batches(&fetched.bytes).map_while(Result::ok) {
        let BatchHeader { attributes, producer_id, base_offset, .. } = *batch.header();
        if attributes.is_transactional() && !attributes.is_control() {
            undecided.entry(producer_id.0).or_default().push(base_offset.0);
        } else if attributes.is_control()
            && let Some((marker, _)) = EndTransactionMarker::from_batch(&batch)
        {
            let status = if marker.committed { Status::Committed } else { Status::Aborted };
            let offsets = undecided.remove(&producer_id.0).unwrap_or_default();
            statuses.extend(offsets.into_iter().map(|offset| (offset, status)));
        }
    }
    let is_stable = |offset: &i64| *offset < fetched.last_stable_offset;
    if undecided.values().flatten().any(is_stable) {
        let stable = reader.fetch_once(&fetched.name, fetched.position.offset, true)?;
        let mut aborted = Aborted::new(&stable.aborted);
        for batch in batches(&stable.bytes).map_while(Result::ok) {
            let status = if aborted.hides(&batch) { Status::Aborted } else { Status::Committed };
            let header = batch.header();
            if header.attributes.is_transactional() && !header.attributes.is_control() {
                statuses.entry(header.base_offset.0).or_insert(status);
            }
        }
    }
    undecided.values_mut().for_each(|all| all.retain(|offset| !statuses.contains_key(offset)));
    if undecided.values().all(Vec::is_empty) {
        return Ok(statuses);
    }
    let producers =
        transactions::producers(client, &SortedSet::from([fetched.name.clone()]), None)?;
    let producers = producers.into_values().next().ok_or(ClientError::MissingResult)??;
    for (id, offsets) in undecided {
        let producer = producers.iter().find(|producer| producer.producer_id == id);
        let start = producer.map_or(-1, |producer| producer.current_txn_start_offset);
        let status = |offset| {
            if (0..=offset).contains(&start) { Status::Open(start) } else { Status::Unknown }
        };
        statuses.extend(offsets.into_iter().map(|offset| (offset, status(offset))));
    }
    Ok(statuses)
}
