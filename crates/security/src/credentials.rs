//! SCRAM credentials as the metadata log stores them (KIP-554), and as the tools are given them.
//!
//! Errors quote nothing of their input, because any part of it can be a part of a password.

use base64::Engine as _;
use base64::engine::general_purpose::PAD;
use base64::engine::{DecodePaddingMode, GeneralPurpose};
use ottla_protocol::messages::user_scram_credential_record::UserScramCredentialRecord;
use ottla_types::{JavaTrim as _, SortedMap};

use crate::sasl::{ScramHash, random_salt};

/// Base64 as Java reads it, with or without padding.
pub const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    PAD.with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// The iterations where none are given.
pub const DEFAULT_ITERATIONS: i32 = ScramHash::MIN_ITERATIONS;

/// The record for a password that has been hashed with this salt.
pub fn from_salted_password(
    user: &str,
    hash: ScramHash,
    salt: &[u8],
    iterations: i32,
    salted_password: &[u8],
) -> UserScramCredentialRecord {
    UserScramCredentialRecord {
        name: user.into(),
        mechanism: hash.id(),
        salt: salt.to_vec().into(),
        stored_key: hash.stored_key(salted_password).into(),
        server_key: hash.server_key(salted_password).into(),
        iterations,
        ..Default::default()
    }
}

/// The record for a password, with a new salt.
pub fn from_password(user: &str, hash: ScramHash, password: &str) -> UserScramCredentialRecord {
    let salt = random_salt();
    let salted = hash.salted_password(password.as_bytes(), &salt, DEFAULT_ITERATIONS);
    from_salted_password(user, hash, &salt, DEFAULT_ITERATIONS, &salted)
}

/// Reads a value of `--add-scram`, such as `SCRAM-SHA-256=[name=alice,password=secret]`.
pub fn parse_argument(text: &str) -> Result<UserScramCredentialRecord, String> {
    let (mechanism, list) =
        text.java_trim().split_once('=').ok_or("Failed to find equals sign in SCRAM argument")?;
    let hash = ScramHash::from_name(mechanism)
        .ok_or("The add-scram mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512.")?;
    let list = list.strip_prefix('[').ok_or("Expected configuration string to start with [")?;
    let list = list.strip_suffix(']').ok_or("Expected configuration string to end with ]")?;
    let parts = components(list)?;
    let user = parts.get("name").filter(|name| !name.is_empty());
    let user = user.ok_or("You must supply 'name' to add-scram")?;
    let decoded = |key: &str| {
        let bytes = parts.get(key).map(|text| BASE64.decode(text).ok().filter(|it| !it.is_empty()));
        bytes.map(|bytes| bytes.ok_or_else(|| format!("Failed to decode given {key}"))).transpose()
    };
    let iterations = parts.get("iterations").map_or(Ok(DEFAULT_ITERATIONS), |text| text.parse());
    let iterations = iterations.map_err(|_| "Failed to parse iterations count")?;
    let (min, max) = (ScramHash::MIN_ITERATIONS, ScramHash::MAX_ITERATIONS);
    if !(min..=max).contains(&iterations) {
        return Err(format!("The 'iterations' value must be >= {min} and <= {max} for add-scram"));
    }
    let (salt, salted) = match (parts.get("password"), decoded("salt")?) {
        (Some(password), salt) => {
            let salt = salt.unwrap_or_else(random_salt);
            let salted = hash.salted_password(password.as_bytes(), &salt, iterations);
            (salt, salted)
        }
        (None, salt) => {
            let salted = decoded("saltedpassword")?
                .ok_or("You must supply one of 'password' or 'saltedpassword' to add-scram")?;
            (salt.ok_or("You must supply 'salt' with 'saltedpassword' to add-scram")?, salted)
        }
    };
    Ok(from_salted_password(user, hash, &salt, iterations, &salted))
}

/// The values of `a=b,c="d"`, without their quotes.
fn components(list: &str) -> Result<SortedMap<&str, &str>, &'static str> {
    let mut parts = SortedMap::new();
    for part in list.trim_end_matches(',').split(',') {
        let (key, value) = part.split_once('=').ok_or("No equals sign found in SCRAM component")?;
        if !["name", "password", "saltedpassword", "salt", "iterations"].contains(&key) {
            return Err("Unknown SCRAM configurations: there are name, password, saltedpassword, \
                        salt and iterations");
        }
        let unquoted = value.strip_circumfix('"', '"');
        parts.insert(key, unquoted.unwrap_or(value));
    }
    Ok(parts)
}

