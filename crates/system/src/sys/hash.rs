//! Hash maps whose order is random, and the same in each run of a test.
//!
//! The order can decide which task runs first. A simulation must do the same each time for a seed.

#[cfg(any(test, feature = "testing"))]
use self::testing::Keys;
/// Clients choose many keys, and must not be able to choose some that collide.
#[cfg(not(any(test, feature = "testing")))]
type Keys = std::hash::RandomState;

/// Makes the order random from now on, as it is without the feature `testing`. The program calls
/// this, because `cargo test` builds it with that feature, and someone may install that build.
pub fn use_random_keys() {
    #[cfg(any(test, feature = "testing"))]
    testing::IS_RANDOM.store(true, std::sync::atomic::Ordering::Relaxed);
}

#[cfg(any(test, feature = "testing"))]
mod testing {
    use std::hash::{BuildHasher, DefaultHasher, RandomState};
    use std::sync::atomic::{AtomicBool, Ordering};

    pub static IS_RANDOM: AtomicBool = AtomicBool::new(false);

    /// Fixed keys, unless [`IS_RANDOM`] was set before.
    #[derive(Clone, Debug)]
    pub struct Keys(Option<RandomState>);

    impl Default for Keys {
        fn default() -> Self {
            Self(IS_RANDOM.load(Ordering::Relaxed).then(RandomState::new))
        }
    }

    impl BuildHasher for Keys {
        type Hasher = DefaultHasher;

        fn build_hasher(&self) -> DefaultHasher {
            self.0.as_ref().map_or_else(DefaultHasher::new, RandomState::build_hasher)
        }
    }
}

/// A hash map.
#[expect(clippy::disallowed_types, reason = "this is the replacement")]
pub type HashMap<K, V> = std::collections::HashMap<K, V, Keys>;

/// A hash set.
#[expect(clippy::disallowed_types, reason = "this is the replacement")]
pub type HashSet<T> = std::collections::HashSet<T, Keys>;
