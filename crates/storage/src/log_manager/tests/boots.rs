//! Which replicas may have lost unsynced records, through a series of starts.

use super::*;

const FILE: &str = "/b/last-boot.json";

/// Starts a broker with two replicas, and returns the numbers of those in doubt.
fn start(site: &Site, boot: Option<&str>, is_clean: bool) -> (Arc<LogStore>, Vec<i32>) {
    let (store, _) = site.loaded();
    assert!(!store.has_kept_unsynced_records(&name(0)), "nothing is known yet");
    let in_doubt = store.note_boot(boot.map(str::to_owned), is_clean, vec![name(0), name(1)]);
    for name in [name(0), name(1)] {
        assert_eq!(store.has_kept_unsynced_records(&name), !in_doubt.contains(&name));
    }
    (store, in_doubt.iter().map(|name| name.partition).collect())
}

#[test]
fn only_a_clean_stop_or_the_same_boot_keeps_unsynced_records() {
    let (a, b) = (Some("a"), Some("b"));
    for (first, second, is_clean, are_kept) in [
        (a, a, false, true),
        (a, b, true, true),
        (None, None, true, true),
        (a, b, false, false),
        (a, None, false, false),
        (None, None, false, false),
    ] {
        let site = Site::new(&["/a", "/b"]);
        assert_eq!(start(&site, first, true).1, [0; 0], "an upgrade after a clean stop");
        let (_, in_doubt) = start(&site, second, is_clean);
        assert_eq!(in_doubt.is_empty(), are_kept, "{first:?} {second:?} {is_clean}");
    }
}

#[test]
fn doubt_outlasts_kills_clean_stops_and_reboots_until_a_replica_is_in_sync() {
    let site = Site::new(&["/a", "/b"]);
    assert_eq!(start(&site, Some("a"), false).1, [0, 1], "an upgrade after a crash");
    for (seed, boot, is_clean) in [(1, "a", false), (2, "a", true), (3, "b", true)] {
        site.disk.power_lost(&Random::from_seed(seed));
        assert_eq!(start(&site, Some(boot), is_clean).1, [0, 1]);
    }
    let (store, _) = start(&site, Some("b"), false);
    store.note_in_sync(&[name(0)]);
    assert!(store.has_kept_unsynced_records(&name(0)));
    drop(store);
    assert_eq!(start(&site, Some("b"), false).1, [1]);
}

#[test]
fn a_damaged_file_counts_as_doubt() {
    let site = Site::new(&["/a", "/b"]);
    start(&site, Some("a"), true);
    site.disk.tamper(FILE.as_ref(), Vec::clear);
    assert_eq!(start(&site, Some("a"), true).1, [0, 1]);
}

#[test]
fn doubt_that_cannot_be_written_makes_the_next_stop_unclean() {
    let site = Site::new(&["/a", "/b"]);
    let (store, _) = site.loaded();
    site.disk.break_with(Fault::full(0));
    store.note_boot(Some("a".to_owned()), false, vec![name(0)]);
    site.disk.repair();
    assert!(store.all_online());
    store.close_clean(7);
    drop(store);
    assert_eq!(site.open().unwrap().previous_broker_epoch(), -1);
}
