//! Logins with passwords and delegation tokens, and the states of a session.

use std::assert_matches;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_protocol::messages::api_versions_request::ApiVersionsRequest;
use ottla_protocol::messages::metadata_request::MetadataRequest;

use super::*;

const WITH_PASSWORDS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];

fn peer() -> Peer {
    Peer::new(full_server(&[]))
}

fn metadata() -> Bytes {
    frame(1, &MetadataRequest::default())
}

fn invalid_credentials(mechanism: &str) -> String {
    format!(
        "Authentication failed during authentication due to invalid credentials with SASL mechanism {mechanism}"
    )
}

#[test]
fn a_user_logs_in_with_each_mechanism() {
    for mechanism in WITH_PASSWORDS {
        let (mut peer, login) = (peer(), user(mechanism, "alice", "secret", ""));
        assert_eq!(peer.log_in(&login), Ok((Principal::user("alice"), 0)));
        assert_eq!(peer.gate(&metadata()), Gate::Open);
        assert_eq!(peer.gate(&handshake(1, mechanism)), Gate::Open, "nothing expires");
    }
    let escaped = peer().log_in(&user("SCRAM-SHA-256", "a=b,ç", "secret", ""));
    assert_eq!(escaped, Ok((Principal::user("a=b,ç"), 0)));
}

// CVE-2026-33558
#[test]
fn only_the_log_tells_a_wrong_password_from_an_unknown_user_and_it_has_neither_secret() {
    for mechanism in WITH_PASSWORDS {
        for (name, reason) in
            [("alice", "wrong password for user \"alice\""), ("typed", "the user is unknown")]
        {
            let mut peer = peer();
            let message = peer.log_in(&user(mechanism, name, "typed", "")).unwrap_err();
            match mechanism {
                "PLAIN" => {
                    assert_eq!(message, "Authentication failed: Invalid username or password")
                }
                _ => assert_eq!(message, invalid_credentials(mechanism)),
            }
            assert_eq!(peer.reason, format!("{mechanism}: {reason}"));
            assert_eq!(peer.gate(&metadata()), Gate::Expired);
            assert_matches!(peer.receive(handshake(1, mechanism)), Step::Failed(_));
        }
    }
}

#[test]
fn malformed_plain_messages_get_kafkas_errors() {
    for (message, error) in [
        ("alice", "Invalid SASL/PLAIN response: expected 3 tokens, got 1"),
        ("\0alice\0secret\0\0\0", "Invalid SASL/PLAIN response: expected 3 tokens, got 4"),
        ("\0\0secret", "Authentication failed: username not specified"),
        ("\0alice\0", "Authentication failed: password not specified"),
    ] {
        let mut peer = peer();
        peer.begin("PLAIN");
        assert_eq!(peer.send(message.as_bytes()).unwrap_err(), error);
    }
}

// CVE-2017-12610
#[test]
fn an_authorization_id_must_be_the_user() {
    for (mechanism, message) in
        [("PLAIN", "ID\0alice\0secret"), ("SCRAM-SHA-256", "n,a=ID,n=alice,r=x")]
    {
        let send = |id| {
            let mut peer = peer();
            peer.begin(mechanism);
            peer.send(message.replace("ID", id).as_bytes())
        };
        assert!(send("alice").is_ok());
        assert!(send("bob").unwrap_err().contains("authorization id that is different"));
    }
}

/// Logs in with a correct proof for the nonce that `last_nonce` makes of the server's.
fn scram_with_nonce(last_nonce: fn(&str) -> String) -> Result<Option<Principal>, String> {
    let (mut peer, hash) = (peer(), ScramHash::Sha256);
    peer.begin(hash.name());
    let challenge = peer.send(b"n,,n=alice,r=own").unwrap().0.auth_bytes;
    let challenge = str::from_utf8(&challenge).unwrap();
    let fields: Vec<_> = challenge.split(',').map(|field| &field[2..]).collect();
    let salted = hash.salted_password(b"secret", &STANDARD.decode(fields[1]).unwrap(), 4096);
    let last = format!("c=biws,r={}", last_nonce(fields[0]));
    let signed = format!("n=alice,r=own,{challenge},{last}");
    let signature = hash.hmac(&hash.stored_key(&salted), signed.as_bytes());
    let proof: Vec<_> =
        hash.client_key(&salted).iter().zip(signature).map(|(a, b)| a ^ b).collect();
    Ok(peer.send(format!("{last},p={}", STANDARD.encode(proof)).as_bytes())?.1)
}

