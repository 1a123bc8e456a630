//! Waits and reports on whole nodes.

use std::time::Duration;

use crate::{TestBroker, Wait};

#[tokio::test]
async fn waits_and_reports_cover_all_nodes() {
    let mut kafka = TestBroker::builder().topic("orders", 3).start_cluster(3).unwrap();
    let servers = kafka.bootstrap_servers().to_owned();
    let tool = |words: &str| {
        let words =
            format!("ottla {words} --bootstrap-server {servers} --topic orders --max-messages 9");
        ottla_system::sys::tasks::blocking(move || {
            crate::command_line::run(
                words.split(' ').map(Into::into),
                &mut Vec::new(),
                &mut Vec::new(),
            );
        })
    };
    let consumer = tool("console-consumer --group billing");
    kafka.wait(Wait::for_assignment("billing", 1)).await.unwrap();
    tool("verifiable-producer --repeating-keys 9").await.unwrap();
    kafka.wait(Wait::for_commit("billing").topic("orders")).await.unwrap();
    consumer.await.unwrap();

    let error = kafka.wait_blocking(Wait::for_records("orders", 10).timeout(Duration::ZERO));
    let text = error.unwrap_err().to_string();
    assert!(text.starts_with("Timed out after 0 s waiting until topic \"orders\" has 10 records"));
    assert!(text.contains("\nTopic \"orders\": 9 records written by"), "{text}");

    assert!(kafka.wait_blocking(Wait::for_records("orders", 0)).is_err());

    let mark = kafka.mark("orders").unwrap();
    tool("verifiable-producer --repeating-keys 9").await.unwrap();
    assert!(kafka.wait_blocking(Wait::for_commit("billing").after(&mark)).is_err());

    // The mark outlives the node that has made it.
    kafka.stop_node(1);
    kafka.wait(Wait::for_records("orders", 18)).await.unwrap();
    let new = |count| Wait::for_records("orders", count).after(&mark);
    kafka.wait(new(9)).await.unwrap();
    let text = kafka.wait_blocking(new(10).timeout(Duration::ZERO)).unwrap_err().to_string();
    assert!(text.contains("has 10 new records: it has 9."), "{text}");
    assert!(kafka.report().contains("Node 1 does not respond"));
}
