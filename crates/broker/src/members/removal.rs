//! Removes the members that a new member or an admin client would wait for in vain.
//!
//! With `--breakpoints`, members whose sessions have ended are removed before the new member joins.
//! With `--dev`, so is the member whose id librdkafka has given up. The broker then watches the group
//! until each of its dynamic members is either known to be alive or has been removed.
//!
//! With `--dev`, a group whose members have all disconnected is also emptied before a client describes
//! it, or changes its offsets from outside.

use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::group::command::{ExpireMembers, ListMembers};
use ottla_groups::{Expiry, MemberIdentity};
use ottla_network::ConnectionInfo;
use ottla_system::sys::clock::{sleep, within};
use ottla_types::Timestamp;

use super::connection::ConnectionGuard;
use super::verdict::{
    Evidence, Liveness, has_ended, is_disconnected, is_removed_by_join, liveness,
};
use super::{Entry, MemberStatus, Members};
use crate::BrokerParts;

/// The time between two checks of a watched group.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// A shard that cannot commit delays the checks of other groups by at most this time.
const SHARD_TIMEOUT: Duration = Duration::from_millis(500);

/// Prepares a group for a new member. Call it before the join request reaches the coordinator.
pub async fn prepare_join(
    parts: &BrokerParts,
    connection: &ConnectionInfo,
    client_id: &str,
    group: &Arc<str>,
    member: &str,
) {
    let has_same_connection = |entry: &Entry| {
        ConnectionGuard::of(connection)
            .is_some_and(|guard| Arc::ptr_eq(&guard.state, &entry.connection))
    };
    // The futures are boxed so that they do not enlarge the future of every heartbeat.
    if parts.members.allows_breakpoints {
        let is_stopped =
            |entry: &Entry| is_removed_by_join(&entry.membership, has_same_connection(entry));
        let rule = Removal { cause: Expiry::Session, entry: &is_stopped, identity: &|_| true };
        Box::pin(remove_before_join(parts, group, member, rule)).await;
    }
    if parts.members.removes_dead() {
        // librdkafka has one member on each connection. Other clients can share a connection.
        if connection.is_librdkafka() {
            // A static member is replaced by the join itself, without a rebalance.
            let is_own = |it: &MemberIdentity| it.instance.is_none() && *it.client == *client_id;
            let rule =
                Removal { cause: Expiry::Rejoin, entry: &has_same_connection, identity: &is_own };
            Box::pin(remove_before_join(parts, group, member, rule)).await;
        }
        parts.members.watch_group(group);
    }
}

/// A reason to remove the members that meet both conditions.
struct Removal<'a> {
    cause: Expiry,
    entry: &'a (dyn Fn(&Entry) -> bool + Sync),
    identity: &'a (dyn Fn(&MemberIdentity) -> bool + Sync),
}

/// Removes members because the member `joining` is about to join.
async fn remove_before_join(
    parts: &BrokerParts,
    group: &Arc<str>,
    joining: &str,
    rule: Removal<'_>,
) {
    let members = &parts.members;
    if !members.table.lock().others(members.key(group, joining)).any(rule.entry) {
        return;
    }
    // After an error, either the join fails too, or the members stay until their sessions end.
    let mut listed = list_members(parts, group).await;
    // A member of a consumer or streams group keeps its id when it joins again, so it is not new.
    if listed.iter().any(|member| *member.id == *joining) {
        return;
    }
    listed.retain(|member| {
        let key = members.key(group, &member.id);
        (rule.identity)(member) && members.table.lock().members.get(&key).is_some_and(rule.entry)
    });
    expel(parts, group, listed, rule.cause).await;
}

/// Empties a group whose members have all disconnected, by row 13 of `verdict.rs`. Call it before a
/// change that needs an empty group. Returns true if members were removed.
pub async fn prepare_change(parts: &BrokerParts, group: &Arc<str>) -> bool {
    let is_gone =
        |member: &MemberIdentity| is_disconnected(parts.members.status(group, &member.id));
    parts.members.removes_dead() && Box::pin(empty_if_all(parts, group, &is_gone)).await
}

