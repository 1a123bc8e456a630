//! The interface to an object store, which holds the remote segments of tiered topics.
//!
//! The crate `ottla-stores` has the real stores. A simulation uses one in memory, which can fail.

use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;

use super::disk::DiskFile;
use super::removal::Order;

/// A call of a store. It ends in a limited time, and the text of its error has no credentials.
pub type StoreCall<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// A bucket or a directory. Keys are relative to the configured prefix.
///
/// An object is complete and durable when its upload returns `Ok`. After an error it may exist.
pub trait ObjectStore: Send + Sync + Debug + 'static {
    /// Uploads bytes that are in memory.
    fn put<'a>(&'a self, key: &'a str, bytes: Bytes) -> StoreCall<'a, ()>;

    /// Uploads the first `len` bytes of a file, in limited memory.
    fn put_file<'a>(&'a self, key: &'a str, file: Arc<dyn DiskFile>, len: u64)
    -> StoreCall<'a, ()>;

    /// Downloads a range that is not empty, or less if the object ends in it. The error is
    /// `NotFound` if there is no such object.
    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> StoreCall<'a, Bytes>;

    /// Deletes an object, if it exists.
    fn delete<'a>(&'a self, key: &'a str, why: Order) -> StoreCall<'a, ()>;

    /// Removes what interrupted uploads to this key have left, also those of other processes.
    fn abort_uploads<'a>(&'a self, key: &'a str) -> StoreCall<'a, ()>;
}
