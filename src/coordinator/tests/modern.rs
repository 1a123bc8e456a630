//! Consumer groups in a running shard: batches and jobs.

use super::*;
use crate::coordinator::group::command::AwaitJobs;

#[tokio::test(start_paused = true)]
async fn a_decision_is_split_into_batches_unless_one_of_its_records_fits_none() {
    let logs = LogConfig { max_message_bytes: 1024, ..LogConfig::default() };
    let mut site = Site::with_logs(logs).await;
    let refused = site.ask(consumer_heartbeat(&"m".repeat(1000), 0)).await;
    assert_eq!(refused.unwrap_err().code, ErrorCode::UnknownServerError);
    assert_eq!(site.table.get(GROUP_TOPIC, 0).unwrap().offsets().log_end, Offset::ZERO);
    let member = "m".repeat(600);
    let epoch = site.ask(consumer_heartbeat(&member, 0)).await.unwrap().response.member_epoch;
    site.lead(1, 1).await;
    let loaded = site.ask(consumer_heartbeat(&member, epoch)).await;
    assert_eq!(loaded.unwrap().response.member_epoch, epoch);
}

#[tokio::test(start_paused = true)]
async fn the_result_of_a_job_reaches_its_group() {
    let site = Site::new().await;
    let mut request = consumer_request("m", 0);
    request.subscribed_topic_regex = Some("t.*".into());
    let heartbeat =
        ottla_groups::consumer::Heartbeat::new(&request, 1, Default::default()).unwrap();
    let end = || site.table.get(GROUP_TOPIC, 0).unwrap().offsets().log_end;
    // Both are decided before the job can begin.
    let join =
        async { site.ask(ConsumerHeartbeat { group: "g".into(), heartbeat }).await.map(|_| end()) };
    let (joined, waited) = tokio::join!(join, site.ask(AwaitJobs("g".into())));
    assert_eq!(waited, ErrorCode::None);
    assert!(joined.unwrap() < end(), "the resolved expression is not written");
}
