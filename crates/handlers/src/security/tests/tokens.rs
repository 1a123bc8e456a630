//! Delegation tokens, with a whole node.

use ottla_network::test_client::{Client, decode, encode};
use ottla_protocol::messages::create_delegation_token_request::CreatableRenewers;
use ottla_protocol::messages::requests::{
    CreateDelegationToken, Envelope, ExpireDelegationToken, RenewDelegationToken,
};
use ottla_protocol::{ErrorCode, Request};
use ottla_security::Principal;
use ottla_security::sasl::token_hmac;
use ottla_system::testing::attempts;

use crate::forwarding::write_principal;
use crate::testing::node::Node;

const SECRET: (&str, &str) = ("delegation.token.secret.key", "secret");

/// Sends a request as a broker forwards it.
fn forward<Q: Request>(node: &Node, client: &Principal, version: i16, request: &Q) -> Q::Response {
    let envelope = Envelope {
        request_data: encode(1, "test", version, request, 0).split_off(4),
        request_principal: write_principal(client).ok(),
        client_host_address: vec![127, 0, 0, 1].into(),
        ..Default::default()
    };
    let mut controller = Client::connect(node.controller_address());
    let response: <Envelope as Request>::Response = controller.call(0, &envelope);
    decode(1, version, response.response_data.unwrap())
}

fn with_renewers(kind: &str, count: usize) -> CreateDelegationToken {
    let (principal_type, principal_name) = (kind.into(), "bob".into());
    let renewer = CreatableRenewers { principal_type, principal_name, ..Default::default() };
    CreateDelegationToken { renewers: vec![renewer; count], ..Default::default() }
}

#[test]
fn a_token_survives_a_restart_until_the_controller_removes_it() {
    let settings = [SECRET, ("delegation.token.expiry.check.interval.ms", "10")];
    let (node, bob) = (Node::start(&settings), Principal::user("bob"));
    let token = forward(&node, &Principal::user("ann"), 3, &with_renewers("User", 1));
    assert_eq!((token.error_code, &*token.principal_name), (0, "ann"));
    assert_eq!(token.hmac, token_hmac(SECRET.1, &token.token_id));
    assert_eq!(token.expiry_timestamp_ms - token.issue_timestamp_ms, 86_400_000);

    let node = node.restart(&settings);
    let renew = RenewDelegationToken { hmac: token.hmac.clone(), ..Default::default() };
    let renewed = forward(&node, &bob, 2, &renew);
    assert!(renewed.error_code == 0 && renewed.expiry_timestamp_ms >= token.expiry_timestamp_ms);
    let expire = ExpireDelegationToken { hmac: token.hmac, ..Default::default() };
    assert_eq!(forward(&node, &bob, 2, &expire).error_code, 0);
    let image = || node.parts().controller.image();
    assert!(attempts().any(|()| image().security.delegation_tokens.is_empty()));
}

#[test]
fn anonymous_clients_and_those_of_tokens_get_no_tokens() {
    let (node, ann) = (Node::start(&[SECRET]), Principal::user("ann"));
    let (create, not_allowed) =
        (with_renewers("User", 0), ErrorCode::DelegationTokenRequestNotAllowed);
    for client in [Principal::ANONYMOUS, Principal { token_authenticated: true, ..ann.clone() }] {
        let codes = [
            forward(&node, &client, 3, &create).error_code,
            forward(&node, &client, 2, &RenewDelegationToken::default()).error_code,
            forward(&node, &client, 2, &ExpireDelegationToken::default()).error_code,
        ];
        assert_eq!(codes, [not_allowed.code(); 3]);
    }
    let of_group = CreateDelegationToken {
        owner_principal_type: Some("Group".into()),
        owner_principal_name: Some("admin".into()),
        ..create
    };
    for (request, error) in [
        (of_group, ErrorCode::InvalidPrincipalType),
        (with_renewers("Group", 1), ErrorCode::InvalidPrincipalType),
        (with_renewers("User", 1000), ErrorCode::InvalidRequest),
    ] {
        assert_eq!(forward(&node, &ann, 3, &request).error_code, error.code());
    }
}

#[test]
fn old_versions_get_tokens_without_their_requester() {
    let node = Node::start(&[SECRET]);
    for (version, requester) in [(1, ""), (2, ""), (3, "ann")] {
        let token = forward(&node, &Principal::user("ann"), version, &with_renewers("User", 0));
        assert_eq!((token.error_code, &*token.token_requester_principal_name), (0, requester));
    }
}