// CVE-2024-56128
#[test]
fn the_last_scram_message_must_have_the_servers_nonce() {
    let alice = Ok(Some(Principal::user("alice")));
    assert_eq!(scram_with_nonce(|nonce| nonce.to_owned()), alice);
    assert_eq!(scram_with_nonce(|nonce| format!("own{nonce}")), alice, "as old librdkafka does");
    let refused = Err(invalid_credentials("SCRAM-SHA-256"));
    assert_eq!(scram_with_nonce(|_| "own".to_owned()), refused);
    assert_eq!(scram_with_nonce(|nonce| format!("other{nonce}")), refused);
    assert_eq!(scram_with_nonce(|nonce| format!("{nonce}more")), refused);
}

#[test]
fn a_client_refuses_a_server_that_does_not_know_its_password() {
    let answer = |challenge: &str| {
        let (mut exchange, first) = user("SCRAM-SHA-256", "alice", "secret", "").start(0).unwrap();
        let nonce = str::from_utf8(&first).unwrap().split_once(",r=").unwrap().1;
        exchange.step(challenge.replace("NONCE", nonce).as_bytes())?;
        exchange.step(b"v=AAAA")
    };
    for (challenge, error) in [
        ("r=NONCEx,s=AAAA,i=4096", "did not prove"),
        ("r=other,s=AAAA,i=4096", "another nonce"),
        ("r=NONCEx,s=AAAA,i=1", "1 iterations"),
        ("r=NONCEx,s=AAAA,i=2000000000", "iterations"),
        ("", "malformed"),
    ] {
        assert!(answer(challenge).unwrap_err().0.contains(error), "{challenge}");
    }
}

#[test]
fn a_delegation_token_identifies_its_owner_until_it_expires() {
    let hmac = STANDARD.encode(token_hmac("key", "id"));
    let token = user("SCRAM-SHA-512", "id", &hmac, "tokenauth=true");
    let carol = Principal { token_authenticated: true, ..Principal::user("carol") };
    assert_eq!(peer().log_in(&token), Ok((carol, TOKEN_LIFETIME_MS)));
    let mut late = Peer { elapsed_ms: TOKEN_LIFETIME_MS as u32, ..peer() };
    assert!(late.log_in(&token).is_err());
    assert!(late.reason.ends_with("has expired"), "{}", late.reason);
    for (name, password, more) in
        [("id", "x", "tokenauth=true"), ("id", &hmac, ""), ("alice", "secret", "tokenauth=true")]
    {
        assert!(peer().log_in(&user("SCRAM-SHA-512", name, password, more)).is_err());
    }
    let mut peer = peer();
    peer.begin("SCRAM-SHA-512");
    assert!(peer.session.is_expensive(&authenticate(&token.start(0).unwrap().1)));
    assert!(!peer.session.is_expensive(&authenticate(b"n,,n=alice,r=x")));
}

#[test]
fn after_handshake_v0_messages_have_no_header() {
    for mechanism in WITH_PASSWORDS {
        let (mut peer, login) = (peer(), user(mechanism, "alice", "secret", ""));
        assert_matches!(peer.receive(handshake(0, mechanism)), Step::Reply(_));
        let (mut exchange, first) = login.start(0).unwrap();
        let mut next = Some(first);
        while let Some(message) = next {
            assert!(peer.session.expects_raw_message());
            let (Step::Reply(reply) | Step::LoggedIn(reply, _)) = peer.receive(message.into())
            else {
                panic!("{mechanism}")
            };
            next = exchange.step(&payload(&reply)).unwrap();
        }
        assert!(peer.session.is_logged_in());
    }
    let mut peer = peer();
    peer.receive(handshake(0, "PLAIN"));
    let step = peer.receive(Bytes::from_static(b"\0alice\0wrong"));
    assert_matches!(step, Step::Failed(failure) if failure.reply.is_empty());
}

#[test]
fn a_mechanism_that_is_not_enabled_gets_the_list_of_those_that_are() {
    let Step::Failed(failure) = peer().receive(handshake(1, "GSSAPI")) else { panic!() };
    let response: SaslHandshakeResponse = response(1, &failure.reply);
    assert_eq!((response.error_code, response.mechanisms.len()), (33, 4));
}

