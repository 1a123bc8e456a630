//! OAUTHBEARER: unsecured and signed tokens, and where clients get them.

use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use super::*;

const JWKS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
const NOW: i64 = NOW_MS / 1000;

const SECURED: Pairs<'static> = &[
    (
        "sasl.server.callback.handler.class",
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    ),
    (JWKS_URL, "file:/keys"),
    (ALLOWED, "https://other, file:/keys"),
    ("sasl.oauthbearer.expected.issuer", "idp"),
    ("sasl.oauthbearer.expected.audience", "kafka,ottla"),
];

struct Issuer(EcdsaKeyPair);

impl Issuer {
    fn new() -> Self {
        Self(EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap())
    }

    fn cluster(&self) -> Cluster {
        let (x, y) = self.0.public_key().as_ref()[1..].split_at(32);
        let (x, y) = (URL_SAFE_NO_PAD.encode(x), URL_SAFE_NO_PAD.encode(y));
        let keys = json!({"keys": [
            {"kty": "future"},
            {"kty": "oct", "kid": "shared", "k": "c2VjcmV0"},
            {"kty": "EC", "kid": "encrypts", "use": "enc", "crv": "P-256", "x": x, "y": y},
            {"kty": "EC", "kid": "one", "crv": "P-256", "x": x, "y": y},
        ]});
        Cluster {
            jwks: Jwks::parse(keys.to_string().as_bytes()).unwrap().into(),
            ..Default::default()
        }
    }

    fn sign(&self, header: &Value, changes: &Value) -> String {
        let signed = unsigned(header, changes);
        let signature = self.0.sign(&aws_lc_rs::rand::SystemRandom::new(), signed.as_bytes());
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature.unwrap()))
    }
}

/// The first two parts of a valid token with these changes; null removes a claim.
fn unsigned(header: &Value, changes: &Value) -> String {
    let mut claims =
        json!({"sub": "alice", "iss": "idp", "aud": ["x", "ottla"], "iat": NOW, "exp": NOW + 60});
    let all = claims.as_object_mut().unwrap();
    all.extend(changes.as_object().unwrap().clone());
    all.retain(|_, value| !value.is_null());
    [header, &claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".")
}

fn secured(more: Pairs<'_>) -> Result<Server, SettingsError> {
    server("OAUTHBEARER", &[SECURED, more].concat())
}

fn unsecured(options: &str) -> ClientLogin {
    client(&[("sasl.mechanism", "OAUTHBEARER"), (JAAS, &format!("{OAUTH} {options};"))]).unwrap()
}

#[test]
fn an_unsecured_token_has_the_claims_and_lifetime_of_its_options() {
    let login = unsecured(
        r#"unsecuredLoginStringClaim_sub=bob unsecuredLoginLifetimeSeconds="9"
           unsecuredLoginListClaim_scope="|a|b" unsecuredLoginExtension_trace="1""#,
    );
    let with_scope = |scope| {
        let entry = format!("{OAUTH} unsecuredValidatorRequiredScope=\"{scope}\";");
        Peer::new(full_server(&[(JAAS, &entry)])).log_in(&login)
    };
    assert_eq!(with_scope("b a"), Ok((Principal::user("bob"), 9000)));
    assert_eq!(
        with_scope("a c").unwrap_err(),
        r#"{"status":"insufficient_scope", "scope":"[a, c]"}"#
    );
    assert!(full_server(&[]).warnings()[0].contains("anybody can log in"));
}

#[test]
fn the_claims_of_a_signed_token_are_checked() {
    let (issuer, server) = (Issuer::new(), secured(&[]).unwrap());
    let (cluster, header) = (issuer.cluster(), json!({"alg": "ES256", "kid": "one"}));
    let check = |changes| server.check_token(&issuer.sign(&header, &changes), &cluster, NOW_MS);
    let alice = Identity { principal: Principal::user("alice"), expires_ms: Some(NOW_MS + 60_000) };
    assert_eq!(check(json!({})), Ok(alice));
    for (subject, name) in [(" admin\t", "admin"), ("admin\u{a0}", "admin\u{a0}")] {
        assert_eq!(check(json!({"sub": subject})).unwrap().principal, Principal::user(name));
    }
    assert!(check(json!({"aud": "kafka", "exp": NOW - 29, "nbf": NOW + 29})).is_ok());
    for (changes, reason) in [
        (json!({"exp": NOW - 30}), "expired 30 s ago"),
        (json!({"exp": null}), "no claim exp"),
        (json!({"exp": "never"}), "not a number"),
        (json!({"iat": null}), "no claim iat"),
        (json!({"nbf": NOW + 31}), "not valid yet"),
        (json!({"iss": "other"}), "issuer"),
        (json!({"iss": null}), "issuer"),
        (json!({"aud": "other"}), "audience"),
        (json!({"aud": null}), "audience"),
        (json!({"sub": " "}), "no user name"),
    ] {
        assert!(check(changes).unwrap_err().reason.contains(reason), "{reason}");
    }
}

