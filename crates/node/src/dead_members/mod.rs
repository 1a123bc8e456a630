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
    let mut dead = Vec::new();
    let mut are_all_alive = true;
    for member in members.into_iter().filter(|it| it.instance.is_none()) {
        let verdict = verdict_on(parts, group, &member.id, joined);
        are_all_alive &= verdict == Verdict::Alive;
        dead.extend((verdict == Verdict::Dead).then_some(member.id));
    }
    if !dead.is_empty() {
        let expire = ExpireMembers { group: group.clone(), members: dead };
        // The next look shows whether it has worked.
        let _ = parts.groups.submit(&image, group, expire).await;
    }
    are_all_alive
}

fn verdict_on(parts: &BrokerParts, group: &str, id: &str, joined: Timestamp) -> Verdict {
    let recorder = &Diagnostics::of(parts).recorder;
    let member = recorder.member(group, id);
    let has_stopped_fetching = member.as_ref().is_some_and(|member| {
        let Some(closed) = member.closed.get() else { return false };
        let period = Timestamp(closed.0 - ENDING_MS)..Timestamp(closed.0 + ENDING_MS);
        recorder.has_stopped_fetching(&member.client_id, period)
    });
    judge(Facts {
        member: member.as_ref(),
        has_stopped_fetching,
        joined,
        now: parts.clock.wall(),
        timeout_ms: parts.config.current().get(keys::OTTLA_GROUP_DISCONNECT_TIMEOUT_MS).into(),
    })
}
