//! Every message in every version: encoded messages can be decoded, and any bytes can be decoded
//! without a panic.

use bytes::Bytes;
use ottla_protocol::EncodeError;
use ottla_protocol::messages::CATALOGUE;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

#[test]
fn defaults_round_trip() {
    for entry in CATALOGUE {
        for version in entry.versions.0..=entry.versions.1 {
            let bytes = match (entry.encode_default)(version) {
                Ok(bytes) => bytes,
                Err(EncodeError::Null { .. }) => continue,
                Err(other) => panic!("{} {version}: {other}", entry.name),
            };
            let again = (entry.reencode)(bytes.clone(), version);
            assert_eq!(again, Ok((bytes, 0)), "{} {version}", entry.name);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        cases: 64,
        ..ProptestConfig::default()
    })]

    /// A decoded message can be encoded, and decoded to the same message.
    #[test]
    fn random_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let bytes = Bytes::from(bytes);
        for entry in CATALOGUE {
            for version in entry.versions.0..=entry.versions.1 {
                if let Ok((again, _)) = (entry.reencode)(bytes.clone(), version) {
                    let (twice, left) = (entry.reencode)(again.clone(), version).unwrap();
                    prop_assert_eq!(twice, again, "{} {}", entry.name, version);
                    prop_assert_eq!(left, 0);
                }
            }
        }
    }
}
