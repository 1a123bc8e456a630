//! Commits that wait together, and so share a write.

use ottla_system::sys::memory_disk::Fault;
use tokio::task::JoinHandle;

use super::uncommitted::with_follower;
use super::*;

impl Site {
    /// Submits a commit of each offset for the group `g`, all before the shard runs again.
    fn commit_together(&self, offsets: std::ops::Range<i64>) -> Vec<JoinHandle<ErrorCode>> {
        let shard = self.coordinator.active().unwrap().remove(0);
        let commit = |offset| {
            let (shard, commit) = (shard.clone(), commit_of(&outsider("g"), Uuid::nil(), offset));
            tokio::spawn(
                async move { shard.submit(commit).await.map_or_else(|e| e, |it| it.error) },
            )
        };
        offsets.map(commit).collect()
    }

    fn log_end(&self) -> Offset {
        self.table.get(GROUP_TOPIC, 0).unwrap().offsets().log_end
    }
}

async fn assert_results(commits: Vec<JoinHandle<ErrorCode>>, expected: ErrorCode) {
    for commit in commits {
        assert_eq!(commit.await.unwrap(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn waiting_commits_share_one_write_and_keep_their_order() {
    let mut site = Site::new().await;
    site.commit(&outsider("g")).await;
    let before = site.disk.operations();
    assert_results(site.commit_together(0..25), ErrorCode::None).await;
    assert_eq!(site.disk.operations() - before, 1);
    assert_eq!((site.log_end(), site.committed().await), (Offset(26), Offset(24)));
    site.lead(1, 1).await;
    assert_eq!(site.committed().await, Offset(24));
}

#[tokio::test(start_paused = true)]
async fn a_shared_write_is_never_larger_than_a_segment() {
    let mut site = Site::with_logs(LogConfig { segment_bytes: 1024, ..LogConfig::default() }).await;
    assert_results(site.commit_together(0..100), ErrorCode::None).await;
    site.lead(1, 1).await;
    assert_eq!((site.log_end(), site.committed().await), (Offset(100), Offset(99)));
}

#[tokio::test(start_paused = true)]
async fn commits_are_neither_acknowledged_nor_visible_until_a_failed_write_has_been_repeated() {
    let site = Site::new().await;
    // The first write must open the segment.
    site.disk.allow_open(0);
    let commits = site.commit_together(10..13);
    site.pass(Duration::from_secs(1)).await;
    assert!(!commits.iter().any(JoinHandle::is_finished));
    assert_eq!(site.committed().await, Offset::NONE);
    let later = site.commit_together(20..22);
    site.pass(Duration::from_secs(1)).await;

    site.disk.allow_open(usize::MAX);
    assert_results(commits, ErrorCode::None).await;
    assert_results(later, ErrorCode::CoordinatorNotAvailable).await;
    assert_eq!((site.log_end(), site.committed().await), (Offset(3), Offset(12)));
}

#[tokio::test(start_paused = true)]
async fn commits_fail_with_their_shared_write() {
    let site = Site::new().await;
    site.commit(&outsider("g")).await;
    site.disk.break_with(Fault::full(0));
    assert_results(site.commit_together(10..13), ErrorCode::NotCoordinator).await;
}

#[tokio::test(start_paused = true)]
async fn waiting_commits_are_refused_while_too_few_replicas_are_in_sync() {
    let logs = LogConfig { min_insync_replicas: 2, ..LogConfig::default() };
    let mut site = Site::with_logs(logs).await;
    site.apply(1, PartitionRegistration { isr: vec![ME], ..with_follower(1) }).await;
    assert_results(site.commit_together(0..3), ErrorCode::CoordinatorNotAvailable).await;
    assert_eq!(site.log_end(), Offset::ZERO);
}
