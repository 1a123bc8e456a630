//! The hint for a group member whose session has expired, and that `--breakpoints` would have kept
//! in its group. `[P]`

use std::sync::Arc;

use ottla_broker::faults::recent::cut;
use ottla_broker::members::MemberStatus;
use ottla_groups::{ChangeCause, MemberChange, Quoted};
use ottla_security::acl::ResourceType;
use ottla_types::Timestamp;

use super::Finding;

/// Returns the hint if the member's session expired while its connection stayed open.
///
/// A lost network looks the same as a debugger, and so does a message handler that blocks its
/// client's heartbeats. The text therefore only suggests a debugger as a possible cause.
pub fn hint(
    group: &str,
    change: &MemberChange,
    contact: &MemberStatus,
    now: Timestamp,
) -> Option<Finding> {
    let is_stopped = contact.membership.is_stopped && contact.closed.is_none();
    if change.cause != ChangeCause::SessionExpired || !is_stopped {
        return None;
    }
    let client_id = Arc::from(cut(&change.client_id));
    let silent_seconds = (now.0 - contact.membership.last_request.0 + 500) / 1000;
    let text = format!(
        "Client {} was removed from group {}, because it sent no heartbeat for {} s while its \
         connection stayed open. Its uncommitted records will be delivered again. If a debugger has \
         stopped it, start the broker with --breakpoints (ottla.breakpoints.enable=true).",
        Quoted(&client_id),
        Quoted(group),
        silent_seconds,
    );
    let mut hint = Finding::new("breakpoint", Some(&client_id), text);
    hint.member = Some(cut(&change.member).into());
    Some(hint.about(ResourceType::Group, &cut(group).into()))
}
