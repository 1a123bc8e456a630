//! What an operator can do with data that is set aside.

use super::*;
use crate::log_manager::set_aside::{SetAside, list};

const NEW_TOPIC: TopicId = TopicId::from_u128(8888);

fn load_new_topic(site: &Site) -> (Arc<LogStore>, Arc<Held>) {
    let store = site.open().unwrap();
    let topic_of = |_: &TopicPartition, found| Some(NEW_TOPIC).filter(|it| found == Some(*it));
    store.load(&|_| small(), &topic_of, &|_| None).unwrap();
    let held = hold(&store, 0, store.open_log(&name(0), NEW_TOPIC, small(), ANYWHERE).unwrap());
    (store, held)
}

/// A log of thirty records is stray, and a new topic with its name has so many.
fn with_stray(new_records: i64) -> (Site, SetAside) {
    let site = Site::new(&["/a"]);
    {
        let (store, _) = site.loaded();
        let held = take(&store, 0);
        fill(&mut held.0.lock(), 29);
        append_in(&mut held.0.lock(), batch(&["value 29"]), LeaderEpoch(6)).unwrap();
        store.close_clean(7);
    }
    let (store, held) = load_new_topic(&site);
    fill(&mut held.0.lock(), new_records);
    let [stray] = list(&site.disk, "/a".as_ref()).unwrap().try_into().unwrap();
    assert_eq!(restore(&site, &stray).unwrap_err().kind(), io::ErrorKind::WouldBlock);
    store.close_clean(8);
    (site, stray)
}

fn restore(site: &Site, stray: &SetAside) -> io::Result<PathBuf> {
    stray.restore(&site.disk, &site.dirs, &Random::from_seed(2))
}

#[test]
fn a_stray_log_becomes_that_of_a_new_topic_and_stays_until_it_is_discarded() {
    let (site, stray) = with_stray(0);
    assert_eq!(restore(&site, &stray).unwrap(), Path::new("/a/t-0"));
    assert_eq!(list(&site.disk, "/a".as_ref()).unwrap().len(), 1);
    stray.discard(&site.disk).unwrap();
    let (_store, held) = load_new_topic(&site);
    let log = held.0.lock();
    assert_eq!(read_all(&log), values(0..30));
    assert_eq!(log.epochs().latest().unwrap().epoch, LeaderEpoch(0));
    assert_eq!(log.health().damage_found(), 0);
    assert!(list(&site.disk, "/a".as_ref()).unwrap().is_empty());
}

#[test]
fn a_stray_log_does_not_replace_records_of_another_topic() {
    let (site, stray) = with_stray(5);
    assert!(restore(&site, &stray).unwrap_err().to_string().contains("another topic"));
    assert_eq!(read_all(&load_new_topic(&site).1.0.lock()), values(0..5));
}

#[test]
fn an_interrupted_restore_loses_nothing_and_can_be_repeated() {
    for point in 0.. {
        let (site, stray) = with_stray(0);
        site.disk.break_with(Fault::stop(point));
        let is_done = restore(&site, &stray).is_ok();
        site.disk.power_lost(&Random::from_seed(point));
        let (store, held) = load_new_topic(&site);
        let found = read_all(&held.0.lock());
        assert!(found == values(0..30) || found.is_empty() && !is_done, "{point}");
        store.close_clean(9);
        drop((store, held));
        if found.is_empty() {
            stray.restore(&site.disk, &site.dirs, &Random::from_seed(3)).unwrap();
        }
        assert_eq!(read_all(&load_new_topic(&site).1.0.lock()), values(0..30), "{point}");
        if is_done {
            return assert!(point > 10);
        }
    }
}
