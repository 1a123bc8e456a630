//! Nodes whose settings name an authorizer.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use uuid::Uuid;

use super::acls::tests::allow;
use super::*;
use crate::cluster::METADATA_VERSION;
use crate::controller::bootstrap::{Levels, levels, records};
use crate::log_manager::meta_properties::MetaProperties;
use crate::network::{ListenerInfo, PendingReply, Principal};
use crate::node::Broker;
use crate::node::tests::{client, create};
use crate::raft::{self, FormatRequest};
use crate::sys::clock::within;
use crate::sys::real_disk::RealDisk;
use crate::types::{BrokerId, DirectoryId, Timestamp};

const STANDARD: (&str, &str) = ("authorizer.class.name", STANDARD_AUTHORIZER);
const OPEN: (&str, &str) = (ALLOW_EVERYONE, "true");
const SUPER: (&str, &str) = (SUPER_USERS, "User:admin; User:ANONYMOUS");

fn check(settings: &[(&str, &str)]) -> Result<Option<AclGuard>, StartError> {
    check_settings(&Config::from_overrides(settings).unwrap())
}

#[test]
fn settings_that_would_deny_requests_are_refused() {
    let refused = |settings: &[_]| check(settings).unwrap_err().to_string();
    assert!(refused(&[STANDARD]).contains(SUPER_USERS));
    assert!(refused(&[STANDARD, (ALLOW_EVERYONE, "yes")]).contains(ALLOW_EVERYONE));
    for users in ["User:*", "User:anonymous", "User:admin,User:ANONYMOUS"] {
        assert!(refused(&[STANDARD, (SUPER_USERS, users)]).contains(SUPER_USERS));
    }
    assert!(refused(&[(STANDARD.0, "a.B"), SUPER, OPEN]).contains("a.B"));
    for key in ["principal.builder.class", "listener.name.controller.principal.builder.class"] {
        assert!(refused(&[STANDARD, SUPER, (key, "a.B")]).contains("a.B"));
    }
    assert!(check(&[STANDARD, SUPER]).unwrap().is_none());
    assert!(check(&[STANDARD, (ALLOW_EVERYONE, "TRUE ")]).unwrap().is_some());
}

/// Starts a node of a new cluster in which `principal` may use the topic `orders`.
async fn start_with_acl(
    dir: &Path,
    principal: &str,
    settings: &[(&str, &str)],
) -> Result<Broker, StartError> {
    let (disk, levels) = (RealDisk::shared(), levels(&Levels::new(), false).unwrap());
    let records = records(&levels).into_iter().chain([allow(principal, "orders").into()]);
    let records: Vec<_> =
        records.map(|record| record.encode(levels[METADATA_VERSION]).unwrap()).collect();
    let request =
        FormatRequest { records: &records, voters: None, kraft_version: 0, now: Timestamp(1) };
    raft::format(&disk, dir, &request).unwrap();
    let directory_id = Some(DirectoryId::from_u128(0xd1_0000));
    let identity = MetaProperties { cluster_id: "c".into(), node_id: BrokerId(1), directory_id };
    identity.write(&*disk, dir).unwrap();
    let address = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let is_broker = !settings.contains(&("process.roles", "controller"));
    let clients = if is_broker { "PLAINTEXT://127.0.0.1:0," } else { "" };
    let node = [
        ("log.dirs", dir.to_str().unwrap()),
        ("listeners", &format!("{clients}CONTROLLER://{address}")),
        ("controller.quorum.voters", &format!("1@{address}")),
    ];
    Broker::start(Config::from_overrides(&[&node, settings].concat()).unwrap()).await
}

#[tokio::test]
async fn a_stored_acl_that_denies_anything_stops_the_start() {
    for roles in ["broker,controller", "controller"] {
        let dir = tempfile::tempdir().unwrap();
        let settings = [STANDARD, OPEN, ("process.roles", roles)];
        let error = start_with_acl(dir.path(), "User:alice", &settings).await.unwrap_err();
        assert!(error.to_string().contains(r#""User:alice" on topic "orders""#), "{error}");
    }
}

#[tokio::test]
async fn a_node_serves_clients_if_nothing_would_be_denied() {
    for (principal, settings) in
        [("User:*", &[STANDARD, OPEN][..]), ("User:alice", &[STANDARD, SUPER]), ("User:alice", &[])]
    {
        let dir = tempfile::tempdir().unwrap();
        let broker = start_with_acl(dir.path(), principal, settings).await.unwrap();
        assert_eq!(create(&mut client(&broker), "orders"), 0);
        broker.stop().await;
    }
}

fn send(dispatcher: &Dispatcher, kind: ListenerKind, key: i16) -> PendingReply {
    let connection = ConnectionInfo {
        listener: Arc::new(ListenerInfo { name: "A".to_owned(), kind }),
        principal: Principal::ANONYMOUS,
        peer: ([127, 0, 0, 1], 1).into(),
        software: <_>::default(),
    };
    dispatcher(Arc::new(connection), Bytes::copy_from_slice(&key.to_be_bytes()))
}

#[tokio::test(start_paused = true)]
async fn requests_wait_for_the_acls_and_end_when_one_arrives_that_denies() {
    const FETCH: i16 = 1;
    const DELETE_TOPICS: i16 = 20;
    let guard = check(&[STANDARD, OPEN]).unwrap().unwrap();
    let served = guard.protect(Arc::new(|_, _| Box::pin(async { Reply::Silence })));
    assert!(matches!(send(&*served, ListenerKind::Controller, FETCH).await, Reply::Silence));
    let mut early = send(&*served, ListenerKind::Controller, DELETE_TOPICS);
    assert!(within(Duration::from_secs(60), &mut early).await.is_none());

    let (mut image, failure) = (ClusterImage::empty("c"), Failure::new());
    let (publish, images) = watch::channel(Arc::new(image.clone()));
    guard.start(images, &failure, &Handle::current()).unwrap();
    assert!(matches!(early.await, Reply::Silence));

    image.security.acls.insert(Uuid::nil(), Arc::new(allow("User:alice", "two\nlines")));
    publish.send_replace(Arc::new(image));
    assert!(failure.happens().await.contains("two\\nlines"));
    assert!(matches!(send(&*served, ListenerKind::Broker, FETCH).await, Reply::Close));
    assert!(matches!(send(&*served, ListenerKind::Controller, DELETE_TOPICS).await, Reply::Close));
}