/// Reads `[iterations=N,]password=TEXT`, as `kafka-configs` takes it.
pub fn parse_password(hash: ScramHash, text: &str) -> Result<(i32, &str), String> {
    let name = hash.name();
    let invalid =
        || format!("Invalid credential property {name}: expected [iterations=N,password=TEXT]");
    let (iterations, rest) = match text.strip_prefix("iterations=") {
        Some(rest) => rest.split_once(',').ok_or_else(invalid)?,
        None => ("-1", text),
    };
    let password = rest.strip_prefix("password=").ok_or_else(invalid)?;
    let (min, max) = (ScramHash::MIN_ITERATIONS, ScramHash::MAX_ITERATIONS);
    match iterations.parse().map_err(|_| invalid())? {
        -1 => Ok((DEFAULT_ITERATIONS, password)),
        few if few < min => {
            Err(format!("Iterations {few} is less than the minimum {min} required for {name}"))
        }
        many if many > max => {
            Err(format!("Iterations {many} is more than the maximum {max} allowed for {name}"))
        }
        iterations => Ok((iterations, password)),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    /// The user of RFC 7677, with the keys that follow from its exchange.
    #[test]
    fn a_password_and_its_salted_form_give_the_same_record() {
        let start = "SCRAM-SHA-256=[name=user,salt=\"W22ZaJ0SNY7soEsUEjb6gQ==\"";
        let record = parse_argument(&format!("{start},password=\"pencil\"]")).unwrap();
        assert_eq!((&*record.name, record.mechanism, record.iterations), ("user", 1, 4096));
        let keys = [&record.stored_key, &record.server_key].map(|key| BASE64.encode(key));
        assert_eq!(keys[0], "WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=");
        assert_eq!(keys[1], "wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU=");
        let salted = ScramHash::Sha256.salted_password(b"pencil", &record.salt, 4096);
        let text = format!("{start},saltedpassword={}]", BASE64.encode(salted));
        assert_eq!(parse_argument(&text), Ok(record));
    }

    #[test]
    fn errors_name_the_cause_and_no_password() {
        for (text, cause) in [
            ("hunter2", "equals sign"),
            ("SCRAM-SHA-1=[name=a,password=hunter2]", "mechanism"),
            ("SCRAM-SHA-512=name=a,password=hunter2", "start with ["),
            ("SCRAM-SHA-512=[name=a,password=hunter2", "end with ]"),
            ("SCRAM-SHA-512=[password=hunter2]", "'name'"),
            ("SCRAM-SHA-512=[name=a]", "one of 'password'"),
            ("SCRAM-SHA-512=[name=a,password=x,hunter2]", "equals sign"),
            ("SCRAM-SHA-512=[name=a,password=x,hunter2=]", "Unknown"),
            ("SCRAM-SHA-512=[name=a,saltedpassword=hunter2!,salt=YQ]", "decode"),
            ("SCRAM-SHA-512=[name=a,saltedpassword=hunter22]", "'salt'"),
            ("SCRAM-SHA-512=[name=a,password=hunter2,iterations=4095]", ">= 4096"),
            ("SCRAM-SHA-512=[name=a,password=hunter2,iterations=16385]", "<= 16384"),
        ] {
            let error = parse_argument(text).unwrap_err();
            assert!(error.contains(cause) && !error.contains("hunter2"), "{text}: {error}");
        }
    }

    #[test]
    fn iterations_come_before_the_password() {
        let parse = |text| parse_password(ScramHash::Sha256, text);
        assert_eq!(parse("password=a,iterations=1"), Ok((4096, "a,iterations=1")));
        assert_eq!(parse("iterations=8192,password="), Ok((8192, "")));
        for wrong in ["hunter2", "iterations=1,password=hunter2", "iterations=x,password=hunter2"] {
            assert!(!parse(wrong).unwrap_err().contains("hunter2"));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn what_is_accepted_is_a_usable_credential(
            list in "((name|salt|saltedpassword|iterations|x)?=?(YQ==|\"YQ\"|4096|\"|é)?,?){0,6}",
        ) {
            if let Ok(record) = parse_argument(&format!("SCRAM-SHA-256=[name=a,salt=YQ,{list}]")) {
                prop_assert!(!record.name.is_empty() && !record.salt.is_empty());
                prop_assert_eq!((record.iterations, record.stored_key.len()), (4096, 32));
            }
        }
    }
}
