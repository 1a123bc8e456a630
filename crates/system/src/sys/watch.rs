//! A channel with one value: senders replace it, and receivers are told that it has changed.
//!
//! The same as `tokio::sync::watch`, except that receivers are woken in the order in which they began
//! to wait. Tokio's order is random, and a simulation must do the same each time for a seed.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use parking_lot::{RwLock, RwLockReadGuard};
use tokio::sync::Notify;

#[derive(Debug)]
struct Shared<T> {
    value: RwLock<T>,
    /// How often the value has changed. It is written while the value is locked.
    version: AtomicU64,
    senders: AtomicUsize,
    receivers: AtomicUsize,
    /// Wakes receivers after a change, and when the last sender is dropped.
    changed: Notify,
    /// Wakes senders when the last receiver is dropped.
    abandoned: Notify,
}

impl<T> Shared<T> {
    fn has_no_senders(&self) -> bool {
        self.senders.load(Ordering::Acquire) == 0
    }

    /// Waits for another version than the last one that was seen.
    async fn change_since(&self, seen: &mut u64) -> Result<(), Closed> {
        loop {
            // It is told of changes from now on, before it is polled.
            let changed = self.changed.notified();
            // A value that came before the end is seen first.
            let is_closed = self.has_no_senders();
            let version = self.version.load(Ordering::Acquire);
            if version != *seen {
                *seen = version;
                return Ok(());
            }
            if is_closed {
                return Err(Closed);
            }
            changed.await;
        }
    }
}

/// Replaces the value.
#[derive(Debug)]
pub struct Sender<T> {
    shared: Arc<Shared<T>>,
}

/// Reads the value and waits for changes.
#[derive(Debug)]
pub struct Receiver<T> {
    shared: Arc<Shared<T>>,
    /// The last version that this receiver has seen.
    seen: u64,
}

/// The value, locked for reading.
#[derive(Debug)]
pub struct Ref<'a, T>(RwLockReadGuard<'a, T>);

/// All senders were dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the channel is closed")]
pub struct Closed;

/// A channel with this value, which counts as seen.
pub fn channel<T>(value: T) -> (Sender<T>, Receiver<T>) {
    let sender = Sender::new(value);
    let receiver = sender.subscribe();
    (sender, receiver)
}

impl<T> Deref for Ref<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> Sender<T> {
    /// A sender without receivers.
    pub fn new(value: T) -> Self {
        let shared = Shared {
            value: RwLock::new(value),
            version: AtomicU64::new(0),
            senders: AtomicUsize::new(1),
            receivers: AtomicUsize::new(0),
            changed: Notify::new(),
            abandoned: Notify::new(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Replaces the value and returns the old one.
    pub fn send_replace(&self, mut value: T) -> T {
        self.send_modify(|old| std::mem::swap(old, &mut value));
        value
    }

    /// Changes the value.
    pub fn send_modify(&self, change: impl FnOnce(&mut T)) {
        self.send_if_modified(|value| {
            change(value);
            true
        });
    }

    /// Changes the value. Receivers are only told if `change` returns true.
    pub fn send_if_modified(&self, change: impl FnOnce(&mut T) -> bool) -> bool {
        let mut value = self.shared.value.write();
        let has_changed = change(&mut value);
        if has_changed {
            self.shared.version.fetch_add(1, Ordering::Release);
        }
        drop(value);
        if has_changed {
            self.shared.changed.notify_waiters();
        }
        has_changed
    }

    /// The value.
    pub fn borrow(&self) -> Ref<'_, T> {
        Ref(self.shared.value.read())
    }

    /// A receiver that has seen the present value.
    pub fn subscribe(&self) -> Receiver<T> {
        self.shared.receivers.fetch_add(1, Ordering::Relaxed);
        let seen = self.shared.version.load(Ordering::Acquire);
        Receiver { shared: self.shared.clone(), seen }
    }

    /// Whether there are no receivers.
    pub fn is_closed(&self) -> bool {
        self.shared.receivers.load(Ordering::Acquire) == 0
    }

    /// Waits until there are no receivers.
    pub async fn closed(&self) {
        loop {
            let abandoned = self.shared.abandoned.notified();
            if self.is_closed() {
                return;
            }
            abandoned.await;
        }
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.shared.senders.fetch_add(1, Ordering::Relaxed);
        Self { shared: self.shared.clone() }
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if self.shared.senders.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.shared.changed.notify_waiters();
        }
    }
}

impl<T> Receiver<T> {
    /// The value. It does not count as seen.
    pub fn borrow(&self) -> Ref<'_, T> {
        Ref(self.shared.value.read())
    }

