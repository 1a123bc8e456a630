//! Removes the members that a new one would wait for in vain.
//!
//! With `--breakpoints`, those whose sessions have ended go before the join. With `--dev`, the group is
//! then watched until each of its dynamic members is known to be alive, or is gone.

use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::group::command::{ExpireMembers, ListMembers};
use ottla_groups::Expiry;
use ottla_network::ConnectionInfo;
use ottla_system::sys::clock::{sleep, within};
use ottla_types::Timestamp;

use super::link::OpenLink;
use super::verdict::{Facts, Verdict, gives_way, judge};
use super::{Entry, Members};
use crate::BrokerParts;

/// Time between two looks at a group.
const INTERVAL: Duration = Duration::from_millis(100);
/// A shard that cannot commit delays the other groups so long.
const SHARD_TIMEOUT: Duration = Duration::from_millis(500);

/// Call it before a client's request to become this member reaches the coordinator.
pub async fn prepare_join(
    parts: &BrokerParts,
    connection: &ConnectionInfo,
    group: &Arc<str>,
    member: &str,
) {
    if parts.members.allows_breakpoints {
        // Boxed, so that heartbeats do not have its size.
        Box::pin(remove_stopped(parts, connection, group, member)).await;
    }
    if parts.members.removes_dead() {
        parts.members.note_join(group);
    }
}

async fn remove_stopped(
    parts: &BrokerParts,
    connection: &ConnectionInfo,
    group: &Arc<str>,
    joining: &str,
) {
    let members @ Members { table, .. } = &*parts.members;
    let must_go = |entry: &Entry| {
        let is_same = OpenLink::of(connection).is_some_and(|it| Arc::ptr_eq(&it.link, &entry.link));
        gives_way(&entry.membership, is_same)
    };
    if !table.lock().others(members.key(group, joining)).any(must_go) {
        return;
    }
    let image = Arc::clone(&parts.image.borrow());
    // After an error the join fails, too, or the coordinator's next question removes them.
    let listed = parts.groups.submit(&image, group, ListMembers(group.clone())).await;
    let mut ids = Vec::from_iter(listed.into_iter().flatten().flatten().map(|it| it.id));
    // A member of a consumer or streams group that joins again keeps its id, and is no other member.
    if ids.iter().any(|id| **id == *joining) {
        return;
    }
    ids.retain(|id| table.lock().members.get(&members.key(group, id)).is_some_and(must_go));
    if !ids.is_empty() {
        let expire = ExpireMembers { group: group.clone(), members: ids, cause: Expiry::Session };
        let _ = parts.groups.submit(&image, group, expire).await;
    }
}

/// Runs as long as the node, and sleeps while no group is watched.
pub async fn remove_dead_members(parts: Arc<BrokerParts>) {
    let Members { table, has_joins, disconnect_timeout_ms, .. } = &*parts.members;
    let Some(timeout_ms) = *disconnect_timeout_ms else { return };
    loop {
        let groups = table.lock().joins.clone();
        if groups.is_empty() {
            has_joins.notified().await;
            continue;
        }
        for (group, joined) in groups {
            let look = remove_dead(&parts, &group, joined, timeout_ms);
            let is_settled = within(SHARD_TIMEOUT, look).await == Some(true);
            let joins = &mut table.lock().joins;
            // Another member may have joined meanwhile.
            if is_settled && joins.get(&group) == Some(&joined) {
                joins.remove(&group);
            }
        }
        sleep(INTERVAL).await;
    }
}

/// True if there is nothing more to watch.
async fn remove_dead(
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
    let known = Vec::from_iter(members.iter().map(|it| parts.members.contact(group, &it.id)));
    let connected = known.iter().flatten().filter(|it| it.closed.is_none()).map(|it| it.membership);
    let successor_connected =
        connected.filter(|it| it.first_request >= joined).map(|it| it.connected).min();
    let mut dead = Vec::new();
    let mut are_all_alive = true;
    for (identity, contact) in members.into_iter().zip(known).filter(|it| it.0.instance.is_none()) {
        let now = parts.clock.wall();
        let verdict = judge(Facts { contact, joined, successor_connected, now, timeout_ms });
        are_all_alive &= verdict == Verdict::Alive;
        dead.extend((verdict == Verdict::Dead).then_some(identity.id));
    }
    if !dead.is_empty() {
        let expire =
            ExpireMembers { group: group.clone(), members: dead, cause: Expiry::Connection };
        // The next look shows whether it has worked.
        let _ = parts.groups.submit(&image, group, expire).await;
    }
    are_all_alive
}
