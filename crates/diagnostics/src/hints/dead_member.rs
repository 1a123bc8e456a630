//! The hint for an application that has restarted, and waits for its predecessor. `[P]`
//!
//! | the member | the group | hint |
//! |---|---|---|
//! | its connection has closed | a classic group rebalances, and has others | yes: all wait for it |
//! | its connection has closed | another has joined since or just before, and this one alone has a partition | yes |
//! | it has partitions and has sent nothing, as after a restart of the broker | another has waited longer than a heartbeat takes | yes |
//! | any other | | no: nobody waits, or the member can be reconnecting |

use std::sync::Arc;

use ottla_broker::faults::recent::cut;
use ottla_broker::members::OVERLAP_MS;
use ottla_groups::Quoted;
use ottla_security::acl::ResourceType;

use super::{DEV_ADVICE, Finding};
use crate::recorder::Cause;
use crate::report::state::{Group, HEARTBEAT_MS, Member};

/// A client that has lost its connection is usually back after this time.
const RECONNECT_MS: i64 = 400;

/// `session_timeout_ms` is that of members that do not name their own. `removes_dead` is true with
/// `--dev`.
pub fn hint(group: &Group, session_timeout_ms: Option<i64>, removes_dead: bool) -> Option<Finding> {
    let dead = group.members.iter().find(|it| is_awaited(group, it))?;
    let own_timeout = dead.contact.and_then(|it| it.session_timeout_ms);
    let evidence = match dead.closed() {
        Some(time) => format!("whose connection closed {} s ago", seconds(group.now - time)),
        None => "which has not connected to this broker".to_owned(),
    };
    let end = match dead.contact.zip(own_timeout.or(session_timeout_ms)) {
        Some((contact, timeout)) => {
            format!("for up to {} s more", seconds(contact.last_request + timeout - group.now))
        }
        None => "until its session times out".to_owned(),
    };
    let advice = match dead.is_static {
        true => "give the new process the same group.instance.id",
        false => {
            "close the consumer before its process ends (in Kafka Streams, with the option to leave the group)"
        }
    };
    let setting = match own_timeout.is_some() || group.kind == "classic" {
        true => "session.timeout.ms".to_owned(),
        false => format!(
            "the broker's group.{0}.session.timeout.ms and group.{0}.min.session.timeout.ms",
            group.kind
        ),
    };
    let switch = if removes_dead || dead.is_static { "" } else { DEV_ADVICE };
    let text = format!(
        "Group {} waits {end} for member {} (client {}), {evidence}. To restart without this wait, \
         {advice}, or lower {setting}.{switch}",
        Quoted(&group.name),
        Quoted(&dead.id),
        Quoted(&dead.client_id),
    );
    let mut hint = Finding::new("dead-member", Some(&Arc::from(&*dead.client_id)), text);
    hint.member = Some(cut(&dead.id).into());
    Some(hint.caused_by(Cause::Watched).about(ResourceType::Group, &cut(&group.name).into()))
}

fn is_awaited(group: &Group, member: &Member) -> bool {
    let others = || group.members.iter().filter(|it| it.id != member.id && it.closed().is_none());
    let mut joins = others().filter_map(|it| Some(it.contact?.first_request));
    let is_rebalancing = matches!(&*group.state, "PreparingRebalance" | "CompletingRebalance");
    // Only in a share group can another member have the same partitions.
    let withholds = || {
        let is_shared = |partition| others().any(|it| it.assigned.contains(partition));
        member.assigned.first().is_some_and(|it| !is_shared(it))
    };
    match (member.contact, member.closed()) {
        (_, Some(closed)) if group.now - closed < RECONNECT_MS => false,
        (_, Some(_)) if is_rebalancing => others().next().is_some(),
        (_, Some(closed)) => joins.any(|time| time >= closed - OVERLAP_MS) && withholds(),
        (None, _) => joins.any(|time| group.now - time >= HEARTBEAT_MS) && withholds(),
        (Some(_), None) => false,
    }
}

fn seconds(milliseconds: i64) -> u64 {
    milliseconds.max(1).unsigned_abs().div_ceil(1000)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::state::{Contact, PartitionName};

    /// The old member has the only partition, and another has joined at the time 2000.
    fn text(state: &str, old: Option<Contact>, now: i64) -> Option<String> {
        let assigned = vec![PartitionName::default()];
        let contact = Some(Contact { first_request: 2000, ..Contact::default() });
        let members = vec![
            Member { id: "old".to_owned(), assigned, contact: old, ..Member::default() },
            Member { id: "new".to_owned(), contact, ..Member::default() },
        ];
        let group = Group { state: state.to_owned(), now, members, ..Group::default() };
        hint(&group, Some(45_000), false).map(|it| it.text)
    }

    #[test]
    fn only_a_member_that_is_gone_and_awaited_is_named() {
        let closed_at = |closed| Some(Contact { closed, ..Contact::default() });
        for state in ["PreparingRebalance", "Stable"] {
            let hint = text(state, closed_at(Some(1000)), 3000).unwrap();
            assert!(
                hint.contains("42 s more for member \"old\"") && hint.contains("closed 2 s ago")
            );
            assert_eq!(text(state, closed_at(None), 30_000), None);
            assert_eq!(text(state, closed_at(Some(1900)), 2100), None);
            assert_eq!(text(state, None, 3000), None);
            assert!(text(state, None, 9000).unwrap().contains("has not connected"));
        }
        assert!(text("Stable", closed_at(Some(2500)), 9000).is_some());
        assert_eq!(text("Stable", closed_at(Some(20_000)), 30_000), None);
    }
}