    /// The value, which counts as seen.
    pub fn borrow_and_update(&mut self) -> Ref<'_, T> {
        let value = self.shared.value.read();
        self.seen = self.shared.version.load(Ordering::Acquire);
        Ref(value)
    }

    /// Whether there is a value that was not seen.
    ///
    /// # Errors
    ///
    /// All senders were dropped.
    pub fn has_changed(&self) -> Result<bool, Closed> {
        if self.shared.has_no_senders() {
            return Err(Closed);
        }
        Ok(self.shared.version.load(Ordering::Acquire) != self.seen)
    }

    /// The present value counts as not seen.
    pub fn mark_changed(&mut self) {
        self.seen = self.seen.wrapping_sub(1);
    }

    /// Waits for a value that was not seen, which then counts as seen.
    ///
    /// # Errors
    ///
    /// All senders were dropped, and there is no such value.
    pub async fn changed(&mut self) -> Result<(), Closed> {
        self.shared.change_since(&mut self.seen).await
    }

    /// Waits until `is_wanted` returns true for the value, which may have been seen before. The value
    /// then counts as seen.
    ///
    /// # Errors
    ///
    /// All senders were dropped, and it returns false for the last value.
    pub async fn wait_for(
        &mut self,
        mut is_wanted: impl FnMut(&T) -> bool,
    ) -> Result<Ref<'_, T>, Closed> {
        loop {
            {
                let value = self.shared.value.read();
                self.seen = self.shared.version.load(Ordering::Acquire);
                if is_wanted(&value) {
                    return Ok(Ref(value));
                }
            }
            self.shared.change_since(&mut self.seen).await?;
        }
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        self.shared.receivers.fetch_add(1, Ordering::Relaxed);
        Self { shared: self.shared.clone(), seen: self.seen }
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        if self.shared.receivers.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.shared.abandoned.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;

    use super::*;

    #[tokio::test]
    async fn receivers_are_woken_in_the_order_in_which_they_wait() {
        let (sender, receiver) = channel(0);
        let order = Arc::new(Mutex::new(Vec::new()));
        for number in 0..20 {
            let (mut receiver, order) = (receiver.clone(), order.clone());
            tokio::spawn(async move {
                assert_eq!(*receiver.wait_for(|value| *value == 1).await.unwrap(), 1);
                order.lock().push(number);
            });
        }
        tokio::task::yield_now().await;
        assert_eq!(sender.send_replace(1), 0);
        tokio::task::yield_now().await;
        assert_eq!(*order.lock(), (0..20).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn the_last_value_is_seen_before_the_end() {
        let (sender, mut receiver) = channel(0);
        assert_eq!(receiver.has_changed(), Ok(false));
        assert!(!sender.send_if_modified(|_| false));
        sender.clone().send_modify(|value| *value += 1);
        assert_eq!(receiver.has_changed(), Ok(true));
        drop(sender);
        assert_eq!(receiver.changed().await, Ok(()));
        assert_eq!(*receiver.borrow(), 1);
        assert_eq!(receiver.changed().await, Err(Closed));
        assert_eq!(receiver.wait_for(|value| *value == 1).await.map(|value| *value), Ok(1));
        assert!(receiver.wait_for(|value| *value == 2).await.is_err());
    }

    #[tokio::test]
    async fn a_sender_notices_that_nobody_listens() {
        let (sender, receiver) = channel(());
        let closed = tokio::spawn(async move { sender.closed().await });
        tokio::task::yield_now().await;
        assert!(!closed.is_finished());
        drop(receiver);
        closed.await.unwrap();
    }
}
