//! The results of Unix over Windows' rules.

use std::assert_matches;

use super::*;
use crate::sys::disk::replace_file;
use crate::sys::memory_disk::{Fault, MemoryDisk, WindowsRules};

const HOUR: Duration = Duration::from_secs(3600);

fn with_file(path: &Path) -> (MemoryDisk, WindowsRules, Arc<dyn Disk>) {
    let memory = MemoryDisk::new();
    let rules = WindowsRules::new(&memory, Random::from_seed(0));
    let disk = rules.for_process();
    disk.create_dir_all(Path::new("/d")).unwrap();
    replace_file(&*disk, path, b"old").unwrap();
    (memory, rules, disk)
}

#[test]
fn the_name_of_a_deleted_file_is_free_while_it_is_read() {
    let path = Path::new("/d/a");
    let (_, rules, disk) = with_file(path);
    let old = disk.open(path, Open::Read).unwrap();
    disk.remove_file(path).unwrap();
    disk.open(path, Open::CreateNew).unwrap();
    assert_eq!(old.read_to_end_at(0, 9).unwrap(), b"old");
    drop(old);
    assert_eq!(disk.list(Path::new("/d")).unwrap().len(), 1);
    assert_eq!(rules.waited(), Duration::ZERO);
}

#[test]
fn a_deleted_segment_is_replaced_while_it_is_read() {
    let path = Path::new("/d/0.log.deleted");
    let (memory, rules, disk) = with_file(path);
    let _old = disk.open(path, Open::Read).unwrap();
    replace_file(&*disk, Path::new("/d/0.log"), b"new").unwrap();
    disk.rename(Path::new("/d/0.log"), path).unwrap();
    assert_eq!(memory.bytes(path), b"new");
    assert_eq!(rules.waited(), Duration::ZERO);
}

#[test]
fn a_kill_at_any_step_of_a_replacement_leaves_the_old_or_the_new_file() {
    let path = Path::new("/d/a");
    for steps in 0..20 {
        let (memory, rules, disk) = with_file(path);
        rules.hold(path, PATIENCE / 2);
        memory.break_with(Fault::stop(steps));
        if replace_file(&*disk, path, b"new").is_ok() {
            return assert_eq!(memory.bytes(path), b"new");
        }
        assert_matches!(&memory.bytes(path)[..], b"old" | b"new");
    }
    panic!("the file is never replaced");
}

#[test]
fn a_file_that_stays_held_is_unchanged_and_costs_one_long_wait() {
    let path = Path::new("/d/a");
    let (memory, rules, disk) = with_file(path);
    rules.hold(path, HOUR);
    for _ in 0..10 {
        assert!(is_held(&replace_file(&*disk, path, b"new").unwrap_err()));
        assert!(is_held(&disk.remove_file(path).unwrap_err()));
        assert!(is_held(&disk.open(path, Open::Write).unwrap_err()));
        assert!(is_held(&disk.check_not_held(path).unwrap_err()));
        assert_eq!(disk.open(path, Open::Read).unwrap().read_to_end_at(0, 9).unwrap(), b"old");
    }
    assert!((PATIENCE..2 * PATIENCE).contains(&rules.waited()));
    assert_eq!(memory.files(Path::new("/d")), [path]);
    rules.pass(HOUR);
    replace_file(&*disk, path, b"new").unwrap();
    rules.hold(path, PATIENCE / 2);
    disk.remove_file(path).unwrap();
}

#[test]
fn a_folder_is_not_deleted_as_a_file_and_its_rename_does_not_wait() {
    let path = Path::new("/d/a");
    let (_, rules, disk) = with_file(path);
    disk.remove_file(Path::new("/d")).unwrap_err();
    let _file = disk.open(path, Open::Read).unwrap();
    assert!(is_busy(&disk.rename(Path::new("/d"), Path::new("/e")).unwrap_err()));
    assert_eq!(rules.waited(), Duration::ZERO);
}

#[test]
fn the_removal_of_a_folder_waits_until_its_files_are_closed() {
    let path = Path::new("/d/a");
    let (memory, rules, disk) = with_file(path);
    let file = Mutex::new(disk.open(path, Open::Read).ok());
    let close = move |_| *file.lock() = None;
    let disk = WindowsDisk::wrap(Arc::new(rules), Random::from_seed(0), close);
    disk.remove_dir_all(Path::new("/d")).unwrap();
    assert!(!memory.exists(Path::new("/d")));
}

#[test]
fn the_rename_of_a_segment_outlasts_a_slow_scanner_and_else_names_the_file() {
    let swap = Path::new("/d/0.log.swap");
    let live = Path::new("/d/0.log");
    let (_, rules, disk) = with_file(swap);
    rules.hold(swap, 5 * PATIENCE);
    disk.rename(swap, live).unwrap();
    rules.hold(live, HOUR);
    let error = disk.rename(live, swap).unwrap_err();
    assert!(!is_held(&error) && error.to_string().contains("0.log is in use"), "{error}");
}