#[test]
fn requests_out_of_order_end_the_login() {
    let versions = || frame(0, &ApiVersionsRequest::default());
    let unknown_version = [&[0, 17, 0, 2], &handshake(1, "PLAIN")[4..]].concat().into();
    for early in [metadata(), authenticate(b"\0alice\0secret"), unknown_version] {
        assert_matches!(peer().receive(early), Step::Failed(failure) if failure.reply.is_empty());
    }
    for late in [versions(), handshake(1, "PLAIN")] {
        let mut peer = peer();
        peer.begin("PLAIN");
        let Step::Failed(failure) = peer.receive(late) else { panic!() };
        assert_eq!(payload(&failure.reply)[4..6], [0, 34]);
    }
    let mut peer = peer();
    let dispatched = (0..9).take_while(|_| matches!(peer.receive(versions()), Step::Dispatch));
    assert_eq!(dispatched.count(), 3);
}

// CVE-2022-34917, CVE-2026-111108, CVE-2026-111115
#[test]
fn counts_and_lengths_allocate_nothing_before_a_login() {
    let header = b"\0\x24\0\x02\0\0\0\x07\0\0";
    let many_tags = [&b"\xa0\x8d\x06"[..], &[0; 200_000], b"\x01\0"].concat();
    for rest in [&b"\xff\xff\xff\xff\x07"[..], b"\0\xff\xff\xff\xff\x07", &many_tags] {
        let mut peer = peer();
        peer.begin("PLAIN");
        let Step::Failed(failure) = peer.receive([header, rest].concat().into()) else { panic!() };
        assert!(failure.reason.starts_with("malformed request"), "{}", failure.reason);
    }
}

fn expiring() -> Peer {
    let mut peer = Peer::new(full_server(&[("connections.max.reauth.ms", "10000")]));
    assert_eq!(peer.log_in(&user("PLAIN", "alice", "secret", "")).unwrap().1, 10_000);
    peer
}

#[test]
fn a_session_expires_unless_its_client_logs_in_again() {
    let mut peer = expiring();
    peer.elapsed_ms = 9999;
    assert_eq!(peer.gate(&metadata()), Gate::Open);
    peer.elapsed_ms = 10_000;
    assert_eq!(peer.gate(&metadata()), Gate::Expired);
    assert_eq!(peer.gate(&handshake(1, "PLAIN")), Gate::Reauthenticate);
    assert_eq!(peer.log_in(&user("PLAIN", "alice", "secret", "")).unwrap().1, 10_000);
    assert_eq!(peer.gate(&handshake(1, "PLAIN")), Gate::Open, "once a second at most");
    peer.elapsed_ms = 19_999;
    assert_eq!(peer.gate(&metadata()), Gate::Open);
}

#[test]
fn a_second_login_keeps_user_and_mechanism() {
    for (login, message) in [
        (
            user("PLAIN", "bob", "hidden", ""),
            "Cannot change principals during re-authentication from User.alice: User.bob",
        ),
        (
            user("SCRAM-SHA-256", "alice", "secret", ""),
            "SASL mechanism 'SCRAM-SHA-256' requested by client is not supported for re-authentication of mechanism 'PLAIN'",
        ),
    ] {
        let mut peer = expiring();
        assert_eq!(peer.gate(&handshake(1, "PLAIN")), Gate::Reauthenticate);
        assert_eq!(peer.log_in(&login).unwrap_err(), message);
        assert_eq!(peer.gate(&metadata()), Gate::Expired);
    }
}

#[test]
fn passwords_can_be_checked_without_a_session() {
    let cluster = Cluster::default();
    let check =
        |server: &Server, user, password| server.check_password(user, password, &cluster).is_ok();
    let (all, scram) = (full_server(&[]), server("SCRAM-SHA-512", &[]).unwrap());
    assert!(check(&all, "bob", "hidden") && check(&all, "a=b,ç", "secret"));
    assert!(
        !check(&all, "alice", "hidden")
            && !check(&all, "nobody", "")
            && !check(&scram, "bob", "hidden")
    );
    let plain = server("PLAIN", &[(JAAS, &format!("{PLAIN};"))]).unwrap();
    assert!(!check(&plain, "alice", "secret"), "SCRAM is not enabled");
}
