//! An object store in memory that is slow, down, full or wrong.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_system::sys::clock::sleep;
use ottla_system::sys::disk::DiskFile;
use ottla_system::sys::object_store::{ObjectStore, StoreCall};
use ottla_system::sys::random::Random;
use ottla_system::sys::removal::Order;
use parking_lot::Mutex;

use super::orders::Orders;
use crate::cluster::planted::Planted;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    #[default]
    Sound,
    Slow,
    /// Calls fail, some only after a long time.
    Down,
    /// Uploads fail, and leave parts.
    Full,
    /// Calls fail although they have their effect, uploads even seconds later.
    Uncertain,
    /// Downloaded records have a flipped bit, or are cut off.
    Wrong,
    /// The parts of interrupted uploads cannot be removed.
    KeepsParts,
}

#[derive(Debug, Default)]
pub struct Contents {
    objects: BTreeMap<String, Bytes>,
    /// The keys of interrupted uploads.
    parts: BTreeSet<String>,
    /// Uploads that arrive at a time, whatever has become of their process.
    late: Vec<(Duration, String, Bytes)>,
    now: Duration,
    condition: Condition,
    until: Duration,
    pub downloads: usize,
    /// The keys of objects that were deleted since the last step.
    pub deleted: Vec<String>,
}

#[derive(Debug)]
pub struct MemoryStore {
    pub contents: Mutex<Contents>,
    pub orders: Mutex<Orders>,
    random: Random,
    planted: Planted,
}

impl MemoryStore {
    pub fn new(random: Random, planted: Planted) -> Arc<Self> {
        Arc::new(Self { contents: Mutex::default(), orders: Mutex::default(), random, planted })
    }

    pub fn set_condition(&self, condition: Condition, until: Duration) {
        let mut contents = self.contents.lock();
        (contents.condition, contents.until) = (condition, until);
    }

    pub fn advance_to(&self, now: Duration) {
        let contents = &mut *self.contents.lock();
        contents.now = now;
        let arrived = contents.late.extract_if(.., |late| late.0 <= now);
        contents.objects.extend(arrived.map(|(_, key, bytes)| (key, bytes)));
    }

    /// Of the objects, and of uploads that are interrupted or on their way.
    pub fn keys(&self) -> Vec<String> {
        let contents = self.contents.lock();
        let late = contents.late.iter().map(|late| &late.1);
        contents.objects.keys().chain(&contents.parts).chain(late).cloned().collect()
    }

    /// Waits as long as a call takes, and returns the condition that it meets.
    async fn begin(&self) -> io::Result<Condition> {
        let condition = {
            let contents = self.contents.lock();
            let is_spared = matches!(contents.condition, Condition::Uncertain | Condition::Wrong)
                && self.random.below(2) == 0;
            if contents.now < contents.until && !is_spared {
                contents.condition
            } else {
                Condition::Sound
            }
        };
        let longest = match condition {
            Condition::Slow => 3000,
            Condition::Down if self.random.below(4) == 0 => 15_000,
            _ => 10,
        };
        sleep(Duration::from_millis(self.random.below(longest))).await;
        if condition == Condition::Down {
            Err(io::ErrorKind::TimedOut.into())
        } else {
            Ok(condition)
        }
    }

    async fn change(&self, change: impl FnOnce(&mut Contents)) -> io::Result<()> {
        let condition = self.begin().await?;
        change(&mut self.contents.lock());
        if condition == Condition::Uncertain { Err(io::ErrorKind::TimedOut.into()) } else { Ok(()) }
    }
}

impl ObjectStore for MemoryStore {
    fn put<'a>(&'a self, key: &'a str, bytes: Bytes) -> StoreCall<'a, ()> {
        Box::pin(async move {
            let is_first = self.contents.lock().parts.insert(key.to_owned());
            let condition = self.begin().await?;
            if condition == Condition::Full {
                let lies = self.planted == Planted::DeletedWithoutCopy;
                return if lies { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) };
            }
            let contents = &mut *self.contents.lock();
            if is_first {
                contents.parts.remove(key);
            }
            if condition == Condition::Uncertain {
                let delay = Duration::from_millis(self.random.below(2) * self.random.below(10_000));
                contents.late.push((contents.now + delay, key.to_owned(), bytes));
                return Err(io::ErrorKind::TimedOut.into());
            }
            contents.objects.insert(key.to_owned(), bytes);
            Ok(())
        })
    }

    fn put_file<'a>(
        &'a self,
        key: &'a str,
        file: Arc<dyn DiskFile>,
        len: u64,
    ) -> StoreCall<'a, ()> {
        Box::pin(async move {
            let mut bytes = vec![0; len as usize];
            file.read_exact_at(&mut bytes, 0)?;
            self.put(key, bytes.into()).await
        })
    }

    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> StoreCall<'a, Bytes> {
        Box::pin(async move {
            let condition = self.begin().await?;
            let mut contents = self.contents.lock();
            contents.downloads += 1;
            let object = contents.objects.get(key).ok_or(io::ErrorKind::NotFound)?;
            let mut bytes =
                object[range.start as usize..object.len().min(range.end as usize)].to_vec();
            if condition == Condition::Wrong && key.ends_with(".log") {
                let at = self.random.below(bytes.len() as u64) as usize;
                match self.random.below(10) {
                    bit @ ..8 => bytes[at] ^= 1 << bit,
                    _ => bytes.truncate(at),
                }
            }
            Ok(bytes.into())
        })
    }

    fn delete<'a>(&'a self, key: &'a str, _: Order) -> StoreCall<'a, ()> {
        Box::pin(self.change(move |contents| {
            contents.deleted.extend(contents.objects.remove_entry(key).map(|it| it.0));
        }))
    }

    fn abort_uploads<'a>(&'a self, key: &'a str) -> StoreCall<'a, ()> {
        Box::pin(async move {
            if self.begin().await? == Condition::KeepsParts {
                return Err(io::ErrorKind::InvalidInput.into());
            }
            self.change(move |contents| contents.parts.retain(|it| it != key)).await
        })
    }
}
