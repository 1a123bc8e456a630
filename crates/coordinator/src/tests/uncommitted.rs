//! A shard whose follower does not fetch.

use super::*;

pub fn with_follower(epoch: i32) -> PartitionRegistration {
    PartitionRegistration {
        replicas: vec![ME, BrokerId(2)],
        directories: vec![DIRECTORY; 2],
        isr: vec![ME, BrokerId(2)],
        leader: Some(ME),
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: epoch,
        ..Default::default()
    }
}

#[tokio::test(start_paused = true)]
async fn only_reads_of_stable_offsets_wait_for_followers() {
    let mut site = Site::new().await;
    site.commit(&outsider("g")).await;
    site.apply(1, with_follower(1)).await;
    for group in ["g", "new"] {
        let commit = commit_of(&outsider(group), Uuid::nil(), 8);
        assert_eq!(within(SESSION, site.ask(commit)).await, None);
    }
    // The second shard loads the uncommitted records.
    for epoch in [1, 2] {
        site.apply(1, with_follower(epoch)).await;
        let reads = async { (site.committed().await, site.groups().await) };
        let read = within(Duration::from_millis(1), reads).await;
        assert_eq!(read, Some((Offset(7), vec!["g".to_owned()])));
        let stable = FetchStableOffsets { group: "g".into(), partitions: None, is_confirmed: true };
        assert_eq!(within(SESSION, site.ask(stable)).await, None);
    }
    site.lead(1, 3).await;
    assert_eq!(site.committed().await, Offset(8));
}

#[tokio::test(start_paused = true)]
async fn a_list_fails_if_a_shard_is_missing() {
    let site = Site::new().await;
    site.coordinator.apply(&ClusterImage::empty("cluster"), &site.table);
    let listed = site.coordinator.submit_to_all(&site.image, || List).await;
    assert_eq!(listed, Err(ErrorCode::CoordinatorLoadInProgress));
}

#[tokio::test(start_paused = true)]
async fn uncommitted_records_are_limited() {
    let mut site = Site::new().await;
    site.apply(1, with_follower(1)).await;
    let partition = site.table.get(GROUP_TOPIC, 0).unwrap();
    let end = LeaderOffset { epoch: LeaderEpoch(1), offset: Offset::ZERO };
    let mut journal = ShardJournal::new(partition, end, site.clock.clone());
    let records = [GroupRecord::Group { group: "g".repeat(32 * 1024 - 64).into(), value: None }];
    for count in 0..2000 {
        assert_eq!(journal.append(&records, false).await.is_ok(), count < 1024);
    }
    site.apply(1, PartitionRegistration { isr: vec![ME], partition_epoch: 2, ..with_follower(1) })
        .await;
    site.pass(SESSION).await;
    journal.append(&records, false).await.unwrap();
}
