//! What must stay cheap with thousands of logs.

use super::*;

#[test]
fn a_start_after_a_clean_stop_keeps_no_file_of_a_log_open() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = [(0, 1), (1, 40)].map(|(partition, end)| {
        let held = take(&store, partition);
        fill(&mut held.0.lock(), end);
        held
    });
    store.close_clean(1);
    drop((held, store));
    let (store, report) = site.loaded();
    assert_eq!((report.logs, report.recovered, site.disk.open_files()), (2, 0, 0));
    let held = take(&store, 1);
    fill(&mut held.0.lock(), 80);
    assert_eq!(read_all(&held.0.lock()), values(0..80));
}

#[test]
fn only_the_logs_of_the_named_topics_are_described() {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    for name in [TopicPartition::new("s", 0), name(0), name(1), TopicPartition::new("tt", 0)] {
        store.open_log(&name, TOPIC, small(), ANYWHERE).unwrap();
    }
    let logs = store.describe(Some(&["t", "missing"])).remove(0).logs;
    assert_eq!(Vec::from_iter(logs.into_iter().map(|log| log.name)), [name(0), name(1)]);
}
