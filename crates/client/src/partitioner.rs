//! The partition of a key. It is the same as with Kafka's clients. `[P]`
#![expect(clippy::little_endian_bytes, reason = "the hash is defined on little-endian words")]

/// The partition of a key in a topic with so many partitions, at least one.
pub fn partition_of(key: &[u8], partitions: u32) -> u32 {
    KeyHash::Murmur2.of(key) % partitions
}

/// A hash function by which clients choose the partition of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyHash {
    /// Java's clients use this one.
    Murmur2,
    /// This is the default of librdkafka.
    Crc32,
    /// This is the default of Sarama, and an option of librdkafka.
    Fnv1a,
}

impl KeyHash {
    /// This lists all hash functions, with Java's first.
    pub const ALL: [Self; 3] = [Self::Murmur2, Self::Crc32, Self::Fnv1a];

    /// Returns the hash of a key. Its remainder by the number of partitions is the key's partition.
    pub fn of(self, key: &[u8]) -> u32 {
        match self {
            Self::Murmur2 => murmur2(key) & 0x7fff_ffff,
            Self::Crc32 => crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32IsoHdlc, key) as u32,
            Self::Fnv1a => {
                let step =
                    |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
                key.iter().fold(0x811c_9dc5, step).cast_signed().unsigned_abs()
            }
        }
    }

    /// Returns the partition of a key in a topic with `count` partitions.
    pub fn partition(self, key: &[u8], count: i32) -> i32 {
        self.of(key).checked_rem(count.unsigned_abs()).unwrap_or(0).cast_signed()
    }

    /// Returns the name of the client library that uses this hash by default.
    pub fn client(self) -> &'static str {
        match self {
            Self::Murmur2 => "Java",
            Self::Crc32 => "librdkafka",
            Self::Fnv1a => "Sarama",
        }
    }

    /// Returns the name of librdkafka's partitioner that uses this hash for all keys.
    pub fn name(self) -> &'static str {
        match self {
            Self::Murmur2 => "murmur2",
            Self::Crc32 => "consistent",
            Self::Fnv1a => "fnv1a",
        }
    }
}

/// Murmur2 with Kafka's seed.
fn murmur2(data: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    const SEED: u32 = 0x9747_b28c;
    let mut hash = SEED ^ u32::try_from(data.len()).unwrap_or(u32::MAX);
    let (words, rest) = data.as_chunks::<4>();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k ^= k >> 24;
        hash = hash.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    if !rest.is_empty() {
        let tail = rest.iter().rev().fold(0, |tail, byte| tail << 8 | u32::from(*byte));
        hash = (hash ^ tail).wrapping_mul(M);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    hash ^ hash >> 15
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_those_of_kafkas_clients() {
        for (text, hash) in [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("abc", 479_470_107),
        ] {
            assert_eq!(murmur2(text.as_bytes()).cast_signed(), hash, "{text}");
        }
    }
}