// CVE-2026-33557, CVE-2026-110985
#[test]
fn signatures_are_always_checked() {
    let (issuer, none) = (Issuer::new(), json!({}));
    let (cluster, server) = (issuer.cluster(), secured(&[]).unwrap());
    let shared = |kid| {
        let signed = unsigned(&json!({"alg": "HS256", "kid": kid}), &none);
        format!(
            "{signed}.{}",
            URL_SAFE_NO_PAD.encode(ScramHash::Sha256.hmac(b"secret", signed.as_bytes()))
        )
    };
    let plain = format!("{}.", unsigned(&json!({"alg": "none"}), &none));
    assert!(
        server.check_token(&issuer.sign(&json!({"alg": "ES256"}), &none), &cluster, NOW_MS).is_ok()
    );
    for token in [
        plain.clone(),
        format!("{}.", unsigned(&json!({"alg": "ES256"}), &none)),
        Issuer::new().sign(&json!({"alg": "ES256", "kid": "one"}), &none),
        issuer.sign(&json!({"alg": "ES256", "kid": "encrypts"}), &none),
        issuer.sign(&json!({"alg": "ES256", "crit": ["b64"]}), &none),
        issuer.sign(&json!({"alg": "RS256"}), &none),
        shared("shared"),
        shared("one"),
    ] {
        assert!(server.check_token(&token, &cluster, NOW_MS).is_err(), "{token}");
    }
    assert_eq!(cluster.missing_keys.get(), 2);
    assert!(secured(&[(JWKS_URL, "")]).unwrap_err().0.contains(JWKS_URL));
    let client_side = "org.apache.kafka.common.security.oauthbearer.ClientJwtValidator";
    assert!(secured(&[("sasl.oauthbearer.jwt.validator.class", client_side)]).is_err());
    let without_handler = full_server(&SECURED[1..]);
    assert!(without_handler.check_token(&plain, &cluster, NOW_MS).is_err());
}

// CVE-2026-110952
#[test]
fn issuer_and_audience_are_required_unless_waived() {
    for claim in ["issuer", "audience"] {
        let key = format!("sasl.oauthbearer.expected.{claim}");
        assert!(secured(&[(&key, " ")]).unwrap_err().0.contains(&key));
        let waiver = format!("sasl.oauthbearer.allow.unverified.{claim}");
        assert!(secured(&[(&key, ""), (&waiver, "true")]).is_ok());
    }
}

// CVE-2017-12610
#[test]
fn an_authorization_id_must_be_the_subject() {
    let token = format!("{}.", unsigned(&json!({"alg": "none"}), &json!({})));
    let send = |id: &str| {
        let mut peer = Peer::new(full_server(&[]));
        peer.begin("OAUTHBEARER");
        peer.send(format!("n,a={id},\x01auth=Bearer {token}\x01\x01").as_bytes())
    };
    assert_eq!(send("alice").unwrap().1, Some(Principal::user("alice")));
    assert!(send("bob").unwrap_err().contains("(bob) that is different from the token's"));
}

