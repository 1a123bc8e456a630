//! Batches that a coordinator builds by itself, in partitions that only accept small ones.

use super::*;

#[tokio::test(start_paused = true)]
async fn offsets_expire_in_batches_that_the_partition_accepts() {
    let small_batches = LogConfig { max_message_bytes: 1024, ..LogConfig::default() };
    let small_segments = LogConfig { segment_bytes: 1024, ..LogConfig::default() };
    for logs in [small_batches, small_segments] {
        let mut site = Site::with_logs(logs).await;
        for number in 0..100 {
            site.commit(&outsider(&format!("group-{number}"))).await;
        }
        site.pass(RETENTION * 2).await;
        site.lead(1, 1).await;
        assert_eq!(site.groups().await, [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_record_beyond_a_lowered_limit_does_not_hold_up_the_others() {
    let mut site = Site::new().await;
    let long = "a".repeat(1500);
    for group in [&long, "g"] {
        site.commit(&outsider(group)).await;
    }
    let Site { disk, clock, table, coordinator, .. } = site;
    drop((table, coordinator));
    disk.process_killed();
    let log_config = LogConfig { max_message_bytes: 1024, ..LogConfig::default() };
    let (table, coordinator) = open_logs(&disk, &clock, &log_config);
    site =
        Site { disk, clock, log_config, table, coordinator, image: ClusterImage::empty("cluster") };
    site.lead(1, 1).await;
    assert_eq!(site.committed().await, Offset(7));
    site.ask(TopicsDeleted(vec![("t".into(), Uuid::nil())])).await;
    assert_eq!(site.committed().await, Offset::NONE);
    site.pass(RETENTION * 2).await;
    assert_eq!(site.groups().await, [long]);
}
