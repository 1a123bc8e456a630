//! Reads a local replica while the brokers serve no clients.

use ottla_client::ClientError;
use ottla_client::fetch::{self, Fetched};
use ottla_partition::waiters::Isolation;
use ottla_partition::{Limits, Partition, Position, Reader};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_types::{LeaderEpoch, Offset};

const READ_BYTES: usize = 1 << 20;

/// A function that gets the key and the value of a record.
type TakeRecord<'t> = &'t mut dyn FnMut(&[u8], Option<&[u8]>);

/// A function that gets the next batches, and returns whether it wants more.
type TakeBatches<'t> = &'t mut dyn FnMut(&mut Fetched) -> Result<bool, ClientError>;

/// Passes all records of a leader or a follower to `take`, committed or not. It waits for the disk.
pub fn read_replica(replica: &Partition, take: TakeRecord<'_>) -> Result<(), String> {
    read_batches(replica, &mut |fetched| {
        let read = fetched.read(|record, _| {
            take(record.key.unwrap_or_default(), record.value);
            Ok(true)
        });
        read.map(|()| true)
    })
}

/// Passes the batches of a leader or a follower to `take`, until it wants no more.
pub fn read_batches(replica: &Partition, take: TakeBatches<'_>) -> Result<(), String> {
    read_all(replica, take).map_err(|error| error.to_string())
}

fn read_all(replica: &Partition, take: TakeBatches<'_>) -> Result<(), Box<dyn std::error::Error>> {
    let reader = Reader { isolation: Isolation::LogEnd, leader_only: false, follower: None };
    let limits = Limits { max_bytes: READ_BYTES, at_least_one: true };
    let mut position = Position {
        fetch_offset: replica.offsets().log_start,
        current_leader_epoch: LeaderEpoch::NONE,
        last_fetched_epoch: LeaderEpoch::NONE,
        log_start: Offset::NONE,
    };
    while let Some(slice) = replica.read(&reader, &position, limits)?.slice {
        let data = PartitionData { records: Some(slice.read()?.into()), ..Default::default() };
        let from = fetch::Position::at(position.fetch_offset.0);
        let mut fetched = Fetched::new(replica.name().clone(), from, data)?
            .ok_or("its log has a damaged batch")?;
        if !take(&mut fetched)? {
            break;
        }
        position.fetch_offset = Offset(fetched.end.offset);
    }
    Ok(())
}