/// Empties a group whose processes have all ended, by row 14 of `verdict.rs`. Call it before a group
/// is described, because tools do not try to change a group whose description has members.
pub async fn prepare_describe(parts: &BrokerParts, group: &Arc<str>) {
    let members = &parts.members;
    let Some(timeout_ms) = members.disconnect_timeout_ms else { return };
    let is_dead = |status: MemberStatus| has_ended(&status, parts.clock.wall(), timeout_ms);
    let is_dead_member = |entry: &Entry| !entry.membership.has_left && is_dead(entry.status());
    if members.table.lock().others(members.key(group, "")).any(is_dead_member) {
        let is_gone = |member: &MemberIdentity| {
            member.instance.is_none() && members.status(group, &member.id).is_some_and(is_dead)
        };
        within(SHARD_TIMEOUT, Box::pin(empty_if_all(parts, group, &is_gone))).await;
    }
}

/// Removes all members of a group or none, because one that stays makes the others' removal useless.
async fn empty_if_all(
    parts: &BrokerParts,
    group: &Arc<str>,
    is_gone: &(dyn Fn(&MemberIdentity) -> bool + Sync),
) -> bool {
    let listed = list_members(parts, group).await;
    listed.iter().all(is_gone) && expel(parts, group, listed, Expiry::Connection).await
}

/// Returns the members of a group. There are none if this broker cannot act as its coordinator.
async fn list_members(parts: &BrokerParts, group: &Arc<str>) -> Vec<MemberIdentity> {
    let image = Arc::clone(&parts.image.borrow());
    let listed = parts.groups.submit(&image, group, ListMembers(group.clone())).await;
    listed.ok().flatten().unwrap_or_default()
}

/// Removes members from their group. Returns true if there were any, and they are gone now.
async fn expel(
    parts: &BrokerParts,
    group: &Arc<str>,
    members: Vec<MemberIdentity>,
    cause: Expiry,
) -> bool {
    if members.is_empty() {
        return false;
    }
    let image = Arc::clone(&parts.image.borrow());
    let members = Vec::from_iter(members.into_iter().map(|identity| identity.id));
    let expire = ExpireMembers { group: group.clone(), members, cause };
    parts.groups.submit(&image, group, expire).await.is_ok_and(|error| error.is_ok())
}

/// Checks the watched groups and removes their dead members. The task runs as long as the node, and
/// sleeps while no group is watched.
pub async fn remove_dead_members(parts: Arc<BrokerParts>) {
    let Members { table, has_watched_groups, disconnect_timeout_ms, .. } = &*parts.members;
    let Some(timeout_ms) = *disconnect_timeout_ms else { return };
    loop {
        let groups = table.lock().watched_groups.clone();
        if groups.is_empty() {
            has_watched_groups.notified().await;
            continue;
        }
        for (group, joined) in groups {
            let check = check_group(&parts, &group, joined, timeout_ms);
            let is_settled = within(SHARD_TIMEOUT, check).await == Some(true);
            let watched = &mut table.lock().watched_groups;
            // If another member has joined meanwhile, the group must be checked again.
            if is_settled && watched.get(&group) == Some(&joined) {
                watched.remove(&group);
            }
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Removes the dead members of a group. Returns true if the group need not be checked again.
async fn check_group(
    parts: &BrokerParts,
    group: &Arc<str>,
    joined: Timestamp,
    timeout_ms: i64,
) -> bool {
    // After an error the client joins again, here or at the next coordinator.
    let members = list_members(parts, group).await;
    let statuses =
        Vec::from_iter(members.iter().map(|identity| parts.members.status(group, &identity.id)));
    let successor_connected = successor_connected_since(&statuses, joined);
    let mut dead = Vec::new();
    let mut are_all_alive = true;
    for (identity, status) in members.into_iter().zip(statuses) {
        // A static member is expected to return, so it stays until its session ends.
        if identity.instance.is_some() {
            continue;
        }
        let now = parts.clock.wall();
        match liveness(Evidence { status, joined, successor_connected, now, timeout_ms }) {
            Liveness::Alive => {}
            Liveness::Unknown => are_all_alive = false,
            Liveness::Dead => {
                are_all_alive = false;
                dead.push(identity);
            }
        }
    }
    // The next check shows whether the removal has worked.
    expel(parts, group, dead, Expiry::Connection).await;
    are_all_alive
}

/// Returns since when the member that joined at `joined` has been connected. If there are several
/// new members, the oldest open connection counts.
fn successor_connected_since(
    statuses: &[Option<MemberStatus>],
    joined: Timestamp,
) -> Option<Timestamp> {
    let known = statuses.iter().flatten();
    known
        .filter(|status| status.closed.is_none() && status.membership.first_request >= joined)
        .map(|status| status.membership.connected_since)
        .min()
}
