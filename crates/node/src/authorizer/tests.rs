//! The settings of the authorizer, and what it serves before the ACLs are loaded.

use std::assert_matches;

use bytes::Bytes;
use ottla_config::Config;
use ottla_config::ignored::{ALLOW_EVERYONE, SUPER_USERS};
use ottla_network::{ListenerInfo, PendingReply, Reply};
use ottla_protocol::apis::ListenerKind;
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

use super::settings::STANDARD_AUTHORIZER;
use super::*;
use crate::testing::{Bare, Handlers};

type Node = crate::testing::Node<Bare<NoHandlers>>;

struct NoHandlers;

impl Handlers for NoHandlers {
    fn handle(_: &Arc<BrokerParts>, _: Arc<ConnectionInfo>, _: Bytes) -> PendingReply {
        Box::pin(async { Reply::Close })
    }
}

const CLASS: &str = "authorizer.class.name";
const STANDARD: (&str, &str) = (CLASS, STANDARD_AUTHORIZER);
const OPEN: (&str, &str) = (ALLOW_EVERYONE, "TRUE ");
const SUPER: (&str, &str) = (SUPER_USERS, "User:admin; User:CN=a,O=b:c;");

fn check(settings: &[(&str, &str)]) -> Result<Option<AuthorizerSettings>, String> {
    check_settings(&Config::from_overrides(settings).unwrap()).map_err(|error| error.to_string())
}

#[test]
fn only_classes_with_the_rules_of_acls_are_accepted() {
    let confluent = (CLASS, "io.confluent.kafka.security.authorizer.ConfluentServerAuthorizer");
    for class in [STANDARD, (CLASS, "kafka.security.auth.SimpleAclAuthorizer"), confluent] {
        assert!(check(&[class]).unwrap().is_some());
    }
    assert!(check(&[SUPER]).unwrap().is_none());
    assert!(check(&[(CLASS, "a.B"), SUPER, OPEN]).unwrap_err().contains("a.B"));
    let roles = ("confluent.authorizer.access.rule.providers", "ZK_ACL, CONFLUENT");
    assert!(check(&[confluent, roles]).unwrap_err().contains("CONFLUENT"));
    for key in ["principal.builder.class", "listener.name.controller.principal.builder.class"] {
        assert!(check(&[STANDARD, SUPER, (key, "a.B")]).unwrap_err().contains("a.B"));
    }
}

#[test]
fn invalid_settings_grant_nothing_and_get_a_warning() {
    let valid = check(&[STANDARD, SUPER, OPEN]).unwrap().unwrap();
    assert_eq!(valid.policy.super_users, ["admin", "CN=a,O=b:c"].map(Principal::user));
    assert!(valid.policy.allows_everyone && valid.warnings.is_empty());
    let users = (SUPER_USERS, "admin;User:a,User:b;User:*");
    let early = ("early.start.listeners", "OTHER");
    let invalid = check(&[STANDARD, users, (ALLOW_EVERYONE, "yes"), early]).unwrap().unwrap();
    assert!(
        !["admin", "a", "b"].iter().any(|it| invalid.policy.is_super_user(&Principal::user(*it)))
    );
    assert_eq!((invalid.policy.allows_everyone, invalid.warnings.len()), (false, 4));
}

/// An authorizer that has not loaded the ACLs.
fn loading(node: &Node, settings: &[(&str, &str)]) -> Arc<StandardAuthorizer> {
    Arc::new(StandardAuthorizer::new(check(settings).unwrap().unwrap(), node.parts()))
}

fn send(authorizer: &Arc<StandardAuthorizer>, user: &str, api: Api) -> PendingReply {
    let listener = ListenerInfo { name: "CONTROLLER".to_owned(), kind: ListenerKind::Controller };
    let connection =
        ConnectionInfo::new(Arc::new(listener), Principal::user(user), ([127, 0, 0, 1], 1).into());
    let dispatcher = authorizer.protect(Arc::new(|_, _| Box::pin(async { Reply::Silence })));
    dispatcher(Arc::new(connection), Bytes::copy_from_slice(&api.key().to_be_bytes()))
}

#[test]
fn only_super_users_and_the_quorum_are_served_before_the_acls_are_loaded() {
    let node = Node::start(&[]);
    let closed = loading(&node, &[STANDARD, SUPER]);
    let open = loading(&node, &[STANDARD, SUPER, OPEN]);
    let late = loading(&node, &[STANDARD, SUPER, ("early.start.listeners", "PLAINTEXT")]);
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.unwrap().block_on(async {
        for (authorizer, user, api, is_served) in [
            (&closed, "alice", Api::ApiVersions, true),
            (&closed, "admin", Api::Vote, true),
            (&closed, "admin", Api::DeleteTopics, true),
            (&closed, "admin", Api::Envelope, false),
            (&closed, "ANONYMOUS", Api::Fetch, false),
            (&open, "ANONYMOUS", Api::Fetch, true),
            (&open, "ANONYMOUS", Api::DeleteTopics, false),
            (&open, "alice", Api::Fetch, false),
            (&late, "admin", Api::Vote, true),
            (&late, "admin", Api::DeleteTopics, false),
        ] {
            let reply = within(Duration::from_secs(60), send(authorizer, user, api)).await;
            assert_eq!(reply.is_some(), is_served, "{user} {api}");
        }
        let action = Action {
            principal: &Principal::ANONYMOUS,
            address: [127, 0, 0, 1].into(),
            operation: Operation::ClusterAction,
            kind: ResourceType::Cluster,
            name: CLUSTER_NAME,
        };
        assert!(open.allows(&action, Purpose::Attempt(Api::Vote)));
        assert!(
            !open.allows(&action, Purpose::Inquiry) && !open.allows_any(&action, Purpose::Inquiry)
        );

        let mut waiting = send(&open, "alice", Api::DeleteTopics);
        assert!(within(Duration::from_secs(60), &mut waiting).await.is_none());
        open.complete_initial_load();
        assert_matches!(waiting.await, Reply::Silence);
        assert!(open.allows(&action, Purpose::Inquiry));
    });
}
