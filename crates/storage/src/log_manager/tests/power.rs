//! A power failure alone raises no alarm, however many segments it tears.

use super::*;
use crate::log::damage::check::check_segment;
use crate::log_manager::loading::Known;

fn load(site: &Site, has_replicas: bool) -> Arc<LogStore> {
    let store = site.open().unwrap();
    let known = Known {
        config_of: &|_| small(),
        // As on a node, only a log without other replicas is identified by its name.
        topic_of: &|_, found| found.or_else(|| (!has_replicas).then_some(TOPIC)),
        directory_of: &|_| None,
        has_replicas: &|_| has_replicas,
        epoch_of: &|_| None,
    };
    store.load_replicas(&known).unwrap();
    store
}

fn count_strays(site: &Site) -> usize {
    site.entries("/a").iter().filter(|name| name.ends_with("-stray")).count()
}

#[test]
fn torn_segments_are_not_reported_as_damage() {
    for seed in 0..300 {
        let site = Site::new(&["/a"]);
        let random = Random::from_seed(seed);
        let has_replicas = seed % 2 == 0;
        let store = load(&site, has_replicas);
        let held = take(&store, 0);
        let mut epoch = LeaderEpoch(0);
        for step in 0..100 {
            let records = batch_at(ottla_types::Timestamp(START.0 + step), &["value"]);
            append_in(&mut held.0.lock(), records, epoch).unwrap();
            match random.below(30) {
                0 => store.run_flush(),
                1 => store.run_recovery_point_checkpoint(),
                2 => epoch.0 += 1,
                _ => {}
            }
        }
        drop((held, store));
        site.disk.power_lost(&random);
        let store = load(&site, has_replicas);
        let held = take(&store, 0);
        let bases: Vec<_> = held.0.lock().segments().map(|it| it.base()).collect();
        for base in bases {
            check_segment(&|act| held.with_log(act), base, |_| true).unwrap();
        }
        let log = held.0.lock();
        let damage: Vec<_> = log.damage().collect();
        assert_eq!(log.health().damage_found(), 0, "seed {seed}: {damage:?}");
    }
}

#[test]
fn a_folder_without_a_topic_id_is_set_aside_only_if_it_has_data() {
    let foreign = ["0.log.0.damaged", "notes.tar", "orders-0/00000000000000000000.log"];
    let cases =
        [(0, None, 0), (1, None, 1)].into_iter().chain(foreign.map(|file| (0, Some(file), 1)));
    for (records, other_file, strays) in cases {
        let site = Site::new(&["/a"]);
        let store = load(&site, true);
        fill(&mut take(&store, 0).0.lock(), records);
        if let Some(file) = other_file {
            let path = Path::new("/a/t-0").join(file);
            site.disk.create_dir_all(path.parent().unwrap()).unwrap();
            site.disk.open(&path, Open::Create).unwrap();
        }
        drop(store);
        site.disk.process_killed();
        site.disk.tamper(Path::new("/a/t-0/partition.metadata"), Vec::clear);
        let store = load(&site, true);
        assert_eq!(count_strays(&site), strays);
        assert_eq!(store.directory_of(&name(0)), None);
    }
}
