//! The syntax of JAAS, and damaged input for all parsers. `PROPTEST_CASES` raises the number of cases.

use std::sync::LazyLock;

use proptest::collection::btree_map;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;

use super::*;

const FILE: &str = r#"/* two
    lines */ KafkaServer { // a comment
    a.Module Required user_a-1="x\"\101\n" 'user_b@c'='it"s' bare=true path="${dir}${/}${{kept}}";
    b.Module optional;
};"#;

fn java(name: &str) -> Option<String> {
    (name == "dir").then(|| "/etc".to_owned())
}

#[test]
fn a_file_has_comments_quotes_escapes_and_properties() {
    let sections = jaas::parse_file(FILE.as_bytes(), &java).unwrap();
    let [first, second] = &sections["KafkaServer"][..] else { panic!("{sections:?}") };
    let options: Vec<_> = first.options.iter().map(|(key, value)| (&**key, &**value)).collect();
    let wanted = [
        ("bare", "true"),
        ("path", "/etc/${{kept}}"),
        ("user_a-1", "x\"A\n"),
        ("user_b@c", "it\"s"),
    ];
    assert_eq!((&options[..], &*second.module), (&wanted[..], "b.Module"));
    assert_eq!(jaas::parse_entries("M required a=\"${b}\";").unwrap()[0].options["a"], "${b}");
}

#[test]
fn only_the_comments_of_a_file_may_have_invalid_bytes() {
    assert!(jaas::parse_file(b"// M\xfcller\nS { M required; };", &java).is_ok());
    let error = jaas::parse_file(b"// M\xfcller\nS { M required a=\"\xfc\"; };", &java);
    assert_eq!(error.unwrap_err().0, "line 2 is not UTF-8");
}

#[test]
fn errors_name_the_line_and_quote_nothing() {
    for (entry, reason) in [
        ("M required password=\"typed\"", "';' after the last one"),
        ("M required password=\"typed;", "a closing quote"),
        ("M required password=a typed;", "key=\"value\""),
        ("M typed;", "flag"),
        ("M required password=\"${typed}\";", "system property"),
    ] {
        let error = jaas::parse_file(format!("S {{\n{entry}}};").as_bytes(), &java).unwrap_err().0;
        assert!(error.starts_with("line 2: ") && error.contains(reason), "{error}");
        assert!(!error.contains("typed"), "{error}");
    }
}

/// Removes bytes at a position and inserts others.
type Damage = Vec<(Index, usize, Vec<u8>)>;

fn damage() -> impl Strategy<Value = Damage> {
    let byte = prop_oneof![any::<u8>(), prop::sample::select(&b"\0\x01,=;\"\\${}/*.\n"[..])];
    prop::collection::vec((any::<Index>(), 0..4_usize, prop::collection::vec(byte, 0..4)), 1..4)
}

fn damaged(bytes: &[u8], damage: &Damage) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for (at, removed, inserted) in damage {
        let at = at.index(bytes.len() + 1);
        bytes.splice(at..bytes.len().min(at + removed), inserted.iter().copied());
    }
    bytes
}

static LOGINS: LazyLock<[ClientLogin; 3]> = LazyLock::new(|| {
    let entry = format!("{OAUTH} unsecuredLoginStringClaim_sub=alice;");
    let bearer = client(&[("sasl.mechanism", "OAUTHBEARER"), (JAAS, &entry)]).unwrap();
    [user("PLAIN", "alice", "secret", ""), user("SCRAM-SHA-256", "alice", "secret", ""), bearer]
});

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn quoted_options_are_read_as_they_were(options in btree_map(any::<String>(), any::<String>(), 0..3)) {
        let quote = |(key, value): (&String, &String)| format!("{}={} ", jaas::quote(key), jaas::quote(value));
        let text = format!("M required {};", options.iter().map(quote).collect::<String>());
        prop_assert_eq!(&jaas::parse_entries(&text).unwrap()[0].options, &options.into_iter().collect());
    }

    #[test]
    fn damaged_jaas_gets_an_error_of_one_line(damage in damage()) {
        let text = damaged(FILE.as_bytes(), &damage);
        let text = String::from_utf8_lossy(&text);
        for error in [jaas::parse_file(text.as_bytes(), &java).err(), jaas::parse_entries(&text).err()] {
            prop_assert!(error.is_none_or(|error| error.0.starts_with("line ") && !error.0.contains('\n')));
        }
    }

    /// Of the client's frames, the client's messages and the server's messages, one is damaged.
    #[test]
    fn a_damaged_login_never_makes_another_user(
        login in 0..3_usize,
        target in 0..7_usize,
        damage in damage(),
    ) {
        let (mut peer, login) = (Peer::new(full_server(&[])), &LOGINS[login]);
        let mut count = 0..;
        let mut pass = |bytes: &[u8]| match count.next() == Some(target) {
            true => damaged(bytes, &damage),
            false => bytes.to_vec(),
        };
        let mut step = peer.receive(pass(&handshake(1, login.mechanism().name())).into());
        let (mut exchange, first) = login.start(NOW_MS).unwrap();
        let mut next = Some(first);
        while let (Step::Reply(_), Some(message)) = (&step, next.take()) {
            let frame = authenticate(&pass(&message));
            let sent = pass(&frame);
            step = peer.receive(sent.clone().into());
            if let Step::Reply(reply) = &step && sent == frame {
                let reply = response::<SaslAuthenticateResponse>(2, reply).auth_bytes;
                next = exchange.step(&pass(&reply)).unwrap_or_default();
            }
        }
        match step {
            // An unsecured token can name anybody.
            Step::LoggedIn(_, principal) if login.mechanism() != Mechanism::OAuthBearer => {
                prop_assert_eq!(principal, Principal::user("alice"));
            }
            Step::Failed(failure) => prop_assert!(!failure.reason.contains(['\n', '\r'])),
            _ => {}
        }
    }

    #[test]
    fn damaged_key_sets_never_have_a_symmetric_key(damage in damage()) {
        let keys = br#"{"keys":[{"kty":"oct","kid":"a","use":"sig","alg":"HS256","k":"c2VjcmV0"}]}"#;
        prop_assert!(Jwks::parse(&damaged(keys, &damage)).unwrap_or_default().is_empty());
    }
}
