//! SCRAM credentials and delegation tokens.

use ottla_protocol::messages::delegation_token_record::DelegationTokenRecord;

use super::*;
use crate::controller::credentials::MAX_CREDENTIALS;
use crate::controller::tokens::{MAX_TOKENS, MAX_TOKENS_OF_REQUESTER};
use crate::controller::{AlterCredential, Hmac, SaltedPassword, TokenChange, TokenSettings};

fn set(user: &str, mechanism: i8, iterations: i32) -> AlterCredential {
    let password = SaltedPassword { iterations, salt: "salt".into(), hashed: "hunter2".into() };
    AlterCredential { user: user.into(), mechanism, password: Some(password) }
}

fn delete(user: &str, mechanism: i8) -> AlterCredential {
    AlterCredential { user: user.into(), mechanism, password: None }
}

fn settings() -> TokenSettings {
    TokenSettings {
        secret_key: Some("hunter2".into()),
        max_lifetime_ms: 1000,
        expiry_time_ms: 100,
        check_interval: Duration::from_secs(1),
    }
}

fn create(max_lifetime_ms: i64) -> TokenChange {
    let renewers = vec!["User:renewer".into()];
    TokenChange::Create { owner: "User:owner".into(), renewers, max_lifetime_ms }
}

impl Rig {
    fn alter_users(&mut self, changes: &[AlterCredential]) -> Vec<ErrorCode> {
        let answer = self.ask(AlterCredentials(changes.to_vec()));
        let Answer::Each(results) = answer else { panic!("{answer:?}") };
        results.into_iter().map(|it| it.err().map_or(ErrorCode::None, |error| error.code)).collect()
    }

    fn with_tokens(metadata_version: i16) -> Self {
        let options = ControllerOptions { tokens: settings(), ..ControllerOptions::default() };
        Self::with(options, &[("metadata.version", metadata_version)])
    }

    fn token(
        &mut self,
        wall: i64,
        user: &str,
        change: TokenChange,
    ) -> Result<Arc<DelegationTokenRecord>, ErrorCode> {
        let now = Now { wall: Timestamp(wall), ..self.at() };
        let command = ChangeToken { requester: format!("User:{user}").into(), change };
        let decision = self.machine.decide(now, Ticket(1), command.into());
        match self.carry_out(decision).pop().unwrap() {
            Answer::Token(token) => Ok(token),
            Answer::Refused(error) => Err(error.code),
            other => panic!("{other:?}"),
        }
    }

    /// Stores tokens that are valid until 100.
    fn add_tokens(&mut self, requester: &str, count: usize) {
        let token = DelegationTokenRecord {
            requester: format!("User:{requester}").into(),
            expiration_timestamp: 100,
            max_timestamp: 100,
            ..Default::default()
        };
        for number in 0..count {
            let id = format!("{requester}{number}");
            let token = DelegationTokenRecord { token_id: id.as_str().into(), ..token.clone() };
            self.machine.image.security.delegation_tokens.insert(id.into(), token.into());
        }
    }

    fn tokens(&self) -> usize {
        self.machine.image().security.delegation_tokens.len()
    }
}

#[test]
fn credentials_of_each_user_change_independently() {
    use ErrorCode::*;
    let mut rig = Rig::new();
    let cases = [
        (delete("missing", 1), ResourceNotFound),
        (set("missing", 1, 4096), ResourceNotFound),
        (set("ann", 1, 4096), None),
        (set("twice", 1, 4096), DuplicateResource),
        (set("twice", 2, 4096), DuplicateResource),
        (set("", 1, 4096), UnacceptableCredential),
        (set("few", 1, 4095), UnacceptableCredential),
        (set("many", 1, 16385), UnacceptableCredential),
        (set(&"x".repeat(1025), 1, 4096), UnacceptableCredential),
        (set("other", 3, 4096), UnsupportedSaslMechanism),
    ];
    let (changes, errors): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
    assert_eq!((rig.alter_users(&changes), rig.last.len()), (errors, 1));
    assert!(!format!("{changes:?}{:?}", rig.last).contains("hunter2"));
    assert_eq!(rig.alter_users(&[set("ann", 2, 16384)]), [None]);
    assert_eq!(rig.alter_users(&[delete("ann", 1)]), [None]);
    let left: Vec<_> = rig.machine.image().security.scram.values().collect();
    assert_eq!((left.len(), left[0].mechanism, left[0].stored_key.len()), (1, 2, 64));
}

