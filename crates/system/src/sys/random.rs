//! Random numbers, from a seed in tests that must be reproducible.

use std::fmt::Debug;
use std::sync::Arc;

use ottla_types::is_ordinary_uuid;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use uuid::Uuid;

/// A random number generator, shared between threads.
#[derive(Clone, Debug)]
pub struct Random {
    random: Arc<Mutex<StdRng>>,
}

impl Random {
    /// A generator with a random seed.
    pub fn from_system() -> Self {
        Self { random: Arc::new(Mutex::new(rand::make_rng())) }
    }

    /// A generator that returns the same numbers for the same seed.
    pub fn from_seed(seed: u64) -> Self {
        Self { random: Arc::new(Mutex::new(StdRng::seed_from_u64(seed))) }
    }

    /// A random number of 64 bits.
    pub fn next_u64(&self) -> u64 {
        self.random.lock().next_u64()
    }

    /// A random number below `end`; 0 if `end` is 0.
    pub fn below(&self, end: u64) -> u64 {
        if end == 0 { 0 } else { self.next_u64() % end }
    }

    /// A random UUID of version 4 as Kafka assigns them: not reserved, and without a dash at the
    /// beginning of its text.
    pub fn uuid(&self) -> Uuid {
        loop {
            let mut bytes = [0; 16];
            self.random.lock().fill_bytes(&mut bytes);
            let id = uuid::Builder::from_random_bytes(bytes).into_uuid();
            if is_ordinary_uuid(id) {
                return id;
            }
        }
    }
}