#[test]
fn a_refused_token_cannot_be_followed_by_another() {
    let mut peer = Peer::new(full_server(&[]));
    peer.begin("OAUTHBEARER");
    let (response, principal) = peer.send(b"n,,\x01auth=Bearer typed\x01\x01").unwrap();
    assert_eq!((&*response.auth_bytes, principal), (&br#"{"status":"invalid_token"}"#[..], None));
    assert_eq!(
        peer.session.pending_failure().unwrap(),
        "OAUTHBEARER: the token is invalid: it is not a JWT"
    );
    assert!(
        peer.send(&unsecured("unsecuredLoginStringClaim_sub=a").start(NOW_MS).unwrap().1).is_err()
    );
}

// CVE-2025-27817
#[test]
fn urls_must_be_allowed_and_errors_quote_nothing_that_was_read() {
    assert!(secured(&[(ALLOWED, "file:/keys2")]).unwrap_err().0.contains(ALLOWED));
    let error = secured(&[(JWKS_URL, "https://me:typed@idp/keys?typed")]).unwrap_err().0;
    assert!(error.contains("https://idp/keys is not allowed"), "{error}");
    let file = tempfile::NamedTempFile::new().unwrap();
    let url = format!("file://{}", file.path().display());
    let from = |allowed| {
        client(&[("sasl.mechanism", "OAUTHBEARER"), (TOKEN_URL, &url), (ALLOWED, allowed)])
    };
    assert!(from("").unwrap_err().0.contains(ALLOWED));
    std::fs::write(&file, "typed").unwrap();
    let login = from(&url).unwrap();
    assert!(login.start(0).unwrap_err().0.ends_with("the file does not contain a JWT"));
    assert!(!Jwks::parse(b"typed").unwrap_err().contains("typed"));
    std::fs::write(&file, format!("{}.\n", unsigned(&json!({"alg": "none"}), &json!({})))).unwrap();
    assert_eq!(Peer::new(full_server(&[])).log_in(&login), Ok((Principal::user("alice"), 60_000)));
}

#[test]
fn a_token_from_an_endpoint_is_kept_for_most_of_its_lifetime() {
    let entry = format!(r#"{OAUTH} clientId=id clientSecret=secret scope="a b" extension_pool=x;"#);
    let url = "https://idp/token";
    let login = client(&[
        ("sasl.mechanism", "OAUTHBEARER"),
        (JAAS, &entry),
        (TOKEN_URL, url),
        (ALLOWED, url),
    ])
    .unwrap();
    let request = login.token_request(0).unwrap();
    assert_eq!(request.authorization, "Basic aWQ6c2VjcmV0");
    assert_eq!(request.form, "grant_type=client_credentials&scope=a+b");
    for status in [200, 401, 500] {
        assert!(!login.token_received(status, b"typed", 0).unwrap_err().0.contains("typed"));
    }
    login.token_received(200, br#"{"access_token": "abc", "expires_in": 10}"#, 0).unwrap();
    assert_eq!(login.start(0).unwrap().1, b"n,,\x01auth=Bearer abc\x01pool=x\x01\x01");
    assert!(login.token_request(7999).is_none() && login.token_request(8000).is_some());
    assert!(login.has_fetched_token(9999) && !login.has_fetched_token(10_000));
}

const STRIMZI_KEYS: &str =
    r#"oauth.jwks.endpoint.uri="https://idp/keys" oauth.valid.issuer.uri=idp"#;

fn strimzi_server(options: &str, more: Pairs<'_>) -> Result<Server, SettingsError> {
    let entry = format!("{OAUTH} {options};");
    let own = [("sasl.server.callback.handler.class", strimzi::VALIDATOR), (JAAS, &entry)];
    server("OAUTHBEARER", &[&own, more].concat())
}

#[test]
fn strimzis_options_decide_which_tokens_count_and_whom_they_name() {
    let issuer = Issuer::new();
    let names = r#"oauth.username.claim=name oauth.fallback.username.claim=azp
                   oauth.fallback.username.prefix="client-""#;
    let audience = "oauth.check.audience=true oauth.client.id=kafka";
    for (options, changes, expected) in [
        ("", json!({"typ": "Bearer", "aud": null, "iat": null}), Ok("alice")),
        ("", json!({"token_type": "Bearer", "sub": "alice "}), Ok("alice ")),
        ("", json!({"typ": "ID"}), Err("typ")),
        ("", json!({}), Err("typ")),
        ("oauth.check.access.token.type=false", json!({}), Ok("alice")),
        ("oauth.check.issuer=false", json!({"typ": "Bearer", "iss": "other"}), Err("issuer")),
        ("", json!({"typ": "Bearer", "exp": NOW - 1}), Err("expired")),
        (audience, json!({"typ": "Bearer"}), Err("audience")),
        (audience, json!({"typ": "Bearer", "aud": "kafka"}), Ok("alice")),
        (names, json!({"typ": "Bearer", "name": "ann", "azp": "app"}), Ok("ann")),
        (names, json!({"typ": "Bearer", "azp": "app"}), Ok("client-app")),
        (names, json!({"typ": "Bearer", "name": 7, "azp": "app"}), Err("no user name")),
        (names, json!({"typ": "Bearer"}), Err("no user name")),
    ] {
        let server = strimzi_server(&format!("{STRIMZI_KEYS} {options}"), &[]).unwrap();
        let token = issuer.sign(&json!({"alg": "ES256", "kid": "one"}), &changes);
        match (server.check_token(&token, &issuer.cluster(), NOW_MS), expected) {
            (Ok(identity), Ok(name)) => assert_eq!(identity.principal, Principal::user(name)),
            (Err(rejection), Err(reason)) if rejection.reason.contains(reason) => {}
            (found, _) => panic!("{options} {changes}: {found:?}"),
        }
    }
}

#[test]
fn no_option_of_strimzi_is_ignored_silently() {
    let error = |options: &str, more| strimzi_server(options, more).unwrap_err().0;
    for option in ["custom.claim.check", "introspection.endpoint.uri", "check.audiense"] {
        assert!(error(&format!("{STRIMZI_KEYS} oauth.{option}=x"), &[]).contains(option));
    }
    assert!(error(STRIMZI_KEYS, &[("oauth.custom.claim.check", "x")]).contains("not supported"));
    assert!(error(STRIMZI_KEYS, &[("oauth.check.audience", "ture")]).contains("neither"));
    assert!(error(r#"oauth.jwks.endpoint.uri="file:/k""#, &[]).contains("valid.issuer.uri"));
    let server = strimzi_server(&format!("{STRIMZI_KEYS} oauth.enable.metrics=true"), &[]).unwrap();
    assert_eq!(server.warnings(), ["oauth.enable.metrics has no effect"]);
}

#[test]
fn strimzis_login_asks_its_token_endpoint() {
    let entry = format!(
        r#"{OAUTH} oauth.token.endpoint.uri="https://idp/token" oauth.client.id=id
           oauth.client.secret=secret oauth.scope="a b" oauth.audience=kafka
           oauth.ssl.truststore.location="/ca.pem";"#
    );
    let handler = ("sasl.login.callback.handler.class", strimzi::LOGIN);
    let login = client(&[("sasl.mechanism", "OAUTHBEARER"), handler, (JAAS, &entry)]).unwrap();
    let request = login.token_request(NOW_MS).unwrap();
    assert_eq!(request.form, "grant_type=client_credentials&scope=a+b&audience=kafka");
    assert_eq!(
        (request.endpoint.url(), &*request.authorization),
        ("https://idp/token", "Basic aWQ6c2VjcmV0")
    );
    assert_eq!(request.endpoint.tls_setting("ssl.truststore.location").unwrap(), "/ca.pem");
}

fn strimzi_client(options: &str, more: Pairs<'_>) -> ClientLogin {
    let entry = format!(
        r#"{OAUTH} oauth.token.endpoint.uri="https://idp/token" oauth.client.id=id
           oauth.client.secret=secret {options};"#
    );
    let handler = ("sasl.login.callback.handler.class", strimzi::LOGIN);
    client(&[&[("sasl.mechanism", "OAUTHBEARER"), handler, (JAAS, &entry)], more].concat()).unwrap()
}

#[test]
fn strimzis_timeouts_apply_to_keys_and_tokens() {
    for (options, seconds, warnings) in [
        ("", 20, 0),
        ("oauth.connect.timeout.seconds=1 oauth.read.timeout.seconds=60", 61, 0),
        (r#"oauth.connect.timeout.seconds=0 oauth.read.timeout.seconds="-1""#, 20, 2),
    ] {
        let server = strimzi_server(&format!("{STRIMZI_KEYS} {options}"), &[]).unwrap();
        let login = strimzi_client(options, &[]);
        let timeouts =
            [server.jwks_source().unwrap().timeout, login.token_request(0).unwrap().timeout];
        assert_eq!(timeouts.map(|it| it.as_secs()), [seconds; 2], "{options}");
        assert_eq!([server.warnings().len(), login.warnings().len()], [warnings; 2], "{options}");
    }
}

#[test]
fn kafkas_settings_of_a_login_apply_with_strimzis_class() {
    let settings = [
        ("sasl.login.retry.backoff.ms", "7"),
        ("sasl.login.retry.backoff.max.ms", "70"),
        ("sasl.login.read.timeout.ms", "1"),
    ];
    let request = strimzi_client("", &settings).token_request(0).unwrap();
    let times = [request.backoff, request.max_backoff, request.timeout];
    assert_eq!(times.map(|it| it.as_millis()), [7, 70, 10_001]);
}

#[test]
fn strimzis_options_for_the_other_side_get_a_warning_where_that_is_missing() {
    let login = strimzi_client("oauth.username.claim=name", &[("oauth.http.retries", "3")]);
    assert_eq!(
        login.warnings(),
        ["oauth.http.retries has no effect", "oauth.username.claim has no effect in a login"]
    );
    let login = strimzi_client(r#"oauth.access.token.location="/token""#, &[]);
    assert!(login.warnings().iter().any(|it| it.starts_with("oauth.client.secret has no effect")));

    let both = format!(r#"{STRIMZI_KEYS} oauth.access.token.location="/token""#);
    let warnings = strimzi_server(&both, &[]).unwrap().warnings().join(";");
    assert!(warnings.starts_with("oauth.access.token.location has no effect"), "{warnings}");
    let (handler, entry) =
        (("sasl.login.callback.handler.class", strimzi::LOGIN), format!("{OAUTH} {both};"));
    assert!(strimzi_server(&both, &[handler]).unwrap().warnings().is_empty());
    let pairs = [handler, (JAAS, &entry)];
    let node = ClientLogin::for_node("CLIENT", "OAUTHBEARER", &lookup(&pairs), &lookup(&pairs));
    assert!(node.unwrap().warnings().is_empty());
}
