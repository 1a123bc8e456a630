//! `ottla.group.disconnect.timeout.ms`: a restarted application does not wait for its predecessor.
//!
//! After a join, a group is watched until each of its dynamic members is known to be alive, or is gone. The
//! dead ones are removed as by a session timeout. So a wrong verdict costs a client its membership, and no
//! data.

mod decision;

use std::sync::Arc;
use std::time::Duration;

use self::decision::{Facts, Verdict, judge};
use crate::broker::BrokerParts;
use crate::config::keys;
use crate::coordinator::group::command::{ExpireMembers, ListMembers};
use crate::diagnostics::Diagnostics;
use crate::diagnostics::recorder::{Membership, Recorder};
use crate::sys::clock::{sleep, within};
use crate::types::Timestamp;

/// Time between two looks at a group.
const INTERVAL: Duration = Duration::from_millis(100);
/// A shard that cannot commit delays the other groups so long.
const SHARD_TIMEOUT: Duration = Duration::from_millis(500);
/// The last fetch of a consumer that ends, and the ends of its connections, are at most so far apart.
const ENDING_MS: i64 = 1_000;

/// Runs as long as the node, and sleeps while no group is watched.
pub async fn run(parts: Arc<BrokerParts>) {
    let Diagnostics { joins: Some(joins), recorder, .. } = Diagnostics::of(&parts) else { return };
    loop {
        let groups = recorder.joined_groups();
        if groups.is_empty() {
            joins.notified().await;
            continue;
        }
        for (group, joined) in groups {
            if within(SHARD_TIMEOUT, remove_dead(&parts, &group, joined)).await == Some(true) {
                recorder.settle_join(&group, joined);
            }
        }
        sleep(INTERVAL).await;
    }
}

/// True if there is nothing more to watch.
async fn remove_dead(parts: &BrokerParts, group: &Arc<str>, joined: Timestamp) -> bool {
    let image = Arc::clone(&parts.image.borrow());
    // After an error the client joins again, here or at the next coordinator.
    let Ok(Some(members)) = parts.groups.submit(&image, group, ListMembers(group.clone())).await
    else {
        return true;
    };
    let recorder = &Diagnostics::of(parts).recorder;
    let known = Vec::from_iter(members.iter().map(|it| recorder.member(group, &it.id)));
    let successors =
        known.iter().flatten().filter(|it| it.first_request >= joined && it.closed.get().is_none());
    let successor_connected = successors.map(|it| it.connected).min();
    let timeout_ms = parts.config.current().get(keys::OTTLA_GROUP_DISCONNECT_TIMEOUT_MS).into();
    let mut dead = Vec::new();
    let mut are_all_alive = true;
    for (identity, member) in members.into_iter().zip(&known).filter(|it| it.0.instance.is_none()) {
        let verdict = judge(Facts {
            member: member.as_ref(),
            has_stopped_fetching: member
                .as_ref()
                .is_some_and(|it| has_stopped_fetching(recorder, it)),
            joined,
            successor_connected,
            now: parts.clock.wall(),
            timeout_ms,
        });
        are_all_alive &= verdict == Verdict::Alive;
        dead.extend((verdict == Verdict::Dead).then_some(identity.id));
    }
    if !dead.is_empty() {
        let expire = ExpireMembers { group: group.clone(), members: dead };
        // The next look shows whether it has worked.
        let _ = parts.groups.submit(&image, group, expire).await;
    }
    are_all_alive
}

fn has_stopped_fetching(recorder: &Recorder, member: &Membership) -> bool {
    let Some(closed) = member.closed.get() else { return false };
    let period = Timestamp(closed.0 - ENDING_MS)..Timestamp(closed.0 + ENDING_MS);
    recorder.has_stopped_fetching(&member.client_id, period)
}