#[test]
fn a_full_cluster_changes_passwords_and_adds_no_users() {
    let (mut rig, record) = (Rig::new(), Arc::default());
    for number in 1..MAX_CREDENTIALS {
        rig.machine
            .image
            .security
            .scram
            .insert((1, number.to_string().into()), Arc::clone(&record));
    }
    let results = rig.alter_users(&["a", "b", "7"].map(|user| set(user, 1, 4096)));
    assert_eq!(results, [ErrorCode::None, ErrorCode::PolicyViolation, ErrorCode::None]);
}

#[test]
fn credentials_and_tokens_need_their_metadata_versions() {
    let unsupported = ErrorCode::UnsupportedVersion;
    assert_eq!(Rig::with_tokens(10).alter_users(&[set("a", 1, 4096)]), [unsupported]);
    assert_eq!(Rig::with_tokens(11).alter_users(&[set("a", 1, 4096)]), [ErrorCode::None]);
    assert_eq!(Rig::with_tokens(13).token(0, "a", create(-1)), Err(unsupported));
    assert!(Rig::with_tokens(14).token(0, "a", create(-1)).is_ok());
    assert_eq!(Rig::new().token(0, "a", create(-1)), Err(ErrorCode::DelegationTokenAuthDisabled));
}

#[test]
fn owner_and_renewers_extend_a_token_up_to_its_lifetime() {
    use ErrorCode::*;
    let mut rig = Rig::with_tokens(33);
    assert_eq!(rig.token(0, "requester", create(i64::MAX)).unwrap().max_timestamp, 1000);
    let token = rig.token(10, "requester", create(200)).unwrap();
    let times = (token.issue_timestamp, token.expiration_timestamp, token.max_timestamp);
    assert_eq!(times, (10, 110, 210));
    let hmac = settings().hmac(&token.token_id);
    let renew = |period_ms| TokenChange::Renew { hmac: hmac.clone(), period_ms };
    let expire = |period_ms| TokenChange::Expire { hmac: hmac.clone(), period_ms };
    let wrong = TokenChange::Renew { hmac: Hmac(hmac.0.slice(1..)), period_ms: 1 };
    for (now, user, change, expected) in [
        (20, "owner", wrong, Err(DelegationTokenNotFound)),
        (20, "requester", renew(-1), Err(DelegationTokenOwnerMismatch)),
        (20, "stranger", expire(-1), Err(DelegationTokenOwnerMismatch)),
        (20, "owner", renew(i64::MAX), Ok(120)),
        (30, "renewer", renew(50), Ok(80)),
        (80, "renewer", expire(i64::MAX), Ok(210)),
        (150, "owner", renew(-1), Ok(210)),
        (160, "owner", expire(0), Ok(160)),
        (161, "owner", renew(-1), Err(DelegationTokenExpired)),
        (161, "owner", expire(5), Err(DelegationTokenExpired)),
        (162, "renewer", expire(-1), Ok(162)),
        (162, "owner", expire(-1), Err(DelegationTokenNotFound)),
    ] {
        let expiry = rig.token(now, user, change).map(|token| token.expiration_timestamp);
        assert_eq!(expiry, expected, "{user} at {now}");
    }
    assert_eq!(rig.tokens(), 1);
    assert!(!format!("{:?}", rig.machine).contains("hunter2"));
}

#[test]
fn expired_tokens_are_removed_in_batches_at_each_interval() {
    let mut rig = Rig::with_tokens(33);
    assert_eq!(rig.machine.tokens_deadline(), None);
    rig.add_tokens("old", 1500);
    rig.token(50, "new", create(-1)).unwrap();
    for (wall, pause, left) in [(101, 0, 501), (101, 0, 1), (151, 999, 1), (151, 1, 0)] {
        rig.now += Duration::from_millis(pause);
        let decision = rig.machine.expire(Now { wall: Timestamp(wall), ..rig.at() });
        rig.carry_out(decision);
        assert_eq!(rig.tokens(), left);
    }
}

#[test]
fn valid_tokens_are_limited_for_each_requester_and_the_cluster() {
    let mut rig = Rig::with_tokens(33);
    rig.add_tokens("a", MAX_TOKENS_OF_REQUESTER);
    assert_eq!(rig.token(0, "a", create(-1)), Err(ErrorCode::PolicyViolation));
    rig.add_tokens("b", MAX_TOKENS - MAX_TOKENS_OF_REQUESTER - 1);
    assert!(rig.token(0, "c", create(-1)).is_ok());
    assert_eq!(rig.token(0, "c", create(-1)), Err(ErrorCode::PolicyViolation));
    assert!(rig.token(101, "a", create(-1)).is_ok() && rig.tokens() < MAX_TOKENS);
}
