//! Consumer groups in a running shard: batches and jobs.

use ottla_metadata::replicated::{Machine as _, Now, Ticket};

use super::*;
use crate::group::command::AwaitJobs;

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
    let join = ConsumerHeartbeat { group: "g".into(), heartbeat };
    let now = Now { wall: Timestamp(0), monotonic: Duration::ZERO, next_offset: Offset::ZERO };
    let mut idle = GroupMachine::new(config(), environment());
    idle.activate(now);
    let of_join = idle.decide(now, Ticket(0), join.clone().into()).records.len();
    site.ask(join).await.unwrap();
    assert_eq!(site.ask(AwaitJobs("g".into())).await, ErrorCode::None);
    let end = site.table.get(GROUP_TOPIC, 0).unwrap().offsets().log_end;
    assert!(end.0 > i64::try_from(of_join).unwrap(), "the resolved expression is not written");
}
