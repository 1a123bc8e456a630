//! Removes the members that a new member would wait for in vain.
//!
//! With `--breakpoints`, members whose sessions have ended are removed before the new member joins.
//! With `--dev`, the broker then watches the group until each of its dynamic members is either known
//! to be alive or has been removed.

use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::group::command::{ExpireMembers, ListMembers};
use ottla_groups::Expiry;
use ottla_network::ConnectionInfo;
use ottla_system::sys::clock::{sleep, within};
use ottla_types::Timestamp;

use super::connection::ConnectionGuard;
use super::verdict::{Evidence, Liveness, is_removed_by_join, liveness};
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
    group: &Arc<str>,
    member: &str,
) {
    if parts.members.allows_breakpoints {
        // The future is boxed so that it does not enlarge the future of every heartbeat.
        Box::pin(remove_stopped(parts, connection, group, member)).await;
    }
    if parts.members.removes_dead() {
        parts.members.watch_group(group);
    }
}

/// Removes the members that `--breakpoints` has kept, because the member `joining` is about to join.
async fn remove_stopped(
    parts: &BrokerParts,
    connection: &ConnectionInfo,
    group: &Arc<str>,
    joining: &str,
) {
    let members = &parts.members;
    let must_go = |entry: &Entry| {
        let has_same_connection = ConnectionGuard::of(connection)
            .is_some_and(|guard| Arc::ptr_eq(&guard.state, &entry.connection));
        is_removed_by_join(&entry.membership, has_same_connection)
    };
    if !members.table.lock().others(members.key(group, joining)).any(must_go) {
        return;
    }
    let image = Arc::clone(&parts.image.borrow());
    // After an error, either the join fails too, or the coordinator's next call of `Members::keeps`
    // removes the members.
    let Ok(Some(listed)) = parts.groups.submit(&image, group, ListMembers(group.clone())).await
    else {
        return;
    };
    let mut ids = Vec::from_iter(listed.into_iter().map(|identity| identity.id));
    // A member of a consumer or streams group keeps its id when it joins again, so it is not new.
    if ids.iter().any(|id| **id == *joining) {
        return;
    }
    ids.retain(|id| members.table.lock().members.get(&members.key(group, id)).is_some_and(must_go));
    if !ids.is_empty() {
        let expire = ExpireMembers { group: group.clone(), members: ids, cause: Expiry::Session };
        let _ = parts.groups.submit(&image, group, expire).await;
    }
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
    let image = Arc::clone(&parts.image.borrow());
    // After an error the client joins again, here or at the next coordinator.
    let Ok(Some(members)) = parts.groups.submit(&image, group, ListMembers(group.clone())).await
    else {
        return true;
    };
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
                dead.push(identity.id);
            }
        }
    }
    if !dead.is_empty() {
        let expire =
            ExpireMembers { group: group.clone(), members: dead, cause: Expiry::Connection };
        // The next check shows whether the removal has worked.
        let _ = parts.groups.submit(&image, group, expire).await;
    }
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
