//! What the disk in memory keeps, loses and refuses.

use super::*;
use crate::sys::disk::{read_small_file, replace_file};

#[test]
fn a_write_fills_the_capacity_and_a_removal_frees_it() {
    let disk = disk_with_dir();
    let path = Path::new("/d/a");
    let file = disk.open(path, Open::Create).unwrap();
    file.write_at(&[1; 6], 0).unwrap();
    disk.set_capacity(Some(Capacity { bytes: 10, counts: |_| true }));
    assert_eq!(disk.space(path).unwrap(), (10, 4));
    assert_eq!(file.write_at(&[2; 5], 6).unwrap_err().kind(), io::ErrorKind::StorageFull);
    file.write_at(&[3; 10], 0).unwrap();
    assert_eq!((disk.space(path).unwrap(), disk.overflows()), ((10, 0), 1));
    disk.remove_file(path).unwrap();
    assert_eq!(disk.space(path).unwrap(), (10, 10));
}

#[test]
fn a_file_is_truncated_only_if_it_has_contents() {
    let disk = disk_with_dir();
    let file = disk.open(Path::new("/d/f.tmp"), Open::Create).unwrap();
    let operations = disk.operations();
    file.clear().unwrap();
    assert_eq!(disk.operations(), operations);

    file.write_at(b"left by an earlier attempt", 0).unwrap();
    replace_file(&disk, Path::new("/d/f"), b"new").unwrap();
    assert_eq!(disk.bytes(Path::new("/d/f")), b"new");
}

fn disk_with_dir() -> MemoryDisk {
    let disk = MemoryDisk::new();
    disk.create_dir_all(Path::new("/d")).unwrap();
    disk
}

#[test]
fn only_synced_data_survives_a_power_failure() {
    let path = Path::new("/d/f");
    let mut lost = false;
    let mut kept = false;
    for seed in 0..64 {
        let disk = disk_with_dir();
        let file = disk.open(path, Open::Create).unwrap();
        file.write_at(&[1; 600], 0).unwrap();
        file.sync().unwrap();
        disk.sync_dir(Path::new("/d")).unwrap();
        file.write_at(&[2; 600], 600).unwrap();
        disk.power_lost(&Random::from_seed(seed));
        let bytes = disk.bytes(path);
        assert!(bytes.len() >= 600 && bytes[..600] == [1; 600]);
        lost |= bytes.len() < 1200;
        kept |= bytes.len() == 1200 && bytes[600..] == [2; 600];
    }
    assert!(lost && kept);
}

#[test]
fn a_file_in_an_unsynced_directory_may_be_lost() {
    let mut vanished = false;
    for seed in 0..16 {
        let disk = disk_with_dir();
        disk.open(Path::new("/d/f"), Open::Create).unwrap().sync().unwrap();
        disk.power_lost(&Random::from_seed(seed));
        vanished |= !disk.exists(Path::new("/d/f"));
    }
    assert!(vanished);
}

#[test]
fn a_directory_tree_can_be_synced_at_once() {
    for seed in 0..16 {
        let disk = disk_with_dir();
        disk.create_dir_all(Path::new("/d/e")).unwrap();
        disk.create_dir_all(Path::new("/other")).unwrap();
        let below = |path| disk.lock(Path::new(path)).unwrap();
        let here = below("/d/.lock");
        let elsewhere = below("/other/.lock");
        for path in ["/d/f", "/d/e/g"] {
            let file = disk.open(Path::new(path), Open::Create).unwrap();
            file.write_at(&[1; 600], 0).unwrap();
        }
        disk.break_with(Fault::read_only().under("/d/e"));
        here.sync_all_beside().unwrap_err();
        elsewhere.sync_all_beside().unwrap();
        disk.repair();
        here.sync_all_beside().unwrap();
        disk.power_lost(&Random::from_seed(seed));
        assert_eq!(disk.bytes(Path::new("/d/f")), [1; 600]);
        assert_eq!(disk.bytes(Path::new("/d/e/g")), [1; 600]);
    }
}

#[test]
fn replacing_a_file_is_atomic() {
    let path = Path::new("/d/f");
    for point in 0..8 {
        for seed in 0..8 {
            let disk = disk_with_dir();
            replace_file(&disk, path, b"old").unwrap();
            disk.break_with(Fault::stop(point));
            let done = replace_file(&disk, path, b"new, longer").is_ok();
            disk.power_lost(&Random::from_seed(seed));
            let bytes = read_small_file(&disk, path, 100).unwrap().unwrap();
            assert!(bytes == b"new, longer" || (bytes == b"old" && !done), "{point} {seed}");
        }
    }
}

#[test]
fn a_full_disk_writes_partly_and_can_be_read() {
    let disk = disk_with_dir();
    let file = disk.open(Path::new("/d/f"), Open::Create).unwrap();
    disk.break_with(Fault::full(1));
    file.write_at(b"1234", 0).unwrap();
    let error = file.write_at(b"5678", 4).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    assert_eq!(file.len().unwrap(), 6);
    disk.repair();
    file.set_len(4).unwrap();
    assert_eq!(disk.bytes(Path::new("/d/f")), b"1234");
}
